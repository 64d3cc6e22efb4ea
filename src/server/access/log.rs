//! What clients were refused, as `ACL LOG` shows it.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

/// Most entries, as in Redis. An entry takes about a kilobyte.
pub(super) const ENTRIES_MAX: usize = 128;

/// Most bytes of a key or channel in an entry.
pub(super) const OBJECT_BYTES_MAX: usize = 256;

/// The same refusal within this time counts as another one of the same entry.
const SAME_WITHIN: Duration = Duration::from_secs(60);

/// A refusal, and how often it happened.
#[derive(Clone, Debug)]
pub struct AclLogEntry {
    pub count: u64,
    /// `auth`, `command`, `key` or `channel`.
    pub reason: &'static str,
    /// `toplevel`, `multi` or `lua`.
    pub context: &'static str,
    /// The name of the command, key or channel.
    pub object: Bytes,
    pub user: Bytes,
    /// When it happened first, and last.
    pub first_at: Instant,
    pub at: Instant,
    /// Its number among all entries since the start; the log assigns it.
    pub id: u64,
    /// The client, as `CLIENT LIST` shows it.
    pub client: String,
}

/// The latest refusals, the latest first.
#[derive(Debug, Default)]
pub struct RefusalLog {
    entries: Mutex<VecDeque<AclLogEntry>>,
    next_id: AtomicU64,
}

impl RefusalLog {
    pub(super) fn add(&self, mut refusal: AclLogEntry) {
        refusal.object.truncate(OBJECT_BYTES_MAX);
        refusal.user.truncate(OBJECT_BYTES_MAX);
        let mut entries = self.entries.lock();
        let same = entries.iter().position(|entry| {
            entry.at + SAME_WITHIN > refusal.at
                && (entry.reason, entry.context) == (refusal.reason, refusal.context)
                && (&entry.object, &entry.user) == (&refusal.object, &refusal.user)
        });
        if let Some(same) = same.and_then(|at| entries.remove(at)) {
            refusal.count = refusal.count.saturating_add(same.count);
            (refusal.id, refusal.first_at) = (same.id, same.first_at);
        } else {
            refusal.id = self.next_id.fetch_add(1, Ordering::Relaxed);
        }
        entries.push_front(refusal);
        entries.truncate(ENTRIES_MAX);
    }

    pub fn latest(&self, count: usize) -> Vec<AclLogEntry> {
        self.entries.lock().iter().take(count).cloned().collect()
    }

    pub fn clear(&self) {
        self.entries.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_refusals_are_one_entry_and_old_ones_make_room() {
        let log = RefusalLog::default();
        let refuse = |object: String| {
            log.add(AclLogEntry {
                count: 1,
                reason: "key",
                context: "toplevel",
                object: object.into(),
                user: Bytes::from_static(b"bob"),
                first_at: Instant::now(),
                at: Instant::now(),
                id: 0,
                client: String::new(),
            });
        };
        refuse("a".to_owned());
        refuse("b".to_owned());
        refuse("a".to_owned());
        let entries = log.latest(9);
        assert_eq!(
            entries.iter().map(|one| one.count).collect::<Vec<_>>(),
            [2, 1]
        );
        assert_eq!(entries[0].object, "a");
        assert_eq!((entries[0].id, entries[1].id), (0, 1));
        (0..ENTRIES_MAX).for_each(|n| refuse(n.to_string()));
        assert_eq!(log.latest(usize::MAX).len(), ENTRIES_MAX);
        refuse("x".repeat(OBJECT_BYTES_MAX + 1));
        assert_eq!(log.latest(1)[0].object.len(), OBJECT_BYTES_MAX);
        log.clear();
        assert!(log.latest(1).is_empty());
    }
}
