//! Decisions and forwarded requests: which owner runs them, and what the node that asked sees.

use std::assert_matches;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot, NodeId};
use netdb_core::object::CollectionKind;
use netdb_core::placement::{PartitionId, SYSTEM, SYSTEM_KEY};
use netdb_replication::{
    Call, ConsistencyLevel, FirstRun, Input, PeerMessage, PrimaryMessage, Review,
};
use netdb_store::engine::{Engine, Memory, Simulated};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{ALONE, TestCluster, at, params, remembering};
use crate::change::{Change, OnlyIf, SetExpiry};
use crate::request::{
    CollectionRead, CollectionWrite, Consistency, OrderedWrite, Reply, Request, RequestError, Side,
};
use crate::{MissingSeeds, Node, NodeParams};

const ONE: PartitionId = PartitionId(0);

/// Nodes that all own the only partition, in order of preference.
type Nodes = TestCluster<Owners>;

struct Owners {
    /// Which messages are lost.
    loses: fn(&PeerMessage) -> bool,
}

impl Nodes {
    fn new(count: u64) -> Self {
        Self::sharing(count, u8::MAX)
    }

    /// With fewer replicas than nodes, the first nodes are those without a copy.
    fn sharing(count: u64, replicas: u8) -> Self {
        Self::opened(count, replicas, false)
    }

    fn opened(count: u64, replicas: u8, has_leases: bool) -> Self {
        Self::on(Memory::new, count, replicas, has_leases)
    }

    fn on<E: Engine + 'static>(
        engine: fn() -> E,
        count: u64,
        replicas: u8,
        has_leases: bool,
    ) -> Self {
        let ids: Vec<NodeId> = (1..=count).map(NodeId).collect();
        let open = |id: &NodeId| {
            let engine = remembering(engine(), &ids);
            let rng = SmallRng::seed_from_u64(id.0);
            let params = NodeParams {
                replicas,
                has_leases,
                ..params(*id)
            };
            Node::open(&params, &engine, rng, at(0)).unwrap()
        };
        let mut opened: Vec<Node> = ids.iter().map(open).collect();
        let order = opened[0].view().placement.current(ONE).to_vec();
        opened.sort_by_key(|node| order.iter().position(|id| *id == node.view().me));
        let ids = opened.iter().map(|node| node.view().me).collect();
        let mut nodes = Self::of(opened, Owners { loses: |_| false });
        nodes.ids = ids;
        for at in 0..nodes.nodes.len() {
            nodes.reach_all_but(at, &[]);
        }
        nodes.pass_a_round();
        nodes
    }

    /// Nodes that form a group, whose primary is the first owner.
    fn in_a_group(count: u64) -> Self {
        let mut nodes = Self::new(count).deciding();
        nodes.pass_a_round();
        nodes
    }

    /// Lets all nodes compare themselves with each other.
    fn pass_a_round(&mut self) {
        let loses = self.extra.loses;
        self.pass_if(Duration::from_secs(5), |message| !loses(message));
    }

    fn id(&self, at: usize) -> NodeId {
        self.ids[at]
    }

    /// Lets a node reach all others except these.
    fn reach_all_but(&mut self, at: usize, without: &[usize]) {
        let others = (0..self.nodes.len()).filter(|other| !without.contains(other));
        self.reach(at, &others.collect::<Vec<_>>());
    }

    /// Delivers all messages that are not lost, and those that they cause.
    fn hear(&mut self) {
        let loses = self.extra.loses;
        self.deliver_if(|message| !loses(message));
    }

    /// Delivers all messages but those to one node, and returns those.
    fn hear_without(&mut self, deaf: usize) -> VecDeque<(usize, usize, PeerMessage)> {
        let mut unheard = VecDeque::new();
        while let Some(next) = self.queue.pop_front() {
            if next.1 == deaf {
                unheard.push_back(next);
            } else {
                self.deliver_one(next);
            }
        }
        unheard
    }

    /// Delivers messages for as long as a change of the primary takes.
    fn hear_election(&mut self) {
        let loses = self.extra.loses;
        self.hear();
        self.pass_if(Duration::from_millis(500), |message| !loses(message));
    }

    /// Lets more time pass than a request waits for writes or for a primary. No message arrives.
    fn wait_in_vain(&mut self) {
        self.tick(1_100);
        self.queue.clear();
    }

    /// Takes all messages of one kind out of the queue.
    fn intercept(
        &mut self,
        is_it: impl Fn(&PeerMessage) -> bool,
    ) -> Vec<(usize, usize, PeerMessage)> {
        let (taken, left) = self
            .queue
            .drain(..)
            .partition(|(_, _, message)| is_it(message));
        self.queue = left;
        Vec::from_iter::<VecDeque<_>>(taken)
    }

    /// Requests a change from a node. The waiter is the node's number.
    fn change(&mut self, at: usize, change: Change) {
        let request = Request::Update {
            key: Bytes::from_static(b"key"),
            change,
        };
        let reply = self.submit(at, request, Consistency::default());
        self.replies.extend(reply.map(|reply| (at, reply)));
    }

    fn get(&self, at: usize) -> Option<Bytes> {
        let request = Request::Get {
            key: Bytes::from_static(b"key"),
        };
        let consistency = Consistency::default();
        match self
            .node(at)
            .submit(self.now(), request, consistency, || 0, &mut Vec::new())
        {
            Some(Reply::Value(value)) => value,
            other => panic!("{other:?}"),
        }
    }

    /// The waiters whose change was made.
    fn winners(&self) -> Vec<usize> {
        let is_made =
            |(_, reply): &&(usize, Reply)| matches!(reply, Reply::Changed(changed) if changed.done);
        self.replies
            .iter()
            .filter(is_made)
            .map(|(waiter, _)| *waiter)
            .collect()
    }

    /// The node that has made the last change that was answered.
    fn last_writer(&self) -> Option<usize> {
        let writer = self
            .replies
            .iter()
            .rev()
            .find_map(|(_, reply)| reply.dot())?
            .actor
            .node;
        self.ids.iter().position(|id| *id == writer)
    }

    /// Requests a change of one of the cluster's own records, which no group decides.
    fn change_record(&mut self, at: usize, change: Change) {
        let request = Request::Update {
            key: [SYSTEM_KEY, b"record"].concat().into(),
            change,
        };
        let reply = self.submit(at, request, Consistency::default());
        self.replies.extend(reply.map(|reply| (at, reply)));
    }

    /// Sorts the nodes in the order of the system partition's owners.
    fn for_records(mut self) -> Self {
        let order = self.node(0).view().preference(SYSTEM).to_vec();
        self.nodes.sort_by_key(|node| {
            order
                .iter()
                .position(|id| Some(*id) == node.as_ref().map(|node| node.view().me))
        });
        self.ids = order;
        self
    }
}

