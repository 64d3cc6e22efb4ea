//! Numbers and byte strings, decoded with limits.

use bytes::{Buf, TryGetError};

use super::error::Flaw;

/// Appends a number: 7 bits per byte, lowest first.
pub(super) fn put_number(out: &mut Vec<u8>, mut n: u64) {
    while n > 0x7f {
        out.push((n & 0x7f) as u8 | 0x80);
        n >>= 7;
    }
    out.push(n as u8);
}

/// Appends the number of items that follow.
pub(super) fn put_count(out: &mut Vec<u8>, count: usize) {
    put_number(out, count as u64);
}

/// Appends a byte string.
pub(super) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_count(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Takes a number from the front of `input`. Only the encoding of [`put_number`] is valid.
pub(super) fn take_number(input: &mut &[u8]) -> Result<u64, Flaw> {
    let mut n = 0u64;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = input.try_get_u8()?;
        let bits = u64::from(byte & 0x7f);
        let is_padded = byte == 0 && shift > 0;
        if is_padded || bits << shift >> shift != bits {
            break;
        }
        n |= bits << shift;
        if byte & 0x80 == 0 {
            return Ok(n);
        }
    }
    Err(Flaw::Number)
}

/// Takes the number of items that follow, each of at least `bytes_min` bytes.
pub(super) fn take_count(
    input: &mut &[u8],
    what: &'static str,
    limit: usize,
    bytes_min: usize,
) -> Result<usize, Flaw> {
    let count = usize::try_from(take_number(input)?).unwrap_or(usize::MAX);
    if count > limit {
        return Err(Flaw::Limit { what, limit });
    }
    if count.saturating_mul(bytes_min) > input.len() {
        return Err(Flaw::Short);
    }
    Ok(count)
}

/// Takes a byte string of at most `limit` bytes.
pub(super) fn take_bytes<'a>(
    input: &mut &'a [u8],
    what: &'static str,
    limit: usize,
) -> Result<&'a [u8], Flaw> {
    let length = take_count(input, what, limit, 1)?;
    input.split_off(..length).ok_or(Flaw::Short)
}

/// Checks that no bytes of a frame are left.
pub(super) fn check_end(rest: &[u8]) -> Result<(), Flaw> {
    match rest.len() {
        0 => Ok(()),
        more => Err(Flaw::Long(more)),
    }
}

impl From<TryGetError> for Flaw {
    fn from(_: TryGetError) -> Self {
        Self::Short
    }
}
