//! Estimates how many bytes of the tables belong to records that were replaced or deleted.
//!
//! Counts of tombstones do not measure garbage: one tombstone may free megabytes, and a value that
//! shrinks leaves none. So the estimate samples blocks at even distances, and checks whether a
//! younger table has the last place of each block. A long record ends its block, so records are
//! sampled in proportion to their size.

use std::collections::BTreeMap;
use std::fs::File;

use lsm_tree::Table;
use lsm_tree::table::block::decoder::ParsedItem;
use lsm_tree::table::{Block, BlockHandle, IndexBlock, KeyedBlockHandle};
use netdb_store::engine::EngineError;

use super::list::{Tables, bytes_of, entry_in};
use super::table_error;

/// How many blocks one estimate samples. The standard error is then at most 3 % of the tables'
/// bytes.
const SAMPLES: u64 = 256;

/// How many blocks are sampled again if there is little garbage. They find ten dead blocks in a
/// hundredth of the tables, and cost little, because the filters answer for the live ones.
const FINE_SAMPLES: u64 = 1_024;

/// Garbage is little if it is less than one part in this many of the tables.
const LITTLE_PART: u64 = 64;

/// The bytes of dead records, by the number of their table.
#[derive(Clone, Debug, Default)]
pub(crate) struct Garbage(BTreeMap<u64, u64>);

impl Garbage {
    /// Reads the indexes of up to [`FINE_SAMPLES`] tables. `is_changed` says whether a place has a change
    /// that no table has yet.
    pub(crate) fn estimate(
        tables: &Tables,
        is_changed: impl Fn(&[u8]) -> bool,
    ) -> Result<Self, EngineError> {
        let rough = Self::sample(tables, SAMPLES, &is_changed)?;
        if rough.bytes_in(tables) >= tables.bytes() / LITTLE_PART {
            return Ok(rough);
        }
        Self::sample(tables, FINE_SAMPLES, &is_changed)
    }

    fn sample(
        tables: &Tables,
        samples: u64,
        is_changed: &impl Fn(&[u8]) -> bool,
    ) -> Result<Self, EngineError> {
        let step = (tables.bytes() / samples).max(1);
        let (mut garbage, mut next) = (Self::default(), step / 2);
        for (age, run) in tables.runs().iter().enumerate() {
            let is_dead = |place: &[u8]| {
                Ok(is_changed(place) || entry_in(&tables.runs()[..age], place)?.is_some())
            };
            for table in run {
                let mut offsets = Vec::new();
                while next < bytes_of(table) {
                    offsets.push(next);
                    next += step;
                }
                next -= bytes_of(table);
                let dead = dead_among(table, &offsets, is_dead).map_err(table_error)?;
                if dead > 0 {
                    garbage.0.insert(table.id(), dead * step);
                }
            }
        }
        Ok(garbage)
    }

    /// The dead bytes in those tables that are still among `tables`.
    pub(crate) fn bytes_in(&self, tables: &Tables) -> u64 {
        tables.all().map(|table| self.of(table)).sum()
    }

    pub(super) fn of(&self, table: &Table) -> u64 {
        let bytes = self.0.get(&table.id()).copied().unwrap_or(0);
        bytes.min(bytes_of(table))
    }
}

/// How many of the blocks at these offsets end with a dead record.
fn dead_among(
    table: &Table,
    offsets: &[u64],
    is_dead: impl Fn(&[u8]) -> lsm_tree::Result<bool>,
) -> lsm_tree::Result<u64> {
    if offsets.is_empty() {
        return Ok(0);
    }
    let blocks = blocks_of(table)?;
    let end_of = |block: &KeyedBlockHandle| *block.offset() + u64::from(block.size());
    // The index and the filter come after the blocks, and are shared out among them.
    let share = blocks.last().map_or(0, end_of) as f64 / bytes_of(table) as f64;
    let chosen = offsets.iter().map(|offset| {
        blocks.partition_point(|block| end_of(block) as f64 <= *offset as f64 * share)
    });
    let mut dead = 0;
    for same in Vec::from_iter(chosen).chunk_by(|one, other| one == other) {
        if let Some(block) = blocks.get(same[0])
            && is_dead(block.end_key())?
        {
            dead += same.len() as u64;
        }
    }
    Ok(dead)
}

/// The blocks of records, in order, each with its last place.
fn blocks_of(table: &Table) -> lsm_tree::Result<Vec<KeyedBlockHandle>> {
    let file = File::open(&*table.path)?;
    let listed_in = |index: BlockHandle| -> lsm_tree::Result<Vec<KeyedBlockHandle>> {
        let compression = table.metadata.index_block_compression;
        let index = IndexBlock::new(Block::from_file(&file, index, compression)?);
        let entries = index.iter().map(|one| one.materialize(index.as_slice()));
        Ok(entries.collect())
    };
    let top = listed_in(table.regions.tli)?;
    if table.regions.index.is_none() {
        return Ok(top);
    }
    let mut blocks = Vec::new();
    for part in top {
        blocks.extend(listed_in(part.into_inner())?);
    }
    Ok(blocks)
}
