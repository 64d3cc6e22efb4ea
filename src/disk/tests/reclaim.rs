//! The room of deleted and replaced data comes back.

use std::fs;
use std::time::Instant;

use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::*;
use crate::tables::{Garbage, TableMerge, Tables};
use crate::writes::queue::merging::READERS_WAIT_MAX;

const MB: u64 = 1_000_000;

/// Writes values that cannot be compressed, or deletes the keys.
fn write(engine: &DiskEngine, keys: impl Iterator<Item = u64>, bytes: Option<usize>) {
    for n in keys {
        let row = bytes.map(|bytes| {
            let mut value = vec![0; bytes];
            SmallRng::seed_from_u64(n).fill_bytes(&mut value);
            row_with(n + 1, value)
        });
        let written = batch(0, &[(&n.to_be_bytes(), row)], &[(1, n + 1)]);
        engine.commit(&written).unwrap();
    }
}

fn row_tables(engine: &DiskEngine) -> Arc<Tables> {
    let held = engine.queue.held();
    held.with(|view| Ok(view.keyspaces.rows.tables())).unwrap()
}

/// The bytes that the files under `path` take.
fn bytes_under(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .map(|entry| bytes_under(&entry.unwrap().path()))
            .sum(),
        Err(_) => std::os::unix::fs::MetadataExt::blocks(&fs::metadata(path).unwrap()) * 512,
    }
}

fn reclaim(engine: &DiskEngine, how: Reclaim) {
    engine.reclaim(how).unwrap();
    engine.queue.await_rest();
}

fn routine(engine: &DiskEngine, data_bytes: u64) {
    reclaim(engine, Reclaim::Routine { data_bytes });
}

/// The long values are few among the keys, a value that shrinks leaves no tombstone, and writes go on.
#[test]
fn the_room_of_long_values_comes_back_beside_small_writes() {
    for left in [None, Some(1)] {
        let dir = tempfile::tempdir().unwrap();
        let engine = open(dir.path()).unwrap();
        write(&engine, 0..50, Some(100_000));
        write(&engine, 50..1_000, Some(1));
        routine(&engine, 0);
        assert!(row_tables(&engine).bytes() > 5 * MB);
        write(&engine, 0..50, left);
        write(&engine, 1_000..1_001, Some(1));
        routine(&engine, 0);
        assert!(bytes_under(dir.path()) < MB, "{left:?}");
        assert_eq!(rows(&engine, 0).len(), 951 + 50 * left.iter().len());
    }
}

/// Less than a sixteenth of garbage once stayed for ever.
#[test]
fn a_small_share_comes_back_if_the_data_has_shrunk_or_an_operator_asks() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let is_within = |megabytes| bytes_under(dir.path()) < megabytes * MB + MB / 2;
    write(&engine, 0..400, Some(100_000));
    routine(&engine, 40 * MB);
    write(&engine, 0..20, None);
    routine(&engine, 38 * MB);
    assert!(is_within(38));
    write(&engine, 20..40, Some(1));
    routine(&engine, 36 * MB);
    assert!(is_within(36));
    for first in [40, 49] {
        write(&engine, first..first + 9, Some(100_000));
        engine.queue.checkpoint_now();
        routine(&engine, 36 * MB);
    }
    assert!(!is_within(37), "a few overwrites cause no rewrite of all");
    reclaim(&engine, Reclaim::All);
    assert!(is_within(36));
}

/// Every scan would step over the tombstones, although they take little room.
#[test]
fn short_keys_that_came_and_went_leave_no_tombstones() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    for bytes in [Some(1), None] {
        write(&engine, 0..3_000, bytes);
        engine.queue.checkpoint_now();
    }
    assert_eq!(row_tables(&engine).tombstones(), 3_000);
    routine(&engine, 0);
    assert_eq!(row_tables(&engine).entries(), 0);
}

/// A half-empty disk once refused writes, because the files of a finished merge counted as data.
#[test]
fn merged_tables_that_a_reader_keeps_count_as_available_space() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    write(&engine, 0..50, Some(100_000));
    engine.queue.checkpoint_now();
    let reader = row_tables(&engine);
    write(&engine, 0..20, None);
    let began = Instant::now();
    engine.reclaim(Reclaim::All).unwrap();
    eventually("the tables are not merged", || {
        row_tables(&engine).bytes() < 4 * MB
    });
    while began.elapsed() < READERS_WAIT_MAX {
        let space = engine.space().unwrap().unwrap();
        assert!(
            space.merging_bytes >= 3 * MB || began.elapsed() >= READERS_WAIT_MAX,
            "{space:?}"
        );
        std::thread::sleep(READERS_WAIT_MAX / 100);
    }
    engine.queue.await_rest();
    assert_eq!(
        engine.space().unwrap().unwrap().merging_bytes,
        0,
        "a backup keeps the space"
    );
    drop(reader);
    assert!(bytes_under(dir.path()) < 4 * MB);
}

/// Rewrites are what a disk gets that has no room for a merge of all tables.
#[test]
fn rewrites_of_single_tables_free_their_garbage_and_change_no_row() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let mut random = SmallRng::seed_from_u64(1);
    for _ in 0..20 {
        // Ranges that overlap and contain each other, of which some are deleted.
        let [first, count, step, kind] = [100, 60, 3, 3].map(|end| random.next_u64() % end);
        let keys = (first..=first + count).step_by(step as usize + 1);
        write(&engine, keys, (kind > 0).then_some(500 * kind as usize));
        engine.queue.checkpoint_now();
        let expected = rows(&engine, 0);
        let rewritten = engine.queue.held().with(|view| {
            let tree = &view.keyspaces.rows;
            let garbage = || Garbage::estimate(&tree.tables(), |_| false).unwrap();
            while let Some(rewrite) = TableMerge::rewrite(tree, &garbage()) {
                rewrite.run(tree)?;
            }
            Ok(tree.tables().bytes())
        });
        assert_eq!(rows(&engine, 0), expected);
        let live = expected
            .iter()
            .map(|(key, row)| netdb_store::row_bytes(key, row));
        assert!(rewritten.unwrap() < live.sum::<usize>() as u64 * 3 / 2 + 20_000);
    }
    let expected = rows(&engine, 0);
    assert_eq!(rows(&*engine.reopen().unwrap().engine, 0), expected);
}
