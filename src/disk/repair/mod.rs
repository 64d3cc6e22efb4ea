//! Repairs a damaged directory: intact data is kept, and the rest is set aside and comes back from
//! other replicas.
//!
//! A partition that passes every check is exactly as it was after its last batch that is there.
//! This may be an old state, which other replicas bring up to date like a restored backup, so it
//! may be kept. A partition that fails a check must never be served: its clock may cover lost rows,
//! which would spread as deletes. It begins again, empty and marked as *rebuilding*: until it was
//! fully compared with a complete replica, a missing key is not known to be absent. A database that
//! lacks confirmed writes may have lost some in any partition: all partitions are kept and marked.
//!
//! Data that no other replica has is given up only on request. What can be read of it is then
//! carried over (`salvage`).
//!
//! The log of decisions is never carried over, not even an intact one: it would say that decisions
//! are applied whose effects were set aside. The node gets a log from the others again.
//!
//! Nothing is deleted or changed in place. A new database is built in `rebuilding/`, synced and
//! checked. Its renaming to `rebuilt/` commits the repair. Then the old files move to
//! `quarantine/`, under the time of the repair, and the new files take their places. After a crash
//! during this, the next opening completes it. A crash before the renaming changes nothing.

pub(crate) mod examine;
pub(super) mod offline;
pub(super) mod quarantine;
pub(super) mod salvage;
mod scratch_copy;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::{Keyspace, PartitionId, SYSTEM};
use netdb_store::derived::{Index, IndexChange};
use netdb_store::engine::{
    Batch, Engine, EngineError, Loaded, Piece, Reader, Unfinished, index_pieces, row_pieces,
};
use netdb_store::place_of;
use netdb_store::{MemoryBudget, verify};

use super::DiskEngine;
use super::failure::guarded;
use super::files::{self, DirectoryLock, fsync_dir, lock};
use examine::{Examined, ExaminedCopy, OnProgress, look, reported};
use quarantine::{
    BUILDING, BUILT, QUARANTINE, SCRATCH_COPY, finish, free_name, remove, write_name,
};
use salvage::{Salvaged, salvage};
use scratch_copy::ScratchCopy;

/// The options of a repair.
#[derive(Clone, Copy, Debug)]
pub struct Repair {
    /// How keys are placed, if the directory does not say.
    pub keyspace: Option<Keyspace>,
    /// Whether to give up data that no other replica has, and to accept partitions that still wait
    /// for another replica as they are.
    pub accept_loss: bool,
    /// The time, in seconds since the Unix epoch. The folder of the old files is named after it.
    pub now_s: u64,
    /// 64 random bits, for the actor of salvaged writes (PROTOCOL R1).
    pub incarnation: u64,
}

/// The result of a repair.
#[derive(Clone, Debug)]
pub struct Repaired {
    /// The result of the examination.
    pub examined: Examined,
    /// What was done; `None` if everything was intact.
    pub set_aside: Option<SetAside>,
}

/// What was done to a damaged directory.
#[derive(Clone, Debug)]
pub struct SetAside {
    /// The folder of the old files.
    pub to: PathBuf,
    /// The partitions that will get their data from other replicas, or be compared with them.
    pub rebuilding: Vec<PartitionId>,
    /// The data that was carried over from partitions without another replica.
    pub salvaged: Vec<Salvaged>,
}

/// Opens `dir`. If it is damaged, repairs it first, unless that loses data that no other replica
/// has. No other process can take the directory in between.
///
/// # Errors
/// As [`DiskEngine::open`], [`DiskEngine::place_by`] and [`repair`].
pub fn open_or_repair(
    dir: &Path,
    memory: MemoryBudget,
    keyspace: Keyspace,
    how: &Repair,
) -> Result<(DiskEngine, Option<Repaired>), EngineError> {
    fs::create_dir_all(dir).map_err(files::io("cannot create data directory", dir))?;
    let lock = Arc::new(lock(dir)?);
    let open = || guarded(|| open_checked(dir, memory, keyspace, lock.clone()));
    let damage = match open() {
        Ok(engine) => return Ok((engine, None)),
        Err(error) if error.is_damage() => error,
        Err(error) => return Err(error),
    };
    let how = Repair {
        keyspace: Some(keyspace),
        ..*how
    };
    let repaired = repair_locked(dir, &how, &mut |_, _, _| {})?;
    if repaired.set_aside.is_none() {
        return Err(damage);
    }
    let engine = open()?;
    Ok((engine, Some(repaired)))
}

