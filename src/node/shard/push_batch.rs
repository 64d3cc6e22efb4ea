//! The pushes of a peer, on their way into a copy.

use std::sync::Arc;

use netdb_core::clock::{Clock, Dot, DotSet, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::{Durability, PeerMessage, Review};
use netdb_store::exchange::Push;

/// A peer's push, with the id that its confirmation must echo.
pub(crate) struct ReceivedPush {
    pub(crate) id: u64,
    pub(crate) push: Arc<Push>,
    pub(crate) review: Review,
    /// Writes that the writer had seen, and that the context of the push cannot name.
    pub(crate) above_gaps: Option<Arc<DotSet>>,
}

impl ReceivedPush {
    /// Adds the pushes of a message to a list.
    pub(crate) fn add(message: PeerMessage, list: &mut Vec<Self>) {
        match message {
            PeerMessage::Push {
                id, push, review, ..
            } => list.push(Self {
                id,
                push,
                review,
                above_gaps: None,
            }),
            PeerMessage::AboveGaps(tops) if let Some(last) = list.last_mut() => {
                last.above_gaps = Some(tops)
            }
            PeerMessage::Bundle(parts) => parts.into_iter().for_each(|part| Self::add(part, list)),
            _ => {}
        }
    }

    /// Whether a copy with this clock has the writes of other actors that the writer had seen. Only the
    /// writes of the nodes for which `is_awaited` is true count.
    pub(crate) fn has_predecessors_in(
        &self,
        clock: &Clock,
        is_awaited: impl Fn(NodeId) -> bool,
    ) -> bool {
        let mut others =
            (self.push.context.iter()).filter(|(actor, _)| *actor != self.push.dot.actor);
        // The writer's clock may have gaps, whose writes may be lost for ever. Beyond a gap, the copy
        // therefore needs only the last write that the writer has named.
        let mut tops = self.above_gaps.iter().flat_map(|tops| tops.runs());
        others.all(|(actor, n)| clock.base(actor) >= n || !is_awaited(actor.node))
            && tops.all(|(actor, _, n)| clock.contains(Dot { actor, n }) || !is_awaited(actor.node))
    }
}

/// Consecutive pushes of one peer to one partition.
pub(crate) struct PushBatch {
    pub(crate) from: NodeId,
    pub(crate) partition: PartitionId,
    pub(crate) durability: Durability,
    pub(crate) pushes: Vec<ReceivedPush>,
}
