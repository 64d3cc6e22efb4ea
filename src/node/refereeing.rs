//! Passes the plain writes that reach a copy to its [`Referee`](netdb_replication::Referee), and acts on
//! the verdicts (PROTOCOL 3.14).
//!
//! Most writes need no verdict, because their writer has seen all that the referee has of their key.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::clock::{Clock, Dot, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::{key_of, shared_key_of};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_decisions::{GroupInput, Inbox};
use netdb_replication::{
    Arrival, Call, Consistency, ConsistencyLevel, Correction, Effect, Overlap, PeerMessage, Reply,
    ReplyTo, Review, View,
};
use netdb_store::PushArrival;

use crate::copies::Copies;
use crate::shard::push_batch::ReceivedPush;
use crate::shard::task::{Task, conclude};
use crate::shard::verdicts::Verdict;
use crate::shard::{Shard, refereed};

/// This node as the referee of one partition.
pub(crate) struct Refereeing<'a> {
    copies: &'a Copies,
    inbox: &'a Inbox,
    view: &'a View,
    id: PartitionId,
}

impl<'a> Refereeing<'a> {
    pub(crate) fn new(
        copies: &'a Copies,
        inbox: &'a Inbox,
        view: &'a View,
        id: PartitionId,
    ) -> Self {
        Self {
            copies,
            inbox,
            view,
            id,
        }
    }

    /// None if another node is the referee, and for the system partition, which has none.
    pub(crate) fn of(
        copies: &'a Copies,
        inbox: &'a Inbox,
        view: &'a View,
        id: PartitionId,
    ) -> Option<Self> {
        (id != SYSTEM && inbox.referee_of(view, id) == Some(view.me))
            .then(|| Self::new(copies, inbox, view, id))
    }

    /// Prepares for a request of this node's own, which sees the whole copy. Returns whether its writes
    /// need a verdict all the same.
    pub(crate) fn expect_own(&self, shard: &mut Shard, key: &Bytes) -> bool {
        let parts = refereed(shard, self.id);
        let Some((copy, referee)) = parts.filter(|(_, referee)| referee.is_ahead(key)) else {
            return false;
        };
        referee.expect(copy, [key.clone()].into_iter());
        true
    }

    /// Follows up on a request of this node's own.
    pub(crate) fn judge_own(&self, shard: &mut Shard, call: &mut Call<'_>, needs_verdict: bool) {
        if let Some((copy, referee)) = refereed(shard, self.id) {
            let (actor, n) = (copy.actor(), copy.clock().base(copy.actor()));
            referee.note_reviewed(Dot { actor, n });
        }
        if needs_verdict {
            let overlaps = shard.quorums.take_own_overlaps();
            self.judge(shard, call, overlaps);
        }
    }

    /// Prepares for the pushes of a peer, before the copy applies them. Returns the indexes of those that
    /// need a verdict, each with what the copy has.
    pub(crate) fn expect(
        &self,
        shard: &mut Shard,
        now: Instant,
        pushes: &[ReceivedPush],
    ) -> Vec<(usize, Arrival)> {
        let Some((copy, first)) = shard.partitions.get_mut(&self.id).zip(pushes.first()) else {
            return Vec::new();
        };
        let referee = shard.referees.entry(self.id).or_default();
        let reviewed = || (pushes.iter().enumerate()).filter(|(_, one)| one.review != Review::None);
        // The later pushes of the batch have seen at least as much as the first one.
        let unseen = copy.history().keys_unseen_by(&first.push);
        // For each key that needs verdicts, whether its writer may have missed a write that the copy has.
        let mut keys = BTreeMap::<Bytes, bool>::new();
        let mut of_rows = Vec::with_capacity(pushes.len());
        for (_, ReceivedPush { push, review, .. }) in reviewed() {
            let (key, of_row) = (shared_key_of(&push.key), copy.note_arrival(push));
            referee.note_reviewed(push.dot);
            if *review == Review::DeletionEnd {
                copy.note_deletion(&key);
            }
            // A length or a deletion depends on all elements, and a context does not show the gaps in
            // what its writer has seen.
            let is_contested = matches!(review, Review::Length | Review::DeletionEnd)
                || of_row == PushArrival::Overlapping
                || unseen.as_ref().is_none_or(|of| of.contains_key(&key[..]));
            if is_contested || referee.is_ahead(&key) {
                *keys.entry(key).or_default() |= is_contested;
            }
            of_rows.push(of_row);
        }
        if keys.is_empty() {
            return Vec::new();
        }
        let is_in_order = follow_without_gap(copy.clock(), pushes);
        let arrival = |((at, one), of_row): ((usize, &ReceivedPush), PushArrival)| {
            let key = key_of(&one.push.key);
            let is_key_contested = *keys.get(&*key)?;
            // A write that a current copy lacks was not acknowledged, so a length need not count it.
            let has_earlier = one.review == Review::Length && self.is_current(now)
                || one.has_predecessors_in(copy.clock(), |node| self.needs_writes_of(node));
            let arrival = Arrival {
                is_key_contested,
                is_row_contested: of_row == PushArrival::Overlapping,
                lacks_earlier: !(is_in_order && has_earlier),
                unseen_writes: (unseen.as_ref().filter(|_| is_in_order))
                    .map(|of| of.get(&*key).copied().unwrap_or(0)),
                may_be_first_run: shard.repeats.may_be_first_run(&one.push),
            };
            (of_row != PushArrival::Ordered).then_some((at, arrival))
        };
        let arrivals = reviewed().zip(of_rows).filter_map(arrival).collect();
        referee.expect(copy, keys.into_keys());
        arrivals
    }

