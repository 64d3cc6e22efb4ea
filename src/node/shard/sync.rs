//! The exchanges of one shard with peers: digests and deltas when the clocks of two copies differ
//! (PROTOCOL 3.4), and full syncs when the dot log does not reach back far enough (PROTOCOL 3.6).

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_core::object::Row;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Durability, Note, PeerMessage, UNAWAITED};
use netdb_store::exchange::{Delta, Digest, FullEnd, FullNext, FullRequest, FullRows};
use netdb_store::{Applied, DeltaAnswer, FullChunk, FullSource, Partition, Restored, row_bytes};

use super::Partitions;
use super::lost_writes::Losses;

/// Most keys in a delta for a peer of the same region. Pushes and requests wait on the link while the peer applies
/// the deltas before them, and short rows cost far more time than their bytes suggest. A far peer gets more,
/// because each delta takes a long round trip.
const NEAR_KEYS_MAX: usize = 256;

/// Full syncs that one shard serves at the same time. Each holds a snapshot of one partition, so
/// the engine must keep the old rows.
const SOURCES_MAX: usize = 4;

/// A receiver that asks for nothing for this long makes room for others.
const SILENT_AFTER: Duration = Duration::from_secs(30);

/// How long to wait for a piece of a full sync before asking again. Longer than a slow link takes
/// for one piece.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Most repeated requests. A reachable source that stays silent so long has dropped the sync.
const ASKED_AGAIN_MAX: u32 = 15;

/// A full sync is dropped when its receiver has asked for nothing for this long. That outlasts a
/// short network outage or a switch restart, so the sync of a large partition can resume.
const SOURCE_IDLE: Duration = Duration::from_secs(120);

/// A full sync that this shard serves.
struct ServedFullSync {
    source: FullSource,
    session: u64,
    used: Instant,
    /// The end was sent. It may be lost, so the source is kept while there is room.
    ended: bool,
}

/// Peers that reported, for this version of the copy, neither newer data nor a complete copy.
#[derive(Default)]
struct ExhaustedPeers {
    /// The hash of the copy.
    hash: u64,
    members: BTreeSet<NodeId>,
}

/// A full sync that this shard fetches.
struct Fetch {
    peer: NodeId,
    /// When something was last requested.
    asked: Instant,
    /// Repeated requests since the last piece arrived.
    tries: u32,
}

/// The source of a copy that a partition is installing.
#[derive(Clone, Copy)]
struct Arriving {
    peer: NodeId,
    /// Whether the source's copy was complete.
    vouches: bool,
}

/// Size of the data in a received message.
#[derive(Clone, Copy, Default)]
pub(crate) struct Brought {
    pub(crate) keys: u64,
    /// The bytes of keys and values.
    pub(crate) bytes: u64,
    /// Approximate size of the message, causal metadata included.
    pub(crate) message_bytes: u64,
}

impl Brought {
    pub(crate) fn of(rows: &[(Bytes, Row)]) -> Self {
        let mut all = Self::default();
        for (key, row) in rows {
            all.keys += 1;
            all.bytes += (key.len() + row.versions.value_bytes()) as u64;
            all.message_bytes += row_bytes(key, row) as u64;
        }
        all
    }
}

/// Effect of a received message on a pull.
pub(crate) enum Pulled {
    /// Data arrived, and the peer has more.
    More(Brought),
    /// Little data arrived, and the peer may have more, as a rule because its copy is incomplete.
    Little(Brought),
    /// Data arrived, and the peer has nothing more.
    All(Brought),
}

/// The state of the exchanges of one shard.
#[derive(Default)]
pub(crate) struct ShardSync {
    /// For each incomplete copy, the peers that have neither newer data nor a complete copy.
    exhausted: BTreeMap<PartitionId, ExhaustedPeers>,
    /// Whether damaged data was set aside, so that incomplete copies once held more than they do now.
    has_lost_data: bool,
    sources: BTreeMap<(NodeId, PartitionId), ServedFullSync>,
    fetches: BTreeMap<PartitionId, Fetch>,
    /// The session of the last full sync of each partition that ended, successful or not. Late
    /// pieces of it are ignored.
    ended: BTreeMap<PartitionId, u64>,
    next_session: u64,
    /// Writes of this node that peers know and this node's disk has lost.
    losses: Losses,
    /// The source of each copy that is being installed piece by piece.
    arriving: BTreeMap<PartitionId, Arriving>,
    /// Results of backups that were installed piece by piece, until the restore asks for them.
    restored: BTreeMap<PartitionId, Restored>,
}

impl ShardSync {
    /// `first_session` is random, so that late pieces for an earlier process match nothing.
    pub(crate) fn new(first_session: u64) -> Self {
        Self {
            next_session: first_session,
            ..Self::default()
        }
    }

