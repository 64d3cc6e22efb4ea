//! One partition of an engine in memory.

use std::collections::{BTreeMap, BTreeSet, btree_set};
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::{Batch, EngineError, Loaded, Piece, Reader, Unfinished};
use crate::clock::{ActorId, Clock, Entry, NodeId};
use crate::object::Row;
use crate::placement::PartitionId;
use crate::store::by_hash::ByHash;
use crate::store::derived::{Index, Summary};

/// One partition. A clone shares the values of its rows.
#[derive(Clone, Debug, Default)]
pub struct MemoryPartition {
    rows: ByHash<Row>,
    /// The keys of the rows, in order.
    pub(super) names: BTreeSet<Bytes>,
    /// The entries of the hash index: nearly all index entries, so they are stored compactly.
    hashes: BTreeSet<(u64, Bytes)>,
    /// All other index entries. They come after the hash index.
    indexes: BTreeSet<(Index, Bytes)>,
    /// The values of the entries of the order index.
    order: BTreeMap<Bytes, Bytes>,
    /// Bytes of those values.
    order_bytes: u64,
    clock: BTreeMap<ActorId, Entry>,
    frozen: BTreeSet<ActorId>,
    peers: BTreeSet<NodeId>,
    rebuilding: bool,
    unfinished: Option<Unfinished>,
    summary: Summary,
    /// Rows that cannot be read until they are written again: injected by tests.
    pub(super) damaged: BTreeSet<Bytes>,
}

/// Bytes of a row besides its key and values: tree node, index entries, dots. Measured with a
/// million small rows.
const ROW_BYTES: u64 = 480;

impl MemoryPartition {
    /// About how many bytes the partition takes.
    pub(super) fn bytes(&self) -> u64 {
        let totals = &self.summary.totals;
        let rows = totals.rows.saturating_mul(ROW_BYTES);
        totals
            .bytes
            .saturating_add(rows)
            .saturating_add(self.order_bytes)
    }

    /// Applies a batch, with `rows` in place of the rows in the batch. Snapshots that share `disk`
    /// do not change.
    pub(super) fn follow(
        disk: &mut Arc<Self>,
        batch: &Batch,
        rows: impl IntoIterator<Item = (Bytes, Option<Row>)>,
    ) {
        if batch.clear {
            *disk = Arc::default();
        }
        let disk = Arc::make_mut(disk);
        if batch.clear_clock {
            *disk = Self {
                rows: std::mem::take(&mut disk.rows),
                names: std::mem::take(&mut disk.names),
                hashes: std::mem::take(&mut disk.hashes),
                indexes: std::mem::take(&mut disk.indexes),
                order: std::mem::take(&mut disk.order),
                order_bytes: disk.order_bytes,
                ..Self::default()
            };
        }
        for (key, row) in rows {
            disk.set(key, row);
        }
        disk.apply(batch);
    }

    fn set(&mut self, key: Bytes, row: Option<Row>) {
        if !self.damaged.is_empty() {
            self.damaged.remove(&key);
        }
        let hash = xxh3_64(&key);
        match row {
            Some(row) => match self.rows.get_mut(hash, &key) {
                Some(place) => *place = row,
                None => {
                    self.rows.put(hash, &key, |_| {}, || row);
                    self.names.insert(key);
                }
            },
            None => {
                self.rows.remove(hash, &key);
                self.names.remove(&key);
            }
        }
    }

    fn apply(&mut self, batch: &Batch) {
        for change in &batch.indexes {
            let key = change.key.clone();
            if change.index == Index::Order {
                let old = match change.is_set {
                    true => self.order.insert(key.clone(), change.value.clone()),
                    false => self.order.remove(&key),
                };
                self.order_bytes += change.value.len() as u64;
                self.order_bytes -= old.as_ref().map_or(0, Bytes::len) as u64;
                if old.is_some() == change.is_set {
                    continue;
                }
            }
            match (change.index, change.is_set) {
                (Index::Hash(hash), true) => self.hashes.insert((hash, key)),
                (Index::Hash(hash), false) => self.hashes.remove(&(hash, key)),
                (index, true) => self.indexes.insert((index, key)),
                (index, false) => self.indexes.remove(&(index, key)),
            };
        }
        for (actor, entry) in &batch.entries {
            self.clock.insert(*actor, entry.clone());
        }
        for (actor, is_frozen) in &batch.frozen {
            match is_frozen {
                true => self.frozen.insert(*actor),
                false => self.frozen.remove(actor),
            };
        }
        self.peers.extend(batch.peers.iter().copied());
        self.rebuilding = batch.rebuilding.unwrap_or(self.rebuilding);
        self.unfinished = batch.unfinished;
        self.summary = batch.summary.clone();
    }

