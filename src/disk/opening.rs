//! Opens the database and reads what every opening needs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::thread;

use fjall::config::{BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry};
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions, SeqNo, Slice};
use netdb_core::placement::PartitionId;
use netdb_store::MemoryBudget;
use netdb_store::engine::EngineError;

use super::files::{if_found, io};
use super::journal;
use super::journal::Mended;
use super::places::mark_of;
use super::records::{open_record, open_sums};
use super::view::{DatabaseView, Keyspaces};
use crate::failure::engine_error;
use crate::journal::items::DiskRecord;
use crate::journal::patches::ReplayedBlocks;
use crate::tables::{TableTree, table_error};

/// A row takes about this many times the bytes of its index entry, and so do their tables.
const ROW_TO_INDEX_BYTES: u64 = 4;

/// Bits of a filter per record: one read in a hundred then looks into a table in vain.
const FILTER_BITS: f32 = 10.0;

/// The places and records of the keyspace `marks`.
pub(super) type MarkRecords = Result<Vec<(Slice, Slice)>, EngineError>;

/// An open database.
pub(super) struct OpenDatabase {
    pub(super) mended: Option<Mended>,
    pub(super) view: DatabaseView,
    /// The number of the last batch.
    pub(super) batch: u64,
    pub(super) marks: MarkRecords,
    /// About how many bytes of the youngest journal are not in the tables.
    pub(super) buffered: u64,
    /// Where the batches of the youngest journal end.
    pub(super) journal_end: u64,
    pub(super) has_older_journal: bool,
}

/// Opens the database at `path`, or creates it. A damaged database may panic here: see `failure`.
pub(super) fn open_database(
    path: &Path,
    memory: MemoryBudget,
) -> Result<OpenDatabase, EngineError> {
    check_tables(path)?;
    let mut replayed = ReplayedBlocks::default();
    let youngest =
        journal::mend(path, &mut replayed).map_err(io("cannot mend the journal in", path))?;
    let database = Database::builder(path)
        .cache_size(memory.block_bytes())
        .max_cached_files(Some(memory.tables_open()))
        .worker_threads_unchecked(0)
        .open()
        .map_err(engine_error)?;
    let keyspace = |name, options: fn() -> KeyspaceCreateOptions| {
        database.keyspace(name, options).map_err(engine_error)
    };
    let usual = KeyspaceCreateOptions::default;
    let all = [
        keyspace("rows", usual)?,
        keyspace("indexes", index_tables)?,
        keyspace("clock", usual)?,
        keyspace("marks", usual)?,
        keyspace("sums", usual)?,
    ];
    let [_, indexes, _, marks, sums] = &all;
    let batch = last_batch(sums)?;
    let marks = marks.iter().map(|item| item.into_inner());
    let marks = marks.collect::<Result<_, _>>().map_err(engine_error);
    store_older_journals(&all)?;
    let trees = all.each_ref().map(|keyspace| {
        let part = if keyspace.id() == indexes.id() {
            ROW_TO_INDEX_BYTES
        } else {
            1
        };
        TableTree::of(keyspace, memory.table_bytes() / part)
    });
    let view = DatabaseView::new(database, Keyspaces::of(trees));
    let buffered = all.iter().map(|one| take_replayed(one, &view)).sum();
    let seqno = replayed.seqno();
    for ((keyspace, place), record) in replayed.into_records() {
        let (place, record) = (&*place, record.as_deref());
        let block = DiskRecord {
            keyspace,
            place,
            record,
        };
        view.changes.add(seqno, [block].into_iter());
    }
    Ok(OpenDatabase {
        mended: youngest.mended,
        view,
        batch,
        marks,
        buffered,
        journal_end: youngest.bytes,
        has_older_journal: youngest.has_older,
    })
}

