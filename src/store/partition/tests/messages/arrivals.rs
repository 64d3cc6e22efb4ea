//! Copies that are too large to be merged in one batch.

use super::*;
use crate::partition::sync::shelf::place_of;

/// A replica that stages every full sync on disk.
fn small(node: u64) -> Replica {
    let options = Options {
        stage_memory_max: 0,
        delta_bytes: 1,
        ..options()
    };
    replica_with(node, options)
}

/// Stages a full sync from `source` up to the point where the merge begins.
fn begin(replica: &mut Replica, source: &Replica) {
    let (pieces, end) = full(source, &replica.full_request(), session());
    for piece in pieces {
        replica.partition.stage(piece).unwrap();
    }
    let begun = replica.partition.apply_full(end, NOON_MS).unwrap();
    assert_eq!(begun, Applied::Arriving);
}

const KEYS: [&str; 3] = ["", "k0", "k1"];

/// A with three keys, and the push of a write by B that A has replaced.
fn source() -> (Replica, Replica, Push) {
    let (mut a, mut b) = (replica(1), replica(2));
    let late = b.put("k0", "replaced");
    a.take(&late);
    for key in KEYS {
        a.put(key, "a");
    }
    (a, b, late)
}

/// N40: a client read a key before its row was merged and found nothing. Its write with that
/// context then removed the staged value.
#[test]
pub(in super::super) fn n40_a_key_shows_at_once_what_arrived() {
    let (a, _, late) = source();
    let mut c = small(3);
    begin(&mut c, &a);
    for key in KEYS {
        assert_eq!(c.values(key), ["a"]);
    }
    // A delayed push of the replaced write does not bring it back.
    c.take(&late);
    assert_eq!(c.values("k0"), ["a"]);
    c.take_in();
    assert_eq!(c.live(), a.live());
}

#[test]
fn a_copy_is_not_merged_if_pushes_have_brought_its_writes_meanwhile() {
    let (mut a, mut c) = (replica(1), small(3));
    let pushes = KEYS.map(|key| a.put(key, "a"));
    let (pieces, end) = full(&a, &c.full_request(), session());
    for piece in pieces {
        c.partition.stage(piece).unwrap();
    }
    pushes.iter().for_each(|push| c.take(push));
    let applied = c.partition.apply_full(end, NOON_MS).unwrap();
    assert_eq!((applied, c.partition.staged()), (Applied::Duplicate, None));
    assert_eq!(c.live(), a.live());
}

#[test]
fn writes_meanwhile_replace_what_arrived() {
    let (mut a, _, _) = source();
    let mut c = small(3);
    begin(&mut c, &a);
    let push = c.put("k0", "c");
    assert_eq!(c.delete("k1").unwrap().versions.len(), 0);
    for _ in 0..3 {
        let _ = c.partition.take_in(NOON_MS).unwrap();
        assert_eq!(
            (c.values("k0"), c.values("k1").len()),
            (vec!["c".into()], 0)
        );
    }
    c.finish();
    a.take(&push);
    assert_eq!(a.values("k0"), ["c"]);
    heal(&mut [&mut a, &mut c]);
    assert_eq!(a.values("k1").len(), 0);
}

/// Data that the source has seen deleted is removed; data that it never saw stays.
#[test]
fn what_was_deleted_meanwhile_goes() {
    let (mut a, _, _) = source();
    let mut c = small(3);
    c.pull(&a);
    a.delete("k0");
    a.partition.collect(&BTreeSet::new());
    c.put("new", "c");
    begin(&mut c, &a);
    assert_eq!((c.values("k0").len(), c.values("k1").len()), (0, 1));
    c.take_in();
    assert_eq!((c.values("k0").len(), c.values("k1").len()), (0, 1));
    assert_eq!(c.values("new"), ["c"]);
    heal(&mut [&mut a, &mut c]);
}

