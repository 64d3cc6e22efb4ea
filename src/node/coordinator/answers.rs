//! What becomes of a forwarded request when its owner answers, or when it could not be sent.

use netdb_core::clock::{ActorId, Dot, DotSet, NodeId};
use netdb_core::machine::Now;
use netdb_core::object::Object;
use netdb_core::placement::PartitionId;
use netdb_decisions::Proposal;
use netdb_replication::{Call, Effect, Input, PeerMessage, Reply, RequestError, SeenWrites};
use netdb_store::StoreError;

use super::{Coordinator, route};
use crate::shard::forward::WAITING_MAX;
use crate::shard::quorum::{Awaited, AwaitedWrites};
use crate::shard::route::{Answer, needs_seen, reads_key};
use crate::shard::task::{Task, replied};
use crate::shard::wanted::Lack;

impl Coordinator {
    /// The owner `from` has answered a forwarded request, or did not run it. Without `from`, the
    /// owners lacked writes that clients have seen, and are to be asked again. If none of them runs
    /// the request, this node does.
    pub(crate) fn owner_answered(
        &self,
        call: &mut Call<'_>,
        from: Option<NodeId>,
        (partition, id): (PartitionId, u64),
        answer: Answer,
    ) {
        let view = self.copies.view();
        let Some(shard) = self.copies.known(partition) else {
            return;
        };
        let group = view.group(partition);
        // The next owner matters only if this one did not run the request.
        let is_done = matches!(&answer, Ok(reply) if !matches!(reply, Reply::Failed(_)));
        let is_behind = !is_done && self.is_behind(call.now(), group);
        let replied_by = from.zip(answer.as_ref().ok());
        let lacking = replied_by.map(|(from, reply)| self.note_own_writes(from, partition, reply));
        let mut shard = shard.lock();
        let Some(asked) = shard.forwards.asked(id) else {
            return;
        };
        let is_behind = is_behind || self.is_stale(group, &asked.request);
        let reads = !is_done && needs_seen(&asked.request, group);
        let key = asked.request.key().filter(|_| reads).cloned();
        let may_be_torn = reads && reads_key(&asked.request);
        let mut route = route(
            &mut shard,
            call.now(),
            &view,
            partition,
            is_behind,
            reads.then_some(None),
        );
        if may_be_torn && route.serves {
            route.untorn = self.untorn_owner(group, partition);
        }
        if route.lack == Lack::Something || route.untorn.is_some() {
            let shard = &mut *shard;
            shard.forwards.remember_read(
                shard.partitions.get(&partition).map(Box::as_ref),
                key.as_ref(),
            );
        }
        let mine = shard.forwards.answered(call, route, (from, id), answer);
        if let Some(waiting) = mine {
            let mut client = Some(waiting.client);
            let task = &mut Task {
                arrived: waiting.arrived,
                call: call.again(),
                partition,
                consistency: waiting.consistency,
                view: &view,
                may_stage: false,
                is_drafting: false,
                client: &mut || client.take(),
            };
            let reply = replied(self.run(&mut shard, task, waiting.request));
            if let Some((reply, client)) = reply.zip(client) {
                call.push(client.reply(reply));
            }
        }
        drop(shard);
        let lacking = lacking.filter(|ids| route.serves && !ids.is_empty());
        if let Some((from, lacking)) = from.zip(lacking) {
            self.anti_entropy.differ(call, from, lacking, false);
        }
    }