/// Writes the tables of a checkpoint that was interrupted. The database has replayed its journal into
/// buffers that only the database can read. The next checkpoint removes that journal.
fn store_older_journals(keyspaces: &[Keyspace]) -> Result<(), EngineError> {
    thread::scope(|scope| {
        let replayed = keyspaces
            .iter()
            .filter(|one| one.sealed_memtable_count() > 0);
        let writers = Vec::from_iter(replayed.map(|keyspace| {
            let tree = &keyspace.tree;
            scope.spawn(move || tree.flush(&tree.get_flush_lock(), SeqNo::MAX))
        }));
        writers.into_iter().try_for_each(|writer| {
            let written = writer
                .join()
                .map_err(|_| EngineError::Damaged("a journal"))?;
            written.map(drop).map_err(table_error)
        })
    })
}

/// Moves the records that fjall has replayed from the youngest journal out of its memtable and into
/// the recent changes. Returns their bytes.
fn take_replayed(keyspace: &Keyspace, view: &DatabaseView) -> u64 {
    let buffer = keyspace.tree.active_memtable();
    // All states of a place are added, the oldest first, because a checkpoint needs to know whether
    // the first state wrote a record.
    for entry in buffer.iter().rev() {
        let record = DiskRecord {
            keyspace: keyspace.id(),
            place: &entry.key.user_key,
            record: (!entry.is_tombstone()).then_some(&*entry.value),
        };
        view.changes.add(entry.key.seqno, [record].into_iter());
    }
    keyspace.tree.clear_active_memtable();
    buffer.size()
}

/// The options for the tables of indexes. Indexes are mostly read in ranges, which Bloom filters do
/// not help, and every merge would rebuild the filters. So only level 0, where a read asks several
/// tables, has filters. Compression is off, because most entries begin with a hash.
fn index_tables() -> KeyspaceCreateOptions {
    let youngest = FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(FILTER_BITS));
    KeyspaceCreateOptions::default()
        .filter_policy(FilterPolicy::new([youngest, FilterPolicyEntry::None]))
        .data_block_compression_policy(CompressionPolicy::disabled())
}

/// Refuses tables without the file that lists the valid ones: the database would take them for
/// leftovers and remove them.
fn check_tables(path: &Path) -> Result<(), EngineError> {
    let keyspaces = path.join("keyspaces");
    let entries = if_found(fs::read_dir(&keyspaces)).map_err(io("cannot read", &keyspaces))?;
    for entry in entries.into_iter().flatten() {
        let path = entry.map_err(io("cannot read", &keyspaces))?.path();
        let tables = fs::read_dir(path.join("tables"));
        let has_tables = tables.is_ok_and(|mut tables| tables.next().is_some());
        if has_tables && !path.join("current").exists() {
            return Err(EngineError::Damaged("tables without their list"));
        }
    }
    Ok(())
}

/// The partitions that have had another replica, or wait for one.
pub(super) fn replicated(marks: Vec<(Slice, Slice)>) -> Result<BTreeSet<PartitionId>, EngineError> {
    let mut partitions = BTreeSet::new();
    for (place, record) in marks {
        open_record::<()>(&place, &record)?;
        if let (true, Some(number)) = (mark_of(&place)?.is_of_another(), place.first_chunk()) {
            partitions.insert(PartitionId(u16::from_be_bytes(*number)));
        }
    }
    Ok(partitions)
}

/// The number of the last batch: the highest number in the database.
fn last_batch(sums: &Keyspace) -> Result<u64, EngineError> {
    let mut last = 0;
    for item in sums.iter() {
        let (place, record) = item.into_inner().map_err(engine_error)?;
        last = last.max(open_sums(&place, &record)?.batch);
    }
    Ok(last)
}

#[cfg(test)]
mod tests {
    use netdb_store::engine::Engine;

    use crate::Fjall;
    use crate::tests::{batch, eventually, open, row, rows};

    use super::*;

    fn journal_of(dir: &Path) -> (u64, u64) {
        let path = dir.join("fjall");
        let (number, _) = journal::youngest(&path).unwrap().unwrap();
        (
            number,
            journal::mend(&path, &mut ReplayedBlocks::default())
                .unwrap()
                .bytes,
        )
    }

    fn write(engine: &Fjall, starts: u64) {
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
        let closed = journal::journal(&dir.path().join("fjall"), last - 1);
        eventually("a closed journal goes", || !closed.exists());
    }
}