fn claim(value: &'static str) -> Change {
    Change::Set {
        value: Bytes::from_static(value.as_bytes()),
        ends: SetExpiry::Never,
        only_if: OnlyIf::Absent,
        is_swap: false,
    }
}

fn is_forward(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Forward(_))
}

fn is_push(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Push { .. })
}

/// The answer of an owner that does not serve.
fn declined(forward: &PeerMessage) -> PeerMessage {
    let PeerMessage::Forward(forward) = forward else {
        panic!("{forward:?} is no request")
    };
    PeerMessage::Forwarded(forward.id, None)
}

/// All reports and the answer are lost, and the asker reaches no other owner.
#[test]
fn an_owner_that_gets_a_withdrawn_write_again_runs_it_once() {
    delete_twice(Nodes::sharing(4, 3));
    delete_twice(Nodes::sharing(2, 1));
}

fn delete_twice(mut nodes: Nodes) {
    let key = Bytes::from("key");
    nodes.store(1, "key");
    nodes.deliver();
    let request = Request::Delete { key, context: None };
    nodes.submit(0, request, Consistency::default());
    let Some((_, owner, PeerMessage::Forward(mut forward))) = nodes.queue.pop_back() else {
        panic!("the write was not forwarded");
    };
    let mut answers = Vec::new();
    for epoch in [1, 2] {
        forward.id.epoch = Some(epoch);
        nodes.deliver_one((0, owner, PeerMessage::Forward(forward.clone())));
        nodes.deliver_if(|message| {
            if let PeerMessage::Forwarded(_, reply) = message {
                answers.push(reply.as_deref().and_then(Reply::dot));
            }
            is_push(message) || matches!(message, PeerMessage::Pushed(..) | PeerMessage::Await(..))
        });
        let (before_ms, reply) = (nodes.now().wall_ms, None);
        forward.first_run = Some(FirstRun { before_ms, reply });
    }
    assert!(answers[0].is_some());
    assert_eq!(answers, [answers[0]; 2]);
}

