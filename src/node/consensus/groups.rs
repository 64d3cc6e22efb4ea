//! All groups of a node.

use std::sync::Arc;

use netdb_core::placement::PartitionId;
use netdb_replication::{GroupId, View};

use super::agenda::Agenda;
use super::inbox::Wish;
use super::presence::Presence;
use super::scope::GroupScope;
use super::state::Consensus;

/// The whole group, and those into which it was divided.
pub(crate) struct Groups {
    pub(super) presence: Presence,
    pub(super) whole: Consensus,
    pub(super) division: Option<Division>,
    /// The generation of this process.
    pub(super) generation: u64,
    /// The view of the last step; none if all groups are to look at the next.
    pub(super) view: Option<Arc<View>>,
    pub(super) agenda: Agenda,
    /// Requests that wait to be given to another group.
    pub(super) strays: Vec<Wish>,
}

/// The groups into which one group was divided.
pub(super) struct Division {
    pub(super) parent: GroupId,
    pub(super) phase: DivisionPhase,
    /// One for each partition. They stay when they are over, because each knows its records.
    pub(super) groups: Vec<Consensus>,
    /// About how many bytes their logs take.
    pub(super) log_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DivisionPhase {
    Open,
    Ending,
    Over,
}

impl Groups {
    pub(super) fn is_divided(&self) -> bool {
        (self.division.as_ref()).is_some_and(|of| of.phase != DivisionPhase::Over)
    }

    /// The groups that this node is in or looks for.
    pub(super) fn all(&self) -> impl Iterator<Item = (GroupScope, &Consensus)> {
        let division = self.division.as_ref().filter(|_| self.is_divided());
        let parts = (0..).zip(division.into_iter().flat_map(|of| &of.groups));
        let parts = parts.map(|(id, group)| (GroupScope::Part(PartitionId(id)), group));
        [(GroupScope::Whole, &self.whole)].into_iter().chain(parts)
    }

    pub(super) fn get(&mut self, scope: GroupScope) -> Option<&mut Consensus> {
        match scope {
            GroupScope::Whole => Some(&mut self.whole),
            GroupScope::Part(id) => self.division.as_mut()?.groups.get_mut(usize::from(id.0)),
        }
    }

    pub(super) fn scopes(&self) -> Vec<GroupScope> {
        self.all().map(|(scope, _)| scope).collect()
    }
}
