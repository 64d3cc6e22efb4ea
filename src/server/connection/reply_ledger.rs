//! What all replies under construction share. The rules are in `reply_memory`.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use tokio::sync::Mutex;
use tokio::time::Instant;

/// The lock that a leader holds. It keeps when a leader last had room, or saw memory become free.
type ReplyLead = Arc<Mutex<Option<Instant>>>;

/// The sums of all replies under construction, and the queues in which their commands wait.
#[derive(Debug, Default)]
pub(super) struct ReplyLedger {
    /// The part of the client memory that they take.
    pub(super) building: AtomicUsize,
    /// The part of that without the leaders.
    pub(super) pooled: AtomicUsize,
    /// Commands that hold nothing yet wait here while the pool is full.
    pub(super) entrance: Mutex<()>,
    pub(super) lead: ReplyLead,
    pub(super) lead_in_turn: ReplyLead,
}
