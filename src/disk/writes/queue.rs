//! Writes batches without making their writers wait for the disk.
//!
//! fjall 3.1 writes to a journal and to buffers in memory. This is usually quick, but not always:
//!
//! - Before a buffer is flushed to a table, the journal is forced to disk under the lock that every
//!   commit takes.
//! - The list of tables has a lock that commits and reads take, too. This lock is held while the
//!   list is forced to disk.
//! - While more than three buffers of a keyspace wait to be flushed, every writer waits after its
//!   commit until there are fewer: for ever, if a flush has failed.
//!
//! The callers of `commit` hold a lock that clients need for reads. So while buffers are flushed,
//! and on a slow disk also while tables are merged, batches go to a queue, where reads find them
//! (`pending`). A thread writes them to the database. It runs as long as the database is busy. At
//! all other times batches go to the database at once.
//!
//! Batches in the queue are lost if the process ends. While [`is_behind`](WriteQueue::is_behind) is
//! true, writes may be confirmed only after a sync.

mod load;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use fjall::AbstractTree;
use netdb_store::engine::EngineError;
use parking_lot::{Condvar, Mutex, MutexGuard};

use super::backlog::backlog;
use super::batch::{BatchBuilder, Numbered};
use super::pending::Pending;
use super::retired::Retired;
use crate::failure::engine_error;
use crate::reader::OpenView;
use crate::view::DatabaseView;

/// The most write buffers of a keyspace that are being flushed before another one follows. The
/// database may add one by itself, and makes writers wait at four.
const FLUSHING_MAX: usize = 2;

/// The most runs of tables of a keyspace that wait to be merged before writes wait for that. The
/// database itself makes writers wait at thirty.
const UNMERGED_MAX: usize = 24;

/// An fsync that takes longer shows that the disk is slow, and that clients should not wait for it.
/// On a faster disk the queue would cost more than it saves.
const SLOW_SYNC: Duration = Duration::from_millis(50);

/// How long a writer waits for its own batch. If the disk needs longer, later writers do not wait
/// while that batch is in the queue.
const MOMENT: Duration = Duration::from_millis(1);

/// How often the state of the database is checked.
const POLL: Duration = Duration::from_millis(5);

/// A batch that waits longer shows that the disk is slow: other disks write a table in less time.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// Writes batches to the database, in order.
pub(crate) struct WriteQueue {
    /// The current state of the database.
    pub(crate) held: OpenView,
    pending: Arc<Pending>,
    retired: Retired,
    /// The size of a set of write buffers, in bytes. The queue may hold as much.
    buffer_bytes: u64,
    /// Whether a write or an fsync has failed. Then no more batches are accepted.
    has_failed: AtomicBool,
    /// Whether the database is flushing buffers, and may make writers wait.
    is_flushing: AtomicBool,
    /// How long the last sync took, and when the current one began.
    last_sync: Mutex<(Duration, Option<Instant>)>,
    state: Mutex<QueueState>,
    /// Notified when the queue gets its first batch, when a batch was written, and when the thread ends.
    progress: Condvar,
}

#[derive(Default)]
struct QueueState {
    /// The number of the last batch.
    number: u64,
    /// The number at the last call of [`written_since`](WriteQueue::written_since).
    number_before: u64,
    /// About how many bytes are in the write buffers of the database and are not being flushed yet.
    buffered: u64,
    /// The waiting batches, with the times of their commits.
    queue: VecDeque<(Instant, Arc<Numbered>)>,
    queued_bytes: u64,
    /// Whether the journal is being forced to disk under the database's lock.
    is_forcing: bool,
    /// Whether a thread writes batches from the queue to the database.
    is_served: bool,
    /// Whether the thread ends as soon as the queue is empty.
    is_closing: bool,
}

impl QueueState {
    /// Whether batch `number` is in the queue.
    fn is_waiting(&self, number: u64) -> bool {
        let oldest = self.queue.front();
        oldest.is_some_and(|(_, batch)| batch.number <= number)
    }

    /// How long the oldest batch has been in the queue.
    fn waits_for(&self) -> Duration {
        let oldest = self.queue.front();
        oldest.map_or(Duration::ZERO, |(since, _)| since.elapsed())
    }
}

