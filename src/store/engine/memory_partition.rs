//! One partition of an engine in memory.
//!
//! The short elements of collections lie side by side in chunks, in the order of their names, and so
//! take few bytes more than their content. Every other row has an allocation of its own, which a hash
//! table finds with the fewest cache misses.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Entry, NodeId};
use netdb_core::object::{Name, Row};
use netdb_core::placement::PartitionId;

use super::long_names::until_filled;
use super::memory_index::MemoryIndex;
use super::{Batch, EngineError, Loaded, Piece, Reader, Unfinished, first_bound};
use crate::derived::{Index, Summary};
use crate::maps::{
    ChunkEntry, ChunkMap, ChunkPayload, DELTA_NAME_BYTES_MAX, KeyOrder, PackedRow, RowCodec,
    RowMap, RowPlace, RowSample,
};
use crate::order::OrderRecord;

/// One partition. A clone shares the long values of its rows.
#[derive(Clone, Debug, Default)]
pub struct MemoryPartition {
    /// The rows of short elements.
    elements: ChunkMap,
    /// The keys that have another row, or an entry in `hashes`. A key's mark counts its entries in
    /// `hashes`, usually one; a count that has reached `u8::MAX` is never lowered.
    rows: RowMap<u8>,
    /// The keys that have a row in `rows`, in order.
    names: KeyOrder,
    /// The entries of the hash index: nearly all index entries, so they are stored compactly.
    hashes: BTreeSet<HashEntry>,
    /// All other index entries. They come after the hash index.
    indexes: MemoryIndex,
    codec: RowCodec,
    /// Bytes of the packed rows in `rows`.
    packed_bytes: usize,
    clock: BTreeMap<ActorId, Entry>,
    frozen: BTreeSet<ActorId>,
    peers: BTreeSet<NodeId>,
    rebuilding: bool,
    unfinished: Option<Unfinished>,
    summary: Summary,
    /// Rows that cannot be read until they are written again: injected by tests.
    damaged: BTreeSet<Bytes>,
}

/// Bytes of a row besides its key and its packed form: tree nodes, index entries, and the gaps of the
/// allocator. An estimate that fits the memory per key in docs/reference/benchmarks.md.
const ROW_BYTES: usize = 92;

/// The longest value of an element in a chunk. Each change of a neighbour copies the value, and
/// beside a longer one the [`ROW_BYTES`] matter little.
const ELEMENT_BYTES_MAX: usize = 256;

/// The halves of a hash, and the place of its key: 12 bytes, where a `u64` would be padded to 16.
type HashEntry = [u32; 3];

fn hash_entry(hash: u64, place: RowPlace) -> HashEntry {
    [(hash >> u32::BITS) as u32, hash as u32, place]
}

impl MemoryPartition {
    /// An empty partition whose keys are hashed with `seed`.
    pub(super) fn new(seed: u64) -> Self {
        Self {
            rows: RowMap::new(seed),
            indexes: MemoryIndex::new(seed),
            ..Self::default()
        }
    }

    /// About how many bytes the partition takes.
    pub(super) fn bytes(&self) -> u64 {
        let of_rows = self.packed_bytes + self.rows.len() * ROW_BYTES;
        (of_rows + self.elements.bytes() + self.indexes.bytes()) as u64
    }

    /// Applies a batch. Snapshots that share `disk` do not change.
    pub(super) fn follow(disk: &mut Arc<Self>, batch: &Batch) {
        if batch.clear {
            *disk = Arc::new(Self::new(disk.rows.seed()));
        }
        let disk = Arc::make_mut(disk);
        if batch.clear_clock {
            disk.clock.clear();
            disk.frozen.clear();
            disk.peers.clear();
            disk.damaged.clear();
            disk.rebuilding = false;
        }
        for (key, row) in &batch.rows {
            disk.set(key, row.as_ref());
        }
        disk.apply(batch);
        if let Some(moved) = disk.rows.compact() {
            let entries = disk.hashes.iter();
            let entries = entries.map(|&[high, low, place]| [high, low, moved[place as usize]]);
            disk.hashes = entries.collect();
            disk.names.follow(&moved);
        }
    }

