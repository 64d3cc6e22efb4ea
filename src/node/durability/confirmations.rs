//! Confirmations that wait for an fsync, or for the removal of a range's rows.

use std::sync::Arc;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_store::exchange::RangeDelete;

use netdb_replication::{Durability, PeerMessage};

/// A confirmation to give once the committed data is on the disk.
#[derive(Debug)]
pub(crate) enum Confirmation {
    /// For a write that this node coordinates.
    Own { partition: PartitionId, id: u64 },
    /// For a peer: the message that confirms what it asked for.
    Peer(NodeId, PeerMessage),
}

/// A peer's range deletion.
#[derive(Debug)]
pub(crate) struct ReceivedRange {
    pub(crate) from: NodeId,
    /// The id with which to confirm it.
    pub(crate) id: u64,
    pub(crate) durability: Durability,
    pub(crate) deletion: Arc<RangeDelete>,
}
