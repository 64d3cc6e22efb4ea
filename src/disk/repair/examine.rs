//! Finds damage in a directory without changing it.

use std::collections::BTreeMap;
use std::path::Path;

use netdb_core::placement::{Keyspace, PartitionId, SYSTEM};
use netdb_store::engine::{EngineError, Loaded, Piece, Reader, row_pieces};
use netdb_store::{LogStore, StoreError, Totals, verify};

use super::scratch_copy::ScratchCopy;
use crate::failure::guarded;
use crate::files::{
    DATABASE, check_format, check_synced, lock_to_read, read_keyspace, read_replicated, read_synced,
};
use crate::opening::check_gapless;

/// A progress callback. It gets the current activity, the number of finished partitions, and the
/// number of all partitions.
pub type OnProgress<'a> = &'a mut dyn FnMut(&str, u64, u64);

/// Iterates over all partitions, and reports the progress to `tell` before each.
pub(super) fn reported(
    keyspace: Keyspace,
    what: &'static str,
    tell: OnProgress<'_>,
) -> impl Iterator<Item = PartitionId> {
    let all = keyspace.partitions;
    keyspace
        .all_and_system()
        .inspect(move |id| tell(what, id.0.min(all).into(), all.into()))
}

/// The result of an examination.
#[derive(Clone, Debug)]
pub struct Examined {
    /// How the keys of the directory are placed.
    pub keyspace: Keyspace,
    /// The last batch in the database; zero if the database cannot be opened.
    pub batch: u64,
    /// The last batch that was certainly on disk; `None` if that is unknown.
    pub synced: Option<u64>,
    /// Whether the end of the journal is torn, as after a loss of power. No client has a
    /// confirmation of this part, and a node cuts it off.
    pub is_torn: bool,
    /// The damage to the directory as a whole.
    pub problem: Option<String>,
    /// Totals of all intact partitions.
    pub sums: DirectoryTotals,
    /// The damaged partitions, in ascending order.
    pub bad: Vec<Bad>,
    /// The damage to the log of decisions. Such damage does not affect any partition.
    pub bad_log: Option<String>,
    /// Intact partitions that still wait for a comparison with another replica.
    pub rebuilding: Vec<PartitionId>,
}

/// Totals of several partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DirectoryTotals {
    /// The number of partitions.
    pub partitions: u64,
    /// Keys with a value.
    pub keys: u64,
    /// The versions of these keys.
    pub versions: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
}

/// A damaged partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bad {
    /// The partition.
    pub partition: PartitionId,
    /// The damage.
    pub why: String,
}

impl Examined {
    /// Whether a node can serve the whole directory.
    pub fn is_whole(&self) -> bool {
        self.problem.is_none() && self.bad.is_empty() && self.bad_log.is_none()
    }

    /// The most important damage, as text.
    pub fn reason(&self) -> String {
        let bad = || {
            let bad = self.bad.first()?;
            Some(format!("partition {}: {}", bad.partition, bad.why))
        };
        let log = || Some(format!("log of decisions: {}", self.bad_log.as_ref()?));
        let problem = self.problem.clone();
        problem.or_else(bad).or_else(log).unwrap_or_default()
    }
}

/// Reads and checks everything in `dir`, and changes nothing there. Temporary files go to the
/// directory `scratch`, which is created and removed again. `keyspace` is used if `dir` does not
/// say how its keys are placed.
///
/// # Errors
/// A process has the directory, it has another format, or it cannot be read at all. Damaged content
/// is not an error.
pub fn examine(
    dir: &Path,
    scratch: &Path,
    keyspace: Option<Keyspace>,
    tell: OnProgress<'_>,
) -> Result<Examined, EngineError> {
    let _lock = lock_to_read(dir)?;
    Ok(look(dir, scratch, keyspace, tell)?.examined)
}

/// The result of an examination, and the database that was examined.
pub(super) struct ExaminedCopy {
    pub(super) examined: Examined,
    /// The database, if it can be opened.
    pub(super) scratch_copy: Option<ScratchCopy>,
    /// What the opening of each partition would read, if it can be read.
    pub(super) loaded: BTreeMap<PartitionId, Loaded>,
    /// The partitions that have never had another replica, as far as is known.
    pub(super) only_copies: Vec<PartitionId>,
}

