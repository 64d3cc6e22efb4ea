//! Read leases: why a command through any node sees every acknowledged write (PROTOCOL R52 to R56).
//!
//! Each owner of a partition asks the others in its region for a *promise* not to excuse it for the
//! length of a lease. A copy is *current* while a majority of the owners, itself included, have
//! promised that; only then does it run requests. A write is *visible*, and may be acknowledged, when
//! each owner has it or is *excused* by owners that have it and meet every majority. So the next
//! majority that promises to an excused owner includes one with the write, and its clocks come with
//! the promise.
//!
//! An owner that may not promise still sends its clocks. They make the copy current for the requests
//! that had arrived when it asked, so a slow or suspected node pays a round trip and goes on.
//!
//! A node that starts may have lost writes that it had confirmed. It is *recovering*, and counts
//! towards no majority, until all its copies have been current once (R60).
//!
//! A node that hears no majority is *isolated*: it serves from its copy, and says so.
//!
//! The system partition has leases like any other, among all members of a region (R102).
//!
//! Only the rates of the clocks must agree. Nothing here reads a copy or holds a request: see
//! `coordinator::leasing`.

mod former;
mod giver;
mod minority;
mod promises;
mod round_trip;
mod stalls;
mod state;
mod suspects;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Asker, Call, Confirmed, ConsistencyLevel, Effect, LATE_AFTER, LeaseAnswer, LeaseMessage,
    LeaseRequest, Ordered, OwnerSets, Rank, Request, View, WriteWait,
};
use netdb_store::{InjectedFault, Options};

pub(crate) use self::giver::BUSY_SILENCE;
use self::giver::SILENCE;
use self::stalls::Stalls;
use self::state::LeaseState;
pub use self::state::Punctuality;

/// How long a promise counts for its holder, from when the holder asked. Writes wait so long for an
/// owner that has failed.
const LEASE: Duration = Duration::from_millis(400);

/// How long a promise binds its giver, from when the request came.
const LEASE_AS_GIVEN: Duration = as_given(LEASE);

/// The giver of a promise or a permit adds a tenth to its length, for the drift of clocks.
const fn as_given(length: Duration) -> Duration {
    Duration::from_micros(length.as_micros() as u64 * 11 / 10)
}

/// The pause between two requests. A lease outlasts two that are lost.
const RENEWAL: Duration = Duration::from_millis(100);

/// A timeout grows by this multiple of the congestion, and so by less than ten seconds.
const TIMEOUT_CONGESTIONS: u32 = 5;

/// The bits of an epoch that count withdrawals. The others are random for each process, because a
/// process must not permit the writes that an earlier one has withdrawn.
const EPOCH_BITS: u32 = 32;

const FOREVER: Instant = Instant::from_elapsed(Duration::from_micros(u64::MAX - 1));

/// Whether an owner may begin a write that another node has forwarded.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permit {
    Given,
    /// The other node may have given the write to another owner.
    Withdrawn,
    /// The other node must be asked first.
    Unknown,
}

/// What the leases say of one partition.
#[derive(Clone, Copy)]
struct Standing {
    /// The latest arrival of a request that the copy may run.
    current_until: Option<Instant>,
    /// Until this time, no node can have a current copy unless this node's roster names it as an
    /// owner.
    agreed_until: Option<Instant>,
    /// An owner that is far ahead of the copy.
    source: Option<NodeId>,
    /// Whether no majority of the owners answers in time. That begins well before isolation.
    is_in_minority: bool,
    is_isolated: bool,
}

/// A [`Standing`] that requests read without a lock. Zero stands for none.
#[derive(Default)]
struct SharedStanding {
    current_until: AtomicU64,
    agreed_until: AtomicU64,
    source: AtomicU64,
    is_isolated: AtomicBool,
}

