//! Where leases meet copies: the clocks that go with a promise, and the requests that wait for one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{PartitionId, SplitRule};
use netdb_decisions::{GroupInput, Proposal};
use netdb_replication::{
    Call, Consistency, ConsistencyLevel, Effect, LeaseAnswer, LeaseMessage, LeaseRequest, Note,
    Ordered, Rank, ReplyTo, Request, RequestError, View,
};
use netdb_store::{Authorship, Partition};

use super::Coordinator;
use crate::leases::BUSY_SILENCE;
use crate::shard::Shard;
use crate::shard::held::HeldRequest;
use crate::shard::task::{Task, replied};

/// A request is held for so long at most. By then a node that hears no majority is isolated.
pub(crate) const HELD_FOR_MAX: Duration = BUSY_SILENCE.saturating_add(Duration::from_secs(2));

/// So many lacking clocks are compared after each frame of a peer, and more only after this pause.
const COMPARED_AT_ONCE: u64 = 16;
const COMPARING_PAUSE_US: u64 = 2_000;

/// The id of a snapshot, and the hash of each copy in it.
type SentSnapshot = (u64, BTreeMap<PartitionId, u64>);

/// What the coordinator keeps for leases.
pub(super) struct Leasing {
    /// For each holder, the last snapshot that it was sent.
    snapshots: Ordered<BTreeMap<NodeId, SentSnapshot>>,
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

/// Whether a request uses data, for a client that has not given up the guarantee.
pub(super) fn is_leased(request: &Request, consistency: Consistency) -> bool {
    let uses_no_data = matches!(
        request,
        Request::Progress { .. } | Request::WaitQueue { .. }
    );
    consistency.write != ConsistencyLevel::One && !uses_no_data
}

/// What becomes of a held request.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Runs,
    PassesOn,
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

    /// The process is about to end: no write should wait for its leases afterwards.
    pub fn retire(&self, now: Now, effects: &mut Vec<Effect>) {
        self.copies.leases().retire(&mut Call::new(now, effects));
    }

    /// Whether a request needs a current copy. While the gate drops writes the copy cannot become that,
    /// and reads ask the other owners. A request that will be refused need not wait either.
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
    pub(crate) fn is_current(&self, shard: &Shard, id: PartitionId, arrived: Instant) -> bool {
        self.copies.leases().is_current(Some(id), arrived) && shard.held.first(id).is_none()
    }

    /// Whether the primary may decide a request that has arrived then, which uses one partition or any.
    pub(crate) fn may_decide(
        &self,
        call: &mut Call<'_>,
        id: Option<PartitionId>,
        arrived: Instant,
    ) -> bool {
        let leases = self.copies.leases();
        if !leases.is_current(id, arrived) && !self.copies.gate().has_missed() {
            leases.demand(call, arrived);
            return false;
        }
        // Its client may have sent a plain write before, which a peer has forwarded to this node.
        let is_earlier = |shard: &Ordered<Shard>| {
            let held = &shard.lock().held;
            let mut firsts = held.partitions().filter_map(|id| held.first(id));
            firsts.any(|first| first.arrived <= arrived)
        };
        self.held_count.load(Ordering::SeqCst) == 0 || !self.copies.shards().iter().any(is_earlier)
    }

    /// Handles a peer's message about leases.
    pub(crate) fn receive_lease(&self, call: &mut Call<'_>, from: NodeId, message: LeaseMessage) {
        match message {
            LeaseMessage::Request(request) => self.answer_request(call, from, request),
            LeaseMessage::Answer(answer) => self.take_answer(call, from, answer),
        }
    }

    fn answer_request(&self, call: &mut Call<'_>, from: NodeId, mut request: LeaseRequest) {
        let mut answered = (self.copies.leases()).answer(call.now().mono, from, &mut request);
        if let Some(grant) = answered.answer.grant.as_mut()
            && let Some(id) = grant.snapshot.filter(|_| answered.needs_clocks)
        {
            grant.clocks = Some(self.snapshot(from, id, request.snapshot));
        }
        call.send(from, LeaseMessage::Answer(answered.answer).into());
        if answered.is_freed {
            self.follow_leases(call);
        }
    }

    /// The clocks of the copies here that `holder` owns, as far as they have changed since the snapshot
    /// that it has `reached`.
    fn snapshot(&self, holder: NodeId, id: u64, reached: Option<u64>) -> Vec<(PartitionId, Clock)> {
        let last = self.leasing.snapshots.lock().remove(&holder);
        let last = last.filter(|(id, _)| reached == Some(*id));
        let mut hashes = last.map(|(_, hashes)| hashes).unwrap_or_default();
        let (view, mut clocks) = (self.copies.view(), Vec::new());
        let is_shared = |copy: &&Partition| {
            let group = view.group(copy.id());
            self.copies.keyspace().partitions > copy.id().0
                && group.owners.contains(&holder)
                // An incomplete copy sends no deltas.
                && !copy.is_rebuilding()
        };
        for shard in self.copies.shards() {
            for copy in shard.lock().partitions().filter(is_shared) {
                if hashes.insert(copy.id(), copy.hash()) != Some(copy.hash())
                    && !copy.clock().is_empty()
                {
                    clocks.push((copy.id(), copy.clock().clone()));
                }
            }
        }
        let mut snapshots = self.leasing.snapshots.lock();
        snapshots.retain(|id, _| view.members.contains(id));
        snapshots.insert(holder, (id, hashes));
        clocks
    }

