//! A sequence of similar names, each stored as its difference from the name before it.
//!
//! ```text
//! delta = length u8 | shared u8 | group*     shared: the length of the common prefix
//! group = mask u8 | byte*                    for eight bytes of the rest, those that differ
//! ```
//!
//! A common prefix alone would save little: neighbouring items of a list differ in the middle of
//! their names, and neighbouring entries of a stream begin with different hashes.

/// The longest name whose length fits its byte.
pub(crate) const DELTA_NAME_BYTES_MAX: usize = u8::MAX as usize;

/// The length of the common prefix of two names.
pub(super) fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    let words = one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0);
    let whole = 8 * words.take_while(|(one, other)| one == other).count();
    let rest = one[whole..].iter().zip(&other[whole..]);
    whole + rest.take_while(|(one, other)| one == other).count()
}

/// Appends the delta that turns `before` into `name`, which has at most [`DELTA_NAME_BYTES_MAX`] bytes.
pub(crate) fn put_delta(out: &mut Vec<u8>, before: &[u8], name: &[u8]) {
    let shared = shared_bytes(before, name);
    out.extend([name.len() as u8, shared as u8]);
    let mut old = before[shared..].iter();
    for group in name[shared..].chunks(u8::BITS as usize) {
        let (mask_at, mut mask) = (out.len(), 0);
        out.push(0);
        for (bit, byte) in group.iter().enumerate() {
            if old.next() != Some(byte) {
                mask |= 1 << bit;
                out.push(*byte);
            }
        }
        out[mask_at] = mask;
    }
}

/// The current name of a sequence that is being read.
#[derive(Clone)]
pub(crate) struct DeltaName {
    bytes: [u8; DELTA_NAME_BYTES_MAX],
    length: usize,
}

impl DeltaName {
    pub(crate) fn new(name: &[u8]) -> Self {
        let (mut bytes, length) = ([0; DELTA_NAME_BYTES_MAX], name.len());
        bytes[..length].copy_from_slice(name);
        Self { bytes, length }
    }

    /// Becomes the next name by taking a delta from `deltas`.
    pub(crate) fn advance(&mut self, deltas: &mut &[u8]) {
        let (length, mut start, mut read) = (deltas[0].into(), usize::from(deltas[1]), 2);
        while start < length {
            let mut mask = deltas[read];
            read += 1;
            while mask != 0 {
                self.bytes[start + mask.trailing_zeros() as usize] = deltas[read];
                (mask, read) = (mask & (mask - 1), read + 1);
            }
            start += u8::BITS as usize;
        }
        (self.length, *deltas) = (length, &deltas[read..]);
    }

    /// Compares the name that `delta` would make with `wanted`, whose first `matched` bytes this name has.
    /// If that name is less, returns the length of their common prefix. This name must not be greater
    /// than `wanted`.
    pub(super) fn next_shares_if_less(
        &self,
        delta: &[u8],
        wanted: &[u8],
        matched: usize,
    ) -> Option<usize> {
        let (length, shared) = (usize::from(delta[0]), usize::from(delta[1]));
        if shared > matched {
            return Some(matched);
        }
        let (mut mask, mut read) = (0, 2);
        for at in shared..length {
            if (at - shared).is_multiple_of(u8::BITS as usize) {
                (mask, read) = (delta[read], read + 1);
            }
            let byte = if mask & 1 == 0 {
                self.bytes[at]
            } else {
                delta[read]
            };
            if byte != *wanted.get(at)? {
                return (byte < wanted[at]).then_some(at);
            }
            (mask, read) = (mask >> 1, read + usize::from(mask & 1));
        }
        (length < wanted.len()).then_some(length)
    }
}

impl AsRef<[u8]> for DeltaName {
    fn as_ref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}
