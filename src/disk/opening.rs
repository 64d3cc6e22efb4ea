//! Opens the database and reads what every opening needs.

use std::collections::BTreeSet;
use std::path::Path;

use lsm_tree::Slice;
use netdb_core::placement::PartitionId;
use netdb_store::MemoryBudget;
use netdb_store::engine::EngineError;

use crate::files::io;
use crate::journal::items::DiskRecord;
use crate::journal::recovery::{Recovered, Recovery};
use crate::places::{mark_of, partition_of};
use crate::records::{open_record, open_sums};
use crate::replay::{Replay, Replayed};
use crate::tables::{folders_in, open_trees};
use crate::view::{DatabaseView, Keyspaces};

/// The places and records of the keyspace `marks`.
pub(super) type MarkRecords = Result<Vec<(Slice, Slice)>, EngineError>;

/// An open database.
pub(super) struct OpenDatabase {
    pub(super) view: DatabaseView,
    pub(super) journals: Recovered,
    pub(super) replayed: Replayed,
    /// The number of the last batch.
    pub(super) batch: u64,
    pub(super) marks: MarkRecords,
}

/// Opens the database at `path`, or creates it. A damaged database may panic here: see `failure`.
pub(super) fn open_database(
    path: &Path,
    memory: MemoryBudget,
) -> Result<OpenDatabase, EngineError> {
    let tables = path.join("keyspaces");
    let folders = folders_in(&tables)?;
    let view = DatabaseView::new(Keyspaces::of(open_trees(&tables, folders, memory)?));
    let mut replay = Replay::onto(&view);
    let add = |seqno, record: DiskRecord<'_>| replay.add(seqno, record);
    let journals = Recovery::new(path, &folders, add).run();
    let journals = journals.map_err(io("cannot replay the journals in", path))?;
    Ok(OpenDatabase {
        journals,
        replayed: replay.finish(),
        batch: last_batch(&view)?,
        marks: view.all_records(&view.keyspaces.marks),
        view,
    })
}

/// Refuses a database whose journals lack batches in their middle.
pub(super) fn check_gapless(has_gap: bool) -> Result<(), EngineError> {
    if has_gap {
        Err(EngineError::Damaged("a journal has lost batches"))
    } else {
        Ok(())
    }
}

/// The partitions that have had another replica, or wait for one.
pub(super) fn replicated(marks: Vec<(Slice, Slice)>) -> Result<BTreeSet<PartitionId>, EngineError> {
    let mut partitions = BTreeSet::new();
    for (place, record) in marks {
        open_record::<()>(&place, &record)?;
        if mark_of(&place)?.is_of_another() {
            partitions.extend(partition_of(&place));
        }
    }
    Ok(partitions)
}

/// The number of the last batch: the highest number in the database.
fn last_batch(view: &DatabaseView) -> Result<u64, EngineError> {
    let mut last = 0;
    for (place, record) in view.all_records(&view.keyspaces.sums)? {
        last = last.max(open_sums(&place, &record)?.batch);
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use netdb_store::engine::Engine;

    use crate::files::DATABASE;
    use crate::tests::{batch, bytes_used, eventually, open, row, rows};
    use crate::{DiskEngine, journal};

    use super::*;

    fn journal_of(dir: &Path) -> (u64, u64) {
        let journals = journal::journals(&dir.join(DATABASE));
        let (number, path) = journals.unwrap().pop_last().unwrap();
        (number, bytes_used(&path))
    }

    fn write(engine: &DiskEngine, starts: u64) {
        let written = batch(0, &[(b"key", Some(row(starts, 100)))], &[(starts, 1)]);
        engine.commit(&written).unwrap();
    }

    /// Openings read the journal of earlier starts again only until it is too long.
    #[test]
    fn openings_do_not_read_ever_more_again() {
        let dir = tempfile::tempdir().unwrap();
        let mut longest = 0;
        let first = {
            write(&open(dir.path()).unwrap(), 1);
            journal_of(dir.path())
        };
        for start in 2..200 {
            write(&open(dir.path()).unwrap(), start);
            longest = longest.max(journal_of(dir.path()).1);
        }
        assert!(longest < 16 * 1024 + 2 * first.1, "{longest}");
        let (last, _) = journal_of(dir.path());
        assert!(last > first.0, "no journal was begun");
        let engine = open(dir.path()).unwrap();
        assert_eq!(rows(&engine, 0).len(), 1);
        let closed = journal::journal(&dir.path().join(DATABASE), last - 1);
        eventually("a closed journal goes", || !closed.exists());
    }
}