/// A second run would undo the writes that have followed the first one.
#[test]
fn an_owner_waits_for_a_first_run_that_is_on_its_way() {
    let mut nodes = Nodes::sharing(4, 3);
    let (key, value, context) = ("key".into(), "value".into(), None);
    nodes.submit(
        0,
        Request::Put {
            key,
            value,
            context,
        },
        Consistency::default(),
    );
    let Some((_, owner, PeerMessage::Forward(mut forward))) = nodes.queue.pop_back() else {
        panic!("the write was not forwarded");
    };
    nodes.deliver_one((0, owner, PeerMessage::Forward(forward.clone())));
    let late = std::mem::take(&mut nodes.queue);
    let reply = late.iter().find_map(|(.., message)| match message {
        PeerMessage::Ran(_, reply) => Some(Reply::clone(reply)),
        _ => None,
    });
    let (before_ms, first_dot) = (nodes.now().wall_ms, reply.as_ref().and_then(Reply::dot));
    forward.first_run = Some(FirstRun { before_ms, reply });
    let other = 1 + owner % 3;
    nodes.deliver_one((0, other, PeerMessage::Forward(forward)));
    nodes.queue.extend(late);
    let mut dots = BTreeSet::new();
    nodes.deliver_if(|message| {
        if let PeerMessage::Push { push, .. } = message {
            dots.insert(push.dot);
        }
        true
    });
    assert_eq!(dots, BTreeSet::from([first_dot.expect("a report")]));
}

#[test]
fn of_callers_on_all_nodes_at_once_one_wins() {
    let mut nodes = Nodes::in_a_group(3);
    for (at, value) in [(2, "c"), (1, "b"), (0, "a")] {
        nodes.change(at, claim(value));
    }
    nodes.hear();
    assert_eq!(nodes.replies.len(), 3);
    // The primary got its own request before those of the others arrived.
    assert_eq!(nodes.winners(), [0]);
    for at in 0..3 {
        assert_eq!(nodes.get(at), Some(Bytes::from_static(b"a")));
    }
}

#[test]
fn what_merges_or_depends_on_nothing_is_done_where_it_is_asked() {
    let mut nodes = Nodes::in_a_group(3);
    let set = Change::Set {
        value: Bytes::from_static(b"1"),
        ends: SetExpiry::Never,
        only_if: OnlyIf::Always,
        is_swap: false,
    };
    let add = Change::Add {
        amount: 1.into(),
        whole: true,
    };
    for change in [set, add] {
        nodes.change(2, change);
        assert!(nodes.intercept(is_forward).is_empty());
    }
    nodes.hear();
    assert_eq!(nodes.winners(), [2, 2]);
    assert_eq!(nodes.last_writer(), Some(2));
    let tail = Bytes::from_static(b"0");
    nodes.change(2, Change::Append { tail });
    nodes.hear();
    assert_eq!(
        (nodes.winners().len(), nodes.last_writer()),
        (3, None),
        "the group has written"
    );
    assert_eq!(nodes.get(1), Some(Bytes::from_static(b"20")));
}

#[test]
fn the_next_owner_decides_while_the_preferred_is_away() {
    let mut nodes = Nodes::new(3).for_records();
    for at in [1, 2] {
        nodes.reach_all_but(at, &[0]);
    }
    nodes.change_record(2, claim("c"));
    nodes.change_record(1, claim("b"));
    nodes.hear();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![1], Some(1)));

    // The preferred owner comes back, and is the primary again.
    for at in [1, 2] {
        nodes.reach_all_but(at, &[]);
    }
    nodes.replies.clear();
    let set = Change::Set {
        value: Bytes::from_static(b"d"),
        ends: SetExpiry::Never,
        only_if: OnlyIf::Present,
        is_swap: false,
    };
    nodes.pass_a_round();
    nodes.change_record(2, set);
    nodes.hear();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![2], Some(0)));
}

/// A node that has dropped a write must not answer reads as if it had all data.
#[test]
fn a_push_that_has_waited_on_the_referee_passes_the_write_gate() {
    let mut nodes = Nodes::in_a_group(3);
    nodes.store(1, "lost");
    nodes.queue.clear();
    nodes.store(1, "key");
    for (from, to, mut message) in std::mem::take(&mut nodes.queue) {
        if let PeerMessage::Push { review, .. } = &mut message {
            *review = Review::Write;
        }
        nodes.deliver_one((from, to, message));
    }
    assert_eq!((nodes.get(0), nodes.get(2)), (None, Some("key".into())));
    nodes.node(0).copies().gate().close("its disk is full");
    nodes.tick(130);
    assert!(nodes.node(0).copies().gate().has_missed());
}

