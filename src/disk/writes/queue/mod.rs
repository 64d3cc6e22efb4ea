//! Commits batches without making their writers wait for the disk.
//!
//! A commit appends its batch to the journal with one system call, and leaves its records in memory
//! (`changes`), where reads find them. A `checkpoint` takes them to the tables later. Staged batches
//! share the next system call.
//!
//! The callers of `commit` hold a lock that clients need for reads. So a batch that the journal
//! cannot take at once goes to a queue, and a background thread writes it. That happens while a
//! checkpoint is overdue, and while tables are written to a slow disk.
//!
//! Batches in the queue are lost if the process ends. While [`is_behind`](WriteQueue::is_behind) is
//! true, writes may be confirmed only after a sync.

mod checkpoint;
#[cfg(any(test, feature = "testing"))]
#[path = "../../tests/crashing.rs"]
pub(crate) mod crashing;
mod load;
pub(crate) mod merging;

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use netdb_store::MemoryBudget;
use netdb_store::engine::EngineError;
use parking_lot::{Condvar, Mutex, MutexGuard};

use self::load::SyncTimes;
use self::merging::{GarbagePart, Merges};
use super::batch::{BatchBuilder, Numbered};
use crate::files;
use crate::journal::file::JournalFile;
use crate::opening::OpenDatabase;
use crate::reader::OpenView;
use crate::view::DatabaseView;

/// How long a writer waits for its own batch. If the disk needs longer, later writers do not wait
/// while that batch is in the queue.
const MOMENT: Duration = Duration::from_millis(1);

/// How often the state of the database is checked.
const POLL: Duration = Duration::from_millis(5);

/// A batch that waits longer shows that the disk is slow: other disks write a table in less time.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// A write buffer takes at most one part in this many of the disk: two journals and their tables must
/// fit beside the data and its merge.
const BUFFER_PART: u64 = 64;

/// The longest journal, in bytes, that every opening reads again: this takes a millisecond.
const REREAD_BYTES_MAX: u64 = 16 * 1024;

/// Writes batches to the journal, in order.
pub(crate) struct WriteQueue {
    held: OpenView,
    /// The folder of the journals.
    dir: PathBuf,
    journal: Mutex<JournalFile>,
    /// The file of the youngest journal. Locked during an fsync, because the system reports the
    /// error of an fsync only once.
    forced: Mutex<Arc<File>>,
    merges: Merges,
    /// A checkpoint begins after this many bytes of batches. The queue may hold as many bytes.
    buffer_bytes: u64,
    /// Whether a write or an fsync has failed. Then no more batches are accepted.
    has_failed: AtomicBool,
    /// Whether the journal's buffer has batches that are not written to the file. Changed under the
    /// lock of `journal`.
    has_staged: AtomicBool,
    /// `has_queued`, `is_checkpointing` and `is_journal_long` are changed under the lock of
    /// `state`, but may be read without it.
    has_queued: AtomicBool,
    is_checkpointing: AtomicBool,
    is_journal_long: AtomicBool,
    syncs: Mutex<SyncTimes>,
    state: Mutex<QueueState>,
    /// Notified when a batch was written, when batches may go on, and when a thread ends.
    progress: Condvar,
}

#[derive(Default)]
struct QueueState {
    /// The number of the last batch.
    number: u64,
    /// The bytes of all batches of this opening, also of those in the queue.
    written_bytes: u64,
    /// About how many bytes a replay would take: of the youngest journal, and of the one before it
    /// until the tables have that.
    journaled_bytes: u64,
    frozen_bytes: u64,
    /// The waiting batches, with the times of their commits.
    queue: VecDeque<(Instant, Arc<Numbered>)>,
    queued_bytes: u64,
    /// The last batch for the youngest journal, while the next one is begun.
    last_of_journal: Option<u64>,
    /// Whether a thread writes batches from the queue to the journal.
    is_served: bool,
    /// Whether a checkpoint follows the running one, and how much garbage its merges may leave.
    wants_checkpoint: bool,
    wanted_part: Option<GarbagePart>,
    /// Whether the threads end as soon as the queue is empty.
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
    /// A queue that continues after the last batch of the database in `dir`.
    pub(crate) fn start(
        dir: PathBuf,
        opened: OpenDatabase,
        memory: MemoryBudget,
    ) -> Result<Arc<Self>, EngineError> {
        let buffer_bytes = match files::room_of(&dir)? {
            (_, 0) => memory.buffer_bytes(),
            (_, total_bytes) => memory.buffer_bytes_within(total_bytes / BUFFER_PART),
        };
        let is_long =
            opened.journals.awaits_checkpoint || opened.journals.end.bytes > REREAD_BYTES_MAX;
        let queue = Arc::new(Self::new(dir, opened, buffer_bytes)?);
        queue.held.with(|view| queue.estimate_if_tight(view))?;
        let space = queue.held.with(|view| queue.space(Some(view)))?;
        if is_long && space.free_bytes >= space.least() {
            queue.checkpoint_and_merge(None);
        } else {
            queue.begin_merges(None);
        }
        Ok(queue)
    }

