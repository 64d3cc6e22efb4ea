//! Connects leases with copies: the clocks that are sent with a promise, and the requests that wait
//! for a lease.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{PartitionId, SYSTEM, SplitRule};
use netdb_decisions::{GroupInput, Proposal};
use netdb_replication::{
    BACKLOG_WAIT, Call, Consistency, ConsistencyLevel, CopyState, Effect, Input, LATE_AFTER,
    LeaseAnswer, LeaseMessage, LeaseRequest, Note, Ordered, OrderedGuard, OwnerSets, QueueStep,
    Rank, Reply, ReplyTo, Request, RequestError, SnapshotProgress, View, WriteWait,
};
use netdb_store::{Authorship, InjectedFault, Partition};

use super::Coordinator;
use super::failover::answer_from_first_run;
use super::sent_snapshots::SentSnapshots;
use crate::leases::{BUSY_SILENCE, Permit};
use crate::shard::Shard;
use crate::shard::held::{HeldRequest, PASSED_ON_AFTER, QueueId};
use crate::shard::required::LACKING_MAX;
use crate::shard::route::{lacked, reads_key};
use crate::shard::task::{Outcome, Task, conclude};

/// A request is held for so long at most. By then a node that hears no majority is isolated.
pub(crate) const HELD_FOR_MAX: Duration = BUSY_SILENCE.saturating_add(Duration::from_secs(2));

/// While the copies lack at most this many clocks, they are compared after each frame of a peer.
/// More are compared only once in `COMPARING_PAUSE_US`.
const COMPARED_AT_ONCE: u64 = 16;
const COMPARING_PAUSE_US: u64 = 2_000;

/// What the coordinator keeps for leases.
pub(super) struct Leasing {
    snapshots: Ordered<BTreeMap<NodeId, SentSnapshots>>,
    /// When lacking clocks were last compared, in microseconds of the monotonic clock.
    compared_us: AtomicU64,
    /// Whether the last announcement said that this node is isolated.
    was_isolated: AtomicBool,
}

impl Leasing {
    pub(super) fn new() -> Self {
        Self {
            snapshots: Ordered::new(Rank::Detail, BTreeMap::new()),
            compared_us: AtomicU64::new(0),
            was_isolated: AtomicBool::new(false),
        }
    }
}

/// Whether a request uses data, and so needs a lease unless its client has chosen `write=one`. A client
/// that waits in a queue needs none, because a late write calls the client too.
pub(super) fn is_leased(request: &Request, consistency: Consistency) -> bool {
    let only_waits = matches!(request, Request::WaitQueue { step, .. } if *step != QueueStep::Look);
    consistency.write != ConsistencyLevel::One && !only_waits
}

/// What becomes of a held request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Runs,
    PassesOn,
    GoesToPrimary,
    /// No owner has had the required writes in time.
    GivesUpWrites,
    Fails,
}

impl Coordinator {
    /// Whether this node hears no majority of the owners of some of its keys. It then serves them from
    /// its copy, which may lack acknowledged writes.
    pub fn is_isolated(&self) -> bool {
        self.copies.leases().is_isolated(None)
    }

    /// Whether clients should rather use another node: for most of its keys a majority must decide, and
    /// this node does not reach one. If fewer keys were enough, two failures could make all nodes say so.
    pub fn lacks_majority(&self) -> bool {
        let (view, leases) = (self.copies.view(), self.copies.leases());
        let (mut owned, mut lacking) = (0, 0);
        for id in self.copies.keyspace().all() {
            let owners = view.group(id).near();
            let is_cut_off =
                owners.within_reach() <= owners.size() / 2 || leases.is_isolated(Some(id));
            owned += usize::from(owners.is_owner);
            // The survivor of two owners goes on.
            lacking += usize::from(owners.is_owner && owners.size() > 2 && is_cut_off);
        }
        view.split_rule == SplitRule::Majority && lacking > owned / 2
    }

    /// By what factor slow answers have lengthened the time after which an owner is late; usually 1.
    pub fn slowdown(&self) -> f32 {
        1.0 + self
            .copies
            .leases()
            .congestion()
            .div_duration_f32(LATE_AFTER)
    }

