//! The engine on disk: one database per node, made of journals and of the tables of `lsm-tree`.
//!
//! The key of a record in the database is called its *place*. The keyspaces are:
//! - `rows`: partition and key to row, in the order of keys. After all rows come the `pieces` of
//!   long values.
//! - `indexes`: partition, index and key.
//! - `clock`: partition and actor to clock entry, and partition to the packed entries.
//! - `marks`: partition and frozen actor, known replica, or "rebuilding".
//! - `sums`: partition to its summary and the number of its last batch.
//!
//! Each [`Batch`] lies within one frame of the `journal`, so it is atomic (PROTOCOL R13). Each record
//! begins with a version. In the tables it ends with a checksum over its place and content. A wrong
//! checksum is an error (R26), and so is a record in the place of another.
//!
//! Six files are beside the database: `FORMAT` (refused if unknown), `LOCK` (held while open, with
//! the process id), `SYNCED` (the number of the last synced batch), `KEYSPACE` (how keys are
//! placed), `REPLICAS` (the partitions that have had another replica) and `ROSTER` (the note of the
//! node, [`Engine::put_metadata`]). Damage in the youngest journal looks like a loss of power, and
//! what follows it is cut off. So a database that is behind `SYNCED` has lost confirmed writes, and
//! is not opened. After a loss of power `SYNCED` may be older than the last sync: see `synced`.
//! `repair` handles damage. It needs `KEYSPACE` and `REPLICAS` if the database cannot be read, and
//! leaves `ROSTER` as it is.
//!
//! `queue` appends batches to the journal and moves them to the tables in checkpoints. `tables`
//! reads and merges the tables. `replay` restores what the tables lack at an opening, `scratch_copy`
//! opens a database without changing it, `examine` finds damage, `offline` reads a directory before
//! it is opened, and `reopen` closes a failed database and opens it again.

mod failure;
mod files;
mod gaps;
mod journal;
mod leftovers;
mod opening;
mod pieces;
mod places;
mod reader;
mod records;
mod reopen;
mod repair;
mod replay;
mod slow_reads;
mod tables;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod too_new_tests;
mod twins;
mod view;
mod walk;
mod writes;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;

pub use self::failure::{is_out_of_descriptors, is_shortage};
use self::files::{
    DATABASE, DirectoryLock, check_named_format, check_synced, io, lock, raise_format,
    read_keyspace, read_note, read_replicated, write_keyspace, write_note, write_replicated,
};
pub use self::journal::recovery::Mended;
use self::leftovers::LastLook;
use self::opening::{check_gapless, open_database, replicated};
use self::reader::OpenView;
pub use self::repair::examine::{Bad, DirectoryTotals, Examined, examine};
pub use self::repair::offline::{Overview, is_store, other_replicas, overview, process_of};
pub use self::repair::quarantine::quarantine_of;
pub use self::repair::salvage::Salvaged;
pub use self::repair::{Repair, Repaired, SetAside, open_or_repair, repair};
#[cfg(any(test, feature = "testing"))]
pub use self::writes::queue::crashing::CrashingDisk;
use netdb_core::placement::{Keyspace as Keys, PartitionId};
use netdb_store::budget::{MemoryBudget, RowBudget};
use netdb_store::engine::{
    Batch, Engine, EngineError, Reader, Reclaim, Reopened, Space, check_note,
};

use self::view::DatabaseView;
use self::writes::batch::BatchBuilder;
use self::writes::queue::WriteQueue;
use self::writes::synced::Synced;

/// Keeps partitions in a directory.
pub struct DiskEngine {
    dir: PathBuf,
    memory: MemoryBudget,
    mended: Option<Mended>,
    queue: Arc<WriteQueue>,
    /// Snapshots that readers may still hold. [`Engine::reopen`] closes them.
    snapshots: Mutex<Vec<Weak<OpenView>>>,
    budget: RowBudget,
    /// Held during a sync: one runs at a time.
    synced: Mutex<Synced>,
    replicated: Mutex<Replicated>,
    last_look: Mutex<LastLook>,
    /// Held while a note is written.
    noting: Mutex<()>,
    /// Held until the process ends, or this opening and all later ones are dropped.
    lock: Arc<DirectoryLock>,
}

