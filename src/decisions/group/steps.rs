//! The two steps of a group.
//!
//! The first step takes the inputs, decides, writes the log and sends it. The second applies what is
//! committed and answers. Between them the driver can keep its clients from seeing half a script.

use std::mem;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_raft::{Content, LogPosition};
use netdb_replication::{
    DecisionBatch, EntryPayload, GroupFate, GroupNote, LoggedDecision, LossReason, Reply,
    WithinGroup,
};
use netdb_store::exchange::Push;
use netdb_store::{Authorship, InjectedFault, StoreError};

use super::{GroupSeat, RaftGroup, SplitState};
use crate::context::{DECISION_WAIT, StepContext};
use crate::leader::{ENTRY_TIME, Leadership, cost_of_pending, time_for_pending};
use crate::log::batches_after;
use crate::open_proposals::Addressee;

/// The pause between two steps while something waits, and while nothing does.
const TICK: Duration = Duration::from_millis(10);
const IDLE_TICK: Duration = Duration::from_millis(250);

/// One step applies no further entries after so many bytes: messages must be answered meanwhile.
const APPLIED_BYTES_MAX: u64 = 4 * 1024 * 1024;

impl GroupSeat {
    /// The time beyond the usual that a step may take, because of a large entry or turn.
    pub(crate) fn time_for_work(&self) -> Duration {
        let earned = self.lead.as_ref().map(Leadership::earned);
        time_for_pending(&self.raft) + earned.unwrap_or_default()
    }

    /// Whether the primary is being elected, or has yet to fetch the writes of the others.
    pub(crate) fn is_unsettled(&self) -> bool {
        match &self.lead {
            Some(lead) => !lead.has_gathered(),
            None => self.raft.leader().is_none() && self.has_log() && !self.has_noted_lack,
        }
    }

    /// Whether this node is the primary, and about to hand over.
    pub(crate) fn is_handing_over(&self) -> bool {
        self.lead.is_some() && (self.duties.successor.is_some() || self.duties.trial.is_some())
    }

    /// The last applied entry up to which no rows wait for an fsync.
    fn last_kept(&mut self, context: &StepContext<'_>) -> u64 {
        (self.unsynced).retain(|(fsync, _)| !context.storage.is_kept(*fsync));
        let first_unsynced = self.unsynced.front().map_or(u64::MAX, |(_, index)| *index);
        self.raft.applied().min(first_unsynced - 1)
    }

    /// Drops the log and makes this node an outsider. That is always safe, because the next log
    /// begins with a new incarnation.
    pub(crate) fn give_up_log(&mut self, context: &StepContext<'_>) {
        if self.has_log() {
            let (primary, term) = (self.raft.leader(), self.raft.term());
            self.raft.forget_all(context.random());
            primary.map(|primary| self.raft.hear_leader(primary, term));
        }
        self.held.clear();
    }
}

impl RaftGroup {
    /// The first step. Returns the number of rows in the largest decision that the second step will
    /// apply.
    pub(crate) fn step(&mut self, context: &mut StepContext<'_>) -> usize {
        self.review_fitness(context);
        self.review_peers(context);
        if let Some(seat) = &mut self.seat {
            // A copy that this node should not hold is not fetched for a snapshot.
            let is_done = !seat.is_needed() && seat.lead.is_none() && seat.has_log();
            if !context.is_insider && (is_done || seat.held.has_snapshot()) {
                seat.give_up_log(context);
            }
            seat.held.pass_on(context, &mut seat.raft);
            if let Some(node) = seat.raft.leader().filter(|id| *id != context.me)
                && let Some((since, bytes)) = self.proposals.unanswered()
                && seat.election_timer.is_silent(
                    context,
                    node,
                    since,
                    bytes + cost_of_pending(&seat.raft),
                )
            {
                context.give_up_primary(&mut seat.raft, node, LossReason::Silent);
                seat.election_timer.insist();
            }
            seat.election_timer
                .go_on(context, &mut seat.raft, self.fitness.0);
            seat.follow_raft(context);
        }
        self.ask(context);
        if context.is_alone() {
            self.decide_alone(context);
        } else if let Some(seat) = &mut self.seat {
            seat.decide(context);
        }
        self.review_office(context);
        self.persist_and_send(context);
        self.hear_itself(context);
        self.note_primary(context);
        let committed = self.seat.iter().flat_map(|GroupSeat { raft, .. }| {
            batches_after(raft, raft.applied()).take_while(|(index, _)| *index <= raft.commit())
        });
        let batches = committed
            .map(|(_, batch)| batch)
            .chain(self.early.fetched());
        let decisions = batches.flat_map(|batch| &batch.decisions);
        decisions.map(|one| one.pushes.len()).max().unwrap_or(0)
    }

