//! One counter whose nodes restart: which replica takes over which sums, and when (R27 of
//! `store/partition`, docs/design/restarts.md).
//!
//! Every addition adds one, so a replica must show the number of additions that took effect there.
//! A sum taken over twice counts twice; one refused for good is missing. A state is the schedule
//! that leads to it, replayed on real partitions; states that look the same are one.
//!
//! A message may arrive at any time until all replicas have been connected for a while. After that
//! it has arrived or is lost (`SETTLED_AFTER` in `node`).

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::object::Decimal;
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_store::engine::{Engine, Simulated};
use netdb_store::exchange::{FullRequest, Push};
use netdb_store::{
    Applied, DeltaAnswer, FullChunk, FullSource, InjectedFault, Options, Partition,
    Write as Operation,
};
use stateright::{Checker, HasDiscoveries, Model, Property};

use super::{LIMIT_SMALL, say};

const PARTITION: PartitionId = PartitionId(0);
const COUNTER: &[u8] = b"visits";
const NOON_MS: u64 = 43_200_000;

/// Rounds of exchange after which every actor is closed that can be.
const ROUNDS: usize = 6;

/// One exploration.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    name: &'static str,
    /// The first two are replicas. A third one is a former replica that keeps its copy.
    nodes: usize,
    /// The number of nodes at which clients add.
    adders: usize,
    additions: usize,
    restarts: usize,
    fsyncs: usize,
    settles: usize,
    /// Steps before the exploration begins. They count towards the limits.
    before: &'static [Action],
    mutation: Option<InjectedFault>,
}

/// Two replicas, one of which restarts repeatedly.
const REPLICAS: Scenario = Scenario {
    name: "sums, 2 replicas",
    nodes: 2,
    adders: 1,
    additions: 3,
    restarts: 2,
    fsyncs: 0,
    settles: 1,
    before: &[],
    mutation: None,
};

/// Two replicas that have both added and restarted.
const BOTH: Scenario = Scenario {
    name: "sums, both restarted",
    adders: 2,
    additions: 6,
    before: &[
        Action::Add(0),
        Action::Deliver(0, 1),
        Action::Add(1),
        Action::Deliver(1, 0),
        Action::Restart(0),
        Action::Restart(1),
    ],
    ..REPLICAS
};

/// Two replicas. One of them lost an addition that only a former replica still has.
const FORMER: Scenario = Scenario {
    name: "sums, former replica",
    nodes: 3,
    additions: 4,
    restarts: 1,
    before: &[
        Action::Add(0),
        Action::Deliver(0, 1),
        Action::Deliver(0, 2),
        Action::Fsync(0),
        Action::Add(0),
        Action::Deliver(1, 2),
        Action::LoseTail(0),
    ],
    ..REPLICAS
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    /// A client adds one.
    Add(usize),
    /// A push arrives.
    Deliver(usize, usize),
    /// The second node fetches everything that the first has.
    Pull(usize, usize),
    Fsync(usize),
    /// A restart after a clean stop.
    Restart(usize),
    /// A restart after a power loss.
    LoseTail(usize),
    /// All replicas are connected for a while.
    Settle,
}

/// The additions that have taken effect somewhere, by number.
type Known = BTreeSet<usize>;

struct Replica {
    id: NodeId,
    disk: Arc<Simulated>,
    partition: Partition,
    openings: u64,
    known: Known,
    durable: Known,
    /// 1 if all replicas have been connected since this one started, otherwise 0.
    settled: usize,
}

struct Sent {
    push: Push,
    carries: Known,
}

struct World {
    scenario: Scenario,
    nodes: Vec<Replica>,
    sent: Vec<Option<Sent>>,
    additions: usize,
}

impl World {
    fn new(scenario: Scenario) -> Self {
        let node = |at: usize| {
            let (id, disk) = (NodeId(at as u64 + 1), Arc::new(Simulated::new()));
            Replica {
                partition: open(id, 1, &disk, scenario),
                id,
                disk,
                openings: 1,
                known: Known::new(),
                durable: Known::new(),
                settled: 0,
            }
        };
        Self {
            scenario,
            nodes: (0..scenario.nodes).map(node).collect(),
            sent: Vec::new(),
            additions: 0,
        }
    }