    fn has_reached(&self, id: PartitionId, clock: &Clock) -> bool {
        self.copies
            .copy_is(id, |copy| copy.clock().dominates(clock))
    }

    fn take_answer(&self, call: &mut Call<'_>, from: NodeId, mut answer: LeaseAnswer) {
        let clocks = answer.grant.as_mut().and_then(|grant| grant.clocks.take());
        let lacking = clocks.map(|mut clocks| {
            clocks.retain(|(id, clock)| !self.has_reached(*id, clock));
            let shared = clocks.into_iter().map(|(id, clock)| (id, Arc::new(clock)));
            shared.collect()
        });
        (self.copies.leases()).take_answer(call, from, answer, lacking);
        self.follow_leases(call);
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
            if leases.note_reached(call, |id, clock| self.has_reached(id, clock)) {
                self.follow_leases(call);
            }
        }
    }

    /// Asks for promises, and fetches the writes that the last ones need.
    pub(super) fn renew_leases(&self, call: &mut Call<'_>) {
        self.compare_lacking(call);
        let asked = self.copies.leases().renew(call);
        for (giver, lacking) in asked.into_iter().flatten() {
            if !lacking.is_empty() && self.copies.current_view().reachable.contains(&giver) {
                self.anti_entropy.differ(call, giver, lacking, false);
            }
        }
        self.follow_leases(call);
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
        if !are_writes_awaited && self.held_count.load(Ordering::SeqCst) == 0 {
            return self.inbox.note_writes(call);
        }
        for shard in self.copies.shards() {
            let mut shard = shard.lock();
            if are_writes_awaited {
                shard.quorums.review_writes(call, &view);
            }
            let now = call.now().mono;
            let is_over = |id: &PartitionId| self.fate(now, &view, &shard, *id).is_some();
            call.extend(shard.held.partitions().filter(is_over).map(Effect::Resume));
        }
        self.inbox.note_writes(call);
    }

    /// Holds a request back until its copy is current, and until the caller has carried out the effects
    /// of earlier requests.
    pub(super) fn hold(
        &self,
        shard: &mut Shard,
        task: &mut Task<'_>,
        request: Request,
    ) -> Result<(), RequestError> {
        shard.held.add(task, request)?;
        self.held_count.fetch_add(1, Ordering::SeqCst);
        task.call.push(Effect::Queued);
        let (leases, id) = (self.copies.leases(), task.partition);
        if leases.is_current(Some(id), task.arrived) {
            task.call.push(Effect::Resume(id));
        } else {
            leases.demand(&mut task.call, task.arrived);
        }
        Ok(())
    }

    /// The fate of the first held request of a partition; none if there is none, or it goes on waiting.
    fn fate(&self, now: Instant, view: &View, shard: &Shard, id: PartitionId) -> Option<Fate> {
        let (first, leases) = (shard.held.first(id)?, self.copies.leases());
        if !shard.serves(view, id) {
            Some(Fate::PassesOn)
        } else if leases.is_current(Some(id), first.arrived) || self.copies.gate().has_missed() {
            Some(Fate::Runs)
        } else if now.since(first.arrived) >= HELD_FOR_MAX {
            Some(Fate::Fails)
        } else {
            leases.source(id).map(|_| Fate::PassesOn)
        }
    }

    /// Goes on with the first held request of a partition, after [`Effect::Resume`]. Returns false if
    /// there is none whose wait is over; until then, carry out the effects and call this again.
    pub fn resume(&self, now: Now, id: PartitionId, effects: &mut Vec<Effect>) -> bool {
        let (call, view) = (&mut Call::new(now, effects), self.copies.view());
        let shard = &mut *self.copies.shard_of(id).lock();
        let fate = self.fate(now.mono, &view, shard, id);
        let Some((fate, held)) = fate.and_then(|fate| Some((fate, shard.held.take_first(id)?)))
        else {
            return false;
        };
        let HeldRequest {
            client,
            request,
            consistency,
            arrived,
        } = held;
        let _authorship = Authorship::of(client.author());
        let asker = match &client {
            ReplyTo::Peer(asker) => Some(*asker),
            _ => None,
        };
        let mut client = Some(client);
        let task = &mut Task {
            call: call.again(),
            partition: id,
            consistency,
            arrived,
            view: &view,
            may_stage: false,
            is_drafting: false,
            client: &mut || client.take(),
        };
        let outcome = match (fate, asker) {
            (Fate::Runs, _) if self.is_decided(shard, task, &request) => {
                let client = (task.client)();
                let proposal = Proposal {
                    request,
                    consistency,
                    client,
                };
                self.inbox
                    .post(&mut task.call, GroupInput::Request(proposal));
                Ok(None)
            }
            (Fate::Runs, _) => self.run_current(shard, task, request),
            (Fate::PassesOn, None) => self.pass_on(shard, task, request),
            (Fate::PassesOn, Some(asker)) => {
                task.call.push(asker.answer(None));
                Ok(None)
            }
            (Fate::Fails, _) => Err(RequestError::Undecided(id.0)),
        };
        let reply = replied(outcome).zip(client);
        call.extend(reply.map(|(reply, client)| client.reply(reply)));
        if self.held_count.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.inbox.note_writes(call);
        }
        true
    }
}