/// Opens the directory, and reads what the opening of each partition needs.
fn open_checked(
    dir: &Path,
    memory: MemoryBudget,
    keyspace: Keyspace,
    lock: Arc<DirectoryLock>,
) -> Result<DiskEngine, EngineError> {
    let engine = DiskEngine::open_locked(dir, memory, lock)?;
    engine.place_by(keyspace)?;
    for partition in keyspace.all_and_system() {
        let loaded = engine.reader().load(partition)?;
        if loaded.clock.hash() != loaded.summary.clock {
            return Err(EngineError::Damaged(
                "a clock that is not of the last batch",
            ));
        }
    }
    Ok(engine)
}

/// Checks everything in `dir`. If there is damage, sets the database aside and replaces it by a new
/// one with all intact data.
///
/// # Errors
/// A process has the directory, it has another format, [`EngineError::OnlyCopy`], or the disk
/// fails. The directory is then as before.
pub fn repair(dir: &Path, how: &Repair, tell: OnProgress<'_>) -> Result<Repaired, EngineError> {
    let _lock = lock(dir)?;
    repair_locked(dir, how, tell)
}

/// As [`repair`], for callers that have locked the directory.
fn repair_locked(dir: &Path, how: &Repair, tell: OnProgress<'_>) -> Result<Repaired, EngineError> {
    files::check_named_format(dir)?;
    finish(dir)?;
    let looked = look(dir, &dir.join(SCRATCH_COPY), how.keyspace, tell)?;
    let takes_as_is = how.accept_loss && !looked.examined.rebuilding.is_empty();
    if looked.examined.is_whole() && !takes_as_is {
        return Ok(Repaired {
            examined: looked.examined,
            set_aside: None,
        });
    }
    let suspect = looked.examined.problem.is_some();
    let at_risk = |id: &&PartitionId| suspect || looked.is_bad(**id);
    let lost: Vec<_> = looked.only_copies.iter().filter(at_risk).collect();
    if !lost.is_empty() && !how.accept_loss {
        return Err(EngineError::OnlyCopy {
            dir: dir.display().to_string(),
            reason: looked.examined.reason(),
            // The system partition is counted only if no other is lost, because the number of
            // partitions that operators know excludes it.
            partitions: lost.iter().filter(|id| ***id != SYSTEM).count().max(1),
        });
    }
    let set_aside = rebuild(dir, &looked, how, tell)?;
    Ok(Repaired {
        examined: looked.examined,
        set_aside: Some(set_aside),
    })
}

fn rebuild(
    dir: &Path,
    looked: &ExaminedCopy,
    how: &Repair,
    tell: OnProgress<'_>,
) -> Result<SetAside, EngineError> {
    let keyspace = looked.examined.keyspace;
    let building = dir.join(BUILDING);
    let cannot = || files::io("cannot make a new database in", &building);
    remove(&building).map_err(cannot())?;
    let name = free_name(&dir.join(QUARANTINE), how.now_s);
    let engine = DiskEngine::open(&building, MemoryBudget::new(0))?;
    engine.place_by(keyspace)?;
    let mut builder = Builder {
        looked,
        how,
        engine: &engine,
        done: SetAside {
            to: dir.join(QUARANTINE).join(&name),
            rebuilding: Vec::new(),
            salvaged: Vec::new(),
        },
    };
    for partition in reported(keyspace, "copying", tell) {
        builder.carry_over(partition)?;
    }
    let done = builder.done;
    engine.fsync()?;
    engine.settle()?;
    // The new database must be read completely and found intact before it replaces the old one.
    for partition in reported(keyspace, "checking the copy", tell) {
        if verify(engine.reader(), partition, keyspace).is_err() {
            return Err(EngineError::Damaged("the new database cannot be read back"));
        }
    }
    drop(engine);
    write_name(&building, &name)
        .and_then(|()| fs::rename(&building, dir.join(BUILT)))
        .and_then(|()| fsync_dir(dir))
        .map_err(cannot())?;
    finish(dir)?;
    Ok(done)
}

