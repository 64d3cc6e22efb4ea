//! The records of one batch, in the [form](crate::journal) of the journal's items. They are
//! encoded once, into one buffer.

use netdb_store::engine::EngineError;

use crate::journal::{ITEM_HEAD_BYTES, TAG_ITEM};
use crate::records::checksum_from;

/// The value of an item's compression byte that means no compression.
const UNCOMPRESSED: u8 = 0;

/// A record that is written to the database or removed from it.
#[derive(Clone, Copy)]
pub(crate) struct DiskRecord<'a> {
    pub(crate) keyspace: u64,
    pub(crate) place: &'a [u8],
    /// `None` removes the record.
    pub(crate) record: Option<&'a [u8]>,
}

/// Encoded records.
#[derive(Default)]
pub(crate) struct JournalItems {
    bytes: Vec<u8>,
    count: u32,
}

impl JournalItems {
    pub(crate) fn with_capacity(bytes: usize) -> Self {
        Self {
            bytes: Vec::with_capacity(bytes),
            count: 0,
        }
    }

    /// Makes room for so many more bytes.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.bytes.reserve(bytes);
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn count(&self) -> u32 {
        self.count
    }

    /// Adds a record as it is, or a removal.
    pub(crate) fn put(&mut self, one: DiskRecord<'_>) -> Result<(), EngineError> {
        let start = self.begin(one.place);
        self.bytes.extend_from_slice(one.record.unwrap_or_default());
        self.end(start, one.keyspace, one.place, one.record.is_none())
    }

    /// Adds the record that `encode` appends, with its checksum.
    pub(crate) fn seal(
        &mut self,
        keyspace: u64,
        place: &[u8],
        encode: impl FnOnce(&mut Vec<u8>) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let start = self.begin(place);
        encode(&mut self.bytes)?;
        checksum_from(start + ITEM_HEAD_BYTES, &mut self.bytes);
        self.end(start, keyspace, place, false)
    }

    fn begin(&mut self, place: &[u8]) -> usize {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&[0; ITEM_HEAD_BYTES]);
        self.bytes.extend_from_slice(place);
        start
    }

    /// Fills the head of the item at `start`.
    fn end(
        &mut self,
        start: usize,
        keyspace: u64,
        place: &[u8],
        removes: bool,
    ) -> Result<(), EngineError> {
        let too_long = |_| EngineError::Database("a record is too long for the journal".to_owned());
        let (head, rest) = self.bytes[start..].split_at_mut(ITEM_HEAD_BYTES);
        let length = u32::try_from(rest.len() - place.len()).map_err(too_long)?;
        head[..3].copy_from_slice(&[TAG_ITEM, u8::from(removes), UNCOMPRESSED]);
        head[3..11].copy_from_slice(&keyspace.to_le_bytes());
        head[11..13].copy_from_slice(&u16::try_from(place.len()).map_err(too_long)?.to_le_bytes());
        head[13..].copy_from_slice([length.to_le_bytes(); 2].as_flattened());
        self.count += 1;
        Ok(())
    }

    /// The records, in the order in which they were added.
    pub(crate) fn records(&self) -> impl Iterator<Item = DiskRecord<'_>> + Clone {
        let mut rest = &self.bytes[..];
        std::iter::from_fn(move || {
            let head = *rest
                .split_off(..ITEM_HEAD_BYTES)?
                .first_chunk::<ITEM_HEAD_BYTES>()?;
            let [_, removes, _, keyspace @ .., k, l, _, _, _, _, a, b, c, d] = head;
            let place = rest.split_off(..usize::from(u16::from_le_bytes([k, l])))?;
            let record = rest.split_off(..u32::from_le_bytes([a, b, c, d]) as usize)?;
            Some(DiskRecord {
                keyspace: u64::from_le_bytes(keyspace),
                place,
                record: (removes == 0).then_some(record),
            })
        })
    }
}
