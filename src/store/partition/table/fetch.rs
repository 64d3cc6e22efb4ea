//! Brings a row into the cache, without the shard lock while the disk is read.

use std::sync::Arc;

use bytes::Bytes;

use super::RowTable;
use crate::clock::Clock;
use crate::object::Row;
use crate::placement::PartitionId;
use crate::store::engine::Engine;

/// The read of a row that was not in memory.
pub(crate) struct RowFetch {
    engine: Arc<dyn Engine>,
    partition: PartitionId,
    name: Bytes,
    /// The table's [token](RowTable::unchanged) when the fetch began.
    token: Arc<()>,
}

impl RowFetch {
    /// Reads the row. Blocks. An error is left to the request that needs the row.
    pub(crate) fn read(&self) -> Option<Row> {
        self.engine.reader().row(self.partition, &self.name).ok()?
    }
}

impl RowTable {
    /// Begins to fetch a row; none if it is at hand.
    pub(crate) fn begin_fetch(&self, name: Bytes) -> Option<RowFetch> {
        let is_missing = !self.cache.borrow().is_off() && !self.is_at_hand(&name);
        is_missing.then(|| RowFetch {
            engine: Arc::clone(&self.engine),
            partition: self.id,
            name,
            token: Arc::clone(self.unchanged.borrow_mut().get_or_insert_default()),
        })
    }

    /// Keeps a fetched row, unless any row has changed since the fetch began: this one may be outdated
    /// then. Returns whether it is kept.
    pub(crate) fn end_fetch(&self, clock: &Clock, fetch: &RowFetch, row: &Row) -> bool {
        let is_current = |token: &Arc<()>| Arc::ptr_eq(token, &fetch.token);
        let is_kept = self.unchanged.borrow().as_ref().is_some_and(is_current)
            && self.check(clock, &fetch.name, row).is_ok();
        if is_kept {
            self.cache.borrow_mut().put(&fetch.name, row);
        }
        is_kept
    }
}
