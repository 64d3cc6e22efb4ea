//! Claims, expiry, concurrent writes, long steps and damage, one case at a time.

use netdb_core::object::{Expiry, Namespace, end_row};
use netdb_disk::{DiskEngine, Repair, repair};
use netdb_store::engine::Batch;
use netdb_store::{Index, IndexChange, MemoryBudget, Refusal};

use super::*;
use crate::collections::clear::{cleared, remove_ended};
use netdb_replication::KEYS_BYTES_MAX;

fn pair(kind: CollectionKind) -> [Holder; 2] {
    [1, 2].map(|node| Holder::new(kind, node))
}

fn expire_at(holder: &mut Holder, at_ms: u64) {
    holder.commit(
        [(
            end_row(&KEY),
            Write::Expiry(Expiry::default().ending(Some(at_ms))),
        )]
        .into(),
    );
}

#[test]
fn pushes_stay_together_and_go_behind_those_of_a_fast_clock() {
    let [mut a, mut b] = pair(List);
    a.push(Side::Last, [1, 2]);
    b.push(Side::Last, [1, 2]);
    a.wall_ms *= 2;
    a.push(Side::Last, ["fast"]);
    a.meet(&mut b);
    b.push(Side::Last, ["last"]);
    assert_eq!(a.meet(&mut b), "1 2 1 2 fast last");
}

#[test]
fn claimed_items_are_hidden_and_come_back_to_their_places() {
    let mut list = Holder::new(List, 1);
    list.push(Side::Last, ["a"]);
    list.push(Side::Last, ["b"]);
    let (_, rows) = list.take(Side::First, 2, Some(ticket(1)));
    let here = &list.partition;
    assert!(!here.keys().has_key(&KEY, NOON_MS).unwrap());
    assert!(
        !here
            .keys()
            .has_something(&List.collection(&KEY), NOON_MS)
            .unwrap()
    );
    assert!(here.keys().is_all_claimed(&KEY, NOON_MS).unwrap());
    assert_eq!(here.keys().key_count(Namespace::PLAIN, NOON_MS).unwrap(), 0);
    assert_eq!(here.keys().claims(NOON_MS, 9).unwrap(), []);
    assert_eq!(
        here.keys().claims(NOON_MS + 1, 1).unwrap(),
        [(rows[0].clone(), ticket(1))]
    );
    list.push(Side::Last, ["c"]);
    assert_eq!(list.settle(ticket(2), &rows, true), 0);
    assert_eq!(list.shown(), "c");
    assert_eq!(list.settle(ticket(1), &rows, false), 2);
    assert_eq!(list.settle(ticket(1), &rows, true), 0);
    assert_eq!(list.shown(), "a b c");
    assert_eq!(list.partition.keys().names(b"k", None, 9).unwrap(), ["key"]);
    let foreign = CollectionWrite::Settle {
        ticket: ticket(1),
        rows,
        is_delivered: true,
    };
    assert!(
        altered(
            &list.partition,
            &"other".into(),
            List,
            foreign,
            NOON_MS,
            false
        )
        .is_err()
    );
}

#[test]
fn a_claim_hides_only_what_it_saw() {
    for (is_delivered, shown) in [(true, "m=1 n=9"), (false, "m=6 n=9")] {
        let [mut a, mut b] = pair(SortedSet);
        a.add("m", 5.0);
        a.add("n", 5.0);
        a.meet(&mut b);
        let (_, rows) = a.take(Side::First, 2, Some(ticket(1)));
        a.increase("m", 1.0).unwrap();
        b.add("n", 9.0);
        assert_eq!(a.meet(&mut b), "m=1 n=9");
        b.settle(ticket(1), &rows, is_delivered);
        assert_eq!(a.meet(&mut b), shown);
    }
}

#[test]
fn a_deleted_item_does_not_come_back_with_its_claim() {
    let [mut a, mut b] = pair(List);
    a.push(Side::Last, ["seen", "unseen"]);
    let (_, mut rows) = a.take(Side::First, 1, Some(ticket(1)));
    a.meet(&mut b);
    rows.extend(a.take(Side::First, 1, Some(ticket(1))).1);
    b.commit(cleared(&b.partition, &KEY).unwrap());
    assert_eq!(a.meet(&mut b), "");
    a.settle(ticket(1), &rows, false);
    assert_eq!(a.meet(&mut b), "");
    assert_eq!(b.verified(), Totals::default());
}