    fn set(&mut self, key: &[u8], mut row: Option<&Row>) {
        self.damaged.remove(key);
        if may_be_in_chunk(key) {
            let encoded = row.and_then(|row| self.codec.encode(row, ELEMENT_BYTES_MAX));
            self.elements.set(key, encoded.as_ref().map(|of| &of[..]));
            row = row.filter(|_| encoded.is_none());
        }
        let Some(place) = self.rows.find(key) else {
            if row.is_some() {
                let packed = PackedRow::new(key, row, &mut self.codec);
                let place = self.insert(packed);
                self.names.insert(&self.rows, place);
            }
            return;
        };
        let packed = self.rows.row_mut(place);
        let had_row = packed.has_row();
        self.packed_bytes -= packed.bytes();
        packed.set(row, &mut self.codec);
        self.packed_bytes += packed.bytes();
        if row.is_none() {
            self.names.remove(key, place);
            self.remove_if_unused(place);
        } else if !had_row {
            self.names.insert(&self.rows, place);
        }
    }

    fn change_hash(&mut self, hash: u64, key: &[u8], is_set: bool) {
        let place = match (self.rows.find(key), is_set) {
            (Some(place), _) => place,
            (None, true) => self.insert(PackedRow::absent(key)),
            (None, false) => return,
        };
        let (entry, entries) = (hash_entry(hash, place), self.rows.mark_mut(place));
        if is_set && self.hashes.insert(entry) {
            *entries = entries.saturating_add(1);
        } else if !is_set && self.hashes.remove(&entry) && *entries < u8::MAX {
            *entries -= 1;
            self.remove_if_unused(place);
        }
    }

    fn insert(&mut self, row: PackedRow) -> RowPlace {
        self.packed_bytes += row.bytes();
        self.rows.insert(row)
    }

    fn remove_if_unused(&mut self, place: RowPlace) {
        if *self.rows.mark(place) == 0 && !self.rows.row(place).has_row() {
            self.packed_bytes -= self.rows.remove(place).bytes();
        }
    }

    fn apply(&mut self, batch: &Batch) {
        for change in &batch.indexes {
            match change.index {
                Index::Hash(hash) => self.change_hash(hash, &change.key, change.is_set),
                _ => self.indexes.apply(change),
            }
        }
        for (actor, entry) in &batch.entries {
            self.clock.insert(*actor, entry.clone());
        }
        for (actor, is_frozen) in &batch.frozen {
            if *is_frozen {
                self.frozen.insert(*actor)
            } else {
                self.frozen.remove(actor)
            };
        }
        self.peers.extend(batch.peers.iter().copied());
        self.rebuilding = batch.rebuilding.unwrap_or(self.rebuilding);
        self.unfinished = batch.unfinished;
        self.summary.clone_from(&batch.summary);
    }

    fn check(&self, key: &[u8]) -> Result<(), EngineError> {
        if !self.damaged.is_empty() && self.damaged.contains(key) {
            Err(EngineError::Damaged("checksum does not match"))
        } else {
            Ok(())
        }
    }

    fn row(&self, key: &[u8]) -> Result<Option<Row>, EngineError> {
        self.check(key)?;
        let in_chunk = may_be_in_chunk(key).then(|| self.elements.get(key));
        Ok(match in_chunk.flatten() {
            Some(encoded) => Some(encoded.read(|bytes| self.codec.decode(bytes))),
            None => (self.rows.find(key)).and_then(|at| self.rows.row(at).unpack(&self.codec)),
        })
    }

    /// The entries of the hash index from `from` on: the first `count`, and perhaps more, in any order.
    fn hashed(&self, from: Bound<(Index, &[u8])>, count: usize) -> Vec<(Index, Bytes)> {
        let first = match from {
            Bound::Unbounded => 0,
            Bound::Included((Index::Hash(hash), _)) | Bound::Excluded((Index::Hash(hash), _)) => {
                hash
            }
            // The hash index comes first.
            _ => return Vec::new(),
        };
        let mut found: Vec<(Index, Bytes)> = Vec::new();
        for &[high, low, place] in self.hashes.range(hash_entry(first, 0)..) {
            let index = Index::Hash(u64::from(high) << u32::BITS | u64::from(low));
            // Keys with the same hash are not sorted by name, so all of them are read.
            if found.len() >= count && found.last().is_none_or(|(last, _)| *last != index) {
                break;
            }
            let key = self.rows.row(place).key();
            if (from, Bound::Unbounded).contains(&(index, key)) {
                found.push((index, Bytes::copy_from_slice(key)));
            }
        }
        found
    }

