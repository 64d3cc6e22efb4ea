//! The keys of other nodes (far keys) that running transactions of this node watch.
//!
//! Before a batch gets its guard, it asks an owner whether a far key has changed. Two batches that
//! watch the same key could both hear that it has not, and one would undo the other's writes. So a
//! batch claims its far keys before it asks, until all its commands have been sent. A key with a
//! claim counts as changed for every other batch. That batch's client tries again, as it would
//! after any write to the key.
//!
//! Deliberately absent: waiting. An owner that does not answer delays only the batch that asked.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// The claimed keys.
#[derive(Debug, Default)]
pub(crate) struct WatchLocks(Mutex<BTreeSet<Bytes>>);

/// The claimed keys of one batch; released on drop.
#[derive(Debug)]
pub(super) struct WatchGuard {
    watch_locks: Arc<WatchLocks>,
    keys: Vec<Bytes>,
}

impl WatchLocks {
    /// Claims all of these keys; none if one of them has a claim already.
    pub(super) fn claim(self: &Arc<Self>, keys: Vec<Bytes>) -> Option<WatchGuard> {
        let mut claimed = self.0.lock();
        if keys.iter().any(|key| claimed.contains(key)) {
            return None;
        }
        claimed.extend(keys.iter().cloned());
        let watch_locks = Arc::clone(self);
        Some(WatchGuard { watch_locks, keys })
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        let mut claimed = self.watch_locks.0.lock();
        for key in &self.keys {
            claimed.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_claimed_once_at_a_time() {
        let watch_locks = Arc::new(WatchLocks::default());
        let keys = |names: &[&'static str]| names.iter().map(|name| Bytes::from(*name)).collect();
        let one = watch_locks.claim(keys(&["a", "b"]));
        assert!(one.is_some());
        assert!(watch_locks.claim(keys(&["b", "c"])).is_none());
        // A claim that fails claims none of its keys.
        assert!(watch_locks.claim(keys(&["c"])).is_some());
        drop(one);
        assert!(watch_locks.claim(keys(&["a", "b"])).is_some());
    }
}
