//! What is near and what is far, in a cluster with regions.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::clock::{ActorId, Clock, DotSet, Entry, NodeId};
use netdb_core::placement::{PartitionId, VoterRegions};

use super::View;
use super::replica_set::{ReplicaSet, confirming};

impl View {
    /// Whether the cluster has regions.
    pub fn has_regions(&self) -> bool {
        self.placement.regions().is_some()
    }

    /// Whether a member is in another region than this node.
    pub fn is_far(&self, id: NodeId) -> bool {
        self.placement.are_apart(self.me, id)
    }

    /// Whether the writes of a member come here at once: the member is near, and has a link.
    pub fn gets_pushes_of(&self, id: NodeId) -> bool {
        self.reachable.contains(&id) && !self.is_far(id)
    }

    /// Whether a decision about a partition takes no far round trip, because its voters are near.
    pub fn decides_nearby(&self, id: PartitionId) -> bool {
        self.placement.regions().is_none_or(|regions| {
            regions.rule().voters() == VoterRegions::Home
                && !self.placement.is_abroad(self.me)
                && self
                    .preference(id)
                    .first()
                    .is_some_and(|primary| !self.is_far(*primary))
        })
    }

    /// The owner that orders the overlapping writes of this region: the primary if that is near, or else
    /// the first near owner that can be reached.
    pub fn referee(&self, id: PartitionId) -> Option<NodeId> {
        let mut owners = self.preference(id).iter().copied();
        owners.find(|id| *id == self.me || self.reachable.contains(id) && !self.is_far(*id))
    }

    /// The writes in a clock that members of this region have made, under the actors that are `wanted`.
    /// Writes after a gap count too: the missing write may be the only one that was not acknowledged.
    pub fn made_in_region(&self, clock: &Clock, wanted: impl Fn(ActorId) -> bool) -> DotSet {
        dots_of(clock, |actor| {
            wanted(actor) && !self.may_be_group(actor.node) && !self.is_far(actor.node)
        })
    }

    /// The writes of decisions in a clock.
    pub fn decided(&self, clock: &Clock) -> DotSet {
        dots_of(clock, |actor| self.may_be_group(actor.node))
    }

    /// The members of other regions.
    pub fn far_members(&self) -> BTreeSet<NodeId> {
        self.members
            .iter()
            .copied()
            .filter(|id| self.is_far(*id))
            .collect()
    }

    /// The measured round trip to a member of another region. Within a region it counts as zero,
    /// because timeouts already allow for a LAN.
    pub fn round_trip(&self, id: NodeId) -> Duration {
        self.round_trips.get(&id).copied().unwrap_or_default()
    }

    /// The longest measured round trip to a member of another region.
    pub fn longest_round_trip(&self) -> Duration {
        self.round_trips.values().max().copied().unwrap_or_default()
    }

    /// Gives each replica set its [part in this region](ReplicaSet::near). Call it last, because
    /// the parts are copied from the sets.
    pub(super) fn with_near_groups(mut self) -> Self {
        if !self.has_regions() {
            return self;
        }
        let mut groups = std::mem::take(&mut self.groups);
        for (id, group) in self.partitions().zip(&mut groups) {
            group.near = Some(Box::new(self.near_part(id, group)));
        }
        self.groups = groups;
        self
    }

    fn near_part(&self, id: PartitionId, group: &ReplicaSet) -> ReplicaSet {
        let is_near = |id: &NodeId| !self.is_far(*id);
        let is_there = |id: &NodeId| self.reachable.contains(id) || self.awaited.contains(id);
        let near = |all: &[NodeId]| Vec::from_iter(all.iter().copied().filter(is_near));
        let ahead = group
            .primary()
            .filter(is_near)
            .map(|_| near(group.ahead(true)));
        ReplicaSet {
            owners: near(&group.owners),
            replicas: group.replicas.iter().copied().filter(is_near).collect(),
            reachable_owners: near(&group.reachable_owners),
            // If the primary is far, no near owner ranks before this node.
            rank: ahead.map_or(0, |ahead| ahead.len()),
            pushed: near(&group.pushed),
            confirming: confirming(self.me, &self.placement, id, is_near, is_there),
            guest_primary: group.guest_primary.filter(is_near),
            near: None,
            relays: self.relays(group),
            ..*group
        }
    }

    /// The first replica of each other region. In the primary's region that is the primary, so a
    /// write reaches the primary on the same link as its client's next decision, and before that
    /// decision.
    fn relays(&self, group: &ReplicaSet) -> Vec<NodeId> {
        let staying = group
            .reachable_owners
            .iter()
            .filter(|id| !self.stopping.contains(id));
        let mut relays = Vec::new();
        for id in staying.chain(&group.pushed) {
            if self.is_far(*id)
                && relays
                    .iter()
                    .all(|other| self.placement.are_apart(*other, *id))
            {
                relays.push(*id);
            }
        }
        relays
    }
}

/// The dots that a clock has of the `wanted` actors, without those of closed actors.
fn dots_of(clock: &Clock, wanted: impl Fn(ActorId) -> bool) -> DotSet {
    let mut dots = DotSet::new();
    for (actor, entry) in clock.entries() {
        if !entry.is_closed() && wanted(actor) {
            dots.insert_runs(actor, &entry.minus(&Entry::default()));
        }
    }
    dots
}
