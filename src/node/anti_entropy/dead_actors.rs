//! Closes dead actors (PROTOCOL 3.9): tells partitions when all replicas can be reached, and
//! exchanges messages about it with peers.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::{Acquire, Release};

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Durability, PeerMessage, View};
use netdb_store::Partition;
use netdb_store::exchange::Closing;

use super::AntiEntropy;

impl AntiEntropy {
    /// Takes the closing of dead actors one step further in every partition. Promises exist only
    /// after a crash. They are sent only after [the next fsync](Self::confirm_promises), and no
    /// further step is taken until then. Returns the actors that have left gaps. Former members may
    /// live on as another cluster, in which an actor is alive that only a context names here.
    pub(crate) fn close_dead_actors(
        &self,
        call: &mut Call<'_>,
        view: &View,
        settled: bool,
        has_former_members: bool,
    ) -> Vec<(PartitionId, BTreeSet<ActorId>)> {
        if self.promises_await.load(Acquire) != 0 {
            return Vec::new();
        }
        // Nodes that look for their seeds may find a cluster in which the actors of their clients'
        // contexts are alive.
        let settled = settled && !view.is_provisional;
        let (mut has_promises, mut gaps) = (false, Vec::new());
        for shard in self.copies.shards() {
            for (id, partition) in &mut shard.lock().partitions {
                let (group, others) = (view.group(*id), view.bystanders(*id));
                let packed = partition.pack();
                match packed.and(partition.tend(&group.replicas, &others, settled)) {
                    Ok(promises) => has_promises |= promises,
                    Err(error) => call.storage_failed(*id, &error),
                }
                let mut actors = partition.dead_actors().actors_to_close();
                actors.retain(|actor| !has_former_members || partition.clock().top(*actor) > 0);
                gaps.extend((!actors.is_empty()).then_some((*id, actors)));
            }
        }
        if has_promises {
            let storage = self.copies.storage();
            self.promises_await.store(storage.next_fsync(), Release);
            storage.note_commit_at(Durability::Interval);
        }
        gaps
    }

    /// Makes the prepared promises if they are durable now. Only the end of an fsync may call this,
    /// so that no promise is prepared meanwhile.
    pub(crate) fn confirm_promises(&self) {
        let awaited = self.promises_await.load(Acquire);
        if awaited != 0 && self.copies.storage().is_kept(awaited) {
            for shard in self.copies.shards() {
                for partition in shard.lock().partitions.values_mut() {
                    partition.confirm();
                }
            }
            self.promises_await.store(0, Release);
        }
    }

    /// Handles a peer's message about dead actors, and replies if the peer asks for that.
    pub(crate) fn receive_closing(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        closing: Closing,
        mutual: bool,
    ) {
        let id = closing.partition;
        self.on_copy(id, |_, partition| {
            match partition.note_closing(from, closing) {
                Err(refusal) => call.refused(from, id, refusal),
                Ok(()) if mutual => call.send(
                    from,
                    PeerMessage::Closing {
                        closing: partition.dead_actors().closing_answer(),
                        mutual: false,
                    },
                ),
                Ok(()) => {}
            }
        });
    }
}

/// Tells a peer this node's state of closing dead actors; nearly always there is none.
pub(super) fn tell_closing(call: &mut Call<'_>, to: NodeId, copy: &Partition) {
    if let Some(closing) = copy.dead_actors().closing() {
        call.send(
            to,
            PeerMessage::Closing {
                closing,
                mutual: true,
            },
        );
    }
}
