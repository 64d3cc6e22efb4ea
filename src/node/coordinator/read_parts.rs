//! What a copy adds to a read of several replicas: at once, or after the entries of the log that it
//! [has not applied](super::unapplied).

use std::sync::Arc;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, DecisionBatch, PeerMessage, Reply, RequestError};
use netdb_store::{InjectedFault, Partition, StoreError};

use super::quorum::read_reply;
use super::unapplied::ReadPart;
use crate::shard::Shard;
use crate::shards::Shards;

impl Shard {
    /// Answers a peer that reads a key from this node.
    pub(crate) fn answer_read(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        id: PartitionId,
        read: (u64, ActorId),
        key: &[u8],
    ) {
        let Some(copy) = self.partitions.get(&id) else {
            return;
        };
        let part = match copy.object(key) {
            Ok(row) => ReadPart::Peer(from, read, row),
            // A row that cannot be read is no answer: the peer counts the answers.
            Err(StoreError::Rebuilding(_)) => return,
            Err(error) => return call.storage_failed(id, &error),
        };
        match self.unapplied.of_row(copy, key) {
            Some(awaited) => self.unapplied.hold(awaited, part),
            None => self.give_part(call, id, part),
        }
    }

    /// Stops waiting for the entries whose time is over.
    pub(crate) fn expire_unapplied(&mut self, call: &mut Call<'_>) {
        self.unapplied.expire(call.now().mono);
        self.give_free_parts(call);
    }

    fn give_free_parts(&mut self, call: &mut Call<'_>) {
        for (awaited, mut part) in self.unapplied.take_free() {
            let id = awaited.partition();
            if let ReadPart::Own(_, row) | ReadPart::Peer(_, _, row) = &mut part
                && let Some(copy) = self.partitions.get(&id)
            {
                *row = awaited.added_to(std::mem::take(row), copy);
            }
            self.give_part(call, id, part);
        }
    }

    fn give_part(&mut self, call: &mut Call<'_>, partition: PartitionId, part: ReadPart) {
        let now = call.now();
        match part {
            ReadPart::Own(id, row) => {
                if let Some(gathering) = self.reads.payload_mut(id) {
                    gathering.merged = gathering.merged.merge(&row);
                    gathering.local = row;
                }
                let ended = self.reads.confirm(now.mono, id);
                call.extend(ended.map(|ended| read_reply(now, ended)));
            }
            ReadPart::Peer(peer, (id, to), object) => {
                let known = PeerMessage::Known {
                    partition,
                    id,
                    to,
                    object,
                };
                call.send(peer, known);
            }
            ReadPart::Clock(client) => {
                let reply = match self.partition(partition) {
                    Some(copy) => Reply::Progress(copy.clock().clone()),
                    None => Reply::Failed(RequestError::Rebuilding(partition.0)),
                };
                call.push(client.reply(reply));
            }
        }
    }
}

impl Shards {
    /// This node has stored an entry that writes to these partitions, and cannot apply it yet.
    pub(crate) fn expect_entry(
        &self,
        call: &Call<'_>,
        partitions: impl IntoIterator<Item = PartitionId>,
        batch: &Arc<DecisionBatch>,
    ) {
        let waits = |copy: &Partition| !copy.breaks(InjectedFault::ReadBeforeApplying);
        for id in partitions {
            if let Some(mut shard) = self.known(id).map(|shard| shard.lock())
                && shard.partition(id).is_some_and(waits)
            {
                shard.unapplied.add(call.now().mono, id, batch);
            }
        }
    }

    /// Such an entry was applied or discarded.
    pub(crate) fn settle_entry(
        &self,
        call: &mut Call<'_>,
        partitions: impl IntoIterator<Item = PartitionId>,
        batch: &Arc<DecisionBatch>,
    ) {
        for shard in partitions.into_iter().filter_map(|id| self.known(id)) {
            let mut shard = shard.lock();
            shard.unapplied.remove(batch);
            shard.give_free_parts(call);
        }
    }

    /// Whether this node has stored decisions for a partition that it has not applied. It then
    /// [tells the clock](crate::Data::ask_owner) of its copy only after them.
    pub fn has_unapplied(&self, id: PartitionId) -> bool {
        let shard = self.known(id);
        shard.is_some_and(|shard| shard.lock().unapplied.of_partition(id).is_some())
    }
}