    /// The process is about to end: no write should wait for its leases afterwards.
    pub fn retire(&self, now: Now, effects: &mut Vec<Effect>) {
        self.copies.leases().retire(&mut Call::new(now, effects));
    }

    /// Whether a request needs a current copy. While the gate drops writes, the copy cannot become
    /// current, and reads ask the other owners. A request that will be refused need not wait
    /// either.
    pub(super) fn needs_lease(&self, task: &Task<'_>, request: &Request) -> bool {
        let level = if request.is_write() {
            task.consistency.write
        } else {
            task.consistency.read
        };
        is_leased(request, task.consistency)
            && !self.copies.gate().has_missed()
            && task.group().refused(level).is_none()
    }

    /// Whether a request that has arrived then may run on its copy, without overtaking a held one.
    pub(crate) fn is_current(&self, shard: &Shard, queue: QueueId, arrived: Instant) -> bool {
        self.copies.leases().is_current(Some(queue.0), arrived) && shard.held.first(queue).is_none()
    }

    /// Whether requests that have arrived then need no further lease for these copies. If they do, the
    /// other owners are asked.
    pub fn are_current(&self, call: &mut Call<'_>, ids: &[PartitionId], arrived: Instant) -> bool {
        let leases = self.copies.leases();
        let is_current = |id: &PartitionId| leases.is_current(Some(*id), arrived);
        let are_current = ids.iter().all(is_current) || !self.can_catch_up();
        if !are_current {
            leases.demand(call, arrived);
        }
        are_current
    }

    /// Whether the copies can become current, which they cannot while the gate drops writes.
    pub fn can_catch_up(&self) -> bool {
        !self.copies.gate().has_missed()
    }

    /// Whether the primary may decide a request of `origin` that has arrived then, and that uses one
    /// partition or any.
    pub(crate) fn may_decide(
        &self,
        call: &mut Call<'_>,
        id: Option<PartitionId>,
        origin: NodeId,
        arrived: Instant,
    ) -> bool {
        let (leases, view) = (self.copies.leases(), self.copies.view());
        let is_outsider = |id: &PartitionId| {
            let (group, primary) = (view.group(*id), self.inbox.primary_of(*id));
            let is_guest = primary.is_some_and(|primary| !group.owners.contains(&primary));
            !group.is_owner && (is_guest || view.has_regions() && primary != Some(view.me))
        };
        if let Some(id) = id.filter(is_outsider) {
            return self.knows_region(call, id, arrived);
        }
        if !leases.is_current(id, arrived) && !self.copies.gate().has_missed() {
            leases.demand(call, arrived);
            return false;
        }
        // A held request of the same node may be an earlier plain write of the same client.
        let is_earlier = |shard: &Ordered<Shard>| {
            let held = &shard.lock().held;
            let queues = held.queues().filter(|(_, of)| *of == origin);
            queues
                .filter_map(|id| held.first(id))
                .any(|first| first.arrived <= arrived)
        };
        self.held_count.load(Ordering::SeqCst) == 0 || !self.copies.shards().iter().any(is_earlier)
    }

    /// Handles a peer's message about leases.
    pub(crate) fn receive_lease(&self, call: &mut Call<'_>, from: NodeId, message: LeaseMessage) {
        match message {
            LeaseMessage::Request(request) => self.answer_request(call, from, request),
            LeaseMessage::Answer(answer) => self.take_answer(call, from, answer, Duration::ZERO),
            LeaseMessage::CongestedAnswer(answer, ms) => {
                self.take_answer(call, from, answer, Duration::from_millis(ms.into()))
            }
            LeaseMessage::NoMajority(partitions) => {
                self.copies.leases().take_warning(call, from, partitions);
                self.fail_over(call, &self.copies.view());
            }
            LeaseMessage::WithdrawalConfirmed(epoch) => {
                self.copies.leases().confirm_withdrawal(from, epoch)
            }
        }
    }

