//! The earlier owners of this node's partitions, as long as they may still serve.
//!
//! Two of three owners may not know that a fourth node has taken the place of one of them. Their
//! majority then does not meet that of the newcomer and the third. So a copy is current under a new
//! roster only after half of its earlier owners have answered under that roster too (PROTOCOL R56).
//!
//! A node that restarts meanwhile, or comes from a cluster of its own, learns the earlier owners from the
//! owners that promise to it.

use std::collections::BTreeSet;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::{OwnerSets, View};

/// The sets of owners of which too few are known to have a later roster.
#[derive(Default)]
pub(super) struct FormerOwners(OwnerSets);

impl FormerOwners {
    /// Notes the owners that a new view replaces.
    pub(super) fn follow(&mut self, before: &View, view: &View) {
        let mut needless = BTreeSet::new();
        for id in view.placement.keyspace().all_and_system() {
            let (earlier, present) = (owners_in(before, id), owners_in(view, id));
            if !present.contains(&view.me) || present.len() == 1 {
                needless.insert(id);
            } else if earlier != present {
                self.0.entry(earlier).or_default().insert(id);
            }
        }
        self.0.retain(|_, partitions| {
            partitions.retain(|id| !needless.contains(id));
            !partitions.is_empty()
        });
    }

    pub(super) fn add(&mut self, sets: OwnerSets) {
        for (owners, mut partitions) in sets.into_iter().filter(|(_, of)| !of.is_empty()) {
            self.0.entry(owners).or_default().append(&mut partitions);
        }
    }

    /// The sets of these partitions.
    pub(super) fn of(&self, partitions: &BTreeSet<PartitionId>) -> OwnerSets {
        let sets = self
            .0
            .iter()
            .map(|(owners, of)| (owners.clone(), of & partitions));
        sets.filter(|(_, of)| !of.is_empty()).collect()
    }

    /// Forgets the sets of which half have `moved_on` in a partition. Without a partition, `moved_on`
    /// tells whether an owner has done so in any.
    pub(super) fn settle(&mut self, moved_on: impl Fn(Option<PartitionId>, NodeId) -> bool) {
        self.0.retain(|owners, partitions| {
            let is_settled = |id| is_half(owners, |owner| moved_on(id, owner));
            if is_settled(None) {
                partitions.retain(|id| !is_settled(Some(*id)));
            }
            !partitions.is_empty()
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = NodeId> {
        self.0.keys().flatten().copied()
    }

    /// The partitions that have a set of which less than half `counts`.
    pub(super) fn lacking_half(
        &self,
        counts: impl Fn(NodeId) -> bool,
    ) -> impl Iterator<Item = PartitionId> {
        let sets = self.0.iter().filter(move |(of, _)| !is_half(of, &counts));
        sets.flat_map(|(_, partitions)| partitions).copied()
    }

    /// The partitions that have a set, some of them several times.
    pub(super) fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        self.0.values().flatten().copied()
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