    /// The second step. Returns when the next step is due if no input arrives earlier.
    pub(crate) fn conclude(&mut self, context: &mut StepContext<'_>) -> Instant {
        let commit = |of: &Self| of.seat.as_ref().map(|seat| seat.raft.commit());
        let before = commit(self);
        self.apply(context);
        self.answer(context);
        self.release_early(context);
        // A group of one knows nothing of the group whose writes have torn its copies.
        if let Some(seat) = self.seat.as_ref().filter(|seat| !seat.is_alone) {
            self.mending
                .go_on(context, seat.id, &seat.raft, seat.lead.as_ref());
        }
        self.persist_and_send(context);
        self.review_seat(context);
        self.tell_standing(context);
        // A group without a primary may need even a voter that has lost its vote, to be founded
        // again.
        let is_needed = |seat: &GroupSeat| {
            seat.raft.may_stand()
                || (context.is_insider || seat.is_needed()) && seat.raft.leader().is_none()
        };
        let votes = self.shared_seat().is_some_and(is_needed);
        context.inbox.set_votes(context.scope, votes);
        context.stir_if(commit(self) != before);
        // Groups with the same pause wake up together.
        let pause = self.pause(context).as_micros().max(1);
        let due = (context.now.mono.elapsed().as_micros() / pause + 1) * pause;
        Instant::from_elapsed(Duration::from_micros(due as u64))
    }

    /// Sends this node's requests, and fails those that have waited for too long.
    pub(crate) fn ask(&mut self, context: &mut StepContext<'_>) {
        self.proposals.end_optional(context);
        let Some(seat) = &self.seat else {
            return self.proposals.expire(context, Duration::ZERO);
        };
        self.proposals.alert_owners(context, seat.id);
        let is_there = |id: &NodeId| *id == context.me || context.view.reachable.contains(id);
        let is_ending = context.is_uniting && !context.is_whole;
        let goes_on = context.is_wanted() && seat.superseded.is_none() && !is_ending;
        let Some(primary) = seat.raft.leader().filter(|id| goes_on && is_there(id)) else {
            // Requests that have waited long for a busy primary get the time of a failover too.
            if (seat.election_timer.vacancy(context)).is_none_or(|time| time >= DECISION_WAIT / 2) {
                self.proposals.expire(context, Duration::ZERO);
            }
            return;
        };
        let cannot_store = self.has_failed_engine
            || context.view.is_departing
            || context.gate.has_missed() && !context.gate.is_paused();
        let to = Addressee {
            group: seat.id,
            primary,
            term: seat.raft.term(),
            committed: seat.committed.max(seat.raft.commit()),
            is_behind: cannot_store || seat.held.is_catching_up(context) || seat.is_outsider(),
        };
        let bytes = self.proposals.unanswered().map_or(0, |(_, bytes)| bytes);
        let bytes = bytes + cost_of_pending(&seat.raft);
        self.proposals
            .expire(context, seat.election_timer.patience(bytes));
        self.proposals.send(context, to);
        self.proposals.remind(context, to);
        self.hear_itself(context);
    }

    fn note_primary(&mut self, context: &mut StepContext<'_>) {
        let Some(seat) = &mut self.seat else { return };
        let (term, primary) = (seat.raft.term(), seat.raft.leader());
        context.inbox.set_primary(context.scope, primary);
        if let Some(node) = primary {
            let is_back = mem::take(&mut seat.has_noted_lack);
            let before = mem::replace(&mut seat.noted, (term, primary));
            let is_new = before != (term, primary);
            if let Some(former) = before.1.filter(|former| *former != node) {
                seat.former_primaries.insert(former, context.awake);
            }
            self.primary_changes += u64::from(is_new && !seat.is_alone);
            if is_new || is_back {
                context.note(GroupNote::Primary { node, term });
            }
        } else if seat.election_timer.vacancy(context) >= Some(DECISION_WAIT)
            && !mem::replace(&mut seat.has_noted_lack, true)
        {
            context.note(GroupNote::NoMajority);
        }
    }