    fn after(scenario: Scenario, path: &[Action]) -> Self {
        let mut world = Self::new(scenario);
        path.iter().for_each(|action| world.act(*action));
        world
    }

    fn act(&mut self, action: Action) {
        match action {
            Action::Add(at) => self.add(at),
            Action::Deliver(message, to) => {
                let Some(sent) = &self.sent[message] else {
                    return;
                };
                let node = &mut self.nodes[to];
                let applied = node.partition.apply_push(sent.push.clone(), NOON_MS);
                if applied.expect("a healthy disk") == Applied::New {
                    node.known.extend(&sent.carries);
                }
            }
            Action::Pull(from, to) => self.pull(from, to),
            Action::Fsync(at) => {
                let node = &mut self.nodes[at];
                node.disk.fsync().expect("a healthy disk");
                node.durable.clone_from(&node.known);
            }
            Action::Restart(at) => {
                self.act(Action::Fsync(at));
                self.reopen(at);
            }
            Action::LoseTail(at) => {
                let node = &mut self.nodes[at];
                node.disk.crash_losing_tail();
                node.known.clone_from(&node.durable);
                self.reopen(at);
            }
            Action::Settle => self.settle(),
        }
    }

    fn add(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let add = Operation::Add {
            amount: Decimal::from(1),
            gone_before_ms: 0,
        };
        let written = node
            .partition
            .writer()
            .write(COUNTER.into(), add, None, NOON_MS);
        let push = written.expect("a healthy disk").expect("an addition");
        node.known.insert(self.additions);
        self.additions += 1;
        self.sent.push(Some(Sent {
            push,
            carries: node.known.clone(),
        }));
    }

    fn reopen(&mut self, at: usize) {
        let scenario = self.scenario;
        let node = &mut self.nodes[at];
        node.openings += 1;
        node.settled = 0;
        node.partition = open(node.id, node.openings, &node.disk, scenario);
    }

    fn pull(&mut self, from: usize, to: usize) {
        let [source, asker] = self.nodes.get_disjoint_mut([from, to]).expect("two nodes");
        loop {
            let digest = asker.partition.digest();
            let applied = match source.partition.history().delta(&digest) {
                DeltaAnswer::Nothing | DeltaAnswer::Unsure => break,
                DeltaAnswer::Delta(delta) => asker.partition.apply_delta(delta, NOON_MS),
                DeltaAnswer::Full => pull_full(source, asker),
                DeltaAnswer::Range(_) => unreachable!("nobody deletes ranges here"),
            };
            if applied.expect("a healthy disk") != Applied::New {
                return;
            }
        }
        asker.known.extend(&source.known);
    }

    /// All replicas are connected, and no message is in flight any more.
    fn settle(&mut self) {
        self.sent.iter_mut().for_each(|sent| *sent = None);
        let (replicas, others) = self.nodes.split_at_mut(2);
        let ids = |nodes: &[Replica]| nodes.iter().map(|node| node.id).collect::<BTreeSet<_>>();
        let (all, others_ids) = (ids(replicas), ids(others));
        for _ in 0..ROUNDS {
            for node in replicas.iter_mut() {
                let mut peers = all.clone();
                peers.remove(&node.id);
                for other in others.iter() {
                    let holds = !other.partition.clock().is_empty();
                    node.partition.note_holding(other.id, holds);
                }
                let promises = node.partition.tend(&peers, &others_ids, true);
                if promises.expect("a healthy disk") {
                    node.disk.fsync().expect("a healthy disk");
                    node.durable.clone_from(&node.known);
                    node.partition.confirm();
                }
                node.settled = 1;
            }
            let said: Vec<_> = replicas
                .iter()
                .map(|node| {
                    let partition = &node.partition;
                    (
                        node.id,
                        partition.digest(),
                        partition.dead_actors().closing_answer(),
                    )
                })
                .collect();
            for node in replicas.iter_mut() {
                for (from, digest, closing) in said.iter().filter(|said| said.0 != node.id) {
                    node.partition.note_opening(*from, digest.asker);
                    node.partition.note_digest(*from, &digest.clock);
                    let noted = node.partition.note_closing(*from, closing.clone());
                    noted.expect("an honest word");
                }
            }
        }
    }

