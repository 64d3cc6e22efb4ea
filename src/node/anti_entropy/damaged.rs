//! Marks damaged partitions as complete again, and reports writes that this node's disk lost.

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Note};
use netdb_store::Partition;

use crate::data::Data;
use crate::shard::Shard;
use crate::shards::Shards;

impl Shard {
    /// This node now has everything that `peer`, whose copy is complete, has of a partition.
    pub(crate) fn compared_to_the_end(
        &mut self,
        call: &mut Call<'_>,
        peer: NodeId,
        id: PartitionId,
    ) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        match partition.rebuilt() {
            Ok(true) => {
                self.exhausted.remove(&id);
                call.note(Note::Rebuilt {
                    peer,
                    partition: id,
                });
            }
            Ok(false) => {}
            Err(error) => call.storage_failed(id, &error),
        }
    }

    /// Gives up a full sync from `peer`, which does not send one.
    pub(crate) fn give_up_full(&mut self, peer: NodeId, id: PartitionId) {
        self.abandon(|at, fetch| at == id && fetch.peer == peer);
    }
}

impl Data {
    /// `from` has neither newer data than this node's copy of a partition nor a complete copy. When
    /// all members have said so, nobody has more: the first owner marks its copy as complete. If
    /// there is no owner, because the owners removed each other and joined again, the first future
    /// owner does it once its view is stable. If a damaged copy was set aside, it may hold more
    /// data, so an operator must decide.
    pub(crate) fn note_exhausted_peer(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (id, asker): (PartitionId, ActorId),
    ) {
        let view = self.view();
        let first = match view.placement.current(id).first() {
            None if self.schedule.lock().is_settled(call.now().mono) => {
                view.placement.target(id).first()
            }
            first => first,
        };
        let is_first = first == Some(&self.me);
        let Some(mut shard) = self.shards.of_opening(id, asker) else {
            return;
        };
        let shard = &mut *shard;
        let Some(partition) = shard.partitions.get_mut(&id) else {
            return;
        };
        let exhausted = shard.exhausted.entry(id).or_default();
        if exhausted.hash != partition.hash() {
            exhausted.members.clear();
            exhausted.hash = partition.hash();
        }
        exhausted.members.insert(from);
        let is_over =
            is_first && shard.has_lost_nothing && view.members.is_subset(&exhausted.members);
        if is_over {
            settle(call, partition);
        }
    }

    /// Reports writes of this node that its disk has lost.
    pub(crate) fn tell_of_losses(&self, call: &mut Call<'_>) {
        let mut losses = self.losses.lock();
        for shard in self.shards.all() {
            losses.join(std::mem::take(&mut shard.lock().losses));
        }
        for (peer, loss) in losses.take_settled() {
            call.note(Note::OwnWritesLost {
                peer,
                partitions: loss.partitions.len() as u64,
                writes: loss.writes,
            });
        }
    }
}

/// Marks an incomplete copy as complete, because no member has more.
fn settle(call: &mut Call<'_>, here: &mut Partition) {
    let partition = here.id();
    if here.is_rebuilding() {
        match here.set_rebuilding(false) {
            Ok(()) => call.note(Note::LeftOver { partition }),
            Err(error) => call.storage_failed(partition, &error),
        }
    }
}

impl Shards {
    /// Marks every copy here as complete, because no other member is left: an operator gave up the
    /// only owner, or there never was another member. With other members, copies are compared first
    /// ([`note_exhausted_peer`](Self::note_exhausted_peer)).
    pub(crate) fn settle_for_the_rest(&self, call: &mut Call<'_>) {
        for shard in self.all() {
            let mut shard = shard.lock();
            if !shard.has_lost_nothing {
                continue;
            }
            for partition in shard.partitions.values_mut() {
                settle(call, partition);
            }
        }
    }
}
