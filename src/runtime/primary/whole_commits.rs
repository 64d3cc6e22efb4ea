//! The moments at which the writes of a script or transaction appear in this node's copy. A read of
//! several keys learns from them whether it may have seen a part of such writes.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::Handle;

/// Counts those commits, and keeps them out of a read that must not meet one.
#[derive(Debug, Default)]
pub(crate) struct WholeCommits {
    /// Grows before and after each, so it is odd during one.
    mark: AtomicU64,
    lock: RwLock<()>,
}

impl WholeCommits {
    /// Runs `work`, which may be such a commit.
    pub(super) fn count<T>(&self, work: impl FnOnce() -> T) -> T {
        let _alone = self.lock.write();
        self.mark.fetch_add(1, Ordering::SeqCst);
        let done = work();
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
        let _shared = self.core().whole_commits.lock.read();
        work()
    }
}
