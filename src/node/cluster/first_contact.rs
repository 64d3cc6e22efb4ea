//! Members of which this process does not know yet whether they are alive.
//!
//! A node that starts with the data of a cluster knows the members from its disk, before it has
//! heard from any of them. Until it has met a member, that member is *awaited*: requests count it
//! among the replicas for which they wait. Otherwise this node alone would acknowledge the first
//! writes after a start, and they would be lost with its disk. A quorum read would return only what
//! this node knew before it stopped. A member that stays silent for as long as failure detection
//! takes counts as failed, and no request waits for it any more.
//!
//! A member is met when both streams work: this node's, which carries pushes, and the member's,
//! which carries confirmations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_replication::{Ordered, Rank, View};

/// A member that has not been met.
#[derive(Debug, Default)]
pub(crate) struct Unmet {
    /// Since when this node waits for it; set when the time is next checked.
    since: Option<Instant>,
    /// Whether a message has come from it.
    is_heard: bool,
}

/// The members that this process has not met, and those for which that no longer matters.
#[derive(Debug, Default)]
pub(crate) struct FirstContact {
    /// How long a member may stay silent. Zero: no member is awaited.
    silence_max: Duration,
    unmet: BTreeMap<NodeId, Unmet>,
    /// Members that were met, or were silent for too long. From then on, only their reachability
    /// counts.
    settled: BTreeSet<NodeId>,
    /// Nodes that membership reports as failed or stopped.
    gone: BTreeSet<NodeId>,
}

impl FirstContact {
    /// Sets the other members.
    fn members_are(&mut self, members: &BTreeSet<NodeId>) {
        self.unmet.retain(|id, _| members.contains(id));
        self.settled.retain(|id| members.contains(id));
        if self.silence_max.is_zero() {
            return;
        }
        for id in members.difference(&self.settled) {
            self.unmet.entry(*id).or_default();
        }
    }

    /// A message has come from a node.
    pub(crate) fn heard(&mut self, from: NodeId) {
        if let Some(unmet) = self.unmet.get_mut(&from) {
            unmet.is_heard = true;
        }
    }

    /// Takes the members that have been heard and can be reached now.
    pub(crate) fn take_met(&mut self, reachable: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let is_met = |id: &NodeId, unmet: &mut Unmet| unmet.is_heard && reachable.contains(id);
        self.settle(is_met)
    }

    /// Takes the members that have been silent for too long.
    fn take_silent(&mut self, now: Instant) -> Vec<NodeId> {
        let silence_max = self.silence_max;
        let is_over = |_: &NodeId, unmet: &mut Unmet| {
            now.since(*unmet.since.get_or_insert(now)) >= silence_max
        };
        self.settle(is_over)
    }

    fn settle(&mut self, is_it: impl FnMut(&NodeId, &mut Unmet) -> bool) -> Vec<NodeId> {
        let settled = self.unmet.extract_if(.., is_it).map(|(id, _)| id);
        let settled: Vec<NodeId> = settled.collect();
        self.settled.extend(&settled);
        settled
    }

    /// Whether members may be alive, and this process has met none of them yet.
    pub(crate) fn has_met_nobody(&self) -> bool {
        self.settled.is_empty() && !self.awaited().is_empty()
    }

    /// Members that may be alive and have not been met.
    pub(crate) fn awaited(&self) -> BTreeSet<NodeId> {
        let unmet = self.unmet.keys().copied();
        unmet.filter(|id| !self.gone.contains(id)).collect()
    }
}

/// The same for many threads. Once all members are met, messages take no lock here.
pub(crate) struct UnmetMembers {
    contact: Ordered<FirstContact>,
    any: AtomicBool,
}

impl UnmetMembers {
    pub(crate) fn new() -> Self {
        Self {
            contact: Ordered::new(Rank::Node, FirstContact::default()),
            any: AtomicBool::new(false),
        }
    }

    pub(crate) fn any(&self) -> bool {
        self.any.load(Ordering::Relaxed)
    }

    pub(crate) fn are_all(&self) -> bool {
        self.any() && self.contact.lock().has_met_nobody()
    }

    pub(crate) fn await_for(&self, silence_max: Duration) {
        self.contact.lock().silence_max = silence_max;
    }

    pub(crate) fn set_gone(&self, gone: BTreeSet<NodeId>) {
        self.contact.lock().gone = gone;
    }

    pub(crate) fn heard(&self, from: NodeId) {
        self.contact.lock().heard(from);
    }

    pub(crate) fn take_met(&self, reachable: &BTreeSet<NodeId>) -> Vec<NodeId> {
        self.contact.lock().take_met(reachable)
    }

    /// Returns whether a member has been silent for too long.
    pub(crate) fn give_up_silent(&self, now: Instant) -> bool {
        self.any() && !self.contact.lock().take_silent(now).is_empty()
    }

    /// Adds the awaited members to a view.
    pub(crate) fn add_to(&self, view: View) -> View {
        let mut contact = self.contact.lock();
        contact.members_are(&view.members);
        self.any.store(!contact.unmet.is_empty(), Ordering::Relaxed);
        view.awaiting(contact.awaited())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENCE_MAX: Duration = Duration::from_secs(5);

    fn at(secs: u64) -> Instant {
        Instant::from_elapsed(Duration::from_secs(secs))
    }

    fn ids<const N: usize>(ids: [u64; N]) -> BTreeSet<NodeId> {
        ids.map(NodeId).into()
    }

    fn awaiting<const N: usize>(members: [u64; N]) -> FirstContact {
        let mut contact = FirstContact {
            silence_max: SILENCE_MAX,
            ..FirstContact::default()
        };
        contact.members_are(&ids(members));
        contact
    }

    #[test]
    fn a_member_is_awaited_until_both_streams_work() {
        let mut contact = awaiting([2, 3]);
        assert_eq!(contact.awaited(), ids([2, 3]));
        assert!(contact.take_met(&ids([2])).is_empty(), "not heard");
        contact.heard(NodeId(3));
        assert!(contact.take_met(&ids([2])).is_empty(), "not reachable");
        contact.heard(NodeId(2));
        assert!(contact.has_met_nobody());
        assert_eq!(contact.take_met(&ids([2])), [NodeId(2)]);
        assert!(!contact.has_met_nobody());
        contact.members_are(&ids([2, 3]));
        assert_eq!(contact.awaited(), ids([3]), "once is enough");
    }

    #[test]
    fn one_that_is_silent_for_too_long_counts_as_failed() {
        let mut contact = awaiting([2]);
        assert!(contact.take_silent(at(1)).is_empty());
        contact.members_are(&ids([2, 3]));
        assert!(contact.take_silent(at(5)).is_empty());
        assert_eq!(contact.take_silent(at(6)), [NodeId(2)]);
        assert_eq!(contact.awaited(), ids([3]), "it joined later");
        assert_eq!(contact.take_silent(at(10)), [NodeId(3)]);
        contact.members_are(&ids([3]));
        contact.members_are(&ids([2, 3]));
        assert_eq!(contact.awaited(), ids([2]), "a new stay");
    }

    #[test]
    fn one_that_others_report_gone_is_not_awaited_until_it_is_back() {
        let mut contact = awaiting([2]);
        contact.gone = ids([2]);
        assert!(contact.awaited().is_empty() && !contact.has_met_nobody());
        contact.gone = ids([]);
        assert_eq!(contact.awaited(), ids([2]));
    }

    #[test]
    fn without_patience_nobody_is_awaited() {
        let mut contact = FirstContact::default();
        contact.members_are(&ids([2]));
        assert!(contact.awaited().is_empty());
    }
}
