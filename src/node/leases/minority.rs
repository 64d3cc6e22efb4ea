//! Owners that hear no majority, but that other members still reach (PROTOCOL R84).
//!
//! Such an owner holds requests until it is isolated, and then answers them from a copy that may lack
//! acknowledged writes. So it warns the members, which ask other owners.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, LeaseMessage};

use super::{LEASE, RENEWAL};

/// The warnings that this node sends, and those that it has got. A warning holds for the length of a lease.
#[derive(Default)]
pub(super) struct MinorityWarnings {
    /// The partitions for which this node hears no majority, and when each member was last told of them.
    own: BTreeSet<PartitionId>,
    sent: BTreeMap<NodeId, Instant>,
    received: BTreeMap<NodeId, (Instant, BTreeSet<PartitionId>)>,
}

impl MinorityWarnings {
    pub(super) fn set_own(&mut self, partitions: BTreeSet<PartitionId>) {
        if self.own != partitions {
            self.own = partitions;
            self.sent.clear();
        }
    }

    /// Warns a member, unless there is no cause or that member was just warned.
    pub(super) fn send(&mut self, call: &mut Call<'_>, to: NodeId) {
        let now = call.now().mono;
        if !self.own.is_empty()
            && self
                .sent
                .get(&to)
                .is_none_or(|at| now.since(*at) >= RENEWAL)
        {
            self.sent.insert(to, now);
            call.send(to, LeaseMessage::NoMajority(self.own.clone()).into());
        }
    }

    pub(super) fn receive(
        &mut self,
        now: Instant,
        from: NodeId,
        partitions: BTreeSet<PartitionId>,
    ) {
        self.received.insert(from, (now, partitions));
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.received.retain(|_, (at, _)| now.since(*at) < LEASE);
    }

    pub(super) fn has_received(&self) -> bool {
        !self.received.is_empty()
    }

    pub(super) fn has_warned(&self, id: PartitionId, owner: NodeId) -> bool {
        self.received
            .get(&owner)
            .is_some_and(|(_, ids)| ids.contains(&id))
    }
}