/// This node's leases, and those that it has given.
pub struct Leases {
    options: Options,
    partitions: Box<[SharedStanding]>,
    /// The earliest `current_until` of all partitions.
    all_current_until: AtomicU64,
    is_isolated: AtomicBool,
    /// Whether a request has come since the timer last looked.
    is_used: AtomicBool,
    has_suspects: AtomicBool,
    has_warnings: AtomicBool,
    /// How many clocks of givers the copies have yet to reach.
    lacking_count: AtomicU64,
    /// Whether a write waits for something else than confirmations.
    is_awaited: AtomicBool,
    /// When the next request is to be sent.
    due: AtomicU64,
    stalls: Stalls,
    /// By how many microseconds slow answers have lengthened the time after which an owner is late.
    congestion_us: AtomicU64,
    is_waking: AtomicBool,
    is_linking: AtomicBool,
    state: Ordered<LeaseState>,
}

impl Leases {
    pub(crate) fn new(options: Options, view: Arc<View>, now: Instant, random: u64) -> Self {
        let partitions = (options.keyspace.all_and_system()).map(|_| SharedStanding::default());
        let leases = Self {
            options,
            partitions: partitions.collect(),
            all_current_until: AtomicU64::new(0),
            is_isolated: AtomicBool::new(false),
            is_used: AtomicBool::new(false),
            has_suspects: AtomicBool::new(false),
            has_warnings: AtomicBool::new(false),
            lacking_count: AtomicU64::new(0),
            is_awaited: AtomicBool::new(false),
            due: AtomicU64::new(0),
            stalls: Stalls::new(now),
            congestion_us: AtomicU64::new(0),
            is_waking: AtomicBool::new(false),
            is_linking: AtomicBool::new(false),
            state: Ordered::new(Rank::Detail, LeaseState::new(options, view, now, random)),
        };
        leases.publish(now, &mut leases.state.lock());
        leases
    }

    /// Copies the standing of each partition to the atomics that requests read without a lock.
    fn publish(&self, now: Instant, state: &mut LeaseState) {
        let (mut all_until, mut is_isolated) = (Some(FOREVER), false);
        let mut in_minority = BTreeSet::new();
        let partitions = self.options.keyspace.all_and_system().zip(&self.partitions);
        for ((id, shared), standing) in partitions.zip(state.standings(now)) {
            store(&shared.current_until, encoded(standing.current_until));
            store(&shared.agreed_until, encoded(standing.agreed_until));
            store(&shared.source, standing.source.unwrap_or_default().0);
            (shared.is_isolated).store(standing.is_isolated, Ordering::Release);
            all_until = all_until.min(standing.current_until);
            // A node may reach a majority for all its keys, and yet too few of all members.
            if id != SYSTEM {
                in_minority.extend(standing.is_in_minority.then_some(id));
                is_isolated |= standing.is_isolated;
            }
        }
        state.warnings().set_own(in_minority);
        let congestion = state.late_after(now).saturating_sub(LATE_AFTER);
        store(&self.congestion_us, congestion.as_micros() as u64);
        if state.is_recovering() && all_until.is_some() && !is_isolated {
            state.promises().set_recovering(false);
        }
        store(&self.all_current_until, encoded(all_until));
        store(
            &self.lacking_count,
            state.lacking().map(|(_, of)| of.len() as u64).sum(),
        );
        #[cfg(test)]
        let is_isolated = is_isolated && !state.is_off();
        self.is_isolated.store(is_isolated, Ordering::Release);
        self.plan(now, state);
    }

    /// Notes when to ask next. Returns whether that is earlier than before.
    fn plan(&self, now: Instant, state: &mut LeaseState) -> bool {
        (self.has_warnings).store(state.warnings().has_received(), Ordering::Release);
        (self.has_suspects).store(state.has_suspects(now), Ordering::Release);
        (self.is_waking).store(self.is_waking_at(now), Ordering::Release);
        (self.is_linking).store(state.is_linking(now), Ordering::Release);
        let due = state.due(now).map_or(u64::MAX, micros);
        due < self.due.swap(due, Ordering::AcqRel)
    }