    pub(crate) fn has_lost_data(&self) -> bool {
        self.has_lost_data
    }

    pub(crate) fn note_lost_data(&mut self) {
        self.has_lost_data = true;
    }

    pub(crate) fn take_losses(&mut self) -> Losses {
        mem::take(&mut self.losses)
    }

    pub(crate) fn take_restored(&mut self, id: PartitionId) -> Option<Restored> {
        self.restored.remove(&id)
    }

    /// Forgets which peers had nothing newer, because a new view may have members with more data.
    pub(crate) fn view_changed(&mut self) {
        self.exhausted.clear();
    }

    /// Drops the full syncs that no peer asks for any more.
    pub(crate) fn forget_idle(&mut self, now: Instant) {
        self.sources
            .retain(|_, source| now.since(source.used) < SOURCE_IDLE);
    }

    /// Ends the full syncs of a partition that was opened again.
    pub(crate) fn forget(&mut self, id: PartitionId) {
        self.fetches.remove(&id);
        self.sources.retain(|(_, partition), _| *partition != id);
    }

    /// The next piece of a full sync is asked for only at this time.
    pub(crate) fn postpone(&mut self, id: PartitionId, until: Instant) {
        if let Some(fetch) = self.fetches.get_mut(&id) {
            fetch.asked = until;
        }
    }

    /// The peer whose copy of a partition is being installed.
    pub(crate) fn arriving_from(&self, id: PartitionId) -> Option<NodeId> {
        Some(self.arriving.get(&id)?.peer)
    }

    /// A copy is installed. Returns the peer that sent it; none if a restore did.
    pub(crate) fn arrived(
        &mut self,
        call: &mut Call<'_>,
        partition: &mut Partition,
        restored: Restored,
    ) -> Option<NodeId> {
        let Some(from) = self.arriving.remove(&partition.id()) else {
            self.restored.insert(partition.id(), restored);
            return None;
        };
        self.full_synced(call, from.peer, partition, from.vouches);
        Some(from.peer)
    }

    /// Whether some peer is known to have nothing newer than this copy.
    pub(crate) fn has_exhausted(&self, partition: &Partition) -> bool {
        (self.exhausted.get(&partition.id()))
            .is_some_and(|known| known.hash == partition.clock().hash())
    }

    /// `from` has neither newer data than this copy nor a complete one. Returns whether all these
    /// members have said so, and this node never had more either.
    pub(crate) fn note_exhausted(
        &mut self,
        from: NodeId,
        partition: &Partition,
        members: &BTreeSet<NodeId>,
    ) -> bool {
        let exhausted = self.exhausted.entry(partition.id()).or_default();
        if exhausted.hash != partition.clock().hash() {
            exhausted.members.clear();
            exhausted.hash = partition.clock().hash();
        }
        exhausted.members.insert(from);
        !self.has_lost_data && members.is_subset(&exhausted.members)
    }

    /// Gives up a full sync from `peer`, which does not send one.
    pub(crate) fn give_up_full(&mut self, peer: NodeId, partition: &mut Partition) {
        if self
            .fetches
            .get(&partition.id())
            .is_some_and(|fetch| fetch.peer == peer)
        {
            self.fetches.remove(&partition.id());
            noting_end(&mut self.ended, partition, Partition::unstage);
        }
    }

