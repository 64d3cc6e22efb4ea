//! Client requests: run here, forwarded to an owner of their key, or passed to the group that decides.
//!
//! Any owner can run most requests. Requests that depend on the current value and do not merge are
//! decisions ([`Request::needs_primary`]), and go to the group. Wait queues and the cluster's own
//! records have no group. The first reachable owner in the preference list runs their requests. The
//! next owner takes over if that owner does not serve, is silent, or has just started and has not
//! compared itself with half of the other owners.

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::object::Namespace;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Asker, Call, Consistency, ConsistencyLevel, Effect, Group, PeerMessage, Reply, ReplyTo,
    Request, RequestError, Requester, SeenWrites,
};

use super::route::{Role, Route, needs_seen, reads_key};
use super::submit::{Outcome, Task};
use super::wait::Lack;
use crate::data::Data;
use crate::shard::Shard;

impl Data {
    /// Runs a client's request, or forwards it to an owner of its key. `None`: the reply comes
    /// later, as an effect for the waiter that `waiter` makes.
    pub fn submit<C: Requester>(
        &self,
        now: Now,
        request: Request,
        consistency: Consistency,
        waiter: impl FnOnce() -> C,
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        self.batch()
            .submit(now, (request, false), consistency, waiter, effects)
    }

    /// Passes a request to the group, or to the first owner that serves, which may be this node.
    pub(crate) fn ask_primary(
        &self,
        task: &mut Task<'_>,
        request: Request,
        role: Role,
    ) -> Option<Reply> {
        let (now, id) = (task.call.now(), task.partition);
        if request.hands_out() && !task.view.is_unsharded {
            self.barrier.read_at_primaries(now.mono);
        }
        // A shard without any owner in reach is refused at once, for decisions as for all else.
        let group = task.group();
        let has_owner = task.view.is_unsharded && group.size() > 0 || group.within_reach() > 0;
        if role == Role::Decision && has_owner {
            let client = (task.client)();
            self.ask_group(&mut task.call, request, task.consistency, client);
            return None;
        }
        let is_behind = self.is_behind(now, group);
        let mut shard = self.shards.of(id).lock();
        let route = shard.route(now, task.view, id, is_behind, (false, None));
        replied(if route.serves && route.is_primary() {
            self.run(&mut shard, task, request)
        } else {
            shard.forwards.send(task, route, (request, role))
        })
    }

    /// Runs a client's request on its shard, or forwards it to an owner.
    pub(super) fn begin(
        &self,
        shard: &mut Shard,
        task: &mut Task<'_>,
        request: Request,
    ) -> Outcome {
        let (now, id) = (task.call.now(), task.partition);
        let reads = reads_key(&request);
        let untorn = reads.then(|| self.untorn_owner(task.group(), id)).flatten();
        let is_stale = untorn.is_some() || self.is_stale(task.group(), &request);
        let waits = needs_seen(&request, task.group());
        let route = Route {
            untorn,
            ..shard.route(now, task.view, id, is_stale, (waits, None))
        };
        if route.lack == Lack::ForTooLong {
            return Err(RequestError::Lacking(id.0));
        }
        let primary = route
            .ahead()
            .first()
            .filter(|_| reads && id != SYSTEM && self.barrier.reads_at_primaries(now.mono))
            .filter(|primary| !task.view.is_far(**primary));
        let primary = untorn.as_ref().or(primary);
        if let Some(primary) = primary {
            shard.forwards.prefer(id, *primary);
        }
        if route.lack == Lack::Something || primary.is_some() {
            shard.remember_read(id, request.key());
        }
        let is_free = !is_stale && primary.is_none() && route.lack == Lack::Nothing;
        match route.serves && is_free {
            true => self.run(shard, task, request),
            false => shard.forwards.send(task, route, (request, Role::Any)),
        }
    }

