//! The counterexamples of PROTOCOL section 13 about writes, pushes and restarts, each as the
//! shortest schedule that broke a naive variant. A1 is the first dot of A.
//!
//! Not here: N30 and N31 (there are no delete markers), N18 (there are no hints) and N15, which
//! breaks a rule of nodes. N35 is the normal behaviour of counters. N17 is in `closing`.

use netdb_core::object::{
    CollectionKind, Expiry, Namespace, Score, Ticket, behind_elements, element_row,
};

use super::*;
use crate::exchange::NameRange;

/// N01: B issued B1 again after losing its last writes, and two values stayed under one dot for
/// ever. R1: the second B1 has another actor.
#[test]
pub(super) fn n01_a_restart_after_a_lost_tail_issues_no_dot_twice() {
    let (mut a, mut b, _) = abc();
    let first = b.put("k0", "first");
    a.take(&first);
    b.lose_tail();
    let second = b.put("k0", "second");
    assert_eq!((first.dot.n, second.dot.n), (1, 1));
    assert_ne!(first.dot, second.dot);
    assert_eq!(a.push(&second), Applied::New);
    heal(&mut [&mut a, &mut b]);
    assert_eq!(a.values("k0"), ["first", "second"]);
}

/// N01w: the same after the disk was lost.
#[test]
pub(super) fn n01w_a_restart_with_an_empty_disk_issues_no_dot_twice() {
    let (mut a, mut b, _) = abc();
    let first = a.put("k0", "first");
    a.fsync();
    b.take(&first);
    a.disk.wipe();
    a.reopen();
    let second = a.put("k0", "second");
    assert_ne!(first.dot, second.dot);
    heal(&mut [&mut a, &mut b]);
    assert_eq!(b.values("k0"), ["first", "second"]);
}

/// N16: a partition was dropped after a handoff, came back under its old actor, and issued B1
/// again. R1: it gets a fresh actor, as at every start.
#[test]
pub(super) fn n16_a_partition_that_comes_back_issues_no_dot_twice() {
    let (mut a, mut b, _) = abc();
    let first = b.put("k0", "first");
    a.take(&first);
    b.drop_copy();
    let second = b.put_with("k0", "second", Some(&a.token("k0")));
    assert_ne!(first.dot, second.dot);
    heal(&mut [&mut a, &mut b]);
    assert_eq!(a.values("k0"), ["second"]);
}

/// N02: the push of k1 also brought B's base, so B1 of k0 counted as seen and never arrived. R2:
/// only the pushed dot and the live dots enter the clock.
#[test]
pub(super) fn n02_a_push_says_nothing_of_other_keys() {
    let (mut a, mut b, _) = abc();
    let other = b.put("k0", "v0");
    let push = b.put("k1", "v1");
    a.take(&push);
    assert!(!a.partition.clock().contains(other.dot));
    heal(&mut [&mut a, &mut b]);
    assert_eq!(a.values("k0"), ["v0"]);
}

/// N03: a push of A2 alone had a context that covers A1, and deleted it. R3: send the whole row.
#[test]
pub(super) fn n03_a_push_carries_siblings() {
    let (mut a, mut b, _) = abc();
    let old = b.token("k0");
    a.put("k0", "v1");
    let push = a.put_with("k0", "v2", Some(&old));
    b.take(&push);
    assert_eq!(b.values("k0"), ["v1", "v2"]);
    heal(&mut [&mut a, &mut b]);
}

/// N04: the dots of a client's context entered the coordinator's clock, which then claimed A1
/// without its effect; C1 and C2 both stayed at C. R4: they only enter the row's context.
#[test]
pub(super) fn n04_a_context_says_nothing_to_the_clock() {
    let (mut a, _, mut c) = abc();
    let first = c.put("k1", "c1");
    a.take(&first);
    let unseen = a.put("k1", "a1");
    c.put_with("k1", "c2", Some(&a.token("k1")));
    assert!(!c.partition.clock().contains(unseen.dot));
    assert_eq!(c.values("k1"), ["c2"]);
    c.take(&unseen);
    assert_eq!(c.values("k1"), ["c2"], "the context knew a1 before it came");
    heal(&mut [&mut a, &mut c]);
}

