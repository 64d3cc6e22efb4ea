//! An engine that keeps the changes of one partition in memory, above another engine.
//!
//! It has two uses. It collects several batches, which then become one commit. And it is a snapshot
//! that can be written to: before the engine below changes a record, the overlay keeps the old one.

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::object::Row;
use netdb_core::placement::PartitionId;
use parking_lot::Mutex;

use super::masks::Masks;
use super::{Batch, Engine, EngineError, Index, Loaded, Piece, Reader, Reopened, has_value};
use crate::{IndexChange, RowBudget, row_bytes};

/// Most bytes of old rows that a snapshot keeps: some of the longest values. Beyond that it is
/// spoiled, and its user begins again.
const PRESERVED_BYTES_MAX: usize = 256 * 1024 * 1024;

const UNSUPPORTED: EngineError = EngineError::Damaged("an overlay has only rows and indexes");

/// The changes of one partition above `base`.
pub(crate) struct Overlay {
    base: Arc<dyn Engine>,
    budget: RowBudget,
    /// Held while `base` is read, so that no record changes between the two reads.
    layer: Mutex<Layer>,
}

#[derive(Default)]
struct Layer {
    rows: Masks<Bytes, Row>,
    indexes: Masks<(Index, Bytes), Bytes>,
    /// All else of the committed batches.
    rest: Option<Batch>,
    /// The rows that have changed below.
    changed_below: BTreeSet<Bytes>,
    preserved_bytes: usize,
    is_spoiled: bool,
}

impl Overlay {
    pub(crate) fn above(base: Arc<dyn Engine>) -> Self {
        Self {
            base,
            budget: RowBudget::none(),
            layer: Mutex::default(),
        }
    }

    /// Keeps the records that `batch` is about to change below. Unless it `is_news`, the overlay
    /// has its effect already.
    pub(crate) fn preserve(&self, batch: &Batch, is_news: bool) {
        let layer = &mut *self.layer.lock();
        layer.is_spoiled |= batch.clear || batch.clear_clock || batch.unfinished.is_some();
        layer.is_spoiled |= layer.preserved_bytes > PRESERVED_BYTES_MAX;
        if layer.is_spoiled {
            return;
        }
        for (name, _) in &batch.rows {
            layer.changed_below.extend(is_news.then(|| name.clone()));
            if layer.rows.get(name).is_some() {
                continue;
            }
            let Ok(row) = self.base.reader().row(batch.partition, name) else {
                layer.is_spoiled = true;
                return;
            };
            layer.preserved_bytes += row_bytes(name, row.as_ref().unwrap_or(&Row::default()));
            layer.rows.set(name.clone(), row);
        }
        for IndexChange {
            index, key, is_set, ..
        } in &batch.indexes
        {
            let entry = (*index, key.clone());
            if layer.indexes.get(&entry).is_some() {
                continue;
            }
            let before = match index {
                Index::Order => self.base.reader().order_record(batch.partition, key),
                _ => Ok((!is_set).then(Bytes::new)),
            };
            layer.is_spoiled |= before.is_err();
            layer.indexes.set(entry, before.unwrap_or_default());
        }
    }

    /// Whether something has changed below that could not be preserved.
    pub(crate) fn is_spoiled(&self) -> bool {
        self.layer.lock().is_spoiled
    }

    /// Whether any of these rows has changed below.
    pub(crate) fn has_changed_below<'a>(&self, mut rows: impl Iterator<Item = &'a Bytes>) -> bool {
        let changed = &self.layer.lock().changed_below;
        !changed.is_empty() && rows.any(|row| changed.contains(row))
    }

    /// Whether a row for which `is_meant` is true has changed below.
    pub(crate) fn has_any_changed_below(&self, is_meant: impl Fn(&Bytes) -> bool) -> bool {
        self.layer.lock().changed_below.iter().any(is_meant)
    }

    /// Takes all that was committed, as one batch.
    pub(crate) fn take(&self) -> Option<Batch> {
        let layer = std::mem::take(&mut *self.layer.lock());
        let change = |((index, key), value)| IndexChange::to(index, key, value);
        let indexes = layer.indexes.into_changes().into_iter();
        Some(Batch {
            rows: layer.rows.into_changes(),
            indexes: indexes.map(change).collect(),
            ..layer.rest?
        })
    }
}

