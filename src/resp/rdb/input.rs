//! Reads the lengths, numbers and strings of which an RDB file consists.

use bytes::Bytes;

use super::format::RdbError;
use crate::BULK_BYTES_MAX_DEFAULT;

/// Longest string, also after decompression: no command could carry a longer one.
const STRING_BYTES_MAX: usize = BULK_BYTES_MAX_DEFAULT;

/// Longest value of a string key in a file, which is copied in slices: the longest bitmap of Redis.
pub(super) const TEXT_BYTES_MAX: usize = 512 * 1024 * 1024 + 8;

/// The bytes that have not been read yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct RdbInput<'a>(pub(super) &'a [u8]);

impl<'a> RdbInput<'a> {
    pub(super) fn take(&mut self, count: usize) -> Result<&'a [u8], RdbError> {
        self.0.split_off(..count).ok_or(RdbError::Short)
    }

    pub(super) fn copy(&mut self, count: usize) -> Result<Bytes, RdbError> {
        self.take(count).map(Bytes::copy_from_slice)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N], RdbError> {
        self.take(N)?.try_into().map_err(|_| RdbError::Short)
    }

    pub(super) fn byte(&mut self) -> Result<u8, RdbError> {
        self.array().map(|[byte]| byte)
    }

    /// A little-endian number of four bytes.
    pub(super) fn size(&mut self) -> Result<usize, RdbError> {
        Ok(u32::from_le_bytes(self.array()?) as usize)
    }

    /// A little-endian number of one to eight bytes with a sign.
    pub(super) fn signed(&mut self, count: usize) -> Result<i64, RdbError> {
        let mut bytes = [0; 8];
        bytes[8 - count..].copy_from_slice(self.take(count)?);
        Ok(i64::from_le_bytes(bytes) >> (64 - 8 * count))
    }

    /// Unix time in milliseconds; 0 for earlier times.
    pub(super) fn time(&mut self) -> Result<u64, RdbError> {
        Ok(self.signed(8)?.try_into().unwrap_or(0))
    }

    /// A number whose first bits say how long it is.
    pub(super) fn length(&mut self) -> Result<u64, RdbError> {
        Ok(match self.byte()? {
            first @ ..0x40 => first.into(),
            first @ 0x40..0x80 => u16::from_be_bytes([first & 0x3f, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(RdbError::Malformed("a length")),
        })
    }

    pub(super) fn skip_lengths(&mut self, count: usize) -> Result<(), RdbError> {
        (0..count).try_for_each(|_| self.length().map(drop))
    }

    fn string_length(&mut self, bytes_max: usize) -> Result<usize, RdbError> {
        match usize::try_from(self.length()?) {
            Ok(length) if length <= bytes_max => Ok(length),
            _ => Err(RdbError::TooMuch(bytes_max, "bytes in one string")),
        }
    }

    /// A string, which may be stored as a number or compressed.
    pub(super) fn string(&mut self) -> Result<Bytes, RdbError> {
        self.string_within(STRING_BYTES_MAX)
    }

    pub(super) fn string_within(&mut self, bytes_max: usize) -> Result<Bytes, RdbError> {
        if self.0.first().is_some_and(|first| *first < 0xc0) {
            let length = self.string_length(bytes_max)?;
            return self.copy(length);
        }
        match self.byte()? & 0x3f {
            width @ 0..=2 => self.signed(1 << width).map(decimal),
            3 => {
                let (packed, length) = (
                    self.string_length(bytes_max)?,
                    self.string_length(bytes_max)?,
                );
                let text = decompressed(self.take(packed)?, length);
                text.ok_or(RdbError::Malformed("a compressed string"))
            }
            _ => Err(RdbError::Malformed("a string")),
        }
    }
}

/// A number as text.
pub(super) fn decimal(number: impl ToString) -> Bytes {
    number.to_string().into()
}

/// The number in a text.
pub(super) fn parsed<T: std::str::FromStr>(text: &[u8]) -> Result<T, RdbError> {
    let number = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.ok_or(RdbError::Malformed("a number"))
}

/// LZF: runs of plain bytes, and repetitions of earlier output.
fn decompressed(mut packed: &[u8], length: usize) -> Option<Bytes> {
    let next = |packed: &mut &[u8]| packed.split_off_first().map(|byte| usize::from(*byte));
    let mut text = Vec::new();
    while let Some(control) = next(&mut packed) {
        if control < 32 {
            text.extend_from_slice(packed.split_off(..=control)?);
        } else {
            let count = match control >> 5 {
                7 => 9 + next(&mut packed)?,
                short => 2 + short,
            };
            let back = ((control & 31) << 8) + next(&mut packed)? + 1;
            let from = text.len().checked_sub(back)?;
            // A repetition may reach into its own output, which doubles in each round.
            let end = text.len() + count;
            while text.len() < end {
                text.extend_from_within(from..text.len().min(from + end - text.len()));
            }
        }
        if text.len() > length {
            return None;
        }
    }
    (text.len() == length).then(|| text.into())
}
