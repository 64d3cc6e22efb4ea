//! What a node does while there are members that it has not met since its start. `first_contact`
//! keeps track of them. Like a member that is met, one whose link was reset gets the requests that
//! wait for it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_replication::{Call, Effect, View};

use crate::coordinator::quorum::KeptWrite;
use crate::data::Data;
use crate::shard::Shard;

impl Data {
    /// Sets how long members that this process has not met yet are awaited: see
    /// `Params::detection_time`.
    pub fn awaiting_members(self, silence_max: Duration) -> Self {
        self.unmet.await_for(silence_max);
        let view = self.local_member.lock().view(&self.inbox.primaries());
        self.view.store(Arc::new(self.unmet.add_to(view)));
        self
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

    /// A message has come from a node while some members have not been met.
    pub(crate) fn heard(&self, call: &mut Call<'_>, from: NodeId) {
        self.unmet.heard(from);
        self.meet(call);
    }

    /// Sends the waiting requests to members that were just met. Earlier pushes may have reached
    /// them before they could confirm them.
    pub(super) fn meet(&self, call: &mut Call<'_>) {
        let met = self.unmet.take_met(&self.view().reachable);
        if met.is_empty() {
            return;
        }
        self.refresh(call);
        for peer in met {
            self.send_again(call, peer);
        }
    }

    fn send_again(&self, call: &mut Call<'_>, peer: NodeId) {
        let view = self.view();
        for shard in self.shards.all() {
            shard.lock().send_again(call, &view, peer);
        }
    }

    /// Members that have been silent for too long count as failed.
    pub(super) fn give_up_silent(&self, call: &mut Call<'_>) {
        if self.unmet.give_up_silent(call.now().mono) {
            self.refresh(call);
        }
    }
}

impl Shard {
    /// Sends a member the requests that wait for its answer. It confirms a write that it has
    /// already, and its answers count once.
    fn send_again(&self, call: &mut Call<'_>, view: &View, peer: NodeId) {
        for (id, writing) in self.writes.unanswered_by(peer) {
            let group = writing.group(view);
            let is_for_peer = |kept: &&KeptWrite| match kept {
                KeptWrite::Push(..) => {
                    group.replicas.contains(&peer) || group.guest_primary == Some(peer)
                }
                KeptWrite::Range(..) => group.owners.contains(&peer),
            };
            if let Some(kept) = writing.kept.as_ref().filter(is_for_peer) {
                call.send(peer, kept.message(id));
            }
        }
        for (_, gathering) in self.reads.unanswered_by(peer) {
            if view
                .group(gathering.partition)
                .at(gathering.level)
                .owners
                .contains(&peer)
            {
                call.send(peer, gathering.asked.clone());
            }
        }
    }
}