/// No owner before it runs the request. So it runs the request itself, and its client gets a normal
/// reply.
#[test]
fn an_owner_decides_itself_when_those_before_it_do_not() {
    let mut nodes = Nodes::new(3).for_records();
    nodes.change_record(2, claim("c"));
    let [(2, 0, forward)] = &nodes.intercept(is_forward)[..] else {
        panic!("{:?}", nodes.queue);
    };
    nodes.queue.push_back((0, 2, declined(forward)));
    nodes.node(1).copies().gate().close("its disk is full");
    nodes.hear_election();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![2], Some(2)));

    // A request that was not sent has not begun.
    nodes.replies.clear();
    nodes.change_record(2, Change::Take);
    let [(2, 0, forward)] = &nodes.intercept(is_forward)[..] else {
        panic!("{:?}", nodes.queue);
    };
    let mut effects = Vec::new();
    nodes
        .node(2)
        .coordinator()
        .dropped(nodes.now(), nodes.id(0), forward, &mut effects);
    nodes.carry_out(2, effects);
    nodes.hear_election();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![2], Some(2)));

    // This node also refuses the request, like any other write that it cannot accept.
    nodes.replies.clear();
    for node in nodes.nodes.iter().flatten() {
        node.copies().gate().close("its disk is full");
    }
    nodes.change_record(2, claim("d"));
    nodes.hear_election();
    let [(2, Reply::Failed(RequestError::WritesStopped(_)))] = &nodes.replies[..] else {
        panic!("{:?}", nodes.replies);
    };
}

/// The change may have been made, so no other owner repeats it.
#[test]
fn a_decision_of_an_owner_that_fell_silent_is_not_known() {
    let mut nodes = Nodes::new(3).for_records();
    nodes.change_record(2, claim("c"));
    assert_eq!(nodes.intercept(is_forward).len(), 1);
    nodes.reach_all_but(2, &[0]);
    nodes.hear_election();
    let [(2, Reply::Failed(RequestError::OwnerSilent { .. }))] = &nodes.replies[..] else {
        panic!("{:?}", nodes.replies);
    };
    nodes.hear();
}

#[test]
fn who_asked_sees_what_was_decided_when_it_is_told() {
    for asker in [1, 2] {
        let mut nodes = Nodes::in_a_group(3);
        nodes.change(asker, claim("mine"));
        while nodes.replies.is_empty() {
            let next = nodes.queue.pop_front().expect("an answer comes");
            nodes.deliver_one(next);
        }
        assert_eq!(nodes.winners(), [asker]);
        assert_eq!(nodes.get(asker), Some(Bytes::from_static(b"mine")));
    }
}

/// The write left from the primary and the message from the asked node, so a third node could get the
/// message first.
#[test]
fn reads_after_a_message_wait_for_the_decision_before_it() {
    let mut nodes = Nodes::in_a_group(3);
    let (key, change) = (Bytes::from("key"), claim("mine"));
    nodes.submit(2, Request::Update { key, change }, ALONE);
    let late = nodes.hear_without(1);
    assert_eq!(nodes.winners(), [2]);

    let publish = |nodes: &mut Nodes| {
        nodes.call(2, |node, now, effects| {
            node.announcer().publish(
                now,
                [("changed".into(), "key".into())].into(),
                false,
                None,
                effects,
            );
        });
    };
    publish(&mut nodes);
    nodes.hear();
    let key = Bytes::from_static(b"key");
    let read = nodes.submit(1, Request::Get { key }, Consistency::default());
    assert_eq!(read, None, "the subscriber's node lacks the write");
    nodes.queue.extend(late);
    nodes.hear();
    assert_eq!(
        nodes.replies.pop(),
        Some((1, Reply::Value(Some("mine".into()))))
    );

    publish(&mut nodes);
    assert_eq!(nodes.queue.len(), 2, "a write is announced once");
}

#[test]
fn a_decision_whose_entry_was_lost_is_answered_when_its_node_has_it() {
    let mut nodes = Nodes::in_a_group(3);
    nodes.change(2, claim("mine"));
    nodes.hear_without(2);
    assert_eq!(nodes.replies, []);
    nodes.hear_election();
    assert_eq!(nodes.winners(), [2]);
    assert_eq!(nodes.get(2), Some(Bytes::from_static(b"mine")));
}

