//! What becomes of a forwarded request when its owner answers, or when it could not be sent.

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::Now;
use netdb_core::object::Object;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Effect, Input, PeerMessage, Reply, RequestError, SeenWrites};

use super::{Coordinator, route};
use crate::shard::forward::WAITING_MAX;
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
        let lacking = self.barrier.note_own_writes(call, from, partition, &answer);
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
        let before = call.effects().len();
        let mine = shard.forwards.answered(call, route, (from, id), answer);
        if let Some(waiting) = mine {
            let mut client = Some(waiting.client);
            let task = &mut Task {
                call: call.again(),
                partition,
                consistency: waiting.consistency,
                view: &view,
                may_stage: false,
                client: &mut || client.take(),
            };
            let reply = replied(self.run(&mut shard, task, waiting.request));
            if let Some((reply, client)) = reply.zip(client) {
                call.push(client.reply(reply));
            }
        }
        drop(shard);
        if route.serves && is_done {
            self.barrier.hold(call.effects(), before);
        }
        if let Some(from) = from.filter(|_| route.serves && !lacking.is_empty()) {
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
            PeerMessage::Published { .. } | PeerMessage::Group(_)
        ) {
            self.barrier.announce_all_writes();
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
    ) {
        if let Some(mut shard) = self.copies.of_opening(partition, to) {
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
        if let Some(shard) = self.copies.known(partition) {
            let shard = &mut *shard.lock();
            if let Some(copy) = shard.partitions.get(&partition) {
                shard
                    .quorums
                    .answer_read(call, from, copy, (id, asker), key);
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