impl WriteQueue {
    /// A queue that continues after batch `number`. The write buffers of the database have
    /// `buffered` bytes that are not being flushed yet. It may still be flushing others.
    pub(crate) fn new(view: DatabaseView, number: u64, buffered: u64, buffer_bytes: u64) -> Self {
        Self {
            pending: view.pending.clone(),
            retired: Retired::new(buffer_bytes),
            state: Mutex::new(QueueState {
                number,
                buffered,
                ..QueueState::default()
            }),
            is_flushing: AtomicBool::new(view.is_flushing()),
            last_sync: Mutex::default(),
            held: OpenView::new(view),
            buffer_bytes,
            has_failed: AtomicBool::new(false),
            progress: Condvar::new(),
        }
    }

    /// The number of the last batch.
    pub(crate) fn number(&self) -> u64 {
        self.state.lock().number
    }

    /// Whether a committed batch is not in the database yet.
    pub(crate) fn is_behind(&self) -> bool {
        self.pending.is_any()
    }

    /// Whether the database flushes or merges tables on a slow disk. Reads may then wait for the
    /// lock on the list of tables. This function does not take that lock.
    pub(crate) fn is_busy(&self) -> bool {
        let is_writing =
            |view: &DatabaseView| Ok(self.is_flushing.load(Ordering::Acquire) || view.is_merging());
        self.held.with(is_writing).unwrap_or(false) && self.is_disk_slow()
    }

    /// Whether the last sync took long, or the current one does.
    fn is_disk_slow(&self) -> bool {
        let (took, began) = *self.last_sync.lock();
        took >= SLOW_SYNC || began.is_some_and(|began| began.elapsed() >= SLOW_SYNC)
    }

    /// Calls `work`, which forces the journal to disk, and measures how long that takes.
    pub(crate) fn while_syncing<T>(&self, work: impl FnOnce() -> T) -> T {
        let began = Instant::now();
        self.last_sync.lock().1 = Some(began);
        let done = work();
        *self.last_sync.lock() = (began.elapsed(), None);
        done
    }

    /// Whether a thread is writing to the database.
    pub(crate) fn is_served(&self) -> bool {
        self.state.lock().is_served
    }

    /// Whether the queue is filling because the disk is slow.
    pub(crate) fn is_clogged(&self) -> bool {
        let state = self.state.lock();
        let batches = (state.queue.iter()).map(|(since, batch)| (since.elapsed(), batch.bytes));
        state.waits_for() >= SLOW_AFTER && backlog(batches) >= self.buffer_bytes / 2
    }

    /// Refuses all batches from now on.
    pub(crate) fn fail(&self) {
        self.has_failed.store(true, Ordering::Release);
        let _state = self.state.lock();
        self.progress.notify_all();
    }

    /// Fails if an earlier batch may be lost: no batch may be stored after it.
    pub(crate) fn look_failed(&self) -> Result<(), EngineError> {
        match self.has_failed.load(Ordering::Acquire) {
            true => Err(EngineError::Failed),
            false => Ok(()),
        }
    }

    /// Commits batches as one, under the next number. Waits while the queue is full. If the disk is slow,
    /// this waits only until that is certain: the node then stops all writes, and the batches that
    /// arrive before it does are accepted.
    pub(crate) fn commit(
        self: &Arc<Self>,
        view: &DatabaseView,
        (first, others): (BatchBuilder, Vec<BatchBuilder>),
    ) -> Result<(), EngineError> {
        let mut state = self.state.lock();
        while state.queued_bytes >= self.buffer_bytes
            && state.waits_for() < SLOW_AFTER
            && self.look_failed().is_ok()
        {
            self.progress.wait_for(&mut state, POLL);
        }
        self.look_failed()?;
        let mut batch = first.numbered(state.number + 1)?;
        for other in others {
            let other = other.numbered(batch.number)?;
            batch.records.extend(other.records);
            batch.bytes += other.bytes;
        }
        let is_flushing = self.is_flushing.load(Ordering::Acquire);
        let is_busy = is_flushing || view.is_merging() && self.is_disk_slow();
        let is_busy = is_busy || state.is_forcing || state.buffered >= self.buffer_bytes;
        if state.queue.is_empty() && !is_busy {
            self.write(view, &batch)?;
            batch.tell_gaps(view);
            state.buffered += batch.bytes;
            state.number = batch.number;
            return Ok(());
        }
        state.number = batch.number;
        state.queued_bytes += batch.bytes;
        self.pending.add(batch.number, &batch.records);
        batch.tell_gaps(view);
        state.queue.push_back((Instant::now(), Arc::new(batch)));
        let number = state.number;
        if !state.is_served {
            state.is_served = true;
            MutexGuard::unlocked(&mut state, || self.serve());
        } else if state.queue.len() == 1 {
            // The thread may be asleep until its next look at the database.
            self.progress.notify_all();
        }
        // Most disks take the batch at once. Then the caller can confirm it at once.
        while state.is_waiting(number) && state.waits_for() < MOMENT {
            self.progress.wait_for(&mut state, MOMENT);
        }
        Ok(())
    }

