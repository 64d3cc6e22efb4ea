//! The queue, the journal and checkpoints.

use std::assert_matches;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use bytes::Bytes;
use lsm_tree::{InternalValue, ValueType};
use netdb_core::placement::PartitionId;
use netdb_store::MemoryBudget;
use netdb_store::engine::{Engine, Piece};

use super::*;
use crate::DiskEngine;
use crate::journal::items::DiskRecord;
use crate::journal::recovery::last_nonzero;
use crate::journal::{journal, journals, next_journal};
use crate::tables::{Garbage, TableMerge, TableTree, Tables};
use crate::tests::{batch, by_index, eventually, names, open, row, rows};
use crate::view::Keyspaces;

impl WriteQueue {
    fn while_held_back<T>(&self, work: impl FnOnce() -> T) -> T {
        let number = self.number();
        self.state.lock().last_of_journal = Some(number);
        let done = work();
        self.state.lock().last_of_journal = None;
        self.progress.notify_all();
        done
    }

    /// Waits until no checkpoint and no merge runs.
    pub(crate) fn await_rest(&self) {
        let is_resting = || {
            let _state = self.state.lock();
            !self.is_checkpointing() && !self.merges.has_threads()
        };
        eventually("tables are still written", is_resting);
        self.look_failed().unwrap();
    }

    /// Makes a checkpoint, and waits for its end and that of its merges.
    pub(crate) fn checkpoint_now(self: &Arc<Self>) {
        self.checkpoint_and_merge(None);
        self.await_rest();
    }

    /// Stores any bytes as a record in the tables, while nothing else is written.
    pub(crate) fn plant(
        self: &Arc<Self>,
        of: fn(&Keyspaces) -> &TableTree,
        place: &[u8],
        record: &[u8],
    ) {
        let (_, seqno) = self.journal.lock().numbers();
        // The second checkpoint makes the sequence number free for the record.
        (0..2).for_each(|_| self.checkpoint_now());
        let record = InternalValue::from_components(place, record, seqno + 1, ValueType::Value);
        let planted = self.held.with(|view| {
            let tree = of(&view.keyspaces);
            let one = DiskRecord {
                keyspace: tree.id(),
                place,
                record: Some(&[]),
            };
            view.gaps.follow([one].into_iter());
            tree.add([Ok(record)].into_iter())
        });
        planted.unwrap();
    }
}

fn put(engine: &DiskEngine, key: &[u8], n: u64) -> Result<(), EngineError> {
    engine.commit(&batch(0, &[(key, Some(row(n, 1)))], &[(1, n)]))
}

fn remove(engine: &DiskEngine, key: &[u8]) {
    engine.commit(&batch(0, &[(key, None)], &[])).unwrap();
}

fn row_tables(engine: &DiskEngine) -> Arc<Tables> {
    let held = &engine.queue.held;
    held.with(|view| Ok(view.keyspaces.rows.tables())).unwrap()
}

fn merge_rows(engine: &DiskEngine) {
    let merge = TableMerge::whole(&row_tables(engine), &Garbage::default());
    let held = &engine.queue.held;
    held.with(|view| merge.run(&view.keyspaces.rows)).unwrap();
}

fn journals_in(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = journals(&dir.join("fjall")).unwrap().into_values();
    let read = |path: PathBuf| (path.clone(), fs::read(path).unwrap());
    paths.map(read).collect()
}

#[test]
fn the_tables_get_each_row_once_and_none_that_came_and_went() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    put(&engine, b"old", 1).unwrap();
    engine.queue.checkpoint_now();
    for n in 2..100 {
        for key in [&b"hot"[..], b"old", &[b'j', n as u8]] {
            put(&engine, key, n).unwrap();
        }
        remove(&engine, &[b'j', n as u8]);
    }
    remove(&engine, b"old");
    engine.queue.checkpoint_now();
    let stored = row_tables(&engine);
    // The first state of `old`, its tombstone, and the last state of `hot`.
    assert_eq!(stored.entries(), 3);
    assert_eq!(stored.tombstones(), 1);
    assert_eq!(journals_in(dir.path()).len(), 1);
    drop((stored, engine));
    let found = Vec::from_iter(rows(&open(dir.path()).unwrap(), 0));
    assert_eq!(found, [(Bytes::from("hot"), row(99, 1))]);
}

/// The process ends before the journal of a checkpoint is removed, and after the next has a batch.
#[test]
fn a_journal_that_outlives_its_checkpoint_undoes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    for (n, key) in (1..).zip([b"a", b"b", b"c", b"d"]) {
        put(&engine, key, n).unwrap();
    }
    remove(&engine, b"d");
    // A second name keeps the file when the checkpoint removes it.
    let (first, kept) = (journal(&engine.queue.dir, 0), dir.path().join("kept"));
    fs::hard_link(&first, &kept).unwrap();
    engine.queue.checkpoint_now();
    put(&engine, b"a", 5).unwrap();
    remove(&engine, b"b");
    let expected = rows(&engine, 0);
    assert_eq!(expected.len(), 2);
    drop(engine);
    fs::rename(kept, first).unwrap();
    for _ in 0..2 {
        let engine = open(dir.path()).unwrap();
        assert_eq!(rows(&engine, 0), expected);
        engine.queue.checkpoint_now();
        merge_rows(&engine);
        assert_eq!(rows(&engine, 0), expected);
    }
}