impl Reader for Overlay {
    fn load(&self, _: PartitionId) -> Result<Loaded, EngineError> {
        Err(UNSUPPORTED)
    }

    fn row(&self, partition: PartitionId, key: &[u8]) -> Result<Option<Row>, EngineError> {
        let layer = self.layer.lock();
        match layer.rows.get(key) {
            _ if layer.is_spoiled => Err(EngineError::Closed),
            Some(row) => Ok(row.cloned()),
            None => self.base.reader().row(partition, key),
        }
    }

    fn may_hold(
        &self,
        partition: PartitionId,
        names: &RangeInclusive<Bytes>,
        value: &[u8],
        bytes_max: usize,
    ) -> Result<bool, EngineError> {
        let layer = self.layer.lock();
        let is_own = (layer.rows.present_in(names.clone())).any(|row| has_value(row, value));
        match layer.is_spoiled || is_own {
            true => Ok(true),
            false => (self.base.reader()).may_hold(partition, names, value, bytes_max),
        }
    }

    fn order_record(
        &self,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<Bytes>, EngineError> {
        let layer = self.layer.lock();
        match layer
            .indexes
            .get(&(Index::Order, Bytes::copy_from_slice(key)))
        {
            _ if layer.is_spoiled => Err(EngineError::Closed),
            Some(record) => Ok(record.cloned()),
            None => self.base.reader().order_record(partition, key),
        }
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
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(Bytes::copy_from_slice(after)),
            _ => Bound::Included(Bytes::copy_from_slice(prefix)),
        };
        let range = (from, |name: &Bytes| name.starts_with(prefix));
        let rows = &mut self.layer.lock().rows;
        rows.list(range, count, |from, count| {
            let after = match from {
                Bound::Excluded(after) => Some(&after[..]),
                _ => None,
            };
            self.base.reader().names(partition, prefix, after, count)
        })
    }

    fn indexed(
        &self,
        partition: PartitionId,
        from: Bound<(Index, &[u8])>,
        last: Index,
        count: usize,
    ) -> Result<Vec<(Index, Bytes)>, EngineError> {
        let from = from.map(|(index, key)| (index, Bytes::copy_from_slice(key)));
        let range = (from, |(index, _): &(Index, Bytes)| *index <= last);
        let indexes = &mut self.layer.lock().indexes;
        indexes.list(range, count, |from, count| {
            let from = from.map(|(index, key)| (*index, &key[..]));
            self.base.reader().indexed(partition, from, last, count)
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
            layer.rows.set(name.clone(), row.clone());
        }
        for change in &batch.indexes {
            let entry = (change.index, change.key.clone());
            let value = change.is_set.then(|| change.value.clone());
            layer.indexes.set(entry, value);
        }
        let rest = layer.rest.get_or_insert_default();
        replace(&mut rest.entries, &batch.entries);
        replace(&mut rest.frozen, &batch.frozen);
        (rest.partition, rest.unfinished) = (batch.partition, batch.unfinished);
        rest.summary = batch.summary.clone();
        Ok(())
    }

    fn fsync(&self) -> Result<(), EngineError> {
        Err(UNSUPPORTED)
    }

    fn row_budget(&self) -> &RowBudget {
        &self.budget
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

/// Adds pairs in place of those with the same key: a batch may have each key only once.
fn replace<K: PartialEq + Clone, V: Clone>(pairs: &mut Vec<(K, V)>, newer: &[(K, V)]) {
    pairs.retain(|(key, _)| newer.iter().all(|(other, _)| other != key));
    pairs.extend_from_slice(newer);
}
