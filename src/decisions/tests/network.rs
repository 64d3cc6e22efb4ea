//! Members with nothing but their decisions, on a network that a test can split.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{Keyspace, Phase, Placement, Profile, Roster, SplitRule};
use netdb_replication::{
    Call, Change, Consistency, ConsistencyLevel, Effect, Gate, PeerMessage, Primaries, Reply,
    ReplyTo, Request, Requester, View, Waiter,
};
use netdb_store::Options;
use netdb_store::engine::{Engine, Memory};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::replica::BareStore;
use crate::{DecisionParams, Decisions, GroupInput, Inbox, Proposal, Replica};

/// The only key.
const KEY: Bytes = Bytes::from_static(b"log");

const TICK: Duration = Duration::from_millis(10);

/// Longer than any election, and than the timeout of a request.
const PATIENCE: Duration = Duration::from_secs(60);

struct Member {
    store: Arc<BareStore>,
    decisions: Decisions,
}

/// The number of a request, and the connection that has sent it.
#[derive(Debug)]
struct Client {
    number: usize,
    lane: u64,
}

impl Requester for Client {
    fn lane(&self) -> u64 {
        self.lane
    }
}

pub(super) struct Network {
    roster: Roster,
    members: BTreeMap<NodeId, Member>,
    /// Members that reach no other member.
    cut_off: BTreeSet<NodeId>,
    /// Whether messages are lost although the links seem to work.
    is_mute: bool,
    /// The connection of the next requests; zero for none.
    lane: u64,
    now: Now,
    /// By the number of the request; none while the request waits.
    replies: Vec<Option<Reply>>,
    /// The turns that have begun, with their programs.
    turns: VecDeque<(NodeId, u64, Bytes)>,
}

pub(super) fn append(tail: &[u8]) -> Request {
    let tail = Bytes::copy_from_slice(tail);
    Request::Update {
        key: KEY,
        change: Change::Append { tail },
    }
}

/// A program that appends each of these bytes by a request of its own.
pub(super) fn program(bytes: &'static [u8]) -> Request {
    Request::Run {
        keys: vec![KEY],
        program: Bytes::from_static(bytes),
    }
}

fn keyspace() -> Keyspace {
    Keyspace::by_hash(1, 0)
}

impl Network {
    /// Members with the ids from 1 to `count`, which have not taken a step yet.
    pub(super) fn new(count: u64, rule: SplitRule) -> Self {
        let mut roster = Roster::default();
        for id in (1..=count).map(NodeId) {
            roster.join(id, 1, Profile::new(id, "node")).unwrap();
            roster.advance(id, Phase::Active).unwrap();
        }
        roster.set_split_rule(rule).unwrap();
        let mut network = Self {
            roster,
            members: BTreeMap::new(),
            cut_off: BTreeSet::new(),
            is_mute: false,
            lane: 0,
            now: Now {
                mono: Instant::default(),
                wall_ms: 1_000_000,
            },
            replies: Vec::new(),
            turns: VecDeque::new(),
        };
        (1..=count).for_each(|id| network.start(NodeId(id)));
        network
    }

    fn start(&mut self, id: NodeId) {
        let options = Options {
            keyspace: keyspace(),
            ..Options::default()
        };
        let engine: Arc<dyn Engine> = Arc::new(Memory::new());
        let view = self.view(id, &Primaries::default());
        let store = Arc::new(BareStore::open(&engine, options, view, 1));
        let params = DecisionParams {
            generation: 1,
            options,
        };
        let inbox = Arc::new(Inbox::new(keyspace()));
        let rng = SmallRng::seed_from_u64(id.0);
        let decisions = Decisions::open(params, store.clone(), inbox, rng, self.now).unwrap();
        self.members.insert(id, Member { store, decisions });
    }

    fn is_linked(&self, one: NodeId, other: NodeId) -> bool {
        one != other && !self.cut_off.contains(&one) && !self.cut_off.contains(&other)
    }

    fn view(&self, me: NodeId, primaries: &Primaries) -> View {
        let placement = Arc::new(Placement::of(&self.roster, keyspace(), 3));
        let all = self.roster.members().map(|(id, _)| id);
        let reachable = all.filter(|id| self.is_linked(me, *id)).collect();
        View::of(me, &self.roster, placement, None, reachable).led_by(primaries)
    }

    fn refresh_view(&self, id: NodeId) {
        let Member { store, decisions } = &self.members[&id];
        store.set_view(self.view(id, &decisions.inbox().primaries()));
    }

    /// From now on, exactly these members reach no other member.
    pub(super) fn cut_off(&mut self, ids: &[NodeId]) {
        self.cut_off = ids.iter().copied().collect();
        self.members.keys().for_each(|id| self.refresh_view(*id));
    }

    pub(super) fn mute(&mut self) {
        self.is_mute = true;
    }