    /// Merges the writes of a committed entry into the copies. Returns whether the engine took them.
    pub(crate) fn merge_batch(&self, context: &mut StepContext<'_>, batch: &DecisionBatch) -> bool {
        let (me, view) = (context.me, context.view);
        let votes = self.seat.as_ref().is_some_and(GroupSeat::is_needed);
        let author = |one: &LoggedDecision| {
            (one.ticket.node == me).then(|| self.proposals.author(one.ticket.number))?
        };
        for run in batch
            .decisions
            .chunk_by(|one, next| author(one) == author(next))
        {
            if context.breaks(InjectedFault::ApplyWriteByWrite) {
                merge_singly(context, run);
                continue;
            }
            let _authorship = Authorship::of(run.first().and_then(author));
            let pushes = run.iter().flat_map(|one| &*one.pushes);
            let pushes = pushes.filter(|push| votes || view.group(push.partition).should_hold);
            // After another error the copy is damaged and is fetched again, with these writes.
            let merged = context.replica.merge(context.call(), pushes.collect());
            if matches!(merged, Err(StoreError::Engine(_) | StoreError::Poisoned(_))) {
                return false;
            }
        }
        for decision in &batch.decisions {
            if let Some(Reply::GivenBack(ticket)) = decision.reply {
                context
                    .returned
                    .borrow_mut()
                    .note(ticket, context.now.wall_ms);
            }
        }
        context.storage.note_commit();
        true
    }

    /// Merges the writes of a committed entry, and gives this node's open requests their replies
    /// from it.
    pub(crate) fn apply_batch(
        &mut self,
        context: &mut StepContext<'_>,
        batch: &DecisionBatch,
    ) -> bool {
        let me = context.me;
        if !self.merge_batch(context, batch) {
            return false;
        }
        for decision in batch.decisions.iter().filter(|one| one.ticket.node == me) {
            self.proposals.decided(context, batch, decision);
        }
        true
    }

    fn apply(&mut self, context: &mut StepContext<'_>) {
        let first = self.seat.as_ref().map_or(0, |seat| seat.raft.applied());
        while let Some(seat) = self.seat.as_mut().filter(|seat| !seat.has_ended)
            && let Some((index, entry)) = seat.raft.next_to_apply()
            && context.can_store()
        {
            if seat.raft.log().bytes_between(first, index - 1) >= APPLIED_BYTES_MAX {
                context.stir();
                return;
            }
            seat.has_ended = entry.content == Content::Data(EntryPayload::End);
            if let Content::Data(EntryPayload::Divide(primaries)) = &entry.content {
                let (term, parent) = (entry.term, seat.id);
                let fate = GroupFate::Divided(LogPosition { term, index });
                (self.latest, seat.has_ended) = (self.latest.max(Some((parent, fate))), true);
                self.split_state = Some(SplitState {
                    parent,
                    voters: seat.raft.log().voters_at(index).clone(),
                    incarnation: seat.raft.hard().incarnation,
                    primaries: primaries.clone(),
                });
            }
            if let Content::Data(EntryPayload::Retired(id, actors)) = &entry.content {
                context
                    .replica
                    .with_copy(*id, |copy| copy.note_retired(actors));
            }
            let batch = EntryPayload::batch_in(&entry.content).cloned();
            if let Some(lead) = &mut seat.lead {
                lead.advance(context, seat.raft.commit(), batch.as_deref());
            }
            let is_forced = batch.as_ref().map(|batch| batch.is_forced);
            self.proposals.applied(context.awake, index);
            if (batch.as_ref()).is_some_and(|batch| !self.apply_batch(context, batch)) {
                self.proposals.miss_entry();
                return self.lose_engine(context);
            }
            if let Some(seat) = &mut self.seat {
                seat.raft.mark_applied();
                // One side of a split may found a new group, and all nodes then drop this log. So
                // an owner counts for the reply only when its rows are on the disk: a loss of power
                // could take them, and so could a kill while the disk is behind.
                let must_outlast_log = !seat.needs_majority(context.view)
                    && self.journal.is_on_disk()
                    && is_forced.is_some_and(|is| is || context.storage.engine().is_behind());
                if must_outlast_log {
                    seat.unsynced.push_back((context.request_fsync(), index));
                }
            }
        }
    }