    /// The rows after `after` whose names begin with `prefix`, in the order of their names.
    fn rows_with<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (Bytes, KeptRow<'a>)> {
        let (from, first) = (first_bound(prefix, after), after.unwrap_or(&[]).max(prefix));
        let places = self.names.places(&self.rows, from);
        let mut own = places.map(|place| self.rows.row(place)).peekable();
        let is_after = move |(name, _): &ChunkEntry<'_>| Some(name.as_ref()) != after;
        let mut elements = self.elements.from(first).filter(is_after).peekable();
        std::iter::from_fn(move || {
            let is_next = |row: &&PackedRow| {
                (elements.peek()).is_none_or(|(name, _)| row.key() < name.as_ref())
            };
            let named = |name: &[u8]| name.starts_with(prefix).then(|| name.to_vec().into());
            if let Some(row) = own.next_if(is_next) {
                return Some((named(row.key())?, KeptRow::Packed(row)));
            }
            let (name, encoded) = elements.next()?;
            Some((named(name.as_ref())?, KeptRow::InChunk(encoded)))
        })
    }

    pub(super) fn hash_of(&self, key: &[u8]) -> u32 {
        self.rows.hash(key)
    }

    /// Brings the row with this hash into the processor's cache.
    pub(super) fn touch(&self, hash: u32) {
        self.rows.touch(hash);
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn damage(&mut self, key: &[u8]) {
        self.damaged.insert(Bytes::copy_from_slice(key));
    }
}

/// Whether the row of this name is in a chunk, if the row is short.
fn may_be_in_chunk(name: &[u8]) -> bool {
    name.len() <= DELTA_NAME_BYTES_MAX && Name::collection_of(name).is_some()
}

/// A row where the partition keeps it.
enum KeptRow<'a> {
    Packed(&'a PackedRow),
    InChunk(ChunkPayload<'a>),
}

/// One partition at the time of a snapshot. While the snapshot exists, the next change makes the
/// engine copy its map of rows, but not their long values.
pub(super) struct Snapshot {
    pub(super) partition: PartitionId,
    pub(super) disk: Arc<MemoryPartition>,
}

impl KeepsDisks for Snapshot {
    /// Other partitions are not in this snapshot. That does not prove that they are empty.
    fn read<T>(
        &self,
        partition: PartitionId,
        read: impl FnOnce(&MemoryPartition) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        if partition == self.partition {
            read(&self.disk)
        } else {
            Err(EngineError::Damaged("snapshot is of another partition"))
        }
    }
}

/// Engines and snapshots that store partitions as [`MemoryPartition`]. They share one reader.
pub trait KeepsDisks: Send + Sync {
    /// Calls `read` with the partition, or with an empty one if nothing was committed to it.
    fn read<T>(
        &self,
        partition: PartitionId,
        read: impl FnOnce(&MemoryPartition) -> Result<T, EngineError>,
    ) -> Result<T, EngineError>;
}

impl<D: KeepsDisks> Reader for D {
    fn load(&self, partition: PartitionId) -> Result<Loaded, EngineError> {
        self.read(partition, |disk| {
            let mut clock = Clock::new();
            for (actor, entry) in &disk.clock {
                clock.set(*actor, entry.clone());
            }
            Ok(Loaded {
                clock,
                is_scattered: false,
                frozen: disk.frozen.clone(),
                peers: disk.peers.clone(),
                rebuilding: disk.rebuilding,
                unfinished: disk.unfinished,
                summary: disk.summary.clone(),
            })
        })
    }

    fn row(&self, partition: PartitionId, key: &[u8]) -> Result<Option<Row>, EngineError> {
        self.read(partition, |disk| disk.row(key))
    }

    fn rows(
        &self,
        partition: PartitionId,
        after: Option<&[u8]>,
        piece: Piece,
    ) -> Result<Vec<(Bytes, Row)>, EngineError> {
        self.read(partition, |disk| {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            for (key, kept) in disk.rows_with(&[], after) {
                disk.check(&key)?;
                let row = match kept {
                    KeptRow::Packed(row) => row.unpack(&disk.codec).unwrap_or_default(),
                    KeptRow::InChunk(encoded) => encoded.read(|bytes| disk.codec.decode(bytes)),
                };
                bytes += key.len() + row.versions.value_bytes();
                rows.push((key, row));
                if rows.len() >= piece.rows || bytes >= piece.bytes {
                    break;
                }
            }
            Ok(rows)
        })
    }

    fn names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        self.read(partition, |disk| {
            let names = disk.rows_with(prefix, after).map(|(name, _)| name);
            Ok(names.take(count).collect())
        })
    }

    fn some_names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        self.read(partition, |disk| {
            let names = disk.rows_with(prefix, after).map(|(name, _)| name);
            Ok(until_filled(names.take(count)).collect())
        })
    }

