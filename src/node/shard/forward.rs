//! Requests forwarded to another owner: those for keys that this node does not serve, and those
//! for the first owner that serves ([`Role::Preferred`]).
//!
//! This node asks the primary while the primary answers and serves (PROTOCOL R93). A request is forwarded only
//! once: a node that does not serve it says so, and this node asks the next owner. A request for the
//! first owner goes to the owners in order of preference; an owner runs its own requests when it is the
//! next.
//!
//! If an owner fails, its requests are *withdrawn* (PROTOCOL R58). Another owner gets the reads at once,
//! and the writes when the failed owner can no longer begin them. The failed owner may have made such
//! a write, so the next owner is told what is known of that first run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, FirstRun, ForwardId, PeerMessage, Reply, Request, RequestError, View,
};
use netdb_store::InjectedFault;

use super::required::{LACKING_MAX, RequiredWrites};
use super::route::{Answer, PendingForward, Role, Route};
use super::task::{Outcome, Task};
use crate::leases::{BUSY_SILENCE, Leases};

/// Requests of one shard that may wait for owners at the same time. Each keeps its key and
/// value until it is answered.
pub(crate) const WAITING_MAX: usize = 16_384;

/// This node waits for the owner this much longer than the owner waits for its replicas.
const SLACK: Duration = Duration::from_millis(500);

/// The pause before a request that no owner could take is sent again, and between two looks at
/// requests that are late. For this time, and longer on congested links, a withdrawn write also waits
/// for an owner that has it.
const AGAIN: Duration = Duration::from_millis(50);

/// An owner is watched once a request has waited for its timeout divided by this number: 250 ms by
/// default. The timeout grows with the traffic of large values.
const LATE_PART: u32 = 10;

/// For this time after it has failed, an owner is asked only if no other near one can be.
const AVOIDED_FOR: Duration = Duration::from_secs(10);

/// For this time after a withdrawal, an owner that reaches other owners does not repeat the write itself.
/// Only another owner may know that the write has run.
const FIRST_OWNER_WAIT: Duration = Duration::from_secs(2);

/// How long a read waits for an untorn owner to fetch what the torn copy here has. That takes one
/// round trip; after this time the torn copy answers.
const UNTORN_WAIT: Duration = Duration::from_millis(500);

/// The requests of one shard that wait for owners.
pub(crate) struct Forwards {
    waiting: BTreeMap<u64, PendingForward>,
    choice: OwnerChoice,
    next_id: u64,
    timeout: Duration,
    required: RequiredWrites,
    /// When to send requests again, by id.
    again: BTreeMap<u64, Instant>,
    /// The number of the last withdrawal, from any owner.
    epoch: u64,
    /// The partitions that are changing their owner. Later requests wait until the previous owner
    /// has none left.
    draining: BTreeSet<PartitionId>,
    /// When the late requests were last looked at, and when one was last withdrawn.
    watched: Instant,
    withdrawn: Instant,
    leases: Arc<Leases>,
}

impl Forwards {
    /// `timeout` is how long an owner waits for its replicas; forwarded requests wait a little
    /// longer. `first_id` is random, so that late replies to an earlier process match no request.
    pub(crate) fn new(timeout: Duration, first_id: u64, leases: Arc<Leases>) -> Self {
        Self {
            waiting: BTreeMap::new(),
            choice: OwnerChoice::default(),
            next_id: first_id,
            timeout: timeout + SLACK,
            required: RequiredWrites::default(),
            again: BTreeMap::new(),
            epoch: leases.first_epoch(),
            draining: BTreeSet::new(),
            watched: Instant::ZERO,
            withdrawn: Instant::ZERO,
            leases,
        }
    }

