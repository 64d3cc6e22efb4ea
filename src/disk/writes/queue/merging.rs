//! When tables are merged. Each keyspace has a thread for that while there is something to merge.
//!
//! A merge begins only if the disk has room for its new tables beside the old ones. Garbage is
//! merged away before it takes that room, and checkpoints wait if writes would outrun the merges.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use netdb_store::engine::{EngineError, Space};
use parking_lot::Mutex;

use super::{POLL, WriteQueue};
use crate::failure::guarded;
use crate::files::room_of;
use crate::tables::{FormerLists, Garbage, KEYSPACES, TableMerge, TableTree, Tables};
use crate::view::DatabaseView;

/// Less garbage in a keyspace is not worth a merge, in bytes.
pub(crate) const GARBAGE_BYTES_MIN: u64 = 1024 * 1024;

/// The fewest tombstones that are worth a merge. Scans step over fewer in a fraction of a
/// millisecond.
const TOMBSTONES_MIN: u64 = 256;

/// A keyspace with more live bytes is merged table by table. A merge of all its tables would hold
/// up the merges of young tables, and so in the end the writers.
const WHOLE_BYTES_MAX: u64 = 4 * 1024 * 1024 * 1024;

/// The most room that is kept for merges: about what the merge of the young tables into the first
/// level needs.
const ROOM_BYTES_MAX: u64 = 1024 * 1024 * 1024;

/// The most young runs of a keyspace before a checkpoint waits for their merge.
const YOUNG_RUNS_MAX: usize = 24;

/// The room that writes may take while a checkpoint waits, in write buffers: a journal of one and a
/// half, and its tables.
const WAITING_BUFFERS: u64 = 3;

/// The room, in write buffers, that writes may take from the start of one checkpoint's wait to the
/// end of the next one's, plus a buffer for the queue.
const MARGIN_BUFFERS: u64 = 2 * WAITING_BUFFERS + 1;

/// For how long a checkpoint keeps batches in the queue to preserve the margin. Such batches come
/// from other nodes, whose clients wait for them and get an error after some seconds.
const MARGIN_PATIENCE: Duration = Duration::from_millis(250);

/// For how long a merge waits for the readers of its old tables. Commands end sooner. A backup may take
/// minutes, so the tables that a backup keeps count as used space.
pub(crate) const READERS_WAIT_MAX: Duration = Duration::from_secs(2);

/// Garbage is worth a merge if it is at least one part in this many of the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GarbagePart(u64);

impl GarbagePart {
    /// For many writes, which soon make new garbage: a merge writes at most twice what it frees.
    pub(crate) const LARGE: Self = Self(3);
    /// For few writes, or for a disk that needs the room.
    pub(crate) const SMALL: Self = Self(16);
    /// For a full disk.
    pub(crate) const TINY: Self = Self(64);
    /// For an operator's request, or for data that has shrunk: all garbage that an estimate can find.
    pub(crate) const ANY: Self = Self(1_024);

    pub(crate) fn is_reached(self, tables: &Tables, garbage: &Garbage) -> bool {
        garbage.bytes_in(tables) >= GARBAGE_BYTES_MIN.max(tables.bytes() / self.0)
    }

    fn is_reached_by_tombstones(self, tables: &Tables) -> bool {
        tables.tombstones() >= TOMBSTONES_MIN.max(tables.entries() / self.0)
    }
}

/// The merges of all keyspaces.
#[derive(Default)]
pub(super) struct Merges {
    keyspaces: [Mutex<KeyspaceMerges>; KEYSPACES],
    /// How many keyspaces have a merge thread. Atomic, because every commit reads the count.
    threads: AtomicUsize,
    /// Held from the check of the free space until a merge has reserved its share, so that two
    /// merges do not count on the same space.
    reserving: Mutex<()>,
}

#[derive(Default)]
struct KeyspaceMerges {
    has_thread: bool,
    /// Whether the thread must look at the tables once more, and how much garbage it may leave.
    is_asked: bool,
    part: Option<GarbagePart>,
    /// The last estimate of the keyspace's garbage.
    garbage: Arc<Garbage>,
    /// The number of the first table of the running merge, and the bytes that the merge may write.
    running: Option<(u64, u64)>,
}

impl Merges {
    pub(super) fn has_threads(&self) -> bool {
        self.threads.load(Ordering::Acquire) > 0
    }

    /// The bytes that the running merges have written, and those that they may still write.
    fn progress(&self, view: &DatabaseView) -> (u64, u64) {
        let (mut written, mut left) = (0, 0);
        for (merges, tree) in self.keyspaces.iter().zip(view.keyspaces.all()) {
            let running = merges.lock().running;
            if let Some((first, bytes)) = running {
                let done = tree.merged_since(first);
                (written, left) = (written + done, left + bytes.saturating_sub(done));
            }
        }
        (written, left)
    }

