//! The writes of one shard that other members have not been told to wait for before a message.

use std::collections::BTreeMap;

use netdb_core::clock::{Dot, DotSet, VersionVector};
use netdb_core::placement::{PartitionId, SYSTEM};

use super::Partitions;

/// What a shard needs to find the writes that it has not announced.
#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// The hash of each copy when its writes were last announced.
    hashes: BTreeMap<PartitionId, u64>,
    /// The last write of each actor since then that was made for a client and is not in a copy here.
    elsewhere: BTreeMap<PartitionId, VersionVector>,
    /// With regions: the last writes that other owners have made for this node's clients, until its next
    /// request for a decision names them.
    forwarded: BTreeMap<PartitionId, VersionVector>,
}

impl Announcements {
    /// Notes a write that another owner has made for a client, and that this node lacks.
    pub(crate) fn add_elsewhere(&mut self, id: PartitionId, dot: Dot) {
        self.elsewhere.entry(id).or_default().add(dot);
    }

    /// Notes a write that another owner has made for a client, and that a far primary may lack.
    pub(crate) fn add_forwarded(&mut self, id: PartitionId, dot: Dot) {
        self.forwarded.entry(id).or_default().add(dot);
    }

    pub(crate) fn take_forwarded(&mut self, id: PartitionId) -> VersionVector {
        self.forwarded.remove(&id).unwrap_or_default()
    }

    /// Adds to `writes` those that have come since the last call, to these copies or elsewhere.
    pub(crate) fn take(&mut self, copies: &Partitions, writes: &mut Vec<(PartitionId, DotSet)>) {
        for (id, copy) in copies {
            if *id != SYSTEM && self.hashes.insert(*id, copy.hash()) != Some(copy.hash()) {
                writes.push((*id, copy.of_recent_writers()));
            }
        }
        for (id, last) in std::mem::take(&mut self.elsewhere) {
            writes.push((id, last.iter().map(|(actor, n)| Dot { actor, n }).collect()));
        }
    }
}