#[test]
fn each_owner_says_for_itself_what_its_copy_has() {
    let mut nodes = Nodes::new(3);
    let (amount, whole) = (1.into(), true);
    nodes.change(0, Change::Add { amount, whole });
    nodes.hear_without(2);
    let Reply::Changed(changed) = nodes.replies.remove(0).1 else {
        panic!("{:?}", nodes.replies);
    };
    let dot = changed.dot.unwrap();
    let partition = ONE;
    let progress = |on_disk| Request::Progress { partition, on_disk };
    for (owner, has_it) in [(0, true), (1, true), (2, false)] {
        let (now, id) = (nodes.now(), nodes.id(owner));
        let mut effects = Vec::new();
        let reply =
            nodes
                .node(1)
                .coordinator()
                .ask_owner(now, id, progress(false), || 7, &mut effects);
        nodes.carry_out(1, effects);
        nodes.replies.extend(reply.map(|reply| (7, reply)));
        nodes.hear();
        let Some((7, Reply::Progress(clock))) = nodes.replies.pop() else {
            panic!("{:?}", nodes.replies);
        };
        assert_eq!(clock.contains(dot), has_it, "node {owner}");
    }

    // No other owner can answer for this one.
    let (now, id) = (nodes.now(), nodes.id(2));
    let mut effects = Vec::new();
    let reply = nodes
        .node(1)
        .coordinator()
        .ask_owner(now, id, progress(false), || 7, &mut effects);
    assert_eq!(reply, None);
    assert_eq!(
        nodes.node(1).coordinator().primary(now, ONE),
        Some(nodes.id(0))
    );
    nodes.reach_all_but(1, &[2]);
    let silent = nodes.replies.pop();
    let is_silence = |reply| matches!(reply, Reply::Failed(RequestError::OwnerSilent { .. }));
    assert!(silent.is_some_and(|(waiter, reply)| waiter == 7 && is_silence(reply)));
    nodes.reach_all_but(1, &[0, 2]);
    assert_eq!(
        nodes.node(1).coordinator().primary(now, ONE),
        Some(nodes.id(1))
    );
    let reply =
        nodes
            .node(1)
            .coordinator()
            .ask_owner(now, nodes.id(1), progress(true), || 7, &mut effects);
    assert_eq!(reply, Some(Reply::Failed(RequestError::InMemory)));
}

/// It may have missed changes that another primary made while it was not running.
#[test]
fn one_that_has_just_started_leaves_it_to_others_until_it_has_compared_itself() {
    let mut nodes = Nodes::new(3).for_records();
    nodes.node(0).anti_entropy().fall_back();
    nodes.change_record(0, claim("a"));
    nodes.change_record(2, claim("c"));
    nodes.hear();
    assert_eq!((nodes.winners().len(), nodes.last_writer()), (1, Some(1)));
    nodes.pass_a_round();
    nodes.change_record(2, Change::Take);
    nodes.hear();
    assert_eq!(nodes.last_writer(), Some(0));
}

/// More than half of the others have these changes, but one of them may lack some.
#[test]
fn one_that_has_just_started_compares_itself_with_half_of_the_others() {
    let mut nodes = Nodes::new(5).for_records();
    nodes.node(0).anti_entropy().fall_back();
    for (other, primary) in [(1, 1), (2, 0)] {
        let (now, even) = (nodes.now(), Input::Same(nodes.id(other)));
        nodes
            .node(0)
            .anti_entropy()
            .handle(&mut Call::new(now, &mut Vec::new()), even);
        nodes.change_record(
            4,
            Change::Append {
                tail: Bytes::from_static(b"x"),
            },
        );
        nodes.hear();
        assert_eq!(nodes.last_writer(), Some(primary), "even with {other}");
    }
}

/// It has not found the others yet, and one of them may be the primary.
#[test]
fn one_that_has_just_started_refuses_to_decide_until_it_is_sure_to_be_alone() {
    let mut nodes = Nodes::new(3).for_records();
    nodes.reach_all_but(0, &[1, 2]);
    nodes.node(0).anti_entropy().fall_back();
    nodes.change_record(1, claim("b"));
    nodes.change_record(0, claim("a"));
    nodes.wait_in_vain();
    let refused = Reply::Failed(RequestError::Undecided(SYSTEM.0));
    assert_eq!(nodes.replies, [(0, refused.clone())]);

    // It has found another owner that has just started too, and that one knows no more.
    nodes.replies.clear();
    nodes.queue.clear();
    nodes.reach_all_but(0, &[2]);
    nodes.change_record(0, claim("a"));
    let [(0, 1, forward)] = &nodes.intercept(is_forward)[..] else {
        panic!("{:?}", nodes.queue);
    };
    nodes.queue = [(1, 0, declined(forward))].into();
    nodes.elapsed += Duration::from_millis(1_100);
    nodes.hear();
    assert_eq!(nodes.replies, [(0, refused)]);

    nodes.replies.clear();
    nodes.reach_all_but(0, &[1, 2]);
    nodes.elapsed += Duration::from_secs(10);
    nodes.change_record(0, claim("a"));
    nodes.hear();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![0], Some(0)));
}