/// The partitions that have had another replica.
struct Replicated {
    partitions: BTreeSet<PartitionId>,
    /// Whether `REPLICAS` has the same partitions.
    is_noted: bool,
}

impl Replicated {
    /// Checks again whether `partition` has had another replica, after a batch that may have
    /// changed this. The batch is stored already; if the check fails, the next opening repeats it.
    fn look(&mut self, view: &DatabaseView, partition: PartitionId) {
        let has_changed = match view.has_another(partition) {
            Ok(true) => self.partitions.insert(partition),
            Ok(false) => self.partitions.remove(&partition),
            Err(_) => false,
        };
        self.is_noted &= !has_changed;
    }
}

impl DiskEngine {
    /// Opens the directory, or creates it. `memory` limits the memory for its data.
    ///
    /// Refused if another process has the directory, if it has another format, or if synced writes
    /// are missing.
    pub fn open(dir: &Path, memory: MemoryBudget) -> Result<Self, EngineError> {
        fs::create_dir_all(dir).map_err(io("cannot create data directory", dir))?;
        Self::open_locked(dir, memory, Arc::new(lock(dir)?))
    }

    /// Opens the directory that `lock` has locked. First completes an interrupted repair.
    fn open_locked(
        dir: &Path,
        memory: MemoryBudget,
        lock: Arc<DirectoryLock>,
    ) -> Result<Self, EngineError> {
        check_named_format(dir)?;
        repair::quarantine::finish(dir)?;
        raise_format(dir)?;
        let path = dir.join(DATABASE);
        let mut opened = open_database(&path, memory)?;
        opened.view.dir = Some(dir.into());
        let (synced, confirmed) = Synced::open(dir)?;
        check_synced(dir, opened.batch, confirmed)?;
        check_gapless(opened.journals.has_gap)?;
        let partitions = replicated(std::mem::replace(&mut opened.marks, Ok(Vec::new()))?)?;
        let noted = read_replicated(dir)?;
        Ok(Self {
            dir: dir.to_owned(),
            memory,
            mended: opened.journals.mended.take(),
            replicated: Mutex::new(Replicated {
                is_noted: noted.as_ref() == Some(&partitions),
                partitions,
            }),
            queue: WriteQueue::start(path, opened, memory)?,
            snapshots: Mutex::default(),
            budget: RowBudget::new(memory.row_bytes()),
            synced: Mutex::new(synced),
            last_look: Mutex::default(),
            noting: Mutex::default(),
            lock,
        })
    }

    /// The journal that was cut at this opening, if any.
    pub fn mended(&self) -> Option<&Mended> {
        self.mended.as_ref()
    }

    /// Stores how keys are placed. Refuses settings that differ from the stored ones. Only the key
    /// placement may change, and only while no key was ever written.
    pub fn place_by(&self, keyspace: Keys) -> Result<(), EngineError> {
        match read_keyspace(&self.dir)? {
            Some(found) if found == keyspace => Ok(()),
            Some(found) if !self.may_change(found, keyspace)? => Err(EngineError::Keyspace {
                dir: self.dir.display().to_string(),
                found,
                asked: keyspace,
            }),
            _ => write_keyspace(&self.dir, keyspace),
        }
    }

    fn may_change(&self, found: Keys, asked: Keys) -> Result<bool, EngineError> {
        for partition in found.all() {
            if !self.reader().load(partition)?.clock.is_empty() {
                return Ok(false);
            }
        }
        Ok(found.placed_by(asked.key_placement) == asked)
    }

    /// Updates the files beside the database after a sync.
    fn note_synced(&self, synced: &mut Synced, number: u64) -> Result<(), EngineError> {
        synced.note(number)?;
        let mut replicated = self.replicated.lock();
        if !replicated.is_noted {
            write_replicated(&self.dir, &replicated.partitions)?;
            replicated.is_noted = true;
        }
        Ok(())
    }

