//! Handles the messages of peers.

use std::sync::atomic::Ordering;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::invariant;
use netdb_core::machine::Now;
use netdb_core::object::Object;
use netdb_core::placement::{Founding, PartitionId, Record};
use netdb_replication::{
    Asker, Call, Consistency, Durability, EarlyRows, Effect, OrderedGuard, PeerMessage, Request,
};
use netdb_store::Partition;
use netdb_store::exchange::{Delta, Digest, FullEnd, FullRows};

use super::consensus::inbox::GroupInput;
use super::coordinator::route::Role;
use super::durability::confirmations::ReceivedRange;
use super::shard::{Brought, Pulled, Shard};
use crate::data::Data;
use crate::shards::Shards;

/// Most pushes applied in one step. That takes less than a millisecond, during which no other
/// request of the shard is served.
const TOGETHER_MAX: usize = 64;

/// A partition, and the actor that this node had there when it asked.
type Opening = (PartitionId, ActorId);

impl Data {
    /// Handles a peer's messages in order. Consecutive writes of one partition are applied
    /// together, and all of them share one system call.
    pub fn receive_all(
        &self,
        now: Now,
        from: NodeId,
        messages: impl IntoIterator<Item = PeerMessage>,
        effects: &mut Vec<Effect>,
    ) {
        let call = &mut Call::new(now, effects);
        let mut messages = messages.into_iter().peekable();
        let mut pushes = Vec::new();
        while let Some(message) = messages.next() {
            let PeerMessage::Push {
                id,
                push,
                durability,
            } = message
            else {
                self.receive_one(call, from, message);
                continue;
            };
            let of = (push.partition, durability);
            pushes.clear();
            pushes.push((id, push));
            while pushes.len() < TOGETHER_MAX
                && let Some(PeerMessage::Push { id, push, .. }) =
                    messages.next_if(|next| pushed_to(next) == Some(of))
            {
                pushes.push((id, push));
            }
            self.receive_pushes(call, from, of, &mut pushes);
        }
        self.flush_pushes(call);
        self.end_waits(call);
        if self.inbox.awaits_writes.load(Ordering::SeqCst) {
            call.push(Effect::Decide);
        }
    }

