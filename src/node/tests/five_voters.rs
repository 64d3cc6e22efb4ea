//! Among five voters a decision is answered before the followers have applied it. What reads and
//! other messages see of it meanwhile.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{Clock, VersionVector};
use netdb_core::object::CollectionKind;
use netdb_core::placement::{PartitionId, SplitRule};
use netdb_replication::{
    Change, CollectionWrite, Consistency, ConsistencyLevel, PeerMessage, PutMode, Reply, Request,
};
use netdb_store::engine::Memory;
use netdb_store::{InjectedFault, Options};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{ALONE, TestCluster, at, id, params, remembering};
use crate::{Node, Note};

const ONE: PartitionId = PartitionId(0);
const ALL: [usize; 5] = [0, 1, 2, 3, 4];
const KEY: &str = "key";
const QUORUM: Consistency = Consistency {
    read: ConsistencyLevel::Quorum,
    write: ConsistencyLevel::Quorum,
    ..ALONE
};

/// Five nodes, whose primary and followers are known by their places.
struct FiveVoters {
    nodes: TestCluster,
    primary: usize,
    followers: Vec<usize>,
    /// The messages that tell of a commit, and have not arrived.
    late: Vec<(usize, usize, PeerMessage)>,
}

impl FiveVoters {
    fn new(rule: SplitRule, fault: Option<InjectedFault>) -> Self {
        Self::with(rule, |options| options.mutation = fault)
    }

    fn with(rule: SplitRule, change: impl Fn(&mut Options)) -> Self {
        let ids = ALL.map(id);
        let opened = ids.map(|me| {
            let mut params = params(me);
            change(&mut params.options);
            let engine = remembering(Memory::new(), &ids);
            Node::open(&params, &engine, SmallRng::seed_from_u64(me.0), at(0)).unwrap()
        });
        let mut five = Self {
            nodes: TestCluster::of(opened, ()),
            primary: 0,
            followers: Vec::new(),
            late: Vec::new(),
        };
        for at in ALL {
            five.nodes.call(at, |node, now, effects| {
                node.cluster().set_split_rule(now, rule, effects).unwrap();
            });
        }
        five.nodes.connect(&ALL);
        let is_at_rest = |node: &Node| {
            let members = node
                .decisions()
                .group_status()
                .into_iter()
                .flat_map(|of| of.members);
            members.filter(|member| member.is_voter).count() == ALL.len()
                && node.torn_partitions().is_empty()
        };
        while !ALL.iter().all(|at| is_at_rest(five.nodes.node(*at))) {
            assert!(five.nodes.elapsed.as_secs() < 30, "no group of five");
            five.nodes.tick(100);
            five.hops(20, &ALL);
        }
        five.nodes.tick(100);
        five.hops(20, &ALL);
        let primary = five
            .nodes
            .node(0)
            .decisions()
            .group_status()
            .unwrap()
            .primary;
        five.primary = ids.iter().position(|id| Some(*id) == primary).unwrap();
        five.followers = ALL.into_iter().filter(|at| *at != five.primary).collect();
        five
    }

    /// The primary has committed an addition that the first two followers have stored.
    fn after_a_decision(fault: Option<InjectedFault>) -> Self {
        let mut five = Self::new(SplitRule::Majority, fault);
        five.add(QUORUM);
        five.hops(2, &[five.primary, five.followers[0], five.followers[1]]);
        assert_eq!(five.writes(five.primary), 1);
        five.late = five.nodes.queue.drain(..).collect();
        five
    }

    /// So many times, the messages among these nodes travel one way. All others are lost.
    fn hops(&mut self, count: usize, among: &[usize]) {
        for _ in 0..count {
            for message in std::mem::take(&mut self.nodes.queue) {
                if among.contains(&message.0) && among.contains(&message.1) {
                    self.nodes.deliver_one(message);
                }
            }
            for at in among {
                self.nodes.step(*at);
            }
        }
    }

    fn add(&mut self, consistency: Consistency) {
        let change = Change::Add {
            amount: 1.into(),
            whole: true,
        };
        let key = KEY.into();
        let request = Request::Update { key, change };
        let at = self.primary;
        let reply = self.nodes.call(at, |node, now, effects| {
            (node.batch()).submit(now, request, true, consistency, || at, effects)
        });
        assert_eq!(reply, None);
        self.nodes.step(self.primary);
    }

    fn get(&mut self, at: usize, consistency: Consistency) -> Option<Reply> {
        let request = Request::Get { key: KEY.into() };
        self.nodes.submit(at, request, consistency)
    }