    /// Commits batches together under the next number.
    fn write(&self, view: &DatabaseView, batches: &[Batch]) -> Result<(), EngineError> {
        self.queue.look_failed()?;
        let is_staged = batches.iter().all(|batch| batch.is_staged);
        if !batches.is_empty() {
            let builder = BatchBuilder::of(view, batches)?;
            self.queue.commit(view, builder, is_staged)?;
        }
        for batch in batches {
            if batch.clear
                || batch.clear_clock
                || batch.rebuilding.is_some()
                || !batch.peers.is_empty()
            {
                self.replicated.lock().look(view, batch.partition);
            }
        }
        Ok(())
    }
}

impl Engine for DiskEngine {
    fn reader(&self) -> &dyn Reader {
        self.queue.held()
    }

    fn commit(&self, batch: &Batch) -> Result<(), EngineError> {
        self.commit_all(std::slice::from_ref(batch))
    }

    fn commit_all(&self, batches: &[Batch]) -> Result<(), EngineError> {
        self.explained(self.queue.held().with(|view| self.write(view, batches)))
    }

    fn flush(&self) -> Result<(), EngineError> {
        self.explained(self.queue.flush())
    }

    fn fsync(&self) -> Result<(), EngineError> {
        let mut synced = self.synced.lock();
        let number = self.queue.number();
        let kept = self.queue.written_until(number);
        let kept = kept.and_then(|()| self.queue.held().with(|_| self.queue.force()));
        self.explained(kept.and_then(|()| self.note_synced(&mut synced, number)))
    }

    fn is_behind(&self) -> bool {
        self.queue.is_behind()
    }

    fn is_busy(&self) -> bool {
        self.queue.is_busy()
    }

    fn reads_slowly(&self) -> bool {
        self.queue.held().reads_slowly()
    }

    fn is_crowded(&self) -> bool {
        self.queue.is_crowded()
    }

    fn last_fsync(&self) -> Duration {
        self.queue.last_sync()
    }

    fn reclaim(&self, how: Reclaim) -> Result<(), EngineError> {
        let held = self.queue.held();
        self.explained(held.with(|view| self.free_leftovers(view, how)))
    }

    fn settle(&self) -> Result<(), EngineError> {
        let synced = self.synced.lock();
        let settled = self.queue.held().with(|_| {
            self.queue.look_failed()?;
            self.queue.timing_sync(|| synced.settle())
        });
        self.explained(settled)
    }

    fn row_budget(&self) -> &RowBudget {
        &self.budget
    }

    fn snapshot(&self, partition: PartitionId) -> Result<Arc<dyn Reader>, EngineError> {
        self.queue.held().with(|view| {
            let snapshot = Arc::new(OpenView::new(view.snapshot(partition)));
            let mut snapshots = self.snapshots.lock();
            snapshots.retain(|snapshot| snapshot.strong_count() > 0);
            snapshots.push(Arc::downgrade(&snapshot));
            let snapshot: Arc<dyn Reader> = snapshot;
            Ok(snapshot)
        })
    }

    fn space(&self) -> Result<Option<Space>, EngineError> {
        let of_open = self.queue.held().with(|view| self.queue.space(Some(view)));
        let space = of_open.or_else(|_| self.queue.space(None))?;
        Ok((space.total_bytes > 0).then_some(space))
    }

    fn metadata(&self) -> Result<Option<Bytes>, EngineError> {
        self.queue.held().with(|_| read_note(&self.dir))
    }

    fn put_metadata(&self, note: &[u8]) -> Result<(), EngineError> {
        check_note(note)?;
        let _one = self.noting.lock();
        self.queue.held().with(|_| write_note(&self.dir, note))
    }

    fn check(&self) -> Result<(), EngineError> {
        self.explained(self.queue.held().with(|_| self.queue.look_failed()))
    }

    fn reopen(&self) -> Result<Reopened, EngineError> {
        self.open_again()
    }
}

impl Drop for DiskEngine {
    fn drop(&mut self) {
        self.queue.close();
    }
}
