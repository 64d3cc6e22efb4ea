//! Requests forwarded to another owner: those for keys that this node does not serve, and those
//! for the first owner that serves ([`Role::Preferred`]).
//!
//! This node keeps asking the same owner while that owner is alive and serves, so clients read
//! their own writes. A request is forwarded only once: a node that does not serve it says so, and
//! this node asks the next owner. It also does that if the request was not sent. A write that may
//! have begun is not repeated, since it might apply twice. A request for the first owner goes to
//! the owners in order of preference; an owner runs its own requests when it is the next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, PeerMessage, Reply, Request, RequestError, SeenWrites, View,
};
use netdb_store::Partition;

use super::Partitions;
use super::route::{Answer, PendingForward, Role, Route, reads_key, removes};
use super::seen::{LACKING_MAX, Seen};
use super::task::{Outcome, Task};
use super::wanted::Lack;

/// Requests of one shard that may wait for owners at the same time. Each keeps its key and
/// value until it is answered.
pub(crate) const WAITING_MAX: usize = 16_384;

/// This node waits for the owner this much longer than the owner waits for its replicas.
const SLACK: Duration = Duration::from_millis(500);

/// Pause before this node asks owners again that lacked writes which clients have seen. These
/// writes are on their way, or are fetched within a second.
const AGAIN: Duration = Duration::from_millis(50);

/// How long a read waits for an untorn owner to fetch what the torn copy here has. That takes one
/// round trip; after this time the torn copy answers.
const UNTORN_WAIT: Duration = Duration::from_millis(500);

/// The requests of one shard that wait for owners.
pub(crate) struct Forwards {
    waiting: BTreeMap<u64, PendingForward>,
    choice: OwnerChoice,
    next_id: u64,
    timeout: Duration,
    /// Writes that clients have seen and other owners may lack.
    seen: Seen,
    /// The same for the clients of each member that asks this node. Giving them up for one member
    /// must not do so, unnoticed, for another.
    seen_elsewhere: BTreeMap<NodeId, Seen>,
    /// When to ask owners again that lacked writes which clients have seen, by request.
    again: BTreeMap<u64, Instant>,
}

impl Forwards {
    /// `timeout` is how long an owner waits for its replicas; forwarded requests wait a little
    /// longer. `first_id` is random, so that late replies to an earlier process match no request.
    pub(crate) fn new(timeout: Duration, first_id: u64) -> Self {
        Self {
            waiting: BTreeMap::new(),
            choice: OwnerChoice::default(),
            next_id: first_id,
            timeout: timeout + SLACK,
            seen: Seen::default(),
            seen_elsewhere: BTreeMap::new(),
            again: BTreeMap::new(),
        }
    }

