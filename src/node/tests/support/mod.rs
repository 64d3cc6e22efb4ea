//! Helpers for the tests of this module.

use std::assert_matches;
use std::collections::VecDeque;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{Keyspace, Profile};
use netdb_replication::{
    Call, Consistency, ConsistencyLevel, Durability, Input, PeerMessage, Reply, Request, SyncParams,
};
use netdb_store::Options;
use netdb_store::engine::Engine;

use crate::{Effect, MemberParams, Node, NodeParams, Note, settled};

/// The wall clock at the start of a test, in milliseconds since the Unix epoch.
pub(super) const START_MS: u64 = 1_000_000;

/// The time `ms` milliseconds after the start of a test.
pub(super) fn at(ms: u64) -> Now {
    Now {
        mono: Instant::from_elapsed(Duration::from_millis(ms)),
        wall_ms: START_MS + ms,
    }
}

/// A node with one partition and no limits of its own.
pub(crate) fn params(me: NodeId) -> NodeParams {
    NodeParams {
        me,
        member: MemberParams {
            profile: Profile::new(me, &me.to_string()),
            generation: 1,
            replace: None,
            evict_after: Duration::MAX,
            former_clusters: Vec::new(),
            founds_full_copies: false,
        },
        keyspace: Keyspace::by_hash(1, 0),
        replicas: u8::MAX,
        timeout: Duration::from_secs(2),
        sync: SyncParams::default(),
        sync_rate: NonZeroU64::MAX,
        durability: Durability::default(),
        options: Options::default(),
        has_leases: false,
    }
}

/// `node` reaches `peer` and finds itself in sync: it no longer counts as just started.
pub(super) fn meet(node: &Node, peer: NodeId) {
    node.cluster().reach(at(0), [peer].into(), &mut Vec::new());
    node.anti_entropy()
        .handle(&mut Call::new(at(0), &mut Vec::new()), Input::Same(peer));
}

/// The engine of a node that has always been in a cluster of these members.
pub(crate) fn remembering<E: Engine + 'static>(engine: E, members: &[NodeId]) -> Arc<dyn Engine> {
    engine.put_metadata(&settled(members).unwrap()).unwrap();
    Arc::new(engine)
}

/// Nodes in one thread, the messages between them, and what they have reported. `X` is what one
/// test file adds. Nodes have the ids 1, 2, 3 and so on, unless a test sorts them.
pub(super) struct TestCluster<X = ()> {
    /// `None`: the node is stopped.
    pub(super) nodes: Vec<Option<Node>>,
    pub(super) ids: Vec<NodeId>,
    pub(super) elapsed: Duration,
    /// The messages under way, each with its sender and its receiver.
    pub(super) queue: VecDeque<(usize, usize, PeerMessage)>,
    /// The late replies, each with its waiter.
    pub(super) replies: Vec<(usize, Reply)>,
    pub(super) notes: Vec<(usize, Note)>,
    pub(super) expired: Vec<Bytes>,
    /// The turns that have begun.
    pub(super) turns: Vec<u64>,
    /// Whether the nodes take the steps of their groups by themselves.
    pub(super) decides: bool,
    pub(super) extra: X,
}

/// The id of the node at this place.
pub(super) fn id(at: usize) -> NodeId {
    NodeId(at as u64 + 1)
}

impl<X> TestCluster<X> {
    pub(super) fn of(nodes: impl IntoIterator<Item = Node>, extra: X) -> Self {
        let nodes: Vec<_> = nodes.into_iter().map(Some).collect();
        Self {
            ids: (0..nodes.len()).map(id).collect(),
            nodes,
            elapsed: Duration::ZERO,
            queue: VecDeque::new(),
            replies: Vec::new(),
            notes: Vec::new(),
            expired: Vec::new(),
            turns: Vec::new(),
            decides: false,
            extra,
        }
    }

    pub(super) fn now(&self) -> Now {
        at(self.elapsed.as_millis() as u64)
    }

    pub(super) fn node(&self, at: usize) -> &Node {
        self.nodes[at].as_ref().expect("it runs")
    }

