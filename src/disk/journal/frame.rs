//! Frames: the batches of one system call, which a replay takes whole or not at all.
//!
//! ```text
//! frame   = tag u8 | sequence number u64 | length of the content u64 | content | checksum u64
//! content = items                                    with the tag PLAIN
//!         | length of the items u32 | items in LZ4   with the tag COMPRESSED
//! ```
//!
//! Integers are little-endian. The checksum also covers the frame's position in the file, so a disk
//! that has written a sector to the wrong place repeats no batch.

use std::io::{self, Read};

use lsm_tree::SeqNo;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) const PLAIN: u8 = 0x10;
pub(super) const COMPRESSED: u8 = 0x11;

const HEAD_BYTES: usize = 17;

/// Fewer bytes of items hold too few records to repeat much.
const COMPRESSED_BYTES_MIN: usize = 1024;

/// The most bytes of items that are gathered and compressed. Only a single batch makes a longer frame.
pub(super) const GATHERED_BYTES_MAX: usize = 256 * 1024;

/// What precedes the content of a frame.
#[derive(Clone, Copy)]
pub(super) struct FrameHead {
    bytes: [u8; HEAD_BYTES],
    /// Where the frame begins in its file.
    at: u64,
}

impl FrameHead {
    pub(super) fn new(tag: u8, seqno: SeqNo, content: &[u8], at: u64) -> Self {
        let mut bytes = [tag; HEAD_BYTES];
        bytes[1..9].copy_from_slice(&seqno.to_le_bytes());
        bytes[9..].copy_from_slice(&(content.len() as u64).to_le_bytes());
        Self { bytes, at }
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The checksum that follows `content`. Its last byte is never zero, so the end of a journal's
    /// frames is the end of its bytes that are not zero.
    pub(super) fn checksum(&self, content: &[u8]) -> [u8; 8] {
        let seed = xxh3_64_with_seed(&self.bytes, self.at);
        (xxh3_64_with_seed(content, seed) | 1 << 63).to_le_bytes()
    }
}

/// Builds frames in a buffer that it keeps.
#[derive(Default)]
pub(super) struct FrameEncoder(Vec<u8>);

impl FrameEncoder {
    /// The frame at position `at` for up to [`GATHERED_BYTES_MAX`] bytes of items.
    pub(super) fn encode(&mut self, seqno: SeqNo, items: &[u8], at: u64) -> &[u8] {
        let longest = HEAD_BYTES + 12 + lz4_flex::block::get_maximum_output_size(items.len());
        if self.0.len() < longest {
            self.0.resize(longest, 0);
        }
        let (start, rest) = self.0.split_at_mut(HEAD_BYTES);
        let (tag, length) = if let Some(length) = compress(items, rest) {
            (COMPRESSED, length)
        } else {
            rest[..items.len()].copy_from_slice(items);
            (PLAIN, items.len())
        };
        let (content, end) = rest.split_at_mut(length);
        let head = FrameHead::new(tag, seqno, content, at);
        start.copy_from_slice(head.bytes());
        end[..8].copy_from_slice(&head.checksum(content));
        &self.0[..HEAD_BYTES + length + 8]
    }
}

/// Writes the compressed content to `out` and returns its length, if that is worth it.
fn compress(items: &[u8], out: &mut [u8]) -> Option<usize> {
    if items.len() < COMPRESSED_BYTES_MIN {
        return None;
    }
    let (length, block) = out.split_first_chunk_mut()?;
    *length = u32::try_from(items.len()).ok()?.to_le_bytes();
    let written = length.len() + lz4_flex::block::compress_into(items, block).ok()?;
    (written < items.len()).then_some(written)
}

/// Reads the rest of the frame that begins with `tag` at position `at`. Returns its sequence number
/// and its items.
pub(super) fn read_frame(input: &mut impl Read, tag: u8, at: u64) -> io::Result<(SeqNo, Vec<u8>)> {
    let seqno = SeqNo::from_le_bytes(read_array(input)?);
    let length = u64::from_le_bytes(read_array(input)?);
    let content = read_bytes(input, length)?;
    if read_array(input)? != FrameHead::new(tag, seqno, &content, at).checksum(&content) {
        return Err(io::ErrorKind::InvalidData.into());
    }
    if tag == PLAIN {
        return Ok((seqno, content));
    }
    let items = lz4_flex::block::decompress_size_prepended(&content);
    Ok((seqno, items.map_err(|_| io::ErrorKind::InvalidData)?))
}

pub(super) fn read_array<const N: usize>(input: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// Reads `length` bytes. The buffer grows with what the file has, because a damaged length may be
/// any number.
pub(super) fn read_bytes(input: &mut impl Read, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(length.min(GATHERED_BYTES_MAX as u64) as usize);
    if input.take(length).read_to_end(&mut bytes)? as u64 == length {
        Ok(bytes)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn read(frame: &[u8], at: u64) -> Option<(SeqNo, Vec<u8>)> {
        let (tag, mut rest) = frame.split_first()?;
        read_frame(&mut rest, *tag, at).ok()
    }

    proptest! {
        #[test]
        fn only_a_whole_frame_in_its_place_is_read(
            (pattern, times) in (vec(any::<u8>(), 0..2_000), 1..4_usize),
            (seqno, at, damaged, bit) in (any::<u64>(), 0..1_u64 << 40, any::<usize>(), 0..8),
        ) {
            let items = pattern.repeat(times);
            let mut frame = FrameEncoder::default().encode(seqno, &items, at).to_vec();
            prop_assert_eq!(read(&frame, at), Some((seqno, items)));
            prop_assert_eq!(read(&frame, at + 512), None);
            let damaged = damaged % frame.len();
            prop_assert_eq!(read(&frame[..damaged], at), None);
            frame[damaged] ^= 1_u8 << bit;
            prop_assert_eq!(read(&frame, at), None);
        }
    }

    #[test]
    fn items_that_repeat_each_other_are_compressed() {
        let items = b"the same actor, key and time".repeat(100);
        let length = FrameEncoder::default().encode(1, &items, 0).len();
        assert!(length < items.len() / 10, "{length}");
    }
}