    /// From now on, the requests come from the connection `lane`.
    pub(super) fn use_lane(&mut self, lane: u64) {
        self.lane = lane;
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    pub(super) fn decisions(&self, id: NodeId) -> &Decisions {
        &self.members[&id].decisions
    }

    pub(super) fn gate(&self, id: NodeId) -> &Gate {
        crate::Replica::gate(&*self.members[&id].store)
    }

    /// What the copy of a member has.
    pub(super) fn value(&self, id: NodeId) -> Bytes {
        self.members[&id].store.value(&KEY, self.now)
    }

    /// Asks a member, and returns the number of the request.
    pub(super) fn ask(&mut self, id: NodeId, request: Request) -> usize {
        self.ask_at(id, request, ConsistencyLevel::Quorum)
    }

    pub(super) fn ask_at(
        &mut self,
        id: NodeId,
        request: Request,
        write: ConsistencyLevel,
    ) -> usize {
        let (number, lane) = (self.replies.len(), self.lane);
        self.replies.push(None);
        let proposal = Proposal {
            request,
            consistency: Consistency {
                write,
                ..Consistency::default()
            },
            client: Some(ReplyTo::Here(Waiter::new(Client { number, lane }))),
            is_optional: false,
        };
        self.call(id, |of, call| of.decisions.propose(call, proposal));
        number
    }

    pub(super) fn reply(&self, number: usize) -> Option<&Reply> {
        self.replies[number].as_ref()
    }

    pub(super) fn await_reply(&mut self, number: usize) -> Reply {
        self.run_until("a reply", |network| network.reply(number).is_some());
        self.replies[number].clone().unwrap()
    }

    /// The primary on which all members agree that are not cut off.
    pub(super) fn await_primary(&mut self) -> NodeId {
        let agreed = |network: &Self| {
            let linked = &BTreeSet::from_iter(network.ids()) - &network.cut_off;
            let known = |id: &NodeId| network.decisions(*id).group_status()?.primary;
            let primary = known(linked.first()?).filter(|id| linked.contains(id))?;
            let agrees = |id| known(id) == Some(primary) && network.decisions(*id).is_seated();
            linked.iter().all(agrees).then_some(primary)
        };
        self.run_until("a primary", |network| agreed(network).is_some());
        agreed(self).unwrap()
    }

    /// Runs the program of the next turn, calls `before_end`, and ends the turn. Returns whether the
    /// turn takes effect.
    pub(super) fn run_turn(&mut self, before_end: impl FnOnce(&mut Self)) -> bool {
        self.run_until("a turn", |network| !network.turns.is_empty());
        let (id, turn, program) = self.turns.pop_front().unwrap();
        let decisions = self.decisions(id);
        let mut draft = decisions.begin_turn(self.now, turn);
        for byte in program.chunks(1) {
            decisions.submit_draft(self.now, &mut draft, append(byte));
        }
        before_end(self);
        self.call(id, |of, call| {
            (of.decisions).end_turn(call.now(), draft, Ok(program), call.effects())
        })
    }

    pub(super) fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.now.mono + PATIENCE;
        while !is_done(self) {
            assert!(self.now.mono < deadline, "no {what} in {PATIENCE:?}");
            self.tick();
        }
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        let end = self.now.mono + time;
        self.run_until("end", |network| network.now.mono >= end);
    }

    /// Each member takes a step, and its disk syncs.
    pub(super) fn tick(&mut self) {
        self.now.mono = self.now.mono + TICK;
        self.now.wall_ms += TICK.as_millis() as u64;
        for id in self.ids() {
            self.call(id, |of, call| {
                of.decisions.step(call);
                of.decisions.apply(call);
                let storage = of.store.storage();
                storage.end_fsync(storage.begin_fsync(), true);
            });
            if self.decisions(id).inbox().take_news() {
                self.refresh_view(id);
            }
        }
    }

    /// Calls a member, and carries out the effects.
    fn call<T>(&mut self, id: NodeId, work: impl FnOnce(&Member, &mut Call<'_>) -> T) -> T {
        let mut effects = Vec::new();
        let result = work(&self.members[&id], &mut Call::new(self.now, &mut effects));
        for effect in effects {
            match effect {
                Effect::Send {
                    to,
                    message: PeerMessage::Group(message),
                } if self.is_linked(id, to) && !self.is_mute => {
                    let inbox = self.decisions(to).inbox();
                    inbox.leave(GroupInput::Message(id, message));
                }
                Effect::Reply { waiter, reply } => {
                    let Client { number, .. } = waiter.into_client().unwrap();
                    assert_eq!(self.replies[number].replace(reply), None, "a second reply");
                }
                Effect::Run { turn, program } => self.turns.push_back((id, turn, program)),
                _ => {}
            }
        }
        result
    }
}
