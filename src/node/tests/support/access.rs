//! What tests and benchmarks ask of a node, and the product does not.

use std::error::Error;

use bytes::Bytes;
use netdb_core::clock::{Clock, Dot, NodeId};
use netdb_core::machine::Now;
use netdb_core::placement::{Founding, PartitionId, Phase, Profile, RegionRule, Roster, SYSTEM};
use netdb_replication::{ForwardId, PeerMessage, ReplyTo, Request};
use netdb_store::Partition;

use crate::cluster::member::persisted_state::encode_state;
use crate::{Effect, Node};

impl Node {
    /// The requests that this node has decided with a write since the last call, each with its dot
    /// and the clock after it.
    pub fn take_decisions(&self) -> Vec<(Request, Dot, Clock)> {
        let mut all = self.decisions().inbox().take_decisions();
        for mut shard in self.copies().each_shard() {
            for (push, first_runs, clock) in shard.repeats.take_observed() {
                let (key, context) = (push.key, Some(first_runs.into()));
                all.push((Request::Delete { key, context }, push.dot, clock));
            }
        }
        all
    }

    /// Calls `inspect` with every partition of clients' keys, in order of shards.
    pub fn inspect(&self, mut inspect: impl FnMut(&Partition)) {
        for shard in self.copies().shards() {
            let shard = shard.lock();
            let partitions = shard.partitions().filter(|one| one.id() != SYSTEM);
            partitions.for_each(&mut inspect);
        }
    }

    /// Calls `inspect` with the system partition.
    pub fn inspect_system(&self, inspect: impl FnMut(&Partition)) {
        let shard = self.copies().shard_of(SYSTEM).lock();
        shard.partition(SYSTEM).into_iter().for_each(inspect);
    }

    /// Whether this node's own copy of a key is whole and not torn.
    pub fn has_untorn_copy_of(&self, key: &[u8]) -> bool {
        let id = self.keyspace().partition_of(key);
        self.view().group(id).is_owner
            && self.decisions().inbox().tears_of(id).last().is_none()
            && self.copies().copy_is(id, |copy| copy.rows().is_whole())
    }

    /// The partitions of this node whose copies it takes for torn.
    pub fn torn_partitions(&self) -> Vec<PartitionId> {
        let view = self.view();
        let is_torn = |id: &PartitionId| self.decisions().inbox().tears_of(*id).last().is_some();
        let owned = self.keyspace().all().filter(|id| view.group(*id).is_owner);
        owned.filter(is_torn).collect()
    }

    /// Who waits for the held request of a partition that is resumed next: the client with this number, or
    /// else a peer under this id.
    pub fn next_held(&self, now: Now, id: PartitionId) -> Option<Result<usize, u64>> {
        let (view, mut shard) = (self.copies().view(), self.copies().shard_of(id).lock());
        let (queue, _) = (self.coordinator()).next_due(now.mono, &view, &mut shard, id)?;
        match &shard.held.first(queue)?.client {
            ReplyTo::Here(waiter) => waiter.client().copied().map(Ok),
            ReplyTo::Peer(asker) => Some(Err(asker.forward.id)),
            ReplyTo::Wait(_) => None,
        }
    }

    /// The number of the client for which this node has forwarded a request.
    pub fn forwarded_for(&self, to: NodeId, forward: ForwardId) -> Option<usize> {
        let mut shard = self.copies().shard_of(forward.partition).lock();
        match &shard.forwards.asked(Some(to), forward)?.client {
            ReplyTo::Here(waiter) => waiter.client().copied(),
            ReplyTo::Peer(_) | ReplyTo::Wait(_) => None,
        }
    }

    /// Whether earlier owners of some partition may not know the present roster.
    pub fn awaits_former_owners(&self) -> bool {
        self.copies().leases().awaits_former_owners()
    }

    /// Whether this node's writes wait for a referee, because that answers in time.
    pub fn takes_for_timely(&self, referee: NodeId) -> bool {
        self.copies().leases().is_timely(referee)
    }

    /// Whether this node, as the primary, has decided a write of `key` that its copy lacks.
    pub fn has_pending_decision(&self, key: &Bytes) -> bool {
        let id = self.keyspace().partition_of(key);
        let shard = self.copies().shard_of(id).lock();
        shard.referees.get(&id).is_some_and(|of| of.is_ahead(key))
    }

    /// Treats all copies as incomplete until a peer says otherwise.
    pub fn presume_rebuilding(&self) {
        for mut shard in self.copies().each_shard() {
            (shard.partitions.values_mut()).for_each(|copy| copy.presume_rebuilding());
        }
    }

    /// Handles one message of a peer.
    pub fn receive(&self, now: Now, from: NodeId, message: PeerMessage, effects: &mut Vec<Effect>) {
        self.receive_all(now, from, [message], effects);
    }
}

/// The memory of a node that has always been in a cluster of these active members, as bytes for
/// [`Engine::put_metadata`](netdb_store::engine::Engine::put_metadata).
///
/// # Errors
/// The members cannot be a roster: one of them is given twice, or is zero.
pub fn settled(members: &[NodeId]) -> Result<Vec<u8>, Box<dyn Error>> {
    settled_in(members, |_| String::new(), None)
}

/// The stored roster as [`settled`] gives it, for a cluster with regions.
///
/// # Errors
/// As for [`settled`].
pub fn settled_in(
    members: &[NodeId],
    region_of: impl Fn(NodeId) -> String,
    rule: Option<RegionRule>,
) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut roster = Roster::default();
    rule.map(|rule| roster.set_region_rule(rule)).transpose()?;
    for id in members {
        roster.join(
            *id,
            1,
            Profile::new(*id, &id.to_string()).located(&region_of(*id), ""),
        )?;
        roster.advance(*id, Phase::Active)?;
    }
    let first = members.iter().min();
    let founding = first.map(|by| Founding { at_ms: 0, by: *by });
    Ok(encode_state(founding, &roster)?)
}
