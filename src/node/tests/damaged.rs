//! Nodes whose partition was damaged and set aside: which copies count as complete.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::{PartitionId, Phase};
use netdb_store::Options;
use netdb_store::engine::{Batch, Engine, Memory, Simulated};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{ALONE, TestCluster, id, params};
use crate::request::{Consistency, Reply, Request, RequestError};
use crate::{Node, NodeParams, Note, settled};
use netdb_replication::{PeerMessage, QuestionId};

/// Nodes with one partition each.
type Nodes = TestCluster<OnePartition>;

struct OnePartition;

impl Nodes {
    /// One node for each engine.
    fn on(engines: &[Arc<dyn Engine>]) -> Self {
        let members: Vec<NodeId> = (0..engines.len()).map(id).collect();
        for engine in engines {
            engine.put_metadata(&settled(&members).unwrap()).unwrap();
        }
        let nodes = engines.iter().enumerate();
        Self::of(nodes.map(|(at, engine)| node(at, engine, 0)), OnePartition)
    }

    fn ask(&mut self, at: usize, request: Request) -> Reply {
        let reply = self.submit(at, request, ALONE);
        reply.expect("nobody is waited for")
    }

    /// A read fails in the end, because no owner can answer it.
    fn refuses(&mut self, at: usize, key: &'static str) {
        let key = Bytes::from_static(key.as_bytes());
        let reply = self.submit(at, Request::Get { key }, Consistency::default());
        assert_eq!(reply, None, "another owner is asked");
        self.replies.clear();
        self.pass(1);
        assert_eq!(self.replies, [(at, LOADING)]);
    }

    fn get(&mut self, at: usize, key: &'static str) -> Reply {
        let key = Bytes::from_static(key.as_bytes());
        self.ask(at, Request::Get { key })
    }

    fn rebuilding(&self, at: usize) -> u64 {
        self.node(at).stats().rebuilding
    }
}

fn node(at: usize, engine: &Arc<dyn Engine>, opening: u64) -> Node {
    let params = NodeParams {
        options: Options {
            log_rows_max: 4,
            ..Options::default()
        },
        ..params(id(at))
    };
    let rng = SmallRng::seed_from_u64(at as u64 * 100 + opening);
    Node::open(&params, engine, rng, Now::default()).unwrap()
}

fn whole() -> Arc<dyn Engine> {
    Arc::new(Memory::new())
}

/// The state after a repair that could not keep a partition.
fn damaged() -> Arc<dyn Engine> {
    let engine = Memory::new();
    engine
        .commit(&Batch {
            partition: PartitionId(0),
            rebuilding: Some(true),
            ..Batch::default()
        })
        .unwrap();
    Arc::new(engine)
}

const LOADING: Reply = Reply::Failed(RequestError::Rebuilding(0));

#[test]
fn a_damaged_partition_answers_once_it_was_compared_with_a_whole_one() {
    for keys in [&["a"][..], &["a", "b", "c", "d", "e", "f", "g"], &[]] {
        let mut nodes = Nodes::on(&[damaged(), whole()]);
        for key in keys {
            nodes.store(1, key);
        }
        assert_eq!(nodes.get(0, "a"), LOADING);
        nodes.store(0, "new");
        assert_eq!(nodes.get(0, "new"), LOADING);
        let key = Bytes::from_static(b"a");
        let delete = Request::Delete { key, context: None };
        assert_eq!(nodes.ask(0, delete), LOADING);
        nodes.connect(&[0, 1]);
        nodes.pass(5);
        assert_eq!(nodes.rebuilding(0), 0, "{keys:?}");
        for key in keys.iter().chain(&["new"]) {
            for at in [0, 1] {
                let value = Bytes::from_static(key.as_bytes());
                assert_eq!(nodes.get(at, key), Reply::Value(Some(value)));
            }
        }
        assert_eq!(nodes.get(0, "never"), Reply::Value(None));
        let rebuilt =
            |(at, note): &&(usize, Note)| *at == 0 && matches!(note, Note::Rebuilt { .. });
        assert_eq!(nodes.notes.iter().filter(rebuilt).count(), 1);
        // Nothing differs any more: comparing the root hashes is enough.
        nodes.notes.clear();
        nodes.pass(5);
        assert_eq!(nodes.notes, []);
    }
}

/// Two nodes that both lost data must not count each other's copy as complete, even if the copies
/// are equal. They still share new writes.
#[test]
fn two_damaged_partitions_do_not_vouch_for_each_other() {
    let mut nodes = Nodes::on(&[damaged(), damaged(), whole()]);
    nodes.store(2, "before");
    nodes.store(0, "from 0");
    nodes.store(1, "from 1");
    nodes.connect(&[0, 1]);
    nodes.pass(10);
    assert_eq!([nodes.rebuilding(0), nodes.rebuilding(1)], [1, 1]);
    nodes.refuses(0, "from 1");
    assert_eq!(nodes.node(0).stats().dots_live, 2, "writes are passed on");
    assert_eq!(nodes.node(1).stats().dots_live, 2);

    nodes.connect(&[0, 1, 2]);
    nodes.pass(10);
    for at in 0..3 {
        assert_eq!(nodes.rebuilding(at), 0);
        for key in ["before", "from 0", "from 1"] {
            let value = Bytes::from_static(key.as_bytes());
            assert_eq!(nodes.get(at, key), Reply::Value(Some(value)));
        }
    }
}

