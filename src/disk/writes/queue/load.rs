//! The load of the queue and the database, and flushes while it is low.

use std::sync::Arc;

use fjall::AbstractTree;
use netdb_store::engine::EngineError;

use super::{UNMERGED_MAX, WriteQueue};
use crate::view::DatabaseView;

/// When the database is idle, write buffers with fewer bytes are not flushed. The limit is low,
/// because the tombstone of a long value takes only a few bytes.
const WORTH_WRITING: u64 = 4 * 1024;

impl WriteQueue {
    /// Whether a quarter of the queue is full. Writers then wait before they take any lock, so the
    /// queue fills further only if the disk is slow.
    pub(crate) fn is_crowded(&self) -> bool {
        self.pending.is_any() && self.state.lock().queued_bytes >= self.buffer_bytes / 4
    }

    /// The number of batches since the last call.
    pub(crate) fn written_since(&self) -> u64 {
        let mut state = self.state.lock();
        let number = state.number;
        number - std::mem::replace(&mut state.number_before, number)
    }

    /// Flushes the write buffers: only then do the tables have the tombstones of deleted data.
    pub(crate) fn empty_buffers(self: &Arc<Self>, view: &DatabaseView) -> Result<(), EngineError> {
        let buffered = self.state.lock().buffered;
        match buffered < WORTH_WRITING {
            true => Ok(()),
            false => self.turn_over(view),
        }
    }

    /// The same, however little the buffers have, unless the database is busy anyway.
    pub(crate) fn turn_over(self: &Arc<Self>, view: &DatabaseView) -> Result<(), EngineError> {
        let mut state = self.state.lock();
        if state.is_served {
            return Ok(());
        }
        state.is_served = true;
        drop(state);
        let rotated = self.rotate(view);
        self.serve();
        rotated
    }
}

impl DatabaseView {
    /// Whether the database is merging tables.
    pub(super) fn is_merging(&self) -> bool {
        self.database.active_compactions() > 0
    }

    /// Whether the database is flushing buffers, or has many tables to merge.
    pub(super) fn is_flushing(&self) -> bool {
        self.keyspaces.all().iter().any(|keyspace| {
            keyspace.sealed_memtable_count() > 0 || keyspace.tree.l0_run_count() > UNMERGED_MAX
        })
    }
}
