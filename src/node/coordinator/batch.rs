//! Request batches: consecutive requests of one caller that keep the shard lock.
//!
//! A pipeline often uses one key or a few, and so do many pipelines at once. Taking a lock that
//! others wait for costs more than most requests, so it is taken once for several requests.
//!
//! While the thread holds the shard lock, any other call to the node could deadlock. So effects
//! must wait until [`ShardBatch::release`], and requests that first ask the synchroniser release
//! the lock before they do so.

use std::sync::Arc;

use arc_swap::Guard;
use bytes::Bytes;
use netdb_core::invariant;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_decisions::{Decisions, Proposal};
use netdb_replication::{
    Call, Consistency, ConsistencyLevel, Effect, OrderedGuard, Reply, ReplyTo, Request, Requester,
    View,
};
use netdb_store::InjectedFault;

use super::Coordinator;
use super::leasing::is_leased;
use crate::collections::clear::rows_of_elements;
use crate::copies::Copies;
use crate::shard::Shard;
use crate::shard::route::Role;
use crate::shard::task::{Task, replied};

/// Most requests for which a shard lock is kept. Other threads wait some tens of microseconds then,
/// and the cost of the lock is small per request.
const REQUESTS_MAX: usize = 32;

/// Consecutive requests of one caller.
pub struct ShardBatch<'a> {
    coordinator: &'a Coordinator,
    decisions: &'a Decisions,
    held: Option<LockedShard<'a>>,
    again: Option<Request>,
    /// Whether the caller flushes before any effect leaves the process.
    is_flushed_later: bool,
    /// Whether a request since the last release got its reply at once, which may show staged writes.
    has_replied: bool,
    /// When the next requests reached this node, if that was before their submission.
    arrived: Option<Instant>,
    is_admitted: bool,
}

/// What a copy holds under a key.
#[derive(Clone, Copy, Debug)]
pub struct KeyContents {
    /// The length of the key's string or number, if it has one.
    pub value_bytes: Option<usize>,
    /// The number of its stored elements, visible or not.
    pub elements: u64,
}

/// A locked shard, and the view at the time of locking.
struct LockedShard<'a> {
    of: PartitionId,
    shard: OrderedGuard<'a, Shard>,
    view: Guard<Arc<View>>,
    /// Requests until the lock is released.
    left: usize,
}

impl LockedShard<'_> {
    /// Whether a write may meet a collection. Only a current copy can rule that out.
    fn may_have_elements(&self, copies: &Copies, task: &Task<'_>, request: &Request) -> bool {
        let id = task.partition;
        let is_current = || {
            self.shard.serves(&self.view, id)
                && (!is_leased(request, task.consistency)
                    || copies.leases().is_current(Some(id), task.arrived))
        };
        (self.shard.partition(id)).is_some_and(|copy| copy.keys().has_collections())
            || !request.counts() && !is_current()
    }

    /// Whether the locked shard has this partition.
    fn has(&self, copies: &Copies, partition: PartitionId) -> bool {
        std::ptr::eq(copies.shard_of(self.of), copies.shard_of(partition))
    }
}

impl<'a> ShardBatch<'a> {
    pub(crate) fn new(coordinator: &'a Coordinator, decisions: &'a Decisions) -> Self {
        Self {
            coordinator,
            decisions,
            held: None,
            again: None,
            is_flushed_later: false,
            has_replied: false,
            arrived: None,
            is_admitted: false,
        }
    }

    /// Runs a request like [`Node::submit`](crate::Node::submit). Execute the effects only after the next
    /// [release](Self::release). With `wants_primary`, the primary runs it even if any owner could.
    pub fn submit<C: Requester>(
        &mut self,
        now: Now,
        request: Request,
        wants_primary: bool,
        consistency: Consistency,
        waiter: impl FnOnce() -> C,
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        let partition = request.partition(&self.coordinator.copies.keyspace());
        let call = Call::new(now, effects);
        self.submit_to(call, partition, request, wants_primary, consistency, waiter)
    }

    /// Runs a request like [`submit`](Self::submit), for a caller that knows its partition. That
    /// saves hashing the key again.
    pub fn submit_to<C: Requester>(
        &mut self,
        call: Call<'_>,
        partition: PartitionId,
        request: Request,
        wants_primary: bool,
        consistency: Consistency,
        waiter: impl FnOnce() -> C,
    ) -> Option<Reply> {
        let Coordinator {
            copies,
            announcer,
            inbox,
            ..
        } = self.coordinator;
        invariant!(partition == request.partition(&copies.keyspace()));
        let mut held = self.lock(partition);
        let has_regions = held.view.has_regions() && !copies.breaks(InjectedFault::AwaitFarOwners);
        let consistency = if has_regions {
            consistency
        } else {
            consistency.without_regions()
        };
        let client = &mut ReplyTo::here(waiter);
        let task = &mut Task::new(call, partition, consistency, &held.view, client);
        task.arrived = self.arrived.unwrap_or(task.arrived);
        task.may_overtake = task.call.bundle().is_some();
        self.again = (request.may_clear() && held.may_have_elements(copies, task, &request))
            .then(|| request.clone());
        let wants_primary = wants_primary
            || request.is_unrepeatable()
                && (self.coordinator).decides_unrepeatable(
                    &held.view,
                    partition,
                    consistency.write,
                );
        let role = Role::of(partition, &request, wants_primary);
        // In a group of one, a decision runs like a plain request unless a script or transaction is
        // using its partition.
        let runs_at_once = || {
            held.view.is_alone()
                && !inbox.has_group()
                && !matches!(request, Request::Run { .. })
                && held
                    .shard
                    .partition(partition)
                    .is_some_and(|copy| !copy.has_draft())
                && !inbox.seeds().holds_back(&held.view, consistency.write)
        };
        if role.needs_primary() && !runs_at_once() {
            drop(held.shard);
            let reply = self.ask_primary(task, request, role, wants_primary);
            self.has_replied |= reply.is_some();
            return reply;
        }
        if request.is_write() && (has_regions || consistency.write == ConsistencyLevel::One) {
            announcer.announce_writes_of(partition);
        }
        task.may_stage = request.is_write();
        let reply = replied(if std::mem::take(&mut self.is_admitted) {
            self.coordinator.run_current(&mut held.shard, task, request)
        } else {
            self.coordinator.begin(&mut held.shard, task, request)
        });
        if task.may_stage && reply.is_none() {
            copies.storage().note_staged();
        }
        self.has_replied |= reply.is_some();
        held.left = held.left.saturating_sub(1);
        self.held = Some(held).filter(|held| held.left > 0);
        reply
    }