/// As [`examine`], for callers that have locked the directory.
pub(super) fn look(
    dir: &Path,
    scratch: &Path,
    keyspace: Option<Keyspace>,
    tell: OnProgress<'_>,
) -> Result<ExaminedCopy, EngineError> {
    let mut problem = match check_format(dir) {
        Err(EngineError::Damaged(what)) => Some(what.to_owned()),
        checked => checked.map(|()| None)?,
    };
    let keyspace = read_keyspace(dir)?.or(keyspace);
    let unknown = || EngineError::UnknownKeyspace(dir.display().to_string());
    let keyspace = keyspace.ok_or_else(unknown)?;
    let synced = read_synced(dir)?;
    let path = dir.join(DATABASE);
    let opened = guarded(|| {
        if path.exists() {
            ScratchCopy::open(&path, scratch)
        } else {
            Err(EngineError::Damaged("there is no database"))
        }
    });
    let scratch_copy = match opened {
        Ok(scratch_copy) => Some(scratch_copy),
        Err(error) if error.is_damage() => {
            problem = Some(format!("it cannot be opened: {error}"));
            None
        }
        Err(error) => return Err(error),
    };
    let batch = scratch_copy.as_ref().map_or(0, ScratchCopy::batch);
    if problem.is_none() {
        let checked = check_synced(dir, batch, synced.unwrap_or(0));
        let checked = checked.and(check_gapless(
            scratch_copy.as_ref().is_some_and(ScratchCopy::has_gap),
        ));
        problem = checked.err().map(|error| error.to_string());
    }
    let looked = ExaminedCopy {
        examined: Examined {
            keyspace,
            batch,
            synced,
            is_torn: scratch_copy.as_ref().is_some_and(ScratchCopy::is_torn),
            problem,
            sums: DirectoryTotals::default(),
            bad: Vec::new(),
            bad_log: scratch_copy.as_ref().map_or(Ok(None), check_log)?,
            rebuilding: Vec::new(),
        },
        scratch_copy,
        loaded: BTreeMap::new(),
        only_copies: Vec::new(),
    };
    looked.with_partitions(dir, tell)
}

impl ExaminedCopy {
    fn with_partitions(mut self, dir: &Path, tell: OnProgress<'_>) -> Result<Self, EngineError> {
        let noted = read_replicated(dir)?.unwrap_or_default();
        for partition in reported(self.examined.keyspace, "checking", tell) {
            let checked = match &self.scratch_copy {
                Some(scratch_copy) => check(scratch_copy, partition, self.examined.keyspace)?,
                None => Err("the database cannot be opened".to_owned()),
            };
            let loaded = self
                .scratch_copy
                .as_ref()
                .and_then(|scratch_copy| guarded(|| scratch_copy.view().load(partition)).ok());
            let has_another = |loaded: &Loaded| !loaded.peers.is_empty() || loaded.rebuilding;
            // Every member owns the system partition, even if nothing was written there. So it has
            // another replica if any partition has one.
            let has_members =
                self.only_copies.len() < usize::from(self.examined.keyspace.partitions);
            let is_alone = !(noted.contains(&partition) || partition == SYSTEM && has_members);
            if is_alone && !loaded.as_ref().is_some_and(has_another) {
                self.only_copies.push(partition);
            }
            match checked {
                Ok(totals) => {
                    let sums = &mut self.examined.sums;
                    sums.partitions += u64::from(partition != SYSTEM);
                    sums.keys += totals.keys;
                    sums.versions += totals.dots_live;
                    sums.bytes += totals.bytes;
                    if loaded.as_ref().is_some_and(|loaded| loaded.rebuilding) {
                        self.examined.rebuilding.push(partition);
                    }
                }
                Err(why) => self.examined.bad.push(Bad { partition, why }),
            }
            self.loaded.extend(loaded.map(|loaded| (partition, loaded)));
        }
        Ok(self)
    }

    /// Whether `partition` is damaged.
    pub(super) fn is_bad(&self, partition: PartitionId) -> bool {
        let bad = &self.examined.bad;
        bad.binary_search_by_key(&partition, |bad| bad.partition)
            .is_ok()
    }
}

/// Reads all records of the log of decisions, and describes their damage if there is any.
///
/// # Errors
/// As [`check`].
fn check_log(scratch_copy: &ScratchCopy) -> Result<Option<String>, EngineError> {
    let mut pieces = row_pieces(scratch_copy.view(), LogStore::PLACE, Piece::SCAN);
    match guarded(|| pieces.try_for_each(|rows| rows.map(drop))) {
        Err(error) if error.is_format() => Err(error),
        read => Ok(read.err().map(|error| error.to_string())),
    }
}

/// Checks one partition. The inner error describes its damage.
///
/// # Errors
/// The partition has data in a format that this release does not read. That is no damage.
fn check(
    scratch_copy: &ScratchCopy,
    partition: PartitionId,
    keyspace: Keyspace,
) -> Result<Result<Totals, String>, EngineError> {
    let verified = guarded(|| Ok(verify(scratch_copy.view(), partition, keyspace)));
    Ok(match verified {
        Ok(Ok(totals)) => Ok(totals),
        Ok(Err(StoreError::Engine(error))) if error.is_format() => return Err(error),
        Ok(Err(error)) => Err(error.to_string()),
        Err(panic) => Err(panic.to_string()),
    })
}
