//! What saves need to know of a node.

use netdb_node::snapshot::{ChangeMark, NodeSnapshot, SnapshotError};

use super::Operator;

impl Operator {
    /// Whether this node has no other member, and looks for none.
    pub fn is_only_member(&self) -> bool {
        let view = self.node.view();
        view.is_alone() && view.is_single()
    }

    /// Whether this node owns all partitions, so that its RDB files are of one moment.
    pub fn holds_all_keys(&self) -> bool {
        let view = self.node.view();
        self.node.keyspace().all().all(|id| view.group(id).is_owner)
    }

    pub(crate) fn change_mark(&self) -> ChangeMark {
        self.plane.near_disk(|| self.node.transfers().change_mark())
    }

    /// None if the caller is to ask again with the same `ticket`. Waits for the locks of all shards.
    pub(crate) fn poll_snapshot(&self, ticket: u64) -> Result<Option<NodeSnapshot>, SnapshotError> {
        self.plane
            .act(|now, effects| self.node.transfers().poll_snapshot(now, ticket, effects))
    }
}
