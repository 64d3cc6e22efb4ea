//! Which owner gets the requests that any owner can run. It stays the same, so that clients read their
//! own writes, unless a better one is there.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::View;

#[derive(Default)]
pub(super) struct OwnerChoice {
    /// The owner that this node currently asks, per partition.
    pub(super) chosen: BTreeMap<PartitionId, NodeId>,
    /// Owners that are asked only if no other can be: a write that is on its way when they end fails.
    stopping: BTreeSet<NodeId>,
    far: BTreeSet<NodeId>,
}

impl OwnerChoice {
    pub(super) fn follow(&mut self, view: &View) {
        self.chosen
            .retain(|_, chosen| view.reachable.contains(chosen));
        self.stopping.clone_from(&view.stopping);
        self.far = view.far_members();
    }

    /// The owner that was asked before, if it is as good as any or `must_stay`; or else the best.
    pub(super) fn among(
        &self,
        mut owners: impl Iterator<Item = NodeId> + Clone,
        partition: PartitionId,
        must_stay: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let drawbacks = |id: &NodeId| (self.stopping.contains(id), self.far.contains(id));
        let best = owners.clone().min_by_key(drawbacks)?;
        let chosen = owners.find(|id| self.chosen.get(&partition) == Some(id));
        chosen
            .filter(|id| drawbacks(id) == drawbacks(&best) || must_stay(*id))
            .or(Some(best))
    }
}