/// Fills the new database.
struct Builder<'a> {
    looked: &'a ExaminedCopy,
    how: &'a Repair,
    engine: &'a DiskEngine,
    done: SetAside,
}

impl Builder<'_> {
    fn carry_over(&mut self, partition: PartitionId) -> Result<(), EngineError> {
        let looked = self.looked;
        let loaded = looked.loaded.get(&partition).cloned().unwrap_or_default();
        let only_copy = looked.only_copies.binary_search(&partition).is_ok();
        let is_bad = looked.is_bad(partition);
        if is_bad && only_copy {
            let actor = ActorId {
                // No node has this identifier, so this actor never writes again.
                node: NodeId(0),
                incarnation: self.how.incarnation,
            };
            let keyspace = looked.examined.keyspace;
            let from = looked.scratch_copy.as_ref().map(ScratchCopy::view);
            let salvaged = salvage(from, partition, keyspace, actor, self.engine)?;
            self.done.salvaged.push(salvaged);
            return Ok(());
        }
        let is_behind = looked.examined.problem.is_some();
        let waited = loaded.rebuilding && !self.how.accept_loss;
        let waits = is_bad || (is_behind || waited) && !only_copy;
        if waits {
            self.done.rebuilding.push(partition);
        }
        if is_bad || loaded.unfinished == Some(Unfinished::Clearing) {
            self.engine.commit(&Batch {
                partition,
                peers: loaded.peers.into_iter().collect(),
                rebuilding: Some(true),
                ..Batch::default()
            })
        } else {
            self.copy(partition, loaded, waits)
        }
    }

    /// Copies an intact partition, in batches of limited size.
    fn copy(&self, id: PartitionId, loaded: Loaded, rebuilding: bool) -> Result<(), EngineError> {
        let Some(view) = self.looked.scratch_copy.as_ref().map(ScratchCopy::view) else {
            return Ok(());
        };
        // An unfinished operation has staged rows, which must be copied too.
        let aside = loaded.unfinished.map(|_| place_of(id));
        for partition in aside.into_iter().chain([id]) {
            for rows in row_pieces(view, partition, Piece::SCAN) {
                let rows = rows?.into_iter().map(|(key, row)| (key, Some(row)));
                self.engine.commit(&Batch {
                    partition,
                    rows: rows.collect(),
                    ..Batch::default()
                })?;
            }
        }
        for entries in index_pieces(view, id, Index::LAST, Piece::SCAN.rows) {
            let mut indexes = Vec::new();
            for (index, key) in entries? {
                let mut entry = IndexChange::of(index, key, true);
                if index == Index::Order {
                    entry.value = view.order_record(id, &entry.key)?;
                }
                indexes.push(entry);
            }
            self.engine.commit(&Batch {
                partition: id,
                indexes,
                ..Batch::default()
            })?;
        }
        self.engine.commit(&Batch {
            partition: id,
            entries: loaded.clock.entries().collect(),
            frozen: loaded.frozen.iter().map(|actor| (*actor, true)).collect(),
            peers: loaded.peers.into_iter().collect(),
            rebuilding: rebuilding.then_some(true),
            unfinished: loaded.unfinished,
            summary: loaded.summary,
            ..Batch::default()
        })
    }
}