    /// Takes the lock of a partition's shard out of the batch, or waits for that lock.
    fn lock(&mut self, partition: PartitionId) -> LockedShard<'a> {
        let copies = &self.coordinator.copies;
        let held = self.held.take().filter(|held| held.has(copies, partition));
        held.unwrap_or_else(|| LockedShard {
            of: partition,
            view: copies.current_view(),
            shard: copies.shard_of(partition).lock(),
            left: REQUESTS_MAX,
        })
    }

    /// What a stored key of this partition holds; none unless this node has a current copy.
    pub fn contents(
        &mut self,
        now: Now,
        partition: PartitionId,
        key: &Bytes,
    ) -> Option<KeyContents> {
        let (held, leases) = (self.lock(partition), self.coordinator.copies.leases());
        let held = self.held.insert(held);
        let is_current = held.shard.serves(&held.view, partition)
            && leases.is_current(Some(partition), now.mono);
        let copy = held.shard.partition(partition).filter(|_| is_current)?;
        let value = copy.keys().value_of(key, now.wall_ms).ok()?;
        Some(KeyContents {
            value_bytes: value.map(|version| version.length()),
            elements: rows_of_elements(copy.keys(), key).ok()?,
        })
    }

    /// Passes a request to the group, or to the first owner that serves, which may be this node.
    fn ask_primary(
        &self,
        task: &mut Task<'_>,
        request: Request,
        role: Role,
        wants_primary: bool,
    ) -> Option<Reply> {
        // A shard without any owner in reach is refused, for decisions as for all else, unless links may open.
        let group = task.group();
        let may_come = task.view.is_unsharded || self.coordinator.copies.leases().awaits_links();
        let has_owner = may_come && group.size() > 0 || group.within_reach() > 0;
        if role != Role::Decision || !has_owner {
            return self.coordinator.ask_first_owner(task, request, role);
        }
        let has_plain_form =
            matches!(request, Request::Run { .. }) || request.is_plain_write() && !request.counts();
        let proposal = Proposal {
            is_optional: wants_primary && has_plain_form,
            request,
            consistency: task.consistency,
            client: (task.client)(),
        };
        self.decisions.propose(&mut task.call, proposal);
        None
    }

    /// The last request, if elements of its key may have to be deleted first. The caller repeats it
    /// if that takes several steps.
    pub fn again(&mut self) -> Option<Request> {
        self.again.take()
    }

    /// Whether a shard lock is held.
    pub fn is_held(&self) -> bool {
        self.held.is_some()
    }

    /// Says when the next requests reached this node. A copy that was current then may run them.
    pub fn set_arrival(&mut self, arrived: Option<Instant>) {
        self.arrived = arrived;
    }

    /// Whether the lock of a partition is held, and this node serves it with a current copy. Until the
    /// lock is released, a write that [has been admitted](Self::admit_next) then runs here.
    pub fn keeps_serving(&self, partition: PartitionId, now: Now) -> bool {
        let coordinator = self.coordinator;
        let held = self.held.as_ref();
        held.filter(|held| held.has(&coordinator.copies, partition))
            .is_some_and(|held| {
                held.shard.serves(&held.view, partition)
                    && !held.shard.quorums.is_crowded()
                    && !held.shard.forwards.requires_writes_of(partition)
                    && coordinator.is_current(
                        &held.shard,
                        (partition, held.view.me),
                        self.arrived.unwrap_or(now.mono),
                    )
            })
    }

    /// Lets the next request run on its copy whatever has become of the lease, because the batch
    /// [kept serving](Self::keeps_serving) when the request came.
    pub fn admit_next(&mut self) {
        self.is_admitted = true;
    }

    /// Releases the shard lock, and hands the writes to the system with one call.
    pub fn release(&mut self) {
        self.held = None;
        if std::mem::take(&mut self.has_replied) || !self.is_flushed_later {
            self.coordinator.copies.flush();
        }
    }

    /// Defers the flush to a caller that [flushes](Copies::flush) before any effect leaves the
    /// process, so that the writes of many batches share one system call.
    pub fn flushed_later(mut self) -> Self {
        self.is_flushed_later = true;
        self
    }
}

impl Drop for ShardBatch<'_> {
    fn drop(&mut self) {
        self.release();
    }
}