    fn answer_request(&self, call: &mut Call<'_>, from: NodeId, mut request: LeaseRequest) {
        let mut answered = (self.copies.leases()).answer(call.now().mono, from, &mut request);
        if let Some(grant) = answered.answer.grant.as_mut()
            && let Some(id) = grant.snapshot.filter(|_| answered.needs_clocks)
        {
            let (copies, former_owners) = self.snapshot(from, id, &request);
            (grant.copies, grant.former_owners) = (Some(copies), former_owners);
        }
        let is_freed = answered.is_freed;
        call.send(from, answered.into_message().into());
        if is_freed {
            self.follow_leases(call);
        }
    }

    /// The copies here that `holder` owns, as far as they have changed since the snapshot that its
    /// `request` names. If the holder has not reached that snapshot, it gets all clocks. Also returns the
    /// earlier owners of all those copies.
    fn snapshot(
        &self,
        holder: NodeId,
        id: u64,
        request: &LeaseRequest,
    ) -> (Vec<CopyState>, OwnerSets) {
        let mut versions = (self.leasing.snapshots.lock().get_mut(&holder))
            .and_then(|sent| sent.acknowledge(request.snapshot))
            .unwrap_or_default();
        let is_reached = request.progress == SnapshotProgress::Reached;
        let (view, mut states) = (self.copies.view(), Vec::new());
        let mut shared = BTreeSet::new();
        let is_shared = |copy: &&Partition| {
            let group = view.group(copy.id());
            group.owners.contains(&holder)
                // An incomplete copy confirms writes too, and may be the only giver that has them.
                && !(copy.rows().is_rebuilding() && self.copies.breaks(InjectedFault::HideIncompleteCopies))
        };
        for shard in self.copies.each_shard() {
            for copy in shard.partitions().filter(is_shared) {
                let (partition, hash) = (copy.id(), copy.clock().hash());
                let revision = shard.repeats.revision(partition);
                let sent = versions.insert(partition, (hash, revision));
                shared.insert(partition);
                let is_known = is_reached && sent == Some((hash, revision));
                if !is_known && (!copy.clock().is_empty() || revision > 0) {
                    states.push(CopyState {
                        partition,
                        clock: copy.clock().clone(),
                        repeated: shard
                            .repeats
                            .since(partition, sent.map_or(0, |(_, known)| known)),
                    });
                }
            }
        }
        let mut snapshots = self.leasing.snapshots.lock();
        snapshots.retain(|id, _| view.members.contains(id));
        snapshots.entry(holder).or_default().add(id, versions);
        drop(snapshots);
        (states, self.copies.leases().former_owners(&shared))
    }

    fn take_answer(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        mut answer: LeaseAnswer,
        longer_permit: Duration,
    ) {
        let states = answer.grant.as_mut().and_then(|grant| grant.copies.take());
        let (now, view) = (call.now().mono, self.copies.view());
        if let Some(grant) = answer
            .grant
            .as_mut()
            .filter(|_| answer.roster == view.roster_fingerprint)
        {
            (self.copies.leases())
                .adopt_former_owners(from, std::mem::take(&mut grant.former_owners));
        }
        let missing = |state: CopyState| {
            let id = state.partition;
            let shard = &mut *self.copies.known(id)?.lock();
            let copy = shard.partitions.get_mut(&id)?;
            if !state.repeated.is_empty() {
                shard.repeats.learn(call, &view, copy, state.repeated);
            }
            Some((id, state.clock.minus(copy.clock())))
        };
        let lacking = states.map(|all| WriteWait::new(now, all.into_iter().filter_map(missing)));
        if let Some(lacking) = &lacking {
            self.fetch_unpushed(call, from, lacking);
        }
        (self.copies.leases()).take_answer(call, from, answer, longer_permit, lacking);
        self.follow_leases(call);
    }

    /// Most writes that a giver has are on their way here, and are fetched only after a pause. No push will
    /// bring the writes of a late owner, so those are fetched at once.
    fn fetch_unpushed(&self, call: &mut Call<'_>, giver: NodeId, writes: &WriteWait) {
        let late = self.copies.leases().late();
        let is_unpushed = |(_, dots): &(&PartitionId, &DotSet)| {
            dots.actors()
                .any(|(actor, _)| actor.node != giver && late.contains(&actor.node))
        };
        let ids = Vec::from_iter(
            writes
                .lacking()
                .iter()
                .filter(is_unpushed)
                .map(|(id, _)| *id),
        );
        if !ids.is_empty() && self.copies.current_view().reachable.contains(&giver) {
            self.anti_entropy.differ(call, giver, ids, false);
        }
    }