    fn write(&self, view: &DatabaseView, batch: &Numbered) -> Result<(), EngineError> {
        batch.commit(&view.database)?;
        self.retired.written(&view.keyspaces, batch.bytes);
        Ok(())
    }

    /// Calls `work`, during which the database makes its writers wait.
    pub(super) fn while_forcing<T>(&self, work: impl FnOnce() -> T) -> T {
        self.state.lock().is_forcing = true;
        let _forcing = FsyncGuard(self);
        work()
    }

    /// Starts to flush all write buffers. All at once, because a journal is removed only when all
    /// its content is in tables.
    fn rotate(&self, view: &DatabaseView) -> Result<(), EngineError> {
        self.is_flushing.store(true, Ordering::Release);
        self.retired.flushing(&view.keyspaces);
        for keyspace in view.keyspaces.all() {
            keyspace.rotate_memtable().map_err(engine_error)?;
        }
        self.state.lock().buffered = 0;
        Ok(())
    }

    /// Waits until the database has all batches up to `number`.
    pub(crate) fn written_until(&self, number: u64) -> Result<(), EngineError> {
        let mut state = self.state.lock();
        while state.is_waiting(number) && self.look_failed().is_ok() {
            self.progress.wait(&mut state);
        }
        self.look_failed()
    }

    /// Ends the thread when the queue is empty or a write has failed, then closes the database.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closing = true;
        while state.is_served {
            self.progress.wait(&mut state);
        }
        // Batches that could not be written hold handles of the database.
        state.queue.clear();
        drop(state);
        self.held.close();
        self.retired.close();
    }

    /// Starts the thread. If the system has no thread left, the caller does its work.
    fn serve(self: &Arc<Self>) {
        let queue = self.clone();
        let thread = thread::Builder::new().name("netdb-write-queue".to_owned());
        if thread.spawn(move || queue.run()).is_err() {
            self.run();
        }
    }

    fn run(&self) {
        let _serving = Serving(self);
        loop {
            let mut state = self.state.lock();
            while state.is_forcing {
                self.progress.wait(&mut state);
            }
            let next = state.queue.front().map(|(_, batch)| batch.clone());
            drop(state);
            let step = self.held.with(|view| match &next {
                Some(batch) => {
                    self.make_room(view)?;
                    self.look_failed()?;
                    self.write(view, batch)?;
                    Ok(true)
                }
                None => {
                    view.flush_journal()?;
                    Ok(view.is_flushing() || view.is_merging() && self.is_disk_slow())
                }
            });
            let mut state = self.state.lock();
            match (step, next) {
                (Err(_), _) => {
                    self.has_failed.store(true, Ordering::Release);
                    state.is_served = false;
                }
                (Ok(_), Some(batch)) => {
                    self.pending.remove(batch.number, &batch.records);
                    state.queue.pop_front();
                    state.queued_bytes -= batch.bytes;
                    state.buffered += batch.bytes;
                }
                (Ok(is_flushing), None) => {
                    self.is_flushing.store(is_flushing, Ordering::Release);
                    state.is_served = !state.queue.is_empty() || is_flushing && !state.is_closing;
                    if state.is_served && state.queue.is_empty() {
                        self.progress.wait_for(&mut state, POLL);
                    }
                }
            }
            self.progress.notify_all();
            if !state.is_served {
                drop(state);
                return self.retired.free();
            }
        }
    }

    /// Flushes the write buffers if they are full. Waits while too many buffers or tables wait for
    /// the disk, and fails if the database has failed.
    fn make_room(&self, view: &DatabaseView) -> Result<(), EngineError> {
        let is_full = self.state.lock().buffered >= self.buffer_bytes;
        let flushing_max = if is_full {
            FLUSHING_MAX - 1
        } else {
            FLUSHING_MAX
        };
        while view.keyspaces.all().iter().any(|keyspace| {
            keyspace.sealed_memtable_count() > flushing_max
                || keyspace.tree.l0_run_count() > UNMERGED_MAX
        }) {
            // Fails if the database has failed.
            view.flush_journal()?;
            self.look_failed()?;
            thread::sleep(POLL);
        }
        match is_full {
            true => self.rotate(view),
            false => Ok(()),
        }
    }
}