    /// The row of `key`, and the stored key.
    fn row(&self, key: &[u8]) -> Result<Option<(&Bytes, &Row)>, EngineError> {
        match !self.damaged.is_empty() && self.damaged.contains(key) {
            true => Err(EngineError::Damaged("checksum does not match")),
            false => Ok(self.rows.get(xxh3_64(key), key)),
        }
    }

    fn after(&self, after: Option<&[u8]>) -> btree_set::Range<'_, Bytes> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.names.range::<[u8], _>((from, Bound::Unbounded))
    }
}

/// One partition at the time of a snapshot. While the snapshot exists, the next change makes the
/// engine copy its map of rows, but not their values.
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
        match partition == self.partition {
            true => read(&self.disk),
            false => Err(EngineError::Damaged("snapshot is of another partition")),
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
        self.read(partition, |disk| {
            Ok(disk.row(key)?.map(|(_, row)| row.clone()))
        })
    }

    fn look(
        &self,
        partition: PartitionId,
        key: &[u8],
        look: &mut dyn FnMut(Option<&Bytes>, Option<&Row>),
    ) -> Result<(), EngineError> {
        self.read(partition, |disk| {
            let (key, row) = disk.row(key)?.unzip();
            look(key, row);
            Ok(())
        })
    }

    fn rows(
        &self,
        partition: PartitionId,
        after: Option<&[u8]>,
        piece: Piece,
    ) -> Result<Vec<(Bytes, Row)>, EngineError> {
        self.read(partition, |disk| {
            let (mut rows, mut bytes) = (Vec::new(), 0);
            for key in disk.after(after) {
                let Some((key, row)) = disk.row(key)? else {
                    continue;
                };
                bytes += key.len() + row.versions.value_bytes();
                rows.push((key.clone(), row.clone()));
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
            let first = (Bound::Included(prefix), Bound::Unbounded);
            let names = match after {
                Some(after) if after >= prefix => disk.after(Some(after)),
                _ => disk.names.range::<[u8], _>(first),
            };
            let names = names.take_while(|key| key.starts_with(prefix));
            Ok(names.take(count).cloned().collect())
        })
    }

    fn order_record(
        &self,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<Bytes>, EngineError> {
        self.read(partition, |disk| Ok(disk.order.get(key).cloned()))
    }

    fn indexed(
        &self,
        partition: PartitionId,
        from: Bound<(Index, &[u8])>,
        last: Index,
        count: usize,
    ) -> Result<Vec<(Index, Bytes)>, EngineError> {
        let from = from.map(|(index, key)| (index, Bytes::copy_from_slice(key)));
        // The hash index comes first: a range that begins in another index has none of it.
        let hashes = match &from {
            Bound::Included((Index::Hash(hash), key)) => {
                Some(Bound::Included((*hash, key.clone())))
            }
            Bound::Excluded((Index::Hash(hash), key)) => {
                Some(Bound::Excluded((*hash, key.clone())))
            }
            Bound::Unbounded => Some(Bound::Unbounded),
            _ => None,
        };
        self.read(partition, |disk| {
            let hashes = hashes.map(|from| disk.hashes.range((from, Bound::Unbounded)));
            let hashes = hashes.into_iter().flatten();
            let hashes = hashes.map(|(hash, key)| (Index::Hash(*hash), key.clone()));
            let others = disk.indexes.range((from, Bound::Unbounded)).cloned();
            let found = hashes.chain(others).take_while(|(index, _)| *index <= last);
            Ok(found.take(count).collect())
        })
    }
}
