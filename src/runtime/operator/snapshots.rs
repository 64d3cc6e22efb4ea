//! What saves need to know of a node.

use netdb_node::snapshot::{NodeSnapshot, SnapshotError};

use super::Operator;

impl Operator {
    /// None if the caller is to ask again with the same `ticket`. Waits for the locks of all shards.
    pub(crate) fn poll_snapshot(&self, ticket: u64) -> Result<Option<NodeSnapshot>, SnapshotError> {
        self.plane
            .act(|now, effects| self.node.transfers().poll_snapshot(now, ticket, effects))
    }
}
