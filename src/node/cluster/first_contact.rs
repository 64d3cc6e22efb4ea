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
//! which carries confirmations. Like a member that is met, one whose link was reset gets the
//! requests that wait for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_replication::{Call, Effect, View};

use super::Cluster;

/// A member that has not been met.
#[derive(Debug, Default)]
struct Unmet {
    /// Since when this node has waited for the member; set when the time is next checked.
    since: Option<Instant>,
    /// Whether a message has come from the member.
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
    fn heard(&mut self, from: NodeId) {
        if let Some(unmet) = self.unmet.get_mut(&from) {
            unmet.is_heard = true;
        }
    }

    /// Takes the members that have been heard and can be reached now.
    fn take_met(&mut self, reachable: &BTreeSet<NodeId>) -> Vec<NodeId> {
        self.settle(|id, unmet| unmet.is_heard && reachable.contains(id))
    }

    /// Takes the members that have been silent for too long.
    fn take_silent(&mut self, now: Instant) -> Vec<NodeId> {
        let silence_max = self.silence_max;
        self.settle(|_, unmet| now.since(*unmet.since.get_or_insert(now)) >= silence_max)
    }

    fn settle(&mut self, is_it: impl FnMut(&NodeId, &mut Unmet) -> bool) -> Vec<NodeId> {
        let settled = Vec::from_iter(self.unmet.extract_if(.., is_it).map(|(id, _)| id));
        self.settled.extend(&settled);
        settled
    }

    /// Whether members may be alive, and this process has met none of them yet.
    fn has_met_nobody(&self) -> bool {
        self.settled.is_empty() && !self.awaited().is_empty()
    }

    /// Members that may be alive and have not been met.
    fn awaited(&self) -> BTreeSet<NodeId> {
        self.unmet
            .keys()
            .copied()
            .filter(|id| !self.gone.contains(id))
            .collect()
    }
}

impl Cluster {
    /// The view of this node as a member, with the members that it awaits.
    pub(super) fn compute_view(&self) -> View {
        let view = self.local_member.lock().view(&self.inbox.primaries());
        let mut contact = self.first_contact.lock();
        contact.members_are(&view.members);
        self.has_unmet.store(!contact.unmet.is_empty(), Relaxed);
        view.awaiting(contact.awaited())
    }

    /// Sets how long members that this process has not met yet are awaited.
    pub fn await_members(&self, silence_max: Duration) {
        self.first_contact.lock().silence_max = silence_max;
        self.copies.begin_with(self.compute_view());
    }

    /// Sets the nodes that membership reports as failed or stopped: no request waits for them.
    pub fn gone(&self, now: Now, gone: BTreeSet<NodeId>, effects: &mut Vec<Effect>) {
        self.first_contact.lock().gone = gone;
        if self.has_unmet.load(Relaxed) {
            self.refresh(&mut Call::new(now, effects));
        }
    }

    /// A stream to or from a reachable `peer` is new. The one before may have lost requests or
    /// their answers, so those that still wait for the peer are sent again.
    pub(crate) fn relinked(&self, now: Now, peer: NodeId, effects: &mut Vec<Effect>) {
        self.send_again(&mut Call::new(now, effects), peer);
        for mut shard in self.copies.each_shard() {
            shard.forwards.relinked(now.mono, peer);
        }
    }

    /// Whether members may be alive, and this process has met none since its start.
    pub fn has_met_nobody(&self) -> bool {
        self.has_unmet.load(Relaxed) && self.first_contact.lock().has_met_nobody()
    }

    /// A message has come from a node, which this process may not have met yet.
    pub(crate) fn heard(&self, call: &mut Call<'_>, from: NodeId) {
        if self.has_unmet.load(Relaxed) {
            self.first_contact.lock().heard(from);
            self.meet(call);
        }
    }

    /// Sends the waiting requests to members that were just met. Earlier pushes may have reached
    /// them before they could confirm them.
    pub(crate) fn meet(&self, call: &mut Call<'_>) {
        let view = self.copies.view();
        let met = self.first_contact.lock().take_met(&view.reachable);
        if met.is_empty() {
            return;
        }
        self.refresh(call);
        for peer in met {
            self.send_again(call, peer);
        }
    }

    fn send_again(&self, call: &mut Call<'_>, peer: NodeId) {
        let view = self.copies.view();
        for shard in self.copies.shards() {
            shard.lock().quorums.send_again(call, &view, peer);
        }
    }

    /// Members that have been silent for too long count as failed.
    pub(crate) fn give_up_silent(&self, call: &mut Call<'_>) {
        let now = call.now().mono;
        if self.has_unmet.load(Relaxed) && !self.first_contact.lock().take_silent(now).is_empty() {
            self.refresh(call);
        }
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
