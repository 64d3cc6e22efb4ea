//! The membership state machine: it takes inputs and returns outputs.
//!
//! This file begins and ends each step, and runs the timers. `joining` handles HELLO and its replies, `inbound` all
//! other packets, and `periodic` the actions that no packet triggers. Every step ends in `settle`,
//! which carries out foca's effects and updates the view.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Machine, Now};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::Membership;
use super::cluster::{ClusterCard, Fingerprint};
use super::event::{Event, Input, Output, Sender};
use super::join_retry::{JoinRetry, Questions, SeedState};
use super::member::{Identity, Member, is_reachable};
use super::name_conflict::Holders;
use super::packet::Packet;
use super::params::{Params, STARVED_DIVISOR};
use super::rate_limit::RateLimit;
use super::roster::Puller;
use super::stats::Stats;
use super::swim::Swim;
use super::swim::buddy::Buddies;
use super::swim::timers::Timers;
use super::view::MemberTable;

/// At this incarnation, a node renews its identity. The highest incarnation marks members that
/// left, and a node suspected at the highest incarnation could not refute the suspicion.
const INCARNATION_RENEW: u16 = 1 << 15;

/// Minimum time between two forced renewals of this node's identity. Repeated or replayed requests,
/// and replies to messages under the old identity, arrive within this time.
const RENEWAL_PAUSE: Duration = Duration::from_millis(100);

/// Minimum time between two reports about one address: a refused node repeats its HELLO forever.
const REPORT_PAUSE: Duration = Duration::from_secs(60);

/// Minimum time between two HELLOs to a member that declared this node failed: the member repeats
/// its claim in reply to each message.
const BURIAL_ASK_PAUSE: Duration = Duration::from_millis(200);

/// Minimum time between two HELLOs to a node that may have this node's name.
const NAME_HOLDER_PAUSE: Duration = Duration::from_secs(1);

/// Minimum time between two HELLOs to a process that sends packets but was not admitted: it
/// continues to send until it replies.
const STRANGER_ASK_PAUSE: Duration = Duration::from_millis(200);

/// The lifecycle of this node.
#[derive(Debug)]
pub(super) enum Lifecycle {
    /// The node is joining or active.
    Running,
    /// Another process has this node's name. The node is inactive and retries from time to time.
    Conflicted,
    /// The node is telling the members that it leaves.
    Leaving(LeaveState),
    /// The node has left and does nothing any more.
    Gone,
}

/// A departure under way. In SWIM, a leaving node tells only three members; a member that misses
/// the news declares it failed a few seconds later. So the leaving node tells every active member
/// itself and repeats until each has confirmed, for less than a second. The members also spread the
/// news by gossip.
#[derive(Debug)]
pub(super) struct LeaveState {
    pub(super) unconfirmed: BTreeMap<NodeId, SocketAddr>,
    pub(super) due: Instant,
    pub(super) sent: u32,
}

impl Membership {
    /// Creates a member that knows no other members yet. Give it [`Input::Seeds`].
    ///
    /// `identity.generation` must be greater than at any earlier start of the node: `max(stored +
    /// 1, unix milliseconds)`. `rng` must be seeded differently on every node.
    pub fn new(
        identity: Identity,
        fingerprint: Fingerprint,
        params: Params,
        mut rng: SmallRng,
        now: Now,
    ) -> Self {
        let params = params.bounded();
        let swim = Swim::new(identity, &params, SmallRng::seed_from_u64(rng.random()));
        Self {
            fingerprint,
            phase: Lifecycle::Running,
            swim,
            view: MemberTable::new(identity, params.remove_down_after, now),
            timers: Timers::new(),
            join_retry: JoinRetry::new(&params, now.mono),
            questions: Questions::default(),
            buddies: Buddies::default(),
            puller: Puller::default(),
            holders: Holders::default(),
            met: BTreeMap::new(),
            card: ClusterCard::default(),
            strangers_asked: RateLimit::every(STRANGER_ASK_PAUSE),
            reported: RateLimit::every(REPORT_PAUSE),
            burials_asked: RateLimit::every(BURIAL_ASK_PAUSE),
            namesakes_asked: RateLimit::every(NAME_HOLDER_PAUSE),
            renewed: None,
            starved_until: Instant::ZERO,
            round_trips: BTreeMap::new(),
            audible: BTreeSet::new(),
            stats: Stats::default(),
            outputs: VecDeque::new(),
            params,
            rng,
        }
    }

    /// Whether packets of this process are accepted: it was admitted, or a member reported it.
    ///
    /// SWIM packets of all other processes are ignored. They may come from a member that restarted
    /// with other settings, or from another cluster in which this node's address was used before.
    /// This node sends HELLO to the sender instead, and accepts its packets once the two have
    /// identified themselves.
    pub fn knows(&self, sender: Sender) -> bool {
        let is_reported = |member: &Member| member.identity.generation == sender.session;
        self.met.get(&sender.id) == Some(&sender.session)
            || self.view.member(sender.id).is_some_and(is_reported)
    }