    /// Answers a peer's digest (PROTOCOL 3.4). Returns whether this node lacks something
    /// that the peer has.
    pub(crate) fn answer_digest(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: &mut Partition,
        digest: &Digest,
        fingerprint: u32,
        is_far: bool,
    ) -> bool {
        let (id, asker) = (digest.partition, digest.asker);
        if !partition.rows().is_arriving()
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
        let keys_max = if is_far { usize::MAX } else { NEAR_KEYS_MAX };
        let message = match partition.history().delta_of_at_most(keys_max, digest) {
            DeltaAnswer::Nothing => PeerMessage::CaughtUp {
                partition: id,
                asker,
            },
            DeltaAnswer::Unsure => PeerMessage::Unsure {
                partition: id,
                asker,
                is_all: !self.has_lost_data
                    && partition.rows().is_rebuilding()
                    && !partition.rows().is_arriving()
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
        !partition.clock().dominates(&digest.clock)
    }

    /// Applies what a peer sent in answer to a digest.
    pub(crate) fn delta(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: &mut Partition,
        delta: Delta,
    ) -> Option<Pulled> {
        let (id, more, brought) = (delta.partition, delta.more, Brought::of(&delta.rows));
        let is_short = brought.message_bytes < partition.rows().options().delta_bytes as u64 / 2
            && delta.covers.len() < NEAR_KEYS_MAX;
        let lost = partition.note_lost_in(&delta.covers);
        self.losses.add(from, id, lost);
        let applied = partition.apply_delta(delta, call.now().wall_ms);
        match call.applied(from, id, applied)? {
            // A delta never gives `Arriving`: only full syncs and backups do.
            Applied::Arriving => None,
            _ if more && is_short => Some(Pulled::Little(brought)),
            _ if more => Some(Pulled::More(brought)),
            _ => {
                self.compared_to_the_end(call, from, partition);
                Some(Pulled::All(brought))
            }
        }
    }

    /// This node now has everything that `peer`, whose copy is complete, has of a partition.
    pub(crate) fn compared_to_the_end(
        &mut self,
        call: &mut Call<'_>,
        peer: NodeId,
        partition: &mut Partition,
    ) {
        let id = partition.id();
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

    /// The peer's dot log does not reach back to what this node lacks: ask for a full sync
    /// (PROTOCOL 3.6), or for the rest of the one that the peer has begun to send.
    pub(crate) fn need_full(&mut self, now: Now, peer: NodeId, partition: &mut Partition) {
        let id = partition.id();
        if partition.rows().is_arriving() {
            return;
        }
        if self.fetches.get(&id).is_none_or(|fetch| fetch.peer != peer) {
            noting_end(&mut self.ended, partition, Partition::unstage);
            self.fetches.insert(
                id,
                Fetch {
                    peer,
                    asked: now.mono,
                    tries: 0,
                },
            );
        }
    }

    /// The next request to `peer`: for a piece of the running full sync, or for a delta.
    pub(crate) fn question(
        &mut self,
        now: Now,
        peer: NodeId,
        partition: &Partition,
    ) -> Option<PeerMessage> {
        match self.fetches.get_mut(&partition.id()) {
            Some(fetch) if fetch.peer == peer => {
                fetch.asked = now.mono;
                Some(full_question(partition))
            }
            _ => digest_of(partition, false),
        }
    }

    /// Repeats overdue requests for pieces: a message was lost, or the source is slow. Drops the
    /// staged data once the source must have dropped the sync. Until then it waits for an
    /// unreachable source, unless another peer offers a full sync.
    pub(crate) fn ask_again(
        &mut self,
        call: &mut Call<'_>,
        partitions: &mut Partitions,
        reachable: &BTreeSet<NodeId>,
    ) {
        let now = call.now().mono;
        self.fetches.retain(|id, fetch| {
            let Some(partition) = partitions.get_mut(id) else {
                return false;
            };
            if fetch.tries >= ASKED_AGAIN_MAX || now.since(fetch.asked) >= SOURCE_IDLE {
                noting_end(&mut self.ended, partition, Partition::unstage);
                return false;
            }
            if reachable.contains(&fetch.peer) && now.since(fetch.asked) >= ASK_AGAIN_AFTER {
                (fetch.asked, fetch.tries) = (now, fetch.tries + 1);
                call.send(fetch.peer, full_question(partition));
            }
            true
        });
    }

    /// The source has dropped a full sync: begin again if it is the running one.
    pub(crate) fn full_gone(
        &mut self,
        now: Now,
        from: NodeId,
        partition: &mut Partition,
        session: u64,
    ) -> Option<Pulled> {
        let (id, staged) = (partition.id(), partition.staged()?);
        if staged.session != session || self.fetches.get(&id)?.peer != from {
            return None;
        }
        self.fetches.remove(&id);
        self.need_full(now, from, partition);
        Some(Pulled::More(Brought::default()))
    }

    /// Begins to serve a full sync. Over the limit the request is dropped: the asker gives
    /// up its pull after a while and asks again.
    pub(crate) fn serve_full(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: &Partition,
        request: &FullRequest,
    ) {
        let (now, id) = (call.now().mono, request.partition);
        let key = (from, id);
        if self.sources.len() >= SOURCES_MAX {
            self.sources
                .retain(|_, source| !source.ended && now.since(source.used) < SILENT_AFTER);
        }

        let is_full = self.sources.len() >= SOURCES_MAX && !self.sources.contains_key(&key);
        if is_full || partition.rows().is_arriving() {
            return call.note(Note::FullSyncDeferred {
                peer: from,
                partition: id,
            });
        }
        let session = self.next_session;
        self.next_session = session.wrapping_add(1);
        let source = match FullSource::of(partition.rows(), request, session) {
            Ok(source) => source,
            Err(error) => return call.storage_failed(id, &error),
        };
        let source = ServedFullSync {
            source,
            session,
            used: now,
            ended: false,
        };
        self.sources.insert(key, source);
        let first = FullNext {
            partition: id,
            session,
            sequence: 0,
        };
        self.serve_next(call, from, &first);
    }

    /// Sends the piece of a full sync that a peer asks for.
    pub(crate) fn serve_next(&mut self, call: &mut Call<'_>, from: NodeId, next: &FullNext) {
        let key = (from, next.partition);
        let gone = PeerMessage::FullGone {
            partition: next.partition,
            session: next.session,
        };
        let running = self.sources.get_mut(&key);
        let Some(served) = running.filter(|served| served.session == next.session) else {
            return call.send(from, gone);
        };
        served.used = call.now().mono;
        match served.source.chunk(next.sequence) {
            Ok(Some(FullChunk::Rows(rows))) => call.send(from, PeerMessage::FullRows(rows)),
            Ok(Some(FullChunk::End(end))) => {
                served.ended = true;
                call.send(from, PeerMessage::FullEnd(end));
            }
            Ok(None) => {}
            Err(error) => {
                self.sources.remove(&key);
                call.storage_failed(next.partition, &error);
                call.send(from, gone);
            }
        }
    }

    /// Stages a piece of a full sync.
    pub(crate) fn full_rows(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: &mut Partition,
        rows: FullRows,
    ) -> Option<Pulled> {
        let (id, brought) = (rows.partition, Brought::of(&rows.rows));

        if self.ended.get(&id) == Some(&rows.session) {
            return None;
        }
        if let Err(refusal) = noting_end(&mut self.ended, partition, |p| p.stage(rows)) {
            call.refused(from, id, refusal);
            return None;
        }
        self.fetches.insert(
            id,
            Fetch {
                peer: from,
                asked: call.now().mono,
                tries: 0,
            },
        );
        Some(Pulled::More(brought))
    }

    /// Applies a staged full sync.
    pub(crate) fn full_end(
        &mut self,
        call: &mut Call<'_>,
        peer: NodeId,
        partition: &mut Partition,
        end: FullEnd,
    ) -> Option<Pulled> {
        let (id, vouches) = (end.partition, end.vouches);

        let lost = partition.note_lost(&end.clock);
        self.losses.add(peer, id, lost);
        let wall_ms = call.now().wall_ms;
        let applied = noting_end(&mut self.ended, partition, |p| p.apply_full(end, wall_ms));
        if partition.staged().is_none() {
            self.fetches.remove(&id);
        }
        if call.applied(peer, id, applied)? == Applied::Arriving {
            self.arriving.insert(id, Arriving { peer, vouches });
            return None;
        }
        self.full_synced(call, peer, partition, vouches);
        Some(Pulled::All(Brought::default()))
    }

    /// This node now has everything that `peer` had of a partition.
    fn full_synced(
        &mut self,
        call: &mut Call<'_>,
        peer: NodeId,
        copy: &mut Partition,
        vouches: bool,
    ) {
        call.note(Note::FullSynced {
            peer,
            partition: copy.id(),
        });
        if vouches {
            self.compared_to_the_end(call, peer, copy);
        }
    }
}

/// Runs `step` on a partition. If that ends a full sync, remembers its session.
fn noting_end<T>(
    ended: &mut BTreeMap<PartitionId, u64>,
    partition: &mut Partition,
    step: impl FnOnce(&mut Partition) -> T,
) -> T {
    let session = |partition: &Partition| partition.staged().map(|next| next.session);
    let before = session(partition);
    let done = step(partition);
    if let Some(running) = before.filter(|_| session(partition) != before) {
        ended.insert(partition.id(), running);
    }
    done
}

/// This node's digest of a partition, as a question to a peer; none while the copy here has
/// rows that its clock does not cover yet.
pub(crate) fn digest_of(partition: &Partition, mutual: bool) -> Option<PeerMessage> {
    (!partition.rows().is_arriving()).then(|| PeerMessage::Digest {
        digest: partition.digest(),
        fingerprint: partition.half_fingerprint(),
        mutual,
    })
}

/// The request for the next piece of a full sync, or for its start.
fn full_question(partition: &Partition) -> PeerMessage {
    match partition.staged() {
        Some(next) => PeerMessage::FullNext(next),
        None => PeerMessage::FullRequest(FullRequest {
            partition: partition.id(),
            asker: partition.actor(),
            clock: partition.clock().clone(),
        }),
    }
}

/// Marks an incomplete copy as complete, because no member has more.
pub(crate) fn settle(call: &mut Call<'_>, here: &mut Partition) {
    let partition = here.id();
    if here.rows().is_rebuilding() {
        match here.set_rebuilding(false) {
            Ok(()) => call.note(Note::LeftOver { partition }),
            Err(error) => call.storage_failed(partition, &error),
        }
    }
}