    fn hear_of_commit(&mut self, at: usize) {
        let late: Vec<_> = self.late.extract_if(.., |one| one.1 == at).collect();
        for message in late {
            self.nodes.deliver_one(message);
        }
        self.nodes.step(at);
    }

    /// How many writes the copy of a node has.
    fn writes(&self, at: usize) -> u64 {
        let (node, mut count) = (self.nodes.node(at), 0);
        node.inspect(|copy| count += copy.clock().minus(&Clock::new()).count());
        count
    }
}

/// Its push is lost, and its log has forgotten the key, as after a start.
#[test]
fn a_torn_copy_passes_a_read_on_with_the_writes_that_only_it_has() {
    let mut five = FiveVoters::with(SplitRule::Majority, |options| options.log_rows_max = 2);
    let reader = five.followers[0];
    for key in [KEY, "second", "third", "fourth"] {
        five.nodes.store(reader, key);
    }
    five.nodes.queue.clear();
    let tears = five.nodes.node(reader).decisions().inbox().tears_of(ONE);
    tears.tear(None);
    assert_eq!(five.get(reader, ALONE), None);
    for _ in 0..20 {
        five.hops(2, &[reader, five.primary]);
        five.nodes.tick(50);
    }
    let own = Reply::Value(Some(KEY.into()));
    assert_eq!(five.nodes.replies, [(reader, own)]);
}

#[test]
fn a_push_with_a_version_of_a_decision_waits_for_the_log_and_others_pass_it() {
    let mut five = FiveVoters::after_a_decision(None);
    let (ahead, behind) = (five.followers[0], five.followers[1]);
    five.hear_of_commit(ahead);
    let beside = Request::Put {
        key: KEY.into(),
        value: "beside".into(),
        context: Some(Arc::new(VersionVector::default())),
    };
    five.nodes.submit(ahead, beside, ALONE);
    five.nodes.store(ahead, "another");
    five.hops(1, &[ahead, behind]);
    assert_eq!(five.writes(behind), 1);
    five.hear_of_commit(behind);
    assert_eq!(five.writes(behind), five.writes(five.primary) + 2);
}

#[test]
fn a_full_sync_with_a_decision_ends_after_the_log_has_brought_it() {
    let mut five = FiveVoters::after_a_decision(None);
    let (ahead, behind) = (five.followers[0], five.followers[1]);
    five.hear_of_commit(ahead);
    let mut actors = Vec::new();
    (five.nodes.node(behind)).inspect(|copy| actors.push(copy.actor()));
    let (partition, asker) = (ONE, actors[0]);
    let message = PeerMessage::TooFarBehind { partition, asker };
    five.nodes.deliver_one((ahead, behind, message));
    let is_end = |one: &(usize, usize, PeerMessage)| matches!(one.2, PeerMessage::FullEnd(_));
    while !five.nodes.queue.iter().any(is_end) {
        assert!(five.nodes.elapsed.as_secs() < 60, "no full sync");
        five.hops(1, &[ahead, behind]);
        five.nodes.tick(1);
    }
    five.hops(1, &[ahead, behind]);
    assert_eq!(five.writes(behind), 0);
    five.hear_of_commit(behind);
    let peer = id(ahead);
    let synced = (behind, Note::FullSynced { peer, partition });
    assert!(five.nodes.notes.contains(&synced));
}

#[test]
fn a_decision_waits_for_the_removal_of_a_large_key_however_long_that_takes() {
    let mut five = FiveVoters::with(SplitRule::Majority, |options| options.range_rows_min = 100);
    let put = CollectionWrite::Put {
        elements: Vec::from_iter((0..500).map(|n| (n.to_string().into(), "".into()))),
        only: PutMode::All,
    };
    let (key, kind) = ("large".into(), CollectionKind::Set);
    let fill = Request::Alter {
        key,
        kind,
        alter: put,
    };
    for request in [
        fill,
        Request::Clear {
            key: "large".into(),
        },
    ] {
        five.nodes.submit(five.primary, request, QUORUM);
        five.hops(2, &ALL);
    }
    five.nodes.replies.clear();
    five.add(QUORUM);
    // Only ticks remove rows.
    for _ in 0..150 {
        five.nodes.elapsed += Duration::from_millis(100);
        five.hops(2, &ALL);
    }
    assert_eq!(five.nodes.replies, []);
    for _ in 0..5 {
        five.nodes.tick(10);
        five.hops(5, &ALL);
    }
    let is_added = |(_, reply): &(usize, Reply)| matches!(reply, Reply::Changed(_));
    assert!(
        five.nodes.replies.iter().any(is_added),
        "{:?}",
        five.nodes.replies
    );
}
