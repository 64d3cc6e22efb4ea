//! Rows that a peer sends, and that may show a part of a decision before the log brings all of it.

use netdb_core::clock::NodeId;
use netdb_core::consistency::Durability;
use netdb_core::placement::PartitionId;
use netdb_store::Partition;
use netdb_store::exchange::{Delta, FullEnd, Push};

/// Rows from a peer that can wait for the log.
pub enum EarlyRows {
    /// The writes that this node lacked.
    Delta(Delta),
    /// The end of a full sync, with which its rows take effect.
    FullEnd(FullEnd),
    /// A plain write with its id. Its row has versions of other writers too.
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

    /// Whether they would bring a copy writes that it lacks, of a group whose name `is_group`.
    pub fn bring_writes_of(&self, is_group: impl Fn(NodeId) -> bool, copy: &Partition) -> bool {
        let clock = copy.clock();
        match self {
            Self::Delta(delta) => {
                let mut runs = delta.covers.iter().flat_map(|cover| cover.dots.runs());
                runs.any(|(actor, _, last)| is_group(actor.node) && last > clock.base(actor))
            }
            // An incomplete copy shows nothing, and the log may be waiting for it.
            Self::FullEnd(end) => {
                copy.is_whole()
                    && end
                        .clock
                        .entries()
                        .any(|(actor, of)| is_group(actor.node) && of.top() > clock.base(actor))
            }
            // What only its context names was replaced by the write, and is never seen.
            Self::Push(_, push, _) => push
                .versions
                .dots()
                .any(|dot| is_group(dot.actor.node) && !clock.contains(dot)),
        }
    }
}
