//! The rows that peers send: pushes, range deletions, deltas and full syncs. They are merged at once,
//! unless they have overtaken pushes, or the log of decisions.

use std::collections::BTreeSet;
use std::sync::Arc;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::consistency::Durability;
use netdb_core::machine::Instant;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_decisions::{GroupInput, Inbox};
use netdb_replication::{
    Call, Correction, EarlyRows, Effect, Ordered, Overlap, PeerMessage, Rank, Review, UNAWAITED,
    WaitingWriter, WriteWait,
};
use netdb_store::exchange::Push;
use netdb_store::{Applied, InjectedFault, Partition};

use crate::anti_entropy::{AntiEntropy, EarlyFetches};
use crate::copies::Copies;
use crate::refereeing::Refereeing;
use crate::shard::Shard;
use crate::shard::push_batch::{PushBatch, ReceivedPush};
use crate::shard::removals::ReceivedRange;
use crate::shard::verdicts::Verdict;

/// Merges the rows of peers into the copies.
pub(crate) struct IncomingRows {
    copies: Arc<Copies>,
    anti_entropy: Arc<AntiEntropy>,
    inbox: Arc<Inbox>,
    early_fetches: Ordered<EarlyFetches>,
}

impl IncomingRows {
    pub(crate) fn new(
        copies: Arc<Copies>,
        anti_entropy: Arc<AntiEntropy>,
        inbox: Arc<Inbox>,
    ) -> Self {
        Self {
            copies,
            anti_entropy,
            inbox,
            early_fetches: Ordered::new(Rank::Node, EarlyFetches::default()),
        }
    }