    /// Changes the timeout, also for the requests that wait already.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout + SLACK;
    }

    /// The writes that this node's clients must find.
    pub(crate) fn required(&mut self) -> &mut RequiredWrites {
        &mut self.required
    }

    pub(crate) fn requires_writes_of(&self, id: PartitionId) -> bool {
        self.required.has_own(id)
    }

    /// The next requests for a partition go to this owner, unless they could overtake earlier ones.
    pub(crate) fn prefer(&mut self, partition: PartitionId, owner: NodeId) {
        if self.choice.chosen.get(&partition) != Some(&owner)
            && self.waiting_of(partition).next().is_none()
        {
            self.choice.chosen.insert(partition, owner);
        }
    }

    pub(crate) fn waiting_of(
        &self,
        partition: PartitionId,
    ) -> impl Iterator<Item = &PendingForward> {
        self.waiting
            .values()
            .filter(move |one| one.partition == partition)
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Asks an owner that comes before this node. Fails at once if none can be asked, unless links may
    /// be about to open.
    pub(crate) fn send(
        &mut self,
        task: &mut Task<'_>,
        route: Route<'_>,
        request: Request,
        role: Role,
    ) -> Outcome {
        let id = task.partition;
        let to = self.choose(route, id, role, None);
        let may_wait = match role {
            Role::Any => route.serves || self.leases.awaits_links(),
            Role::Preferred => self.leases.awaits_links(),
            Role::Decision => false,
        };
        if to.is_none() && !may_wait {
            return Err(route.no_owner(id));
        }
        // Only an owner in this region is sure to have the region's writes.
        let is_near_one_back = to.is_some_and(|to| task.view.is_far(to))
            && route.untorn != to
            && !route.group.near().reachable_owners.is_empty();
        self.draining
            .extend((is_near_one_back && role == Role::Any).then_some(id));
        let to = to.filter(|_| role != Role::Any || !self.draining.contains(&id));
        // The client's next request must not overtake one that may wait, run here, or become a decision.
        let may_be_overtaken = route.serves || self.required.of(id, &request, to).is_some();
        if to.is_none() || request.is_write() && may_be_overtaken || request.rewrites() {
            task.call.push(Effect::Queued);
        }
        self.begin(task, to, request, role, Some(route))
    }

    /// Asks only this owner.
    pub(crate) fn send_to(&mut self, task: &mut Task<'_>, to: NodeId, request: Request) -> Outcome {
        self.begin(task, Some(to), request, Role::Any, None)
    }

    /// Without a `route`, only the owner `to` can answer.
    fn begin(
        &mut self,
        task: &mut Task<'_>,
        to: Option<NodeId>,
        request: Request,
        role: Role,
        route: Option<Route<'_>>,
    ) -> Outcome {
        if self.waiting.len() >= WAITING_MAX {
            return Err(RequestError::Busy { limit: WAITING_MAX });
        }
        if let Some(client) = (task.client)() {
            let (id, first_run) = task
                .withdrawn
                .take()
                .map(|of| (of.forward.id, of.first_run))
                .unzip();
            let waiting = PendingForward {
                client,
                partition: task.partition,
                request,
                role,
                consistency: task.consistency,
                to,
                tried: Vec::new(),
                is_clearing: false,
                is_personal: route.is_none(),
                stays_near: route.is_some_and(|route| route.stays_near),
                arrived: task.arrived,
                since: task.call.now().mono,
                after: DotSet::new(),
                is_lacked: false,
                has_searched_in_vain: false,
                epoch: None,
                is_withdrawn: false,
                may_be_lost: false,
                ran: None,
                holder: None,
                first_run,
            };
            match id {
                Some(id) => self.put(&mut task.call, task.view, id, waiting),
                None => self.ask(&mut task.call, task.view, waiting),
            }
        }
        Ok(None)
    }

    /// The request with this id, if it was last sent to this owner and in this epoch. An answer to a withdrawn
    /// request counts too, unless the owner has warned that it hears no majority.
    pub(crate) fn asked(
        &mut self,
        to: Option<NodeId>,
        forward: ForwardId,
    ) -> Option<&mut PendingForward> {
        (self.waiting.get_mut(&forward.id))
            .filter(|one| one.to == to && one.epoch == forward.epoch)
            .filter(|one| !(one.is_withdrawn && one.must_leave_owner(&self.leases)))
    }

    /// Ends the wait of a request, whose client the caller answers.
    pub(crate) fn take(&mut self, id: u64) -> Option<PendingForward> {
        self.waiting.remove(&id)
    }

    fn ask(&mut self, call: &mut Call<'_>, view: &View, waiting: PendingForward) {
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        self.put(call, view, id, waiting);
    }

    /// Asks the chosen owner, or else lets the request wait to be sent again.
    fn put(&mut self, call: &mut Call<'_>, view: &View, id: u64, mut waiting: PendingForward) {
        (waiting.is_withdrawn, waiting.ran, waiting.holder) = (false, None, None);
        waiting.may_be_lost = false;
        if let Some(dots) = (self.required).of(waiting.partition, &waiting.request, waiting.to) {
            waiting.after.join(dots);
        }
        if let Some(to) = waiting.to {
            waiting.tried.push(to);
            let repeats_pushes = self.leases.breaks(InjectedFault::RepeatPushes);
            waiting.epoch = (waiting.can_be_withdrawn(view, repeats_pushes)).then_some(self.epoch);
            waiting.send(call, view.me, to, id);
        } else {
            self.again.insert(id, call.now().mono + AGAIN);
        }
        self.waiting.insert(id, waiting);
    }

    /// Handles the answer of `from`, or asks all owners again if none was asked. Returns the
    /// request if this node must run it now.
    pub(crate) fn answered(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        route: Route<'_>,
        from: Option<NodeId>,
        id: u64,
        answer: Answer,
    ) -> Option<PendingForward> {
        let waiting = self.waiting.get_mut(&id)?;
        if from.is_none() {
            waiting.tried.clear();
            if waiting.role == Role::Any && self.draining.contains(&waiting.partition) {
                self.again.insert(id, call.now().mono + AGAIN);
                return None;
            }
        }
        let reply = match answer {
            Err(why) => return self.next_owner(call, view, route, id, why),
            Ok(Reply::Failed(RequestError::Lacking(_))) => {
                waiting.is_lacked = true;
                return self.next_owner(call, view, route, id, None);
            }
            // That owner did nothing; another one may do it.
            Ok(Reply::Failed(
                error @ (RequestError::WritesStopped(_)
                | RequestError::OutOfMemory { .. }
                | RequestError::Rebuilding(_)
                | RequestError::ShuttingDown),
            )) => return self.next_owner(call, view, route, id, Some(error)),
            Ok(reply) => reply,
        };
        let mut waiting = self.waiting.remove(&id)?;
        let has_more = match reply {
            Reply::Failed(RequestError::InSteps(_)) => true,
            Reply::Cleared(has_more) if waiting.is_clearing => has_more,
            reply => {
                if !matches!(reply, Reply::Failed(_)) {
                    (self.required).confirm(waiting.partition, &waiting.after, from);
                }
                call.push(waiting.reply(call.now().mono, reply));
                return None;
            }
        };
        // Ask the owner to delete some elements of the key or, when they are gone, to run the
        // request. Each step has its own timeout.
        waiting.is_clearing = has_more;
        waiting.since = call.now().mono;
        self.ask(call, view, waiting);
        None
    }

    /// Owners that cannot be reached any more do not answer. Their requests fail, unless they can be
    /// withdrawn.
    pub(crate) fn lost(&mut self, call: &mut Call<'_>, view: &View) {
        let is_there = |id: NodeId| view.reachable.contains(&id);
        self.choice.follow(view);
        self.required.distrust(is_there);
        for id in self.waiting_where(|one| one.to.is_some_and(|to| !is_there(to))) {
            if (self.waiting.get(&id)).is_some_and(PendingForward::can_be_sent_again) {
                self.watched = Instant::ZERO;
                call.push(Effect::TakeIn);
            } else {
                self.give_up(call, id);
            }
        }
    }

    /// A stream to or from `owner` is new, and the one before may have lost requests or their answers.
    pub(crate) fn relinked(&mut self, now: Instant, owner: NodeId) {
        for one in self.waiting.values_mut() {
            if one.to == Some(owner) && one.can_be_sent_again() {
                (one.may_be_lost, one.since) = (true, now);
            }
        }
    }

    /// The owners that are late with a request, are unreachable, or have warned. The flag is true if the
    /// owner's requests must be withdrawn even if that owner still answers requests for a lease.
    pub(crate) fn late_owners(&mut self, now: Instant, view: &View) -> BTreeSet<(NodeId, bool)> {
        self.watched = now;
        self.choice
            .failed
            .retain(|owner, Failure { at, is_to_blame }| {
                now.since(*at) < AVOIDED_FOR
                    && (*is_to_blame || !self.leases.has_answered_since(*owner, *at))
            });
        let late_after = self.timeout / LATE_PART;
        let late_owner = |one: &PendingForward| {
            let to = (one.to).filter(|_| one.is_for_any_owner() && !one.is_withdrawn)?;
            let is_late =
                now.since(one.since) >= late_after + one.extra_time() && one.is_watched(view);
            let is_lost =
                is_late && one.may_be_lost && !self.leases.breaks(InjectedFault::IgnoreNewStreams);
            let is_given_up = is_lost || one.must_leave_owner(&self.leases);
            (is_late || is_given_up || !view.reachable.contains(&to)).then_some((to, is_given_up))
        };
        self.waiting.values().filter_map(late_owner).collect()
    }

    /// Withdraws the requests that a failed owner has, under a new epoch. All owners are asked for
    /// their reports of its writes, because the failed owner may only have lost a stream.
    pub(crate) fn withdraw(&mut self, call: &mut Call<'_>, view: &View, owner: NodeId, epoch: u64) {
        let now = call.now().mono;
        self.epoch = epoch;
        let is_to_blame = self.leases.is_to_blame(now, owner);
        (self.choice.failed).insert(
            owner,
            Failure {
                at: now,
                is_to_blame,
            },
        );
        for (id, one) in &mut self.waiting {
            if one.to != Some(owner) || !one.is_for_any_owner() || one.is_withdrawn {
                continue;
            }
            (one.is_withdrawn, self.withdrawn) = (true, now);
            self.draining.insert(one.partition);
            let owners = view.group(one.partition).near().reachable_owners.iter();
            for to in owners.filter(|_| one.epoch.is_some()) {
                call.send(*to, PeerMessage::Withdrawn(one.attempt(*id)));
            }
        }
    }

    /// Notes the reported reply of a write. If `from` is not the owner that was asked, it has got the
    /// write from that owner.
    pub(crate) fn note_ran(&mut self, from: NodeId, forward: ForwardId, reply: Reply) {
        // A step of a deletion can simply run again.
        let Some(one) = (self.waiting.get_mut(&forward.id)).filter(|one| !one.is_clearing) else {
            return;
        };
        // The owner that has the request now may refuse it, so the report also serves the next one.
        if let Some(first_run) = &mut one.first_run {
            first_run.reply.get_or_insert_with(|| reply.clone());
        }
        if one.to.is_some() && one.epoch == forward.epoch {
            one.ran = Some(reply);
            one.holder = one.holder.or((one.to != Some(from)).then_some(from));
        }
    }

    /// Has other owners run the withdrawn requests of each partition, in their order, as soon as all of
    /// them allow that.
    pub(crate) fn fail_over(
        &mut self,
        now: Now,
        view: &View,
        may_begin_writes: impl Fn(NodeId) -> bool,
    ) {
        if self.draining.is_empty() {
            return;
        }
        let holder_wait = AGAIN + self.leases.congestion();
        let must_stay = |one: &&PendingForward| {
            let Some(to) = one.to else { return false };
            if !one.is_withdrawn {
                return view.is_far(to)
                    && one.is_for_any_owner()
                    && self.draining.contains(&one.partition);
            }
            let may_begin = one.ran.is_none() && (one.epoch.is_none() || may_begin_writes(to));
            let awaits_holder =
                one.holder.is_none() && now.mono.since(self.withdrawn) < holder_wait;
            one.request.is_write() && (may_begin || awaits_holder)
        };
        let staying = self.waiting.values().filter(must_stay);
        self.draining = staying.map(|one| one.partition).collect();
        let mut holders = BTreeMap::new();
        for (id, one) in &mut self.waiting {
            if !one.is_withdrawn || self.draining.contains(&one.partition) {
                continue;
            }
            let reply = (one.ran.take()).or_else(|| one.first_run.take()?.reply);
            one.first_run = one.request.is_write().then_some(FirstRun {
                before_ms: now.wall_ms,
                reply,
            });
            (one.to, one.is_withdrawn) = (None, false);
            self.choice.chosen.remove(&one.partition);
            holders.extend(one.holder.take().map(|holder| (one.partition, holder)));
            self.again.insert(*id, now.mono);
            if now.mono.since(one.arrived) < BUSY_SILENCE {
                one.since = now.mono;
            }
        }
        // An owner that has the first runs does not run them again.
        self.choice.chosen.append(&mut holders);
    }

    /// Ends waits that timed out. A watched owner that has not failed is only busy, as with a large
    /// deletion, and gets more time.
    pub(crate) fn expire(&mut self, call: &mut Call<'_>, view: &View) {
        let (now, timeout) = (call.now().mono, self.timeout + self.leases.extra_timeout());
        let running_since = self.leases.running_since(now);
        let is_over = |waiting: &PendingForward| {
            let waited = now.since(waiting.since.max(running_since));
            let overdue = waited.checked_sub(timeout + waiting.extra_time());
            overdue.is_some_and(|overdue| overdue >= BUSY_SILENCE || !waiting.is_watched(view))
        };
        for id in self.waiting_where(is_over) {
            self.give_up(call, id);
        }
    }

    fn waiting_where(&self, is_it: impl Fn(&PendingForward) -> bool) -> Vec<u64> {
        let all = self.waiting.iter().filter(|(_, waiting)| is_it(waiting));
        all.map(|(id, _)| *id).collect()
    }

    /// When the requests are to be looked at next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let (_, oldest) = self.waiting.first_key_value()?;
        let pause = if oldest.is_for_any_owner() {
            AGAIN
        } else {
            SLACK
        };
        let look = self.watched.max(oldest.since) + pause;
        self.again.values().copied().chain([look]).min()
    }

    /// The requests for which to ask owners again now.
    pub(crate) fn due(&mut self, now: Instant) -> Vec<ForwardId> {
        let due = self.again.extract_if(.., |_, at| *at <= now);
        due.filter_map(|(id, _)| Some(self.waiting.get(&id)?.attempt(id)))
            .collect()
    }

    fn give_up(&mut self, call: &mut Call<'_>, id: u64) {
        if let Some(waiting) = self.waiting.remove(&id) {
            if !waiting.is_personal {
                self.choice.chosen.remove(&waiting.partition);
            }
            let silent = RequestError::OwnerSilent {
                waited: call.now().mono.since(waiting.since),
            };
            call.push(waiting.client.reply(Reply::Failed(silent)));
        }
    }

    /// Asks the next owner. If none is left, this node runs the request, or the client gets the
    /// last owner's error.
    fn next_owner(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        route: Route<'_>,
        id: u64,
        said: Option<RequestError>,
    ) -> Option<PendingForward> {
        let mut waiting = self.waiting.remove(&id)?;
        let (partition, now) = (waiting.partition, call.now().mono);
        // A withdrawal renews the wait, so a dead primary would be asked again until its link closes.
        let untorn = route.untorn.filter(|owner| {
            said.is_none()
                && now.since(waiting.since) < UNTORN_WAIT
                && !self.choice.failed.contains_key(owner)
                && !self.leases.avoids(partition, *owner)
        });
        let error = if waiting.is_personal {
            said.unwrap_or(RequestError::Rebuilding(partition.0))
        } else if let Some(owner) = untorn {
            waiting.to = (!waiting.tried.contains(&owner)).then_some(owner);
            self.put(call, view, id, waiting);
            return None;
        } else {
            // Another owner may lack what this copy has got meanwhile. But a withdrawn write goes to another
            // owner first, because this node may have missed the report of its run.
            let is_best_here = route.serves
                && !route.is_behind
                && waiting.role == Role::Any
                && said.is_none()
                && waiting.first_run.is_none();
            waiting.to = if is_best_here {
                None
            } else {
                self.choose(route, partition, waiting.role, Some(&waiting))
            };
            // The near owners are fetching what they lack, and a far one may lack this region's writes.
            let is_early = waiting.is_lacked
                && !route.serves
                && !route.group.near().reachable_owners.is_empty();
            let far_owner = waiting.to.take_if(|to| is_early && view.is_far(*to));
            if far_owner.is_some() {
                self.choice.chosen.remove(&partition);
            }
            let awaits_first_owner = route.serves
                && waiting.first_run.is_some()
                && now.since(self.withdrawn) < FIRST_OWNER_WAIT
                && !route.group.near().reachable_owners.is_empty();
            if waiting.to.is_none()
                && route.serves
                && !awaits_first_owner
                && !(route.is_behind && waiting.role.needs_primary())
            {
                return Some(waiting);
            }
            let may_come = waiting.is_lacked && !route.ahead().is_empty();
            let waited = now.since(waiting.arrived.max(self.leases.running_since(now)));
            let is_overdue = may_come && waiting.to.is_none() && waited >= LACKING_MAX;
            if is_overdue {
                self.required.forget(partition);
                (waiting.after, waiting.is_lacked) = (DotSet::new(), false);
                waiting.has_searched_in_vain = true;
            }
            let may_pass = self.may_pass(route, &waiting, said.as_ref(), waited);
            if is_overdue && !waiting.request.is_write() {
                RequestError::Lacking(partition.0)
            } else if waiting.to.is_some() || may_come || may_pass || awaits_first_owner {
                self.put(call, view, id, waiting);
                return None;
            } else {
                said.unwrap_or_else(|| route.no_owner(partition))
            }
        };
        call.push(waiting.reply(now, Reply::Failed(error)));
        None
    }

    /// Whether the reason may soon pass for which no owner has run a request.
    fn may_pass(
        &self,
        route: Route<'_>,
        waiting: &PendingForward,
        said: Option<&RequestError>,
        waited: Duration,
    ) -> bool {
        // A message for which there is no link counts as refused by a busy owner.
        let awaits_links =
            matches!(said, None | Some(RequestError::Busy { .. })) && self.leases.awaits_links();
        // On a starved machine each owner may be behind another, and refuse for a moment.
        let awaits_owners = said.is_none()
            && waited < BUSY_SILENCE
            && waiting.is_for_any_owner()
            && route.group.near().reachable_owners.len() > 1;
        awaits_links || awaits_owners
    }

    /// The owner to ask, also for a request that was `sent` before. A worse owner stays chosen if the route
    /// names it, while the next request could overtake earlier ones, and while it may have a first run.
    fn choose(
        &mut self,
        route: Route<'_>,
        partition: PartitionId,
        role: Role,
        sent: Option<&PendingForward>,
    ) -> Option<NodeId> {
        let tried = sent.map_or(&[][..], |sent| &sent.tried);
        let untried = route
            .ahead()
            .iter()
            .copied()
            .filter(|id| !tried.contains(id));
        let owner = if role.needs_primary() {
            untried.clone().next()
        } else {
            // A push to a list cannot be withdrawn from a late owner, and the copy here will do.
            let late = if route.serves {
                self.leases.late()
            } else {
                BTreeSet::new()
            };
            let stays_near = sent.map_or(route.stays_near, |sent| sent.stays_near);
            let usable = untried
                .filter(|id| !self.leases.avoids(partition, *id) && !late.contains(id))
                .filter(|id| !stays_near || !self.choice.far.contains(id));
            let must_stay = |id| {
                route.better == Some(id) || self.waiting_of(partition).any(|one| one.to == Some(id))
            };
            let may_stay = || {
                (self.waiting_of(partition).chain(sent)).any(|one| one.first_run.is_some())
                    || self.leases.breaks(InjectedFault::KeepChosenOwner)
            };
            self.choice.among(usable, partition, may_stay, must_stay)
        }?;
        self.choice.chosen.insert(partition, owner);
        Some(owner)
    }
}

