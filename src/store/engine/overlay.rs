//! An engine that keeps the changes of one partition in memory, above another engine.
//!
//! An overlay is a writable snapshot: before the base engine changes a record, the overlay keeps
//! the old record.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Row};
use netdb_core::placement::PartitionId;
use parking_lot::{Mutex, MutexGuard};

use super::masks::Masks;
use super::{
    Batch, Engine, EngineError, Index, Loaded, Piece, Reader, Reopened, Unfinished, first_bound,
    has_value,
};
use crate::elements::CollectionStats;
use crate::maps::NameMap;
use crate::order::OrderRecord;
use crate::{IndexChange, RowBudget, row_bytes};

/// The most bytes of old rows that an overlay preserves: a few of the longest values. Beyond that
/// the overlay is spoiled, and its user must begin again with a new one.
const PRESERVED_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The most bytes of old rows that all read snapshots of a node preserve together: those of some seconds
/// of heavy writes, and a quarter of the smallest container.
const SNAPSHOT_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A read snapshot may always preserve this many bytes, so that long reads do not spoil short ones.
const SNAPSHOT_BYTES_MIN: usize = 64 * 1024;

const UNSUPPORTED: EngineError = EngineError::Damaged("an overlay has only rows and indexes");

/// The changes of one partition above `base`.
pub(crate) struct Overlay {
    base: Arc<dyn Engine>,

    /// Locked while `base` is read, so that no record changes between the lookup in the layer and
    /// the lookup in `base`.
    layer: Mutex<Layer>,
}

#[derive(Default)]
struct Layer {
    rows: NameMap<Option<Row>>,
    order: NameMap<Option<OrderRecord>>,
    stats: NameMap<CollectionStats>,
    /// The changed row names and index entries, for range scans. Of the order index, `indexes` has
    /// only the heads of collections.
    names: Masks<Bytes>,
    indexes: Masks<(Index, Bytes)>,

    /// The rows that plain writes have changed in the base engine since the overlay was made.
    changed_below: BTreeSet<Bytes>,
    preserved_bytes: usize,
    /// For a read snapshot: the sum of `preserved_bytes` over all read snapshots of the node.
    shared_bytes: Option<Arc<AtomicUsize>>,
    is_spoiled: bool,
}

impl Drop for Layer {
    fn drop(&mut self) {
        if let Some(shared) = &self.shared_bytes {
            shared.fetch_sub(self.preserved_bytes, Relaxed);
        }
    }
}

impl Layer {
    fn count_preserved(&mut self, bytes: usize) {
        self.preserved_bytes += bytes;
        if let Some(shared) = &self.shared_bytes {
            shared.fetch_add(bytes, Relaxed);
        }
    }

    /// Spoils a layer that has preserved too much. A read snapshot frees its rows at once, because its
    /// reader may be waiting for memory.
    fn spoil_if_full(&mut self) {
        let is_full = |shared: &Arc<AtomicUsize>| shared.load(Relaxed) > SNAPSHOT_BYTES_MAX;
        if self.preserved_bytes > SNAPSHOT_BYTES_MIN
            && self.shared_bytes.as_ref().is_some_and(is_full)
        {
            *self = Self::default();
            self.is_spoiled = true;
        }
        self.is_spoiled |= self.preserved_bytes > PRESERVED_BYTES_MAX;
    }

    fn set_row(&mut self, name: &Bytes, row: Option<Row>) {
        let is_there = row.is_some();
        if self.rows.insert(name, row).map(|before| before.is_some()) != Some(is_there) {
            self.names.set(name.clone(), is_there);
        }
    }

    fn holders(&mut self, names: &RangeInclusive<Bytes>, value: &[u8]) -> Vec<Bytes> {
        let own = self.names.present_in(names.clone());
        own.filter(|name| matches!(self.rows.get(name), Some(Some(row)) if has_value(row, value)))
            .cloned()
            .collect()
    }

    fn set_order(&mut self, name: &Bytes, record: Option<OrderRecord>) {
        let is_there = record.is_some();
        let was_there = self
            .order
            .insert(name, record)
            .map(|before| before.is_some());
        if was_there != Some(is_there) && CollectionKind::ordered_of(name).is_some() {
            self.indexes.set((Index::Order, name.clone()), is_there);
        }
    }

    fn set_stats(&mut self, collection: &[u8], stats: CollectionStats, is_there: bool) {
        self.stats.insert(
            collection,
            if is_there {
                stats
            } else {
                CollectionStats::default()
            },
        );
    }
}

