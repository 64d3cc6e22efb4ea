//! Rows from a peer that may contain a part of a decision, before the log has brought all of it.

use netdb_core::clock::NodeId;
use netdb_core::consistency::Durability;
use netdb_core::placement::PartitionId;
use netdb_store::Partition;
use netdb_store::exchange::{Delta, FullEnd, Push};

/// Rows from a peer that can be held back until the log has caught up.
pub enum EarlyRows {
    /// The writes that this node lacked.
    Delta(Delta),
    /// The end of a full sync, with which its rows take effect.
    FullEnd(FullEnd),
    /// A plain write with its id. Its row may also have versions that decisions wrote.
    Push(u64, Push, Durability),
}

impl EarlyRows {
    /// The partition of the rows.
    pub fn partition(&self) -> PartitionId {
        match self {
            Self::Delta(delta) => delta.partition,
            Self::FullEnd(end) => end.partition,
            Self::Push(_, push, _) => push.partition,
        }
    }

    /// Whether the rows contain writes of a Raft group that `copy` lacks. `is_group` says whether
    /// an actor's node is the name of such a group.
    pub fn bring_writes_of(&self, is_group: impl Fn(NodeId) -> bool, copy: &Partition) -> bool {
        let clock = copy.clock();
        match self {
            Self::Delta(delta) => {
                let mut runs = delta.covers.iter().flat_map(|cover| cover.dots.runs());
                runs.any(|(actor, _, last)| is_group(actor.node) && last > clock.base(actor))
            }
            // An incomplete copy serves no reads, and the log may be waiting for this full sync.
            Self::FullEnd(end) => {
                copy.rows().is_whole()
                    && end
                        .clock
                        .entries()
                        .any(|(actor, of)| is_group(actor.node) && of.top() > clock.base(actor))
            }
            // Only live versions count: a dot that is only in the context was replaced by this
            // write, and no reader sees it.
            Self::Push(_, push, _) => push
                .versions
                .dots()
                .any(|dot| is_group(dot.actor.node) && !clock.contains(dot)),
        }
    }
}