/// After an interruption at any step, the next incarnation completes the merge and cleans up.
#[test]
fn a_restart_goes_on_with_it() {
    let (a, _, _) = source();
    for rounds in 0..8 {
        let mut c = small(3);
        begin(&mut c, &a);
        for _ in 0..rounds {
            let _ = c.partition.take_in(NOON_MS).unwrap();
        }
        let was_over = !c.partition.rows().is_arriving();
        c.reopen();
        assert_eq!(c.partition.rows().is_arriving(), !was_over);
        assert_eq!(c.values("k0"), ["a"]);
        c.finish();
        assert_eq!(c.live(), a.live());
        let aside = c.disk.rows(place_of(PartitionId(0)), None, ALL);
        assert_eq!(aside.unwrap(), []);
        c.reopen();
        assert_eq!(c.live(), a.live());
    }
}

/// If a power loss removes the end record, no merge begins, and the staged rows are removed.
#[test]
fn without_its_end_nothing_of_it_is_there() {
    let (a, _, _) = source();
    let mut c = small(3);
    c.put("own", "c");
    c.fsync();
    begin(&mut c, &a);
    c.disk.crash_losing(1);
    c.reopen();
    assert!(!c.partition.rows().is_arriving());
    assert_eq!((c.values("k0").len(), c.values("own").len()), (0, 1));
    c.finish();
    assert_eq!(
        c.disk.rows(place_of(PartitionId(0)), None, ALL).unwrap(),
        []
    );
}

/// The rows hold more than the clock says, so no peer may sync from this replica.
#[test]
fn nobody_learns_anything_from_it_meanwhile() {
    let (mut a, _, _) = source();
    let mut c = small(3);
    begin(&mut c, &a);
    assert_eq!(
        c.partition.history().delta(&a.partition.digest()),
        DeltaAnswer::Unsure
    );
    assert_ne!(
        c.partition.dead_actors().sync_hash(),
        replica(4).partition.dead_actors().sync_hash()
    );
    assert!(!c.partition.rows().is_whole());
    let (pieces, _) = full(&a, &c.full_request(), session());
    let refused = c.partition.stage(pieces[0].clone());
    assert_eq!(refused, Err(Refusal::Arriving));
    c.finish();
    heal(&mut [&mut a, &mut c]);
}

/// Residual contexts that the clock covers are stripped step by step, across a start too.
#[test]
fn many_residual_contexts_go_bit_by_bit() {
    let (mut a, mut b, mut c) = abc();
    let first = c.put("first", "c");
    a.take(&first);
    let keys: Vec<Bytes> = (0..3_000).map(|n| format!("k{n}").into()).collect();
    for key in &keys {
        let push = a
            .partition
            .writer()
            .write(key.clone(), put("a"), None, NOON_MS);
        b.take(&push.unwrap().unwrap());
    }
    assert_eq!(b.partition.stats().residual_rows, 3_000);
    b.take(&first);
    assert_eq!(b.partition.stats().residual_rows, 3_000 - 1_024);
    b.reopen();
    b.finish();
    assert_eq!(b.partition.stats().residual_rows, 0);
    assert_eq!(a.live(), b.live());
}

/// The second actor's keys were those of the first, so the step did not look full.
#[test]
fn residual_contexts_of_two_actors_all_go() {
    let (mut a, mut b, mut c) = abc();
    let mut d = replica(4);
    c.take(&d.put("first", "d"));
    c.put("second", "c");
    a.pull(&c);
    for n in 0..600 {
        let push = (a.partition)
            .writer()
            .write(format!("k{n}").into(), put("a"), None, NOON_MS);
        b.take(&push.unwrap().unwrap());
    }
    assert_eq!(b.partition.stats().residual_rows, 600);
    b.pull(&c);
    b.finish();
    assert_eq!(b.partition.stats().residual_rows, 0);
}

/// Even a small copy is staged: its merge reads all local rows, and clients would wait for that.
#[test]
fn where_many_rows_are_a_copy_is_taken_in_bit_by_bit() {
    let (a, _, _) = source();
    let mut c = replica(3);
    for key in 0..2_049 {
        let key = format!("own {key}").into();
        c.partition
            .writer()
            .write(key, put("c"), None, NOON_MS)
            .unwrap();
    }
    begin(&mut c, &a);
    c.take_in();
    assert_eq!(c.values("k0"), ["a"]);
    assert_eq!(c.values("own 7"), ["c"]);
}
