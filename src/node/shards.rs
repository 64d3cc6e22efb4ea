//! All copies that a node has, under the locks of their shards.
//!
//! What needs nothing but the copies is a method of [`Shards`], in the module of its subject.

use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{Ordered, Rank};
use netdb_store::Partition;

use crate::shard::Shard;

/// The copies of a node's partitions.
pub struct Shards {
    pub(crate) keyspace: Keyspace,
    all: Vec<Ordered<Shard>>,
}

impl Shards {
    /// At least one shard, each with the partitions that have its [place](Self::place_of).
    pub(crate) fn new(keyspace: Keyspace, shards: impl Iterator<Item = Shard>) -> Self {
        let all = shards
            .map(|shard| Ordered::new(Rank::Shard, shard))
            .collect();
        Self { keyspace, all }
    }

    pub(crate) fn all(&self) -> &[Ordered<Shard>] {
        &self.all
    }

    /// Where the shard of a partition is among [all](Self::all).
    pub(crate) fn place_of(&self, id: PartitionId) -> usize {
        usize::from(id.0) % self.all.len()
    }

    pub(crate) fn of(&self, id: PartitionId) -> &Ordered<Shard> {
        &self.all[self.place_of(id)]
    }

    /// The shard of a partition that a peer named; `None` if there is no such partition.
    pub(crate) fn known(&self, id: PartitionId) -> Option<&Ordered<Shard>> {
        self.keyspace.place_of(id).map(|_| self.of(id))
    }

    /// Whether `holds` is true for some partition.
    pub(crate) fn any(&self, holds: impl Fn(&Partition) -> bool) -> bool {
        self.all
            .iter()
            .any(|shard| shard.lock().partitions().any(&holds))
    }
}