/// N08: C dropped the loser A1 when the winner B1 arrived. The delete of B1 then left A1 alive at A
/// and gone at C. R15: a merge keeps losers, and reads choose the winner.
#[test]
pub(super) fn n08_losers_of_last_write_wins_stay() {
    let (mut a, mut b, mut c) = abc();
    let loser = a.put("k1", "a1");
    let winner = b.put("k1", "b1");
    c.take(&loser);
    c.take(&winner);
    assert_eq!(c.values("k1"), ["a1", "b1"]);
    assert_eq!(
        c.partition
            .rows()
            .read(b"k1", NOON_MS)
            .unwrap()
            .unwrap()
            .value,
        "b1"
    );
    let delete = b.delete("k1").unwrap();
    c.take(&delete);
    assert_eq!(c.values("k1"), ["a1"], "the delete had not seen a1");
    heal(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(a.values("k1"), ["a1"]);
}

/// N12: A's clock entry was removed, and a late push brought back a value that A' had overwritten.
/// R12: entries stay, so the late push is known.
#[test]
pub(super) fn n12_a_late_push_of_a_dead_actor_revives_nothing() {
    let (mut a, mut b, _) = abc();
    let late = a.put("k0", "old");
    a.fsync();
    a.lose_tail();
    let push = a.put("k0", "new");
    assert_eq!(a.push(&late), Applied::Duplicate, "it has been applied");
    b.take(&push);
    assert_eq!(b.push(&late), Applied::New);
    assert_eq!(b.values("k0"), ["new"]);
    heal(&mut [&mut a, &mut b]);
}

/// N14: the clock was on disk before the rows, so a crash in between turned a live value into a
/// delete everywhere. R13: whatever writes a crash loses, the rest is an earlier state.
#[test]
pub(super) fn n14_a_crash_leaves_rows_and_clock_together() {
    for lost in 0..5 {
        let (mut a, mut b, _) = abc();
        for push in [a.put("k0", "v0"), a.put("k1", "v1")] {
            b.take(&push);
        }
        let push = a.delete("k0").unwrap();
        b.take(&push);
        b.disk.crash_losing(lost);
        b.reopen();
        for dot in b.partition.rows().object(b"k1").unwrap().versions.dots() {
            assert!(b.partition.clock().contains(dot));
        }
        heal(&mut [&mut a, &mut b]);
        assert_eq!((b.values("k0").len(), b.values("k1").len()), (0, 1));
    }
}

/// N19: B2 was stripped from the context of k0 because the clock's *maximum* was B2, although B1
/// was missing. So A forgot that A1 replaced B2. R14: strip by the base.
#[test]
pub(super) fn n19_strip_forgets_nothing_above_a_gap() {
    let (mut a, mut b, _) = abc();
    b.put("k1", "b1");
    let push = b.put("k0", "b2");
    a.take(&push);
    let replaced = a.put("k0", "a1");
    assert!(a.token("k0").contains(push.dot));
    assert_eq!(a.partition.stats().residual_rows, 1);
    b.take(&replaced);
    assert_eq!(b.values("k0"), ["a1"]);
    heal(&mut [&mut a, &mut b]);
    assert_eq!(a.partition.stats().residual_rows, 0, "the gap is closed");
}

/// N20: contexts were filled up to the *maximum* of the clock. C had seen only A2 of k1, but
/// claimed to know A1 of k0, and refused it. R14: fill by the base.
#[test]
pub(super) fn n20_fill_claims_nothing_above_a_gap() {
    let (mut a, _, mut c) = abc();
    let first = a.put("k0", "a1");
    let second = a.put("k1", "a2");
    c.take(&second);
    assert!(!c.token("k0").contains(first.dot));
    assert_eq!(c.push(&first), Applied::New);
    assert_eq!(c.values("k0"), ["a1"]);
    heal(&mut [&mut a, &mut c]);
}

/// N41: A deleted all its keys, and with them C1 of k0, although A only knew a later write of C.
/// R14: a dot above a gap says nothing about the dots in the gap.
#[test]
pub(super) fn n41_deleting_many_takes_along_only_what_was_seen() {
    let (mut a, _, mut c) = abc();
    a.put("k0", "a1");
    c.put("k0", "c1");
    a.take(&c.put("k1", "c2"));
    let all = [b"k0", b"k1"].map(|key| (Bytes::from_static(key), Write::Delete));
    let pushes = a
        .partition
        .writer()
        .write_all(all.into_iter(), NOON_MS)
        .unwrap();
    assert_eq!(pushes.len(), 2);
    pushes.iter().for_each(|push| c.take(push));
    assert_eq!(
        (c.values("k0"), c.values("k1")),
        (vec!["c1".to_owned()], vec![])
    );
    heal(&mut [&mut a, &mut c]);
    assert_eq!(a.values("k0"), ["c1"]);
}

/// N42: C applied A's deletion of a range before B1 arrived, which the range deletes. R28: a range
/// waits until the replica has everything that its coordinator had.
#[test]
pub(super) fn n42_a_range_waits_for_what_its_writer_had() {
    let (mut a, mut b, mut c) = abc();
    let late = b.put("k0", "b1");
    a.take(&late);
    let deletion = a.partition.delete_range(everything()).unwrap().unwrap();
    assert_eq!(a.values("k0"), Vec::<String>::new(), "at once");
    let after = a.put("k1", "a2");
    let _ = c.partition.apply_range(deletion.clone()).unwrap();
    c.finish();
    c.take(&late);
    let _ = c.partition.apply_range(deletion).unwrap();
    c.finish();
    c.take(&after);
    assert_eq!(c.values("k0"), Vec::<String>::new());
    heal(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(b.values("k1"), ["a2"]);
}

/// N61: B hid its own new member until the deleted ones were removed. R45: only A and C hide them.
#[test]
pub(super) fn n61_a_deleted_set_keeps_a_concurrent_member() {
    let (mut a, mut b, mut c) = abc();
    let set = CollectionKind::Set.collection(b"s");
    let add = |to: &mut Replica, n: u8| {
        to.partition
            .writer()
            .write(element_row(&set, &[n]), put(""), None, NOON_MS)
            .unwrap()
            .unwrap()
    };
    let names = |of: &Replica| of.partition.rows().row_names(&set, None, 100).unwrap();
    let shown = |of: &Replica| {
        [
            names(of).len() as u64,
            of.partition
                .keys()
                .elements(CollectionKind::Set, b"s")
                .unwrap()
                .rows,
            of.partition
                .keys()
                .key_count(Namespace::PLAIN, NOON_MS)
                .unwrap(),
            of.partition
                .keys()
                .has_key(&"s".into(), NOON_MS)
                .unwrap()
                .into(),
        ]
    };
    for n in 0..50 {
        let push = add(&mut a, n);
        b.take(&push);
        c.take(&push);
    }
    let (concurrent, first) = (add(&mut b, 50), names(&a).remove(0));
    let range = NameRange {
        after: first.clone(),
        until: Some(behind_elements(&set)),
    };
    assert!(range.contains(&concurrent.key));
    let deletion = a.partition.delete_range(range).unwrap().unwrap();
    let last = a
        .partition
        .writer()
        .write(first, Write::Delete, None, NOON_MS)
        .unwrap()
        .unwrap();
    for other in [&mut b, &mut c] {
        let _ = other.partition.apply_range(deletion.clone()).unwrap();
        other.take(&last);
    }
    assert_eq!([shown(&a), shown(&c)], [[0; 4]; 2]);
    assert!(names(&b).contains(&concurrent.key));
    assert_eq!(shown(&b), [1; 4]);
    let mut draft = PartitionDraft::of(&mut a.partition, 1).unwrap();
    let again = element_row(&set, &[7]);
    draft
        .write(vec![(again.clone(), put(""))], NOON_MS)
        .unwrap();
    for step in [|_: &mut Replica| (), Replica::finish] {
        step(&mut a);
        assert!(draft.is_backed_by(&a.partition));
        assert_eq!(
            draft.copy().rows().row_names(&set, None, 100).unwrap(),
            std::slice::from_ref(&again)
        );
    }
    c.take(&concurrent);
    for step in [|_: &mut Replica| (), Replica::reopen, Replica::finish] {
        step(&mut c);
        assert_eq!(shown(&c), [1; 4]);
    }
}

#[test]
fn a_deleted_sorted_set_shows_only_later_members_while_its_rows_are_removed() {
    const KIND: CollectionKind = CollectionKind::SortedSet;
    let (mut a, collection) = (abc().0, KIND.collection(b"z"));
    let row = |member: u16| element_row(&collection, &member.to_be_bytes());
    let write = |to: &mut Replica, member: u16, write: Write| {
        to.partition
            .writer()
            .write(row(member), write, None, NOON_MS)
            .unwrap();
    };
    let scored = |score: u16| Write::Put {
        value: Score::new(score.into()).unwrap().to_value(),
        expire_at_ms: None,
    };
    let members = |of: &Partition| {
        let view = of.keys().ordered(KIND, b"z", &Expiry::default()).unwrap();
        let keys = view.keys(false, 0, usize::MAX).unwrap();
        assert_eq!(view.count().unwrap(), keys.len() as u64);
        let member = |key: &Bytes| u16::from_be_bytes(*key.last_chunk().unwrap());
        Vec::from_iter(keys.iter().map(member))
    };
    let keys = |of: &Replica| {
        of.partition
            .keys()
            .key_count(Namespace::PLAIN, NOON_MS)
            .unwrap()
    };
    (0..2_000).for_each(|member| write(&mut a, member, scored(member)));
    let first = a
        .partition
        .rows()
        .row_names(&collection, None, 1)
        .unwrap()
        .remove(0);
    let range = NameRange {
        after: first.clone(),
        until: Some(behind_elements(&collection)),
    };
    a.partition.delete_range(range).unwrap().unwrap();
    assert_eq!(members(&a.partition).len(), 1);
    a.partition
        .writer()
        .write(first, Write::Delete, None, NOON_MS)
        .unwrap();
    assert_eq!((members(&a.partition), keys(&a)), (vec![], 0));

    write(&mut a, 0, scored(0));
    let (node, number) = (NodeId(1), 1);
    write(&mut a, 0, Write::Claim(Ticket { node, number }));
    assert_eq!((members(&a.partition), keys(&a)), (vec![], 0));

    // These fill several blocks, and half of them have rows that are not removed yet.
    let later = Vec::from_iter((1_500..2_500).rev());
    (later.iter()).for_each(|member| write(&mut a, *member, scored(2_500 - member)));
    let mut draft = PartitionDraft::of(&mut a.partition, 1).unwrap();
    let deletion = vec![(row(later[0]), Write::Delete)];
    draft.write(deletion, NOON_MS).unwrap();
    assert_eq!(members(draft.copy()), later[1..]);

    let remove_some = |of: &mut Replica| _ = of.partition.take_in(NOON_MS).unwrap();
    for step in [remove_some, Replica::reopen, remove_some, Replica::finish] {
        assert!(a.partition.rows().is_removing());
        step(&mut a);
        assert_eq!((&members(&a.partition), keys(&a)), (&later, 1));
    }
}

/// N36: an addition replaced everything that its actor had written, including the number to which
/// it was added. R23: it replaces its own actor's sum, and nothing else.
#[test]
pub(super) fn n36_an_addition_leaves_what_it_is_added_to() {
    let (mut a, mut b, _) = abc();
    let number = a.put("k0", "5");
    b.take(&number);
    let mut add = |amount: i64| {
        let op = Write::Add {
            amount: amount.into(),
            gone_before_ms: 0,
        };
        let key = Bytes::from_static(b"k0");
        let added = a.partition.writer().write(key, op, None, NOON_MS + 1);
        let added = added.unwrap().unwrap();
        b.take(&added);
    };
    add(10);
    add(20);
    for node in [&a, &b] {
        let shown = node.partition.rows().read(b"k0", NOON_MS + 2).unwrap();
        assert_eq!(shown.unwrap().value, "35");
    }
}

/// N21: an expired winner removed its older siblings at one replica but not at another. R22: only
/// the expired version is removed.
#[test]
pub(super) fn n21_an_ending_version_takes_no_sibling_along() {
    let (mut a, mut b, _) = abc();
    let stays = a.put("k0", "stays");
    let key = Bytes::from_static(b"k0");
    let op = Write::Put {
        value: Bytes::from_static(b"ends"),
        expire_at_ms: Some(NOON_MS + 1_000),
    };
    let ends = b
        .partition
        .writer()
        .write(key, op, None, NOON_MS + 1)
        .unwrap()
        .unwrap();
    a.take(&ends);
    b.take(&stays);
    assert_eq!(
        a.partition
            .rows()
            .read(b"k0", NOON_MS)
            .unwrap()
            .unwrap()
            .value,
        "ends"
    );
    let later_ms = NOON_MS + 1_000;
    assert_eq!(
        a.partition
            .rows()
            .read(b"k0", later_ms)
            .unwrap()
            .unwrap()
            .value,
        "stays"
    );
    assert_eq!(
        a.partition
            .expirer()
            .expire(later_ms, &mut Vec::new())
            .unwrap(),
        0,
        "clocks may differ"
    );
    assert_eq!(
        a.partition
            .expirer()
            .expire(later_ms + 500, &mut Vec::new())
            .unwrap(),
        1
    );
    assert_eq!(a.values("k0"), ["stays"]);
    assert_eq!(a.partition.clock().hash(), b.partition.clock().hash());
    assert_eq!(
        a.partition.rows().fingerprint(),
        b.partition.rows().fingerprint()
    );
    assert_eq!(a.push(&ends), Applied::Duplicate, "it does not come back");
    assert_eq!(
        b.partition
            .expirer()
            .expire(later_ms + 500, &mut Vec::new())
            .unwrap(),
        1
    );
    heal(&mut [&mut a, &mut b]);
}

/// R11: a delete is a write with a dot and no version. Without a dot no sync would notice it, and
/// the value would come back (N11).
#[test]
pub(super) fn n11_a_delete_is_not_undone_by_a_sync() {
    let (mut a, mut b, _) = abc();
    let push = a.put("k0", "v");
    b.take(&push);
    let delete = a.delete("k0");
    heal(&mut [&mut a, &mut b]);
    assert!(b.values("k0").is_empty());
    assert_eq!(delete.unwrap().dot.n, 2);
    assert_eq!(
        a.partition.stats().rows,
        0,
        "nothing is kept of a deleted key"
    );
}