    /// Changes the timeout, also for the requests that wait already.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout + SLACK;
    }

    /// What the clients of `peer` have seen, or those of this node.
    pub(crate) fn seen_through(&mut self, peer: Option<NodeId>) -> &mut Seen {
        peer.map_or(&mut self.seen, |peer| {
            self.seen_elsewhere.entry(peer).or_default()
        })
    }

    /// What a copy lacks of the writes that the clients of `peer` have seen, or those of this node.
    pub(crate) fn lack(&mut self, now: Now, peer: Option<NodeId>, copy: &Partition) -> Lack {
        let seen = self.seen_through(peer);
        if seen.has(copy.id()) {
            seen.lack(now.mono, copy.id(), copy.clock())
        } else {
            Lack::Nothing
        }
    }
    /// The owner that answers a read instead of this one must have what clients have read here.
    pub(crate) fn remember_read(&mut self, copy: Option<&Partition>, key: Option<&Bytes>) {
        if let Some((here, key)) = copy.zip(key) {
            let served = here.unspread(key);
            self.seen.add(here.id(), &served, None);
        }
    }

    /// Clients have read the copies that this node no longer owns. The owners that answer them from
    /// now on must have the same writes. The log cannot say which they may lack: it forgets what the
    /// former replicas had, and after a split the new owners may be none of those.
    pub(crate) fn remember_served(&mut self, partitions: &Partitions, before: &View, now: &View) {
        for (id, partition) in partitions {
            if before.group(*id).is_owner && !now.group(*id).is_owner {
                let served = partition.clock().minus(&Clock::new());
                self.seen.add(*id, &served, None);
            }
        }
    }

    /// The next requests for a partition go to this owner, unless they could overtake earlier ones.
    pub(crate) fn prefer(&mut self, partition: PartitionId, owner: NodeId) {
        if self.choice.chosen.get(&partition) != Some(&owner) && !self.has_any_of(partition) {
            self.choice.chosen.insert(partition, owner);
        }
    }

    fn has_any_of(&self, partition: PartitionId) -> bool {
        self.waiting.values().any(|one| one.partition == partition)
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Asks an owner that comes before this node. Fails at once if none can be asked.
    pub(crate) fn send(
        &mut self,
        task: &mut Task<'_>,
        route: Route<'_>,
        (request, role): (Request, Role),
    ) -> Outcome {
        let to = self.choose(
            (route.ahead(), route.untorn),
            task.partition,
            role.needs_primary(),
            &[],
        );
        // It may have to wait for seen writes, and its client's next write must not overtake it.
        let is_sure = || route.lack == Lack::Nothing && self.seen.is_with(task.partition, to);
        // An owner that forwards may run the next request itself, and a rewrite may become a decision.
        if removes(&request) && !is_sure()
            || request.is_write() && route.serves
            || request.rewrites()
        {
            task.call.push(Effect::Queued);
        }
        if to.is_none() && route.lack == Lack::Nothing {
            Err(route.no_owner(task.partition))
        } else {
            self.begin(task, to, (request, role), false)
        }
    }

    /// Asks only this owner.
    pub(crate) fn send_to(&mut self, task: &mut Task<'_>, to: NodeId, request: Request) -> Outcome {
        self.begin(task, Some(to), (request, Role::Any), true)
    }

    fn begin(
        &mut self,
        task: &mut Task<'_>,
        to: Option<NodeId>,
        (request, role): (Request, Role),
        is_personal: bool,
    ) -> Outcome {
        if self.waiting.len() >= WAITING_MAX {
            return Err(RequestError::Busy { limit: WAITING_MAX });
        }
        if let Some(client) = (task.client)() {
            let since = task.call.now().mono;
            let waiting = PendingForward {
                client,
                partition: task.partition,
                request,
                role,
                consistency: task.consistency,
                to,
                tried: to.into_iter().collect(),
                is_clearing: false,
                is_personal,
                arrived: task.arrived,
                since,
            };
            self.ask(&mut task.call, waiting);
        }
        Ok(None)
    }

    /// The forwarded request with this id.
    pub(crate) fn asked(&mut self, id: u64) -> Option<&mut PendingForward> {
        self.waiting.get_mut(&id)
    }

    fn ask(&mut self, call: &mut Call<'_>, waiting: PendingForward) {
        let id = self.next_id;
        self.next_id = self.next_id.wrapping_add(1);
        self.put(call, id, waiting);
    }

    /// Asks the chosen owner, if any. Before a read or removal, tells it what clients have seen.
    fn put(&mut self, call: &mut Call<'_>, id: u64, waiting: PendingForward) {
        if let Some(to) = waiting.to {
            let partition = waiting.partition;
            let tells = !waiting.is_personal && waiting.depends_on_seen();
            if let Some(dots) = tells.then(|| self.seen.untold(partition, to)).flatten() {
                let seen = SeenWrites {
                    partition,
                    dots,
                    is_here: false,
                };
                call.send(to, PeerMessage::Seen(seen));
            }
            call.send(to, waiting.message(id));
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
        route: Route<'_>,
        (from, id): (Option<NodeId>, u64),
        answer: Answer,
    ) -> Option<PendingForward> {
        let waiting = self.waiting.get_mut(&id).filter(|one| one.to == from)?;
        if from.is_none() {
            waiting.tried.clear();
        }
        let reply = match answer {
            Err(why) => return self.next_owner(call, route, id, why),
            // That owner did nothing; another one may do it.
            Ok(Reply::Failed(
                error @ (RequestError::WritesStopped(_)
                | RequestError::OutOfMemory { .. }
                | RequestError::Rebuilding(_)
                | RequestError::ShuttingDown),
            )) => return self.next_owner(call, route, id, Some(error)),
            // The copy here has what that owner lacks.
            Ok(Reply::Failed(error @ RequestError::Lacking(_)))
                if route.untorn.is_some() && route.lack == Lack::Nothing =>
            {
                return self.next_owner(call, route, id, Some(error));
            }
            Ok(reply) => reply,
        };
        let mut waiting = self.waiting.remove(&id)?;
        let has_more = match reply {
            Reply::Failed(RequestError::InSteps(_)) => true,
            Reply::Cleared(has_more) if waiting.is_clearing => has_more,
            reply => {
                if matches!(reply, Reply::Failed(RequestError::Lacking(_))) {
                    self.seen.forget(waiting.partition);
                } else if reads_key(&waiting.request) || removes(&waiting.request) {
                    self.seen.confirm(waiting.partition, from);
                }
                call.push(waiting.client.reply(reply));
                return None;
            }
        };
        // Ask the owner to delete some elements of the key or, when they are gone, to run the
        // request. Each step has its own timeout.
        waiting.is_clearing = has_more;
        waiting.since = call.now().mono;
        self.ask(call, waiting);
        None
    }

    /// Owners that cannot be reached any more do not answer. Reads go to other owners. Plain writes
    /// fail, because their result is unknown.
    pub(crate) fn lost(&mut self, call: &mut Call<'_>, view: &View) {
        let is_there = |id: &NodeId| view.reachable.contains(id);
        self.choice.follow(view);
        self.seen.distrust(|id| is_there(&id));
        self.seen_elsewhere
            .retain(|id, _| view.members.contains(id));
        let is_lost = |waiting: &PendingForward| waiting.to.is_some_and(|to| !is_there(&to));
        for id in self.waiting_where(is_lost) {
            // A request for one particular owner cannot go to another one.
            let is_read = |one: &PendingForward| {
                !one.is_personal && one.role == Role::Any && !one.request.is_write()
            };
            let waiting = self.waiting.get_mut(&id);
            let Some(waiting) = waiting.filter(|one| is_read(one)) else {
                self.give_up(call, id);
                continue;
            };

            waiting.to = None;
            self.again.insert(id, call.now().mono);
            call.push(Effect::TakeIn);
        }
    }

    /// Ends waits that timed out.
    pub(crate) fn expire(&mut self, call: &mut Call<'_>) {
        let (now, timeout) = (call.now().mono, self.timeout);
        let is_over =
            |waiting: &PendingForward| now.since(waiting.since) >= timeout + waiting.extra_time();
        for id in self.waiting_where(is_over) {
            self.give_up(call, id);
        }
    }

    fn waiting_where(&self, is_it: impl Fn(&PendingForward) -> bool) -> Vec<u64> {
        let all = self.waiting.iter().filter(|(_, waiting)| is_it(waiting));
        all.map(|(id, _)| *id).collect()
    }

    /// When the oldest wait ends, as in [`QuorumTracker`](netdb_replication::QuorumTracker), or
    /// when an owner is to be asked again, if that is earlier.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let (_, oldest) = self.waiting.first_key_value()?;
        let end = oldest.since + self.timeout + oldest.extra_time();
        let again = self.again.values().min();
        Some(again.map_or(end, |again| end.min(*again)))
    }

    /// The requests for which to ask owners again now.
    pub(crate) fn due(&mut self, now: Instant) -> Vec<(u64, PartitionId)> {
        let due: Vec<_> = self.again.extract_if(.., |_, at| *at <= now).collect();
        let due = due.into_iter().map(|(id, _)| id);
        due.filter_map(|id| Some((id, self.waiting.get(&id)?.partition)))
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
        route: Route<'_>,
        id: u64,
        said: Option<RequestError>,
    ) -> Option<PendingForward> {
        let mut waiting = self.waiting.remove(&id)?;
        let (partition, waited) = (waiting.partition, call.now().mono.since(waiting.since));
        let untorn = (route.untorn).filter(|_| said.is_none() && waited < UNTORN_WAIT);
        let error = if waiting.is_personal {
            said.unwrap_or(RequestError::Rebuilding(partition.0))
        } else if route.lack == Lack::ForTooLong {
            RequestError::Lacking(partition.0)
        } else if let Some(owner) = untorn {
            waiting.to = (!waiting.tried.contains(&owner)).then_some(owner);
            waiting.tried.extend(waiting.to);
            self.put(call, id, waiting);
            return None;
        } else {
            self.choice.chosen.remove(&partition);
            let (owners, needs_primary) = (route.ahead(), waiting.role.needs_primary());
            let is_read = waiting.depends_on_seen();
            let may_come = is_read && said.is_none() && self.seen.has(partition);
            let may_come = may_come && !route.serves && !owners.is_empty();
            let may_still_come = may_come && waited < LACKING_MAX;
            // Another owner may lack what this copy has got meanwhile.
            let owners = if !needs_primary && is_read && route.serves && route.is_caught_up() {
                &[]
            } else {
                owners
            };
            waiting.to = self.choose((owners, None), partition, needs_primary, &waiting.tried);
            waiting.tried.extend(waiting.to);
            if waiting.to.is_some() || route.lack == Lack::Something || may_still_come {
                self.put(call, id, waiting);
                return None;
            }
            if route.serves && !(route.is_behind && needs_primary) {
                return Some(waiting);
            }
            if may_come {
                self.seen.forget(partition);
                RequestError::Lacking(partition.0)
            } else {
                said.unwrap_or_else(|| route.no_owner(partition))
            }
        };
        call.push(waiting.client.reply(Reply::Failed(error)));
        None
    }

    /// The one of `owners` to ask. A far or stopping one stays chosen if it is the `untorn` one, or while
    /// the next request could overtake earlier ones.
    fn choose(
        &mut self,
        (owners, untorn): (&[NodeId], Option<NodeId>),
        partition: PartitionId,
        needs_primary: bool,
        tried: &[NodeId],
    ) -> Option<NodeId> {
        let untried = owners.iter().copied().filter(|id| !tried.contains(id));
        let owner = if needs_primary {
            untried.clone().next()
        } else {
            self.choice.among(untried, partition, |id| {
                untorn == Some(id) || self.has_any_of(partition)
            })
        }?;
        self.choice.chosen.insert(partition, owner);
        Some(owner)
    }
}