impl Overlay {
    /// An empty overlay above `base`. Names are hashed with `seed`. The overlay of a read snapshot counts
    /// its old rows in `shared_bytes`.
    pub(crate) fn above(
        base: Arc<dyn Engine>,
        seed: u64,
        shared_bytes: Option<Arc<AtomicUsize>>,
    ) -> Self {
        let layer = Layer {
            rows: NameMap::new(seed),
            order: NameMap::new(seed),
            stats: NameMap::new(seed),
            names: Masks::default(),
            indexes: Masks::default(),
            changed_below: BTreeSet::new(),
            preserved_bytes: 0,
            shared_bytes,
            is_spoiled: false,
        };
        Self {
            base,
            layer: layer.into(),
        }
    }

    /// Reads the engine below.
    pub(crate) fn below(&self) -> &dyn Reader {
        self.base.reader()
    }

    fn unspoiled(&self) -> Result<MutexGuard<'_, Layer>, EngineError> {
        Some(self.layer.lock())
            .filter(|layer| !layer.is_spoiled)
            .ok_or(EngineError::Closed)
    }

    /// The row in the overlay, or else what `below` reads.
    pub(crate) fn row_or<E>(
        &self,
        name: &[u8],
        below: impl FnOnce() -> Result<Option<Row>, E>,
    ) -> Result<Result<Option<Row>, E>, EngineError> {
        let layer = self.unspoiled()?;
        Ok(layer.rows.get(name).cloned().map_or_else(below, Ok))
    }

    /// The record of the order index in the overlay, or else what `below` reads.
    pub(crate) fn order_or(
        &self,
        name: &[u8],
        below: impl FnOnce() -> Result<Option<OrderRecord>, EngineError>,
    ) -> Result<Option<OrderRecord>, EngineError> {
        let layer = self.unspoiled()?;
        layer.order.get(name).cloned().map_or_else(below, Ok)
    }

    /// The statistics of a set or hash in the overlay, or else what `below` reads.
    pub(crate) fn stats_or(
        &self,
        collection: &[u8],
        below: impl FnOnce() -> Result<CollectionStats, EngineError>,
    ) -> Result<CollectionStats, EngineError> {
        let layer = self.unspoiled()?;
        layer.stats.get(collection).copied().map_or_else(below, Ok)
    }

    /// Lists names like [`Reader::names`]. The base engine is read only if `known` returns none.
    pub(crate) fn names_or(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
        known: impl Fn(Option<&[u8]>, usize) -> Option<Vec<Bytes>>,
    ) -> Result<Vec<Bytes>, EngineError> {
        let from = first_bound(prefix, after).map(Bytes::copy_from_slice);
        let in_range = |name: &Bytes| name.starts_with(prefix);
        let names = &mut self.layer.lock().names;
        names.list(from, in_range, count, |from, count| {
            let after = match from {
                Bound::Excluded(after) => Some(&after[..]),
                _ => None,
            };
            known(after, count)
                .map_or_else(|| self.below().names(partition, prefix, after, count), Ok)
        })
    }

    /// Keeps the records that `batch` is about to change in the base engine. `row` and `order` read
    /// the old records, and a failed read spoils the overlay. `is_news` is false if the overlay has
    /// the effect of the batch already.
    pub(crate) fn preserve(
        &self,
        batch: &Batch,
        is_news: bool,
        row: impl Fn(&[u8]) -> Option<Option<Row>>,
        order: impl Fn(&[u8]) -> Option<Option<OrderRecord>>,
    ) {
        let layer = &mut *self.layer.lock();
        layer.is_spoiled |= batch.clear
            || batch.clear_clock
            || !matches!(batch.unfinished, None | Some(Unfinished::Range(_)));
        layer.spoil_if_full();
        if layer.is_spoiled {
            return;
        }
        for (name, _) in &batch.rows {
            layer.changed_below.extend(is_news.then(|| name.clone()));
            if layer.rows.get(name).is_none() {
                let before = row(name);
                layer.is_spoiled |= before.is_none();
                let before = before.flatten();
                layer.count_preserved(row_bytes(name, before.as_ref().unwrap_or(&Row::default())));
                layer.set_row(name, before);
            }
        }
        for change @ IndexChange {
            index, key, is_set, ..
        } in &batch.indexes
        {
            if *index != Index::Order {
                layer.count_preserved(size_of::<IndexChange>() + key.len());
                layer.indexes.keep((*index, key.clone()), !is_set);
            } else if layer.order.get(key).is_none() {
                let before = order(key);
                layer.is_spoiled |= before.is_none();
                layer.set_order(key, before.flatten());
            }
            if let Some((collection, stats)) = CollectionStats::of_change(change)
                && layer.stats.get(collection).is_none()
            {
                layer.set_stats(collection, stats, !is_set);
            }
        }
    }

    /// Stops preserving old records, so that lookups in the overlay fail from now on.
    pub(crate) fn spoil(&self) {
        self.layer.lock().is_spoiled = true;
    }

    /// Whether something has changed below that could not be preserved.
    pub(crate) fn is_spoiled(&self) -> bool {
        self.layer.lock().is_spoiled
    }

    /// The overlay's own rows among `names` that have this value.
    pub(crate) fn holders(&self, names: &RangeInclusive<Bytes>, value: &[u8]) -> Vec<Bytes> {
        self.layer.lock().holders(names, value)
    }

    /// Lets a row count as changed below.
    pub(crate) fn note_changed_below(&self, row: Bytes) {
        self.layer.lock().changed_below.insert(row);
    }

    /// Whether a row has changed below.
    pub(crate) fn has_changed_below(&self, row: &[u8]) -> bool {
        self.layer.lock().changed_below.contains(row)
    }

    /// The rows that have changed below.
    pub(crate) fn changed_below(&self) -> Vec<Bytes> {
        self.layer.lock().changed_below.iter().cloned().collect()
    }

    /// Whether a row for which `is_meant` is true has changed below.
    pub(crate) fn has_any_changed_below(&self, is_meant: impl Fn(&Bytes) -> bool) -> bool {
        self.layer.lock().changed_below.iter().any(is_meant)
    }
}

