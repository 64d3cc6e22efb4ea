//! The moments at which the writes of a script or transaction appear in this node's copy. A read of
//! several keys learns from them whether it may have seen a part of such writes.
//!
//! A long commit keeps the locks of the data for seconds. Threads that wait for them hand their
//! other tasks on, and the node still sends heartbeats: it is busy, not gone.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::Handle;

/// From so many rows on a commit is a long one: it takes some tens of milliseconds.
const LONG_ROWS_MIN: usize = 4_096;

/// Says whether a long commit is under way.
#[derive(Clone, Debug, Default)]
pub(crate) struct LongCommit(Arc<AtomicBool>);

impl LongCommit {
    pub(crate) fn is_under_way(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Counts those commits, and keeps them out of a read that must not meet one.
#[derive(Debug, Default)]
pub(crate) struct WholeCommits {
    /// Grows before and after each, so it is odd during one.
    mark: AtomicU64,
    lock: RwLock<()>,
    pub(crate) long: LongCommit,
}

impl WholeCommits {
    /// Runs `work`, which may be such a commit of so many rows.
    pub(super) fn count<T>(&self, rows: usize, work: impl FnOnce() -> T) -> T {
        let _alone = self.lock.write();
        self.mark.fetch_add(1, Ordering::SeqCst);
        let is_long = rows >= LONG_ROWS_MIN;
        // Every request reads the flag, so short commits leave it alone.
        if is_long {
            self.long.0.store(true, Ordering::SeqCst);
        }
        let done = work();
        if is_long {
            self.long.0.store(false, Ordering::SeqCst);
        }
        self.mark.fetch_add(1, Ordering::SeqCst);
        done
    }
}

#[doc(hidden)]
impl Handle {
    /// Marks the present moment for [`has_committed_since`](Self::has_committed_since).
    pub fn commit_mark(&self) -> u64 {
        self.core().whole_commits.mark.load(Ordering::SeqCst)
    }

    /// Whether writes of a script or transaction may have appeared since that moment.
    pub fn has_committed_since(&self, mark: u64) -> bool {
        !mark.is_multiple_of(2) || self.commit_mark() != mark
    }

    /// Runs `work` while no such writes appear. The caller must hold no shard lock.
    pub fn between_commits<T>(&self, work: impl FnOnce() -> T) -> T {
        let core = self.core();
        let _shared = core.near_disk(|| core.whole_commits.lock.read());
        work()
    }
}
