//! The state of the disk, in one place. The engine reports failures and written bytes to it, status
//! reports read it, and it holds the gate that stops writes.

use std::mem::discriminant;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use netdb_config::log::{error, info};
use netdb_node::Gate;
use netdb_store::engine::Space;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::health_state::{Condition, DiskState};
use crate::api::views::DiskView;
use crate::system::clock::TimeSource;
use crate::system::descriptors;

/// The state of the disk, shared by all tasks.
pub(crate) struct DiskHealth {
    /// The node's data directory, or `memory`.
    data: String,
    is_in_memory: bool,
    clock: TimeSource,
    /// The gate for writes. It is open while changes can be stored.
    pub(crate) gate: Arc<Gate>,
    state: Mutex<DiskState>,
    /// Bytes written since the free space was last checked, and how many may be written until then.
    written: AtomicU64,
    allowance: AtomicU64,
    /// When everything that had been committed was on disk, in milliseconds since the Unix epoch.
    saved_ms: AtomicU64,
    /// Notified when the disk should be checked: it has failed, or much was written.
    pub(super) news: Notify,
}

impl DiskHealth {
    /// A healthy disk with the directory `data`; or none, if `is_in_memory`.
    pub(crate) fn new(data: String, is_in_memory: bool, clock: TimeSource) -> Self {
        Self {
            data,
            is_in_memory,
            gate: Arc::default(),
            state: Mutex::new(DiskState::new(clock.now())),
            saved_ms: AtomicU64::new(clock.now().wall_ms),
            clock,
            written: AtomicU64::new(0),
            allowance: AtomicU64::new(u64::MAX),
            news: Notify::new(),
        }
    }

    /// Notes that an operation failed because the process had no file descriptors left.
    pub(super) fn saw_shortage(&self) {
        self.state.lock().saw_shortage(self.clock.now());
    }

    /// A write failed: no more writes until the data has been opened again. `cause` has the place
    /// and the system's error.
    pub(super) fn fail(&self, cause: String) {
        if descriptors::are_short() {
            self.saw_shortage();
        }
        let mut state = self.state.lock();
        let before = state.condition;
        state.failed(self.clock.now(), cause);
        if state.condition != before {
            self.news.notify_one();
        }
        self.follow(&state, before);
    }

    /// Notes that `bytes` were written.
    pub(super) fn wrote(&self, bytes: u64) {
        let before = self.written.fetch_add(bytes, Ordering::Relaxed);
        let allowance = self.allowance.load(Ordering::Relaxed);
        if before < allowance && before.saturating_add(bytes) >= allowance {
            self.news.notify_one();
        }
    }

    /// Everything that was committed before `wall_ms` is on disk.
    pub(crate) fn saved(&self, wall_ms: u64) {
        self.saved_ms.fetch_max(wall_ms, Ordering::AcqRel);
    }

    /// Whether the disk has failed and has not been opened again since.
    pub(crate) fn has_failed(&self) -> bool {
        self.state.lock().has_failed()
    }

    /// Whether there is too little room for any write except deletes.
    pub(super) fn is_full(&self) -> bool {
        matches!(self.state.lock().condition, Condition::Full { .. })
    }

    /// Whether a failed disk should be tried again now.
    pub(super) fn is_due(&self) -> bool {
        self.state.lock().is_due(self.clock.now())
    }

    /// The data was opened again. Writes resume if there is room.
    pub(super) fn reopened(&self) {
        let mut state = self.state.lock();
        let before = state.condition;
        state.reopened(self.clock.now());
        self.follow(&state, before);
    }

    /// Takes in how much room there is, if known.
    pub(super) fn look(&self, space: Option<Space>) {
        if descriptors::are_short() {
            self.saw_shortage();
        }
        let mut state = self.state.lock();
        let before = state.condition;
        state.look(self.clock.now(), space);
        if state.condition != before {
            self.follow(&state, before);
        }
        self.allowance.store(state.allowance(), Ordering::Relaxed);
        self.written.store(0, Ordering::Relaxed);
    }

    /// Opens or closes the gate according to the condition of the disk, and logs a new condition.
    fn follow(&self, state: &DiskState, before: Condition) {
        let is_news = discriminant(&state.condition) != discriminant(&before);
        let (data, cause) = (&self.data, state.cause().unwrap_or_default());
        let (set, told, why): (fn(&Gate, &str), _, _) = match state.condition {
            Condition::Healthy => {
                info!(data, "disk takes writes again");
                return self.gate.open();
            }
            Condition::Full {
                takes_deletes: true,
            } => (
                Gate::narrow,
                "disk is full; writes are stopped",
                format!(
                    "{data} is on a full disk: {cause}; delete keys or free space, and they resume \
                     by themselves"
                ),
            ),
            Condition::Full {
                takes_deletes: false,
            } => (
                Gate::close,
                "disk is full; writes are stopped",
                format!(
                    "{data} is on a full disk: {cause}, too few to delete anything; free space, \
                     and they resume by themselves"
                ),
            ),
            Condition::Slow => (
                Gate::pause,
                "disk does not keep up; writes are stopped until it does",
                format!(
                    "{data} is on a disk that does not keep up with writes; they resume by \
                     themselves"
                ),
            ),
            Condition::NoDescriptors => (
                Gate::close,
                "no file descriptors left; writes are stopped",
                format!(
                    "no file descriptors are left ({cause}); writes resume by themselves when \
                     there are some again; raise the node's limit of open files, or have clients \
                     close connections"
                ),
            ),
            Condition::Failed => (
                Gate::close,
                "disk failed; writes are stopped",
                format!(
                    "{cause}; free space or mend the disk, and they resume by themselves; if data \
                     is damaged, stop the node and run `netdb repair {data}`"
                ),
            ),
        };
        set(&self.gate, &why);
        if is_news {
            error!(data, cause, "{told}");
        }
    }

    /// The state for status reports.
    pub(crate) fn view(&self) -> DiskView {
        let state = self.state.lock();
        let now_ms = self.clock.now().wall_ms;
        let is_stopped = state.condition != Condition::Healthy;
        DiskView {
            state: match state.condition {
                Condition::Healthy if self.is_in_memory => "none",
                Condition::Healthy => "healthy",
                Condition::Full { .. } => "full",
                Condition::Slow => "slow",
                Condition::Failed => "failed",
                Condition::NoDescriptors => "no-descriptors",
            },
            cause: state.cause(),
            stopped_ms: is_stopped.then(|| now_ms.saturating_sub(state.since_ms)),
            free_bytes: state.space.map(|space| space.free_bytes),
            saved_ms: self.saved_ms.load(Ordering::Acquire),
            unsaved: 0,
        }
    }
}