    /// The room that the next merges need.
    fn needed_bytes(&self, view: &DatabaseView) -> u64 {
        let live = |(merges, tree): (&Mutex<KeyspaceMerges>, &TableTree)| {
            let (garbage, tables) = (merges.lock().garbage.clone(), tree.tables());
            tables.bytes() - garbage.bytes_in(&tables)
        };
        let all = self.keyspaces.iter().zip(view.keyspaces.all());
        all.map(live).sum::<u64>().min(ROOM_BYTES_MAX)
    }
}

impl WriteQueue {
    /// The space on the file system, and the part of it that the engine needs. A closed database has
    /// no view, and merges nothing.
    pub(crate) fn space(&self, view: Option<&DatabaseView>) -> Result<Space, EngineError> {
        let merges = &self.merges;
        let of_merges = || {
            view.map_or((0, 0), |view| {
                (merges.needed_bytes(view), merges.progress(view).0)
            })
        };
        // The merges are measured before and after the file system, because a merge may end or
        // write a table in between.
        let before = of_merges();
        let (free_bytes, total_bytes) = room_of(&self.dir)?;
        let after = of_merges();
        Ok(Space {
            free_bytes,
            total_bytes,
            buffered_bytes: self.buffered_bytes(),
            merged_bytes: before.0.min(after.0),
            merging_bytes: before.1.max(after.1),
            is_clogged: self.is_clogged(),
            fsync: self.usual_sync(),
        })
    }

    /// The free bytes beyond those that the running merges and the checkpoints need.
    fn unreserved_bytes(&self, view: &DatabaseView) -> Result<u64, EngineError> {
        let (_, left) = self.merges.progress(view);
        let space = self.space(Some(view))?;
        if space.total_bytes == 0 {
            return Ok(u64::MAX);
        }
        Ok(space.free_bytes.saturating_sub(space.least() + left))
    }

    /// Whether a checkpoint must wait, so that it takes no room before merges have freed some.
    pub(super) fn outruns_merges(&self, view: &DatabaseView) -> Result<bool, EngineError> {
        let has_many_runs = |(merges, tree): (&Mutex<KeyspaceMerges>, &TableTree)| {
            merges.lock().has_thread && tree.tables().young_runs() > YOUNG_RUNS_MAX
        };
        if (self.merges.keyspaces.iter().zip(view.keyspaces.all())).any(has_many_runs) {
            return Ok(true);
        }
        if self.state.lock().waits_for() >= MARGIN_PATIENCE {
            let needed = WAITING_BUFFERS * self.buffer_bytes;
            return Ok(self.merges.has_threads() && self.unreserved_bytes(view)? < needed);
        }
        let margin = MARGIN_BUFFERS * self.buffer_bytes;
        // A disk that is full already gets mostly deletes, which make the garbage that merges free.
        Ok(self.merges.has_threads()
            && (self
                .space(Some(view))?
                .spare()
                .is_some_and(|spare| spare < margin)
                || self.unreserved_bytes(view)? < margin))
    }

    /// Estimates the garbage of a disk with little room, so that it does not count as data.
    pub(super) fn estimate_if_tight(&self, view: &DatabaseView) -> Result<(), EngineError> {
        if self.space(Some(view))?.spare().is_none() {
            (0..KEYSPACES).for_each(|at| drop(self.estimate(view, at)));
        }
        Ok(())
    }

    fn estimate(&self, view: &DatabaseView, at: usize) -> Arc<Garbage> {
        let tables = view.keyspaces.all()[at].tables();
        // An error is ignored here, because reads report a table that cannot be read.
        let garbage = guarded(|| Garbage::estimate(&tables, |_| false));
        let garbage = Arc::new(garbage.unwrap_or_default());
        self.merges.keyspaces[at].lock().garbage = garbage.clone();
        garbage
    }

    /// Begins the merges that are due, and those that leave less garbage than `part`.
    pub(crate) fn begin_merges(self: &Arc<Self>, part: Option<GarbagePart>) {
        let state = self.state.lock();
        for at in (0..KEYSPACES).filter(|_| !state.is_closing) {
            let mut merges = self.merges.keyspaces[at].lock();
            (merges.is_asked, merges.part) = (true, merges.part.max(part));
            if !merges.has_thread {
                let queue = self.clone();
                let thread = thread::Builder::new().name("netdb-merge".to_owned());
                // If no thread can be spawned, the next checkpoint tries again.
                merges.has_thread = thread.spawn(move || queue.run_merges(at)).is_ok();
                // The thread cannot end before it is counted, because it needs the lock of
                // `merges`.
                let started = usize::from(merges.has_thread);
                self.merges.threads.fetch_add(started, Ordering::AcqRel);
            }
        }
    }

