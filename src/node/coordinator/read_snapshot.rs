//! Snapshots of some copies at one moment, on which a command makes all its reads (R72).

use std::collections::BTreeMap;
use std::sync::Arc;

use netdb_core::clock::DotSet;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Consistency, ConsistencyLevel, Ordered, Reply, Request, WritePolicy,
};
use netdb_store::PartitionSnapshot;
use serde::{Deserialize, Serialize};

use super::Coordinator;
use crate::copies::Copies;
use crate::execution::Executor;
use crate::shard::task::{Task, replied};

/// What a command asks of a snapshot, on its own node or on another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotTerms {
    /// The partitions, each with the writes that the client must find although no lease covers them.
    pub partitions: BTreeMap<PartitionId, DotSet>,
    /// The levels of the client's connection.
    pub consistency: Consistency,
}

/// Some copies of this node as they were at one moment.
pub struct ReadSnapshot {
    copies: Arc<Copies>,
    partitions: BTreeMap<PartitionId, PartitionSnapshot>,
    policy: WritePolicy,
}

impl Coordinator {
    /// The terms of a snapshot of these partitions for a client of this node.
    pub fn snapshot_terms(&self, ids: &[PartitionId], consistency: Consistency) -> SnapshotTerms {
        let required = |id: &PartitionId| {
            let mut shard = self.copies.shard_of(*id).lock();
            (*id, shard.forwards.required().of_reads(*id))
        };
        SnapshotTerms {
            partitions: ids.iter().map(required).collect(),
            consistency,
        }
    }

    /// Whether these copies lack at most what comes within moments: a lease, or some writes. A copy that
    /// is fetched or restored whole may allow no snapshot for minutes.
    pub fn can_snapshot_soon(&self, ids: &[PartitionId]) -> bool {
        let view = self.copies.view();
        let is_fit = |id: &PartitionId| {
            view.group(*id).is_owner && self.copies.copy_is(*id, |copy| copy.rows().can_freeze())
        };
        self.can_catch_up() && ids.iter().all(is_fit)
    }

    /// A snapshot for a command that has `arrived` then. None unless each copy would answer a single read
    /// of that command at once. The caller must hold no shard lock, and no bundle may be half applied.
    pub fn read_snapshot(&self, terms: &SnapshotTerms, arrived: Instant) -> Option<ReadSnapshot> {
        let (view, leases) = (self.copies.view(), self.copies.leases());
        let is_fit = |id: PartitionId| {
            let (group, level) = (view.group(id), terms.consistency.write);
            let needs_lease = level != ConsistencyLevel::One && self.can_catch_up();
            group.is_owner
                && (!needs_lease || leases.is_current(Some(id), arrived))
                && !self.has_missed(group)
                && self.untorn_owner(group, id).is_none()
        };
        let shards = terms.partitions.keys().map(|id| self.copies.known(*id));
        let mut policy = WritePolicy::default();
        let partitions =
            Ordered::lock_all(Option::<Vec<_>>::from_iter(shards)?.into_iter(), |shards| {
                let mut taken = BTreeMap::new();
                policy = shards.first().map_or(policy, |shard| shard.policy);
                for (id, copy) in shards.iter_mut().flat_map(|shard| &mut shard.partitions) {
                    if let Some(required) = terms.partitions.get(id) {
                        (is_fit(*id) && copy.clock().covers(required)).then_some(())?;
                        taken.insert(*id, PartitionSnapshot::of(copy)?);
                    }
                }
                Some(taken)
            })?;
        // No reply may show a write that is only staged.
        self.copies.flush();
        let copies = self.copies.clone();
        Some(ReadSnapshot {
            copies,
            partitions,
            policy,
        })
    }
}

impl ReadSnapshot {
    /// The reply to a read, for which keys expire by `now`. None if the snapshot is spoiled, or cannot
    /// answer such a request.
    pub fn read(&mut self, now: Now, request: Request) -> Option<Reply> {
        let id = request.partition(&self.copies.keyspace());
        let snapshot = self.partitions.get(&id).filter(|_| !request.is_write())?;
        self.copies.note_use(&request);
        let (view, effects, client) = (self.copies.current_view(), &mut Vec::new(), &mut || None);
        let task = &mut Task::new(
            Call::new(now, effects),
            id,
            Consistency::default(),
            &view,
            client,
        );
        replied(
            snapshot.read(|copy| Executor::of_snapshot(copy, self.policy).submit(task, request))?,
        )
    }
}
