//! Opens the database and reads what every opening needs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use fjall::compaction::Leveled;
use fjall::config::{BloomConstructionPolicy, CompressionPolicy, FilterPolicy, FilterPolicyEntry};
use fjall::{Database, KeyspaceCreateOptions};
use netdb_core::placement::PartitionId;
use netdb_store::MemoryBudget;
use netdb_store::engine::EngineError;

use super::files::{if_found, io, room_of};
use super::places::mark_of;
use super::records::{open_record, open_sums};
use super::repair::journal;
use super::repair::journal::Mended;
use super::view::{DatabaseView, Keyspaces};
use crate::failure::engine_error;
use crate::patches::ReplayedBlocks;
use crate::writes::items::{DiskRecord, JournalItems};
use crate::writes::journal_file::JournalFile;

/// The longest journal, in bytes, that every opening reads again: this takes a millisecond. The
/// content of a longer journal is flushed to tables.
const REREAD_BYTES_MAX: u64 = 16 * 1024;

/// The least free disk space for this flush, in bytes. With less, every write makes it worse.
const ROOM_BYTES_MIN: u64 = 128 * 1024 * 1024;

/// The threads that write and merge tables. The first one never merges: it puts such a task back and
/// takes it again, without a pause, until another one is free. Rows and indexes can each keep one
/// busy for seconds, so a fourth must be there to take the task.
const WORKERS: usize = 4;

/// A row takes about this many times the bytes of its index entry, and so do their tables.
const ROW_TO_INDEX_BYTES: u64 = 4;

/// The flushed tables of a keyspace that are merged at once. Each merge ends with fsyncs for which
/// writers wait, so twice the database's default loads faster. More would slow down reads of ranges,
/// which look into every one of these tables.
const MERGED_AT_ONCE: u8 = 8;

/// Bits of a filter per record: one read in a hundred then looks into a table in vain.
const FILTER_BITS: f32 = 10.0;

/// What an opening does with the youngest journal.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Journal {
    /// Reads the journal and continues it.
    Keep,
    /// As `Keep`, but flushes the content of a long journal to tables.
    EndIfLong,
}

/// An open database.
pub(super) struct OpenDatabase {
    pub(super) mended: Option<Mended>,
    pub(super) view: DatabaseView,
    /// The number of the last batch.
    pub(super) batch: u64,
    /// How many bytes are in write buffers and are not being flushed yet.
    pub(super) buffered: u64,
    /// Where the batches of the youngest journal end.
    pub(super) journal_end: u64,
}

/// Opens the database at `path`, or creates it. A damaged database may panic here: see `failure`.
pub(super) fn open_database(
    path: &Path,
    memory: MemoryBudget,
    journal: Journal,
) -> Result<OpenDatabase, EngineError> {
    check_tables(path)?;
    let mut replayed = ReplayedBlocks::default();
    let youngest =
        journal::mend(path, &mut replayed).map_err(io("cannot mend the journal in", path))?;
    let (seqno, mut blocks) = (replayed.seqno(), JournalItems::default());
    for ((keyspace, place), record) in replayed.into_records() {
        blocks.put(DiskRecord {
            keyspace,
            place: &place,
            record: record.as_deref(),
        })?;
    }
    let ends_journal = journal == Journal::EndIfLong
        && (youngest.has_older && blocks.count() > 0
            || youngest.bytes > REREAD_BYTES_MAX && room_of(path)?.0 >= ROOM_BYTES_MIN);
    if ends_journal && blocks.count() > 0 {
        // The database removes all journals but the youngest, so their patches must be needless by then.
        JournalFile::continued(path, youngest.bytes)
            .and_then(|mut file| file.append(seqno + 1, &blocks).and_then(|()| file.flush()))
            .map_err(io("cannot write the journal in", path))?;
    }
    if ends_journal {
        journal::begin_next(path).map_err(io("cannot begin a journal in", path))?;
    }
    let database = Database::builder(path)
        .cache_size(memory.block_bytes())
        .max_cached_files(Some(memory.tables_open()))
        .worker_threads(WORKERS)
        .open()
        .map_err(engine_error)?;
    let keyspace = |name, options: KeyspaceCreateOptions| {
        database.keyspace(name, || options).map_err(engine_error)
    };
    let keyspaces = Keyspaces {
        rows: keyspace("rows", tables_of(memory.table_bytes()))?,
        indexes: keyspace("indexes", index_tables(memory))?,
        clock: keyspace("clock", tables_of(memory.table_bytes()))?,
        marks: keyspace("marks", KeyspaceCreateOptions::default())?,
        sums: keyspace("sums", tables_of(memory.table_bytes()))?,
    };
    let batch = last_batch(&keyspaces)?;
    let view = DatabaseView::new(database, keyspaces);
    if !ends_journal {
        view.changes.add(seqno, blocks.records());
    }
    Ok(OpenDatabase {
        mended: youngest.mended,
        // The content of a closed journal is being flushed already.
        buffered: if ends_journal {
            0
        } else {
            view.database.write_buffer_size()
        },
        journal_end: if ends_journal { 0 } else { youngest.bytes },
        view,
        batch,
    })
}

/// A keyspace with tables of this size. It keeps the options with which it was created.
fn tables_of(bytes: u64) -> KeyspaceCreateOptions {
    let merging = Leveled::default()
        .with_table_target_size(bytes)
        .with_l0_threshold(MERGED_AT_ONCE);
    KeyspaceCreateOptions::default().compaction_strategy(Arc::new(merging))
}

/// Indexes are mostly read in ranges, which filters do not help. So only the youngest tables, of
/// which a read has to ask several, get one: every merge would build it again. Nor does
/// compression pay, since most entries begin with a hash.
fn index_tables(memory: MemoryBudget) -> KeyspaceCreateOptions {
    let youngest = FilterPolicyEntry::Bloom(BloomConstructionPolicy::BitsPerKey(FILTER_BITS));
    tables_of(memory.table_bytes() / ROW_TO_INDEX_BYTES)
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
pub(super) fn replicated(keyspaces: &Keyspaces) -> Result<BTreeSet<PartitionId>, EngineError> {
    let mut partitions = BTreeSet::new();
    for item in keyspaces.marks.iter() {
        let (place, record) = item.into_inner().map_err(engine_error)?;
        open_record::<()>(&place, &record)?;
        if let (true, Some(number)) = (mark_of(&place)?.is_of_another(), place.first_chunk()) {
            partitions.insert(PartitionId(u16::from_be_bytes(*number)));
        }
    }
    Ok(partitions)
}

/// The number of the last batch: the highest number in the database.
fn last_batch(keyspaces: &Keyspaces) -> Result<u64, EngineError> {
    let mut last = 0;
    for item in keyspaces.sums.iter() {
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
        assert!(longest < REREAD_BYTES_MAX + 2 * first.1, "{longest}");
        let (last, _) = journal_of(dir.path());
        assert!(last > first.0, "no journal was begun");
        let engine = open(dir.path()).unwrap();
        assert_eq!(rows(&engine, 0).len(), 1);
        let closed = journal::journal(&dir.path().join("fjall"), last - 1);
        eventually("a closed journal goes", || !closed.exists());
    }
}