    fn new(dir: PathBuf, opened: OpenDatabase, buffer_bytes: u64) -> Result<Self, EngineError> {
        let journal = JournalFile::continued(&dir, opened.journals.end, opened.replayed.next_seqno);
        let journal = journal.map_err(files::io("cannot continue the journal in", &dir))?;
        Ok(Self {
            held: OpenView::new(opened.view),
            dir,
            forced: Mutex::new(journal.file()),
            journal: Mutex::new(journal),
            merges: Merges::default(),
            buffer_bytes,
            has_failed: AtomicBool::new(false),
            has_staged: AtomicBool::new(false),
            has_queued: AtomicBool::new(false),
            is_checkpointing: AtomicBool::new(false),
            is_journal_long: AtomicBool::new(false),
            syncs: Mutex::default(),
            state: Mutex::new(QueueState {
                number: opened.batch,
                journaled_bytes: opened.replayed.buffered_bytes,
                ..QueueState::default()
            }),
            progress: Condvar::new(),
        })
    }

    /// The number of the last batch.
    pub(crate) fn number(&self) -> u64 {
        self.state.lock().number
    }

    /// Whether a committed batch is not in the journal yet.
    pub(crate) fn is_behind(&self) -> bool {
        self.has_queued.load(Ordering::Acquire)
    }

    /// Refuses all batches from now on.
    pub(crate) fn fail(&self) {
        self.has_failed.store(true, Ordering::Release);
        let _state = self.state.lock();
        self.progress.notify_all();
    }

    /// Fails if an earlier batch may be lost: no batch may be stored after it.
    pub(crate) fn look_failed(&self) -> Result<(), EngineError> {
        if self.has_failed.load(Ordering::Acquire) {
            Err(EngineError::Failed)
        } else {
            Ok(())
        }
    }

    /// Marks the queue as failed after a journal could not be written, and returns the error. There
    /// is no retry, because its success would not prove that earlier pages reached the disk.
    fn cannot(&self, error: io::Error) -> EngineError {
        self.has_failed.store(true, Ordering::Release);
        files::io("cannot write the journal in", &self.dir)(error)
    }

    /// Commits batches as one, under the next number. Waits while the queue is full, but only until
    /// the oldest batch has waited `SLOW_AFTER`. The node then stops all writes, and batches that
    /// arrive until it does are accepted.
    pub(crate) fn commit(
        self: &Arc<Self>,
        view: &DatabaseView,
        batch: BatchBuilder,
        is_staged: bool,
    ) -> Result<(), EngineError> {
        let mut state = self.state.lock();
        while state.queued_bytes >= self.buffer_bytes
            && state.waits_for() < SLOW_AFTER
            && self.look_failed().is_ok()
        {
            self.progress.wait_for(&mut state, POLL);
        }
        self.look_failed()?;
        let number = state.number + 1;
        let batch = batch.numbered(view, number)?;
        state.written_bytes += batch.bytes;
        if state.queue.is_empty() && self.takes(&state, number) && !self.prefers_queue() {
            self.append(&batch, is_staged)?;
            batch.show(view);
            state.number = number;
            self.note_journaled(&mut state, &batch);
            return Ok(());
        }
        self.has_queued.store(true, Ordering::Release);
        batch.show(view);
        state.number = number;
        state.queued_bytes += batch.bytes;
        state.queue.push_back((Instant::now(), Arc::new(batch)));
        if !std::mem::replace(&mut state.is_served, true) {
            MutexGuard::unlocked(&mut state, || self.serve());
        } else if state.queue.len() == 1 {
            self.progress.notify_all();
        }
        // Most disks take the batch at once. Then the caller can confirm it at once.
        while state.is_waiting(number) && state.waits_for() < MOMENT {
            self.progress.wait_for(&mut state, MOMENT);
        }
        Ok(())
    }

    /// Whether the journal takes this batch now.
    fn takes(&self, state: &QueueState, number: u64) -> bool {
        match state.last_of_journal {
            Some(last) => number <= last,
            None => !self.is_checkpointing() || state.journaled_bytes < self.journal_bytes_max(),
        }
    }

