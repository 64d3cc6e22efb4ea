//! Closes dead actors (PROTOCOL 3.9): tells partitions when all replicas can be reached, and
//! exchanges messages about it with peers.

use std::collections::BTreeSet;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{Call, PeerMessage, View};
use netdb_store::exchange::Closing;

use crate::consensus::inbox::GroupInput;
use crate::data::Data;
use crate::shard::Shard;
use crate::shards::Shards;

impl Data {
    /// Takes the closing of dead actors one step further in every partition. Promises exist only
    /// after a crash. They are made durable before they are sent, all with one fsync.
    pub(crate) fn close_dead_actors(&self, call: &mut Call<'_>, view: &View, settled: bool) {
        // A node that has lost its disk may be alone only until it finds its seeds.
        let settled = settled && (view.is_single() || !view.members.is_empty());
        let (mut promising, mut gaps) = (Vec::new(), Vec::new());
        for shard in self.shards.all() {
            let mut has_promises = false;
            for (id, partition) in &mut shard.lock().partitions {
                let (group, others) = (view.group(*id), view.bystanders(*id));
                let packed = partition.pack();
                let tended = partition.tend(&group.replicas, &others, settled);
                match packed.and(tended) {
                    Ok(promises) => has_promises |= promises,
                    Err(error) => call.storage_failed(*id, &error),
                }
                let actors = partition.actors_to_close();
                gaps.extend((!actors.is_empty()).then_some((*id, actors)));
            }
            if has_promises {
                promising.push(shard);
            }
        }
        for (id, mut actors) in gaps {
            let member = self.local_member.lock();
            actors.retain(|actor| member.roster().record(actor.node).is_none());
            drop(member);
            // No node can call an actor of a group its own, so the primary is asked.
            if !actors.is_empty() && self.inbox.has_group() && id != SYSTEM {
                self.inbox.post(call, GroupInput::Gaps(id, actors));
            }
        }
        if !promising.is_empty() && self.storage.engine().fsync().is_ok() {
            for shard in promising {
                for partition in shard.lock().partitions.values_mut() {
                    partition.confirm();
                }
            }
        }
    }
}

impl Shard {
    /// Tells a peer this node's state of closing dead actors; nearly always there is none.
    pub(super) fn tell_closing(&self, call: &mut Call<'_>, to: NodeId, id: PartitionId) {
        if let Some(closing) = self.partitions.get(&id).and_then(|p| p.closing()) {
            let mutual = true;
            call.send(to, PeerMessage::Closing { closing, mutual });
        }
    }

    /// Handles a peer's message about dead actors, and replies if the peer asks for that.
    pub(crate) fn closing(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        closing: Closing,
        mutual: bool,
    ) {
        let id = closing.partition;
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        match partition.note_closing(from, closing) {
            Err(refusal) => call.refused(from, id, refusal),
            Ok(()) if mutual => call.send(
                from,
                PeerMessage::Closing {
                    closing: partition.closing_answer(),
                    mutual: false,
                },
            ),
            Ok(()) => {}
        }
    }
}

impl Shards {
    /// The log of decisions says that these actors are dead.
    pub(crate) fn note_retired(&self, id: PartitionId, actors: &BTreeSet<ActorId>) {
        if let Some(shard) = self.known(id)
            && let Some(copy) = shard.lock().partitions.get_mut(&id)
        {
            copy.note_retired(actors);
        }
    }
}
