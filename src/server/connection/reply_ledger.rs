//! What all replies under construction share. The rules are in `reply_memory`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Mutex, MutexGuard, OwnedMutexGuard};
use tokio::time::Instant;

/// The lock that a leader holds. It keeps when a leader last had room, or saw memory become free.
type ReplyLead = Arc<Mutex<Option<Instant>>>;

/// The sums of all replies under construction, and the queues in which their commands wait.
#[derive(Debug, Default)]
pub(super) struct ReplyLedger {
    /// The part of the client memory that they take.
    building: AtomicUsize,
    /// The part of that without the leaders.
    pooled: AtomicUsize,
    /// Commands that hold nothing yet wait here while the pool is full.
    entrance: Mutex<()>,
    lead: ReplyLead,
    lead_in_turn: ReplyLead,
}

impl ReplyLedger {
    pub(super) fn building(&self) -> usize {
        self.building.load(Ordering::Relaxed)
    }

    pub(super) fn pooled(&self) -> usize {
        self.pooled.load(Ordering::Relaxed)
    }

    pub(super) fn count(&self, more: usize, is_pooled: bool) {
        self.building.fetch_add(more, Ordering::Relaxed);
        if is_pooled {
            self.pooled.fetch_add(more, Ordering::Relaxed);
        }
    }

    /// Takes the bytes of a new leader out of the pool.
    pub(super) fn leave_pool(&self, bytes: usize) {
        self.pooled.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(super) async fn queue_at_entrance(&self) -> MutexGuard<'_, ()> {
        self.entrance.lock().await
    }

    pub(super) async fn lead(&self, is_in_turn: bool) -> OwnedMutexGuard<Option<Instant>> {
        let lead = if is_in_turn {
            &self.lead_in_turn
        } else {
            &self.lead
        };
        Arc::clone(lead).lock_owned().await
    }
}
