//! The replicas of one partition, and how many of them a request needs.

use std::borrow::Cow;
use std::collections::BTreeSet;

use netdb_core::clock::NodeId;
use netdb_core::consistency::ConsistencyLevel;
use netdb_core::placement::{PartitionId, Placement, Roster, stand_ins};

use crate::refusal::RequestError;
use crate::waits::Within;

/// The replicas of one partition, as this node sees them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplicaSet {
    /// Whether this node is an owner: it serves requests and counts for quorums.
    pub is_owner: bool,
    /// Whether this node gets the writes: it is an owner or will become one.
    pub is_replica: bool,
    /// The other owners, in order of preference.
    pub owners: Vec<NodeId>,
    /// Whether this node should have a copy: it gets the writes, or will own it once it is active.
    pub should_hold: bool,
    /// All other members that get the writes.
    pub replicas: BTreeSet<NodeId>,
    /// The other owners that can be reached, in order of preference.
    pub reachable_owners: Vec<NodeId>,
    /// How many reachable owners come before this node in the order of preference, if it is an
    /// owner.
    pub rank: usize,
    /// The members to which a write is pushed: all reachable replicas, and for each unreachable one
    /// a stand-in, which keeps the write until that replica has it.
    pub pushed: Vec<NodeId>,
    /// How many members can answer a request, this node included: the reachable and the awaited
    /// ones. Joining members count only as far as the partition is to have more owners than it has
    /// now.
    pub confirming: Within,
    /// The primary, if it is another member that is not an owner yet, or not any more.
    pub guest_primary: Option<NodeId>,
    /// The part of this set that is in this node's region, if there are regions.
    pub near: Option<Box<ReplicaSet>>,
    /// Only in the near part: one replica of each other region, which passes a write on in its
    /// region.
    pub relays: Vec<NodeId>,
}

impl ReplicaSet {
    /// The part in this node's region; the whole set if there are no regions.
    pub fn near(&self) -> &Self {
        self.near.as_deref().unwrap_or(self)
    }

    /// The other members that need pushes with whole rows: the other replicas, or else a primary
    /// that is no owner.
    pub fn receivers(&self) -> Cow<'_, BTreeSet<NodeId>> {
        match self.guest_primary.filter(|_| self.replicas.is_empty()) {
            Some(guest) => Cow::Owned([guest].into()),
            None => Cow::Borrowed(&self.replicas),
        }
    }

    /// The replicas that take part in a request of this level: the near ones for `One` and
    /// `LocalQuorum`, unless no near owner can answer, and otherwise all.
    pub fn at(&self, level: ConsistencyLevel) -> &Self {
        let is_local = matches!(level, ConsistencyLevel::One | ConsistencyLevel::LocalQuorum);
        let near = self
            .near
            .as_deref()
            .filter(|near| is_local && near.confirming.owners > 0);
        near.unwrap_or(self)
    }

    /// How many owners can be reached, this node included.
    pub fn within_reach(&self) -> usize {
        self.reachable_owners.len() + usize::from(self.is_owner)
    }

    /// The owners to ask before this node may act as primary: the reachable ones that come before
    /// it, or all reachable ones if it does not serve the partition. All nodes that see the same
    /// members get the same first owner. This is a preference: different views are safe.
    pub fn ahead(&self, serves: bool) -> &[NodeId] {
        let count = if serves {
            self.rank
        } else {
            self.reachable_owners.len()
        };
        self.reachable_owners.get(..count).unwrap_or_default()
    }

    /// The member that a plain write must reach before it is acknowledged, unless that is this node.
    pub fn primary(&self) -> Option<NodeId> {
        self.guest_primary.or(self.ahead(true).first().copied())
    }

    /// Number of owners, this node included.
    pub fn size(&self) -> usize {
        self.owners.len() + usize::from(self.is_owner)
    }

    /// How many owners must answer a read, this node included. Only a strict quorum may need more
    /// than can answer.
    pub fn needed(&self, level: ConsistencyLevel) -> usize {
        needed_of(level, self.at(level).confirming.owners, self.size())
    }

    /// How many owners must have a write before it is acknowledged, and how many members in all.
    /// The second number is larger only while a partition is to have more owners than it has now.
    /// For example, the founder of a young cluster is the only owner: without copies on joining
    /// members, acknowledged writes would be lost with its disk. Even a strict quorum needs only
    /// the joining members that can answer.
    pub fn needed_for_write(&self, level: ConsistencyLevel) -> Within {
        let part = self.at(level);
        let Within { owners, copies } = part.confirming;
        let growth = copies.saturating_sub(owners);
        let has_guest_primary = part.guest_primary.is_some() && level != ConsistencyLevel::One;
        let needed = needed_of(level, copies, self.size() + growth).min(copies);
        Within {
            owners: self.needed(level),
            copies: needed.max(2 * usize::from(has_guest_primary)),
        }
    }

    /// The error if too few owners can answer to begin a read or a write at this consistency level.
    pub fn refused(&self, level: ConsistencyLevel) -> Option<RequestError> {
        let needed = self.needed(level);
        (needed > self.confirming.owners).then(|| RequestError::NoReplicas {
            reachable: self.within_reach(),
            replicas: self.size(),
            needed,
        })
    }
}