/// The process ends during a checkpoint, and the disk then loses the end of the full journal. The last
/// batch is there, so `SYNCED` cannot show the loss.
#[test]
fn a_journal_that_lost_batches_before_the_next_one_is_damage() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    put(&engine, b"a", 1).unwrap();
    let (_, end) = engine.queue.journal.lock().position();
    put(&engine, b"b", 2).unwrap();
    let queue = &engine.queue;
    queue.held.with(|view| queue.freeze(view)).unwrap();
    put(&engine, b"c", 3).unwrap();
    let full = File::options().write(true).open(journal(&queue.dir, 0));
    drop(engine);
    full.unwrap().set_len(end).unwrap();
    assert!(open(dir.path()).is_err_and(|error| error.is_damage()));
    let (scratch, keyspace) = (dir.path().join("scratch"), Some(Default::default()));
    let examined = crate::examine(dir.path(), &scratch, keyspace, &mut |_, _, _| {});
    assert!(examined.unwrap().reason().contains("has lost batches"));
}

#[test]
fn a_snapshot_outlasts_checkpoints_and_merges() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    put(&engine, b"stored", 1).unwrap();
    engine.queue.checkpoint_now();
    put(&engine, b"recent", 2).unwrap();
    let (snapshot, then) = (engine.snapshot(PartitionId(0)).unwrap(), rows(&engine, 0));
    for n in 3..6 {
        put(&engine, b"recent", n).unwrap();
        put(&engine, b"later", n).unwrap();
        remove(&engine, b"stored");
        engine.queue.checkpoint_now();
        merge_rows(&engine);
        let kept = snapshot.rows(PartitionId(0), None, Piece::SCAN).unwrap();
        assert_eq!(kept, Vec::from_iter(then.clone()));
    }
}

/// The process ends, or the power fails, while a checkpoint waits for the fsync of the full journal.
#[test]
fn the_next_journal_counts_only_after_the_whole_journal_before_it() {
    for (lost_bytes, kept) in [(0, 3), (1, 2), (60, 1)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        put(&engine, b"a", 1).unwrap();
        put(&engine, b"b", 2).unwrap();
        let queue = &engine.queue;
        queue.held.with(|view| queue.freeze(view)).unwrap();
        put(&engine, b"c", 3).unwrap();
        let folder = queue.dir.clone();
        drop(engine);
        fs::rename(journal(&folder, 1), next_journal(&folder, 1)).unwrap();
        let full = File::options()
            .read(true)
            .write(true)
            .open(journal(&folder, 0))
            .unwrap();
        let end = last_nonzero(&full, 0).unwrap().unwrap();
        full.set_len(end - lost_bytes).unwrap();
        for _ in 0..2 {
            assert_eq!(rows(&open(dir.path()).unwrap(), 0).len(), kept);
            assert!(!next_journal(&folder, 1).exists());
        }
    }
}

/// Writers, syncs and checkpoints run side by side.
#[test]
fn journals_stay_short_and_every_batch_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let engine = DiskEngine::open(dir.path(), MemoryBudget::new(0)).unwrap();
    let length = engine.queue.buffer_bytes as usize / 50;
    let write = |partition: u16| {
        for n in 1..=200 {
            let rows = [(&[n as u8 % 16][..], Some(row(n, length)))];
            engine.commit(&batch(partition, &rows, &[(1, n)])).unwrap();
            assert_eq!(self::rows(&engine, partition)[rows[0].0], row(n, length));
            if n % 20 == 0 {
                engine.fsync().unwrap();
                assert!(journals(&engine.queue.dir).unwrap().len() <= 2);
            }
        }
    };
    thread::scope(|scope| (0..3).for_each(|id| drop(scope.spawn(move || write(id)))));
    assert!(engine.queue.journal.lock().position().0 > 3);
    let expected = [0, 1, 2].map(|id| rows(&engine, id));
    let again = engine.reopen().unwrap();
    assert_eq!(again.lost, 0);
    assert!([0, 1, 2].map(|id| rows(&*again.engine, id)) == expected);
}

#[test]
fn a_sync_forces_the_journal_that_is_the_youngest_by_then() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    for n in 1..=3 {
        put(&engine, b"key", n).unwrap();
        let (_, youngest) = journals(&engine.queue.dir).unwrap().pop_last().unwrap();
        let forced = engine.queue.forced.lock().metadata().unwrap();
        assert_eq!(forced.ino(), fs::metadata(youngest).unwrap().ino());
        engine.queue.checkpoint_now();
    }
}

