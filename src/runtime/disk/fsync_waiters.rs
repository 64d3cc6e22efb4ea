//! The requests that wait for an fsync, and when the fsync thread begins.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::{self, Thread};
use std::time::Instant;

use tokio::sync::Notify;

/// Time slices that other tasks get before an fsync for several requests. That takes microseconds under
/// low load. Under high load, nearly all requests under way share the fsync.
const SLICES_GATHERED: usize = 4;

/// Added to the number of waiting requests while an fsync runs.
const BUSY: usize = 1 << (usize::BITS - 1);

/// Tells the fsync thread that requests wait for it.
#[derive(Debug, Default)]
pub(crate) struct FsyncNow {
    /// How many requests wait, plus [`BUSY`] while the thread works.
    waiting: AtomicUsize,
    /// Whether several requests waited for the last fsync.
    gathers: AtomicBool,
    gather: Notify,
    begin: AtomicBool,
    ending: AtomicBool,
    thread: OnceLock<Thread>,
}

impl FsyncNow {
    /// Registers the calling thread as the fsync thread.
    pub(super) fn serve(&self) {
        // Only one thread ever calls this.
        let _ = self.thread.set(thread::current());
    }

    /// A request waits for its commit to reach the disk.
    pub(crate) fn notify_one(&self) {
        // Only the first request calls the thread. Otherwise it is awake, or looks again in `done`.
        if self.waiting.fetch_add(1, Ordering::AcqRel) == 0 {
            self.call();
        }
    }

    fn call(&self) {
        match self.gathers.load(Ordering::Acquire) {
            true => self.gather.notify_one(),
            false => self.begin(),
        }
    }

    fn begin(&self) {
        self.begin.store(true, Ordering::Release);
        self.wake();
    }

    /// Ends the thread after a last fsync.
    pub(super) fn end(&self) {
        self.ending.store(true, Ordering::Release);
        self.wake();
    }

    fn wake(&self) {
        // A thread that has not started yet checks the flags before it waits.
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }

    /// Waits until a request wants an fsync, or until `until`. Returns the reason. Requests that
    /// come later are noticed by [`done`](Self::done).
    pub(super) fn wait(&self, until: Instant) -> Reason {
        let reason = loop {
            if self.ending.load(Ordering::Acquire) {
                break Reason::Last;
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break Reason::Tick;
            }
            if self.begin.load(Ordering::Acquire) {
                break Reason::Asked;
            }
            thread::park_timeout(left);
        };
        self.begin.store(false, Ordering::Release);
        let waited = self.waiting.swap(BUSY, Ordering::AcqRel);
        self.gathers.store(waited > 1, Ordering::Release);
        reason
    }

    /// Ends a round. Calls the thread again if requests have come meanwhile.
    pub(super) fn done(&self) {
        if self.waiting.fetch_and(!BUSY, Ordering::AcqRel) != BUSY {
            self.call();
        }
    }

    /// Waits until `until`, even if requests ask for an fsync.
    pub(super) fn pause(&self, until: Instant) {
        while !self.ending.load(Ordering::Acquire) {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            thread::park_timeout(left);
        }
    }

    /// Delays an fsync for several requests until other tasks had their time slices: clients whose writes
    /// the last fsync has confirmed write again, and these writes then share the next fsync.
    pub(super) async fn gather(&self) {
        loop {
            self.gather.notified().await;
            for _ in 0..SLICES_GATHERED {
                tokio::task::yield_now().await;
            }
            self.begin();
        }
    }
}

/// Why an fsync runs now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// A request waits for it.
    Asked,
    /// The interval is over.
    Tick,
    /// The node has stopped.
    Last,
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;

    fn soon() -> Instant {
        Instant::now() + Duration::from_secs(60)
    }

    fn now() -> Instant {
        Instant::now()
    }

    #[test]
    fn who_asks_during_a_sync_gets_another() {
        let fsync_now = FsyncNow::default();
        assert_eq!(fsync_now.wait(now()), Reason::Tick);
        fsync_now.done();
        assert_eq!(fsync_now.wait(now()), Reason::Tick);
        fsync_now.notify_one();
        fsync_now.done();
        assert_eq!(fsync_now.wait(soon()), Reason::Asked);
        fsync_now.done();
        fsync_now.notify_one();
        assert_eq!(fsync_now.wait(soon()), Reason::Asked);
        fsync_now.done();
        assert_eq!(
            fsync_now.wait(now()),
            Reason::Tick,
            "nobody has asked since"
        );
        fsync_now.end();
        assert_eq!(fsync_now.wait(soon()), Reason::Last);
    }

    /// After an fsync for several requests, the next one does not begin before the tasks that may
    /// write have had their time slices.
    #[tokio::test]
    async fn several_are_waited_for() {
        let fsync_now = Arc::new(FsyncNow::default());
        for _ in 0..2 {
            fsync_now.notify_one();
        }
        assert_eq!(fsync_now.wait(soon()), Reason::Asked);
        fsync_now.done();
        fsync_now.notify_one();
        assert!(!fsync_now.begin.load(Ordering::Acquire));
        let gathering = fsync_now.clone();
        let gathering = tokio::spawn(async move { gathering.gather().await });
        while !fsync_now.begin.load(Ordering::Acquire) {
            tokio::task::yield_now().await;
        }
        gathering.abort();
        assert_eq!(fsync_now.wait(soon()), Reason::Asked);
        fsync_now.done();
        fsync_now.notify_one();
        assert!(fsync_now.begin.load(Ordering::Acquire), "that was one");
    }
}
