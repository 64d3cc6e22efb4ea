//! Committed records that are not in the database yet: see `queue`.
//!
//! Reads look here first, and then in the database. A batch is removed from here only when the
//! database has it, so a read that does not find it here finds it there.

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::sync::atomic::{AtomicBool, Ordering};
use std::vec;

use fjall::{Iter, Slice};
use netdb_store::engine::EngineError;
use parking_lot::Mutex;

use super::batch::DiskRecord;
use crate::failure::engine_error;

/// The change of one place by a batch.
#[derive(Clone)]
struct PendingChange {
    batch: u64,
    /// `None` removes the record.
    record: Option<Slice>,
}

type Changes = BTreeMap<(u64, Slice), PendingChange>;

/// The records of all queued batches.
#[derive(Default)]
pub(crate) struct Pending {
    /// Whether there are any records. Usually there are none, and then reads take no lock.
    is_any: AtomicBool,
    changes: Mutex<Changes>,
}

impl Pending {
    /// Whether any record is pending.
    pub(super) fn is_any(&self) -> bool {
        self.is_any.load(Ordering::Acquire)
    }

    /// Adds the records of batch number `batch`.
    pub(super) fn add(&self, batch: u64, records: &[DiskRecord]) {
        let mut changes = self.changes.lock();
        for record in records {
            let place = (record.keyspace.id(), record.place.clone());
            let record = record.record.clone();
            changes.insert(place, PendingChange { batch, record });
        }
        self.is_any.store(!changes.is_empty(), Ordering::Release);
    }

    /// Removes the records of a batch that the database has now. Changes by later batches stay.
    pub(super) fn remove(&self, batch: u64, records: &[DiskRecord]) {
        let mut changes = self.changes.lock();
        for record in records {
            let place = (record.keyspace.id(), record.place.clone());
            if changes.get(&place).is_some_and(|c| c.batch == batch) {
                changes.remove(&place);
            }
        }
        self.is_any.store(!changes.is_empty(), Ordering::Release);
    }

    /// The pending change of a place: `None` without one, `Some(None)` if it removes the record.
    pub(crate) fn get(&self, keyspace: u64, place: &[u8]) -> Option<Option<Slice>> {
        if !self.is_any() {
            return None;
        }
        let changes = self.changes.lock();
        let change = changes.get(&(keyspace, Slice::from(place)))?;
        Some(change.record.clone())
    }

    /// The pending changes of all places from `from` to before `until`.
    pub(crate) fn range(
        &self,
        keyspace: u64,
        from: &[u8],
        until: Option<&Vec<u8>>,
    ) -> Vec<(Slice, Option<Slice>)> {
        if !self.is_any() {
            return Vec::new();
        }
        let until = match until {
            Some(until) => (keyspace, Slice::from(until)),
            None => (keyspace + 1, Slice::from(&[][..])),
        };
        let places = (keyspace, Slice::from(from))..until;
        let changes = self.changes.lock();
        let found = changes.range(places);
        found
            .map(|((_, place), change)| (place.clone(), change.record.clone()))
            .collect()
    }

    /// A copy of the pending records. Later changes do not affect it.
    pub(crate) fn snapshot(&self) -> Self {
        let changes = match self.is_any() {
            true => self.changes.lock().clone(),
            false => Changes::new(),
        };
        Self {
            is_any: AtomicBool::new(!changes.is_empty()),
            changes: Mutex::new(changes),
        }
    }
}

/// The records of a range, in order: those of the database with the pending changes.
pub(crate) struct Records {
    stored: Iter,
    /// The next record of the database, if it was read already.
    next: Option<Result<(Slice, Slice), EngineError>>,
    pending: Peekable<vec::IntoIter<(Slice, Option<Slice>)>>,
}

impl Records {
    /// Read `pending` before you open `stored`.
    pub(crate) fn new(stored: Iter, pending: Vec<(Slice, Option<Slice>)>) -> Self {
        Self {
            stored,
            next: None,
            pending: pending.into_iter().peekable(),
        }
    }
}

impl Iterator for Records {
    type Item = Result<(Slice, Slice), EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let stored = self.next.take().or_else(|| {
                let item = self.stored.next()?;
                Some(item.into_inner().map_err(engine_error))
            });
            let Some((place, _)) = self.pending.peek() else {
                return stored;
            };
            match stored {
                Some(Ok((stored, record))) if stored < *place => return Some(Ok((stored, record))),
                Some(Err(error)) => return Some(Err(error)),
                Some(Ok((stored, _))) if stored == *place => {}
                stored => self.next = stored,
            }
            if let Some((place, Some(record))) = self.pending.next() {
                return Some(Ok((place, record)));
            }
        }
    }
}