    /// Takes pushes of one partition.
    pub(crate) fn receive_pushes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        durability: Durability,
        pushes: &mut Vec<ReceivedPush>,
    ) {
        self.prepare(call, from, partition, durability, pushes);
        if !pushes.is_empty() {
            self.take_pushes(call, from, partition, durability, pushes);
        }
    }

    /// Does what new pushes need before they are applied. A push with a version of a decision that the log
    /// has not brought yet is taken out and waits for the log. Few pushes have any version of another writer.
    fn prepare(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        durability: Durability,
        pushes: &mut Vec<ReceivedPush>,
    ) {
        self.relay(call, from, pushes);
        for ReceivedPush { push, review, .. } in pushes.iter() {
            if let Review::Repeat(before_ms) = review
                && let Some(mut shard) = self.copies.known(partition).map(Ordered::lock)
            {
                shard.repeats.add_push(push, *before_ms);
            }
        }
        let has_others = |push: &Push| push.versions.dots().any(|of| of.actor != push.dot.actor);
        if pushes.iter().any(|one| has_others(&one.push)) {
            for one in std::mem::take(pushes) {
                let rows = EarlyRows::Push(one.id, Arc::unwrap_or_clone(one.push), durability);
                if self.is_ahead_of_log(&rows) || self.would_tear(&rows) {
                    self.receive_rows(call, from, rows);
                } else if let EarlyRows::Push(_, push, _) = rows {
                    let push = push.into();
                    pushes.push(ReceivedPush { push, ..one });
                }
            }
        }
    }

    /// Takes a delta or the end of a full sync, unless some of its writes may still come as pushes (R74).
    pub(crate) fn receive_fetched(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        let (id, view) = (rows.partition(), self.copies.view());
        let pushed = (rows.last_dots().into_iter())
            .filter(|last| view.gets_pushes_of(last.actor.node))
            .map(|last| (id, DotSet::up_to(last)));
        let mut pushes = WriteWait::new(call.now().mono, pushed);
        let is_early = !pushes.is_over(&|id, dots| self.copies.lacks(id, dots))
            && id != SYSTEM
            && self.copies.serves(id)
            && !self.copies.breaks(InjectedFault::OvertakePushes);
        let due = if is_early {
            self.early_fetches.lock().hold(from, rows, pushes)
        } else {
            Some(rows)
        };
        if let Some(rows) = due {
            self.receive_rows(call, from, rows);
        }
    }

    /// Takes the fetched rows whose wait for pushes is over. Returns whether there were any.
    pub(crate) fn take_early_fetches(&self, call: &mut Call<'_>) -> bool {
        let lacks = &|id, dots: &_| self.copies.lacks(id, dots);
        let due = self.early_fetches.lock().take_due(call.now().mono, lacks);
        let has_any = !due.is_empty();
        for (from, rows) in due {
            self.receive_rows(call, from, rows);
        }
        has_any
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.early_fetches.lock().deadline()
    }

    /// Merges rows, or leaves them to the group if they are ahead of its log.
    fn receive_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        if self.is_ahead_of_log(&rows) {
            self.inbox
                .post(call, GroupInput::Early(from, Box::new(rows)));
        } else {
            self.take_rows(call, from, rows);
        }
    }

    /// Merges rows into their copy. If they tear the copy, it is marked twice: before the merge for
    /// readers, and after it for the group, which may have read the clocks in between.
    pub(crate) fn take_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        let tears = (self.would_tear(&rows)).then(|| self.inbox.tears_of(rows.partition()));
        tears.inspect(|tears| tears.tear(Some(from)));
        self.merge_rows(call, from, rows);
        tears.inspect(|tears| tears.tear(Some(from)));
    }

    /// Merges rows without marking their copy as torn. The write gate may have closed while they waited.
    pub(crate) fn merge_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows) {
        let parts = self.copies.bundle_parts();
        let _fetch = (self.may_split_bundle(&rows)).then(|| parts.begin_fetch(rows.partition()));
        match rows {
            EarlyRows::Push(id, push, durability) => {
                let partition = push.partition;
                let pushes = &mut vec![ReceivedPush {
                    id,
                    push: push.into(),
                    review: Review::None,
                    above_gaps: None,
                }];
                self.take_pushes(call, from, partition, durability, pushes);
                self.flush_pushes(call);
            }
            _ if self.copies.gate().is_closed() => {}
            EarlyRows::Delta(delta) => {
                let is_referee = self.is_referee(delta.partition, self.copies.me());
                self.anti_entropy.take_delta(call, from, delta, is_referee)
            }
            EarlyRows::FullEnd(end) => self.anti_entropy.take_full_end(call, from, end),
        }
    }

    /// Whether these rows may bring a part of a bundle that was written in this region.
    fn may_split_bundle(&self, rows: &EarlyRows) -> bool {
        let view = self.copies.view();
        let is_near_node = |name| !view.may_be_group(name) && !view.is_far(name);
        let brings = |copy: &Partition| rows.bring_writes_of(is_near_node, copy);
        view.has_regions() && self.copies.copy_is(rows.partition(), brings)
    }

    /// Whether merging these rows would tear their copy.
    fn would_tear(&self, rows: &EarlyRows) -> bool {
        let (id, view) = (rows.partition(), self.copies.view());
        let tears = |copy: &Partition| {
            matches!(rows, EarlyRows::FullEnd(_)) && !copy.rows().is_whole()
                || rows.bring_writes_of(|name| view.may_be_group(name), copy)
        };
        id != SYSTEM && view.group(id).should_hold && self.copies.copy_is(id, tears)
    }

    /// Whether rows have writes of decisions that the log is about to bring. They may have only a
    /// part of one.
    pub(crate) fn is_ahead_of_log(&self, rows: &EarlyRows) -> bool {
        let id = rows.partition();
        let group = self.inbox.awaited_group(id);
        group.is_some_and(|group| {
            self.copies
                .copy_is(id, |copy| rows.bring_writes_of(|name| name == group, copy))
        })
    }

    /// Receives a peer's range deletion.
    pub(crate) fn receive_range(&self, call: &mut Call<'_>, mut range: ReceivedRange) {
        let (from, id) = (range.from, range.deletion.partition);
        self.prepare(call, from, id, range.durability, &mut range.pushes);
        if self.copies.gate().why_refused(true).is_some() {
            return self.copies.gate().miss();
        }
        if self.copies.view().is_departing {
            return;
        }
        // After a concurrent deletion the pushes change no element, and the referee must count them now.
        let is_second =
            |copy: &Partition| copy.is_too_early(&range.deletion) && range.follows_deletion(copy);
        if self.copies.copy_is(id, is_second) || self.copies.breaks(InjectedFault::OvertakeRanges) {
            self.take_pushes(call, from, id, range.durability, &mut range.pushes);
        }
        if let Some(mut shard) = self.copies.known(id).map(Ordered::lock) {
            shard.removals.add(range);
            self.take_ranges(&mut shard, call, id);
        }
    }

    /// Applies the range deletions that came too early, or fetches the writes that they wait for.
    pub(crate) fn take_early_ranges(&self, call: &mut Call<'_>) {
        let (mut has_any, mut late) = (false, Vec::new());
        for mut shard in self.copies.shards().iter().map(Ordered::lock) {
            for id in shard.removals.waiting() {
                self.take_ranges(&mut shard, call, id);
                let Shard {
                    partitions,
                    removals,
                    ..
                } = &mut *shard;
                let from = partitions
                    .get(&id)
                    .and_then(|copy| removals.take_late(call.now().mono, copy));
                late.extend(from.map(|from| (from, id)));
                has_any = true;
            }
        }
        if has_any {
            self.flush_pushes(call);
        }
        for (from, id) in late {
            if self.copies.current_view().reachable.contains(&from) {
                self.anti_entropy.differ(call, from, vec![id], false);
            }
        }
    }

    /// Applies the range deletions that are ready, each with its pushes under the same lock (R73).
    fn take_ranges(&self, shard: &mut Shard, call: &mut Call<'_>, partition: PartitionId) {
        while let Some(copy) = shard.partitions.get_mut(&partition)
            && let Some(range) = shard.removals.take_ready(copy)
        {
            if !shard.removals.apply(call, &mut shard.quorums, copy, &range) {
                continue;
            }
            let ReceivedRange {
                from,
                durability,
                mut pushes,
                ..
            } = range;
            self.copies.storage().note_commit_at(durability);
            self.copies.installs().start(call);
            if !self.is_referee(partition, from) {
                pushes.iter_mut().for_each(|one| one.review = Review::None);
            }
            self.take_batch(
                shard,
                call,
                &mut PushBatch {
                    from,
                    partition,
                    durability,
                    pushes,
                },
            );
        }
    }

    /// Passes on in this region the writes that a far member has made and does not wait for (R51). Only a
    /// write that comes from its own node is passed on, so none goes round in circles.
    fn relay(&self, call: &mut Call<'_>, from: NodeId, pushes: &[ReceivedPush]) {
        let view = self.copies.current_view();
        if !view.is_far(from) {
            return;
        }
        for ReceivedPush { id, push, .. } in pushes {
            if *id == UNAWAITED && push.dot.actor.node == from {
                call.push_to_each(&view.group(push.partition).near().pushed, push);
            }
        }
    }

    /// Applies pushed writes of one partition, or holds them in the causal buffer. They are staged:
    /// call [`flush_pushes`](Self::flush_pushes) before the effects leave.
    fn take_pushes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        durability: Durability,
        pushes: &mut Vec<ReceivedPush>,
    ) {
        let Some(mut locked) = self.copies.known(partition).map(Ordered::lock) else {
            return;
        };
        let (shard, view) = (&mut *locked, self.copies.current_view());
        let mut batch = PushBatch {
            from,
            partition,
            durability,
            pushes: std::mem::take(pushes),
        };
        let is_reviewed = batch.pushes.iter().any(|one| one.review != Review::None);
        if is_reviewed && !self.is_referee(partition, from) {
            (batch.pushes.iter_mut()).for_each(|one| one.review = Review::None);
        } else if let Some(copy) = shard.partitions.get(&partition)
            && is_reviewed
            && !self.copies.breaks(InjectedFault::RefereeByArrival)
        {
            let clock = shard.removals.received(copy);
            (shard.causal_buffer).hold_early(call.now().mono, &view, &clock, &mut batch);
        }
        self.take_batch(shard, call, &mut batch);
        // The caller uses the memory again.
        *pushes = batch.pushes;
    }

    /// Drops the pushes that this node must not store now.
    fn drop_refused(&self, pushes: &mut Vec<ReceivedPush>) {
        let (gate, before) = (self.copies.gate(), pushes.len());
        if gate.is_closed() {
            pushes.retain(|ReceivedPush { push, .. }| {
                let deletes = push.versions.unclaimed().next().is_none();
                gate.why_refused(deletes).is_none()
            });
        }
        if pushes.len() < before {
            gate.miss();
        }
        // A departing node takes no writes, because its successors have confirmed only what it
        // holds now.
        if self.copies.current_view().is_departing {
            pushes.clear();
        }
    }

    /// Applies a batch, and then the waiting pushes that follow from it.
    fn take_batch(&self, shard: &mut Shard, call: &mut Call<'_>, batch: &mut PushBatch) {
        let (id, view) = (batch.partition, self.copies.current_view());
        let mut released;
        let mut next = Some(batch);
        while let Some(batch) = next {
            self.drop_refused(&mut batch.pushes);
            if batch.pushes.is_empty() {
                break;
            }
            shard.quorums.reports().cancel_withdrawn_reviews(batch);
            let has_repeats = shard.repeats.has_any(id);
            let examined = batch.pushes.iter().take_while(|_| has_repeats);
            let rows = Vec::from_iter(examined.map(|one| one.push.key.clone()));
            self.apply_pushes(shard, call, batch);
            self.copies.storage().note_commit_at(batch.durability);
            let Some(copy) = shard.partitions.get_mut(&id) else {
                return;
            };
            if has_repeats {
                (shard.repeats).delete_first_runs(call, &view, copy, Some(&rows));
            }
            released = shard
                .causal_buffer
                .take_ready(&view, id, &shard.removals.received(copy));
            next = released.as_mut();
        }
        self.copies.note_arrived(call, shard, id);
    }

    /// Applies the pushes that have waited in vain for an earlier write, and fetches that write.
    pub(crate) fn take_late_pushes(&self, call: &mut Call<'_>) {
        for shard in self.copies.shards() {
            let (mut locked, mut late) = (shard.lock(), BTreeSet::new());
            while let Some(mut batch) = locked.causal_buffer.take_late(call.now().mono) {
                late.insert((batch.from, batch.partition));
                self.take_batch(&mut locked, call, &mut batch);
            }
            drop(locked);
            for (from, id) in late {
                self.flush_pushes(call);
                self.anti_entropy.differ(call, from, vec![id], false);
            }
        }
    }

    /// Whether this node orders the overlapping writes that a `writer` makes to a partition. A node that
    /// has not met its cluster yet has no log, and so could remove no losers.
    fn is_referee(&self, id: PartitionId, writer: NodeId) -> bool {
        let view = self.copies.current_view();
        self.inbox.referee_of(&view, id) == Some(view.me)
            && !view.is_far(writer)
            && !view.is_alone()
    }

    /// Hands the pushes that were taken to the system. If that fails, none of them is confirmed.
    pub(crate) fn flush_pushes(&self, call: &mut Call<'_>) {
        if !self.copies.flush() {
            call.effects().retain(|effect| {
                !matches!(
                    effect,
                    Effect::Send {
                        message: PeerMessage::Pushed(..),
                        ..
                    }
                )
            });
        }
    }

    /// Applies writes that a peer pushed (PROTOCOL 3.3), and confirms those that need no verdict.
    fn apply_pushes(&self, shard: &mut Shard, call: &mut Call<'_>, batch: &mut PushBatch) {
        let (from, id, view) = (batch.from, batch.partition, self.copies.current_view());
        let is_reviewed = batch.pushes.iter().any(|one| one.review != Review::None);
        let refereeing = is_reviewed.then(|| Refereeing::new(&self.copies, &self.inbox, &view, id));
        let arrivals =
            (refereeing.as_ref()).map(|of| of.expect(shard, call.now().mono, &batch.pushes));
        let mut arrivals = arrivals.into_iter().flatten().peekable();
        let Some(copy) = shard.partitions.get_mut(&id) else {
            return;
        };
        let writes = batch.pushes.iter().map(|one| &*one.push);
        let applied = copy.staging(true, |copy| copy.apply_pushes(writes, call.now().wall_ms));
        let (is_behind, mut overlaps) = (copy.rows().is_behind(), Vec::new());
        for (at, (one, applied)) in batch.pushes.drain(..).zip(applied).enumerate() {
            let arrival = arrivals.next_if(|(of, _)| *of == at);
            // A push never gives `Arriving`: only full syncs and backups do.
            let applied = call.applied(from, id, applied);
            if one.id == UNAWAITED || !matches!(applied, Some(Applied::New | Applied::Duplicate)) {
                continue;
            }
            let writer = WaitingWriter::of(&one.push, from, one.id, batch.durability);
            let is_repeated = applied == Some(Applied::Duplicate)
                && !self.copies.breaks(InjectedFault::ForgetCounts);
            let earlier = is_repeated
                .then(|| shard.verdicts.of(one.push.dot))
                .flatten();
            match (earlier, arrival) {
                (Some(Verdict::Pending), _) => {}
                (Some(Verdict::Confirmed(correction)), _) => {
                    (shard.quorums).confirm_push(call, writer, correction, is_behind)
                }
                (None, Some((_, arrival))) => {
                    overlaps.push(Overlap::new(one.push, one.review, writer, arrival))
                }
                (None, None) => {
                    (shard.quorums).confirm_push(call, writer, Correction::None, is_behind)
                }
            }
        }
        if let Some(refereeing) = refereeing {
            refereeing.judge(shard, call, overlaps);
        }
    }
}