/// Which owner gets the requests that any owner can run. It stays the same, so that clients read their
/// own writes, unless a better one is there.
#[derive(Default)]
struct OwnerChoice {
    /// The owner that this node currently asks, per partition.
    chosen: BTreeMap<PartitionId, NodeId>,
    /// Owners that are asked only if no other can be: a write that is on its way when they end fails.
    stopping: BTreeSet<NodeId>,
    far: BTreeSet<NodeId>,
}

impl OwnerChoice {
    fn follow(&mut self, view: &View) {
        self.chosen
            .retain(|_, chosen| view.reachable.contains(chosen));
        self.stopping.clone_from(&view.stopping);
        self.far = view.far_members();
    }

    /// The owner that was asked before, if it is as good as any or `must_stay`; or else the best.
    fn among(
        &self,
        mut owners: impl Iterator<Item = NodeId> + Clone,
        partition: PartitionId,
        must_stay: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let drawbacks = |id: &NodeId| (self.stopping.contains(id), self.far.contains(id));
        let best = owners.clone().min_by_key(drawbacks)?;
        let chosen = owners.find(|id| self.chosen.get(&partition) == Some(id));
        chosen
            .filter(|id| drawbacks(id) == drawbacks(&best) || must_stay(*id))
            .or(Some(best))
    }
}
