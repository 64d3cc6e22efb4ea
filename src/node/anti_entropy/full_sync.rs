//! Full syncs, for when the dot log does not reach back far enough (PROTOCOL 3.6).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Note, PeerMessage};
use netdb_store::exchange::{FullEnd, FullNext, FullRequest, FullRows};
use netdb_store::{Applied, FullChunk, Partition};

use crate::shard::{Arriving, Brought, Fetch, Pulled, SOURCE_IDLE, ServedFullSync, Shard};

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

impl Shard {
    /// The peer's dot log does not reach back to what this node lacks: ask for a full sync
    /// (PROTOCOL 3.6), or for the rest of the one that the peer has begun to send.
    pub(crate) fn need_full(&mut self, now: Now, peer: NodeId, id: PartitionId) {
        let Some(partition) = self.partitions.get_mut(&id) else {
            return;
        };
        if partition.is_arriving() {
            return;
        }
        let running = self.fetches.get(&id);
        if running.is_none_or(|fetch| fetch.peer != peer) {
            noting_end(&mut self.ended, partition, Partition::unstage);
            self.fetches.insert(id, Fetch::new(now, peer));
        }
    }

    /// The next request to `peer`: for a piece of the running full sync, or for a delta.
    pub(super) fn question(
        &mut self,
        now: Now,
        peer: NodeId,
        id: PartitionId,
    ) -> Option<PeerMessage> {
        let running = self.fetches.get_mut(&id);
        match running.filter(|fetch| fetch.peer == peer) {
            Some(fetch) => {
                fetch.asked = now.mono;
                self.full_question(id)
            }
            None => self.ask(id, false),
        }
    }

    /// The request for the next piece of a full sync, or for its start.
    fn full_question(&self, id: PartitionId) -> Option<PeerMessage> {
        let partition = self.partitions.get(&id)?;
        Some(match partition.staged() {
            Some(next) => PeerMessage::FullNext(next),
            None => PeerMessage::FullRequest(FullRequest {
                partition: id,
                asker: partition.actor(),
                clock: partition.clock().clone(),
            }),
        })
    }

    /// Repeats overdue requests for pieces: a message was lost, or the source is slow. Drops the
    /// staged data once the source must have dropped the sync. Until then it waits for an
    /// unreachable source, unless another peer offers a full sync.
    pub(crate) fn ask_again(&mut self, call: &mut Call<'_>, reachable: &BTreeSet<NodeId>) {
        self.abandon(|_, fetch| {
            fetch.tries >= ASKED_AGAIN_MAX || call.now().mono.since(fetch.asked) >= SOURCE_IDLE
        });
        let mut late = Vec::new();
        for (id, fetch) in &mut self.fetches {
            let is_there = reachable.contains(&fetch.peer);
            if is_there && call.now().mono.since(fetch.asked) >= ASK_AGAIN_AFTER {
                fetch.asked = call.now().mono;
                fetch.tries += 1;
                late.push((*id, fetch.peer));
            }
        }
        for (id, to) in late {
            let question = self.full_question(id);
            if let Some(question) = question {
                call.send(to, question);
            }
        }
    }

    /// The source has dropped a full sync: begin again if it is the running one.
    pub(crate) fn full_gone(
        &mut self,
        now: Now,
        from: NodeId,
        id: PartitionId,
        session: u64,
    ) -> Option<Pulled> {
        let staged = self.partitions.get(&id)?.staged()?;
        if staged.session != session || self.fetches.get(&id)?.peer != from {
            return None;
        }
        self.fetches.remove(&id);
        self.need_full(now, from, id);
        Some(Pulled::More(Brought::default()))
    }

    /// Gives up the full syncs for which `is_over` is true.
    pub(super) fn abandon(&mut self, is_over: impl Fn(PartitionId, &Fetch) -> bool) {
        for (id, _) in self.fetches.extract_if(.., |id, fetch| is_over(*id, fetch)) {
            if let Some(partition) = self.partitions.get_mut(&id) {
                noting_end(&mut self.ended, partition, Partition::unstage);
            }
        }
    }

    /// Begins to serve a full sync. Over the limit the request is dropped: the asker gives
    /// up its pull after a while and asks again.
    pub(crate) fn serve_full(&mut self, call: &mut Call<'_>, from: NodeId, request: &FullRequest) {
        let (now, id) = (call.now().mono, request.partition);
        let key = (from, id);
        if self.sources.len() >= SOURCES_MAX {
            let is_silent = |source: &ServedFullSync| now.since(source.used) >= SILENT_AFTER;
            self.sources
                .retain(|_, source| !source.ended && !is_silent(source));
        }
        let Some(partition) = self.partitions.get(&id) else {
            return;
        };
        let is_full = self.sources.len() >= SOURCES_MAX && !self.sources.contains_key(&key);
        if is_full || partition.is_arriving() {
            return call.note(Note::FullSyncDeferred {
                peer: from,
                partition: id,
            });
        }
        let session = self.next_session;
        self.next_session = self.next_session.wrapping_add(1);
        let source = match partition.full_source(request, session) {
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
            partition: request.partition,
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
        rows: FullRows,
    ) -> Option<Pulled> {
        let (id, brought) = (rows.partition, Brought::of(&rows.rows));
        let partition = self.partitions.get_mut(&id)?;
        if self.ended.get(&id) == Some(&rows.session) {
            return None;
        }
        if let Err(refusal) = noting_end(&mut self.ended, partition, |p| p.stage(rows)) {
            call.refused(from, id, refusal);
            return None;
        }
        self.fetches.insert(id, Fetch::new(call.now(), from));
        Some(Pulled::More(brought))
    }

    /// Applies a staged full sync.
    pub(crate) fn full_end(
        &mut self,
        call: &mut Call<'_>,
        peer: NodeId,
        end: FullEnd,
    ) -> Option<Pulled> {
        let (id, vouches) = (end.partition, end.vouches);
        let partition = self.partitions.get_mut(&id)?;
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
        self.full_synced(call, peer, id, vouches);
        Some(Pulled::All(Brought::default()))
    }

    /// This node now has everything that `peer` had of a partition.
    pub(super) fn full_synced(
        &mut self,
        call: &mut Call<'_>,
        peer: NodeId,
        id: PartitionId,
        vouches: bool,
    ) {
        call.note(Note::FullSynced {
            peer,
            partition: id,
        });
        if vouches {
            self.compared_to_the_end(call, peer, id);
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
