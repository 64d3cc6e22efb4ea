//! The messages of a pull: one node asks with its digest, and gets a delta or a full sync.

use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use netdb_core::clock::{ActorId, NodeId};
use netdb_core::invariant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Input, PeerMessage};
use netdb_store::exchange::{Delta, Digest, FullEnd};
use netdb_store::{InjectedFault, Partition};

use super::dead_actors::tell_closing;
use super::{AntiEntropy, SyncEvent};
use crate::shard::sync::{Brought, Pulled, ShardSync, settle};

impl AntiEntropy {
    /// Runs `work` on the copy of a partition that a peer named, if there is such a partition.
    pub(super) fn on_copy<T>(
        &self,
        id: PartitionId,
        work: impl FnOnce(&mut ShardSync, &mut Partition) -> T,
    ) -> Option<T> {
        let shard = &mut *self.copies.known(id)?.lock();
        Some(work(&mut shard.sync, shard.partitions.get_mut(&id)?))
    }

    /// Runs `merge` like [`on_copy`](Self::on_copy), and deletes the first runs of repeated writes that it
    /// has brought. The merge may change these `rows`, or any if none are named.
    fn merge_into<T>(
        &self,
        call: &mut Call<'_>,
        id: PartitionId,
        rows: Option<&[Bytes]>,
        merge: impl FnOnce(&mut Call<'_>, &mut ShardSync, &mut Partition) -> T,
    ) -> Option<T> {
        let shard = &mut *self.copies.known(id)?.lock();
        let copy = shard.partitions.get_mut(&id)?;
        let merged = merge(call, &mut shard.sync, copy);
        (shard.repeats).delete_first_runs(call, &self.copies.view(), copy, rows);
        self.copies.storage().note_commit();
        Some(merged)
    }

    /// Takes an answer to the digest that the actor `asker` has sent, unless the partition was opened again since.
    fn on_answer(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        id: PartitionId,
        asker: ActorId,
        work: impl FnOnce(&mut Call<'_>, &mut ShardSync, &mut Partition) -> Pulled,
    ) {
        let pulled = self.on_copy(id, |sync, copy| {
            (copy.actor() == asker).then(|| work(call, sync, copy))
        });
        self.pulled(call, from, id, pulled.flatten());
    }

    /// Returns whether this node lacks something that the peer has; none if there is no such partition.
    fn answer_digest(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        digest: &Digest,
        fingerprint: u32,
    ) -> Option<bool> {
        let shard = &mut *self.copies.known(digest.partition)?.lock();
        let copy = shard.partitions.get_mut(&digest.partition)?;
        if !self.copies.breaks(InjectedFault::FetchWithoutReports) {
            (shard.quorums.reports()).pass_on(call, from, &digest.clock, copy);
        }
        let is_far = self.copies.current_view().is_far(from);
        let is_behind = (shard.sync).answer_digest(call, from, copy, digest, fingerprint, is_far);
        tell_closing(call, from, copy);
        Some(is_behind)
    }

    /// Handles a peer's question in a pull, or an answer that need not wait for the log of decisions.
    pub(crate) fn receive_pull(&self, call: &mut Call<'_>, from: NodeId, message: PeerMessage) {
        match message {
            PeerMessage::Digest {
                digest,
                fingerprint,
                mutual,
            } => {
                let is_behind = self.answer_digest(call, from, &digest, fingerprint);
                if is_behind == Some(true) && mutual {
                    self.differ(call, from, vec![digest.partition], false);
                }
            }
            PeerMessage::FullRequest(request) => {
                self.on_copy(request.partition, |sync, copy| {
                    sync.serve_full(call, from, copy, &request)
                });
            }
            PeerMessage::FullNext(next) => {
                self.on_copy(next.partition, |sync, _| sync.serve_next(call, from, &next));
            }
            PeerMessage::CaughtUp { partition, asker } => {
                self.on_answer(call, from, partition, asker, |call, sync, copy| {
                    sync.compared_to_the_end(call, from, copy);
                    Pulled::All(Brought::default())
                })
            }
            PeerMessage::Unsure {
                partition,
                asker,
                is_all,
            } => self.receive_unsure(call, from, partition, asker, is_all),
            PeerMessage::TooFarBehind { partition, asker } => {
                self.on_answer(call, from, partition, asker, |call, sync, copy| {
                    sync.need_full(call.now(), from, copy);
                    Pulled::More(Brought::default())
                })
            }
            PeerMessage::FullGone { partition, session } => {
                let pulled = self.on_copy(partition, |sync, copy| {
                    sync.full_gone(call.now(), from, copy, session)
                });
                self.pulled(call, from, partition, pulled.flatten());
            }
            PeerMessage::FullRows(rows) => {
                let id = rows.partition;
                let pulled = self.on_copy(id, |sync, copy| sync.full_rows(call, from, copy, rows));
                self.pulled(call, from, id, pulled.flatten());
            }
            _ => invariant!(false, "the node passes on only messages of pulls"),
        }
    }

    pub(crate) fn take_delta(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        delta: Delta,
        is_referee: bool,
    ) {
        let id = delta.partition;
        let covered = delta.covers.iter().filter_map(|cover| cover.key.as_ref());
        let rows = Vec::from_iter(
            delta
                .rows
                .iter()
                .map(|(key, _)| key)
                .chain(covered)
                .cloned(),
        );
        let pulled = self.merge_into(call, id, Some(&rows), |call, sync, copy| {
            let before = is_referee.then(|| copy.clock().clone());
            let pulled = sync.delta(call, from, copy, delta);
            before.inspect(|before| copy.await_pushes_since(before));
            pulled
        });
        self.pulled(call, from, id, pulled.flatten());
    }

    /// Handles a peer's answer that it has no newer data, and that its copy is incomplete. `is_all`
    /// says that the peer never had more.
    ///
    /// When all members have said so, nobody has more: the first owner marks its copy as complete. If
    /// there is no owner, because the owners removed each other and joined again, the first future owner
    /// does it once its view is stable. If a damaged copy was set aside, that may hold more data, so an
    /// operator must decide.
    fn receive_unsure(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        id: PartitionId,
        asker: ActorId,
        is_all: bool,
    ) {
        let view = self.copies.view();
        let first = match view.placement.current(id).first() {
            None if self.copies.is_settled(call.now().mono) => view.placement.target(id).first(),
            first => first,
        };
        let mut asks_all = false;
        self.on_answer(call, from, id, asker, |call, sync, copy| {
            asks_all = is_all
                && first == Some(&view.me)
                && copy.rows().is_rebuilding()
                && !sync.has_exhausted(copy);
            if is_all && sync.note_exhausted(from, copy, &view.members) && first == Some(&view.me) {
                settle(call, copy);
            }
            sync.give_up_full(from, copy);
            Pulled::All(Brought::default())
        });
        // Random comparisons take long to reach every member, and each new view discards the answers.
        for peer in view
            .reachable
            .iter()
            .filter(|peer| asks_all && **peer != from)
        {
            self.differ(call, *peer, vec![id], false);
        }
    }

    pub(crate) fn take_full_end(&self, call: &mut Call<'_>, from: NodeId, end: FullEnd) {
        let id = end.partition;
        let taken = self.merge_into(call, id, None, |call, sync, copy| {
            (sync.full_end(call, from, copy, end), sync.arriving_from(id))
        });
        let Some((pulled, arriving)) = taken else {
            return;
        };
        if arriving.is_some() {
            self.look_for_arrivals(call.now());
        }
        self.pulled(call, from, id, pulled);
    }

    /// Goes on after an answer to a pull; `pulled` is `None` if it does not belong to the running one.
    pub(crate) fn pulled(
        &self,
        call: &mut Call<'_>,
        peer: NodeId,
        partition: PartitionId,
        pulled: Option<Pulled>,
    ) {
        // A pull that waits for the rate keeps other pulls of its partition waiting, urgent ones too.
        let is_paced = matches!(pulled, Some(Pulled::More(_)));
        let (brought, done) = match pulled {
            Some(Pulled::More(brought) | Pulled::Little(brought)) => (brought, false),
            Some(Pulled::All(brought)) => (brought, true),
            None => return,
        };

        self.fetched_bytes.fetch_add(brought.bytes, Relaxed);
        let next = self
            .pacer
            .lock()
            .charge(call.now().mono, brought.message_bytes);
        self.handle(
            call,
            Input::Progress {
                peer,
                partition,
                keys: brought.keys,
                next,
            },
        );
        if done {
            self.handle(call, Input::Done { peer, partition });
        } else if !is_paced || next <= call.now().mono {
            self.ask_on(call, peer, partition);
        } else {
            self.pacer.lock().wait((partition, peer), next);
            self.on_copy(partition, |sync, _| sync.postpone(partition, next));
        }
        self.report(SyncEvent::Fetched {
            partition,
            bytes: brought.bytes,
        });
    }

    /// Asks for the next piece of a running pull.
    pub(crate) fn ask_on(&self, call: &mut Call<'_>, to: NodeId, partition: PartitionId) {
        if self.copies.gate().is_closed() {
            return;
        }
        if let Some(Some(question)) =
            self.on_copy(partition, |sync, copy| sync.question(call.now(), to, copy))
        {
            call.send(to, question);
        }
    }
}
