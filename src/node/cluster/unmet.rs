//! What a node does while there are members that it has not met since its start. `first_contact`
//! keeps track of them. Like a member that is met, one whose link was reset gets the requests that
//! wait for it.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_replication::{Call, Effect};

use super::Cluster;

impl Cluster {
    /// Sets how long members that this process has not met yet are awaited.
    pub fn await_members(&self, silence_max: Duration) {
        self.unmet.await_for(silence_max);
        self.copies.begin_with(self.compute_view());
    }

    /// Sets the nodes that membership reports as failed or stopped: no request waits for them.
    pub fn gone(&self, now: Now, gone: BTreeSet<NodeId>, effects: &mut Vec<Effect>) {
        self.unmet.set_gone(gone);
        if self.unmet.any() {
            self.refresh(&mut Call::new(now, effects));
        }
    }

    /// A stream to or from a reachable `peer` is new. The one before may have lost requests or
    /// their answers, so those that still wait for the peer are sent again.
    pub fn relinked(&self, now: Now, peer: NodeId, effects: &mut Vec<Effect>) {
        self.send_again(&mut Call::new(now, effects), peer);
    }

    /// Whether members may be alive, and this process has met none since its start.
    pub fn has_met_nobody(&self) -> bool {
        self.unmet.are_all()
    }

    /// A message has come from a node, which this process may not have met yet.
    pub(crate) fn heard(&self, call: &mut Call<'_>, from: NodeId) {
        if self.unmet.any() {
            self.unmet.heard(from);
            self.meet(call);
        }
    }

    /// Sends the waiting requests to members that were just met. Earlier pushes may have reached
    /// them before they could confirm them.
    pub(crate) fn meet(&self, call: &mut Call<'_>) {
        let met = self.unmet.take_met(&self.copies.view().reachable);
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
        if self.unmet.give_up_silent(call.now().mono) {
            self.refresh(call);
        }
    }
}