    /// Whether the copy has all writes that have been acknowledged.
    fn is_current(&self, now: Instant) -> bool {
        let leases = self.copies.leases();
        self.view.group(self.id).is_owner
            && !leases.is_isolated(Some(self.id))
            && leases.is_current(Some(self.id), now)
    }

    /// Whether a verdict depends on the writes of a node or group being in the copy. A near primary knows
    /// its pending decisions, and the writes of other regions only merge.
    fn needs_writes_of(&self, node: NodeId) -> bool {
        if self.view.may_be_group(node) {
            !self.view.decides_nearby(self.id)
        } else {
            !self.view.is_far(node)
        }
    }

    /// Gives verdicts on writes that were expected, and that the copy has applied since.
    pub(crate) fn judge(&self, shard: &mut Shard, call: &mut Call<'_>, overlaps: Vec<Overlap>) {
        let Some((copy, referee)) = refereed(shard, self.id) else {
            return;
        };
        let (now, is_behind) = (call.now(), copy.rows().is_behind());
        let dots = Vec::from_iter(overlaps.iter().map(|of| of.push().dot));
        let mut judged = Vec::from_iter(overlaps.into_iter().filter_map(|of| referee.enqueue(of)));
        judged.append(&mut referee.judge(self.view, now.wall_ms));
        if !dots.is_empty() && referee.has_conflicts() {
            self.inbox.post(call, GroupInput::Conflict(self.id));
        }
        let has_waiting = referee.waiting().next().is_some();
        for dot in dots.into_iter().filter(|_| has_waiting) {
            shard.verdicts.add(now.mono, dot, Verdict::Pending);
        }
        for overlap in judged {
            let (dot, correction) = (overlap.push().dot, overlap.correction());
            if has_waiting || correction != Correction::None {
                shard
                    .verdicts
                    .add(now.mono, dot, Verdict::Confirmed(correction));
            }
            if overlap.has_losers() {
                self.remove_losers(shard, call, &overlap);
            } else {
                (shard.quorums).confirm_push(call, overlap.writer(), correction, is_behind);
            }
        }
    }

    /// Where a decision would take a far round trip, the referee removes the losers of a conflict by a
    /// plain write. It confirms the writer's push when that write is visible.
    fn remove_losers(&self, shard: &mut Shard, call: &mut Call<'_>, overlap: &Overlap) {
        let Some(copy) = shard.partitions.get_mut(&self.id) else {
            return;
        };
        let (writer, is_behind) = (overlap.writer(), copy.rows().is_behind());
        copy.meet(&self.view.group(self.id).receivers(), false);
        let removals = (overlap.settle(copy, call.now().wall_ms)).unwrap_or_default();
        if removals.is_empty() {
            return (shard.quorums).confirm_push(call, writer, overlap.correction(), is_behind);
        }
        #[cfg(feature = "testing")]
        self.inbox.observe_removals(overlap, copy, &removals);
        let (to, message) = (
            writer.node,
            PeerMessage::Pushed(writer.question, overlap.correction()),
        );
        let mut client = Some(ReplyTo::Wait(Box::new(move |reply| match reply {
            Reply::Failed(_) => Effect::TakeIn,
            _ => Effect::Send { to, message },
        })));
        let consistency = Consistency {
            write: ConsistencyLevel::LocalQuorum,
            durability: writer.durability,
            ..Consistency::default()
        };
        let client = &mut || client.take();
        let task = &mut Task::new(call.again(), self.id, consistency, self.view, client);
        let needs = task.needs(0, is_behind);
        let reply = (shard.quorums).replicate(task, removals, None, needs, Reply::Deleted(None));
        conclude(task, Ok(reply));
    }
}

/// Whether a copy with this clock will have one writer's writes up to the last of its `pushes`, and no later ones.
fn follow_without_gap(clock: &Clock, pushes: &[ReceivedPush]) -> bool {
    let Some(Dot { actor, n }) = pushes.last().map(|last| last.push.dot) else {
        return false;
    };
    let extended = |base: u64, one: &ReceivedPush| base + u64::from(one.push.dot.n == base + 1);
    pushes.iter().fold(clock.base(actor), extended) == n && clock.top(actor) <= n
}
