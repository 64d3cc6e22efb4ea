//! Some of a node's partitions, with all that waits on them.
//!
//! One lock guards a shard. Each call runs to its end without waiting: it reads or commits, and leaves
//! effects to be executed after the lock is released. Each kind of waiting has a type of its own,
//! which is given the copies that it needs.

mod causal_buffer;
pub(crate) mod counted;
pub(crate) mod forward;
pub(crate) mod held;
pub(crate) mod lost_writes;
pub(crate) mod pending_write;
pub(crate) mod push_batch;
pub(crate) mod query;
pub(crate) mod quorum;
mod recent;
pub(crate) mod removals;
pub(crate) mod repeats;
pub(crate) mod reports;
pub(crate) mod required;
mod reviews;
pub(crate) mod route;
pub(crate) mod sync;
pub(crate) mod task;
pub(crate) mod verdicts;
pub(crate) mod wait_queues;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{DotSet, VersionVector};
use netdb_core::placement::PartitionId;
use netdb_replication::{Referee, View, WritePolicy};
use netdb_store::Partition;

use self::causal_buffer::CausalBuffer;
use self::forward::Forwards;
use self::held::HeldRequests;
use self::quorum::Quorums;
use self::removals::RangeRemovals;
use self::repeats::Repeats;
use self::sync::ShardSync;
use self::verdicts::Verdicts;
use self::wait_queues::WaitQueues;
use crate::leases::Leases;

/// The copies of a shard.
pub(crate) type Partitions = BTreeMap<PartitionId, Box<Partition>>;

/// What one lock guards.
pub(crate) struct Shard {
    pub(crate) partitions: Partitions,
    pub(crate) policy: WritePolicy,
    pub(crate) held: HeldRequests,
    pub(crate) quorums: Quorums,
    pub(crate) causal_buffer: CausalBuffer,
    /// For each partition whose overlapping writes this node has ordered.
    pub(crate) referees: BTreeMap<PartitionId, Referee>,
    pub(crate) removals: RangeRemovals,
    pub(crate) forwards: Forwards,
    pub(crate) verdicts: Verdicts,
    pub(crate) repeats: Repeats,
    pub(crate) wait_queues: WaitQueues,
    pub(crate) sync: ShardSync,
    /// What each copy had at its last write in isolation. No message announces these writes.
    pub(crate) backlogs: BTreeMap<PartitionId, VersionVector>,
}

impl Shard {
    /// `first_id` is random, so that late answers to an earlier process match nothing.
    pub(crate) fn new(
        partitions: Partitions,
        leases: Arc<Leases>,
        timeout: Duration,
        first_id: u64,
    ) -> Self {
        Self {
            backlogs: BTreeMap::new(),
            partitions,
            policy: WritePolicy::default(),
            held: HeldRequests::default(),
            forwards: Forwards::new(timeout, first_id, Arc::clone(&leases)),
            quorums: Quorums::new(timeout, leases),
            causal_buffer: CausalBuffer::default(),
            referees: BTreeMap::new(),
            removals: RangeRemovals::default(),
            verdicts: Verdicts::default(),
            repeats: Repeats::default(),
            wait_queues: WaitQueues::new(),
            sync: ShardSync::new(first_id),
        }
    }

    pub(crate) fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.partitions.get(&id).map(Box::as_ref)
    }

    /// These writes of a partition, without those that its copy had at its last write in isolation.
    pub(crate) fn without_backlog(&self, id: PartitionId, dots: DotSet) -> DotSet {
        match self.backlogs.get(&id) {
            Some(backlog) => dots.above(backlog),
            None => dots,
        }
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.values().map(Box::as_ref)
    }

    /// Whether this node serves client requests for a partition. It does not if it is no owner, or
    /// if its copy is incomplete and another owner can be reached.
    pub(crate) fn serves(&self, view: &View, id: PartitionId) -> bool {
        let group = view.group(id);
        let is_whole = |partition: &Partition| !partition.rows().is_rebuilding();
        let partition = self.partition(id);
        group.is_owner
            && partition.is_some_and(|p| is_whole(p) || group.reachable_owners.is_empty())
    }
}

/// The copy of a partition, with its referee.
pub(crate) fn refereed(
    shard: &mut Shard,
    id: PartitionId,
) -> Option<(&mut Partition, &mut Referee)> {
    let copy = shard.partitions.get_mut(&id)?;
    Some((copy, shard.referees.entry(id).or_default()))
}