    /// Sends a read-only request to one given owner, which may be this node. The reply tells what
    /// that owner's copy has. Its clock is a part of a read of several replicas, so that comes after
    /// the decisions which it has stored.
    pub fn ask_owner<C: Requester>(
        &self,
        now: Now,
        owner: NodeId,
        request: Request,
        waiter: impl FnOnce() -> C,
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        let call = &mut Call::new(now, effects);
        let read = match request {
            Request::Progress { .. } => ConsistencyLevel::Quorum,
            _ => ConsistencyLevel::One,
        };
        let client = &mut ReplyTo::here(waiter);
        self.ask_copy(call, Some(owner), (request, read), client)
    }

    /// The same at a level of reads. Without an `owner`, it asks the copy that serves this node's
    /// clients.
    pub(super) fn ask_copy(
        &self,
        call: &mut Call<'_>,
        owner: Option<NodeId>,
        (request, read): (Request, ConsistencyLevel),
        client: &mut dyn FnMut() -> Option<ReplyTo>,
    ) -> Option<Reply> {
        let view = self.view();
        let partition = request.partition(&self.keyspace);
        let task = &mut Task {
            call: call.again(),
            partition,
            consistency: Consistency {
                read,
                ..Consistency::default()
            },
            view: &view,
            client,
        };
        let mut shard = self.shards.known(partition)?.lock();
        replied(match owner {
            None => self.begin(&mut shard, task, request),
            Some(owner) if owner != self.me => shard.forwards.send_to(task, owner, request),
            _ if shard.serves(&view, partition) => self.run(&mut shard, task, request),
            _ => Err(RequestError::Rebuilding(partition.0)),
        })
    }

    /// The primary of a partition as this node sees it now; none if no owner can be reached.
    pub fn primary(&self, now: Now, id: PartitionId) -> Option<NodeId> {
        let view = self.view();
        let is_behind = self.is_behind(now, view.group(id));
        let mut shard = self.shards.known(id)?.lock();
        let route = shard.route(now, &view, id, is_behind, (false, None));
        let ahead = route.ahead().first().copied();
        ahead.or(route.serves.then_some(self.me))
    }

    /// Runs a request that is served here.
    pub(crate) fn run(&self, shard: &mut Shard, task: &mut Task<'_>, request: Request) -> Outcome {
        if matches!(request, Request::Progress { on_disk: true, .. }) && !self.is_on_disk() {
            return Err(RequestError::InMemory);
        }
        if !request.is_write() {
            self.note_use(&request);
            // Each owner may have missed different writes, so read from all.
            let is_strict = task.consistency.read == ConsistencyLevel::StrictQuorum;
            if !is_strict && self.has_missed(task.group()) {
                task.consistency.read = ConsistencyLevel::All;
            }
            return shard.submit(task, request);
        }
        self.admit(&request)?;
        let outcome = shard.submit(task, request);
        shard.call_waiting(&mut task.call, task.partition);
        self.storage.note_commit_at(task.consistency.durability);
        if shard.is_removing(task.partition) {
            self.installs.start(&mut task.call);
        }
        outcome
    }

    /// Refuses a write for which the disk or the memory has no room.
    pub(crate) fn admit(&self, request: &Request) -> Result<(), RequestError> {
        if let Some(why) = self.gate.why_refused(!request.adds()) {
            return Err(RequestError::WritesStopped(why));
        }
        if !request.adds() {
            return Ok(());
        }
        match self.check_memory(
            request
                .key()
                .map_or(Namespace::PLAIN, |key| Namespace::of(key)),
        ) {
            // The cluster's own records have their own bounds. A full node still needs them: the
            // script that empties it must be loaded first.
            Err(_) if request.partition(&self.keyspace) == SYSTEM => Ok(()),
            checked => checked,
        }
    }

    /// Notes a read for eviction. Those that only ask whether a key is there do not count, as in Redis.
    pub(crate) fn note_use(&self, request: &Request) {
        if let Some(key) = request.key()
            && !matches!(request, Request::Exists { .. } | Request::Describe { .. })
        {
            self.changes.history.note_read(key);
        }
    }