    /// Answers clients and the primary, and drops the entries that nobody needs.
    fn answer(&mut self, context: &mut StepContext<'_>) {
        let Some(seat) = &mut self.seat else { return };
        let (kept, raft) = (seat.last_kept(context), &mut seat.raft);
        if let Some(lead) = &mut seat.lead {
            lead.answer(context, raft, kept);
        }
        raft.acknowledge(kept);
        if let Some((to, term)) = seat.owes_clocks.take() {
            context.send(to, seat.id, WithinGroup::Clocks(term, context.clocks()));
        }
        seat.retention.compact(context, raft);
        self.hear_itself(context);
    }

    /// Merges the fetched decisions, and the rows that need not wait for the log any longer. Those
    /// rows may have the writes that a held entry waits for.
    fn release_early(&mut self, context: &mut StepContext<'_>) {
        for batch in self.early.take_fetched() {
            let can_store = !self.has_failed_engine && !context.gate.is_closed();
            if can_store && !self.merge_batch(context, &batch) {
                self.lose_engine(context);
            }
        }
        // Reads go elsewhere while the data for a snapshot is fetched.
        let holds = |seat: &&GroupSeat| {
            let is_catching_up = seat.held.is_fetching() && seat.held.has_snapshot();
            !is_catching_up && !seat.is_outsider() && context.view.wants_group()
        };
        let seat = self.seat.as_ref().filter(holds);
        context
            .inbox
            .set_awaited(context.scope, seat.map(|seat| seat.id.name));
        if self.early.is_empty() {
            return;
        }
        // Without a request for a decision, a failed primary stays in office until its link closes.
        let mut has_failed =
            |id| id != context.me && !context.view.is_far(id) && context.has_failed(id);
        let is_coming = |seat: &&GroupSeat| {
            !seat.held.is_fetching() && seat.raft.leader().is_some_and(|id| !has_failed(id))
        };
        let log_wait = seat.filter(is_coming).map(GroupSeat::time_for_work);
        let applied = seat.map(|seat| (seat.id, seat.raft.applied()));
        if self.early.go_on(context, applied, log_wait) {
            context.stir_if(self.awaits_writes());
        }
    }

    /// Whether the group needs a step when writes arrive.
    pub(crate) fn awaits_writes(&self) -> bool {
        let awaits = |seat: &GroupSeat| {
            !seat.held.is_empty() || seat.lead.as_ref().is_some_and(Leadership::awaits_writes)
        };
        self.seat.as_ref().is_some_and(awaits) || self.proposals.awaits_region()
    }

    /// Whether the group needs a step when an fsync ends.
    pub(crate) fn awaits_fsync(&self) -> bool {
        self.journal.awaits_fsync() || self.seat.iter().any(|seat| !seat.unsynced.is_empty())
    }

    fn pause(&self, context: &StepContext<'_>) -> Duration {
        let Some(seat) = &self.seat else {
            return if self.has_open_requests() {
                TICK
            } else {
                IDLE_TICK
            };
        };
        let (lead, awaits) = (seat.lead.as_ref(), self.awaits_writes());
        let is_busy = lead.is_some_and(|lead| {
            lead.has_turn()
                || lead.has_queued()
                || lead.has_parked()
                || lead.has_unanswered()
                || seat.duties.successor.is_some()
                || seat.duties.ending.is_some()
        });
        let is_vacant = seat
            .election_timer
            .vacancy(context)
            .is_some_and(|time| time < DECISION_WAIT && !seat.is_outsider());
        if lead.is_some_and(Leadership::has_open_entry) {
            ENTRY_TIME
        } else if awaits
            || is_busy
            || is_vacant
            || self.has_open_requests()
            || !self.early.is_empty()
        {
            TICK * context.slowness
        } else if seat.raft.leader().is_none() || lead.is_some() && seat.duties.awaits_followers {
            IDLE_TICK / 2
        } else {
            IDLE_TICK
        }
    }
}

/// The injected fault N50: merges each write in a commit of its own, unless the decision has begun
/// to be applied.
fn merge_singly(context: &mut StepContext<'_>, decisions: &[LoggedDecision]) {
    let replica = context.replica;
    let is_here = |push: &Push| replica.copy_is(push.partition, |of| of.clock().contains(push.dot));
    for decision in decisions
        .iter()
        .filter(|one| !one.pushes.iter().any(is_here))
    {
        for push in &*decision.pushes {
            let _ = replica.merge(context.call(), vec![push]);
        }
    }
}
