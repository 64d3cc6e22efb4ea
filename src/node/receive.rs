//! Handles the messages of peers.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Data;
use super::coordinator::route::Role;
use super::durability::confirmations::ReceivedRange;
use super::effect::{Asker, Call, Effect};
use super::lock_order::OrderedGuard;
use super::shard::{Brought, Pulled, Shard};
use crate::clock::{ActorId, NodeId};
use crate::machine::Now;
use crate::placement::PartitionId;
use crate::replication::{Durability, PeerMessage};
use crate::store::exchange::FullEnd;

/// Most pushes applied in one step. That takes less than a millisecond, during which no other
/// request of the shard is served.
const TOGETHER_MAX: usize = 64;

impl Data {
    /// Handles a peer's messages in order. Consecutive writes of one partition are applied
    /// together.
    pub fn receive_all(
        &self,
        now: Now,
        from: NodeId,
        messages: impl IntoIterator<Item = PeerMessage>,
        effects: &mut Vec<Effect>,
    ) {
        let call = &mut Call { now, effects };
        let mut messages = messages.into_iter().peekable();
        while let Some(message) = messages.next() {
            let PeerMessage::Push {
                id,
                push,
                durability,
            } = message
            else {
                self.receive_other(call, from, message);
                continue;
            };
            let of = (push.partition, durability);
            let mut pushes = vec![(id, Arc::unwrap_or_clone(push))];
            while pushes.len() < TOGETHER_MAX
                && let Some(PeerMessage::Push { id, push, .. }) =
                    messages.next_if(|next| pushed_to(next) == Some(of))
            {
                pushes.push((id, Arc::unwrap_or_clone(push)));
            }
            self.receive_pushes(call, from, of, pushes);
        }
        self.end_waits(call);
    }

    /// Handles any message but a push. While the write gate is closed, messages with data to store
    /// are dropped.
    fn receive_other(&self, call: &mut Call<'_>, from: NodeId, message: PeerMessage) {
        if message.is_kept() && self.gate.is_closed() {
            return;
        }
        if self.awaits.load(Ordering::Relaxed) {
            self.heard(call, from);
        }
        match message {
            PeerMessage::Pushed { partition, id, to } => {
                self.push_confirmed(call, from, (partition, id, to));
            }
            PeerMessage::Read {
                partition,
                id,
                asker,
                key,
            } => {
                if let Some(shard) = self.known_shard(partition) {
                    let shard = shard.lock();
                    shard.answer_read(call, from, partition, (id, asker), &key);
                }
            }
            PeerMessage::Known {
                partition,
                id,
                to,
                object,
            } => {
                let Some(mut shard) = self.shard_of_opening(partition, to) else {
                    return;
                };
                let differs = shard.known(call, from, id, &object);
                drop(shard);
                if differs {
                    self.differ(call, from, vec![partition], true);
                }
            }
            PeerMessage::Digest {
                digest,
                fingerprint,
                mutual,
            } => {
                let Some(shard) = self.known_shard(digest.partition) else {
                    return;
                };
                let behind = shard.lock().answer_digest(call, from, &digest, fingerprint);
                if behind && mutual {
                    let partitions = vec![digest.partition];
                    self.differ(call, from, partitions, false);
                }
            }
            PeerMessage::Closing { closing, mutual } => {
                if let Some(shard) = self.known_shard(closing.partition) {
                    shard.lock().closing(call, from, closing, mutual);
                }
            }
            PeerMessage::Primary(message) => self.receive_primary(call, from, *message),
            PeerMessage::Seen(seen) => self.seen(call.now.mono, from, seen),
            PeerMessage::RangeDelete {
                id,
                deletion,
                durability,
            } => {
                let range = ReceivedRange {
                    from,
                    id,
                    durability,
                    deletion,
                };
                self.receive_range(call, range);
            }
            PeerMessage::Published { channel, payload } => {
                call.push(Effect::Published { channel, payload });
            }
            other => self.receive_comparison(call, from, other),
        }
    }