impl Reader for Overlay {
    fn load(&self, _: PartitionId) -> Result<Loaded, EngineError> {
        Err(UNSUPPORTED)
    }

    fn row(&self, partition: PartitionId, key: &[u8]) -> Result<Option<Row>, EngineError> {
        self.row_or(key, || self.below().row(partition, key))?
    }

    fn may_hold(
        &self,
        partition: PartitionId,
        names: &RangeInclusive<Bytes>,
        value: &[u8],
        bytes_max: usize,
    ) -> Result<bool, EngineError> {
        let layer = &mut *self.layer.lock();
        if layer.is_spoiled || !layer.holders(names, value).is_empty() {
            Ok(true)
        } else {
            self.below().may_hold(partition, names, value, bytes_max)
        }
    }

    fn order_record(
        &self,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<OrderRecord>, EngineError> {
        self.order_or(key, || self.below().order_record(partition, key))
    }

    fn rows(
        &self,
        partition: PartitionId,
        after: Option<&[u8]>,
        piece: Piece,
    ) -> Result<Vec<(Bytes, Row)>, EngineError> {
        let (mut rows, mut bytes) = (Vec::new(), 0);
        for name in self.names(partition, &[], after, piece.rows.max(1))? {
            let row = self.row(partition, &name)?.unwrap_or_default();
            bytes += row_bytes(&name, &row);
            rows.push((name, row));
            if bytes >= piece.bytes {
                break;
            }
        }
        Ok(rows)
    }

    fn names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        self.names_or(partition, prefix, after, count, |_, _| None)
    }

    fn indexed(
        &self,
        partition: PartitionId,
        from: Bound<(Index, &[u8])>,
        last: Index,
        count: usize,
    ) -> Result<Vec<(Index, Bytes)>, EngineError> {
        let from = from.map(|(index, key)| (index, Bytes::copy_from_slice(key)));
        let in_range = |(index, _): &(Index, Bytes)| *index <= last;
        let indexes = &mut self.layer.lock().indexes;
        indexes.list(from, in_range, count, |from, count| {
            let from = from.map(|(index, key)| (*index, &key[..]));
            self.below().indexed(partition, from, last, count)
        })
    }
}

impl Engine for Overlay {
    fn reader(&self) -> &dyn Reader {
        self
    }

    fn commit(&self, batch: &Batch) -> Result<(), EngineError> {
        let layer = &mut *self.layer.lock();
        for (name, row) in &batch.rows {
            layer.set_row(name, row.clone());
        }
        for change in &batch.indexes {
            match change.index {
                Index::Order => layer.set_order(&change.key, change.value.clone()),
                index => (layer.indexes).set((index, change.key.clone()), change.is_set),
            }
            if let Some((collection, stats)) = CollectionStats::of_change(change) {
                layer.set_stats(collection, stats, change.is_set);
            }
        }

        Ok(())
    }

    fn fsync(&self) -> Result<(), EngineError> {
        Err(UNSUPPORTED)
    }

    fn row_budget(&self) -> &RowBudget {
        self.base.row_budget()
    }

    fn snapshot(&self, _: PartitionId) -> Result<Arc<dyn Reader>, EngineError> {
        Err(UNSUPPORTED)
    }

    fn metadata(&self) -> Result<Option<Bytes>, EngineError> {
        Err(UNSUPPORTED)
    }

    fn put_metadata(&self, _: &[u8]) -> Result<(), EngineError> {
        Err(UNSUPPORTED)
    }

    fn check(&self) -> Result<(), EngineError> {
        self.base.check()
    }

    fn reopen(&self) -> Result<Reopened, EngineError> {
        Err(UNSUPPORTED)
    }
}
