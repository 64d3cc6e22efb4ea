//! A node that gets a reply without the log must hear which writes its client may have seen. Later
//! reads there wait for them, or go to another owner.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;

use super::scene::Scene;
use super::scope::GroupScope;
use netdb_replication::PrimaryMessage;

/// For each node that the primary of the whole group has told, the partitions written since.
#[derive(Default)]
pub(super) struct ToldWrites(BTreeMap<NodeId, BTreeSet<PartitionId>>);

impl ToldWrites {
    pub(super) fn note_written(&mut self, ids: impl Iterator<Item = PartitionId> + Clone) {
        for written in self.0.values_mut() {
            written.extend(ids.clone());
        }
    }

    /// What these nodes were told may have been lost with their links.
    pub(super) fn forget(&mut self, nodes: &BTreeSet<NodeId>) {
        self.0.retain(|id, _| !nodes.contains(id));
    }

    pub(super) fn tell(&mut self, scene: &mut Scene<'_>, to: NodeId) {
        if to == scene.me() {
            return;
        }
        let written = match scene.scope {
            GroupScope::Whole => self.0.insert(to, BTreeSet::new()),
            GroupScope::Part(_) => None,
        };
        let data = scene.data;
        let written = written.unwrap_or_else(|| scene.scope.partitions(data.keyspace).collect());
        let recent = |id| {
            let dots = data.shards.of(id).lock().partition(id)?.of_recent_writers();
            (!dots.is_empty()).then_some((id, dots))
        };
        let writes: Vec<_> = written.into_iter().filter_map(recent).collect();
        if !writes.is_empty() {
            scene
                .call
                .send(to, PrimaryMessage::Preceding(writes).into());
        }
    }
}
