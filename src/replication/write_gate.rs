//! The write gate: whether a node accepts changes, and if not, why.
//!
//! The runtime closes the gate when the disk fails or is full. Then client writes are refused
//! before they begin, and data from peers is dropped: it was not confirmed, and anti-entropy
//! fetches it once the gate is open. Reads go on, and so do replies to peers.
//!
//! While a disk is nearly full, deletions are still accepted, because they free space.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use parking_lot::RwLock;

/// An open or closed gate. The code that may close it shares it with `Node`.
#[derive(Debug, Default)]
pub struct Gate {
    closed: RwLock<Option<Closed>>,
    /// Whether data that other members have was dropped here.
    has_missed: AtomicBool,
}

#[derive(Clone, Debug)]
struct Closed {
    why: Arc<str>,
    /// Whether deletions are accepted.
    takes_deletes: bool,
    /// Whether the gate will soon open by itself.
    is_pause: bool,
}

impl Gate {
    /// Refuses all changes; clients are told `why`.
    pub fn close(&self, why: &str) {
        self.set(Some((why, false)), false);
    }

    /// Refuses all changes for a moment. Callers that can wait should wait.
    pub fn pause(&self, why: &str) {
        self.set(Some((why, false)), true);
    }

    /// Accepts only deletions; clients are told `why`.
    pub fn narrow(&self, why: &str) {
        self.set(Some((why, true)), false);
    }

    /// Accepts all changes.
    pub fn open(&self) {
        self.set(None, false);
        self.has_missed.store(false, Relaxed);
    }

    fn set(&self, closed: Option<(&str, bool)>, is_pause: bool) {
        *self.closed.write() = closed.map(|(why, takes_deletes)| Closed {
            why: why.into(),
            takes_deletes,
            is_pause,
        });
    }

    /// Why a change is refused, if it is. `deletes` means that the change adds nothing.
    pub fn why_refused(&self, deletes: bool) -> Option<Arc<str>> {
        let closed = self.closed.read();
        let refusing = closed.as_ref();
        let refusing = refusing.filter(|closed| !(deletes && closed.takes_deletes));
        refusing.map(|closed| closed.why.clone())
    }

    /// Whether the gate is closed and will soon open by itself.
    pub fn is_paused(&self) -> bool {
        let closed = self.closed.read();
        closed.as_ref().is_some_and(|closed| closed.is_pause)
    }

    /// Whether any changes are refused.
    pub fn is_closed(&self) -> bool {
        self.closed.read().is_some()
    }

    /// Notes that data of a peer was dropped.
    pub fn miss(&self) {
        self.has_missed.store(true, Relaxed);
    }

    /// Whether other members have data that this node dropped, while the gate is still closed.
    pub fn has_missed(&self) -> bool {
        self.has_missed.load(Relaxed) && self.is_closed()
    }
}
