//! Confirmations that wait for an fsync, or for the removal of a range's rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_store::exchange::RangeDelete;

use crate::replication::{Durability, PeerMessage};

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

/// Counts the fsyncs, for code that waits for one without a confirmation.
#[derive(Debug, Default)]
pub(crate) struct FsyncCount {
    /// The number of the last fsync that began.
    pub(super) begun: AtomicU64,
    /// The number of the last fsync that succeeded.
    pub(super) kept: AtomicU64,
    /// Whether a write that waits for replicas may have been staged since a flush last failed.
    pub(super) has_staged: AtomicBool,
}

impl FsyncCount {
    /// The number of the next fsync. It covers all commits noted before this call.
    pub(crate) fn next(&self) -> u64 {
        self.begun.load(Ordering::Acquire) + 1
    }

    /// Whether fsync `number`, or a later one, has succeeded.
    pub(crate) fn is_kept(&self, number: u64) -> bool {
        self.kept.load(Ordering::Acquire) >= number
    }

    pub(crate) fn note_staged(&self) {
        if !self.has_staged.load(Ordering::Acquire) {
            self.has_staged.store(true, Ordering::Release);
        }
    }
}
