//! Copies that a node gives up, and what it must not assume about its disk.

use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::machine::Now;
use netdb_core::placement::{Founding, PartitionId, Phase, Profile, Roster};
use netdb_core::transcript;
use netdb_store::engine::{Engine, Memory, Simulated};
use netdb_store::exchange::Push;
use netdb_store::{Options, Partition, Write};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{TestCluster, at, params, remembering};
use crate::{Effect, Node, NodeParams, Note, settled};
use netdb_replication::{PeerMessage, Reply, Request};

const IDS: [NodeId; 2] = [NodeId(1), NodeId(2)];

fn now(seconds: u64) -> Now {
    at(seconds * 1_000)
}

fn node(me: NodeId, engine: &Arc<dyn Engine>, opening: u64) -> Node {
    let params = NodeParams {
        replicas: 1,
        ..params(me)
    };
    let rng = SmallRng::seed_from_u64(me.0 * 100 + opening);
    Node::open(&params, engine, rng, now(0)).unwrap()
}

/// Lets both nodes do the work that is due, and delivers their messages until there are none.
/// Returns how many copies were dropped.
fn pass(nodes: &mut TestCluster, seconds: u64) -> usize {
    nodes.notes.clear();
    nodes.elapsed = Duration::from_secs(seconds);
    nodes.tick(0);
    nodes.deliver();
    let dropped = |(_, note): &&(usize, Note)| matches!(note, Note::Dropped { .. });
    nodes.notes.iter().filter(dropped).count()
}

/// A write of an actor that belongs to neither node.
fn push() -> Push {
    let actor = ActorId {
        node: NodeId(9),
        incarnation: 1,
    };
    let options = Options {
        keyspace: params(IDS[0]).keyspace,
        ..Options::default()
    };
    let engine = Arc::new(Memory::new());
    let mut partition = Partition::open(PartitionId(0), actor, engine, options).unwrap();
    let write = Write::Put {
        value: Bytes::from_static(b"value"),
        expire_at_ms: None,
    };
    let push = partition
        .writer()
        .write(Bytes::from_static(b"key"), write, None, 1_000_000);
    push.unwrap().unwrap()
}

fn is_rebuilding(node: &Node) -> bool {
    let mut found = false;
    node.inspect(|partition| found |= partition.rows().is_rebuilding());
    found
}

/// Two members, and the index of the one that does not own the only partition.
fn pair() -> (TestCluster, usize) {
    let engines = IDS.map(|_| remembering(Memory::new(), &IDS));
    let nodes = IDS.iter().zip(&engines);
    let mut nodes = TestCluster::of(nodes.map(|(id, engine)| node(*id, engine, 0)), ());
    nodes.connect(&[0, 1]);
    let is_owner = |at: &usize| nodes.node(*at).view().group(PartitionId(0)).is_owner;
    let other = [0, 1].into_iter().find(|at| !is_owner(at)).unwrap();
    (nodes, other)
}

/// Pushes a write of a third member to all nodes.
fn write_to(nodes: &TestCluster, seconds: u64) {
    for data in nodes.nodes.iter().flatten() {
        let message = PeerMessage::Push {
            review: netdb_replication::Review::None,
            id: 1,
            push: Arc::new(push()),
            durability: Default::default(),
        };
        data.receive(now(seconds), NodeId(9), message, &mut Vec::new());
    }
}

/// Confirmations for a dropped copy do not apply to the next copy, even if it is equal. Otherwise
/// this node would wait for answers that it already has.
#[test]
fn a_copy_that_comes_back_as_it_was_is_given_up_again() {
    let (mut nodes, other) = pair();
    assert_eq!(pass(&mut nodes, 2), 0, "there is nothing to be given up");
    for (round, at) in [(1, 4), (2, 8)] {
        write_to(&nodes, at - 1);
        assert_eq!(nodes.node(other).stats().keys, 1);
        assert_eq!(pass(&mut nodes, at), 1, "round {round}");
        assert_eq!(nodes.node(other).stats().keys, 0);
    }
}