/// If all members are reachable and none has a complete copy or more data than the others, then
/// this data counts as complete. It does not if a damaged copy was set aside.
#[test]
fn what_no_member_has_whole_is_taken_for_whole_when_all_are_there() {
    for hidden in [false, true] {
        let mut nodes = Nodes::on(&[damaged(), damaged(), damaged()]);
        if hidden {
            nodes.nodes[1] = nodes.nodes[1].take().map(Node::beside_a_quarantine);
        }
        nodes.store(1, "left");
        nodes.connect(&[0, 1]);
        nodes.pass(30);
        assert_eq!([nodes.rebuilding(0), nodes.rebuilding(1)], [1, 1]);
        nodes.connect(&[0, 1, 2]);
        nodes.pass(60);
        for at in 0..3 {
            assert_eq!(nodes.rebuilding(at), u64::from(hidden), "node {at}");
        }
        if !hidden {
            let value = Bytes::from_static(b"left");
            assert_eq!(nodes.get(2, "left"), Reply::Value(Some(value)));
        }
    }
}

/// It does not answer a peer's read either: "nothing here" would count as an answer.
#[test]
fn a_damaged_partition_does_not_answer_the_reads_of_peers() {
    let mut nodes = Nodes::on(&[damaged(), whole()]);
    let question = QuestionId {
        partition: PartitionId(0),
        id: 1,
        asker: netdb_core::clock::ActorId {
            node: id(1),
            incarnation: 1,
        },
    };
    let read = PeerMessage::Read(question, Bytes::from_static(b"a"));
    let mut effects = Vec::new();
    nodes
        .node(0)
        .receive(nodes.now(), id(1), read.clone(), &mut effects);
    assert_eq!(effects, []);
    nodes
        .node(1)
        .receive(nodes.now(), id(0), read, &mut effects);
    assert_eq!(effects.len(), 1);
    nodes.carry_out(1, effects);
}

/// The disk silently lost its last writes. Peers know them, and this node fetches them.
#[test]
fn writes_of_this_node_that_only_a_peer_still_has_are_told_of_once() {
    let disk = Arc::new(Simulated::new());
    let shared: Arc<dyn Engine> = disk.clone();
    let mut nodes = Nodes::on(&[shared.clone(), whole()]);
    nodes.connect(&[0, 1]);
    nodes.store(0, "kept");
    nodes.pass(3);
    disk.fsync().unwrap();
    nodes.store(0, "lost");
    nodes.store(0, "lost too");
    nodes.pass(3);
    disk.crash_losing_tail();
    nodes.nodes[0] = Some(node(0, &shared, 1));
    nodes.notes.clear();
    nodes.connect(&[0, 1]);
    nodes.pass(10);
    let lost = |(_, note): &(usize, Note)| match note {
        Note::OwnWritesLost {
            peer,
            partitions,
            writes,
        } => Some((*peer, *partitions, *writes)),
        _ => None,
    };
    let told: Vec<_> = nodes.notes.iter().filter_map(lost).collect();
    assert_eq!(told, [(id(1), 1, 2)]);
    assert_eq!(nodes.node(0).stats().own_writes_lost, 2);
    let value = Reply::Value(Some(Bytes::from_static(b"lost")));
    assert_eq!(nodes.get(0, "lost"), value, "it is back");
}

/// Two halves of a cluster removed each other, so nobody is a member any more. One node founds the
/// cluster again with its data, and the others join it with theirs.
#[test]
fn members_that_removed_each_other_own_again_what_they_had() {
    let mut nodes = Nodes::on(&[whole(), whole(), whole()]);
    nodes.connect(&[0, 1, 2]);
    for key in ["a", "b", "c", "d", "e", "f"] {
        nodes.store(0, key);
    }
    nodes.pass(5);
    let mut roster = nodes.node(0).cluster().roster();
    for at in 0..3 {
        roster.depart(id(at)).unwrap();
    }
    for at in 0..3 {
        let records = roster.records().map(|(id, r)| (id, r.clone())).collect();
        let message = PeerMessage::Roster {
            founding: None,
            fingerprint: roster.fingerprint(),
            records,
            mutual: false,
        };
        let mut effects = Vec::new();
        let from = id((at + 1) % 3);
        nodes
            .node(at)
            .receive(nodes.now(), from, message, &mut effects);
        nodes.carry_out(at, effects);
    }
    nodes.pass(5);
    for at in 0..3 {
        assert_eq!(nodes.node(at).cluster().phase(), None);
    }
    let mut effects = Vec::new();
    assert!(nodes.node(0).cluster().found(nodes.now(), &mut effects));
    nodes.carry_out(0, effects);
    nodes.pass(60);
    for at in 0..3 {
        assert_eq!(nodes.node(at).cluster().phase(), Some(Phase::Active));
        assert_eq!(nodes.rebuilding(at), 0);
        let value = Bytes::from_static(b"f");
        assert_eq!(nodes.get(at, "f"), Reply::Value(Some(value)));
    }
}
