//! The load of the queue and the database, and checkpoints while it is low.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use super::{SLOW_AFTER, WriteQueue};
use crate::view::DatabaseView;
use crate::writes::backlog::backlog;

/// When the database is idle, fewer bytes of batches get no checkpoint. The limit is low, because
/// the tombstone of a long value takes only a few bytes.
const WORTH_WRITING: u64 = 4 * 1024;

/// An fsync that takes longer shows that the disk is slow, and that clients should not wait for it.
/// On a faster disk the queue would cost more than it saves.
const SLOW_SYNC: Duration = Duration::from_millis(50);

impl WriteQueue {
    pub(crate) fn is_checkpointing(&self) -> bool {
        self.is_checkpointing.load(Ordering::Acquire)
    }

    /// Whether the database writes or merges tables on a slow disk. Reads may then wait for the
    /// lock on the list of tables. This function does not take that lock.
    pub(crate) fn is_busy(&self) -> bool {
        (self.held.with(|view| Ok(self.is_busy_with(view)))).unwrap_or(false)
    }

    pub(super) fn is_busy_with(&self, view: &DatabaseView) -> bool {
        (self.is_checkpointing() || view.database.active_compactions() > 0) && self.is_disk_slow()
    }

    /// Whether the last sync took long, or the current one does.
    fn is_disk_slow(&self) -> bool {
        let (took, began) = *self.last_sync.lock();
        took >= SLOW_SYNC || began.is_some_and(|began| began.elapsed() >= SLOW_SYNC)
    }

    /// Whether a quarter of the queue is full. Writers then wait before they take any lock, so the
    /// queue fills further only if the disk is slow.
    pub(crate) fn is_crowded(&self) -> bool {
        self.is_behind() && self.state.lock().queued_bytes >= self.buffer_bytes / 4
    }

    /// Whether the queue is filling because the disk is slow.
    pub(crate) fn is_clogged(&self) -> bool {
        let state = self.state.lock();
        let batches = (state.queue.iter()).map(|(since, batch)| (since.elapsed(), batch.bytes));
        state.waits_for() >= SLOW_AFTER && backlog(batches) >= self.buffer_bytes / 2
    }

    /// At most so many bytes of the journals are still to go to tables.
    pub(crate) fn buffered_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.journaled_bytes + state.frozen_bytes
    }

    /// The number of batches since the last call.
    pub(crate) fn written_since(&self) -> u64 {
        let mut state = self.state.lock();
        let number = state.number;
        number - std::mem::replace(&mut state.number_before, number)
    }

    /// Begins a checkpoint: only then do the tables have the tombstones of deleted data.
    pub(crate) fn empty_buffers(self: &Arc<Self>) {
        if self.state.lock().journaled_bytes >= WORTH_WRITING {
            self.turn_over();
        }
    }

    /// The same, however little has changed.
    pub(crate) fn turn_over(self: &Arc<Self>) {
        self.begin_checkpoint(&self.state.lock());
    }
}