    /// Writes have arrived, with which the copies may have reached the clocks of a promise.
    pub(super) fn compare_lacking(&self, call: &mut Call<'_>) {
        let (leases, compared_us) = (self.copies.leases(), &self.leasing.compared_us);
        let (count, now_us) = (
            leases.lacking_count(),
            call.now().mono.elapsed().as_micros() as u64,
        );
        let is_due = now_us >= compared_us.load(Ordering::Relaxed) + COMPARING_PAUSE_US;
        if count > 0 && (count <= COMPARED_AT_ONCE || is_due) {
            compared_us.store(now_us, Ordering::Relaxed);
            if leases.note_reached(call, |id, dots| self.copies.lacks(id, dots)) {
                self.follow_leases(call);
            }
        }
    }

    /// Asks for promises, and fetches the writes that the last ones need.
    pub(super) fn renew_leases(&self, call: &mut Call<'_>) {
        self.compare_lacking(call);
        let asked = self.copies.leases().renew(call);
        if !self.copies.breaks(InjectedFault::PullFromLatePeers) {
            self.anti_entropy
                .handle(call, Input::Late(self.copies.leases().late()));
        }
        for (giver, lacking) in asked.into_iter().flatten() {
            if !lacking.is_empty() && self.copies.current_view().reachable.contains(&giver) {
                self.anti_entropy.differ(call, giver, lacking, false);
                self.fetch_held_first(call);
            }
        }
        self.follow_leases(call);
    }

    /// Lets the partitions of held requests go before the others in which the copies are far behind.
    /// The system partition is always fetched, because no command begins before that copy is current.
    fn fetch_held_first(&self, call: &mut Call<'_>) {
        if self.held_count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let mut held = BTreeSet::new();
        for shard in self.copies.each_shard() {
            held.extend(shard.held.queues().map(|(id, _)| id));
        }
        for id in held
            .into_iter()
            .filter(|id| *id == SYSTEM || self.is_far_behind(*id))
        {
            self.anti_entropy.handle(call, Input::Urgent(id));
        }
    }

    /// The leases or the view have changed: ends the waits that are over, and announces isolation.
    fn follow_leases(&self, call: &mut Call<'_>) {
        let (leases, view) = (self.copies.leases(), self.copies.view());
        let is_isolated = self.is_isolated();
        let is_news = self
            .leasing
            .was_isolated
            .swap(is_isolated, Ordering::SeqCst)
            != is_isolated;
        if is_news {
            call.note(Note::Isolated(is_isolated));
            // Clients that cache have missed invalidations, or will miss them.
            self.copies.changes().all();
        }
        let are_writes_awaited = leases.take_awaited() || is_news;
        for shard in self.copies.shards().iter().filter(|_| are_writes_awaited) {
            shard.lock().quorums.review_writes(call, &view);
        }
        self.review_held(call);
        self.inbox.note_writes(call);
    }

    /// Resumes the held requests whose wait is over.
    pub(super) fn review_held(&self, call: &mut Call<'_>) {
        if self.held_count.load(Ordering::SeqCst) == 0 {
            return;
        }
        let (now, view) = (call.now().mono, self.copies.view());
        for shard in self.copies.shards() {
            let shard = &mut *shard.lock();
            let ids = Vec::from_iter(shard.held.queues());
            // After a change of the roster, only owners are asked, so an asker would give no permit.
            for first in ids.iter().filter_map(|id| shard.held.first(*id)) {
                if let ReplyTo::Peer(asker) = first.client
                    && self.copies.leases().permit(now, asker) == Permit::Unknown
                {
                    self.copies.leases().listen_to(call, asker.node);
                }
            }
            let is_over = |id: &QueueId| self.fate(now, &view, shard, *id).is_some();
            call.extend(
                ids.into_iter()
                    .filter(is_over)
                    .map(|id| Effect::Resume(id.0)),
            );
        }
    }

