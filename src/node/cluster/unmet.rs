//! What a node does while there are members that it has not met since its start. `first_contact`
//! keeps track of them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;

use crate::Data;
use crate::coordinator::quorum::KeptPush;
use crate::effect::{Call, Effect};
use crate::replication::PeerMessage;
use crate::shard::Shard;
use crate::view::View;

impl Data {
    /// Sets how long members that this process has not met yet are awaited: see
    /// `Params::detection_time`.
    pub fn awaiting_members(self, silence_max: Duration) -> Self {
        self.contact.lock().silence_max = silence_max;
        let view = self.local_member.lock().view(None);
        self.view.store(Arc::new(self.awaiting(view)));
        self
    }

    /// Sets the nodes that membership reports as failed or stopped: no request waits for them.
    pub fn gone(&self, now: Now, gone: BTreeSet<NodeId>, effects: &mut Vec<Effect>) {
        self.contact.lock().gone = gone;
        if self.awaits.load(Ordering::Relaxed) {
            self.refresh(&mut Call { now, effects });
        }
    }

    /// Whether members may be alive, and this process has met none since its start.
    pub fn has_met_nobody(&self) -> bool {
        self.awaits.load(Ordering::Relaxed) && self.contact.lock().has_met_nobody()
    }

    /// Adds the awaited members to a view.
    pub(super) fn awaiting(&self, view: View) -> View {
        let mut contact = self.contact.lock();
        contact.members_are(&view.members);
        (self.awaits).store(!contact.unmet.is_empty(), Ordering::Relaxed);
        view.awaiting(contact.awaited())
    }

    /// A message has come from a node while some members have not been met.
    pub(crate) fn heard(&self, call: &mut Call<'_>, from: NodeId) {
        self.contact.lock().heard(from);
        self.meet(call);
    }

    /// Sends the waiting requests to members that were just met. Earlier pushes may have reached
    /// them before they could confirm them.
    pub(super) fn meet(&self, call: &mut Call<'_>) {
        let met = (self.contact.lock()).take_met(&self.view().reachable);
        if met.is_empty() {
            return;
        }
        self.refresh(call);
        let view = self.view();
        for peer in met {
            for shard in &self.shards {
                shard.lock().met(call, &view, peer);
            }
        }
    }

    /// Members that have been silent for too long count as failed.
    pub(super) fn give_up_silent(&self, call: &mut Call<'_>) {
        if !self.awaits.load(Ordering::Relaxed) {
            return;
        }
        let silent = self.contact.lock().take_silent(call.now.mono);
        if !silent.is_empty() {
            self.refresh(call);
        }
    }
}

impl Shard {
    /// A member was met: sends it the requests that wait for its answer. It may have some already.
    fn met(&self, call: &mut Call<'_>, view: &View, peer: NodeId) {
        for (id, writing) in self.writes.unanswered_by(peer) {
            let Some(KeptPush { push, durability }) = writing.kept.clone() else {
                continue;
            };
            if view.group(writing.partition).replicas.contains(&peer) {
                let message = PeerMessage::Push {
                    id,
                    push,
                    durability,
                };
                call.send(peer, message);
            }
        }
        for (_, gathering) in self.reads.unanswered_by(peer) {
            if view.group(gathering.partition).owners.contains(&peer) {
                call.send(peer, gathering.asked.clone());
            }
        }
    }
}
