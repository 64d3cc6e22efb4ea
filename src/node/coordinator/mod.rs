//! Client requests: run here, forwarded to an owner of their key, or passed to the group that decides.
//!
//! Any owner can run most requests. Requests that depend on the current value and do not merge are
//! decisions ([`Request::needs_primary`]), and go to the group. Wait queues and the cluster's own
//! records have no group. The first reachable owner in the preference list runs their requests. The
//! next owner takes over if that owner does not serve, is silent, or has just started and has not
//! compared itself with half of the other owners.

mod answers;
pub(crate) mod batch;
mod failover;
mod leasing;
pub(crate) mod read_snapshot;
mod required;
mod sent_snapshots;
pub(crate) mod wait;

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use bytes::Bytes;
use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::object::value_row;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_decisions::{Inbox, Proposal};
use netdb_replication::{
    Asker, Call, Consistency, ConsistencyLevel, Effect, ForwardedRequest, Ordered, PeerMessage,
    PrimaryMessage, ReplicaSet, Reply, ReplyTo, Request, RequestError, Requester, View,
};
use netdb_store::{InjectedFault, Partition};

use self::failover::{answer_from_first_run, first_run_to_await};
use self::leasing::Leasing;
use self::required::RegionWrites;
use self::wait::Paused;
use crate::announcer::Announcer;
use crate::anti_entropy::AntiEntropy;
use crate::copies::Copies;
use crate::eviction::Eviction;
use crate::execution::Executor;
use crate::leases::Permit;
use crate::refereeing::Refereeing;
use crate::shard::Shard;
use crate::shard::route::{Role, Route, delivers, lacked, reads_key, removes};
use crate::shard::task::{Outcome, Task, WithdrawnWrite, conclude, replied};

/// Runs the requests of clients here, or forwards them.
pub struct Coordinator {
    copies: Arc<Copies>,
    eviction: Arc<Eviction>,
    anti_entropy: Arc<AntiEntropy>,
    announcer: Arc<Announcer>,
    /// Says who the primaries are, and which copies are torn.
    inbox: Arc<Inbox>,
    paused: Paused,
    leasing: Leasing,
    region_writes: RegionWrites,
    /// How many requests wait for a lease, in all shards.
    held_count: AtomicUsize,
}

impl Coordinator {
    pub(crate) fn new(
        copies: Arc<Copies>,
        eviction: Arc<Eviction>,
        anti_entropy: Arc<AntiEntropy>,
        announcer: Arc<Announcer>,
        inbox: Arc<Inbox>,
    ) -> Self {
        Self {
            copies,
            eviction,
            anti_entropy,
            announcer,
            inbox,
            paused: Paused::new(),
            leasing: Leasing::new(),
            region_writes: RegionWrites::new(),
            held_count: AtomicUsize::new(0),
        }
    }

    /// Ends the waits that have timed out, and asks owners again.
    pub(crate) fn handle_timeout(&self, call: &mut Call<'_>) {
        self.renew_leases(call);
        let view = self.copies.view();
        self.fail_over(call, &view);
        for shard in self.copies.shards() {
            let mut locked = shard.lock();
            let Shard {
                partitions,
                quorums,
                forwards,
                wait_queues,
                ..
            } = &mut *locked;
            quorums.review(call, &view);
            quorums.confirm_awaited(call, partitions);
            if wait_queues.expire(call) {
                partitions
                    .values()
                    .for_each(|copy| wait_queues.call(call, copy));
            }
            forwards.expire(call, &view);
            let due = forwards.due(call.now().mono);
            let late = quorums.take_late(call.now().mono);
            drop(locked);
            for forward in due {
                self.owner_answered(call, None, forward, Err(None));
            }
            for id in late {
                self.fetch_from(call, id, &view.group(id).near().reachable_owners);
            }
        }
        self.tend_waits(call);
    }

