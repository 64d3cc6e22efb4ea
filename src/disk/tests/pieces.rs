//! Long values, which are stored in pieces.

use netdb_core::clock::Dot;
use netdb_core::object::{CollectionKind, LONG_ITEM_BYTES};

use super::*;
use crate::pieces::APART_BYTES_MIN;
use crate::places::{end_of, piece_place, pieces_prefix, row_place};

const PARTITION: PartitionId = PartitionId(0);

fn name() -> Vec<u8> {
    [&CollectionKind::List.collection(b"jobs")[..], b"first"].concat()
}

/// A row with one version for each dot and length. No two pieces of a value are equal.
fn item(versions: &[(u64, usize)]) -> Row {
    let of = |&(n, length): &(u64, usize)| {
        let value = (0..length).map(|at| ((at + n as usize) % 251) as u8);
        let dot = Dot { actor: actor(1), n };
        let row = row_with(n, value.collect());
        (dot, row.versions.get(dot).unwrap().clone())
    };
    Row {
        versions: versions.iter().map(of).collect(),
        ..Row::default()
    }
}

/// Returns how many bytes the write has added to the journal.
fn write(engine: &DiskEngine, row: Option<Row>) -> u64 {
    let before = engine.queue.written_bytes();
    engine.commit(&batch(0, &[(&name(), row)], &[])).unwrap();
    engine.fsync().unwrap();
    engine.queue.written_bytes() - before
}

fn count_records(engine: &DiskEngine) -> usize {
    let first = pieces_prefix(&PARTITION.0.to_be_bytes());
    let counted = engine.queue.held().with(|view| {
        let all = view.range(&view.keyspaces.rows, first.clone(), end_of(first));
        Ok(all.count())
    });
    counted.unwrap()
}

#[test]
fn a_row_is_written_again_without_its_long_item() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    assert!(write(&engine, Some(item(&[(1, 200_000)]))) > 200_000);
    engine.queue.checkpoint_now();
    let claimed = item(&[(1, 200_000), (2, 0)]);
    assert!(write(&engine, Some(claimed.clone())) < 2_000);
    drop(engine);
    assert!(rows(&open(dir.path()).unwrap(), 0)[&name()[..]] == claimed);
}

#[test]
fn pieces_follow_their_row_and_snapshots_keep_them() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let mut snapshots = Vec::new();
    let steps: [(&[_], _); 6] = [
        (&[(1, 200_000)], 5),
        (&[(1, 200_000), (2, LONG_ITEM_BYTES)], 6),
        (&[(3, 70_000)], 3),
        (&[(4, LONG_ITEM_BYTES - 1)], 0),
        (&[(5, 70_000)], 3),
        (&[], 0),
    ];
    for (step, (versions, records)) in steps.into_iter().enumerate() {
        let row = Some(item(versions)).filter(|row| !row.is_empty());
        write(&engine, row.clone());
        assert!(rows(&engine, 0).get(&name()[..]) == row.as_ref(), "{step}");
        assert_eq!(count_records(&engine), records, "{step}");
        for (_, version) in row.iter().flat_map(|row| row.versions.iter()) {
            let names = Bytes::from(name())..=Bytes::from(name());
            let found = (engine.reader()).may_hold(PARTITION, &names, &version.value, usize::MAX);
            assert!(found.unwrap(), "{step}");
        }
        snapshots.push((engine.snapshot(PARTITION).unwrap(), row));
        if step % 2 == 1 {
            engine.queue.checkpoint_now();
        }
    }
    for (snapshot, row) in snapshots {
        assert!(snapshot.row(PARTITION, &name()).unwrap() == row);
    }
}

#[test]
fn a_long_string_has_pieces_which_a_later_opening_replaces_and_removes() {
    let dir = tempfile::tempdir().unwrap();
    let of = |byte| Some(row_with(1, vec![byte; APART_BYTES_MIN]));
    for (row, records) in [(of(1), 10), (of(2), 10), (Some(item(&[(2, 70_000)])), 0)] {
        let engine = open(dir.path()).unwrap();
        (engine.commit(&batch(0, &[(b"key", row.clone())], &[]))).unwrap();
        assert!(engine.reader().row(PARTITION, b"key").unwrap() == row);
        assert_eq!(count_records(&engine), records);
    }
}

#[test]
fn a_clear_removes_all_pieces_but_those_that_it_writes() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    let row = Some(item(&[(1, 70_000)]));
    write(&engine, row.clone());
    for (written, records) in [(&[(&name()[..], row)][..], 3), (&[], 0)] {
        let mut clearing = batch(0, written, &[]);
        clearing.clear = true;
        engine.commit(&clearing).unwrap();
        assert_eq!(rows(&engine, 0).len(), written.len());
        assert_eq!(count_records(&engine), records);
    }
}

#[test]
fn a_damaged_piece_is_an_error_and_its_row_can_be_removed() {
    let dir = tempfile::tempdir().unwrap();
    let engine = open(dir.path()).unwrap();
    write(&engine, Some(item(&[(1, 70_000)])));
    for number in [0, 2] {
        let place = piece_place(&row_place(PARTITION, &name()), number);
        engine.queue.plant(|all| &all.rows, &place, b"damage");
    }
    let read = engine.reader().row(PARTITION, &name());
    assert!(read.is_err_and(|error| error.is_damage()));
    write(&engine, None);
    assert!(rows(&engine, 0).is_empty());
}