/// How many owners this level needs, if `there` of `all` can answer.
fn needed_of(level: ConsistencyLevel, there: usize, all: usize) -> usize {
    match level {
        ConsistencyLevel::One => 1,
        ConsistencyLevel::Quorum | ConsistencyLevel::LocalQuorum => there / 2 + 1,
        ConsistencyLevel::All => there,
        ConsistencyLevel::StrictQuorum => all / 2 + 1,
    }
}

pub(super) fn group(
    me: NodeId,
    roster: &Roster,
    placement: &Placement,
    partition: PartitionId,
    reachable: &BTreeSet<NodeId>,
) -> ReplicaSet {
    let all = placement.current(partition);
    let recipients: Vec<NodeId> = placement.recipients(partition).collect();
    let owners: Vec<NodeId> = all.iter().copied().filter(|id| *id != me).collect();
    let replicas: BTreeSet<NodeId> = recipients.iter().copied().filter(|id| *id != me).collect();
    let reachable_owners = owners.iter().filter(|id| reachable.contains(id));
    let reachable_owners = reachable_owners.copied().collect();
    let before_me = all.iter().take_while(|id| **id != me);
    let rank = before_me.filter(|id| reachable.contains(id)).count();
    let mut pushed: Vec<NodeId> = replicas.intersection(reachable).copied().collect();
    // Stand-ins are chosen within each region, so an absent far replica gets none here.
    let is_near = |id: &NodeId| !placement.are_apart(me, *id);
    let away = replicas
        .difference(reachable)
        .copied()
        .filter(is_near)
        .count();
    if away > 0 {
        let others = stand_ins(roster, placement.keyspace(), partition, &recipients);
        let others = others
            .into_iter()
            .filter(|id| reachable.contains(id) && is_near(id));
        pushed.extend(others.take(away));
    }
    ReplicaSet {
        is_owner: all.contains(&me),
        is_replica: recipients.contains(&me),
        owners,
        replicas,
        reachable_owners,
        rank,
        pushed,
        confirming: confirming(
            me,
            placement,
            partition,
            |_| true,
            |id| reachable.contains(id),
        ),
        ..ReplicaSet::default()
    }
}

/// How many members can confirm a write of `me`. Only members for which `is_meant` is true count,
/// and of those only the ones for which `is_there` is true.
pub(super) fn confirming(
    me: NodeId,
    placement: &Placement,
    partition: PartitionId,
    is_meant: impl Fn(&NodeId) -> bool,
    is_there: impl Fn(&NodeId) -> bool,
) -> Within {
    let (current, target) = (placement.current(partition), placement.target(partition));
    let counts = |id: &&NodeId| **id == me || is_meant(id) && is_there(id);
    let size = |owners: &[NodeId]| owners.iter().filter(|id| is_meant(id)).count();
    let owners = current.iter().filter(counts).count();
    let joining = placement.future(partition).iter();
    let growth = size(target).saturating_sub(size(current));
    Within {
        owners,
        copies: owners + joining.filter(counts).count().min(growth),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sole_owner_pushes_whole_rows_to_a_guest_primary() {
        let mut owners = ReplicaSet::default();
        assert!(owners.receivers().is_empty());
        owners.guest_primary = Some(NodeId(2));
        assert_eq!(*owners.receivers(), [NodeId(2)].into());
    }
}