    /// Passes a message to its handler. While the write gate is closed, messages with data to store
    /// are dropped.
    fn receive_one(&self, call: &mut Call<'_>, from: NodeId, message: PeerMessage) {
        if message.is_kept() && self.gate.is_closed() {
            return;
        }
        if self.unmet.any() {
            self.heard(call, from);
        }
        match message {
            // Requests of clients.
            PeerMessage::Push { .. } => invariant!(false, "`receive_all` takes the pushes"),
            PeerMessage::Pushed { partition, id, to } => {
                self.push_confirmed(call, from, (partition, id, to))
            }
            PeerMessage::RangeDelete {
                id,
                deletion,
                durability,
            } => self.receive_range(
                call,
                ReceivedRange {
                    from,
                    id,
                    durability,
                    deletion,
                },
            ),
            PeerMessage::Read {
                partition,
                id,
                asker,
                key,
            } => self.shards.on_shard(partition, |shard| {
                shard.answer_read(call, from, partition, (id, asker), &key)
            }),
            PeerMessage::Known {
                partition,
                id,
                to,
                object,
            } => self.receive_known(call, from, (partition, id, to), &object),
            PeerMessage::Forward {
                partition,
                id,
                consistency,
                request,
            } => self.receive_forward(call, (from, partition, id), request, consistency),
            PeerMessage::Forwarded {
                partition,
                id,
                reply,
            } => self.owner_answered(
                call,
                Some(from),
                (partition, id),
                reply.map(|reply| *reply).ok_or(None),
            ),
            PeerMessage::Seen(seen) => self.seen(call.now().mono, from, seen),
            PeerMessage::Primary(message) => self.receive_primary(call, from, *message),
            PeerMessage::Group(message) => {
                self.inbox.post(call, GroupInput::Message(from, message))
            }
            PeerMessage::Survey(message) => call.push(Effect::Survey { from, message }),
            PeerMessage::Published { channel, payload } => {
                call.push(Effect::Published { channel, payload })
            }

            // What differs, and which member holds what.
            PeerMessage::Watermark(message) => {
                self.watermarks
                    .receive(call, &self.shards, &self.view(), from, message)
            }
            PeerMessage::Root(root) => self.answer_root(call, from, root),
            PeerMessage::Same(root) => self.same(call, from, root),
            PeerMessage::Hashes { roster, partitions } => {
                self.compare_hashes(call, from, roster, &partitions)
            }
            PeerMessage::Roster {
                founding,
                fingerprint,
                records,
                mutual,
            } => self.receive_roster(call, (from, mutual), founding, (fingerprint, &records)),
            PeerMessage::Closing { closing, mutual } => {
                self.shards.on_shard(closing.partition, |shard| {
                    shard.closing(call, from, closing, mutual)
                })
            }
            PeerMessage::HandoffQuery {
                partition,
                id,
                asker,
                clock,
            } => self.answer_handoff_query(call, from, partition, (id, asker), &clock),
            PeerMessage::HandoffAck { partition, id, to } => {
                self.receive_handoff_ack(call, from, (partition, id, to))
            }

            // A peer pulls.
            PeerMessage::Digest {
                digest,
                fingerprint,
                mutual,
            } => self.receive_digest(call, (from, mutual), &digest, fingerprint),
            PeerMessage::FullRequest(request) => self.shards.on_shard(request.partition, |shard| {
                shard.serve_full(call, from, &request)
            }),
            PeerMessage::FullNext(next) => self
                .shards
                .on_shard(next.partition, |shard| shard.serve_next(call, from, &next)),

            // Answers to the pulls of this node.
            PeerMessage::Delta(delta) => self.receive_rows(call, from, EarlyRows::Delta(delta)),
            PeerMessage::CaughtUp { partition, asker } => {
                self.receive_caught_up(call, from, (partition, asker))
            }
            PeerMessage::Unsure {
                partition,
                asker,
                is_all,
            } => self.receive_unsure(call, from, (partition, asker), is_all),
            PeerMessage::TooFarBehind { partition, asker } => {
                self.receive_too_far_behind(call, from, (partition, asker))
            }
            PeerMessage::FullGone { partition, session } => {
                self.receive_full_gone(call, from, partition, session)
            }
            PeerMessage::FullRows(rows) => self.receive_full_rows(call, from, rows),
            PeerMessage::FullEnd(end) => self.receive_rows(call, from, EarlyRows::FullEnd(end)),
        }
    }

    fn receive_known(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (partition, id, to): (PartitionId, u64, ActorId),
        object: &Object,
    ) {
        let shard = self.shards.of_opening(partition, to);
        if shard.is_some_and(|mut shard| shard.known(call, from, id, object)) {
            self.differ(call, from, vec![partition], true);
        }
    }

    fn receive_forward(
        &self,
        call: &mut Call<'_>,
        (node, partition, id): (NodeId, PartitionId, u64),
        request: Request,
        consistency: Consistency,
    ) {
        let asker = Asker {
            node,
            partition,
            id,
        };
        let role = Role::of(partition, &request, false);
        self.forwarded(call, asker, (request, role), consistency);
    }

    fn receive_roster(
        &self,
        call: &mut Call<'_>,
        (from, mutual): (NodeId, bool),
        founding: Option<Founding>,
        roster: (u64, &[(NodeId, Record)]),
    ) {
        self.learn(call, from, founding, roster);
        if mutual {
            self.tell_roster(call, from, false);
        }
    }

    fn receive_handoff_ack(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (partition, id, to): (PartitionId, u64, ActorId),
    ) {
        if self.shards.of_opening(partition, to).is_some() {
            self.held(call, from, partition, id);
        }
    }

    fn receive_digest(
        &self,
        call: &mut Call<'_>,
        (from, mutual): (NodeId, bool),
        digest: &Digest,
        fingerprint: u32,
    ) {
        let Some(shard) = self.shards.known(digest.partition) else {
            return;
        };
        let behind = shard.lock().answer_digest(call, from, digest, fingerprint);
        if behind && mutual {
            self.differ(call, from, vec![digest.partition], false);
        }
    }

