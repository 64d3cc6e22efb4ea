//! Notifies listeners of the keys that change on this node, whatever the source of the write.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use netdb_core::object::{Row, key_of};
use netdb_core::placement::PartitionId;
use parking_lot::RwLock;

use crate::key_history::KeyHistory;
use crate::weights::row_footprint;

/// Called with the key of every row that changes, or with `None` when any key may have changed. The
/// change is not in effect yet, but no client can read the key until it is.
///
/// The listener runs while the partition is locked: it must not block, and must not call the node.
pub type ChangeListener = Box<dyn Fn(Option<&[u8]>) + Send + Sync>;

/// The size, in words, of the bitmap of partitions that were written to. Beyond 1,024 partitions,
/// several share a bit.
const WRITTEN_WORDS: usize = 16;

thread_local! {
    static AUTHOR: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Names the client for which this thread makes changes, until the guard is dropped. Listeners run
/// on the same thread, so the layers in between need not pass the client on.
#[derive(Debug)]
#[must_use]
pub struct Authorship {
    before: Option<u64>,
}

impl Authorship {
    /// The author of removals whose expiry was reported already. No client has this number.
    pub const REPORTED_EXPIRY: u64 = u64::MAX;
    /// Attributes this thread's further changes to the client `author`, or to no known client.
    pub fn of(author: Option<u64>) -> Self {
        let before = AUTHOR.replace(author);
        Self { before }
    }

    /// The client whose change is being reported, if it is known.
    pub fn author() -> Option<u64> {
        AUTHOR.get()
    }
}

impl Drop for Authorship {
    fn drop(&mut self) {
        AUTHOR.set(self.before);
    }
}

/// Sends changes to listeners. While no changes are wanted, this costs one atomic read.
#[derive(Default)]
pub struct Changes {
    is_wanted: AtomicBool,
    listeners: RwLock<Vec<ChangeListener>>,
    written: [AtomicU64; WRITTEN_WORDS],
    /// Whether data has a limit, so that written rows add their estimated memory to `weight`.
    is_weighed: AtomicBool,
    weight: AtomicU64,
    history: KeyHistory,
    /// The last epoch that a reader has begun.
    epoch: AtomicU64,
    /// The epoch of each partition's last commit. Beyond 1,024 partitions, several share an entry.
    commit_epochs: [[AtomicU64; 32]; 32],
    /// The bytes of old rows that the read snapshots of all partitions keep.
    snapshot_bytes: Arc<AtomicUsize>,
}

impl Changes {
    /// Sets the listener, in place of any earlier one. It is called only while changes are wanted.
    pub fn listen(&self, listener: ChangeListener) {
        *self.listeners.write() = vec![listener];
    }

    /// Adds a listener to the earlier ones.
    pub fn listen_too(&self, listener: ChangeListener) {
        self.listeners.write().push(listener);
    }

    /// Sets whether the listener is called. If it is, every change of a key that is read after this
    /// call is reported.
    pub fn want(&self, is_wanted: bool) {
        self.is_wanted.store(is_wanted, Ordering::SeqCst);
    }

    /// Whether the listener is called.
    pub fn is_wanted(&self) -> bool {
        self.is_wanted.load(Ordering::SeqCst)
    }

    /// Sets whether the memory of written rows is added up, as eviction needs.
    pub fn weigh(&self, is_weighed: bool) {
        self.is_weighed.store(is_weighed, Ordering::Relaxed);
    }

    /// The estimated memory of all rows that were written while weighing was on; none while it is
    /// off. As a rule, this is an upper bound for the growth of the data.
    pub fn weight(&self) -> Option<u64> {
        self.is_weighed
            .load(Ordering::Relaxed)
            .then(|| self.weight.load(Ordering::Relaxed))
    }

    /// Weighs rows that are about to be stored, and notes the use of their keys.
    pub(super) fn note_rows(&self, rows: &[(Bytes, Option<Row>)]) {
        if !self.is_weighed.load(Ordering::Relaxed) {
            return;
        }
        let mut weight = 0;
        for (name, row) in rows {
            if let Some(row) = row.as_ref().filter(|row| !row.versions.is_empty()) {
                weight += row_footprint(name, row);
                self.history.note_write(&key_of(name));
            }
        }
        self.weight.fetch_add(weight, Ordering::Relaxed);
    }

    /// Reports rows that are about to change. Consecutive rows of one key count as one change.
    pub(super) fn rows<'a>(&self, rows: impl Iterator<Item = &'a [u8]>) {
        if !self.is_wanted() {
            return;
        }
        let listeners = self.listeners.read();
        let mut keys = rows.map(key_of).peekable();
        while let Some(key) = keys.next() {
            if keys.peek() != Some(&key) {
                listeners.iter().for_each(|listener| listener(Some(&key)));
            }
        }
    }

    /// Marks a partition as changed by a plain write. A bit that is set already is only read, so
    /// that cores do not compete for its cache line.
    pub(super) fn note_written(&self, id: PartitionId) {
        let (word, bit) = (usize::from(id.0 / 64) % WRITTEN_WORDS, 1 << (id.0 % 64));
        if self.written[word].load(Ordering::SeqCst) & bit == 0 {
            self.written[word].fetch_or(bit, Ordering::SeqCst);
        }
    }

    /// The partitions that may have had plain writes since the last call. `partitions` is the
    /// number of all partitions.
    pub fn take_written(&self, partitions: u16) -> Vec<PartitionId> {
        let mut written = Vec::new();
        for (first, word) in (0..partitions).step_by(64).zip(&self.written) {
            let mut bits = word.swap(0, Ordering::SeqCst);
            while bits != 0 {
                let sharing = first + bits.trailing_zeros() as u16..partitions;
                written.extend(sharing.step_by(64 * WRITTEN_WORDS).map(PartitionId));
                bits &= bits - 1;
            }
        }
        written
    }

    /// Marks the present moment for [`has_changed_since`](Self::has_changed_since).
    pub fn begin_epoch(&self) -> u64 {
        self.epoch.fetch_add(1, Ordering::SeqCst) + 1
    }

    /// Whether a partition may have had a commit since `epoch` began.
    pub fn has_changed_since(&self, id: PartitionId, epoch: u64) -> bool {
        self.commit_epoch(id).load(Ordering::SeqCst) >= epoch
    }

    /// Notes a commit, while its partition is locked. Only the first commit of an epoch writes to shared
    /// memory.
    pub(super) fn note_commit(&self, id: PartitionId) {
        let epoch = self.epoch.load(Ordering::SeqCst);
        if !self.has_changed_since(id, epoch) {
            self.commit_epoch(id).fetch_max(epoch, Ordering::SeqCst);
        }
    }

    fn commit_epoch(&self, id: PartitionId) -> &AtomicU64 {
        let all = self.commit_epochs.as_flattened();
        &all[usize::from(id.0) % all.len()]
    }

    pub(super) fn snapshot_bytes(&self) -> &Arc<AtomicUsize> {
        &self.snapshot_bytes
    }

    /// Reports that any key may have changed or left this node, without naming the keys.
    pub fn all(&self) {
        if self.is_wanted() {
            for listener in self.listeners.read().iter() {
                listener(None);
            }
        }
    }

    /// How often and how lately keys were used.
    pub fn history(&self) -> &KeyHistory {
        &self.history
    }
}
