//! A node's storage engine, and which of its commits are flushed or fsynced.

use std::sync::Arc;
use std::sync::atomic::Ordering::{AcqRel, Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, fence};
use std::time::Duration;

use crossbeam_utils::CachePadded;
use netdb_core::consistency::Durability;
use netdb_store::MemoryRoom;
use netdb_store::engine::Engine;
use parking_lot::RwLock;

use crate::refusal::RequestError;

/// Shorter fsyncs leave a request enough of its usual timeout.
const SLOW_FSYNC: Duration = Duration::from_millis(250);

/// The most fsyncs until a commit is on the disk: one of the journal that runs, one of the file
/// `SYNCED`, two of a checkpoint, and its own.
const AWAITED_FSYNCS: u32 = 5;

/// The most extra time for these. A disk that needs more counts as one that hangs.
const EXTRA_TIME_MAX: Duration = Duration::from_secs(10);

/// The engine that all partitions share. Its fsyncs are numbered from 1.
pub struct NodeStorage {
    engine: RwLock<Arc<dyn Engine>>,
    room: Option<Arc<MemoryRoom>>,
    durability: RwLock<Durability>,
    /// Whether a write that waits for replicas may have been staged since a flush last failed.
    has_staged: AtomicBool,
    /// Whether there are commits that need an fsync soon.
    is_dirty: CachePadded<AtomicBool>,
    /// The last fsync that began, and the last that succeeded.
    begun: AtomicU64,
    kept: AtomicU64,
}

impl NodeStorage {
    /// Storage without commits. `durability` is the level of writes that have no client.
    pub fn new(engine: &Arc<dyn Engine>, durability: Durability) -> Self {
        Self {
            engine: RwLock::new(engine.clone()),
            room: engine.room(),
            durability: RwLock::new(durability),
            has_staged: AtomicBool::new(false),
            is_dirty: CachePadded::default(),
            begun: AtomicU64::new(0),
            kept: AtomicU64::new(0),
        }
    }

    /// The present engine.
    pub fn engine(&self) -> Arc<dyn Engine> {
        self.engine.read().clone()
    }

    /// Takes the engine that was opened in place of a failed one.
    pub fn replace_engine(&self, engine: Arc<dyn Engine>) {
        *self.engine.write() = engine;
    }

    /// The durability of writes for which no client of this node has chosen one.
    pub fn durability(&self) -> Durability {
        *self.durability.read()
    }

    /// Changes the [level](Self::durability).
    pub fn set_durability(&self, level: Durability) {
        *self.durability.write() = level;
    }

    /// Whether data outlasts the process.
    pub fn is_on_disk(&self) -> bool {
        self.room.is_none()
    }

    /// By how much a timeout must grow for each fsync that it waits for. Zero unless the disk is slow.
    pub fn time_for_fsync(&self) -> Duration {
        let fsync = self.is_on_disk().then(|| self.engine.read().last_fsync());
        let slow = fsync.filter(|fsync| *fsync >= SLOW_FSYNC);
        slow.map_or(Duration::ZERO, |fsync| {
            (fsync * AWAITED_FSYNCS).min(EXTRA_TIME_MAX)
        })
    }

    /// The memory limit, if data is kept in memory only.
    pub fn room(&self) -> Option<&MemoryRoom> {
        self.room.as_deref()
    }

    /// Fails while data that is only in memory fills its budget.
    pub fn check_memory(&self) -> Result<(), RequestError> {
        Ok(self.room.as_ref().map_or(Ok(()), |room| room.check())?)
    }

    /// Notes that a write which waits for replicas was staged.
    pub fn note_staged(&self) {
        if !self.has_staged.load(Acquire) {
            self.has_staged.store(true, Release);
        }
    }

    /// Hands staged commits to the system, and returns whether that worked. Calls `lost` if commits
    /// may have been lost since it was last called.
    pub fn flush(&self, lost: impl FnOnce()) -> bool {
        let is_flushed = self.room.is_some() || self.engine.read().flush().is_ok();
        if !is_flushed && self.has_staged.swap(false, AcqRel) {
            lost();
        }
        is_flushed
    }

    /// Notes a commit at this level. Call it after the commit, so that the fsync which it causes
    /// covers that commit.
    pub fn note_commit_at(&self, level: Durability) {
        if level == Durability::Os {
            return;
        }
        // The flag is nearly always set, and a store would take its cache line from the other
        // cores. The fence orders the commit before the load, and so before the fsync that clears
        // the flag.
        fence(SeqCst);
        if !self.is_dirty.load(Relaxed) {
            self.is_dirty.store(true, Release);
        }
    }

    /// Notes a commit at the [node's level](Self::durability).
    pub fn note_commit(&self) {
        self.note_commit_at(self.durability());
    }

    /// Whether commits were noted since the last call.
    pub fn take_commits(&self) -> bool {
        let is_dirty = self.is_dirty.swap(false, AcqRel);
        fence(SeqCst);
        is_dirty
    }

    /// The number of the next fsync. It covers all commits noted before this call.
    pub fn next_fsync(&self) -> u64 {
        self.begun.load(Acquire) + 1
    }

    /// Notes that an fsync begins. Returns its number.
    pub fn begin_fsync(&self) -> u64 {
        self.begun.fetch_add(1, AcqRel) + 1
    }

    /// Notes that an fsync has ended. If it failed, another one is needed.
    pub fn end_fsync(&self, number: u64, is_kept: bool) {
        if is_kept {
            self.kept.fetch_max(number, AcqRel);
        } else {
            self.is_dirty.store(true, Release);
        }
    }

    /// Whether fsync `number`, or a later one, has succeeded.
    pub fn is_kept(&self, number: u64) -> bool {
        self.kept.load(Acquire) >= number
    }
}