    /// The places of the nodes that run.
    pub(super) fn running(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.nodes.len()).filter(|at| self.nodes[*at].is_some())
    }

    /// Calls a node, and carries out the effects.
    pub(super) fn call<T>(
        &mut self,
        at: usize,
        step: impl FnOnce(&Node, Now, &mut Vec<Effect>) -> T,
    ) -> T {
        let mut effects = Vec::new();
        let done = step(self.node(at), self.now(), &mut effects);
        self.carry_out(at, effects);
        done
    }

    /// The reply that a client gets at once. Other replies come later, to the waiter `at`.
    pub(super) fn submit(
        &mut self,
        at: usize,
        request: Request,
        consistency: Consistency,
    ) -> Option<Reply> {
        self.call(at, |node, now, effects| {
            node.submit(now, request, consistency, || at, effects)
        })
    }

    /// Stores a key, with itself as its value, and waits for no other replica.
    pub(super) fn store(&mut self, at: usize, key: &str) {
        let key = Bytes::from(key.to_owned());
        let put = Request::Put {
            value: key.clone(),
            key,
            context: None,
        };
        let reply = self.submit(at, put, ALONE);
        assert_matches!(reply, Some(Reply::Stored(_)));
    }

    /// Lets a node reach these others only.
    pub(super) fn reach(&mut self, at: usize, others: &[usize]) {
        let others = others.iter().filter(|other| **other != at);
        let reachable = others.map(|other| self.ids[*other]).collect();
        self.call(at, |node, now, effects| {
            node.cluster().reach(now, reachable, effects)
        });
    }

    /// Lets these nodes reach each other.
    pub(super) fn connect(&mut self, linked: &[usize]) {
        for at in linked {
            self.reach(*at, linked);
        }
    }

    pub(super) fn carry_out(&mut self, at: usize, effects: Vec<Effect>) {
        let is_woken = effects.contains(&Effect::Decide);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    let to = self.ids.iter().position(|id| *id == to).unwrap();
                    self.queue.push_back((at, to, message));
                }
                Effect::Reply { waiter, reply } => {
                    self.replies.push((waiter.into_client().unwrap(), reply))
                }
                Effect::Note(note) => self.notes.push((at, note)),
                Effect::Expired { key, .. } => self.expired.push(key),
                Effect::FsyncNow => self.sync(at),
                Effect::Resume(id) => {
                    while self.call(at, |node, now, effects| {
                        node.coordinator().resume(now, id, effects)
                    }) {}
                }
                Effect::Run { turn, .. } => self.turns.push(turn),
                Effect::Queued | Effect::TakeIn | Effect::Decide | Effect::Publish(_) => {}
                Effect::Transmit => self.call(at, |node, now, effects| {
                    node.announcer().transmit(now, effects)
                }),
                Effect::Deliver(_) | Effect::Survey { .. } => {}
            }
        }
        if is_woken && self.decides {
            self.step(at);
        }
    }

    /// The groups of a node take a step.
    pub(super) fn step(&mut self, at: usize) {
        self.call(at, |node, now, effects| {
            node.step_decisions(now, effects);
            node.apply_decisions(now, effects);
        });
    }

    /// From now on the nodes take the steps of their groups by themselves.
    pub(super) fn deciding(mut self) -> Self {
        self.decides = true;
        self.tick(0);
        self
    }

    /// What a node has committed is on its disk now.
    fn sync(&mut self, at: usize) {
        if let Some(syncing) = self.node(at).copies().begin_fsync() {
            self.call(at, |node, now, effects| {
                node.end_fsync(now, syncing, true, effects);
            });
        }
    }

    /// Delivers all messages for which `arrives` is true, and those that they cause. The sender of
    /// a message to a stopped node is told that it was dropped.
    pub(super) fn deliver_if(&mut self, mut arrives: impl FnMut(&PeerMessage) -> bool) {
        while let Some(next) = self.queue.pop_front() {
            if arrives(&next.2) {
                self.deliver_one(next);
            }
        }
    }

    pub(super) fn deliver(&mut self) {
        self.deliver_if(|_| true);
    }

    pub(super) fn deliver_one(&mut self, (from, to, message): (usize, usize, PeerMessage)) {
        let (sender, receiver) = (self.ids[from], self.ids[to]);
        if self.nodes[to].is_some() {
            self.call(to, |node, now, effects| {
                node.receive(now, sender, message, effects);
            });
        } else if self.nodes[from].is_some() {
            self.call(from, |node, now, effects| {
                node.coordinator().dropped(now, receiver, &message, effects);
            });
        }
    }

    /// The time passes for which a delta waits for the pushes of its writes.
    pub(super) fn give_up_pushes(&mut self) {
        self.tick(100);
    }

    /// Time passes, and all nodes do the work that is due. No message is delivered yet.
    pub(super) fn tick(&mut self, ms: u64) {
        self.elapsed += Duration::from_millis(ms);
        for at in self.running().collect::<Vec<_>>() {
            self.call(at, |node, now, effects| node.handle_timeout(now, effects));
            if self.decides {
                self.step(at);
            }
            self.sync(at);
        }
    }

    /// Lets time pass in steps of 100 milliseconds, and delivers the messages for which `arrives`
    /// is true.
    pub(super) fn pass_if(
        &mut self,
        time: Duration,
        mut arrives: impl FnMut(&PeerMessage) -> bool,
    ) {
        let until = self.elapsed + time;
        while self.elapsed < until {
            self.tick(100);
            self.deliver_if(&mut arrives);
        }
    }

    pub(super) fn pass(&mut self, seconds: u64) {
        self.pass_if(Duration::from_secs(seconds), |_| true);
    }
}

/// Writes wait for no other replica.
pub(super) const ALONE: Consistency = Consistency {
    read: ConsistencyLevel::One,
    write: ConsistencyLevel::One,
    durability: Durability::Interval,
};
