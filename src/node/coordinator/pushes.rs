//! The pushes of peers, and their confirmations of ours.

use std::sync::Arc;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::consistency::Durability;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Effect, PeerMessage, UNAWAITED};
use netdb_store::Applied;
use netdb_store::exchange::Push;

use super::quorum::write_reply;
use crate::data::Data;
use crate::durability::confirmations::Confirmation;
use crate::shard::Shard;

impl Shard {
    /// Applies writes that a peer pushed (PROTOCOL 3.3), each with its id, all of one partition.
    pub(super) fn push(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        (partition, durability): (PartitionId, Durability),
        pushes: &mut Vec<(u64, Arc<Push>)>,
    ) {
        let Some(here) = self.partitions.get_mut(&partition) else {
            return;
        };
        let writes = pushes.iter().map(|(_, push)| &**push);
        let applied = here.staging(true, |here| here.apply_pushes(writes, call.now().wall_ms));
        let waits_for_disk = durability == Durability::Always || self.is_behind(partition);
        for ((id, push), applied) in pushes.drain(..).zip(applied) {
            // Only full syncs and backups are `Arriving`.
            let applied = call.applied(from, partition, applied);
            if id == UNAWAITED || !matches!(applied, Some(Applied::New | Applied::Duplicate)) {
                continue;
            }
            let confirmed = PeerMessage::Pushed {
                partition,
                id,
                to: push.dot.actor,
            };
            match waits_for_disk {
                true => self.confirm_after_fsync(call, Confirmation::Peer(from, confirmed)),
                false => call.send(from, confirmed),
            }
        }
    }
}

impl Data {
    /// Passes on in this region the writes that a far member has made and does not wait for (R51). Only a
    /// write that comes from its own node is passed on, so none goes round in circles.
    pub(super) fn relay(&self, call: &mut Call<'_>, from: NodeId, pushes: &[(u64, Arc<Push>)]) {
        let view = self.view.load();
        if !view.is_far(from) {
            return;
        }
        for (id, push) in pushes {
            if *id == UNAWAITED && push.dot.actor.node == from {
                call.push_to_each(
                    &view.group(push.partition).near().pushed,
                    UNAWAITED,
                    push,
                    Durability::Interval,
                );
            }
        }
    }

    /// Applies pushed writes of one partition, as far as the write gate admits them. They are staged:
    /// call [`flush_pushes`](Self::flush_pushes) before the effects leave.
    pub(crate) fn take_pushes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (partition, durability): (PartitionId, Durability),
        pushes: &mut Vec<(u64, Arc<Push>)>,
    ) {
        if self.gate.is_closed() {
            let before = pushes.len();
            pushes.retain(|(_, push)| {
                let deletes = push.versions.unclaimed().next().is_none();
                self.gate.why_refused(deletes).is_none()
            });
            if pushes.len() < before {
                self.gate.miss();
            }
            if pushes.is_empty() {
                return;
            }
        }
        // The successors have exactly what this node holds, so nothing may be added.
        if self.view.load().is_departing {
            return;
        }
        if let Some(shard) = self.shards.known(partition) {
            let of = (partition, durability);
            let mut shard = shard.lock();
            shard.push(call, from, of, pushes);
            shard.call_waiting(call, partition);
            let removes = shard.try_early(call, partition);
            drop(shard);
            self.storage.note_commit_at(durability);
            if removes {
                self.installs.start(call);
            }
        }
    }

    /// Hands the pushes that were taken to the system. If that fails, none of them is confirmed.
    pub(crate) fn flush_pushes(&self, call: &mut Call<'_>) {
        if !self.flush() {
            call.effects().retain(|effect| {
                !matches!(
                    effect,
                    Effect::Send {
                        message: PeerMessage::Pushed { .. },
                        ..
                    }
                )
            });
        }
    }

    /// A peer has applied a push that the actor `to` sent.
    pub(crate) fn push_confirmed(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (partition, id, to): (PartitionId, u64, ActorId),
    ) {
        let view = self.view.load();
        let Some(mut shard) = self.shards.of_opening(partition, to) else {
            return;
        };
        let waiting = view
            .is_far(from)
            .then(|| shard.writes.payload_mut(id))
            .flatten();
        let group = waiting.map_or(view.group(partition), |write| write.group(&view));
        // A stand-in for an absent owner also confirms, but does not count.
        if group.replicas.contains(&from) || group.guest_primary == Some(from) {
            let is_owner = group.owners.contains(&from);
            let ended = (shard.writes).answer(call.now().mono, id, from, is_owner);
            call.extend(ended.and_then(write_reply));
        }
    }
}