#[test]
fn the_expiry_goes_with_the_last_delivered_item() {
    let mut list = Holder::new(List, 1);
    list.push(Side::Last, ["a"]);
    expire_at(&mut list, NOON_MS + 10);
    for is_delivered in [false, true] {
        let (_, rows) = list.take(Side::First, 1, Some(ticket(1)));
        list.settle(ticket(1), &rows, is_delivered);
        assert_eq!(list.partition.keys().has_end(&KEY).unwrap(), !is_delivered);
    }
}

#[test]
fn expired_members_have_no_rank_before_they_are_removed() {
    let mut set = Holder::new(SortedSet, 1);
    (0..300).for_each(|n| set.add(n.to_string(), n.into()));
    expire_at(&mut set, NOON_MS + 10);
    set.take(Side::First, 1, Some(ticket(1)));
    set.wall_ms += 10;
    assert_eq!(set.shown(), "");
    set.add("new", 200.0);
    set.increase("7", 100.0).unwrap();
    assert_eq!(set.shown(), "7=100 new=200");
    let rank = CollectionRead::Rank {
        member: "new".into(),
        from: Side::First,
    };
    assert_eq!(set.ask(rank), Reply::Ranked(Some((1, score(200.0)))));
    remove_ended(
        &mut set.partition,
        &(2 * NOON_MS).into(),
        true,
        &mut Vec::new(),
    )
    .unwrap();
    assert_eq!(set.verified().elements, 2);
}

/// The sweep once found the earlier time, took the expiry from the key, and reported the key as expired.
#[test]
fn the_later_of_two_concurrent_expiries_outlasts_the_earlier() {
    let [mut one, mut other] = pair(List);
    one.push(Side::Last, ["a"]);
    one.meet(&mut other);
    expire_at(&mut one, NOON_MS + 60_000);
    expire_at(&mut other, NOON_MS + 90_000);
    one.meet(&mut other);
    let sweeps = [70_000, 100_000].map(|ms| {
        let mut ended = Vec::new();
        remove_ended(&mut one.partition, &(NOON_MS + ms).into(), true, &mut ended).unwrap();
        (ended.len(), one.verified().rows)
    });
    assert_eq!(sweeps, [(0, 2), (1, 0)]);
}

#[test]
fn long_changes_go_on_in_steps() {
    let mut list = Holder::new(List, 1);
    list.push(Side::Last, ["x"; 1_100]);
    list.push(Side::Last, 0..2_000);
    list.write(OrderedWrite::Insert {
        pivot: Box::new("1300".into()),
        side: Side::Last,
        item: "new".into(),
        skip: 0,
    });
    let remove = OrderedWrite::RemoveEqual {
        item: "x".into(),
        from: Side::Last,
        count: u64::MAX,
        skip: 0,
    };
    assert_eq!(list.write(remove).count, 1_100);
    list.write(OrderedWrite::Trim(600, -700));
    list.write(OrderedWrite::RemoveIn(Stretch::Ranks(1, -3)));
    assert_eq!(list.shown(), "600 1300 new");
    list.push(Side::First, [&"x".repeat(KEYS_BYTES_MAX); 2]);
    assert_eq!(list.range(&Stretch::ALL, Side::Last).len(), 5);
    assert_eq!(list.take(Side::First, 2, None).0.len(), 1);
}

#[test]
fn a_claim_without_its_item_has_the_effect_of_the_whole_or_none() {
    let mut primary = Holder::new(List, 1);
    primary.push(Side::Last, ["job"]);
    let (_, rows) = primary.take(Side::First, 1, Some(ticket(1)));
    let (item, whole) = (primary.sent[0].clone(), primary.sent[1].clone());
    let mut short = whole.clone();
    short.versions.retain(|dot, _| dot == whole.dot);
    for is_deleted in [false, true] {
        let [with_whole, with_short] = [&whole, &short].map(|claim| {
            let mut replica = Holder::new(List, 2);
            replica.receive(vec![item.clone()]);
            if is_deleted {
                replica.take(Side::First, 1, None);
            }
            replica.receive(vec![claim.clone()]);
            replica.verified();
            replica.partition.rows().versions(&rows[0]).unwrap()
        });
        assert_eq!(with_short, with_whole);
    }
    let mut late = Holder::new(List, 3);
    let applied = late.partition.apply_push(short, NOON_MS).unwrap();
    assert_eq!(applied, Applied::Refused(Refusal::UnknownItem));
    late.receive(vec![item]);
    assert_eq!(late.shown(), "job");
}

