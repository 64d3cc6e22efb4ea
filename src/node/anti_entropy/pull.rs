//! Digests and deltas, exchanged when the clocks of two copies differ (PROTOCOL 3.4).

use std::sync::Arc;

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Durability, Note, PeerMessage, UNAWAITED};
use netdb_store::exchange::{Delta, Digest};
use netdb_store::{Applied, DeltaAnswer};

use crate::shard::{Brought, Pulled, Shard};

impl Shard {
    /// This node's digest of a partition, as a question to a peer; none while the copy here has
    /// rows that its clock does not cover yet.
    pub(super) fn ask(&self, id: PartitionId, mutual: bool) -> Option<PeerMessage> {
        let partition = self.partitions.get(&id).filter(|p| !p.is_arriving())?;
        Some(PeerMessage::Digest {
            digest: partition.digest(),
            fingerprint: partition.half_fingerprint(),
            mutual,
        })
    }

    /// Answers a peer's digest (PROTOCOL 3.4). Returns whether this node lacks something
    /// that the peer has.
    pub(crate) fn answer_digest(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        digest: &Digest,
        fingerprint: u32,
    ) -> bool {
        let has_lost_nothing = self.has_lost_nothing;
        let Some(partition) = self.partitions.get_mut(&digest.partition) else {
            return false;
        };
        let (id, asker) = (digest.partition, digest.asker);
        if !partition.is_arriving()
            && digest.clock == *partition.clock()
            && fingerprint != partition.half_fingerprint()
        {
            call.note(Note::Diverged {
                peer: from,
                partition: id,
            });
        }
        let lost = partition.note_lost(&digest.clock);
        self.losses.add(from, id, lost);
        partition.note_opening(from, asker);
        partition.note_digest(from, &digest.clock);
        let message = match partition.delta(digest) {
            DeltaAnswer::Nothing => PeerMessage::CaughtUp {
                partition: id,
                asker,
            },
            DeltaAnswer::Unsure => PeerMessage::Unsure {
                partition: id,
                asker,
                is_all: has_lost_nothing
                    && partition.is_rebuilding()
                    && !partition.is_arriving()
                    && digest.clock.dominates(partition.clock()),
            },
            DeltaAnswer::Delta(delta) => PeerMessage::Delta(delta),
            DeltaAnswer::Range(deletion) => PeerMessage::RangeDelete {
                id: UNAWAITED,
                deletion: Arc::new(deletion),
                durability: Durability::Interval,
            },
            DeltaAnswer::Full => PeerMessage::TooFarBehind {
                partition: id,
                asker,
            },
        };
        call.send(from, message);
        let behind = !partition.clock().dominates(&digest.clock);
        self.tell_closing(call, from, id);
        behind
    }

    /// Applies what a peer sent in answer to a digest.
    pub(crate) fn delta(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        delta: Delta,
    ) -> Option<Pulled> {
        let (id, more, brought) = (delta.partition, delta.more, Brought::of(&delta.rows));
        let partition = self.partitions.get_mut(&id)?;
        let lost = partition.note_lost_in(&delta.covers);
        self.losses.add(from, id, lost);
        let applied = partition.apply_delta(delta, call.now().wall_ms);
        match call.applied(from, id, applied)? {
            // Only full syncs and backups return this.
            Applied::Arriving => None,
            _ if more => Some(Pulled::More(brought)),
            _ => {
                self.compared_to_the_end(call, from, id);
                Some(Pulled::All(brought))
            }
        }
    }
}