/// The others have found it, but it has not found them.
#[test]
fn one_that_has_just_started_decides_alone_only_when_it_is_sure_to_be_alone() {
    let mut nodes = Nodes::new(3).for_records();
    nodes.reach_all_but(0, &[1, 2]);
    nodes.node(0).anti_entropy().fall_back();
    nodes.change_record(2, claim("c"));
    nodes.hear();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![2], Some(1)));

    // Now the asking node reaches no other owner either.
    nodes.reach_all_but(2, &[1]);
    nodes.replies.clear();
    nodes.change_record(2, Change::Take);
    nodes.hear_election();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![2], Some(2)));
    nodes.replies.clear();
    nodes.pass_a_round();
    nodes.change_record(2, claim("d"));
    nodes.hear();
    assert_eq!((nodes.winners(), nodes.last_writer()), (vec![2], Some(0)));
}

/// The second owner lacks the write when it is asked, and fetches it first.
#[test]
fn a_client_finds_its_write_at_the_next_owner() {
    let mut nodes = Nodes::sharing(3, 2);
    let (key, value) = (Bytes::from("key"), Bytes::from("new"));
    let put = Request::Put {
        key: key.clone(),
        value: value.clone(),
        context: None,
    };
    nodes.reach_all_but(0, &[2]);
    nodes.submit(0, put, ALONE);
    nodes.deliver_if(|message| !is_push(message));
    assert_matches!(nodes.replies.pop(), Some((0, Reply::Stored(_))));
    nodes.reach_all_but(0, &[1]);
    nodes.submit(0, Request::Get { key }, ALONE);
    nodes.hear();
    assert_eq!(nodes.replies, []);
    nodes.pass(1);
    assert_eq!(nodes.replies, [(0, Reply::Value(Some(value)))]);
}

#[test]
fn a_withdrawn_write_that_finds_no_other_owner_is_not_called_refused() {
    let mut nodes = Nodes::opened(4, 3, true);
    let (key, all) = (Bytes::from("key"), Consistency::default());
    let put = |value: &'static str| Request::Put {
        key: key.clone(),
        value: value.into(),
        context: None,
    };
    nodes.submit(0, put("old"), all);
    nodes.pass(1);
    nodes.replies.clear();
    nodes.submit(0, put("new"), all);
    nodes.deliver_if(|message| !matches!(message, PeerMessage::Forwarded(..)));
    nodes.reach_all_but(0, &[1, 2, 3]);
    nodes.pass(1);
    assert_eq!(nodes.replies, [], "a link may open again");
    nodes.pass(2);
    let [(0, Reply::Failed(RequestError::OwnerSilent { .. }))] = &nodes.replies[..] else {
        panic!("{:?}", nodes.replies);
    };
    let written = nodes.submit(2, Request::Get { key }, ALONE);
    assert_eq!(written, Some(Reply::Value(Some("new".into()))));
}

/// The deletion of a large key through a node without a copy once got `TIMEOUT`, and was not finished.
#[test]
fn a_request_waits_for_an_owner_that_is_only_busy() {
    let mut nodes = Nodes::opened(4, 3, true);
    let get = Request::Get { key: "key".into() };
    nodes.submit(0, get, Consistency::default());
    let late = nodes.intercept(is_forward);
    nodes.pass(5);
    assert_eq!(nodes.replies, []);
    nodes.queue.extend(late);
    nodes.pass(1);
    assert_eq!(nodes.replies, [(0, Reply::Value(None))]);
}

/// The primary once waited for no earlier write while it removed the rows of a large key.
#[test]
fn a_decision_waits_for_the_pushes_of_its_node_but_not_for_a_second_large_deletion() {
    // With the engine in memory, all decisions of a partition wait for a removal.
    let mut nodes = Nodes::on(Simulated::new, 3, u8::MAX, false).deciding();
    nodes.pass_a_round();
    let keys = ["one", "two"].map(Bytes::from);
    for key in keys.clone() {
        let alter = CollectionWrite::Ordered(OrderedWrite::Push {
            side: Side::Last,
            items: vec!["job".into(); 600],
            if_exists: false,
        });
        let kind = CollectionKind::List;
        nodes.submit(1, Request::Alter { key, kind, alter }, ALONE);
    }
    nodes.pass(1);
    // Only ticks remove rows, so the second range has to wait on the primary.
    for key in keys {
        nodes.submit(1, Request::Delete { key, context: None }, ALONE);
        nodes.deliver();
        while nodes
            .node(1)
            .copies()
            .copy_is(ONE, |copy| copy.rows().is_removing())
        {
            nodes.elapsed += Duration::from_millis(1);
            nodes.call(1, |node, now, effects| node.handle_timeout(now, effects));
        }
    }
    nodes.store(1, "key");
    let pushes = nodes.intercept(|message| matches!(message, PeerMessage::Push { .. }));
    nodes.replies.clear();
    nodes.change(1, Change::Append { tail: "!".into() });
    nodes.deliver();
    assert_eq!(nodes.replies, []);
    pushes.into_iter().for_each(|push| nodes.deliver_one(push));
    nodes.step(0);
    nodes.deliver();
    assert!(
        nodes
            .node(0)
            .copies()
            .copy_is(ONE, |copy| copy.rows().is_removing())
    );
    assert_eq!(nodes.get(0), Some("key!".into()));
}

