//! What becomes of a forwarded request when its owner answers, or when it could not be sent.

use netdb_core::clock::{Dot, DotSet, NodeId};
use netdb_core::machine::Now;
use netdb_core::object::Object;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, ConsistencyLevel, Correction, Durability, Effect, ForwardId, Input, PeerMessage,
    QuestionId, Reply, ReplyTo, RequestError, View,
};
use netdb_store::{InjectedFault, Partition, StoreError};

use super::failover::{answer_from_first_run, first_run_to_await, run_in_copy};
use super::{Coordinator, route};
use crate::shard::Shard;
use crate::shard::forward::WAITING_MAX;
use crate::shard::pending_write::Awaited;
use crate::shard::quorum::AwaitedWrites;
use crate::shard::route::{Answer, PendingForward, lacked, reads_key};
use crate::shard::task::{Task, WithdrawnWrite, conclude};

impl Coordinator {
    /// The owner `from` has answered a forwarded request, or did not run it. Without `from`, the request
    /// has waited to be sent again. If no other owner runs the request, this node does.
    pub(crate) fn owner_answered(
        &self,
        call: &mut Call<'_>,
        from: Option<NodeId>,
        forward: ForwardId,
        answer: Answer,
    ) {
        let (view, partition) = (self.copies.view(), forward.partition);
        let Some(shard) = self.copies.known(partition) else {
            return;
        };
        let group = view.group(partition);
        // The next owner matters only if this one did not run the request.
        let is_done = matches!(&answer, Ok(reply) if !matches!(reply, Reply::Failed(_)));
        let is_behind = !is_done && self.is_behind(call.now(), group);
        let written = answer
            .as_ref()
            .ok()
            .and_then(Reply::dot)
            .filter(|_| is_done);
        let mut shard = shard.lock();
        let Some(asked) = shard.forwards.asked(from, forward) else {
            // The answer to a withdrawn write stands in for its report, which may be lost.
            if let (Some(from), Ok(reply), Some(_)) = (from, answer, written) {
                shard.forwards.note_ran(from, forward, reply);
            }
            return;
        };
        // Only an owner that waits until a write is visible reports that it has run.
        let (is_visible, undone) = (
            asked.ran.is_some(),
            (!is_done).then(|| asked.request.clone()),
        );
        let first_run = asked.first_run.clone().filter(|_| !is_done);
        // A far owner has waited only for its own region, so the write is treated like a far decision.
        let level = asked.consistency.write;
        if let (Some(dot), Ok(reply)) = (written, &answer)
            && from.is_some_and(|owner| view.is_far(owner))
            && self.copies.leases().concern(&view, partition, level)
            && let Some(done) = shard.forwards.take(forward.id)
        {
            drop(shard);
            self.note_own_writes(from, false, [(partition, dot)]);
            return self.reply_when_visible(call, done.client, partition, level, reply.clone());
        }
        let mut route = route(&shard, &view, partition, is_behind);
        if let Some(request) = undone {
            route.untorn = (route.serves && reads_key(&request))
                .then(|| self.untorn_owner(group, partition))
                .flatten();
            route.is_behind |=
                self.is_stale(group, &request) || lacked(&mut shard, partition, &request).is_some();
        }
        // The next owner might lack a run that the copy here has, and repeat the write.
        let has_run = route.serves
            && first_run
                .is_some_and(|run| run_in_copy(&mut shard, view.me, forward, &run).is_some());
        let returned = if has_run {
            shard.forwards.take(forward.id)
        } else {
            (shard.forwards).answered(call, &view, route, from, forward.id, answer)
        };
        if let Some(waiting) = returned {
            self.take_back(call, &view, &mut shard, forward, waiting);
        }
        drop(shard);
        self.note_own_writes(from, is_visible, written.map(|dot| (partition, dot)));
    }

