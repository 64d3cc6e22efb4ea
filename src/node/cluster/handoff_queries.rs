//! Questions to successors about copies to give up, and their answers. `handoff` acts on them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;

/// How long to wait for an answer before the question is repeated.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// The last question about one copy.
#[derive(Debug, Default)]
pub(super) struct OpenQuery {
    pub(super) id: u64,
    /// The clock of the copy.
    clock: Clock,
    at: Option<Instant>,
    pub(super) confirmed: BTreeSet<NodeId>,
    /// Whether all successors had the copy at some time since the roster changed.
    pub(super) is_met: bool,
}

/// The questions about copies that are to be given up.
#[derive(Debug)]
pub(crate) struct HandoffQueries {
    /// Emptied when the roster changes: the answers no longer count.
    pub(super) asked: BTreeMap<PartitionId, OpenQuery>,
    next_id: u64,
    /// The partition with which the next round begins.
    pub(super) cursor: PartitionId,
}

impl HandoffQueries {
    pub(crate) fn new(first_id: u64) -> Self {
        Self {
            asked: BTreeMap::new(),
            next_id: first_id,
            cursor: PartitionId(0),
        }
    }

    /// Forgets all answers, because they no longer count.
    pub(super) fn forget(&mut self) {
        self.asked.clear();
    }

    /// Asks about a copy, if it is time. Returns the question's id and the silent successors.
    pub(super) fn ask(
        &mut self,
        now: Instant,
        id: PartitionId,
        clock: &Clock,
        successors: &BTreeSet<NodeId>,
    ) -> Option<(u64, Vec<NodeId>)> {
        let asked = self.asked.entry(id).or_default();
        if asked.at.is_some_and(|at| now.since(at) < ASK_AGAIN_AFTER) {
            return None;
        }
        if asked.at.is_none() || asked.clock != *clock {
            asked.id = self.next_id;
            self.next_id = self.next_id.wrapping_add(1);
            asked.clock = clock.clone();
            asked.confirmed.clear();
        }
        asked.at = Some(now);
        let silent = successors.difference(&asked.confirmed).copied().collect();
        Some((asked.id, silent))
    }

    /// Whether all `successors` have confirmed a copy with this clock.
    pub(super) fn is_held(
        &self,
        id: PartitionId,
        clock: &Clock,
        successors: &BTreeSet<NodeId>,
    ) -> bool {
        let asked = self.asked.get(&id);
        !successors.is_empty()
            && asked.is_some_and(|a| a.clock == *clock && successors.is_subset(&a.confirmed))
    }
}
