//! Rows from a peer that may contain a part of a decision, before the log has brought all of it.

use netdb_core::clock::{Dot, NodeId};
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

    /// The last dot of each run of writes that the rows bring. A push brings only its live versions: a dot
    /// that is only in its context was replaced by that push, and no reader sees it.
    pub fn last_dots(&self) -> Vec<Dot> {
        match self {
            Self::Delta(delta) => {
                let runs = delta.covers.iter().flat_map(|cover| cover.dots.runs());
                runs.map(|(actor, _, n)| Dot { actor, n }).collect()
            }
            Self::FullEnd(end) => {
                let entries = end.clock.entries();
                entries
                    .map(|(actor, of)| Dot { actor, n: of.top() })
                    .collect()
            }
            Self::Push(_, push, _) => push.versions.dots().collect(),
        }
    }

    /// Whether the rows contain writes of a Raft group that `copy` lacks. `is_group` says whether
    /// an actor's node is the name of such a group.
    pub fn bring_writes_of(&self, is_group: impl Fn(NodeId) -> bool, copy: &Partition) -> bool {
        let lacks = |dot: Dot| match self {
            Self::Delta(_) => dot.n > copy.clock().base(dot.actor),
            // An incomplete copy serves no reads, and the log may be waiting for this full sync.
            Self::FullEnd(_) => copy.rows().is_whole() && dot.n > copy.clock().base(dot.actor),
            Self::Push(..) => !copy.clock().contains(dot),
        };
        (self.last_dots().into_iter()).any(|dot| is_group(dot.actor.node) && lacks(dot))
    }
}