    /// Holds a request back until its copy is current and has the required writes, `after` among them,
    /// and until the caller has carried out the effects of earlier requests.
    pub(super) fn hold(
        &self,
        shard: &mut Shard,
        task: &mut Task<'_>,
        request: Request,
        after: DotSet,
    ) -> Outcome {
        let (id, now) = (task.partition, task.call.now().mono);
        let required = lacked(shard, id, &request)
            .cloned()
            .into_iter()
            .chain([after]);
        let needs_lease = is_leased(&request, task.consistency)
            && !self.copies.leases().is_current(Some(id), task.arrived);
        (shard.held).add(
            task,
            request,
            WriteWait::new(now, required.map(|dots| (id, dots))),
        )?;
        self.held_count.fetch_add(1, Ordering::SeqCst);
        task.call.push(Effect::Queued);
        if self
            .fate(now, task.view, shard, (id, task.origin()))
            .is_some()
        {
            task.call.push(Effect::Resume(id));
        }
        if needs_lease {
            self.copies.leases().demand(&mut task.call, task.arrived);
        }
        Ok(None)
    }

    /// A queue of this partition whose first request waits no longer, and the fate of that request.
    pub(crate) fn next_due(
        &self,
        now: Instant,
        view: &View,
        shard: &mut Shard,
        id: PartitionId,
    ) -> Option<(QueueId, Fate)> {
        let queues = Vec::from_iter(shard.held.queues().filter(|queue| queue.0 == id));
        (queues.into_iter()).find_map(|queue| Some((queue, self.fate(now, view, shard, queue)?)))
    }

    /// The fate of the first request of a queue; none if there is none, or it goes on waiting.
    fn fate(&self, now: Instant, view: &View, shard: &mut Shard, queue: QueueId) -> Option<Fate> {
        let (id, leases) = (queue.0, self.copies.leases());
        let serves = shard.serves(view, id);
        let (first, copy) = (shard.held.first_mut(queue)?, shard.partitions.get(&id)?);
        let waited = now.since(first.arrived.max(leases.running_since(now)));
        let (permit, age) = match first.client {
            ReplyTo::Peer(asker) => (leases.permit(now, asker), Duration::ZERO),
            _ => (Permit::Given, waited),
        };
        let is_current = !is_leased(&first.request, first.consistency)
            || leases.is_current(Some(id), first.arrived)
            || self.copies.gate().has_missed();
        let has_required = (first.required).is_over(&|_, dots| !copy.clock().covers(dots));
        if !serves || permit == Permit::Withdrawn {
            return Some(self.fate_elsewhere(view, &mut shard.forwards, id, first));
        }
        if has_required && is_current && permit == Permit::Given {
            // Every earlier write is confirmed or times out, so the room comes.
            let has_room = !shard.quorums.is_crowded() || !first.request.is_plain_write();
            return has_room.then_some(Fate::Runs);
        }
        // After a split, the copy here and its source may each lack a backlog that the request needs (R100).
        let awaits_backlog =
            leases.source(id).is_some() && !leases.breaks(InjectedFault::RefuseBesideBacklog);
        let (held_max, lacking_max) = if awaits_backlog {
            (BACKLOG_WAIT, BACKLOG_WAIT)
        } else {
            (HELD_FOR_MAX, LACKING_MAX)
        };
        // The source of a request that has come back is asked again only after a pause.
        let has_paused = now.since(first.required.since()) >= PASSED_ON_AFTER;
        let is_due = !first.was_forwarded || has_required && has_paused && waited < held_max;
        if is_due
            && (has_required || !leases.breaks(InjectedFault::AwaitOwnCopy))
            && let Some(fate) = self.fate_if_far_behind(now, view, &mut shard.forwards, id, first)
        {
            Some(fate)
        } else if has_required {
            (waited >= held_max).then_some(Fate::Fails)
        } else if age < lacking_max {
            has_paused.then_some(Fate::PassesOn)
        } else {
            has_paused.then_some(Fate::GivesUpWrites)
        }
    }