    /// A peer forwards a client's request.
    pub(crate) fn forwarded(
        &self,
        call: &mut Call<'_>,
        asker: Asker,
        (request, role): (Request, Role),
        consistency: Consistency,
    ) {
        let id = asker.partition;
        if request.partition(&self.keyspace) != id || role == Role::Decision {
            return;
        }
        let view = self.view();
        let group = view.group(id);
        let is_behind = role.needs_primary() && self.is_behind(call.now(), group);
        let mut shard = self.shards.of(id).lock();
        // An owner asks another only if its own copy is no better.
        let is_torn = reads_key(&request)
            && !group.owners.contains(&asker.node)
            && (self.untorn_owner(group, id))
                .is_some_and(|at| Some(at) == self.inbox.primary_of(id));
        let is_behind = is_behind || is_torn || self.is_stale(group, &request);
        let reads = !is_behind && needs_seen(&request, group);
        let route = shard.route(call.now(), &view, id, is_behind, (reads, Some(asker.node)));
        if is_behind || !route.serves {
            return call.push(asker.answer(None));
        }
        match route.lack {
            Lack::Nothing => {}
            Lack::Something => {
                drop(shard);
                call.push(asker.answer(None));
                return self.fetch_seen(call, &view, id);
            }
            Lack::ForTooLong => {
                let lacking = Reply::Failed(RequestError::Lacking(id.0));
                return call.push(asker.answer(Some(lacking)));
            }
        }
        // Read this first: a write made now may never be confirmed.
        let here = shard.partition(id).zip(request.key());
        // A wait queue shows nothing.
        let here = here.filter(|_| !matches!(request, Request::WaitQueue { .. }));
        let unspread = here.map(|(here, key)| here.unspread(key));
        if let Some(dots) = unspread.filter(|dots| !dots.is_empty()) {
            let seen = SeenWrites {
                partition: id,
                dots,
                is_here: true,
            };
            call.send(asker.node, PeerMessage::Seen(seen));
        }
        let before = call.effects().len();
        let task = &mut Task {
            call: call.again(),
            partition: id,
            consistency,
            view: &view,
            client: &mut || Some(ReplyTo::Peer(asker)),
        };
        let reply = replied(self.run(&mut shard, task, request));
        drop(shard);
        // Send the asker's push first, or the reply could arrive before it.
        if let Some(new) = call.effects().get_mut(before..) {
            let is_first =
                |effect: &Effect| matches!(effect, Effect::Send { to, .. } if *to == asker.node);
            new.sort_by_key(|effect| !is_first(effect));
        }
        call.extend(reply.map(|reply| asker.answer(Some(reply))));
    }

    /// Whether a read should go to another owner because this node missed writes that others have.
    /// Reads of values stay here: they merge the rows of all owners.
    pub(super) fn is_stale(&self, group: &Group, request: &Request) -> bool {
        !request.is_write() && !request.is_of_value() && self.has_missed(group)
    }

    /// Whether other owners have writes that this node could not accept.
    fn has_missed(&self, group: &Group) -> bool {
        !group.reachable_owners.is_empty() && self.gate.has_missed()
    }

    /// Whether data is stored on a disk; true if the engine cannot tell.
    fn is_on_disk(&self) -> bool {
        let space = self.storage.engine().space();
        !matches!(space, Ok(None))
    }

    /// Whether this node may lack what another first owner wrote while this node was away: since its
    /// start, it has not been in sync with half of the other reachable owners. Such writes are
    /// confirmed by more than half of the owners, so any half includes one that knows them. If no
    /// owner can be reached, all of them count until the view is stable.
    pub(super) fn is_behind(&self, now: Now, group: &Group) -> bool {
        if self.has_missed(group) {
            return true;
        }
        let others = match group.reachable_owners.is_empty() {
            true => &group.owners,
            false => &group.reachable_owners,
        };
        if others.is_empty()
            || group.reachable_owners.is_empty() && self.schedule.lock().is_settled(now.mono)
        {
            return false;
        }
        let sync = self.anti_entropy.lock();
        let even = others.iter().filter(|peer| sync.has_been_even_with(**peer));
        even.count() * 2 < others.len()
    }
}

/// The reply to give now, if any.
pub(crate) fn replied(outcome: Outcome) -> Option<Reply> {
    outcome.unwrap_or_else(|error| Some(Reply::Failed(error)))
}