    /// Fetches what these peers have of a partition.
    fn fetch_from<'a>(
        &self,
        call: &mut Call<'_>,
        id: PartitionId,
        peers: impl IntoIterator<Item = &'a NodeId>,
    ) {
        for peer in peers {
            self.anti_entropy.differ(call, *peer, vec![id], false);
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let of_shard = |shard: &Ordered<Shard>| {
            let shard = shard.lock();
            [
                shard.quorums.deadline(),
                shard.forwards.deadline(),
                shard.held.deadline(),
                shard.causal_buffer.deadline(),
            ]
        };
        let waits = self.copies.shards().iter().flat_map(of_shard);
        waits
            .chain([self.copies.leases().due(), self.paused.due()])
            .flatten()
            .min()
    }

    /// The member that clients should use: the primary of the first partition, or else its next owner.
    pub fn best_member(&self) -> NodeId {
        let (view, first) = (self.copies.view(), PartitionId(0));
        let in_region = view.preference(first).iter().filter(|_| view.has_regions());
        let primaries = [self.inbox.primary_of(first), view.group(first).primary()];
        let mut candidates = primaries.into_iter().flatten().chain(in_region.copied());
        let is_near = |id: &NodeId| {
            *id == self.copies.me() || view.reachable.contains(id) && !view.is_far(*id)
        };
        candidates.find(is_near).unwrap_or(self.copies.me())
    }

    /// Runs a request if this node is the first owner that serves, or else forwards it there.
    fn ask_first_owner(&self, task: &mut Task<'_>, request: Request, role: Role) -> Option<Reply> {
        let (now, id) = (task.call.now(), task.partition);
        let is_behind = self.is_behind(now, task.group());
        let mut shard = self.copies.shard_of(id).lock();
        let route = route(&shard, task.view, id, is_behind);
        replied(if route.serves && route.is_primary() {
            self.run(&mut shard, task, request)
        } else {
            shard.forwards.send(task, route, request, role)
        })
    }

    /// Runs a client's request on its shard, or forwards it to an owner.
    pub(crate) fn begin(
        &self,
        shard: &mut Shard,
        task: &mut Task<'_>,
        request: Request,
    ) -> Outcome {
        let id = task.partition;
        let reads = reads_key(&request);
        // A far owner is told of this region's writes, so the copy here must have them first.
        let may_ask = |owner: &NodeId| {
            !task.view.is_far(*owner)
                || !self.needs_lease(task, &request)
                || self.is_current(shard, (id, task.origin()), task.arrived)
        };
        let untorn = reads
            .then(|| self.untorn_owner(task.group(), id))
            .flatten()
            .filter(may_ask);
        let better = untorn.or_else(|| self.source_for(shard, task, &request));
        if better.is_none() && shard.serves(task.view, id) && !self.is_stale(task.group(), &request)
        {
            return self.run(shard, task, request);
        }
        self.pass_on(shard, task, request, better, untorn)
    }

    /// The owner that is to run a read in place of this node, whose copy is far behind.
    fn source_for(&self, shard: &Shard, task: &Task<'_>, request: &Request) -> Option<NodeId> {
        let source = self.copies.leases().source(task.partition)?;
        // Held requests go first. A write is held too, because it may become a decision.
        (!request.is_write()
            && self.needs_lease(task, request)
            && shard.held.first((task.partition, task.origin())).is_none())
        .then_some(source)
    }

    /// Forwards a request, if possible to the `better` owner.
    fn pass_on(
        &self,
        shard: &mut Shard,
        task: &mut Task<'_>,
        request: Request,
        better: Option<NodeId>,
        untorn: Option<NodeId>,
    ) -> Outcome {
        let id = task.partition;
        if let Some(owner) = better {
            shard.forwards.prefer(id, owner);
        }
        // The other owner must have what this node has written, and a far one what this region has.
        if let Some(copy) = shard.partitions.get(&id) {
            let names_region = task.view.has_regions() && task.group().is_owner;
            let wanted = |actor| names_region || actor == copy.actor();
            let mut dots = task.view.made_in_region(copy.clock(), wanted);
            // A far owner may also lack decisions whose replies this region has got.
            if untorn.is_some_and(|owner| task.view.is_far(owner)) {
                dots.join(&task.view.decided(copy.clock()));
            }
            shard.forwards.required().add(id, &dots, None, false);
        }
        let leases = self.copies.leases();
        let stays_near = shard.serves(task.view, id)
            && self.needs_lease(task, &request)
            && !leases.is_current(Some(id), task.arrived)
            && !leases.breaks(InjectedFault::AskFarWithoutLease);
        let route = Route {
            untorn,
            better,
            stays_near,
            ..route(shard, task.view, id, true)
        };
        shard.forwards.send(task, route, request, Role::Any)
    }

    /// Sends a read-only request to one given owner, which may be this node. The reply tells what
    /// that owner's copy has.
    pub fn ask_owner<C: Requester>(
        &self,
        now: Now,
        owner: NodeId,
        request: Request,
        waiter: impl FnOnce() -> C,
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        let call = &mut Call::new(now, effects);
        let client = &mut ReplyTo::here(waiter);
        self.ask_copy(call, Some(owner), request, client)
    }

    /// Sends a read-only request to `owner`, or else to the copy that serves this node's clients.
    fn ask_copy(
        &self,
        call: &mut Call<'_>,
        owner: Option<NodeId>,
        request: Request,
        client: &mut dyn FnMut() -> Option<ReplyTo>,
    ) -> Option<Reply> {
        let view = self.copies.view();
        let partition = request.partition(&self.copies.keyspace());
        // The question is about the copy as it is, so it waits for no lease.
        let consistency = Consistency {
            write: ConsistencyLevel::One,
            ..Consistency::default()
        };
        let task = &mut Task::new(call.again(), partition, consistency, &view, client);
        let mut shard = self.copies.known(partition)?.lock();
        replied(match owner {
            None => self.begin(&mut shard, task, request),
            Some(owner) if owner != self.copies.me() => {
                shard.forwards.send_to(task, owner, request)
            }
            _ if shard.serves(&view, partition) => self.run_current(&mut shard, task, request),
            _ => Err(RequestError::Rebuilding(partition.0)),
        })
    }

    /// The first owner in a partition's preference list that serves, as this node sees it now. That
    /// is the primary as a rule. `None` if no owner can be reached.
    pub fn primary(&self, now: Now, id: PartitionId) -> Option<NodeId> {
        let view = self.copies.view();
        let is_behind = self.is_behind(now, view.group(id));
        let route = route(&self.copies.known(id)?.lock(), &view, id, is_behind);
        let ahead = route.ahead().first().copied();
        ahead.or(route.serves.then_some(self.copies.me()))
    }

    /// Runs a request that is served here, as soon as its copy is current and has the required writes.
    pub(crate) fn run(&self, shard: &mut Shard, task: &mut Task<'_>, request: Request) -> Outcome {
        let is_current = if task.may_overtake {
            (self.copies.leases()).is_current(Some(task.partition), task.arrived)
        } else {
            self.is_current(shard, (task.partition, task.origin()), task.arrived)
        };
        let awaits_room =
            shard.quorums.is_crowded() && request.is_plain_write() && !task.may_overtake;
        // A decision must not overtake the pushes of earlier writes.
        if (!is_current || awaits_room) && self.needs_lease(task, &request)
            || self.is_decided(shard, task, &request)
            || self.referee_for(shard, task, &request).is_some()
            || lacked(shard, task.partition, &request).is_some()
        {
            return self.hold(shard, task, request, DotSet::new());
        }
        self.run_current(shard, task, request)
    }

    /// Whether a request that any owner could run goes to the primary. Beside a deletion, the rewrite of a
    /// value would bring that value back. Of two `PERSIST`s of a collection, only one may find the expiry.
    fn is_decided(&self, shard: &Shard, task: &Task<'_>, request: &Request) -> bool {
        let (id, wall_ms) = (task.partition, task.call.now().wall_ms);
        let depends_on_key = |(copy, key): (&Partition, &Bytes)| {
            matches!(copy.keys().value_of(key, wall_ms), Ok(Some(_)))
                || request.persists() && matches!(copy.keys().has_end(key), Ok(true))
        };
        request.rewrites()
            && self.can_decide(task.view, id, task.consistency.write)
            && shard
                .partition(id)
                .zip(request.key())
                .is_some_and(depends_on_key)
    }

    /// The referee of this region, if it is to run a client's rewrite in place of this node (R79). The
    /// row has concurrent writes, and the shown version may be a loser whose removal is on its way.
    fn referee_for(&self, shard: &Shard, task: &Task<'_>, request: &Request) -> Option<NodeId> {
        let (view, id, leases) = (task.view, task.partition, self.copies.leases());
        if !request.rewrites()
            || view.decides_nearby(id)
            || task.asker.is_some()
            || !leases.concern(view, id, task.consistency.write)
            || leases.breaks(InjectedFault::RewriteSiblingsAnywhere)
        {
            return None;
        }
        let (copy, row) = (shard.partition(id)?, value_row(request.key()?.clone()));
        let referee = view
            .referee(id)
            .filter(|id| *id != view.me && leases.is_timely(*id));
        referee.filter(|_| copy.history().has_contested_version(&row))
    }

    /// Whether a write that could merge should rather be decided: a majority can be reached, none of it
    /// in another region, and the client has not chosen to wait for nobody.
    pub fn can_decide(&self, view: &View, id: PartitionId, level: ConsistencyLevel) -> bool {
        let (owners, leases) = (view.group(id).near(), self.copies.leases());
        let may_reach_majority = match owners.within_reach() {
            0 => leases.awaits_links(),
            reached => reached > owners.size() / 2 || leases.is_waking(),
        };
        id != SYSTEM
            && level != ConsistencyLevel::One
            && view.decides_nearby(id)
            && !owners.owners.is_empty()
            && may_reach_majority
            && self.inbox.has_group()
            && !leases.is_isolated(Some(id))
    }

    fn run_current(&self, shard: &mut Shard, task: &mut Task<'_>, request: Request) -> Outcome {
        if matches!(request, Request::Progress { on_disk: true, .. }) && !self.is_on_disk() {
            return Err(RequestError::InMemory);
        }
        if !request.is_write() {
            self.copies.note_use(&request);
            // Each owner may have missed different writes, so read from all.
            let is_strict = task.consistency.read == ConsistencyLevel::StrictQuorum;
            if !is_strict && self.has_missed(task.group()) {
                task.consistency.read = ConsistencyLevel::All;
            }
            let delivered = request.key().filter(|_| delivers(&request)).cloned();
            let reply = Executor::of_copy(shard, task.partition)?.submit(task, request)?;
            return Ok(match (delivered, reply) {
                (Some(key), Some(Reply::Stream(result)))
                    if result.summary.is_some() || !result.entries.is_empty() =>
                {
                    (shard.quorums).await_unspread(
                        task,
                        &shard.partitions,
                        &key,
                        Reply::Stream(result),
                    )
                }
                (_, reply) => reply,
            });
        }
        self.eviction.admit(&request)?;
        let removed = request.key().filter(|_| removes(&request)).cloned();
        let refereeing = Refereeing::of(&self.copies, &self.inbox, task.view, task.partition);
        let refereeing = refereeing.filter(|_| {
            self.copies
                .leases()
                .concern(task.view, task.partition, task.consistency.write)
        });
        task.needs_verdict = refereeing
            .as_ref()
            .zip(request.key())
            .is_some_and(|(of, key)| of.expect_own(shard, key));
        self.inbox.note_written(task.partition);
        task.is_rewrite = request.rewrites();
        let mut executor = Executor::of_copy(shard, task.partition)?;
        let mut outcome = executor.submit(task, request);
        let is_removing = executor.finish_write(&mut task.call);
        if let Some(refereeing) = refereeing {
            refereeing.judge_own(shard, &mut task.call, task.needs_verdict);
        }
        if self.copies.leases().is_isolated(Some(task.partition))
            && let Some(copy) = shard.partitions.get(&task.partition)
        {
            shard
                .backlogs
                .insert(task.partition, copy.clock().base_vector());
        }
        if let Some(key) = removed {
            outcome = outcome.and_then(|reply| match reply {
                Some(done) if done.dot().is_none() => {
                    (shard.quorums).await_earlier_deletion(task, &shard.partitions, &key, done)
                }
                reply => Ok(reply),
            });
        }
        self.copies
            .storage()
            .note_commit_at(task.consistency.durability);
        if is_removing {
            self.copies.installs().start(&mut task.call);
        }
        outcome
    }

    /// A peer forwards a client's request.
    pub(crate) fn forwarded(&self, call: &mut Call<'_>, from: NodeId, forward: ForwardedRequest) {
        let (id, request) = (forward.id.partition, forward.request);
        let asker = Asker {
            node: from,
            forward: forward.id,
        };
        if request.partition(&self.copies.keyspace()) != id
            || Role::of(id, &request, false) == Role::Decision
        {
            return;
        }
        let (view, leases) = (self.copies.view(), self.copies.leases());
        leases.warn(call, from);
        let is_unfit = self.is_unfit_for(call.now(), &view, asker, &request, forward.consistency);
        let mut shard = self.copies.shard_of(id).lock();
        if is_unfit || !shard.serves(&view, id) {
            return call.send(from, refusal(&view, shard.partition(id), asker));
        }
        let mut after = forward.after;
        after.join(&first_run_to_await(
            leases,
            &view,
            forward.first_run.as_ref(),
        ));
        let is_ready = leases.permit(call.now().mono, asker) == Permit::Given
            && (shard.partition(id)).is_some_and(|copy| copy.clock().covers(&after));
        // The next owner that the asker reads from must have what this one shows.
        if reads_key(&request)
            && shard.quorums.has_unleased(call.now().mono)
            && let Some(copy) = shard.partition(id)
        {
            let mut dots = DotSet::new();
            (request.keys().iter()).for_each(|key| dots.join(&copy.history().unspread(key)));
            if !dots.is_empty() {
                call.send(from, PrimaryMessage::Preceding(vec![(id, dots)]).into());
            }
        }
        let (before, client) = (call.effects().len(), &mut || Some(ReplyTo::Peer(asker)));
        let task = &mut Task::new(call.again(), id, forward.consistency, &view, client);
        task.asker = Some(asker);
        task.withdrawn = WithdrawnWrite::of(forward.id, forward.first_run)
            .filter(|_| !leases.breaks(InjectedFault::KeepFirstRuns));
        let outcome = if answer_from_first_run(&mut shard, task) {
            Ok(None)
        } else if is_ready {
            self.run(&mut shard, task, request)
        } else {
            if forward.id.epoch.is_some() {
                leases.listen_to(&mut task.call, from);
            }
            self.hold(&mut shard, task, request, after)
        };
        drop(shard);
        conclude(task, outcome);
        // The asker must hear that its write has run before any other owner has the write.
        if let Some(new) = call.effects().get_mut(before..) {
            new.sort_by_key(|effect| !matches!(effect, Effect::Send { to, .. } if *to == from));
        }
    }

    /// Whether another owner should run a forwarded request, because the copy here lacks writes.
    fn is_unfit_for(
        &self,
        now: Now,
        view: &View,
        asker: Asker,
        request: &Request,
        consistency: Consistency,
    ) -> bool {
        let id = asker.forward.partition;
        let group = view.group(id);
        let is_behind = Role::of(id, request, false).needs_primary() && self.is_behind(now, group);
        // A read from another owner is served even by a torn copy: an owner forwards only if its
        // own copy is no better.
        let is_torn = reads_key(request)
            && !group.owners.contains(&asker.node)
            && (self.untorn_owner(group, id))
                .is_some_and(|at| Some(at) == self.inbox.primary_of(id));
        let is_far_behind = leasing::is_leased(request, consistency) && self.is_far_behind(id);
        is_behind || is_torn || is_far_behind || self.is_stale(group, request)
    }

    /// Whether a read should go to another owner because this node missed writes that others have.
    /// Reads of values stay here: they merge the rows of all owners.
    fn is_stale(&self, group: &ReplicaSet, request: &Request) -> bool {
        !request.is_write() && !request.is_of_value() && self.has_missed(group)
    }

    /// Whether other owners have writes that this node could not accept.
    fn has_missed(&self, group: &ReplicaSet) -> bool {
        !group.reachable_owners.is_empty() && self.copies.gate().has_missed()
    }

    /// The owner that answers a read while the copy here is torn: the primary, or the peer whose rows
    /// have torn it. Without either, this copy does.
    fn untorn_owner(&self, group: &ReplicaSet, id: PartitionId) -> Option<NodeId> {
        let tears = self.inbox.tears_of(id);
        tears.last().filter(|_| id != SYSTEM)?;
        let source = tears.source().filter(|_| self.inbox.has_group());
        let mut owners = self.inbox.primary_of(id).into_iter().chain(source);
        // A node without a copy asks its own region, whose owners know whether they are torn.
        let reachable = if group.is_owner {
            &group.reachable_owners
        } else {
            &group.near().reachable_owners
        };
        owners.find(|id| reachable.contains(id))
    }

    /// Runs `work` for a request of a group of one, and answers its client unless that has to wait.
    pub(crate) fn serve_alone(
        &self,
        call: &mut Call<'_>,
        mut proposal: Proposal,
        work: impl FnOnce(&mut Shard, &mut Task<'_>, Request) -> Option<Reply>,
    ) {
        let partition = proposal.request.partition(&self.copies.keyspace());
        let (view, client) = (self.copies.view(), &mut || proposal.client.take());
        let task = &mut Task::new(call.again(), partition, proposal.consistency, &view, client);
        let reply = work(
            &mut self.copies.shard_of(partition).lock(),
            task,
            proposal.request,
        );
        conclude(task, Ok(reply));
    }

    /// Whether data is stored on a disk; true if the engine cannot tell.
    fn is_on_disk(&self) -> bool {
        let space = self.copies.storage().engine().space();
        !matches!(space, Ok(None))
    }

    /// Whether this node may lack what another first owner wrote while this node was away: since its
    /// start, it has not been in sync with half of the other reachable owners. Such writes are
    /// confirmed by more than half of the owners, so any half includes one that knows them. If no
    /// owner can be reached, all of them count until the view is stable.
    pub(crate) fn is_behind(&self, now: Now, group: &ReplicaSet) -> bool {
        if self.has_missed(group) {
            return true;
        }
        let others = if group.reachable_owners.is_empty() {
            &group.owners
        } else {
            &group.reachable_owners
        };
        if others.is_empty()
            || group.reachable_owners.is_empty() && self.copies.is_settled(now.mono)
        {
            return false;
        }
        self.anti_entropy.count_even(others) * 2 < others.len()
    }
}

/// This node's role for a request.
fn route<'a>(shard: &Shard, view: &'a View, id: PartitionId, is_behind: bool) -> Route<'a> {
    Route {
        group: view.group(id),
        serves: shard.serves(view, id),
        is_behind,
        untorn: None,
        better: None,
        stays_near: false,
    }
}

/// The answer to a forwarded request that this node does not run. The asker may turn to another region next,
/// so it gets the writes that the owners there may lack (R101).
fn refusal(view: &View, copy: Option<&Partition>, asker: Asker) -> PeerMessage {
    let refusal = PeerMessage::Forwarded(asker.forward, None);
    let Some(copy) = copy.filter(|_| view.has_regions() && !view.is_far(asker.node)) else {
        return refusal;
    };
    let mut dots = view.made_in_region(copy.clock(), |_| true);
    dots.join(&view.decided(copy.clock()));
    let required = PrimaryMessage::Preceding(vec![(copy.id(), dots)]);
    PeerMessage::Bundle(vec![required.into(), refusal])
}
