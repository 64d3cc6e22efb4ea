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
struct OpenQuery {
    id: u64,
    /// The clock of the copy.
    clock: Clock,
    at: Option<Instant>,
    confirmed: BTreeSet<NodeId>,
    is_met: bool,
}

/// The questions about copies that are to be given up.
#[derive(Debug)]
pub(crate) struct HandoffQueries {
    /// Emptied when the roster changes: the answers no longer count.
    asked: BTreeMap<PartitionId, OpenQuery>,
    next_id: u64,
    cursor: PartitionId,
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
    pub(crate) fn forget(&mut self) {
        self.asked.clear();
    }

    /// Forgets the answers about one copy, which do not apply to a later one.
    pub(crate) fn forget_copy(&mut self, id: PartitionId) {
        self.asked.remove(&id);
    }

    /// The partition with which the next round begins.
    pub(crate) fn cursor(&self) -> PartitionId {
        self.cursor
    }

    pub(crate) fn end_round_at(&mut self, id: PartitionId) {
        self.cursor = PartitionId(id.0.saturating_add(1));
    }

    /// Notes the answer of `from` to a question. Returns whether all `successors` have given theirs.
    pub(crate) fn confirm(
        &mut self,
        id: PartitionId,
        question: u64,
        from: NodeId,
        successors: &BTreeSet<NodeId>,
    ) -> bool {
        let Some(asked) = self.asked.get_mut(&id).filter(|asked| asked.id == question) else {
            return false;
        };
        asked.confirmed.insert(from);
        let is_met = successors.is_subset(&asked.confirmed);
        asked.is_met |= is_met;
        is_met
    }

    /// Whether all successors had the copy at some time since the roster changed.
    pub(crate) fn was_held(&self, id: PartitionId) -> bool {
        self.asked.get(&id).is_some_and(|asked| asked.is_met)
    }

    pub(crate) fn has_confirmed(&self, id: PartitionId, successor: NodeId) -> bool {
        self.asked
            .get(&id)
            .is_some_and(|asked| asked.confirmed.contains(&successor))
    }

    /// Asks about a copy, if it is time. Returns the question's id and the silent successors.
    pub(crate) fn ask(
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
    pub(crate) fn is_held(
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
