//! A node that gets a reply without the log must hear which writes its client may have seen. Later
//! reads there wait for them, or go to another owner.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::{ConsistencyLevel, PrimaryMessage};

use crate::context::StepContext;
use crate::scope::GroupScope::{Part, Whole};

/// Whether leases ensure that the reads of `asker` find the writes that a decision has seen. `confirmed` is the
/// number of owners that have the decision. If so, the primary does not name its writes to the asker, which
/// would wait for them in vain if the primary failed.
pub(super) fn is_covered_by_leases(
    context: &StepContext<'_>,
    asker: NodeId,
    level: ConsistencyLevel,
    confirmed: usize,
) -> bool {
    let half = context.owners.size() / 2;
    // With more than three owners, an owner can reach the primary and still be isolated.
    let may_be_isolated = half > 1 && context.owners.owners.contains(&asker);
    level != ConsistencyLevel::One
        && !context.view.has_regions()
        && confirmed > half
        && !may_be_isolated
}

/// For each node that the primary of the whole group has told of its writes, the partitions that
/// were written since.
#[derive(Default)]
pub(crate) struct ToldWrites(BTreeMap<NodeId, BTreeSet<PartitionId>>);

impl ToldWrites {
    pub(crate) fn note_written(&mut self, ids: impl Iterator<Item = PartitionId> + Clone) {
        for written in self.0.values_mut() {
            written.extend(ids.clone());
        }
    }

    pub(crate) fn forget(&mut self, nodes: &BTreeSet<NodeId>) {
        self.0.retain(|id, _| !nodes.contains(id));
    }

    pub(crate) fn tell(&mut self, context: &mut StepContext<'_>, to: NodeId) {
        if to == context.me {
            return;
        }
        let written = match context.scope {
            Whole => self.0.insert(to, BTreeSet::new()),
            Part(_) => None,
        };

        let written =
            written.unwrap_or_else(|| context.scope.partitions(context.keyspace).collect());
        let recent = |id| {
            let dots = context.replica.recent_writes(id);
            (!dots.is_empty()).then_some((id, dots))
        };
        let writes: Vec<_> = written.into_iter().filter_map(recent).collect();
        if !writes.is_empty() {
            context
                .call()
                .send(to, PrimaryMessage::Preceding(writes).into());
        }
    }
}
