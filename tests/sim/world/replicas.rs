//! The data that nodes hold, as seen from outside.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{ActorId, Clock, Dot, NodeId};
use netdb_core::placement::Placement;
use netdb_store::Partition;

use crate::clients::history::Value;
use crate::clients::{decode, partition_of, row_bytes};
use crate::world::World;
use crate::world::node::{Host, Process, keyspace};

/// One node's copy of one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Replica {
    /// The opening of the partition; each start or new copy has another.
    pub opening: ActorId,
    /// Whether the copy is complete, so that a key not in it is known to be absent.
    pub is_whole: bool,
    pub clock: Clock,
    pub objects: BTreeMap<u8, BTreeMap<Dot, Value>>,
}

/// The data of every running node, by node and partition.
pub type Replicas = BTreeMap<(NodeId, u16), Replica>;

/// One replica of each partition for each clock that its replicas have.
pub fn with_own_clocks(replicas: &Replicas) -> Vec<((NodeId, u16), &Replica)> {
    let mut different: Vec<((NodeId, u16), &Replica)> = Vec::new();
    for (&(node, partition), replica) in replicas {
        let is_known = different
            .iter()
            .any(|((_, other), first)| *other == partition && first.clock == replica.clock);
        if !is_known {
            different.push(((node, partition), replica));
        }
    }
    different
}

impl World {
    /// The nodes that run.
    pub fn running(&self) -> impl Iterator<Item = (&Host, &Process)> {
        self.nodes
            .iter()
            .filter_map(|node| node.process.as_ref().map(|process| (node, process)))
    }

    /// The data of every running node, by node and partition.
    pub fn replicas(&self) -> Replicas {
        let mut replicas = BTreeMap::new();
        for (node, process) in self.running() {
            process.inspect(|partition| {
                let registers = self.plan.profile.registers();
                let objects = registers
                    .filter(|key| partition_of(*key) == partition.id())
                    .map(|key| (key, object_of(partition, &row_bytes(key))))
                    .filter(|(_, versions)| !versions.is_empty())
                    .collect();
                let replica = Replica {
                    opening: partition.actor(),
                    is_whole: !partition.rows().is_rebuilding(),
                    clock: partition.clock_to_be(),
                    objects,
                };
                replicas.insert((node.id, partition.id().0), replica);
            });
        }
        replicas
    }

    /// The placement by the merged rosters of all running nodes.
    pub fn placement(&self) -> Placement {
        Placement::of(
            &self.newest_roster(),
            keyspace(),
            self.plan.profile.replicas,
        )
    }

    pub fn index_of(&self, id: NodeId) -> usize {
        let index = self.nodes.iter().position(|node| node.id == id);
        index.expect("a node of this run")
    }

    /// Every value that is live on any node.
    pub fn live_values(&self) -> BTreeSet<Value> {
        let replicas = self.replicas();
        let objects = replicas
            .values()
            .flat_map(|replica| replica.objects.values());
        objects
            .flat_map(|versions| versions.values().copied())
            .collect()
    }
}

/// The versions of a row in a copy, also in an incomplete copy that does not answer clients.
pub fn object_of(partition: &Partition, row: &[u8]) -> BTreeMap<Dot, Value> {
    values(&partition.rows().versions(row).expect("a readable disk"))
}

/// The values that were put. Additions to numbers are left out.
pub fn values(versions: &netdb_core::object::Versions) -> BTreeMap<Dot, Value> {
    versions
        .iter()
        .filter(|(_, version)| version.part.is_none())
        .map(|(dot, version)| (dot, decode(&version.value)))
        .collect()
}