/// The client of a forwarding node gets its reply, even if that node drops its own copy meanwhile.
#[test]
fn an_answer_to_a_forwarded_request_outlives_the_copy() {
    let (mut nodes, other) = pair();
    write_to(&nodes, 1);
    let key = Bytes::from_static(b"key");
    let mut effects = Vec::new();
    let request = Request::Get { key };
    let waits = nodes
        .node(other)
        .submit(now(2), request, Default::default(), || 0, &mut effects);
    let Some(Effect::Send { message, .. }) = effects.pop() else {
        panic!("{waits:?} and nothing is asked");
    };
    nodes
        .node(1 - other)
        .receive(now(2), IDS[other], message, &mut effects);
    let Some(Effect::Send { message, .. }) = effects.pop() else {
        panic!("no answer");
    };
    effects.clear();
    assert_eq!(pass(&mut nodes, 3), 1);
    nodes
        .node(other)
        .receive(now(3), IDS[1 - other], message, &mut effects);
    let [Effect::Reply { reply, .. }] = &effects[..] else {
        panic!("{effects:?}");
    };
    let value = Bytes::from_static(b"value");
    assert_eq!(*reply, Reply::Value(Some(value)));
}

/// The roster survives a crash that loses data not yet synced. The mark of incomplete copies must
/// survive it too, or an empty copy would count as complete.
#[test]
fn a_copy_that_is_not_whole_is_not_after_a_loss_of_power_either() {
    let me = IDS[1];
    let mut roster = Roster::default();
    roster.join(IDS[0], 1, Profile::new(IDS[0], "1")).unwrap();
    roster.advance(IDS[0], Phase::Active).unwrap();
    roster.join(me, 1, Profile::new(me, "2")).unwrap();
    roster.depart(me).unwrap();
    for is_new in [true, false] {
        let disk = Arc::new(Simulated::new());
        if !is_new {
            disk.put_metadata(&settled(&IDS).unwrap()).unwrap();
        }
        let engine: Arc<dyn Engine> = disk.clone();
        let data = node(me, &engine, 0);
        assert_eq!(is_rebuilding(&data), is_new);
        let message = PeerMessage::Roster {
            founding: Some(Founding {
                at_ms: 0,
                by: IDS[0],
            }),
            fingerprint: roster.fingerprint(),
            records: roster.records().map(|(id, r)| (id, r.clone())).collect(),
            mutual: false,
        };
        data.receive(now(1), IDS[0], message, &mut Vec::new());
        data.handle_timeout(now(2), &mut Vec::new());
        assert_eq!(
            data.cluster().phase(),
            Some(Phase::Joining),
            "new: {is_new}"
        );
        disk.crash_losing_tail();
        let data = node(me, &engine, 1);
        assert_eq!(data.cluster().phase(), Some(Phase::Joining));
        assert!(is_rebuilding(&data), "new: {is_new}");
    }
}

/// What a message between the two nodes of a transcript says; none if it is not about the copy.
fn told(message: &PeerMessage) -> Option<String> {
    let writes = |clock: &Clock| match clock.entries().count() {
        0 => "nothing",
        _ => "c1.1",
    };
    Some(match message {
        PeerMessage::HandoffQuery(_, clock) => format!("have you {} on disk?", writes(clock)),
        PeerMessage::HandoffAck(..) => "yes, all of it".to_owned(),
        PeerMessage::Digest { digest, .. } => format!("I have {}", writes(&digest.clock)),
        PeerMessage::Delta(delta) => {
            let keys = delta
                .rows
                .iter()
                .map(|(key, _)| String::from_utf8_lossy(key));
            format!("here is {}", keys.collect::<Vec<_>>().join(", "))
        }
        _ => return None,
    })
}

#[test]
fn a_copy_is_handed_off_as_the_manual_says() {
    let run = |(nodes, b): &mut (TestCluster, usize), line: &str| {
        if line == "b keeps a write for a" {
            let message = PeerMessage::Push {
                review: netdb_replication::Review::None,
                id: 1,
                push: Arc::new(push()),
                durability: Default::default(),
            };
            let (node, now) = (nodes.node(*b), nodes.now());
            node.receive(now, NodeId(9), message, &mut Vec::new());
            return "b has c1.1\n".to_owned();
        }
        assert_eq!(line, "1 s passes");
        let name = |at: usize| if at == *b { "b" } else { "a" };
        let mut said = String::new();
        nodes.tick(1_000);
        while let Some(next) = nodes.queue.pop_front() {
            if let Some(told) = told(&next.2) {
                let _ = writeln!(said, "{} → {}: {told}", name(next.0), name(next.1));
            }
            nodes.deliver_one(next);
        }
        for (at, note) in nodes.notes.drain(..) {
            if matches!(note, Note::Dropped { .. }) {
                let _ = writeln!(said, "{} gives up its copy", name(at));
            }
        }
        said
    };
    transcript::check("```handoff", pair, run);
}