/// Later writes must be refused, and a second fsync that succeeds must not be trusted.
#[test]
fn nothing_is_kept_after_an_fsync_that_failed() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    put(&engine, b"synced", 1).unwrap();
    engine.fsync().unwrap();
    put(&engine, b"unsynced", 2).unwrap();
    // An fsync of this device fails.
    let broken = Arc::new(File::open("/dev/null").unwrap());
    let working = std::mem::replace(&mut *engine.queue.forced.lock(), broken);
    let synced = fs::read(dir.path().join("SYNCED")).unwrap();
    let error = engine.fsync().unwrap_err().to_string();
    assert!(error.contains(&dir.path().display().to_string()), "{error}");
    *engine.queue.forced.lock() = working;
    for failed in [engine.fsync(), put(&engine, b"later", 3), engine.check()] {
        assert!(failed.is_err());
    }
    assert_eq!(fs::read(dir.path().join("SYNCED")).unwrap(), synced);
    let again = engine.reopen().unwrap();
    assert_eq!((again.lost, rows(&*again.engine, 0).len()), (0, 2));
    again.engine.fsync().unwrap();
    let later = batch(0, &[(b"later", Some(row(1, 1)))], &[(1, 1)]);
    again.engine.commit(&later).unwrap();
}

/// Reads find queued records in their order, and snapshots keep them.
#[test]
fn what_is_in_the_queue_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let put = |key: &[u8], n| put(&engine, key, n);
    put(b"a", 1).unwrap();
    put(b"c", 2).unwrap();
    assert!(!engine.is_behind());
    let snapshot = engine.queue.while_held_back(|| {
        put(b"b", 3).unwrap();
        put(b"c", 4).unwrap();
        engine.commit(&batch(0, &[(b"a", None)], &[])).unwrap();
        assert!(engine.is_behind());
        let snapshot = engine.snapshot(PartitionId(0)).unwrap();
        put(b"b", 5).unwrap();
        assert_eq!(
            rows(&engine, 0).into_iter().collect::<Vec<_>>(),
            [("b", row(5, 1)), ("c", row(4, 1))].map(|(key, row)| (Bytes::from(key), row))
        );
        snapshot
    });
    engine.fsync().unwrap();
    assert!(!engine.is_behind());
    assert_eq!(snapshot.row(PartitionId(0), b"a").unwrap(), None);
    let kept = snapshot.row(PartitionId(0), b"b").unwrap();
    assert_eq!(kept, Some(row(3, 1)));
    drop((snapshot, engine));
    assert_eq!(rows(&open(dir.path()).unwrap(), 0).len(), 2);

    for check in [names, by_index] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        engine.queue.while_held_back(|| check(&engine));
    }
}

/// A disk that makes no progress is reported, and no writer waits for ever. After a failure,
/// batches that had not reached the database count as lost.
/// The end of a burst once counted towards the next check for garbage, which then freed nothing.
#[test]
fn a_batch_counts_as_written_while_it_is_in_the_queue() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let queue = &engine.queue;
    let at_commit = queue.while_held_back(|| {
        put(&engine, b"key", 1).unwrap();
        queue.written_bytes()
    });
    queue.written_until(queue.number()).unwrap();
    assert_eq!(queue.written_bytes(), at_commit);
}

#[test]
fn a_full_queue_holds_nobody_for_ever() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let large = |n| batch(0, &[(b"k", Some(row(n, 1024 * 1024)))], &[(1, n)]);
    let full = 2 * engine.queue.buffer_bytes / (1024 * 1024);
    engine.queue.while_held_back(|| {
        assert!(!engine.space().unwrap().unwrap().is_clogged);
        for n in 1..=full {
            engine.commit(&large(n)).unwrap();
        }
        assert!(engine.space().unwrap().unwrap().is_clogged);
        engine.queue.fail();
        let failed = engine.commit(&large(full + 1)).unwrap_err();
        assert_matches!(failed, EngineError::Database(_));
    });
    assert_eq!(engine.reopen().unwrap().lost, full);
}

#[test]
fn staged_batches_reach_the_system_with_whatever_comes_next() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let ways: [fn(&DiskEngine); 4] = [
        |engine| engine.flush().unwrap(),
        |engine| engine.fsync().unwrap(),
        |engine| remove(engine, b"other"),
        |engine| engine.queue.close(),
    ];
    for (n, way) in (1..).zip(ways) {
        let key = format!("staged {n}").into_bytes();
        let is_written = || memchr::memmem::find(&journals_in(dir.path())[0].1, &key).is_some();
        let mut staged = batch(0, &[(&key, Some(row(n, 1)))], &[(1, n)]);
        staged.is_staged = true;
        engine.commit(&staged).unwrap();
        assert!(rows(&engine, 0).contains_key(&key[..]) && !is_written());
        way(&engine);
        assert!(is_written(), "way {n}");
    }
}