#[test]
fn one_request_deletes_a_large_key_while_a_member_stands_in_for_an_owner() {
    let mut nodes = Nodes::opened(4, 3, true);
    let (key, kind) = (|| Bytes::from("key"), CollectionKind::List);
    let alter = CollectionWrite::Ordered(OrderedWrite::Push {
        side: Side::Last,
        items: vec!["job".into(); 600],
        if_exists: false,
    });
    nodes.submit(
        1,
        Request::Alter {
            key: key(),
            kind,
            alter,
        },
        ALONE,
    );
    nodes.pass(1);
    nodes.nodes[3] = None;
    (0..3).for_each(|at| nodes.reach_all_but(at, &[3]));
    assert_eq!(
        nodes.submit(
            1,
            Request::Delete {
                key: key(),
                context: None
            },
            ALONE
        ),
        None
    );
    nodes.deliver();
    let (key, ask) = (key(), CollectionRead::Count);
    assert_eq!(
        nodes.submit(2, Request::Ask { key, kind, ask }, ALONE),
        Some(Reply::Number(0))
    );
}

/// These nodes have no group, so the push cannot be a decision.
#[test]
fn a_forwarded_push_whose_owner_is_killed_is_not_repeated() {
    for has_run in [false, true] {
        let mut nodes = Nodes::opened(4, 3, true);
        let (key, kind) = (Bytes::from("key"), CollectionKind::List);
        let (count, all) = (
            Request::Ask {
                key: key.clone(),
                kind,
                ask: CollectionRead::Count,
            },
            Consistency::default(),
        );
        nodes.submit(0, count, all);
        nodes.pass(1);
        nodes.replies.clear();
        let alter = CollectionWrite::Ordered(OrderedWrite::Push {
            side: Side::Last,
            items: vec!["job".into()],
            if_exists: false,
        });
        let push = Request::Alter {
            key: key.clone(),
            kind,
            alter,
        };
        nodes.submit(0, push, Consistency::default());
        nodes.deliver_if(|message| has_run && !matches!(message, PeerMessage::Pushed(..)));
        assert_eq!(nodes.replies, []);
        nodes.nodes[1] = None;
        for at in [0, 2, 3] {
            nodes.reach_all_but(at, &[1]);
        }
        nodes.pass(1);
        assert_matches!(
            nodes.replies[..],
            [(0, Reply::Failed(RequestError::OwnerSilent { .. }))],
            "{has_run}: {:?}",
            nodes.replies
        );
        let ask = CollectionRead::Count;
        let count = nodes.submit(2, Request::Ask { key, kind, ask }, ALONE);
        assert_eq!(count, Some(Reply::Number(has_run.into())), "{has_run}");
    }
}

#[test]
fn reads_do_not_go_back_when_their_node_stops_being_an_owner() {
    let mut nodes = Nodes::new(2);
    nodes.store(0, "key");
    nodes.queue.clear();
    // As after a split, in which all replicas on this side had the write.
    for copy in nodes
        .node(0)
        .copies()
        .shard_of(ONE)
        .lock()
        .partitions
        .values_mut()
    {
        copy.collect(&Default::default());
    }
    let owner = nodes.ids[0];
    nodes
        .call(1, |node, now, effects| {
            node.cluster()
                .remove(now, owner, Default::default(), effects)
        })
        .unwrap();
    nodes.deliver_if(|message| matches!(message, PeerMessage::Roster { .. }));
    is_read_elsewhere(nodes);
}

/// The first node forwards a read of `key`, and gets the value that it has stored.
fn is_read_elsewhere(mut nodes: Nodes) {
    let get = Request::Get { key: "key".into() };
    assert_eq!(nodes.submit(0, get, Consistency::default()), None);
    nodes.deliver();
    nodes.pass(2);
    assert_eq!(nodes.replies, [(0, Reply::Value(Some("key".into())))]);
}

