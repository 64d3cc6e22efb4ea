//! Reads the batches in journals of directory formats up to 17, which have the form of fjall 3.
//!
//! ```text
//! batch = START | number of items u32 | sequence number u64 | item* | END | checksum u64 | TRAILER
//! item  = ITEM | removes u8 | is compressed u8 | folder of the keyspace u64 | length of the place u16
//!         | length of the record u32 | stored length of the record u32 | place | record
//! ```

use std::io::{self, Read};

use lsm_tree::SeqNo;
use xxhash_rust::xxh3::Xxh3;

use super::frame::{read_array, read_bytes};
use super::items::{DiskRecord, JournalItems, PATCH};
use crate::records::CHECKSUM_BYTES;

pub(super) const START: u8 = 1;
const ITEM: u8 = 2;
const END: u8 = 3;
const TRAILER: [u8; 4] = *b"FJL\x03";

/// The bit in the number of a folder that marks an item as a patch.
const PATCH_BIT: u64 = 1 << 63;

/// An item as the file has it.
struct StoredItem {
    folder: u64,
    removes: bool,
    /// The length of the record, if the record is compressed.
    decompressed_bytes: Option<usize>,
    place: Vec<u8>,
    record: Vec<u8>,
}

impl StoredItem {
    fn read(input: &mut impl Read, checksum: &mut Xxh3) -> io::Result<Self> {
        let [ITEM, removes, is_compressed] = read_summed(input, checksum)? else {
            return Err(io::ErrorKind::InvalidData.into());
        };
        let folder = u64::from_le_bytes(read_summed(input, checksum)?);
        let place_bytes = u16::from_le_bytes(read_summed(input, checksum)?);
        let record_bytes = u32::from_le_bytes(read_summed(input, checksum)?);
        let stored_bytes = u32::from_le_bytes(read_summed(input, checksum)?);
        let place = read_bytes(input, place_bytes.into())?;
        let record = read_bytes(input, stored_bytes.into())?;
        checksum.update(&place);
        checksum.update(&record);
        Ok(Self {
            folder,
            removes: removes != 0,
            decompressed_bytes: (is_compressed != 0).then_some(record_bytes as usize),
            place,
            record,
        })
    }

    /// Adds the item to `items`, unless its folder is none of the `folders` of the keyspaces.
    fn add_to(mut self, items: &mut JournalItems, folders: &[u64]) -> io::Result<()> {
        let own = self.folder & !PATCH_BIT;
        let Some((mut keyspace, _)) = (0..).zip(folders).find(|(_, folder)| **folder == own) else {
            return Ok(());
        };
        if let Some(bytes) = self.decompressed_bytes {
            let record = lz4_flex::block::decompress(&self.record, bytes);
            self.record = record.map_err(|_| io::ErrorKind::InvalidData)?;
        }
        if self.folder == own {
            (self.record).truncate(self.record.len().saturating_sub(CHECKSUM_BYTES));
        } else {
            keyspace |= PATCH;
        }
        let added = items.put(DiskRecord {
            keyspace,
            place: &self.place,
            record: (!self.removes).then_some(&self.record),
        });
        added.map_err(io::Error::other)
    }
}

fn read_summed<const N: usize>(input: &mut impl Read, checksum: &mut Xxh3) -> io::Result<[u8; N]> {
    read_array(input).inspect(|bytes| checksum.update(bytes))
}

/// Reads the rest of a batch after its first byte. Returns its sequence number, and its items in
/// today's form. `folders` has the folder of each keyspace.
pub(super) fn read_batch(
    input: &mut impl Read,
    folders: &[u64],
) -> io::Result<(SeqNo, JournalItems)> {
    let count = u32::from_le_bytes(read_array(input)?);
    let seqno = SeqNo::from_le_bytes(read_array(input)?);
    let mut checksum = Xxh3::new();
    let stored = (0..count).map(|_| StoredItem::read(input, &mut checksum));
    let stored: Vec<StoredItem> = stored.collect::<io::Result<_>>()?;
    let end = [&[END], &checksum.digest().to_le_bytes()[..], &TRAILER].concat();
    if read_array::<13>(input)? != *end {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut items = JournalItems::default();
    for item in stored {
        item.add_to(&mut items, folders)?;
    }
    Ok((seqno, items))
}