#[test]
fn a_peers_score_must_be_a_number() {
    let [mut a, mut b] = pair(SortedSet);
    a.add("m", 1.0);
    let put = Write::Put {
        value: vec![u8::MAX; Score::BYTES].into(),
        expire_at_ms: None,
    };
    a.commit([(a.sent[0].key.clone(), put)].into());
    let applied = b.partition.apply_push(a.sent.remove(1), NOON_MS).unwrap();
    assert_eq!(applied, Applied::Refused(Refusal::MisplacedVersion));
}

#[test]
fn an_outdated_block_is_found_and_repair_builds_the_order_again() {
    let dir = tempfile::tempdir().unwrap();
    let open = |node| {
        let engine = DiskEngine::open(dir.path(), MemoryBudget::default()).unwrap();
        engine.place_by(options().keyspace).unwrap();
        Holder::on(Arc::new(engine), SortedSet, node)
    };
    let mut set = open(1);
    set.add("a", 1.0);
    set.add("b", 2.0);
    set.take(Side::First, 1, Some(ticket(1)));
    let key = Bytes::from([&[1], &SortedSet.collection(&KEY)[..], &1_u64.to_be_bytes()].concat());
    let value = set
        .engine
        .reader()
        .order_record(PARTITION, &key)
        .unwrap()
        .unwrap();
    set.increase("b", 0.5).unwrap();
    let outdated = Batch {
        indexes: vec![IndexChange {
            value: Some(value),
            ..IndexChange::of(Index::Order, key, true)
        }],
        summary: set.engine.reader().load(PARTITION).unwrap().summary,
        ..Batch::default()
    };
    set.engine.commit(&outdated).unwrap();
    assert!(verify(set.engine.reader(), PARTITION, options().keyspace).is_err());
    set.engine.fsync().unwrap();
    drop(set);
    let how = Repair {
        keyspace: None,
        accept_loss: true,
        now_s: 1,
        incarnation: 77,
    };
    repair(dir.path(), &how, &mut |_, _, _| {}).unwrap();
    assert_eq!(open(2).shown(), "a=1 b=2.5");
}

/// The sweep of an expired key once deleted such rows again and again, and never freed its shard.
#[test]
fn deleted_rows_that_wait_for_a_lost_push_are_not_swept() {
    use netdb_core::object::{CollectionKind, Expiry, element_row};

    let kind = CollectionKind::Hash;
    let [mut writer, mut replica] = [1, 2].map(|node| Holder::new(kind, node).partition);
    let collection = kind.collection(b"key");
    let put = || crate::collections::clear::lasting("v".into());
    writer
        .writer()
        .write("lost".into(), put(), None, 1)
        .unwrap();
    // So many stay that the names are read from the engine, which lists deleted rows too.
    for (write, count) in [(put(), 2_000), (netdb_store::Write::Delete, 600_u32)] {
        for number in 0..count {
            let field = element_row(&collection, &number.to_be_bytes());
            let push = writer
                .writer()
                .write(field, write.clone(), None, 1)
                .unwrap();
            assert!(replica.apply_pushes(&push, 1).iter().all(Result::is_ok));
        }
    }
    assert_eq!(
        replica
            .rows()
            .row_names(&collection, None, 9_000)
            .unwrap()
            .len(),
        2_000
    );
    let expiry = Expiry {
        gone_before_ms: 2,
        ..Expiry::default()
    };
    assert_eq!(
        replica
            .keys()
            .gone(&collection, &expiry, 9_000)
            .unwrap()
            .len(),
        1_400
    );
}

/// One report names both claims. A claim that stayed would bring the member back when it is overdue.
#[test]
fn a_report_settles_both_claims_of_a_member_that_was_popped_twice() {
    let (mut set, mut claims) = (Holder::new(SortedSet, 1), Vec::new());
    for ticket in [1, 2].map(ticket) {
        set.increase("a", 1.0).unwrap();
        let (_, rows) = set.take(Side::First, 1, Some(ticket));
        claims.extend(rows.into_iter().map(|row| (row, ticket)));
    }
    set.alter(CollectionWrite::Delivered { claims }).unwrap();
    assert!(!set.partition.keys().has_rows_of_elements(&KEY).unwrap());
}