    /// Goes on with one held request of a partition, after [`Effect::Resume`]. Returns false if
    /// there is none whose wait is over; until then, carry out the effects and call this again.
    pub fn resume(&self, now: Now, id: PartitionId, effects: &mut Vec<Effect>) -> bool {
        let (call, view) = (&mut Call::new(now, effects), self.copies.view());
        let mut locked = self.copies.shard_of(id).lock();
        let shard = &mut *locked;
        let Some((queue, fate)) = self.next_due(now.mono, &view, shard, id) else {
            return false;
        };
        let Some(held) = shard.held.take_first(queue) else {
            return false;
        };
        let is_last = shard.held.first(queue).is_none();
        self.run_held(call, &view, locked, id, fate, held);
        self.held_count.fetch_sub(1, Ordering::SeqCst);
        if is_last {
            self.inbox.note_writes(call);
        }
        true
    }

    fn run_held(
        &self,
        call: &mut Call<'_>,
        view: &View,
        mut locked: OrderedGuard<'_, Shard>,
        id: PartitionId,
        fate: Fate,
        held: HeldRequest,
    ) {
        let (shard, request, consistency) = (&mut *locked, held.request, held.consistency);
        let _authorship = Authorship::of(held.client.author());
        let asker = held.client.asker();
        let mut client = Some(held.client);
        let client = &mut || client.take();
        let task = &mut Task::new(call.again(), id, consistency, view, client);
        (task.asker, task.arrived, task.withdrawn) = (asker, held.arrived, held.withdrawn);
        // The first run of a withdrawn write may have come while the write was held.
        if fate == Fate::Runs && answer_from_first_run(shard, task) {
            return;
        }
        let untorn = reads_key(&request)
            .then(|| self.untorn_owner(task.group(), id))
            .flatten();
        let better = untorn.or_else(|| self.referee_for(shard, task, &request));
        let is_lacking = !held.required.lacking().is_empty();
        let is_rewrite = fate == Fate::Runs && self.is_decided(shard, task, &request);
        let fate = if is_rewrite {
            Fate::GoesToPrimary
        } else {
            fate
        };
        let outcome = match (fate, asker) {
            (Fate::GoesToPrimary, _) => {
                let proposal = Proposal {
                    // A peer that reaches a majority must get no answer from an isolated copy.
                    is_optional: asker.is_none() && request.rewrites(),
                    request,
                    consistency,
                    client: (task.client)(),
                };
                (self.inbox).post(&mut task.call, GroupInput::Request(proposal));
                Ok(None)
            }
            (Fate::Runs, None) if better.is_some() && !held.was_forwarded => {
                self.pass_on(shard, task, request, better, untorn)
            }
            (Fate::Runs, _) => self.run_current(shard, task, request),
            (Fate::PassesOn, None) => {
                self.pass_on(shard, task, request, self.copies.leases().source(id), None)
            }
            (Fate::PassesOn, Some(asker)) => {
                let lacking = Reply::Failed(RequestError::Lacking(id.0));
                task.call.push(asker.answer(is_lacking.then_some(lacking)));
                Ok(None)
            }
            (Fate::GivesUpWrites, _) => {
                shard.forwards.required().forget(id);
                if request.is_write() {
                    self.run(shard, task, request)
                } else {
                    Err(RequestError::Lacking(id.0))
                }
            }
            (Fate::Fails, _) => Err(RequestError::Undecided(id.0)),
        };
        conclude(task, outcome);
        drop(locked);
        if is_lacking {
            self.fetch_required(call, view, id, asker.map(|of| of.node));
        }
    }

    /// Fetches the required writes that a request has lacked. Its `asker` may have just ceased to be an
    /// owner, and be the only node with its last writes.
    fn fetch_required(
        &self,
        call: &mut Call<'_>,
        view: &View,
        id: PartitionId,
        asker: Option<NodeId>,
    ) {
        let sources = view.group(id).replicas.iter().chain(&asker);
        self.fetch_from(call, id, sources.filter(|id| view.reachable.contains(id)));
    }
}