    /// This node's present identity. A renewal changes its generation or bump.
    pub fn me(&self) -> &Identity {
        self.swim.identity()
    }

    /// Every remembered member, ordered by id. Includes this node and members that failed or left.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.view.iter()
    }

    /// The result of this node's HELLOs to each seed.
    pub fn seeds(&self) -> impl Iterator<Item = (SocketAddr, SeedState)> {
        let view = &self.view;
        self.join_retry
            .states(move |addr, member| view.has_seed(addr, member))
    }

    /// Counters.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Whether this node is active: it knows an active member and sends probes.
    pub fn is_active(&self) -> bool {
        self.swim.is_active()
    }

    pub(super) fn send(&mut self, to: SocketAddr, packet: Packet) {
        self.stats.packets_out += 1;
        self.outputs.push_back(Output::Send { to, packet });
    }

    pub(super) fn tell(&mut self, event: Event) {
        self.outputs.push_back(Output::Event(event));
    }

    /// Whether this node may be forced to renew its identity now.
    pub(super) fn may_renew(&self, now: Now) -> bool {
        self.renewed
            .is_none_or(|at| now.mono.since(at) >= RENEWAL_PAUSE)
    }

    /// Takes an identity that supersedes both the present one and `other`.
    pub(super) fn outrank(&mut self, now: Now, other: &Identity) {
        if !self.may_renew(now) {
            self.stats.rejected_renewal += 1;
        } else if let Some(identity) = self.me().outranking(other) {
            self.swim.rename(identity);
        }
    }

    /// Carries out foca's effects and updates the view.
    pub(super) fn settle(&mut self, now: Now) {
        if self.swim.incarnation() >= INCARNATION_RENEW {
            let me = *self.me();
            self.outrank(now, &me);
        }
        if self.params.retries_joins {
            self.swim.resume();
        }
        let effects = self.swim.take_effects();
        for (to, bytes) in effects.sends {
            self.stats.swim_out += 1;
            self.send(to, Packet::Swim(bytes));
        }
        self.set_timers(now, effects.timers);
        self.stats.swim_errors += effects.errors;
        self.stats.suspicions += effects.probe_failures;
        self.stats.renewals += effects.renewals;
        if effects.renewals > 0 {
            self.renewed = Some(now.mono);
            self.tell(Event::Renewed(*self.me()));
        }
        if effects.became_active && self.is_active() && self.params.retries_joins {
            self.puller.start(now.mono);
        }
        if effects.became_inactive && !self.is_active() {
            self.join_retry.retry_now(now.mono);
            self.puller = Puller::default();
        }
        self.refresh(now);
    }

    fn refresh(&mut self, now: Now) {
        self.view
            .set_me(*self.swim.identity(), self.swim.incarnation());
        for event in self.view.refresh(now, || self.swim.members()) {
            self.stats.departures += u64::from(matches!(event, Event::Left(_)));
            self.tell(event);
        }
    }
}

impl Machine for Membership {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Now, input: Input) {
        if matches!(self.phase, Lifecycle::Gone) {
            return;
        }
        match input {
            Input::Packet {
                from,
                sender,
                packet,
            } => self.packet(now, from, sender, packet),
            Input::Seeds(mut addrs) => {
                addrs.retain(is_reachable);
                self.join_retry.set_seeds(now.mono, addrs);
            }
            Input::Heard(identities) => self.heard(now, identities),
            Input::Cluster(card) => {
                if let Some(replicas) = card.replicas {
                    self.fingerprint.replicas = replicas.count();
                }
                self.card = card;
            }
            Input::Leave => self.leave(now),
            Input::LocalStall(lag) => self.stalled(now, lag),
        }
        if matches!(self.phase, Lifecycle::Running | Lifecycle::Conflicted) {
            self.settle(now);
        }
    }

    fn handle_timeout(&mut self, now: Now) {
        match self.phase {
            Lifecycle::Gone => return,
            Lifecycle::Leaving(_) => return self.announce_leave(now),
            Lifecycle::Running | Lifecycle::Conflicted => {}
        }
        let lag = self
            .poll_timeout()
            .map_or(Duration::ZERO, |due| now.mono.since(due));
        if lag > self.params.stall_threshold / STARVED_DIVISOR {
            self.starved_until = now.mono + self.params.suspect_to_failed;
        }
        if lag > self.params.stall_threshold {
            self.stalled(now, lag);
        }
        while let Some(timer) = self.timers.pop_due(now.mono) {
            self.fire(now, timer);
            self.settle(now);
        }
        self.forget_gone(now);
        self.join_request(now);
        self.compare_rosters(now);
        self.notify_suspects(now);
        self.settle(now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match &self.phase {
            Lifecycle::Gone => None,
            Lifecycle::Leaving(leave) => Some(leave.due),
            Lifecycle::Running | Lifecycle::Conflicted => [
                self.timers.next(),
                self.join_retry.next(),
                self.buddies.next(),
                self.puller.next(),
                self.view.next_forgotten().map(|(at, _)| at),
            ]
            .into_iter()
            .flatten()
            .min(),
        }
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}
