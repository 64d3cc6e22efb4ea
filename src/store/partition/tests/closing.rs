//! Freeze, agree, seal (PROTOCOL 3.9).

use super::*;

/// All replicas run `tend`, exchange closing messages and digests, `rounds` times, while settled.
fn settle(replicas: &mut [&mut Replica], rounds: usize) {
    settle_beside(replicas, &[], rounds);
}

/// Runs the rounds of [`settle`] in a cluster with `others` that are no replicas.
pub(super) fn settle_beside(replicas: &mut [&mut Replica], others: &[NodeId], rounds: usize) {
    let nodes: Vec<NodeId> = replicas.iter().map(|replica| replica.node).collect();
    for _ in 0..rounds {
        for replica in replicas.iter_mut() {
            replica.tend_beside(&nodes, others, true);
        }
        talk(replicas);
    }
}

/// Every replica sends its digest and closing message to every other one.
fn talk(replicas: &mut [&mut Replica]) {
    for from in 0..replicas.len() {
        let digest = replicas[from].partition.digest();
        let (node, closing) = (
            replicas[from].node,
            replicas[from].partition.dead_actors().closing_answer(),
        );
        for (to, replica) in replicas.iter_mut().enumerate() {
            if to != from {
                replica.partition.note_opening(node, digest.asker);
                replica.partition.note_digest(node, &digest.clock);
                replica
                    .partition
                    .note_closing(node, closing.clone())
                    .unwrap();
            }
        }
    }
}

/// C refers to a write that A lost in a crash: C's row keeps a residual context.
fn leftover() -> (Replica, Replica, Replica, Push) {
    let (mut a, mut b, mut c) = abc();
    let kept = a.put("k1", "a1");
    b.take(&kept);
    c.take(&kept);
    a.fsync();
    let lost = a.put("k0", "a2");
    let token = a.token("k0");
    c.put_with("k0", "c1", Some(&token));
    a.lose_tail();
    heal(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(c.partition.stats().residual_rows, 1);
    (a, b, c, lost)
}

#[test]
fn a_residual_context_of_a_lost_write_goes() {
    let (mut a, mut b, mut c, lost) = leftover();
    settle(&mut [&mut a, &mut b, &mut c], 5);
    for replica in [&mut a, &mut b, &mut c] {
        let stats = replica.partition.stats();
        assert_eq!((stats.residual_rows, stats.frozen, stats.closed), (0, 0, 1));
        assert_eq!(replica.push(&lost), Applied::Refused(Refusal::Frozen));
        assert_eq!(replica.values("k0"), ["c1"]);
    }
    heal(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(
        a.partition.dead_actors().sync_hash(),
        c.partition.dead_actors().sync_hash()
    );
}

/// A hole: B has A2, and no replica has A1.
#[test]
fn a_hole_of_a_lost_write_is_filled() {
    let (mut a, mut b, mut c) = abc();
    let lost = a.put("k0", "a1");
    let kept = a.put("k1", "a2");
    b.take(&kept);
    a.lose_tail();
    heal(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(c.partition.stats().holes, 1);
    settle(&mut [&mut a, &mut b, &mut c], 5);
    for replica in [&mut a, &mut b, &mut c] {
        assert_eq!(replica.partition.stats().holes, 0);
        assert_eq!(replica.push(&lost), Applied::Duplicate, "it is void");
        assert!(replica.values("k0").is_empty());
        assert_eq!(replica.values("k1"), ["a2"]);
    }
    heal(&mut [&mut a, &mut b, &mut c]);
}

/// N17: B sealed A as soon as all known clocks agreed. The push of A2 was still on its way to C,
/// which accepted it, and B refused it for ever. R19: all replicas freeze first.
#[test]
pub(super) fn n17_nothing_is_sealed_before_all_have_frozen_it() {
    let (mut a, mut b, mut c) = abc();
    let first = a.put("k0", "a1");
    let second = a.put("k1", "a2");
    for replica in [&mut b, &mut c] {
        replica.take(&first);
    }
    a.lose_tail();
    heal(&mut [&mut a, &mut b, &mut c]);
    let nodes = [a.node, b.node, c.node];
    talk(&mut [&mut a, &mut b, &mut c]);
    b.tend(&nodes, true);
    c.take(&second);
    heal(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(b.values("k1"), ["a2"]);
}

/// A replica has lost its disk and is cut off, and a client sends a context with its earlier
/// writes. If it sealed them alone, it would refuse them for ever.
#[test]
fn a_replica_that_knows_no_other_closes_nothing() {
    let (mut a, mut b, mut c) = abc();
    let kept = a.put("k0", "a1");
    b.take(&kept);
    let token = a.token("k0");
    a.disk.wipe();
    a.reopen();
    a.put_with("k1", "a2", Some(&token));
    for _ in 0..5 {
        let alone = [a.node];
        a.tend(&alone, true);
    }
    heal(&mut [&mut a, &mut b, &mut c]);
    assert_eq!(a.values("k0"), ["a1"]);
}

/// A has declared its earlier incarnation dead, and is gone before C has heard of that.
#[test]
fn a_freeze_ends_although_its_node_has_left() {
    let (mut a, mut b, mut c, _) = leftover();
    let nodes = [a.node, b.node, c.node];
    for _ in 0..5 {
        a.tend(&nodes, true);
        b.tend(&nodes, true);
        if a.partition.stats().frozen == 0 {
            c.tend(&nodes, true);
        }
        talk(&mut [&mut a, &mut b, &mut c]);
    }
    assert_eq!([&b, &c].map(|of| of.partition.stats().frozen), [1, 0]);
    settle(&mut [&mut b, &mut c], 5);
    for replica in [b, c] {
        let stats = replica.partition.stats();
        assert_eq!((stats.residual_rows, stats.frozen, stats.closed), (0, 0, 1));
    }
}

/// After the freeze every replica refuses a late push, even before the seal.
#[test]
fn what_is_late_is_refused_once_all_have_frozen() {
    let (mut a, mut b, mut c, lost) = leftover();
    settle(&mut [&mut a, &mut b, &mut c], 4);
    let frozen = |replica: &Replica| replica.partition.stats().frozen;
    assert_eq!(
        frozen(&a) + frozen(&b) + frozen(&c),
        3,
        "all have frozen it"
    );
    for replica in [&mut a, &mut b, &mut c] {
        assert_eq!(replica.push(&lost), Applied::Refused(Refusal::Frozen));
    }
    settle(&mut [&mut a, &mut b, &mut c], 1);
    assert_eq!(c.partition.stats().residual_rows, 0);
}
