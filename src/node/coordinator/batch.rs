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
use netdb_core::invariant;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Consistency, Effect, OrderedGuard, Reply, ReplyTo, Request, Requester, View,
};
use netdb_store::InjectedFault;

use super::dispatch::replied;
use super::route::Role;
use super::submit::Task;
use crate::data::Data;
use crate::shard::Shard;

/// Most requests for which a shard lock is kept. Other threads wait some tens of microseconds then,
/// and the cost of the lock is small per request.
const REQUESTS_MAX: usize = 32;

/// Consecutive requests of one caller.
pub struct ShardBatch<'a> {
    data: &'a Data,
    held: Option<LockedShard<'a>>,
    again: Option<Request>,
    /// Whether the caller flushes before any effect leaves the process.
    is_flushed_later: bool,
    /// Whether a request since the last release got its reply at once, which may show staged writes.
    has_replied: bool,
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
    /// Whether it is the shard of a partition.
    fn has(&self, data: &Data, partition: PartitionId) -> bool {
        std::ptr::eq(data.shards.of(self.of), data.shards.of(partition))
    }
}

impl Data {
    /// Begins a batch of requests.
    pub fn batch(&self) -> ShardBatch<'_> {
        ShardBatch {
            data: self,
            held: None,
            again: None,
            is_flushed_later: false,
            has_replied: false,
        }
    }
}

impl ShardBatch<'_> {
    /// Runs a request like [`Data::submit`]. Execute the effects only after the next
    /// [release](Self::release). With `wants_primary`, the primary runs it even if any owner could.
    pub fn submit<C: Requester>(
        &mut self,
        now: Now,
        asked: (Request, bool),
        consistency: Consistency,
        waiter: impl FnOnce() -> C,
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        let partition = asked.0.partition(&self.data.keyspace);
        self.submit_to(partition, now, asked, consistency, waiter, effects)
    }

    /// The same for a caller that knows the request's partition, which takes a hash of its key.
    pub fn submit_to<C: Requester>(
        &mut self,
        partition: PartitionId,
        now: Now,
        (request, wants_primary): (Request, bool),
        consistency: Consistency,
        waiter: impl FnOnce() -> C,
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        let data = self.data;
        invariant!(partition == request.partition(&data.keyspace));
        let held = self.held.take().filter(|held| held.has(data, partition));
        let mut held = held.unwrap_or_else(|| LockedShard {
            of: partition,
            view: data.view.load(),
            shard: data.shards.of(partition).lock(),
            left: REQUESTS_MAX,
        });
        let may_clear = request.may_clear() && held.shard.has_collections(partition);
        self.again = may_clear.then(|| request.clone());
        let has_regions =
            held.view.has_regions() && !data.options.breaks(InjectedFault::AwaitFarOwners);
        let consistency = if has_regions {
            consistency
        } else {
            consistency.without_regions()
        };
        let task = &mut Task {
            call: Call::new(now, effects),
            partition,
            consistency,
            view: &held.view,
            client: &mut ReplyTo::here(waiter),
        };
        let role = Role::of(partition, &request, wants_primary);
        let is_alone = |shard: &Shard| {
            shard.decides_alone(&held.view, partition, &request) && !data.inbox.has_group()
        };
        let awaits_seeds = || data.seeds.holds_back(&held.view, consistency.write);
        if role.needs_primary() && (!is_alone(&held.shard) || awaits_seeds()) {
            drop(held.shard);
            let reply = data.ask_primary(task, request, role);
            self.has_replied |= reply.is_some();
            return reply;
        }
        if (has_regions || !held.view.is_unsharded) && request.is_write() {
            data.barrier.announce_writes_of(&data.shards, partition);
        }
        held.shard.may_stage = request.is_write();
        let reply = replied(data.begin(&mut held.shard, task, request));
        if std::mem::take(&mut held.shard.may_stage) && reply.is_none() {
            data.storage.note_staged();
        }
        self.has_replied |= reply.is_some();
        held.left = held.left.saturating_sub(1);
        self.held = Some(held).filter(|held| held.left > 0);
        reply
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

    /// Whether the lock of a partition is held and this node serves it. Until the lock is released,
    /// a write that needs no primary then runs here.
    pub fn keeps_serving(&self, partition: PartitionId) -> bool {
        let held = self
            .held
            .as_ref()
            .filter(|held| held.has(self.data, partition));
        held.is_some_and(|held| held.shard.serves(&held.view, partition))
    }

    /// Releases the shard lock, and hands the writes to the system with one call.
    pub fn release(&mut self) {
        self.held = None;
        if std::mem::take(&mut self.has_replied) || !self.is_flushed_later {
            self.data.flush();
        }
    }

    /// For a caller that [flushes](Data::flush) before any effect leaves the process, so that the writes
    /// of many batches share that call.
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
