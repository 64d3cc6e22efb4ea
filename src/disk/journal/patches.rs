//! Blocks of lists, sorted sets and streams in the journal.
//!
//! Each journal holds a block in full once, and after that only patches, so a journal can be
//! replayed without earlier journals. A patch names a keyspace that does not exist, so fjall's
//! replay skips it. An opening applies the patches before fjall replays the journal.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_store::engine::EngineError;
use netdb_store::order::OrderBlock;

use crate::places::is_block_place;
use crate::records::{open_record, seal_record};

/// The bit in the keyspace number of a journal item that marks the item as a patch.
pub(crate) const PATCH: u64 = 1 << 63;

/// The most bytes of a patch, and of the record of a block that may be patched.
const RECORD_BYTES_MAX: u64 = 2 * OrderBlock::PATCHED_BYTES_MAX as u64;

/// A keyspace and a place.
pub(crate) type BlockPlace = (u64, Vec<u8>);

/// The record of a block that has this stored form.
pub(crate) fn block_record(place: &[u8], block: Vec<u8>) -> Result<Vec<u8>, EngineError> {
    seal_record(place, &(None::<Bytes>, Bytes::from(block)))
}

enum ReplayedBlock {
    /// The full record of the block, which fjall replays too.
    Whole(Vec<u8>),
    Patched(Vec<u8>),
    /// A patch did not fit.
    Lost,
}

/// The blocks in the journals that were read so far, with their patches applied.
#[derive(Default)]
pub(crate) struct ReplayedBlocks {
    blocks: BTreeMap<BlockPlace, ReplayedBlock>,
    seqno: u64,
}

impl ReplayedBlocks {
    /// How many bytes of a journal item's record the replay needs; none if the item is not a block.
    pub(crate) fn wants(place: &[u8], bytes: u64) -> Option<u64> {
        is_block_place(place).then_some(if bytes <= RECORD_BYTES_MAX { bytes } else { 0 })
    }

    /// Applies the blocks and patches of one complete batch.
    pub(crate) fn replay(
        &mut self,
        seqno: u64,
        items: impl Iterator<Item = (BlockPlace, Vec<u8>)>,
    ) {
        self.seqno = seqno;
        for ((keyspace, place), record) in items {
            let place = (keyspace & !PATCH, place);
            let block = match self.blocks.remove(&place) {
                _ if keyspace & PATCH == 0 => Some(ReplayedBlock::Whole(record)),
                Some(ReplayedBlock::Whole(old)) => {
                    open_record::<(Option<Bytes>, Bytes)>(&place.1, &old)
                        .ok()
                        .and_then(|(_, old)| OrderBlock::patched(&old, &record))
                        .map(ReplayedBlock::Patched)
                }
                Some(ReplayedBlock::Patched(old)) => {
                    OrderBlock::patched(&old, &record).map(ReplayedBlock::Patched)
                }
                Some(ReplayedBlock::Lost) | None => None,
            };
            self.blocks
                .insert(place, block.unwrap_or(ReplayedBlock::Lost));
        }
    }

    /// The records of patched blocks, which fjall's replay lacks. A block whose patch did not fit
    /// has no record: reads then report the damage, and a repair handles it.
    pub(crate) fn into_records(self) -> impl Iterator<Item = (BlockPlace, Option<Vec<u8>>)> {
        self.blocks.into_iter().filter_map(|(place, block)| {
            let record = match block {
                ReplayedBlock::Whole(_) => return None,
                ReplayedBlock::Patched(block) => block_record(&place.1, block).ok(),
                ReplayedBlock::Lost => None,
            };
            Some((place, record))
        })
    }

    /// The sequence number of the last batch.
    pub(crate) fn seqno(&self) -> u64 {
        self.seqno
    }
}
