//! Checks that derived data agrees with the rows.

use std::hash::{Hash, Hasher};

use bytes::Bytes;
use netdb_core::clock::Clock;
use netdb_core::placement::{Keyspace, PartitionId};
use xxhash_rust::xxh3::Xxh3;

use super::StoreError;
use super::derived::{Index, Totals, indexes};
use super::elements::{CollectionStats, StatsUpdate};
use super::engine::{Piece, Reader, Unfinished, index_pieces, row_pieces};
use super::order::{OrderCheck, StoredOrder};
use super::partition::arriving;
use super::weights::ElementMix;

/// Reads all rows of a partition, derives totals and indexes again, and compares them with the
/// stored ones. Returns the totals.
///
/// This reads all data of the partition. `reader` must be a snapshot, or an engine without commits
/// during the check.
///
/// # Errors
/// A read that fails, or the first contradiction: a key of another partition, a version that is not
/// in the clock, or an index or a total that does not match the rows.
pub fn verify(
    reader: &dyn Reader,
    partition: PartitionId,
    keyspace: Keyspace,
) -> Result<Totals, StoreError> {
    let damaged = |what| StoreError::Damaged { partition, what };
    let loaded = reader.load(partition)?;
    if loaded.clock.hash() != loaded.summary.clock {
        return Err(damaged("a clock that is not of the last batch"));
    }
    let ahead = match loaded.unfinished {
        // The old rows are no longer valid and need no check.
        Some(Unfinished::Clearing) => return Ok(loaded.summary.totals),
        Some(Unfinished::Arrival(number)) => arriving(reader, partition, number)?,
        Some(Unfinished::Range(_)) | None => Clock::new(),
    };
    let is_known = |dot| loaded.clock.contains(dot) || ahead.contains(dot);
    let mut totals = Totals::default();
    let mut entries = Entries::default();
    let mut gathering = StatsUpdate::default();
    let mut order = OrderCheck::default();
    for rows in row_pieces(reader, partition, Piece::SCAN) {
        for (key, row) in &rows? {
            if keyspace.partition_of_row(key) != partition {
                return Err(damaged("a key of another partition"));
            }
            if row.is_empty() {
                return Err(damaged("a row without anything"));
            }
            if !row.versions.dots().all(is_known) {
                return Err(damaged("a version that the clock does not know"));
            }
            let hash = keyspace.hash_of_row(key);
            totals.add(hash, key, row);
            totals.weights.replace(key, None, Some(row));
            gathering.replace(&keyspace, key, None, Some(row));
            order.add(key, row);
            let found_by = indexes(hash, key, row).into_iter();
            found_by.for_each(|index| entries.add(index, key));
        }
    }
    let mut changes = Vec::new();
    let none = |_: &[u8]| Ok::<_, StoreError>(CollectionStats::default());
    let no_mix = |_: &[u8]| Ok(ElementMix::default());
    gathering.finish(&keyspace, none, no_mix, &mut totals, &mut changes)?;
    for change in &changes {
        entries.add(change.index, &change.key);
    }
    let index = &StoredOrder(reader, partition);
    order.finish(&keyspace, index, &mut totals, &mut |index, key| {
        entries.add(index, key)
    })?;
    if !loaded.summary.totals.weights.is_counted() {
        totals.weights = loaded.summary.totals.weights.clone();
    }
    if totals != loaded.summary.totals {
        return Err(damaged("rows that are not what was counted"));
    }
    let mut stored = Entries::default();
    for found in index_pieces(reader, partition, Index::LAST, Piece::SCAN.rows) {
        for (index, key) in &found? {
            stored.add(*index, key);
        }
    }
    if stored != entries {
        return Err(damaged("an index that is not what the rows say"));
    }
    Ok(totals)
}

/// The number and the hash of a set of index entries, to compare it with another set.
#[derive(Default, PartialEq, Eq)]
struct Entries {
    count: u64,
    /// The wrapping sum of the hashes of the entries.
    sum: u64,
}

impl Entries {
    fn add(&mut self, index: Index, key: &Bytes) {
        // A stored entry may lack the mix. The weights depend on the mix, and are compared instead.
        let plain = (index == Index::Elements).then(|| CollectionStats::entry_without_mix(key));
        let mut hasher = Xxh3::new();
        (index, plain.flatten().as_ref().unwrap_or(key)).hash(&mut hasher);
        self.count += 1;
        self.sum = self.sum.wrapping_add(hasher.finish());
    }
}
