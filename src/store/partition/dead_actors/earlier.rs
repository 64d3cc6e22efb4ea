//! Takes over the counter sums of earlier incarnations, so that a counter does not grow with every
//! start of a node (PROTOCOL R27; docs/design/restarts.md).
//!
//! An addition replaces the sums of its own node: that of this incarnation, and those of earlier
//! ones once they can no longer change. Before that, an earlier incarnation may have added
//! something, or taken over a sum, that is missing here, because the disk lost it or is an older
//! copy. If that arrived later, the sum taken over here would count twice. So every incarnation
//! checks once that one of these is true:
//!
//! - All holders of a copy are reachable (`promises::is_complete`), and every earlier incarnation
//!   of the node that their clocks contain is closed here. The writes of a closed actor are final
//!   on all replicas, so no other form of such a sum can arrive.
//! - The cluster has no other member and never had one: no other node can know more.
//!
//! Earlier incarnations are only closed if a counter has such sums, because closing costs messages.
//!
//! Two cases cannot be detected: a data directory from before the cluster had a second member, with
//! no other member reachable; and a newer backup restored over such an old copy.

use netdb_core::clock::ActorId;
use netdb_core::object::Versions;

use crate::injected_fault::InjectedFault;
use crate::partition::peers::KnownPeers;
use crate::partition::rows::Rows;
use netdb_core::clock::NodeId;
use std::collections::BTreeSet;

/// What is known of the counter sums that earlier incarnations of this replica have left.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Earlier {
    /// The cluster has no other member.
    pub(crate) is_single: bool,
    /// Whether some counter has sums of earlier incarnations.
    pub(crate) has_sums: bool,
    /// All earlier incarnations are closed everywhere, unknown ones included.
    pub(crate) is_over: bool,
}

impl Earlier {
    /// Whether an addition to `rows` replaces the sum of `actor`, which is not their present actor.
    pub(crate) fn takes_over(&self, rows: &Rows, actor: ActorId, is_only_copy: bool) -> bool {
        let is_final = self.is_over && rows.clock().is_closed(actor);
        if rows.breaks(InjectedFault::TakeOverSumsOfOthers) {
            return is_final;
        }
        rows.is_earlier(actor)
            && (is_final || is_only_copy || rows.breaks(InjectedFault::TakeOverSumsTooEarly))
    }

    /// Notes whether an addition has left sums of earlier incarnations.
    pub(crate) fn note_sums_left(&mut self, rows: &Rows, kept: &Versions) {
        self.has_sums |= kept.dots().any(|dot| rows.is_earlier(dot.actor));
    }

    /// Checks whether all earlier incarnations of this replica are closed everywhere. Call it only
    /// while all holders of a copy are reachable.
    pub(super) fn look_back(
        &mut self,
        rows: &Rows,
        replicas: &BTreeSet<NodeId>,
        peers: &KnownPeers,
    ) {
        if self.is_over || !self.has_sums {
            return;
        }
        self.is_over = replicas.iter().all(|peer| {
            let Some(clock) = peers.clock(*peer) else {
                return false;
            };
            let mut unlike = clock.entries_unlike(rows.clock());
            unlike.all(|(actor, _)| !rows.is_earlier(actor) || rows.clock().is_closed(actor))
        });
    }
}