    /// Goes on here with a request that this node has forwarded in vain.
    fn take_back(
        &self,
        call: &mut Call<'_>,
        view: &View,
        shard: &mut Shard,
        forward: ForwardId,
        waiting: PendingForward,
    ) {
        let mut client = Some(waiting.client);
        let client = &mut || client.take();
        let task = &mut Task::new(
            call.again(),
            forward.partition,
            waiting.consistency,
            view,
            client,
        );
        (task.arrived, task.was_forwarded) = (waiting.arrived, true);
        let after = first_run_to_await(self.copies.leases(), view, waiting.first_run.as_ref());
        task.withdrawn = WithdrawnWrite::of(forward, waiting.first_run);
        if !answer_from_first_run(shard, task) {
            let outcome = self.hold(shard, task, waiting.request, after);
            conclude(task, outcome);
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
        if let PeerMessage::Forward(forward) = message {
            let busy = RequestError::Busy { limit: WAITING_MAX };
            return self.owner_answered(call, Some(peer), forward.id, Err(Some(busy)));
        }
        if matches!(
            message,
            PeerMessage::Primary(_) | PeerMessage::Push { .. } | PeerMessage::RangeDelete { .. }
        ) {
            self.anti_entropy.handle(call, Input::PushDropped(peer));
        }
    }

    /// A peer has applied a push.
    pub(crate) fn push_confirmed(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        question: QuestionId,
        correction: Correction,
    ) {
        if let Some(mut shard) = self.copies.of_opening(question) {
            let view = self.copies.current_view();
            // A primary that has not heard of its successor counts without the successor's decisions (R77).
            if correction != Correction::None
                && (self.inbox.last_referee_of(&view, question.partition) == Some(from)
                    || shard.quorums.has_asked(question.id, from)
                    || self.copies.breaks(InjectedFault::TrustAnyReferee))
            {
                shard.quorums.correct(call, question.id, correction);
            }
            shard
                .quorums
                .pushed(call, &view, from, question.partition, question.id);
        }
    }

    /// Answers a peer's read of several replicas.
    pub(crate) fn answer_read(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        question: QuestionId,
        key: &[u8],
    ) {
        let partition = question.partition;
        let row = self.copies.known(partition).and_then(|shard| {
            let shard = shard.lock();
            let copy = shard.partition(partition)?;
            Some(shard.policy.limits.strings(copy, key).object())
        });
        match row {
            Some(Ok(object)) => call.send(from, PeerMessage::Known(question, object)),
            // A row that cannot be read is no answer: the peer counts the answers.
            None | Some(Err(StoreError::Rebuilding(_) | StoreError::ReadTooLong { .. })) => {}
            Some(Err(error)) => call.storage_failed(partition, &error),
        }
    }

    /// A peer asks for a confirmation once the copy here has certain writes.
    pub(crate) fn confirm_when_here(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        question: QuestionId,
        dots: &DotSet,
        durability: Durability,
    ) {
        if let Some(shard) = self.copies.known(question.partition) {
            let awaited = AwaitedWrites::new(call.now().mono, from, question, dots, durability);
            let shard = &mut *shard.lock();
            shard.quorums.add_awaited(call, &shard.partitions, awaited);
        }
    }

    /// Gives the reply to a decision or a far write of `partition` when each owner in this region has its
    /// writes or is excused.
    pub(crate) fn reply_when_visible(
        &self,
        call: &mut Call<'_>,
        client: ReplyTo,
        partition: PartitionId,
        level: ConsistencyLevel,
        reply: Reply,
    ) {
        let view = self.copies.view();
        let must_wait = |(id, dot): &(PartitionId, Dot)| {
            let is_lacking = |copy: &Partition| !copy.clock().contains(*dot);
            self.copies.leases().concern(&view, *id, level)
                || view.group(*id).is_owner && self.copies.copy_is(*id, is_lacking)
        };
        let dots = Vec::from_iter(reply.dots(partition).filter(must_wait));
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

    /// A peer has answered a read. A row that differs is repaired.
    pub(crate) fn receive_known(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        question: QuestionId,
        object: &Object,
    ) {
        let shard = self.copies.of_opening(question);
        if shard.is_some_and(|mut shard| shard.quorums.known(call, from, question.id, object)) {
            self.anti_entropy
                .differ(call, from, vec![question.partition], true);
        }
    }
}
