//! The earlier owners of this node's partitions, as long as they may still serve.
//!
//! Two of three owners may not know that a fourth node has taken the place of one of them. Their
//! majority then does not meet that of the newcomer and the third. So a copy is current under a new
//! roster only after half of its earlier owners have answered under that roster too (PROTOCOL R56).
//!
//! A node that restarts meanwhile learns the earlier owners again, from the owners that promise to it.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::View;

pub(crate) type OwnerSets = BTreeSet<BTreeSet<NodeId>>;

/// For each partition, the sets of owners of which too few are known to have a later roster.
#[derive(Clone, Default)]
pub(crate) struct FormerOwners(BTreeMap<PartitionId, OwnerSets>);

impl FormerOwners {
    /// Notes the owners that a new view replaces.
    pub(super) fn follow(&mut self, before: &View, view: &View) {
        for id in view.placement.keyspace().all() {
            let (earlier, present) = (owners_in(before, id), owners_in(view, id));
            if !present.contains(&view.me) || present.len() == 1 {
                self.0.remove(&id);
            } else if earlier != present {
                self.0.entry(id).or_default().insert(earlier);
            }
        }
    }

    pub(super) fn add(&mut self, id: PartitionId, mut sets: OwnerSets) {
        self.0.entry(id).or_default().append(&mut sets);
    }

    pub(crate) fn take(&mut self, id: PartitionId) -> OwnerSets {
        self.0.remove(&id).unwrap_or_default()
    }

    /// Forgets the sets of which half have `moved_on`.
    pub(super) fn settle(&mut self, moved_on: impl Fn(PartitionId, NodeId) -> bool) {
        self.0.retain(|id, sets| {
            sets.retain(|owners| !is_half(owners, |owner| moved_on(*id, owner)));
            !sets.is_empty()
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn has(&self, id: PartitionId) -> bool {
        self.0.contains_key(&id)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = NodeId> {
        self.0.values().flatten().flatten().copied()
    }

    /// Whether half of each set of a partition may still answer.
    pub(super) fn are_heard(&self, id: PartitionId, is_heard: impl Fn(NodeId) -> bool) -> bool {
        let mut sets = self.0.get(&id).into_iter().flatten();
        sets.all(|owners| is_half(owners, &is_heard))
    }
}

fn owners_in(view: &View, id: PartitionId) -> BTreeSet<NodeId> {
    let owners = view.group(id).near();
    let me = owners.is_owner.then_some(view.me);
    owners.owners.iter().copied().chain(me).collect()
}

/// Whether half of the owners count. Every majority then includes one of them.
fn is_half(owners: &BTreeSet<NodeId>, counts: impl Fn(NodeId) -> bool) -> bool {
    owners.iter().filter(|id| counts(**id)).count() >= owners.len().div_ceil(2)
}