    fn append(&self, batch: &Numbered, is_staged: bool) -> Result<(), EngineError> {
        let mut journal = self.journal.lock();
        self.look_failed()?;
        self.has_staged.store(true, Ordering::Release);
        journal
            .append(&batch.items)
            .map_err(|error| self.cannot(error))?;
        drop(journal);
        if !is_staged {
            self.flush()?;
        }
        Ok(())
    }

    /// Hands the staged batches to the system, unless they are in the queue.
    pub(crate) fn flush(&self) -> Result<(), EngineError> {
        if self.has_staged.load(Ordering::Acquire) {
            let mut journal = self.journal.lock();
            self.look_failed()?;
            journal.flush().map_err(|error| self.cannot(error))?;
            self.has_staged.store(false, Ordering::Release);
        }
        Ok(())
    }

    fn note_journaled(self: &Arc<Self>, state: &mut QueueState, batch: &Numbered) {
        state.journaled_bytes += batch.bytes;
        if self.is_near_limit(state) {
            self.is_journal_long.store(true, Ordering::Release);
        }
        if state.journaled_bytes >= self.buffer_bytes {
            self.begin_checkpoint(state);
        }
    }

    /// Waits until the journal has all batches up to `number`.
    pub(crate) fn written_until(&self, number: u64) -> Result<(), EngineError> {
        let mut state = self.state.lock();
        while state.is_waiting(number) && self.look_failed().is_ok() {
            self.progress.wait(&mut state);
        }
        drop(state);
        self.look_failed().and_then(|()| self.flush())
    }

    /// Forces all that the journals have to the disk. Commits go on meanwhile.
    pub(crate) fn force(&self) -> Result<(), EngineError> {
        self.sync(&self.forced.lock())
    }

    fn sync(&self, journal: &File) -> Result<(), EngineError> {
        self.look_failed()?;
        // `sync_data` is enough, because it also forces the length of the file.
        let synced = self.timing_sync(|| journal.sync_data());
        synced.map_err(|error| self.cannot(error))
    }

    /// Ends the threads when the queue is empty or a write has failed, then closes the database. A
    /// checkpoint or a merge that has begun is completed.
    pub(crate) fn close(&self) {
        // An error is ignored here, because the next opening counts the lost batches.
        let _ = self.flush();
        let mut state = self.state.lock();
        state.is_closing = true;
        while state.is_served || self.is_checkpointing() || self.merges.has_threads() {
            self.progress.wait_for(&mut state, POLL);
        }
        state.queue.clear();
        drop(state);
        let _ = self.flush();
        self.held.close();
    }

    /// Starts the thread that writes the queued batches. If no thread can be spawned, the caller
    /// writes them.
    fn serve(self: &Arc<Self>) {
        let queue = self.clone();
        let thread = thread::Builder::new().name("netdb-write-queue".to_owned());
        if thread.spawn(move || queue.run()).is_err() {
            self.run();
        }
    }

    fn run(self: &Arc<Self>) {
        let _serving = Serving(self);
        let mut state = self.state.lock();
        while self.look_failed().is_ok() {
            let Some((_, batch)) = state.queue.front().cloned() else {
                // The thread lingers, because on a slow disk the next batch is queued too and would
                // have to start a new thread.
                self.progress.wait_for(&mut state, POLL);
                if state.queue.is_empty() {
                    break;
                } else {
                    continue;
                }
            };
            if !self.takes(&state, batch.number) {
                self.progress.wait(&mut state);
                continue;
            }
            let append = || self.held.with(|_| self.append(&batch, false));
            if MutexGuard::unlocked(&mut state, append).is_err() {
                self.has_failed.store(true, Ordering::Release);
                break;
            }
            state.queue.pop_front();
            state.queued_bytes -= batch.bytes;
            (self.has_queued).store(!state.queue.is_empty(), Ordering::Release);
            self.note_journaled(&mut state, &batch);
            self.progress.notify_all();
        }
        state.is_served = false;
        self.progress.notify_all();
    }

    /// The current state of the database.
    pub(crate) fn held(&self) -> &OpenView {
        &self.held
    }
}

/// The guard of the queue's thread. If the thread panics, the guard fails the queue, so that nobody
/// waits for the thread.
struct Serving<'a>(&'a WriteQueue);

impl Drop for Serving<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.state.lock().is_served = false;
            self.0.fail();
        }
    }
}

#[cfg(test)]
mod tests;