/// Which owner gets the requests that any owner can run. That is the primary if possible, because only the
/// primary's report of a write has the right count. The owner changes only while no request waits, so
/// that requests keep their order.
#[derive(Default)]
struct OwnerChoice {
    /// The owner that this node currently asks, per partition.
    chosen: BTreeMap<PartitionId, NodeId>,
    /// Owners that are asked only if no other can be: a write that is on its way when they end has to wait.
    stopping: BTreeSet<NodeId>,
    far: BTreeSet<NodeId>,
    /// The owners from which requests were lately withdrawn. The last one to fail is asked last.
    failed: BTreeMap<NodeId, Failure>,
}

/// A withdrawal of requests from an owner.
struct Failure {
    at: Instant,
    /// False if the cause may be this node's own absence, or a lost stream. The owner is then avoided only
    /// until it answers.
    is_to_blame: bool,
}

impl OwnerChoice {
    fn follow(&mut self, view: &View) {
        self.chosen
            .retain(|_, chosen| view.reachable.contains(chosen));
        self.stopping.clone_from(&view.stopping);
        self.far = view.far_members();
    }

    /// The first of the best owners. The owner that was asked before is kept if it `must_stay`, or if it is
    /// as good as any and `may_stay`.
    fn among(
        &self,
        mut owners: impl Iterator<Item = NodeId> + Clone,
        partition: PartitionId,
        may_stay: impl Fn() -> bool,
        must_stay: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let drawbacks = |id: &NodeId| {
            (
                self.stopping.contains(id),
                self.far.contains(id),
                self.failed.get(id).map(|failure| failure.at),
            )
        };
        let best = owners.clone().min_by_key(drawbacks)?;
        let chosen = owners.find(|id| self.chosen.get(&partition) == Some(id));
        chosen
            .filter(|id| *id != best)
            .filter(|id| must_stay(*id) || drawbacks(id) == drawbacks(&best) && may_stay())
            .or(Some(best))
    }
}
