//! Numbers in memory as LEB128: seven bits in each byte, and a high bit if more bytes follow.
//!
//! The readers take only bytes that the writers have made, and so check nothing.

const MORE: u8 = 0x80;

pub(super) fn put(out: &mut Vec<u8>, mut number: u64) {
    while number >= u64::from(MORE) {
        out.push(number as u8 | MORE);
        number >>= 7;
    }
    out.push(number as u8);
}

pub(super) fn take(bytes: &mut &[u8]) -> u64 {
    let (mut number, mut shift) = (0, 0);
    while let Some(&byte) = bytes.split_off_first() {
        number |= u64::from(byte & !MORE) << shift;
        if byte < MORE {
            break;
        }
        shift += 7;
    }
    number
}

/// Takes a length, and so many bytes.
pub(super) fn take_bytes<'a>(bytes: &mut &'a [u8]) -> &'a [u8] {
    let length = take(bytes) as usize;
    bytes.split_off(..length).unwrap_or_default()
}

/// Puts a number as its difference from `base`, which is short if it is small in either direction.
pub(super) fn put_near(out: &mut Vec<u8>, base: u64, number: u64) {
    let difference = number.wrapping_sub(base).cast_signed();
    put(out, (difference << 1 ^ difference >> 63).cast_unsigned());
}

pub(super) fn take_near(bytes: &mut &[u8], base: u64) -> u64 {
    let zigzag = take(bytes);
    base.wrapping_add(zigzag >> 1 ^ (zigzag & 1).wrapping_neg())
}
