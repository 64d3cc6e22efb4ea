//! Writes that clients have heard of through another node, and that later requests must find.

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Reply, SeenWrites, View};

use super::Coordinator;

impl Coordinator {
    /// A client must find the writes that `from` has made for it. Returns the partitions in which
    /// this node lacks them.
    pub(crate) fn note_own_writes(
        &self,
        from: NodeId,
        partition: PartitionId,
        reply: &Reply,
    ) -> Vec<PartitionId> {
        let mut lacking = Vec::new();
        for (id, dot) in reply.dots(partition) {
            let is_lacking = self.copies.copy_is(id, |here| !here.clock().contains(dot));
            lacking.extend(is_lacking.then_some(id));
            if matches!(reply, Reply::Failed(_)) {
                continue;
            }
            self.announcer.announce_write(id, dot, !is_lacking);
            if dot.actor.node == from
                && self.copies.current_view().has_regions()
                && let Some(shard) = self.copies.known(id)
            {
                shard.lock().announcements.add_forwarded(id, dot);
            }
            if is_lacking {
                self.require(from, id, &DotSet::from_iter([dot]));
            }
        }
        lacking
    }

    /// The clients of this node must find these writes from now on, which `at` has.
    pub(crate) fn require(&self, at: NodeId, partition: PartitionId, dots: &DotSet) {
        let view = self.copies.view();
        let Some(shard) = self.copies.known(partition) else {
            return;
        };
        let mut shard = shard.lock();
        let has_them = shard.serves(&view, partition)
            && (shard.partition(partition)).is_some_and(|copy| copy.clock().covers(dots));
        if !has_them {
            let seen = shard.forwards.seen_through(None);
            seen.require(partition, dots, at);
        }
    }

    /// A peer reports writes on which its next reply depends, or which its clients have seen.
    pub(crate) fn seen(&self, from: NodeId, seen: &SeenWrites) {
        if seen.is_here {
            self.require(from, seen.partition, &seen.dots);
        } else if let Some(shard) = self.copies.known(seen.partition) {
            (shard.lock().forwards.seen_through(Some(from))).add(seen.partition, &seen.dots, None);
        }
    }

    /// Fetches seen writes that this node lacks, from all reachable replicas.
    pub(super) fn fetch_seen(&self, call: &mut Call<'_>, view: &View, id: PartitionId) {
        let replicas = view.group(id).replicas.iter();
        for peer in replicas.filter(|peer| view.reachable.contains(peer)) {
            self.anti_entropy.differ(call, *peer, vec![id], false);
        }
    }
}