    /// The reason why some addition does not count exactly once, if there is one: now, or after all
    /// nodes have fetched each other's data.
    fn broken(&mut self) -> Option<String> {
        self.miscounted().or_else(|| {
            let all: Known = self.nodes.iter().flat_map(|n| n.known.clone()).collect();
            let count = self.nodes.len();
            for _ in 0..2 {
                for to in 0..count {
                    for from in (0..count).filter(|from| *from != to) {
                        self.pull(from, to);
                    }
                }
            }
            let missing = self.nodes.iter().find(|node| node.known != all);
            let missing = missing.map(|node| format!("{:?} never gets {all:?}", node.id));
            missing.or_else(|| self.miscounted())
        })
    }

    fn miscounted(&self) -> Option<String> {
        self.nodes.iter().find_map(|node| {
            let (shown, known) = (node.shown(), node.known.len());
            (shown != known.to_string())
                .then(|| format!("{:?} shows {shown} after {known} additions", node.id))
        })
    }

    /// Everything that later steps depend on, as text.
    fn look(&self) -> String {
        let mut look = String::new();
        for node in &self.nodes {
            let object = node
                .partition
                .rows()
                .object(COUNTER)
                .expect("a readable disk");
            let stats = node.partition.stats();
            let _ = write!(
                look,
                "{:?} {} {} {} {:?} {:?} {:?} {:?} {} {}|",
                node.partition.actor(),
                node.settled,
                node.shown(),
                node.disk.unsynced() > 0,
                node.partition.clock(),
                object.versions.dots().collect::<Vec<_>>(),
                node.known,
                node.durable,
                stats.frozen,
                stats.closed,
            );
        }
        for sent in self.sent.iter().flatten() {
            let _ = write!(look, "{:?} {:?}|", sent.push.dot, sent.carries);
        }
        look
    }
}

impl Replica {
    fn shown(&self) -> String {
        let shown = self.partition.rows().read(COUNTER, NOON_MS);
        let shown = shown.expect("a readable disk");
        shown.map_or("0".into(), |version| {
            String::from_utf8_lossy(&version.value).into_owned()
        })
    }
}

fn open(id: NodeId, opening: u64, disk: &Arc<Simulated>, scenario: Scenario) -> Partition {
    let actor = ActorId {
        node: id,
        incarnation: opening,
    };
    let options = Options {
        keyspace: Keyspace::by_hash(1, 0),
        mutation: scenario.mutation,
        ..Options::default()
    };
    Partition::open(PARTITION, actor, disk.clone(), options).expect("a healthy disk")
}

fn pull_full(source: &Replica, asker: &mut Replica) -> Result<Applied, netdb_store::StoreError> {
    let request = FullRequest {
        partition: PARTITION,
        asker: asker.partition.actor(),
        clock: asker.partition.clock().clone(),
    };
    let mut source = FullSource::of(source.partition.rows(), &request, 1)?;
    for sequence in 0.. {
        match source.chunk(sequence)? {
            Some(FullChunk::Rows(rows)) => drop(asker.partition.stage(rows)),
            Some(FullChunk::End(end)) => return asker.partition.apply_full(end, NOON_MS),
            None => break,
        }
    }
    unreachable!("a full sync has an end")
}

/// A schedule. Schedules that lead to the same `look` are the same state.
#[derive(Clone, Debug)]
struct State {
    path: Vec<Action>,
    look: Arc<str>,
    /// Whether some node has fewer sums than actors, because a sum was taken over.
    is_folded: bool,
}

impl State {
    fn of(scenario: Scenario, path: Vec<Action>) -> Self {
        let world = World::after(scenario, &path);
        let look = world.look().into();
        let is_folded = world.nodes.iter().any(|node| {
            let stats = node.partition.stats();
            stats.dots_live < stats.actors
        });
        Self {
            path,
            look,
            is_folded,
        }
    }

    fn count(&self, is_it: impl Fn(&Action) -> bool) -> usize {
        self.path.iter().filter(|action| is_it(action)).count()
    }
}