    fn run_merges(&self, at: usize) {
        let _thread = MergingThread(self, at);
        loop {
            let mut merges = self.merges.keyspaces[at].lock();
            merges.has_thread = std::mem::take(&mut merges.is_asked);
            if !merges.has_thread {
                return;
            }
            let part = merges.part.take();
            drop(merges);
            let merged = self.held.with(|view| self.merge(view, at, part));
            // A failed merge fails the engine, because only the next opening removes the merge's
            // files.
            if merged.is_err() {
                self.fail();
            }
        }
    }

    /// Merges tables of one keyspace until no merge is due or none fits the disk.
    fn merge(
        &self,
        view: &DatabaseView,
        at: usize,
        part: Option<GarbagePart>,
    ) -> Result<(), EngineError> {
        let (tree, merges) = (view.keyspaces.all()[at], &self.merges.keyspaces[at]);
        // New garbage may come without end, so `part` holds for one pass over the tables.
        let mut pass_bytes = tree.tables().bytes();
        while self.look_failed().is_ok() && !self.state.lock().is_closing {
            let due = self.due_merges(view, at, part.filter(|_| pass_bytes > 0))?;
            let Some(merge) = self.reserve_room(view, at, due)? else {
                break;
            };
            pass_bytes = pass_bytes.saturating_sub(merge.read_bytes());
            let merged = merge.run(tree).map(|former| self.remove_old_tables(former));
            merges.lock().running = None;
            merged?;
        }
        Ok(())
    }

    /// Waits for the readers of merged tables, and removes the files. The merge must count as running until
    /// then, or the disk would seem full. Also, no reader should spend milliseconds on the removal.
    fn remove_old_tables(&self, former: FormerLists) {
        let began = Instant::now();
        while former.have_readers()
            && began.elapsed() < READERS_WAIT_MAX
            && !self.state.lock().is_closing
        {
            thread::sleep(POLL);
        }
        drop(former);
    }

    /// The merges that are worth their work now, the best first.
    fn due_merges(
        &self,
        view: &DatabaseView,
        at: usize,
        asked: Option<GarbagePart>,
    ) -> Result<Vec<TableMerge>, EngineError> {
        let tree = view.keyspaces.all()[at];
        let (tables, spare) = (tree.tables(), self.space(Some(view))?.spare().unwrap_or(0));
        let margin = MARGIN_BUFFERS * self.buffer_bytes;
        let is_tight = spare < margin + tables.bytes().min(ROOM_BYTES_MAX);
        let garbage = if (is_tight || asked.is_some()) && tables.bytes() >= GARBAGE_BYTES_MIN {
            self.estimate(view, at)
        } else {
            Arc::default()
        };
        // The merge begins while half of the room is left for the writes that come during it.
        let is_needed = is_tight && spare < margin.max(garbage.bytes_in(&tables));
        let part = asked.max(is_needed.then_some(GarbagePart::SMALL));
        let has_garbage = part.is_some_and(|part| part.is_reached(&tables, &garbage));
        let has_tombstones = asked.is_some_and(|part| part.is_reached_by_tombstones(&tables));
        let whole = (has_garbage || has_tombstones).then(|| TableMerge::whole(&tables, &garbage));
        let due = [
            whole.filter(|whole| whole.written_bytes() <= WHOLE_BYTES_MAX),
            TableMerge::leveled(tree, &garbage),
            has_garbage
                .then(|| TableMerge::rewrite(tree, &garbage))
                .flatten(),
        ];
        Ok(due.into_iter().flatten().collect())
    }

    /// Reserves room for the first of `due` that fits. Waits if other merges have that room.
    fn reserve_room(
        &self,
        view: &DatabaseView,
        at: usize,
        mut due: Vec<TableMerge>,
    ) -> Result<Option<TableMerge>, EngineError> {
        while !due.is_empty() {
            let reserving = self.merges.reserving.lock();
            let is_alone = (self.merges.keyspaces.iter()).all(|one| one.lock().running.is_none());
            let room = self.unreserved_bytes(view)?;
            let room = room.saturating_sub(WAITING_BUFFERS * self.buffer_bytes);
            let fitting = due.iter().position(|merge| merge.written_bytes() <= room);
            if fitting == Some(0) || is_alone {
                let merge = fitting.map(|fitting| due.swap_remove(fitting));
                let first = view.keyspaces.all()[at].next_table();
                let running = merge.as_ref().map(|merge| (first, merge.written_bytes()));
                self.merges.keyspaces[at].lock().running = running;
                return Ok(merge);
            }
            drop(reserving);
            thread::sleep(POLL);
        }
        Ok(None)
    }
}

/// The guard of a keyspace's merge thread. `lsm-tree` panics at some damage, so the guard then fails the
/// engine, and nobody waits for the thread.
struct MergingThread<'a>(&'a WriteQueue, usize);

impl Drop for MergingThread<'_> {
    fn drop(&mut self) {
        if thread::panicking() {
            self.0.fail();
            *self.0.merges.keyspaces[self.1].lock() = KeyspaceMerges::default();
        }
        self.0.merges.threads.fetch_sub(1, Ordering::AcqRel);
    }
}