    /// Handles messages about what differs and which node holds what.
    fn receive_comparison(&self, call: &mut Call<'_>, from: NodeId, message: PeerMessage) {
        match message {
            PeerMessage::Root(root) => self.answer_root(call, from, root),
            PeerMessage::Same(root) => self.same(call, from, root),
            PeerMessage::Hashes { roster, partitions } => {
                self.compare_hashes(call, from, roster, &partitions);
            }
            PeerMessage::Roster {
                founding,
                fingerprint,
                records,
                mutual,
            } => {
                self.learn(call, from, founding, (fingerprint, &records));
                if mutual {
                    self.tell_roster(call, from, false);
                }
            }
            PeerMessage::Forward {
                partition,
                id,
                consistency,
                request,
            } => {
                let asker = Asker {
                    node: from,
                    partition,
                    id,
                };
                let role = Role::of(partition, &request, false);
                self.forwarded(call, asker, (request, role), consistency);
            }
            PeerMessage::Forwarded {
                partition,
                id,
                reply,
            } => {
                let answer = reply.map(|reply| *reply).ok_or(None);
                self.owner_answered(call, Some(from), (partition, id), answer);
            }
            PeerMessage::HandoffQuery {
                partition,
                id,
                asker,
                clock,
            } => self.answer_handoff_query(call, from, partition, (id, asker), &clock),
            PeerMessage::HandoffAck { partition, id, to } => {
                if self.shard_of_opening(partition, to).is_some() {
                    self.held(call, from, partition, id);
                }
            }
            PeerMessage::FullRequest(request) => {
                if let Some(shard) = self.known_shard(request.partition) {
                    shard.lock().serve_full(call, from, &request);
                }
            }
            PeerMessage::FullNext(next) => {
                if let Some(shard) = self.known_shard(next.partition) {
                    shard.lock().serve_next(call, from, &next);
                }
            }
            answer => {
                if let Some((partition, pulled)) = self.receive_answer(call, from, answer) {
                    self.pulled(call, from, partition, pulled);
                }
            }
        }
    }

    /// Handles an answer to a pull. Returns the partition and what the pull has brought; nothing if
    /// the message does not belong to the running pull.
    fn receive_answer(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        message: PeerMessage,
    ) -> Option<(PartitionId, Pulled)> {
        let nothing = Brought::default();
        match message {
            PeerMessage::Delta(delta) => {
                let partition = delta.partition;
                let pulled = self.known_shard(partition)?.lock().delta(call, from, delta);
                self.note_commit(*self.durability.read());
                Some((partition, pulled?))
            }
            PeerMessage::CaughtUp { partition, asker } => {
                let mut shard = self.shard_of_opening(partition, asker)?;
                shard.compared_to_the_end(call, from, partition);
                Some((partition, Pulled::All(nothing)))
            }
            PeerMessage::Unsure {
                partition,
                asker,
                is_all,
            } => {
                if is_all {
                    self.note_exhausted_peer(call, from, (partition, asker));
                }
                let mut shard = self.shard_of_opening(partition, asker)?;
                shard.give_up_full(from, partition);
                Some((partition, Pulled::All(nothing)))
            }
            PeerMessage::TooFarBehind { partition, asker } => {
                let mut shard = self.shard_of_opening(partition, asker)?;
                shard.need_full(call.now, from, partition);
                Some((partition, Pulled::More(nothing)))
            }
            PeerMessage::FullGone { partition, session } => {
                let mut shard = self.known_shard(partition)?.lock();
                Some((
                    partition,
                    shard.full_gone(call.now, from, partition, session)?,
                ))
            }
            PeerMessage::FullRows(rows) => {
                let partition = rows.partition;
                let mut shard = self.known_shard(partition)?.lock();
                Some((partition, shard.full_rows(call, from, rows)?))
            }
            PeerMessage::FullEnd(end) => {
                let partition = end.partition;
                Some((partition, self.receive_full_end(call, from, end)?))
            }
            // Handled by the functions above.
            PeerMessage::Push { .. }
            | PeerMessage::Pushed { .. }
            | PeerMessage::Read { .. }
            | PeerMessage::Known { .. }
            | PeerMessage::Root(_)
            | PeerMessage::Same(_)
            | PeerMessage::Hashes { .. }
            | PeerMessage::Roster { .. }
            | PeerMessage::Forward { .. }
            | PeerMessage::Forwarded { .. }
            | PeerMessage::HandoffQuery { .. }
            | PeerMessage::HandoffAck { .. }
            | PeerMessage::Digest { .. }
            | PeerMessage::Closing { .. }
            | PeerMessage::FullRequest(_)
            | PeerMessage::FullNext(_)
            | PeerMessage::Seen(_)
            | PeerMessage::Primary(_)
            | PeerMessage::RangeDelete { .. }
            | PeerMessage::Published { .. } => None,
        }
    }

    fn receive_full_end(&self, call: &mut Call<'_>, from: NodeId, end: FullEnd) -> Option<Pulled> {
        let partition = end.partition;
        let mut shard = self.known_shard(partition)?.lock();
        let pulled = shard.full_end(call, from, end);
        let arrives = shard.arriving.contains_key(&partition);
        drop(shard);
        self.note_commit(*self.durability.read());
        if arrives {
            self.look_for_arrivals(call.now);
        }
        pulled
    }

    /// The shard of a partition, if `asker` is this node's current actor there. Otherwise the
    /// message answers a question that was asked before the partition was opened again.
    pub(super) fn shard_of_opening(
        &self,
        partition: PartitionId,
        asker: ActorId,
    ) -> Option<OrderedGuard<'_, Shard>> {
        let shard = self.known_shard(partition)?.lock();
        let is_it = shard.partition(partition)?.actor() == asker;
        is_it.then_some(shard)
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
