//! The requests of one shard that wait for replicas or for the disk, and their final replies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::object::Object;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Arrival, Call, ConsistencyLevel, Correction, Durability, Effect, LATE_AFTER, Overlap,
    PeerMessage, QuestionId, QuorumGoal, QuorumResult, QuorumTracker, Reply, ReplyTo, RequestError,
    Review, View, WaitingWriter, Within, WriteWait, bundled,
};
use netdb_store::engine::long_bytes;
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition, Place};

use super::Partitions;
use super::counted::Counted;
use super::pending_write::{
    Awaited, KeptWrite, OWN_COPY_WAIT, OwnCopy, OwnRange, PendingWrite, is_visible, write_reply,
};
use super::query::ReadQuery;
use super::reports::KeptReports;
use super::reviews::RequestReviews;
use super::task::{Outcome, Task};
use crate::leases::{BUSY_SILENCE, Leases};

/// While so many written rows of a shard wait for replicas, further writes are held. That many keep the
/// replicas busy, and more would only wait in the links.
const CROWDED_ROWS: usize = 16_384;

/// Rows or reads of one shard that may wait for replicas at the same time. The room above [`CROWDED_ROWS`]
/// is for what cannot be held, such as the writes of a bundle.
const WAITING_MAX: usize = 4 * CROWDED_ROWS;

/// Most confirmations of one shard that wait for an fsync. Further ones are dropped: then the
/// coordinators' writes time out, but are not undone.
const UNSYNCED_MAX: usize = 65_536;

/// Awaited writes that have not come in this time are fetched, and again after each such time.
const FETCH_AFTER: Duration = Duration::from_millis(100);

/// For how long other owners may lack a write that was acknowledged without waiting for them. That is
/// seconds as a rule; the rest is for a split of the network.
const UNLEASED_FOR: Duration = Duration::from_secs(3_600);

/// Writes that a peer or this node waits for, until the copy here has them too.
pub(crate) struct AwaitedWrites {
    from: NodeId,
    question: QuestionId,
    wait: WriteWait,
    durability: Durability,
}

impl AwaitedWrites {
    pub(crate) fn new(
        now: Instant,
        from: NodeId,
        question: QuestionId,
        dots: &DotSet,
        durability: Durability,
    ) -> Self {
        let wait = WriteWait::new(now, [(question.partition, dots.clone())]);
        Self {
            from,
            question,
            wait,
            durability,
        }
    }

    fn is_in(&mut self, copies: &Partitions) -> bool {
        (self.wait).is_over(&|id, dots| {
            copies
                .get(&id)
                .is_none_or(|copy| !copy.clock().covers(dots))
        })
    }
}

/// A confirmation to give once the committed data is on the disk.
#[derive(Debug)]
pub(crate) enum Confirmation {
    /// For a write that this node coordinates.
    Own { partition: PartitionId, id: u64 },
    /// For a peer: the message that confirms what it asked for.
    Peer(NodeId, PeerMessage),
}

/// A read that asks several replicas (PROTOCOL 3.7). The reply comes from the merge of their rows.
/// The merged row is never pushed: it would carry effects without their dots (N33, N34). Replicas
/// that differ are reconciled by anti-entropy.
struct PendingRead {
    partition: PartitionId,
    level: ConsistencyLevel,
    /// The message, for owners that must be asked again.
    asked: PeerMessage,
    client: ReplyTo,
    question: ReadQuery,
    local: Object,
    merged: Object,
}

/// The goal of a wait for this node's own disk alone.
pub(crate) fn own_disk(bytes: usize) -> QuorumGoal {
    QuorumGoal {
        replicas: 1,
        copies: 1,
        strict: false,
        own: false,
        bytes,
    }
}

/// The reply when the wait of a read ends.
fn read_reply(now: Now, ended: QuorumResult<PendingRead>) -> Effect {
    let met = ended.is_met();
    let PendingRead {
        client,
        question,
        merged,
        ..
    } = ended.payload;
    let reply = match question {
        _ if !met => Reply::Failed(RequestError::Unanswered {
            answered: ended.answered,
            needed: ended.needed,
            waited: ended.waited,
        }),
        ReadQuery::Object => Reply::Object(merged),
        question => question.answer(merged.versions.value_at(now.wall_ms)),
    };
    client.reply(reply)
}