    pub(super) fn take_delta(&self, call: &mut Call<'_>, from: NodeId, delta: Delta) {
        let partition = delta.partition;
        let Some(shard) = self.shards.known(partition) else {
            return;
        };
        let pulled = shard.lock().delta(call, from, delta);
        self.storage.note_commit();
        self.pulled(call, from, partition, pulled);
    }

    fn receive_caught_up(&self, call: &mut Call<'_>, from: NodeId, (id, asker): Opening) {
        let pulled = self.shards.of_opening(id, asker).map(|mut shard| {
            shard.compared_to_the_end(call, from, id);
            Pulled::All(Brought::default())
        });
        self.pulled(call, from, id, pulled);
    }

    fn receive_unsure(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        (id, asker): Opening,
        is_all: bool,
    ) {
        if is_all {
            self.note_exhausted_peer(call, from, (id, asker));
        }
        let pulled = self.shards.of_opening(id, asker).map(|mut shard| {
            shard.give_up_full(from, id);
            Pulled::All(Brought::default())
        });
        self.pulled(call, from, id, pulled);
    }

    fn receive_too_far_behind(&self, call: &mut Call<'_>, from: NodeId, (id, asker): Opening) {
        let pulled = self.shards.of_opening(id, asker).map(|mut shard| {
            shard.need_full(call.now(), from, id);
            Pulled::More(Brought::default())
        });
        self.pulled(call, from, id, pulled);
    }

    fn receive_full_gone(&self, call: &mut Call<'_>, from: NodeId, id: PartitionId, session: u64) {
        let shard = self.shards.known(id);
        let pulled = shard.and_then(|shard| shard.lock().full_gone(call.now(), from, id, session));
        self.pulled(call, from, id, pulled);
    }

    fn receive_full_rows(&self, call: &mut Call<'_>, from: NodeId, rows: FullRows) {
        let (id, shard) = (rows.partition, self.shards.known(rows.partition));
        let pulled = shard.and_then(|shard| shard.lock().full_rows(call, from, rows));
        self.pulled(call, from, id, pulled);
    }

    pub(super) fn take_full_end(&self, call: &mut Call<'_>, from: NodeId, end: FullEnd) {
        let partition = end.partition;
        let Some(mut shard) = self.shards.known(partition).map(|shard| shard.lock()) else {
            return;
        };
        let pulled = shard.full_end(call, from, end);
        let arrives = shard.arriving.contains_key(&partition);
        drop(shard);
        self.storage.note_commit();
        if arrives {
            self.look_for_arrivals(call.now());
        }
        self.pulled(call, from, partition, pulled);
    }
}

/// The partition and durability of a pushed write.
fn pushed_to(message: &PeerMessage) -> Option<(PartitionId, Durability)> {
    match message {
        PeerMessage::Push {
            push, durability, ..
        } => Some((push.partition, *durability)),
        _ => None,
    }
}

impl Shards {
    /// Runs `step` on the shard of a partition that a peer named, if there is such a partition.
    fn on_shard(&self, partition: PartitionId, step: impl FnOnce(&mut Shard)) {
        if let Some(shard) = self.known(partition) {
            step(&mut shard.lock());
        }
    }

    /// Whether this node has such a partition, and `holds` is true for its copy.
    pub(super) fn copy_is(&self, id: PartitionId, holds: impl FnOnce(&Partition) -> bool) -> bool {
        let shard = self.known(id);
        shard.is_some_and(|shard| shard.lock().partition(id).is_some_and(holds))
    }

    /// The shard of a partition, if `asker` is this node's current actor there. Otherwise the
    /// message answers a question that was asked before the partition was opened again.
    pub(super) fn of_opening(
        &self,
        partition: PartitionId,
        asker: ActorId,
    ) -> Option<OrderedGuard<'_, Shard>> {
        let shard = self.known(partition)?.lock();
        let is_it = shard.partition(partition)?.actor() == asker;
        is_it.then_some(shard)
    }
}
