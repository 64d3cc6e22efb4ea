//! The real engine for the simulator. Its checkpoints take their steps when they are told to, so a
//! seed decides between which of them a crash comes, and what it loses.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

use netdb_store::engine::Engine;
use netdb_store::{MemoryBudget, RowBudget};

use super::checkpoint::FrozenChanges;
use crate::DiskEngine;
use crate::journal::journal;

/// A directory, and its present opening.
pub struct CrashingDisk {
    engine: Arc<DiskEngine>,
    /// With the number of keyspaces that have their tables.
    checkpoint: Option<(FrozenChanges, usize)>,
    /// The journal and its length at the last fsync.
    synced: (u64, u64),
    /// Whether a checkpoint empties its journal at its first step: a fault that tests must detect.
    pub is_hasty: bool,
}

impl CrashingDisk {
    /// An empty disk.
    pub fn new(dir: &Path) -> Self {
        let engine =
            uncached(DiskEngine::open(dir, MemoryBudget::new(1 << 40)).expect("a directory"));
        Self {
            engine,
            checkpoint: None,
            synced: (0, 0),
            is_hasty: false,
        }
    }

    /// The present opening.
    pub fn engine(&self) -> Arc<dyn Engine> {
        self.engine.clone()
    }

    /// Forces the journal to the disk.
    pub fn fsync(&mut self) {
        self.engine.fsync().expect("a disk that works");
        self.synced = self.position();
    }

    /// Whether a checkpoint has begun and not ended.
    pub fn is_amid_checkpoint(&self) -> bool {
        self.checkpoint.is_some()
    }

    /// Begins a checkpoint, or takes its next step.
    pub fn step_checkpoint(&mut self) {
        let (queue, (number, _)) = (&self.engine.queue, self.position());
        let left = queue.held().with(|view| match self.checkpoint.take() {
            None => Ok(Some((queue.freeze(view)?, 0))),
            Some((frozen, written)) => match view.keyspaces.all().get(written) {
                Some(tree) => frozen
                    .write(view, tree)
                    .map(|()| Some((frozen, written + 1))),
                None => queue.end_checkpoint(view, frozen, None).map(|()| None),
            },
        });
        self.checkpoint = left.expect("a disk that works");
        if self.is_hasty && self.position().0 > number {
            self.cut(number, 0);
        }
    }

    /// Ends the process, and loses so many bytes from the end of the journal, unless they are synced.
    pub fn crash_losing(&mut self, bytes: u64) {
        self.kill();
        let (number, end) = self.position();
        let (_, synced) = self.synced.max((number, 0));
        self.cut(number, end.saturating_sub(bytes).max(synced));
        self.open();
    }

    /// Ends the process, and loses everything.
    pub fn wipe(&mut self) {
        self.kill();
        let dir = &self.engine.dir;
        (fs::remove_dir_all(dir).and_then(|()| fs::create_dir(dir))).expect("a directory");
        self.synced = (0, 0);
        self.open();
    }

    fn position(&self) -> (u64, u64) {
        self.engine.queue.journal.lock().position()
    }

    fn cut(&self, number: u64, length: u64) {
        let file = File::options()
            .write(true)
            .open(journal(&self.engine.queue.dir, number));
        file.and_then(|file| file.set_len(length))
            .expect("a journal");
    }

    fn kill(&mut self) {
        self.checkpoint = None;
        self.engine.queue.fail();
        self.engine.close();
    }

    fn open(&mut self) {
        let DiskEngine {
            dir, memory, lock, ..
        } = &*self.engine;
        let opened = DiskEngine::open_locked(dir, *memory, lock.clone());
        self.engine = uncached(opened.expect("a readable disk"));
    }
}

/// With room for few rows, so that most reads reach the recent changes or the tables.
fn uncached(mut engine: DiskEngine) -> Arc<DiskEngine> {
    // An opening may begin a checkpoint, whose steps no seed decides.
    while engine.queue.is_checkpointing() {
        std::thread::yield_now();
    }
    engine.budget = RowBudget::new(4 * 1024);
    Arc::new(engine)
}