/// The requests that wait, and the confirmations that wait for an fsync.
pub(crate) struct Quorums {
    writes: QuorumTracker<PendingWrite>,
    reads: QuorumTracker<PendingRead>,
    /// The timeout while the links are not congested.
    timeout: Duration,
    leases: Arc<Leases>,
    me: NodeId,
    awaited: Vec<AwaitedWrites>,
    own_overlaps: Vec<Overlap>,
    reports: KeptReports,
    unsynced: Vec<Confirmation>,
    /// Until when other owners may lack a write that was acknowledged here without being visible.
    unleased_until: Instant,
}

impl Quorums {
    pub(crate) fn new(timeout: Duration, leases: Arc<Leases>) -> Self {
        Self {
            writes: QuorumTracker::new(timeout, WAITING_MAX),
            reads: QuorumTracker::new(timeout, WAITING_MAX),
            timeout,
            me: leases.view().me,
            leases,
            awaited: Vec::new(),
            own_overlaps: Vec::new(),
            reports: KeptReports::default(),
            unsynced: Vec::new(),
            unleased_until: Instant::ZERO,
        }
    }

    /// Changes the timeout, also for the requests that wait already.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
        self.follow_congestion();
    }

    fn follow_congestion(&mut self) {
        let timeout = self.timeout + self.leases.extra_timeout();
        self.writes.set_timeout(timeout);
        self.reads.set_timeout(timeout);
    }

    pub(crate) fn len(&self) -> usize {
        self.writes.payloads().len() + self.reads.payloads().len()
    }

    /// The replies of the forwarded writes that this node or another owner has lately run.
    pub(crate) fn reports(&mut self) -> &mut KeptReports {
        &mut self.reports
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.writes.payloads().len() > 0
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        [self.reads.deadline(), self.writes.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Ends the waits that are over, or have timed out.
    pub(crate) fn review(&mut self, call: &mut Call<'_>, view: &View) {
        self.review_writes(call, view);
        let now = call.now();
        self.reads.prolong_all(self.leases.running_since(now.mono));
        let reads = self.reads.review(now.mono, |_| true);
        call.extend(reads.into_iter().map(|read| read_reply(now, read)));
    }

    pub(crate) fn review_writes(&mut self, call: &mut Call<'_>, view: &View) {
        let now = call.now().mono;
        self.follow_congestion();
        self.writes.prolong_all(self.leases.running_since(now));
        let ended = (self.writes).review(now, |wait| is_visible(&self.leases, call, view, wait));
        call.extend(ended.into_iter().filter_map(write_reply));
    }

    /// Ends the wait of one write, if it is over.
    fn review_write(&mut self, call: &mut Call<'_>, view: &View, id: u64) {
        let now = call.now().mono;
        let ended =
            (self.writes).end_if(now, id, |wait| is_visible(&self.leases, call, view, wait));
        call.extend(ended.and_then(write_reply));
    }

    /// The view changed: waiting requests need no more replicas than can answer now.
    pub(crate) fn view_changed(&mut self, call: &mut Call<'_>, view: &View) {
        let confirming = |writing: &PendingWrite| writing.group(view).confirming;
        self.writes.lower(confirming);
        let answering = |read: &PendingRead| {
            let owners = view.group(read.partition).at(read.level).confirming.owners;
            Within {
                owners,
                copies: owners,
            }
        };
        self.reads.lower(answering);
        self.review(call, view);
    }

    /// Whether a client request that runs here still waits for replicas of this partition.
    pub(crate) fn is_awaited(&self, id: PartitionId) -> bool {
        let written = |writing: &PendingWrite| writing.partition == id;
        let read = |gathering: &PendingRead| gathering.partition == id;
        self.writes.payloads().any(written) || self.reads.payloads().any(read)
    }

    /// Sends a member the requests that wait for its answer. It confirms a write that it has
    /// already, and its answers count once.
    pub(crate) fn send_again(&self, call: &mut Call<'_>, view: &View, peer: NodeId) {
        let unanswered = Vec::from_iter(self.writes.unanswered_by(peer));
        let now = call.now().mono;
        for of_request in unanswered
            .chunk_by(|(_, one), (_, next)| one.payload().part_of.is_with(&next.payload().part_of))
        {
            let asker = (of_request.first()).and_then(|(_, wait)| wait.payload().part_of.asker());
            let report = asker.and_then(|asker| self.reports.again(self.me, asker));
            call.extend(report.map(|message| Effect::Send { to: peer, message }));
            let messages = of_request.iter().filter_map(|(id, wait)| {
                let may_be_withdrawn = asker.is_some()
                    && now.since(wait.since()) >= LATE_AFTER
                    && !self.leases.breaks(InjectedFault::ReviewWithdrawnRuns);
                Some((wait.payload().kept_for(view, peer)?).message_again(*id, may_be_withdrawn))
            });
            let sends = Vec::from_iter(messages.map(|message| Effect::Send { to: peer, message }));
            call.extend(if sends.len() > 1 {
                bundled(sends)
            } else {
                sends
            });
        }
        for (_, wait) in self.reads.unanswered_by(peer) {
            let gathering = wait.payload();
            if view
                .group(gathering.partition)
                .at(gathering.level)
                .owners
                .contains(&peer)
            {
                call.send(peer, gathering.asked.clone());
            }
        }
    }

    /// Whether other owners may lack a write that was acknowledged here.
    pub(crate) fn has_unleased(&self, now: Instant) -> bool {
        now < self.unleased_until
    }

    /// Whether new writes are to wait until replicas have confirmed earlier ones.
    pub(crate) fn is_crowded(&self) -> bool {
        self.writes.payloads().len() >= CROWDED_ROWS
    }

    /// Fails if no further write may wait for replicas.
    pub(crate) fn check_room(&self) -> Result<(), RequestError> {
        check_room(&self.writes)
    }

    /// Pushes the committed writes of a request, in one message to each peer so that no copy shows a
    /// part of them (R66). Replies `done` once enough replicas have all of them.
    ///
    /// `places` has the places of the fields and members, whose pushes come last. It is `None` if the
    /// writes are to stay as siblings of concurrent ones, without a referee.
    pub(crate) fn replicate(
        &mut self,
        task: &mut Task<'_>,
        pushes: impl AsRef<[Push]> + IntoIterator<Item = Push>,
        places: Option<&[Place]>,
        needs: QuorumGoal,
        done: Reply,
    ) -> Option<Reply> {
        let (before, are_several) = (
            task.call.effects().len(),
            pushes.as_ref().len() > 1 || task.range.is_some(),
        );
        let reply = self.push_each(task, pushes, places, needs, done);
        if are_several && !self.leases.breaks(InjectedFault::SplitBundles) {
            let effects = task.call.effects().split_off(before);
            task.call.extend(bundled(effects));
        }
        reply
    }

    fn push_each(
        &mut self,
        task: &mut Task<'_>,
        pushes: impl AsRef<[Push]> + IntoIterator<Item = Push>,
        places: Option<&[Place]>,
        needs: QuorumGoal,
        done: Reply,
    ) -> Option<Reply> {
        let (count, view) = (pushes.as_ref().len(), task.view);
        let is_concerned = (self.leases).concern(view, task.partition, task.consistency.write);
        if !is_concerned {
            self.unleased_until = task.call.now().mono + UNLEASED_FOR;
        }
        if let Some(asker) = task.asker.filter(|_| count > 0) {
            self.reports.report(&mut task.call, view, asker, &done);
        }
        let range = task.range.take().inspect(|range| range.send(task));
        let is_done = range.is_none() && (count == 0 || needs.are_met_alone() && !is_concerned);
        let Some(client) = (!is_done).then(&mut task.client).flatten() else {
            for push in pushes {
                self.spread(task, push, Review::None);
            }
            return is_done.then_some(done);
        };
        // Concurrent records of the system partition have no referee: they merge by their own rules.
        let places = places.filter(|_| is_concerned && task.partition != SYSTEM);
        let reviews = RequestReviews::of(task, pushes.as_ref(), places, &done);
        let (waits, deletions) = (
            count + usize::from(range.is_some()),
            reviews.deletions(pushes.as_ref()),
        );
        let mut parts = Awaited::parts(waits, deletions, client, done);
        let referee = if task.needs_verdict {
            Some(view.me)
        } else {
            view.referee(task.partition).filter(|id| *id != view.me)
        };
        for (range, part_of) in range.into_iter().zip(&mut parts) {
            self.await_removal(task, &range, part_of);
        }
        for ((at, push), part_of) in pushes.into_iter().enumerate().zip(parts) {
            let (review, counted) = (reviews.review(at, &push), reviews.counted(at, &push));
            let (id, kept) = self.spread(task, push, review);
            let referee = referee.filter(|_| review != Review::None);
            if let Some(KeptWrite::Push(push, durability, ..)) =
                kept.as_ref().filter(|_| referee == Some(view.me))
            {
                let writer = WaitingWriter::of(push, view.me, id, *durability);
                let overlap = Overlap::new(push.clone(), review, writer, Arrival::default());
                self.own_overlaps.push(overlap);
            }
            let writing = PendingWrite {
                counted,
                referee,
                ..PendingWrite::new(task.partition, task.consistency.write, part_of, kept)
            };
            self.wait(task, id, writing, needs);
        }
        None
    }

    /// Takes the writes of the last request that need a verdict of this node.
    pub(crate) fn take_own_overlaps(&mut self) -> Vec<Overlap> {
        std::mem::take(&mut self.own_overlaps)
    }

    /// Confirms a push to its writer, which may be this node.
    pub(crate) fn confirm_push(
        &mut self,
        call: &mut Call<'_>,
        writer: WaitingWriter,
        correction: Correction,
        is_behind: bool,
    ) {
        let WaitingWriter {
            node,
            question,
            durability,
        } = writer;
        if node != self.me {
            let confirmed = PeerMessage::Pushed(question, correction);
            return self.confirm_at(
                call,
                Confirmation::Peer(node, confirmed),
                durability,
                is_behind,
            );
        }
        self.correct(call, question.id, correction);
        self.referee_answered(call, &self.leases.view(), node, question.id);
    }

    /// Whether a write has asked this node for a verdict.
    pub(crate) fn has_asked(&mut self, id: u64, referee: NodeId) -> bool {
        (self.writes.payload_mut(id)).is_some_and(|write| write.referee == Some(referee))
    }

    /// Takes the answer of a node that does not count as a replica of a write, but may be its referee.
    fn referee_answered(&mut self, call: &mut Call<'_>, view: &View, from: NodeId, id: u64) {
        let write = self.writes.payload_mut(id);
        if write.is_some_and(|write| write.referee.take_if(|of| *of == from).is_some()) {
            self.review_write(call, view, id);
        }
    }

    /// Gives a confirmation: after the next fsync if `durability` asks for that, or if the disk `is_behind`.
    pub(crate) fn confirm_at(
        &mut self,
        call: &mut Call<'_>,
        confirmation: Confirmation,
        durability: Durability,
        is_behind: bool,
    ) {
        if durability == Durability::Always || is_behind {
            self.confirm_after_fsync(call, confirmation);
        } else {
            self.confirm(call, confirmation);
        }
    }

    /// Corrects the reply to a write. A write that has run before keeps its reply, because the referee may
    /// have counted that first run.
    pub(crate) fn correct(&mut self, call: &mut Call<'_>, id: u64, correction: Correction) {
        if correction != Correction::None
            && let Some(writing) = self.writes.payload_mut(id)
            && let counted = std::mem::replace(&mut writing.counted, Counted::Not)
            && counted.is_changed_by(correction)
            && !(writing.part_of.asker()).is_some_and(|of| self.reports.has_earlier_run(of))
        {
            let corrected = writing.part_of.correct(counted, correction);
            if let Some((asker, reply)) = corrected
                && !self.leases.breaks(InjectedFault::KeepFirstReport)
            {
                (self.reports).report(call, &self.leases.view(), asker, &reply);
            }
        }
    }

    /// Replies `done` to a deletion that has found nothing. It may be the retry of a deletion that only this
    /// copy has, which a strict quorum must not acknowledge.
    pub(crate) fn await_earlier_deletion(
        &mut self,
        task: &mut Task<'_>,
        copies: &Partitions,
        key: &Bytes,
        done: Reply,
    ) -> Outcome {
        let level = task.consistency.write;
        let Some(copy) = copies
            .get(&task.partition)
            .filter(|_| level == ConsistencyLevel::StrictQuorum)
        else {
            return Ok(self.await_unspread(task, copies, key, done));
        };
        if let Some(refused) = task.group().refused(level) {
            return Err(refused);
        }
        let dots = copy.history().unspread(key);
        if dots.is_empty() {
            return Ok(Some(done));
        }
        self.check_room()?;
        self.await_replicas(task, copy, dots, done);
        Ok(None)
    }

    /// Replies `done` when the last writes of `key` are visible. A second `DEL` must not end before the first
    /// has reached every owner, and `XREAD` must not hand out an entry that another owner lacks.
    pub(crate) fn await_unspread(
        &mut self,
        task: &mut Task<'_>,
        copies: &Partitions,
        key: &Bytes,
        done: Reply,
    ) -> Option<Reply> {
        let is_concerned = (self.leases).concern(task.view, task.partition, task.consistency.write)
            && !self.leases.breaks(InjectedFault::AnswerNeedlessDeletion);
        let copy = copies
            .get(&task.partition)
            .filter(|_| is_concerned && self.writes.full().is_none());
        let unspread = copy.map(|copy| (copy, copy.history().unspread(key)));
        let Some((copy, dots)) = unspread.filter(|(_, dots)| !dots.is_empty()) else {
            return Some(done);
        };
        let part_of = Awaited::One((task.client)()?, done);
        self.await_writes(&mut task.call, task.view, copy, dots, part_of);
        None
    }

    /// Replies `done` to a request whose writes the copy has from an earlier run. That run may have reached
    /// too few replicas, so the writes must meet the request's level and durability (R76).
    pub(crate) fn await_replicas(
        &mut self,
        task: &mut Task<'_>,
        copy: &Partition,
        dots: DotSet,
        done: Reply,
    ) {
        let Some(client) = (task.client)() else {
            return;
        };
        let part_of = Awaited::One(client, done);
        if self.leases.breaks(InjectedFault::TrustEarlierRun) {
            return self.await_writes(&mut task.call, task.view, copy, dots, part_of);
        }
        let (question, level) = (self.new_question(copy), task.consistency.write);
        let kept = KeptWrite::Dots(question, dots.into(), task.consistency.durability);
        for peer in &task.group().at(level).reachable_owners {
            task.call.send(*peer, kept.message(question.id));
        }
        // Only owners are asked, so no copy on a joining member can count.
        let needs = QuorumGoal {
            copies: 1,
            ..task.needs(0, copy.rows().is_behind())
        };
        let writing = PendingWrite::new(task.partition, level, part_of, Some(kept));
        self.wait(task, question.id, writing, needs);
    }

    fn new_question(&mut self, copy: &Partition) -> QuestionId {
        QuestionId {
            partition: copy.id(),
            id: self.writes.next_id(),
            asker: copy.actor(),
        }
    }

    /// Waits until writes that are on their way to the owners are visible.
    pub(crate) fn await_writes(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        copy: &Partition,
        dots: DotSet,
        part_of: Awaited,
    ) {
        let question = self.new_question(copy);
        let QuestionId { id, partition, .. } = question;
        // The reply of a far primary may come before the writes.
        let mut own_copy = OwnCopy::Has;
        if view.group(partition).is_owner && !copy.clock().covers(&dots) {
            own_copy = OwnCopy::Awaits;
            self.awaited.push(AwaitedWrites::new(
                call.now().mono,
                self.me,
                question,
                &dots,
                Durability::Os,
            ));
        }
        let kept = KeptWrite::Dots(question, dots.into(), Durability::Os);
        for peer in &view.group(partition).near().reachable_owners {
            call.send(*peer, kept.message(id));
        }
        let writing = PendingWrite {
            own_copy,
            ..PendingWrite::new(
                partition,
                ConsistencyLevel::LocalQuorum,
                part_of,
                Some(kept),
            )
        };
        let needs = QuorumGoal {
            own: true,
            ..own_disk(0)
        };
        self.writes.wait(call.now().mono, id, writing, needs);
        self.review_write(call, view, id);
    }

    /// Confirms writes to a peer, now or when they have come.
    pub(crate) fn add_awaited(
        &mut self,
        call: &mut Call<'_>,
        copies: &Partitions,
        mut awaited: AwaitedWrites,
    ) {
        if awaited.is_in(copies) {
            self.confirm_arrived(call, copies, &awaited);
        } else if self.awaited.len() < WAITING_MAX {
            self.awaited.push(awaited);
        }
    }

    fn confirm_arrived(
        &mut self,
        call: &mut Call<'_>,
        copies: &Partitions,
        awaited: &AwaitedWrites,
    ) {
        let copy = copies.get(&awaited.question.partition);
        let is_behind = copy.is_some_and(|copy| copy.rows().is_behind());
        let confirmation = Confirmation::Peer(
            awaited.from,
            PeerMessage::Pushed(awaited.question, Correction::None),
        );
        self.confirm_at(call, confirmation, awaited.durability, is_behind);
    }

    /// Gives the confirmations whose writes have come.
    pub(crate) fn confirm_awaited(&mut self, call: &mut Call<'_>, copies: &Partitions) {
        for mut awaited in std::mem::take(&mut self.awaited) {
            let (waited, is_in) = (
                call.now().mono.since(awaited.wait.since()),
                awaited.is_in(copies),
            );
            let id = awaited.question.id;
            if awaited.from == self.me {
                let Some(writing) = self.writes.payload_mut(id) else {
                    continue;
                };
                if is_in {
                    writing.own_copy = OwnCopy::Has;
                } else if waited >= OWN_COPY_WAIT {
                    writing.own_copy = OwnCopy::IsLate;
                }
                if !is_in {
                    self.awaited.push(awaited);
                }
                self.review_write(call, &self.leases.view(), id);
            } else if is_in {
                self.confirm_arrived(call, copies, &awaited);
            } else if waited < BUSY_SILENCE {
                self.awaited.push(awaited);
            }
        }
    }

    /// The partitions whose awaited writes are to be fetched now.
    pub(crate) fn take_late(&mut self, now: Instant) -> BTreeSet<PartitionId> {
        let all = self.awaited.iter_mut();
        all.flat_map(|of| (of.wait).take_late(now, FETCH_AFTER, FETCH_AFTER, &|_, _| true))
            .collect()
    }

    /// Pushes a committed write. Returns the id with which replicas confirm it, and what to send again.
    fn spread(
        &mut self,
        task: &mut Task<'_>,
        push: Push,
        review: Review,
    ) -> (u64, Option<KeptWrite>) {
        let id = self.writes.next_id();
        let durability = task.consistency.durability;
        let group = task.group();
        if group.pushed.is_empty() && group.replicas.is_empty() {
            return (id, None);
        }
        let (push, group) = (Arc::new(push), group.at(task.consistency.write));
        // The referee takes a writer's pushes in their order, so the first one waits for all.
        let above_gaps = task.above_gaps.take_if(|_| review != Review::None);
        let kept = KeptWrite::Push(push.clone(), durability, review, above_gaps);
        for peer in &group.pushed {
            task.call.send(*peer, kept.message(id));
        }
        task.call.push_to_each(&group.relays, &push);
        (id, Some(kept))
    }

    /// Replies `done` once the disk has what is committed, as far as `needs` asks for that.
    pub(crate) fn await_disk(
        &mut self,
        task: &mut Task<'_>,
        needs: QuorumGoal,
        done: Reply,
    ) -> Option<Reply> {
        if needs.are_met_alone() {
            return Some(done);
        }
        let (client, id) = ((task.client)()?, self.writes.next_id());
        let writing = PendingWrite::new(
            task.partition,
            task.consistency.write,
            Awaited::One(client, done),
            None,
        );
        self.wait(task, id, writing, needs);
        None
    }

    /// An id with which replicas can confirm a write.
    pub(super) fn next_id(&mut self) -> u64 {
        self.writes.next_id()
    }

    /// Lets a client wait until a range is removed or hidden, here and on the replicas.
    pub(super) fn await_removal(&mut self, task: &Task<'_>, range: &OwnRange, part_of: Awaited) {
        let writing = PendingWrite::new(
            task.partition,
            task.consistency.write,
            part_of,
            range.kept(task),
        );
        self.writes
            .wait(task.call.now().mono, range.id, writing, range.needs);
    }

    /// Lets the timeout of a write begin anew, because its work has made progress.
    pub(crate) fn prolong(&mut self, now: Instant, id: u64) {
        self.writes.prolong(now, id);
    }

    fn wait(&mut self, task: &mut Task<'_>, id: u64, writing: PendingWrite, needs: QuorumGoal) {
        let partition = task.partition;
        self.writes.wait(task.call.now().mono, id, writing, needs);
        if !needs.own {
            self.confirm_after_fsync(&mut task.call, Confirmation::Own { partition, id });
        } else if needs.are_met_alone() {
            self.review_write(&mut task.call, task.view, id);
        }
    }

    /// Lets a confirmation wait for the next fsync.
    pub(crate) fn confirm_after_fsync(&mut self, call: &mut Call<'_>, confirmation: Confirmation) {
        if self.unsynced.len() < UNSYNCED_MAX {
            self.unsynced.push(confirmation);
            call.push(Effect::FsyncNow);
        }
    }

    /// Gives a confirmation now.
    pub(crate) fn confirm(&mut self, call: &mut Call<'_>, confirmation: Confirmation) {
        match confirmation {
            Confirmation::Own { id, .. } => {
                self.writes.confirm(id);
                self.review_write(call, &self.leases.view(), id);
            }
            Confirmation::Peer(to, message) => call.send(to, message),
        }
    }

    /// Takes the confirmations that wait for an fsync.
    pub(crate) fn take_unsynced(&mut self) -> Vec<Confirmation> {
        std::mem::take(&mut self.unsynced)
    }

    /// This node may lose its last writes, so no waiting write counts it any more.
    pub(crate) fn retract(&mut self) {
        self.writes.retract();
    }

    /// The engine may lose all that was not synced, so nothing that waits for an fsync is confirmed either.
    pub(crate) fn distrust(&mut self) {
        self.unsynced.clear();
        self.retract();
    }

    /// A peer has applied the push with this id.
    pub(crate) fn pushed(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        mut from: NodeId,
        partition: PartitionId,
        id: u64,
    ) {
        let waiting = view
            .is_far(from)
            .then(|| self.writes.payload_mut(id))
            .flatten();
        let group = waiting.map_or(view.group(partition), |write| write.group(view));
        if self.leases.breaks(InjectedFault::CountStandIns) && !group.replicas.contains(&from) {
            let mut absent = group
                .owners
                .iter()
                .filter(|id| !view.reachable.contains(id));
            from = absent.next().copied().unwrap_or(from);
        }
        // A stand-in for an absent owner also confirms, but does not count.
        let (counts, is_owner) = (
            group.replicas.contains(&from) || group.guest_primary == Some(from),
            group.owners.contains(&from),
        );
        if !counts {
            self.referee_answered(call, view, from, id);
        } else if self.writes.answer(call.now().mono, id, from, is_owner) {
            self.review_write(call, view, id);
        }
    }

    /// Merges the `local` object of a row with those of as many replicas as the request's level needs.
    pub(crate) fn read(
        &mut self,
        task: &mut Task<'_>,
        asker: ActorId,
        key: Bytes,
        local: Object,
        question: ReadQuery,
    ) -> Outcome {
        let (now, group, level) = (task.call.now(), task.group(), task.consistency.read);
        let needed = group.needed(level);
        check_room(&self.reads)?;
        let Some(client) = (task.client)() else {
            return Ok(None);
        };
        let (id, key_bytes) = (self.reads.next_id(), long_bytes(key.len()));
        let message = PeerMessage::Read(
            QuestionId {
                partition: task.partition,
                id,
                asker,
            },
            key,
        );
        let needs = QuorumGoal {
            replicas: needed,
            copies: needed,
            strict: level == ConsistencyLevel::StrictQuorum,
            own: true,
            bytes: key_bytes + local.versions.value_bytes(),
        };
        for peer in &group.at(level).reachable_owners {
            task.call.send(*peer, message.clone());
        }
        let gathering = PendingRead {
            partition: task.partition,
            level,
            asked: message,
            client,
            question,
            merged: local.clone(),
            local,
        };
        self.reads.wait(now.mono, id, gathering, needs);
        Ok(None)
    }

    /// Tells the clock of a copy: at once, or when the disk has everything in it.
    pub(crate) fn tell_clock(
        &mut self,
        task: &mut Task<'_>,
        copy: &Partition,
        on_disk: bool,
    ) -> Outcome {
        let done = Reply::Progress(copy.clock().clone());
        if !on_disk {
            return Ok(Some(done));
        }
        self.check_room()?;
        Ok(self.await_disk(task, own_disk(0), done))
    }

    /// Merges a peer's answer to a read. Returns whether its row differs from the row here, which
    /// is then to be repaired.
    pub(crate) fn known(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        read: u64,
        object: &Object,
    ) -> bool {
        let Some(gathering) = self.reads.payload_mut(read) else {
            return false;
        };
        let differs = gathering.local.versions != object.versions;
        gathering.merged = gathering.merged.merge(object);
        let now = call.now();
        self.reads.answer(now.mono, read, from, true);
        let ended = self.reads.end_if(now.mono, read, |_| true);
        call.extend(ended.map(|ended| read_reply(now, ended)));
        differs
    }
}

/// Fails if no further request may wait for replicas.
fn check_room<P>(waits: &QuorumTracker<P>) -> Result<(), RequestError> {
    waits
        .full()
        .map_or(Ok(()), |limit| Err(RequestError::Busy { limit }))
}