#[test]
fn an_owner_that_passes_a_read_on_names_its_own_writes() {
    let mut nodes = Nodes::new(2);
    nodes.store(0, "key");
    nodes.store(1, "other");
    nodes.queue.clear();
    let mut writes = Vec::new();
    (nodes.node(1)).inspect(|copy| writes.push((copy.id(), copy.history().of_recent_writers())));
    nodes.deliver_one((1, 0, PrimaryMessage::Preceding(writes).into()));
    nodes.wait_in_vain();
    is_read_elsewhere(nodes);
}

/// Each owner leaves the answer to the other one. The first must not answer then either.
#[test]
fn owners_that_all_lack_a_required_write_say_so() {
    let mut nodes = Nodes::new(2);
    let lost = Dot {
        actor: ActorId {
            node: NodeId(9),
            incarnation: 1,
        },
        n: 1,
    };
    let writes = vec![(ONE, [lost].into_iter().collect())];
    nodes.deliver_one((1, 0, PrimaryMessage::Preceding(writes).into()));
    nodes.wait_in_vain();
    let read = |nodes: &mut Nodes| {
        let key = Bytes::from_static(b"key");
        let (now, mut effects) = (nodes.now(), Vec::new());
        let (request, one) = (Request::Get { key }, Consistency::default());
        let reply = nodes.node(0).submit(now, request, one, || 0, &mut effects);
        nodes.carry_out(0, effects);
        nodes.hear();
        reply
    };
    assert_eq!(read(&mut nodes), None);
    assert_eq!(nodes.replies, []);
    nodes.pass_a_round();
    let lacking = Reply::Failed(RequestError::Lacking(ONE.0));
    assert_eq!(nodes.replies, [(0, lacking)]);
    assert_eq!(read(&mut nodes), Some(Reply::Value(None)));
}

/// A node without data that has founded a provisional cluster, because it has joined no seed.
fn without_seeds(replicas: u8, missing: MissingSeeds) -> Nodes {
    let engine: Arc<dyn Engine> = Arc::new(Memory::new());
    let params = NodeParams {
        replicas,
        ..params(NodeId(1))
    };
    let node = Node::open(&params, &engine, SmallRng::seed_from_u64(1), at(0)).unwrap();
    node.cluster().note_seeds(missing);
    let mut nodes = Nodes::of([node], Owners { loses: |_| false }).deciding();
    assert!(nodes.call(0, |node, now, effects| {
        node.cluster().found_provisionally(now, effects)
    }));
    nodes
}

/// A member that had lost its disk and was cut off gave the locks of its cluster a second time.
#[test]
fn a_node_whose_seeds_are_silent_decides_only_when_an_operator_says_so() {
    let mut nodes = without_seeds(3, MissingSeeds::Silent);
    nodes.store(0, "plain");
    nodes.change(0, claim("first"));
    nodes.pass(1);
    assert_eq!(nodes.replies, []);
    nodes.pass(1);
    let refused = &nodes.replies[..];
    let is_refused = matches!(refused, [(0, Reply::Failed(RequestError::NoSeed { .. }))]);
    assert!(is_refused, "{refused:?}");
    assert_eq!(nodes.get(0), None);

    nodes.change(0, claim("second"));
    assert!(nodes.node(0).cluster().go_on_without_seeds());
    nodes.tick(10);
    assert_eq!(nodes.winners(), [0]);
    assert!(!nodes.node(0).cluster().go_on_without_seeds());
}

#[test]
fn the_first_node_of_a_cluster_decides_before_its_seeds_run() {
    let cases = [
        (3, MissingSeeds::None),
        (3, MissingSeeds::Absent),
        (2, MissingSeeds::Silent),
    ];
    for (replicas, missing) in cases {
        let mut nodes = without_seeds(replicas, missing);
        nodes.change(0, claim("first"));
        assert_eq!(nodes.winners(), [0], "{replicas} {missing:?}");
    }
}

#[test]
fn a_strict_decision_waits_for_seeds_that_do_not_run() {
    let mut nodes = without_seeds(3, MissingSeeds::Absent);
    let request = Request::Update {
        key: Bytes::from_static(b"key"),
        change: claim("first"),
    };
    let strict = Consistency {
        write: ConsistencyLevel::StrictQuorum,
        ..Consistency::default()
    };
    assert_eq!(nodes.submit(0, request, strict), None);
    assert_eq!(nodes.replies, []);
    nodes.call(0, |node, now, effects| {
        node.cluster().establish(now, effects)
    });
    nodes.tick(10);
    assert_eq!(nodes.winners(), [0]);
}