    /// Runs `work` on the state, and wakes the timer if that has to ask earlier than it knows.
    fn change<T>(
        &self,
        call: &mut Call<'_>,
        work: impl FnOnce(&mut LeaseState, &mut Call<'_>) -> T,
    ) -> T {
        let state = &mut *self.state.lock();
        let done = work(state, call);
        if self.plan(call.now().mono, state) {
            call.push(Effect::TakeIn);
        }
        done
    }

    /// Runs `work` like [`change`](Self::change), and then publishes the standing of the
    /// partitions, which `work` may have changed.
    fn review<T>(
        &self,
        call: &mut Call<'_>,
        work: impl FnOnce(&mut LeaseState, &mut Call<'_>) -> T,
    ) -> T {
        let due = self.due.load(Ordering::Acquire);
        let state = &mut *self.state.lock();
        let done = work(state, call);
        self.publish(call.now().mono, state);
        if self.due.load(Ordering::Acquire) < due {
            call.push(Effect::TakeIn);
        }
        done
    }

    /// Whether a test has injected `fault`.
    pub(crate) fn breaks(&self, fault: InjectedFault) -> bool {
        self.options.breaks(fault)
    }

    fn of(&self, id: PartitionId) -> Option<&SharedStanding> {
        let is_unleased = id == SYSTEM && self.breaks(InjectedFault::LeaveSystemUnleased);
        (self.partitions.get(self.options.keyspace.place_of(id)?)).filter(|_| !is_unleased)
    }

    /// Whether the copy of a partition, or each copy, has all writes that were acknowledged before a
    /// request `arrived`. Every node reads the system partition once a minute, which must not end its idleness.
    pub(crate) fn is_current(&self, id: Option<PartitionId>, arrived: Instant) -> bool {
        let until = match id {
            None => Some(&self.all_current_until),
            Some(id) => self.of(id).map(|of| &of.current_until),
        };
        if id != Some(SYSTEM) && !self.is_used.load(Ordering::Relaxed) {
            self.is_used.store(true, Ordering::Relaxed);
        }
        until.is_none_or(|until| micros(arrived) < until.load(Ordering::Acquire))
    }

    /// Whether other owners promise that the copy of a partition is current.
    pub(crate) fn has_lease(&self, id: PartitionId, now: Instant) -> bool {
        let until = self
            .of(id)
            .map(|of| of.current_until.load(Ordering::Acquire));
        until.is_some_and(|until| micros(now) < until && until != encoded(Some(FOREVER)))
    }

    /// The time since the copy of a partition was last current; none if this node is isolated.
    pub(crate) fn staleness(&self, now: Instant, id: PartitionId) -> Option<Duration> {
        // An isolated copy counts as current. The lock keeps the two facts from changing one by one.
        let _state = self.state.lock();
        let until = self
            .of(id)
            .map_or(u64::MAX, |of| of.current_until.load(Ordering::Acquire));
        let is_isolated = self.is_isolated(None) && self.is_isolated(Some(id));
        (!is_isolated).then(|| match until {
            0 => Duration::MAX,
            _ => Duration::from_micros(micros(now).saturating_sub(until)),
        })
    }

    /// Asks the owners for the grants that a request needs which came at `arrived`.
    pub(crate) fn demand(&self, call: &mut Call<'_>, arrived: Instant) {
        self.change(call, |state, call| state.demand(call, arrived));
    }

    /// The owner that should run requests, because the copy here is far behind.
    pub(crate) fn source(&self, id: PartitionId) -> Option<NodeId> {
        let source = self.of(id)?.source.load(Ordering::Acquire);
        (source != 0).then_some(NodeId(source))
    }

    /// The [`source`](Self::source) to which a request may be passed now. A write on a link that turns out
    /// to be closed would have an unknown outcome, so after a stall writes wait for the length of a lease.
    pub(crate) fn source_for(
        &self,
        now: Instant,
        id: PartitionId,
        request: &Request,
    ) -> Option<NodeId> {
        let is_safe = |_: &NodeId| !request.is_write() || !self.has_stalled_within(now, LEASE);
        self.source(id).filter(is_safe)
    }

    /// Whether this node hears no majority of the owners of a partition, or of any that it owns.
    pub(crate) fn is_isolated(&self, id: Option<PartitionId>) -> bool {
        let flag = id.map_or(Some(&self.is_isolated), |id| {
            Some(&self.of(id)?.is_isolated)
        });
        flag.is_some_and(|flag| flag.load(Ordering::Acquire))
    }

    /// Whether a write at `level` must wait for other owners to become visible before it is
    /// acknowledged.
    pub(crate) fn concern(&self, view: &View, id: PartitionId, level: ConsistencyLevel) -> bool {
        level != ConsistencyLevel::One
            && !view.group(id).near().owners.is_empty()
            && (self.of(id)).is_some_and(|of| !of.is_isolated.load(Ordering::Acquire))
    }

    /// Whether a write that this node has may be acknowledged. If not, asks for the excuses that
    /// are missing.
    pub(crate) fn is_visible(
        &self,
        call: &mut Call<'_>,
        view: &View,
        id: PartitionId,
        write: &Confirmed<'_>,
    ) -> bool {
        let owners = view.group(id).near();
        // Without a copy, a node is never isolated.
        let is_cut_off = !owners.is_owner && owners.within_reach() <= owners.size() / 2;
        let Some(standing) = self.of(id).filter(|_| !is_cut_off) else {
            return true;
        };
        if standing.is_isolated.load(Ordering::Acquire) {
            return true;
        }
        if !owners.owners.iter().all(|id| (write.by)(*id)) {
            let may_be_excused = write.is_overdue
                || owners.reachable_owners.len() < owners.owners.len()
                || self.has_suspects.load(Ordering::Acquire);
            if !may_be_excused {
                return false;
            }
            self.is_awaited.store(true, Ordering::SeqCst);
            if !self.change(call, |state, call| state.are_excused(call, owners, write)) {
                return false;
            }
        }
        let is_agreed = || micros(write.at) < standing.agreed_until.load(Ordering::SeqCst);
        is_agreed() || {
            self.is_awaited.store(true, Ordering::SeqCst);
            self.demand(call, write.at);
            is_agreed()
        }
    }

    /// Whether a write should still wait for a primary that is far, or no owner. Such a primary holds no
    /// lease of the write's owners, so the wait only ends when it is late.
    pub(crate) fn awaits(&self, now: Instant, primary: NodeId, is_overdue: bool) -> bool {
        self.state.lock().awaits(now, primary, is_overdue)
    }

    /// Whether an owner answers in time, as far as this node knows.
    pub(crate) fn is_timely(&self, id: NodeId) -> bool {
        !self.has_suspects.load(Ordering::Acquire) || self.state.lock().is_timely(id)
    }

    /// The owners that answer no request in time.
    pub(crate) fn late(&self) -> BTreeSet<NodeId> {
        self.state.lock().late()
    }

    /// How reliably a member answers this node's requests for a lease.
    pub fn punctuality(&self, now: Instant, id: NodeId) -> Punctuality {
        self.state.lock().punctuality(now, id)
    }

    /// Whether most owners have lately refused this node a promise for longer than one stall would cause.
    pub(crate) fn is_suspected(&self, now: Instant) -> bool {
        self.state.lock().is_suspected(now)
    }

    /// Since when this process has run without a stall. No timeout of a request begins earlier.
    pub fn running_since(&self, now: Instant) -> Instant {
        if self.breaks(InjectedFault::CountStalledTime) {
            return Instant::ZERO;
        }
        self.stalls.last_end(now)
    }

    /// The time that does not count towards an owner's lateness: a stall of this process, and the congestion.
    pub(crate) fn recent_delay(&self, now: Instant) -> Duration {
        if self.breaks(InjectedFault::CountStalledTime) {
            return Duration::ZERO;
        }
        self.stalls.recent_delay(now) + self.congestion()
    }

    /// The further time that owners get because most of them answer slowly.
    pub fn congestion(&self) -> Duration {
        Duration::from_micros(self.congestion_us.load(Ordering::Relaxed))
    }

    /// By how much the congestion lengthens the timeout of a request.
    pub(crate) fn extra_timeout(&self) -> Duration {
        self.congestion() * TIMEOUT_CONGESTIONS
    }

    /// Whether links may be down only because this process has stalled. Peers close their links to such
    /// a node, which needs a moment to open new ones.
    pub fn is_waking(&self) -> bool {
        self.is_waking.load(Ordering::Acquire)
    }

    /// Whether a request that reaches no owner should wait for a link (PROTOCOL R78). Links need a moment
    /// to open after a start, a stall or a reset.
    pub fn awaits_links(&self) -> bool {
        self.is_waking() || self.is_linking.load(Ordering::Acquire)
    }

    /// Like [`is_waking`](Self::is_waking), also for a thread that wakes before the timer does.
    pub fn is_waking_at(&self, now: Instant) -> bool {
        self.has_stalled_within(now, SILENCE)
    }

    /// Whether this process has just stalled, even briefly. What the peers sent meanwhile may still be unread.
    pub(crate) fn was_held_up(&self, now: Instant) -> bool {
        self.is_waking_at(now) || !self.stalls.recent_delay(now).is_zero()
    }

    fn has_stalled_within(&self, now: Instant, time: Duration) -> bool {
        let since = self.running_since(now);
        since != Instant::ZERO && now.since(since) < time
    }

    /// Whether a write has waited for more than confirmations since the last call.
    pub(crate) fn take_awaited(&self) -> bool {
        self.is_awaited.swap(false, Ordering::SeqCst)
    }

    /// Whether earlier owners of some partition may not know the present roster.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn awaits_former_owners(&self) -> bool {
        self.state.lock().awaits_former_owners()
    }

    /// The earlier owners that this node waits for in these partitions.
    pub(crate) fn former_owners(&self, partitions: &BTreeSet<PartitionId>) -> OwnerSets {
        self.state.lock().former_owners().of(partitions)
    }

    /// Takes the earlier owners that a giver waits for. Call it before the giver's answer is taken.
    pub(crate) fn adopt_former_owners(&self, from: NodeId, owners: OwnerSets) {
        if !owners.is_empty() {
            self.state.lock().adopt_former_owners(from, owners);
        }
    }

    /// The view that the leases follow.
    pub(crate) fn view(&self) -> Arc<View> {
        self.state.lock().view()
    }

    /// Takes a view that is in effect.
    pub(crate) fn follow(&self, call: &mut Call<'_>, view: Arc<View>) {
        self.review(call, |state, call| {
            let now = call.now().mono;
            if self.has_stalled_within(now, SILENCE) {
                state.note_absence(now);
            }
            if state.follow(now, view) && state.is_awake(now) {
                state.ask(call, |_, _| true);
            }
        });
    }

    /// Has each copy serve as that of an isolated node, without any message or announcement.
    #[cfg(test)]
    pub(crate) fn switch_off(&self) {
        let state = &mut *self.state.lock();
        state.switch_off();
        self.publish(Instant::ZERO, state);
    }

    /// Discards all grants and begins a recovery, because the copies may have lost writes.
    pub(crate) fn begin_anew(&self) {
        let state = &mut *self.state.lock();
        state.begin_anew();
        self.publish(Instant::ZERO, state);
    }

    /// Gives all promises back, so that no write waits for this node once it has stopped.
    pub(crate) fn retire(&self, call: &mut Call<'_>) {
        self.review(call, LeaseState::retire);
    }

    /// Whether the other owners know that this node has given its leases back.
    pub fn has_retired(&self) -> bool {
        self.state.lock().has_retired()
    }

    /// When [`renew`](Self::renew) has something to do.
    pub(crate) fn due(&self) -> Option<Instant> {
        let due = self.due.load(Ordering::Acquire);
        (due != u64::MAX).then(|| Instant::from_elapsed(Duration::from_micros(due)))
    }

    /// Sends the requests that are due. Returns the partitions to fetch from each owner that was asked,
    /// or none if it was not time to ask.
    pub(crate) fn renew(&self, call: &mut Call<'_>) -> Option<Vec<(NodeId, Vec<PartitionId>)>> {
        let (now, state) = (call.now().mono, &mut *self.state.lock());
        self.stalls.tick(now);
        state.warnings().expire(now);
        if self.is_used.swap(false, Ordering::Relaxed) {
            state.note_use(now);
        }
        let asked = state.ask_due(call);
        if asked.is_some() {
            self.publish(now, state);
            let view = state.view();
            for member in view.reachable.iter().filter(|id| !view.is_far(**id)) {
                state.warnings().send(call, *member);
            }
        } else {
            self.plan(now, state);
        }
        asked
    }

    /// Warns a member if this node is isolated. Call it before that member is served, because a member with a
    /// new link has had no warning yet.
    pub(crate) fn warn(&self, call: &mut Call<'_>, member: NodeId) {
        if self.is_isolated(None) {
            self.state.lock().warnings().send(call, member);
        }
    }

    /// Takes the warning of an owner that hears no majority for these partitions.
    pub(crate) fn take_warning(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partitions: BTreeSet<PartitionId>,
    ) {
        if !self.breaks(InjectedFault::AskIsolatedOwners) {
            self.review(call, |state, call| {
                state.warnings().receive(call.now().mono, from, partitions)
            });
        }
    }

    pub(crate) fn has_warnings(&self) -> bool {
        self.has_warnings.load(Ordering::Acquire)
    }

    /// Whether an owner is to get no requests, because it hears no majority and another owner may (R84).
    pub(crate) fn avoids(&self, id: PartitionId, owner: NodeId) -> bool {
        self.has_warnings() && (self.state.lock()).avoids(id, owner, self.is_isolated(Some(id)))
    }

    /// Answers a lease request. The caller adds the clocks if the answer needs them.
    pub(crate) fn answer(
        &self,
        now: Instant,
        from: NodeId,
        request: &mut LeaseRequest,
    ) -> Answered {
        let state = &mut *self.state.lock();
        let was_bound = state.is_bound(now);
        let granted = state.grant(now, from, request);
        let is_freed = was_bound && !state.is_bound(now);
        if is_freed {
            self.publish(now, state);
        }
        let longer_permit_ms = u16::try_from(self.congestion().as_millis()).unwrap_or(u16::MAX);
        let permit = LEASE + Duration::from_millis(longer_permit_ms.into());
        Answered {
            needs_clocks: granted.as_ref().is_some_and(|of| of.needs_clocks),
            is_freed,
            longer_permit_ms,
            answer: LeaseAnswer {
                id: request.id,
                roster: state.roster(),
                withdrawn_below: state.promises().permit(now, from, permit),
                grant: granted.map(|of| of.grant),
            },
        }
    }

    /// Takes an answer. `lacking` has the writes of its clocks that the copies lack.
    pub(crate) fn take_answer(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        answer: LeaseAnswer,
        longer_permit: Duration,
        lacking: Option<WriteWait>,
    ) {
        self.review(call, |state, call| {
            state.take_answer(call, from, answer, longer_permit, lacking);
        });
    }

    /// How many clocks of other owners the copies have yet to reach.
    pub(crate) fn lacking_count(&self) -> u64 {
        self.lacking_count.load(Ordering::Acquire)
    }

    /// Forgets the writes that have come, as `lacks` tells. Returns whether there were any.
    pub(crate) fn note_reached(
        &self,
        call: &mut Call<'_>,
        lacks: impl Fn(PartitionId, &DotSet) -> bool,
    ) -> bool {
        let mut reached =
            Vec::from_iter(self.state.lock().lacking().map(|(id, of)| (id, of.clone())));
        reached.retain_mut(|(_, writes)| {
            writes.retain(|id, dots| !lacks(*id, dots));
            !writes.is_empty()
        });
        if !reached.is_empty() {
            self.review(call, |state, call| {
                (reached.iter()).for_each(|(from, writes)| state.reach(call, *from, writes));
            });
        }
        !reached.is_empty()
    }

    /// Whether this node may begin a request that another has forwarded (PROTOCOL R58).
    pub(crate) fn permit(&self, now: Instant, asker: Asker) -> Permit {
        (asker.forward.epoch).map_or(Permit::Given, |epoch| {
            self.state.lock().permit(now, asker.node, epoch)
        })
    }

    /// The epoch of this process's forwarded writes before any withdrawal.
    pub(crate) fn first_epoch(&self) -> u64 {
        self.state.lock().promises().first_epoch()
    }

    /// Asks a member that has forwarded a write for its permit, from now on.
    pub(crate) fn listen_to(&self, call: &mut Call<'_>, id: NodeId) {
        self.change(call, |state, call| state.listen_to(call.now().mono, id));
    }

    /// Watches an owner, and returns whether it has failed. Writes then stop waiting for it.
    pub(crate) fn suspect_if_silent(&self, call: &mut Call<'_>, id: NodeId) -> bool {
        self.change(call, |state, call| {
            state.suspect_if_silent(call.now().mono, id)
        })
    }

    /// Watches an owner that is late with a forwarded request, and returns whether it has failed.
    pub(crate) fn has_failed(&self, call: &mut Call<'_>, id: NodeId) -> bool {
        self.listen_to(call, id);
        self.state.lock().has_failed(id)
    }

    /// Whether a member has failed while this node has been running and has heard another member (R75).
    pub(crate) fn is_to_blame(&self, now: Instant, id: NodeId) -> bool {
        self.breaks(InjectedFault::BlameAfterAbsence)
            || !self.is_waking_at(now) && self.state.lock().has_failed_alone(id)
    }

    /// Whether an owner has confirmed the withdrawal that was made at a time, or has answered a later request.
    pub(crate) fn has_answered_since(&self, id: NodeId, withdrawn: Instant) -> bool {
        let state = &mut *self.state.lock();
        state.answered(id) >= Some(withdrawn) || state.promises().unconfirmed_until(id).is_none()
    }

    /// Withdraws all writes that were forwarded to an owner. Returns the epoch of later ones.
    pub(crate) fn withdraw(&self, id: NodeId) -> u64 {
        self.state.lock().promises().withdraw(id)
    }

    /// An owner has confirmed the withdrawal with this epoch.
    pub(crate) fn confirm_withdrawal(&self, id: NodeId, epoch: u64) {
        self.state.lock().promises().confirm_withdrawal(id, epoch);
    }

    /// Whether an owner may still begin a write that was withdrawn.
    pub(crate) fn may_begin_withdrawn(&self, now: Instant, id: NodeId) -> bool {
        Some(now) < self.state.lock().promises().unconfirmed_until(id)
    }
}

/// The answer to a request, before its clocks are read.
pub(crate) struct Answered {
    pub(crate) answer: LeaseAnswer,
    /// Whether the answer has a new snapshot, whose clocks must be added.
    pub(crate) needs_clocks: bool,
    /// Whether the asker was the last node that could rely on an earlier roster.
    pub(crate) is_freed: bool,
    /// By how much the permit is longer than a lease.
    pub(crate) longer_permit_ms: u16,
}

impl Answered {
    pub(crate) fn into_message(self) -> LeaseMessage {
        match self.longer_permit_ms {
            0 => LeaseMessage::Answer(self.answer),
            ms => LeaseMessage::CongestedAnswer(self.answer, ms),
        }
    }
}

fn micros(at: Instant) -> u64 {
    u64::try_from(at.elapsed().as_micros()).unwrap_or(u64::MAX)
}

/// One more than the microseconds of a time, and zero for none.
fn encoded(at: Option<Instant>) -> u64 {
    at.map_or(0, |at| micros(at).saturating_add(1))
}

/// Leaves the cache line alone if the value is the same: every request reads it.
fn store(cell: &AtomicU64, value: u64) {
    if cell.load(Ordering::Relaxed) != value {
        cell.store(value, Ordering::SeqCst);
    }
}