    /// A message to `peer` was not sent: its queue was full or its link is down.
    pub fn dropped(
        &self,
        now: Now,
        peer: NodeId,
        message: &PeerMessage,
        effects: &mut Vec<Effect>,
    ) {
        let call = &mut Call::new(now, effects);
        if let Some(request) = message.forwards() {
            let busy = RequestError::Busy { limit: WAITING_MAX };
            return self.owner_answered(call, Some(peer), request, Err(Some(busy)));
        }
        if !matches!(
            message,
            PeerMessage::Published { .. } | PeerMessage::Group(_) | PeerMessage::Lease(_)
        ) {
            self.announcer.announce_all_writes();
        }
        match message {
            PeerMessage::Primary(_)
            | PeerMessage::Push { .. }
            | PeerMessage::RangeDelete { .. } => {
                self.anti_entropy.handle(call, Input::PushDropped(peer));
            }
            PeerMessage::Seen(SeenWrites { partition, .. }) => {
                if let Some(shard) = self.copies.known(*partition) {
                    shard
                        .lock()
                        .forwards
                        .seen_through(None)
                        .distrust(|id| id != peer);
                }
            }
            _ => {}
        }
    }

    /// A peer has applied a push that the actor `to` sent.
    pub(crate) fn push_confirmed(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        id: u64,
        to: ActorId,
        was_there: Option<bool>,
    ) {
        if let Some(mut shard) = self.copies.of_opening(partition, to) {
            if let Some(was_there) = was_there {
                shard.quorums.recount(id, was_there);
            }
            shard
                .quorums
                .pushed(call, &self.copies.current_view(), from, partition, id);
        }
    }

    /// Answers the read with this id, which the actor `asker` of a peer has begun.
    pub(crate) fn answer_read(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        id: u64,
        asker: ActorId,
        key: &[u8],
    ) {
        let shard = self.copies.known(partition);
        let row = shard.and_then(|shard| Some(shard.lock().partition(partition)?.object(key)));
        match row {
            Some(Ok(object)) => {
                let known = PeerMessage::Known {
                    partition,
                    id,
                    to: asker,
                    object,
                };
                call.send(from, known);
            }
            // A row that cannot be read is no answer: the peer counts the answers.
            None | Some(Err(StoreError::Rebuilding(_))) => {}
            Some(Err(error)) => call.storage_failed(partition, &error),
        }
    }

    /// A peer asks for a confirmation once the copy here has certain writes.
    pub(crate) fn confirm_when_here(&self, call: &mut Call<'_>, awaited: AwaitedWrites) {
        if let Some(shard) = self.copies.known(awaited.partition) {
            let shard = &mut *shard.lock();
            shard.quorums.add_awaited(call, &shard.partitions, awaited);
        }
    }

    /// Gives the reply to a decision, when each owner in this region has its writes or is excused.
    pub(crate) fn reply_when_visible(&self, call: &mut Call<'_>, proposal: Proposal, reply: Reply) {
        let Some(client) = proposal.client else {
            return;
        };
        let (view, level) = (self.copies.view(), proposal.consistency.write);
        let dots = reply.dots(proposal.request.partition(&self.copies.keyspace()));
        let must_wait = |(id, dot): &(PartitionId, Dot)| {
            let is_lacking = || {
                self.copies
                    .copy_is(*id, |copy| !copy.clock().contains(*dot))
            };
            self.copies.leases().concern(&view, *id, level)
                || view.group(*id).is_owner && is_lacking()
        };
        let dots = Vec::from_iter(dots.filter(must_wait));
        if dots.is_empty() {
            return call.push(client.reply(reply));
        }
        let parts = Awaited::parts(dots.len(), 0, client, reply);
        for ((id, dot), part_of) in dots.into_iter().zip(parts) {
            let shard = &mut *self.copies.shard_of(id).lock();
            if let Some(copy) = shard.partitions.get(&id) {
                let dots = DotSet::from_iter([dot]);
                shard.quorums.await_writes(call, &view, copy, dots, part_of);
            }
        }
    }

    /// A peer has answered a read that the actor `to` began. A row that differs is repaired.
    pub(crate) fn receive_known(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        id: u64,
        to: ActorId,
        object: &Object,
    ) {
        let shard = self.copies.of_opening(partition, to);
        if shard.is_some_and(|mut shard| shard.quorums.known(call, from, id, object)) {
            self.anti_entropy.differ(call, from, vec![partition], true);
        }
    }
}