impl PartialEq for State {
    fn eq(&self, other: &Self) -> bool {
        self.look == other.look
    }
}

impl Eq for State {}

impl Hash for State {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.look.hash(state);
    }
}

impl Model for Scenario {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::of(*self, self.before.to_vec())]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let additions = state.count(|action| matches!(action, Action::Add(_)));
        let restarts =
            state.count(|action| matches!(action, Action::Restart(_) | Action::LoseTail(_)));
        if additions == 0 {
            actions.push(Action::Add(0));
            return;
        }
        let settled = state.path.iter().rposition(|a| *a == Action::Settle);
        let before = Some(settled.unwrap_or(self.before.len()));
        let before = before.map_or(0, |at| {
            let before = state.path[..at].iter();
            before
                .filter(|action| matches!(action, Action::Add(_)))
                .count()
        });
        for node in 0..self.nodes {
            if additions < self.additions && node < self.adders {
                actions.push(Action::Add(node));
            }
            if node > 0 || self.adders > 1 {
                actions.extend((before..additions).map(|message| Action::Deliver(message, node)));
            }
            let others = (0..self.nodes).filter(|other| *other != node);
            actions.extend(others.map(|other| Action::Pull(other, node)));
        }
        // Only the first node has disk faults: they could happen to any node.
        if state.count(|action| matches!(action, Action::Fsync(_))) < self.fsyncs {
            actions.push(Action::Fsync(0));
        }
        if restarts < self.restarts {
            actions.extend([Action::Restart(0), Action::LoseTail(0)]);
        }
        if state.count(|action| *action == Action::Settle) < self.settles {
            actions.push(Action::Settle);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut path = state.path.clone();
        path.push(action);
        let next = State::of(*self, path);
        (next != *state).then_some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "each addition counts once",
                |scenario: &Self, state: &State| {
                    World::after(*scenario, &state.path).broken().is_none()
                },
            ),
            Property::sometimes("a sum was taken over", |_: &Self, state: &State| {
                state.is_folded
            }),
        ]
    }
}

/// Explores breadth first. Returns the first schedule that breaks the rule.
fn explore(scenario: Scenario) -> Option<(String, Vec<Action>)> {
    let start = std::time::Instant::now();
    let checker = scenario
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .timeout(LIMIT_SMALL)
        .spawn_bfs()
        .join();
    let mut discoveries = checker.discoveries();
    let broken = discoveries.remove("each addition counts once");
    say(format_args!(
        "{:<24} {} unique {} depth {} time {:.1}s",
        scenario.name,
        if broken.is_some() {
            "BROKEN  "
        } else {
            "COMPLETE"
        },
        checker.unique_state_count(),
        checker.max_depth(),
        start.elapsed().as_secs_f64(),
    ));
    assert!(
        start.elapsed() < LIMIT_SMALL,
        "{}: did not complete",
        scenario.name
    );
    let is_folded = discoveries.contains_key("a sum was taken over");
    assert!(
        is_folded || broken.is_some() || scenario.nodes > 2,
        "nothing was taken over"
    );
    let path = &broken?.last_state().path.clone();
    let why = World::after(scenario, path).broken();
    Some((why.unwrap_or_default(), path.clone()))
}

#[test]
fn each_addition_counts_once_whoever_restarts() {
    // One addition fewer than for the canary below: with all of them this takes minutes.
    let both = Scenario {
        additions: 5,
        ..BOTH
    };
    for scenario in [REPLICAS, both, FORMER] {
        assert_eq!(explore(scenario), None, "{}", scenario.name);
    }
}

#[test]
fn sums_taken_over_wrongly_are_found() {
    let canaries = [
        (InjectedFault::TakeOverSumsTooEarly, REPLICAS),
        (InjectedFault::TakeOverSumsOfOthers, BOTH),
        (InjectedFault::IgnoreFormerReplicas, FORMER),
    ];
    for (mutation, scenario) in canaries {
        let found = explore(Scenario {
            mutation: Some(mutation),
            ..scenario
        });
        let (why, path) = found.unwrap_or_else(|| panic!("{mutation:?} was not found"));
        say(format_args!("{mutation:?}: {why}: {path:?}"));
    }
}