    fn order_record(
        &self,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<OrderRecord>, EngineError> {
        self.read(partition, |disk| Ok(disk.indexes.order_record(key)))
    }

    fn sample(&self, partition: PartitionId, from: u64, count: usize) -> Option<RowSample> {
        let sample = |disk: &MemoryPartition| {
            Ok((disk.rows).sample(from, count, |_, hash_entries| *hash_entries > 0))
        };
        self.read(partition, sample).ok()
    }

    fn indexed(
        &self,
        partition: PartitionId,
        from: Bound<(Index, &[u8])>,
        last: Index,
        count: usize,
    ) -> Result<Vec<(Index, Bytes)>, EngineError> {
        self.read(partition, |disk| {
            let mut found = disk.hashed(from, count);
            found.retain(|(index, _)| *index <= last);
            if !matches!(last, Index::Hash(_)) {
                disk.indexes.find(from, last, count, &mut found);
            }
            found.sort();
            found.truncate(count);
            Ok(found)
        })
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::object::{CollectionKind, element_row};
    use rand::rngs::SmallRng;
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::derived::IndexChange;
    use crate::engine::samples::row;

    /// The name of a value or of a field, on either side of the longest name in a chunk.
    fn some_name(rng: &mut SmallRng) -> Bytes {
        let mut name = vec![b'n'; *[0, 3, 228, 238].choose(rng).unwrap()];
        name.extend((0..rng.random_range(0..5)).map(|_| rng.random_range(1..4_u8)));
        match rng.random_range(0..3) {
            0 => name.into(),
            key => element_row(&CollectionKind::Hash.collection(&[key]), &name),
        }
    }

    /// A row that may fit a chunk or not, by its value and by its residual context.
    fn some_row(rng: &mut SmallRng, n: u64) -> Option<Row> {
        let lengths = [0, 16, ELEMENT_BYTES_MAX, ELEMENT_BYTES_MAX + 1];
        let whole = row(n, *lengths.choose(rng).unwrap());
        match rng.random_range(0..6) {
            0 | 1 => None,
            2 => Some(whole),
            _ => Some(Row {
                versions: whole.versions,
                ..Row::default()
            }),
        }
    }

    #[test]
    fn rows_and_index_entries_read_the_same_wherever_they_are_kept() {
        let (rng, partition) = (&mut SmallRng::seed_from_u64(1), PartitionId(0));
        let disk = Arc::new(MemoryPartition::new(1));
        let mut kept = Snapshot { partition, disk };
        let (mut rows, mut entries) = (BTreeMap::new(), BTreeSet::new());
        for n in 1..5_000 {
            let (name, row) = (some_name(rng), some_row(rng, n));
            let entry = (Index::Expiry(n % 3), name.clone());
            let is_set = !entries.remove(&entry) && entries.insert(entry.clone());
            let batch = Batch {
                rows: vec![(name.clone(), row.clone())],
                indexes: vec![IndexChange::of(entry.0, entry.1, is_set)],
                ..Batch::default()
            };
            MemoryPartition::follow(&mut kept.disk, &batch);
            assert_eq!(kept.row(partition, &name).unwrap(), row);
            rows.remove(&name);
            rows.extend(row.map(|row| (name, row)));

            let (after, bytes) = (some_name(rng), usize::MAX);
            let found = kept.rows(partition, Some(&after), Piece { rows: 9, bytes });
            let right = rows.iter().filter(|(name, _)| **name > after).take(9);
            assert!(found.unwrap().iter().map(|of| (&of.0, &of.1)).eq(right));

            let from = Bound::Excluded((Index::Expiry(1), &after[..]));
            let found = kept.indexed(partition, from, Index::LAST, 9).unwrap();
            let from = Bound::Excluded((Index::Expiry(1), after));
            let right = entries.range((from, Bound::Unbounded)).take(9);
            assert!(found.iter().eq(right));
        }
    }
}