/// The running thread. If it panics, as the database does at some damage, nobody may wait for it
/// any more.
struct Serving<'a>(&'a WriteQueue);

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.state.lock().is_served = false;
            self.0.fail();
        }
    }
}

/// Marks that the journal is being forced to disk, until this is dropped.
struct FsyncGuard<'a>(&'a WriteQueue);

impl Drop for FsyncGuard<'_> {
    fn drop(&mut self) {
        self.0.state.lock().is_forcing = false;
        self.0.progress.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use netdb_core::placement::PartitionId;
    use netdb_store::engine::{Engine, EngineError};

    use crate::tests::{batch, by_index, names, open, row, rows};

    /// Reads find queued records in their order, and snapshots keep them.
    #[test]
    fn what_is_in_the_queue_can_be_read() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        let put = |key: &[u8], n| engine.commit(&batch(0, &[(key, Some(row(n, 1)))], &[(1, n)]));
        put(b"a", 1).unwrap();
        put(b"c", 2).unwrap();
        assert!(!engine.is_behind());
        let snapshot = engine.queue.while_forcing(|| {
            put(b"b", 3).unwrap();
            put(b"c", 4).unwrap();
            engine.commit(&batch(0, &[(b"a", None)], &[])).unwrap();
            assert!(engine.is_behind());
            let snapshot = engine.snapshot(PartitionId(0)).unwrap();
            put(b"b", 5).unwrap();
            assert_eq!(
                rows(&engine, 0).into_iter().collect::<Vec<_>>(),
                [("b", row(5, 1)), ("c", row(4, 1))].map(|(key, row)| (Bytes::from(key), row))
            );
            snapshot
        });
        engine.fsync().unwrap();
        assert!(!engine.is_behind());
        assert_eq!(snapshot.row(PartitionId(0), b"a").unwrap(), None);
        let kept = snapshot.row(PartitionId(0), b"b").unwrap();
        assert_eq!(kept, Some(row(3, 1)));
        drop((snapshot, engine));
        assert_eq!(rows(&open(dir.path()).unwrap(), 0).len(), 2);

        for check in [names, by_index] {
            let dir = tempfile::tempdir().unwrap();
            let engine = open(dir.path()).unwrap();
            engine.queue.while_forcing(|| check(&engine));
        }
    }

    /// A disk that makes no progress is reported, and no writer waits for ever. After a failure,
    /// batches that had not reached the database count as lost.
    #[test]
    fn a_full_queue_holds_nobody_for_ever() {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        let large = |n| batch(0, &[(b"k", Some(row(n, 1024 * 1024)))], &[(1, n)]);
        let full = 2 * engine.queue.buffer_bytes / (1024 * 1024);
        engine.queue.while_forcing(|| {
            assert!(!engine.space().unwrap().unwrap().is_clogged);
            for n in 1..=full {
                engine.commit(&large(n)).unwrap();
            }
            assert!(engine.space().unwrap().unwrap().is_clogged);
            engine.queue.fail();
            let failed = engine.commit(&large(full + 1)).unwrap_err();
            assert!(matches!(failed, EngineError::Database(_)), "{failed:?}");
        });
        assert_eq!(engine.reopen().unwrap().lost, full);
    }
}
