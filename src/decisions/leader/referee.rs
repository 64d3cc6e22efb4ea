//! The primary's part in the order of overlapping writes (R57).
//!
//! The [`Referee`] of each partition judges plain writes as they arrive. The primary tells the referee which
//! keys a running decision may write, and what that decision has written. If a verdict names losers, the
//! primary removes those by a decision of its own, before any other decision sees the key, and then
//! confirms the write.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::Dot;
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_replication::{Conflicts, LATE_AFTER, LoggedDecision, Overlap, Referee, Reservation};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition};

use super::{Leadership, OpenEntry};
use crate::context::StepContext;
use crate::log::GroupRaft;

/// The pause between two messages that tell a writer to go on waiting. A writer takes a referee that is
/// silent for longer than [`LATE_AFTER`] for failed, and acknowledges its write without it.
pub(super) const SETTLING_PAUSE: Duration =
    LATE_AFTER.checked_div(3).expect("a divisor above zero");

/// The partitions whose referees wait for the primary.
#[derive(Default)]
pub(super) struct Referees {
    /// The referees hold this weakly, and so learn when the primary has left its office.
    term: Arc<()>,
    /// The partitions in which the running decision has reserved keys.
    reserved: BTreeSet<PartitionId>,
    /// The partitions with conflicts to settle.
    conflicting: BTreeSet<PartitionId>,
    /// The writes that have waited for a decision and have no conflict, until they are confirmed.
    cleared: Vec<Overlap>,
    /// When the waiting writers were last told to go on waiting.
    prolonged: Instant,
}

impl Referees {
    pub(super) fn has_conflicts(&self) -> bool {
        !self.conflicting.is_empty()
    }

    /// Takes the conflicts that a new draft of `copy` must settle, and reserves keys for the decision that
    /// will run on it. Plain writes merge with the decisions of far voters, and with none of a lone node.
    pub(super) fn begin_decision(
        &mut self,
        context: &StepContext<'_>,
        copy: &Partition,
        referee: &mut Referee,
        reservation: Option<Reservation>,
    ) -> Conflicts {
        let is_near = context.view.decides_nearby(copy.id()) && !context.is_alone();
        let reservation = reservation.filter(|_| is_near);
        self.reserved
            .extend(reservation.as_ref().map(|_| copy.id()));
        self.conflicting.remove(&copy.id());
        referee.begin_decision(copy, &self.term, reservation)
    }

    /// Ends all reservations. The plain writes that have waited are ordered after the `pushes` of the
    /// decision, if that takes effect.
    pub(super) fn end_decision(
        &mut self,
        context: &StepContext<'_>,
        pushes: Option<&Arc<Vec<Push>>>,
    ) {
        while let Some(id) = self.reserved.pop_first() {
            self.release(context, id, pushes);
        }
    }

    /// Ends the reservation in one partition, whose draft is given up.
    pub(super) fn end_draft(&mut self, context: &StepContext<'_>, id: PartitionId) {
        if self.reserved.remove(&id) {
            self.release(context, id, None);
        }
    }

    fn release(
        &mut self,
        context: &StepContext<'_>,
        id: PartitionId,
        pushes: Option<&Arc<Vec<Push>>>,
    ) {
        context.replica.with_referee(id, |copy, referee, _| {
            referee.end_decision(copy, pushes);
            self.cleared
                .append(&mut referee.judge(context.view, context.now.wall_ms));
            self.conflicting
                .extend(referee.has_conflicts().then_some(id));
        });
    }

    /// Confirms the writes that need no decision.
    pub(super) fn confirm(&mut self, context: &mut StepContext<'_>) {
        if !self.cleared.is_empty() {
            (context.replica).confirm_overlaps(context.call(), mem::take(&mut self.cleared));
        }
    }

    /// Keeps the writers waiting whose writes cannot be confirmed yet, as during a long script.
    pub(super) fn prolong(&mut self, context: &mut StepContext<'_>) {
        if !context.every(SETTLING_PAUSE, &mut self.prolonged)
            || context.breaks(InjectedFault::SettleInSilence)
        {
            return;
        }
        let mut writers = Vec::new();
        for id in self.reserved.union(&self.conflicting) {
            context.replica.with_referee(*id, |_, referee, _| {
                writers.extend(referee.waiting().map(Overlap::writer));
            });
        }
        for writer in writers {
            context.replica.prolong_write(context.call(), writer);
        }
    }

    /// All writes that wait for this primary, which is leaving its office.
    pub(super) fn resign(mut self, context: &StepContext<'_>) -> Vec<Overlap> {
        for id in self.reserved.union(&self.conflicting) {
            let waiting = (context.replica).with_referee(*id, |_, referee, _| referee.resign());
            self.cleared.extend(waiting.into_iter().flatten());
        }
        self.cleared
    }
}

impl Leadership {
    /// The referee of a partition has found a conflict.
    pub(crate) fn hear_conflict(&mut self, id: PartitionId) {
        self.referees.conflicting.insert(id);
    }

    /// Settles the conflicts of all partitions that can have a draft now.
    pub(super) fn settle_all_conflicts(&mut self, context: &StepContext<'_>, raft: &GroupRaft) {
        for id in self.referees.conflicting.clone() {
            if let Ok((draft, _)) = self.draft(context, raft, id, None) {
                self.drafts.keep(draft, &[], 0);
            }
        }
    }

    /// Removes the losers of conflicts from a new draft, as a decision of the next entry.
    pub(super) fn settle_conflicts(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        draft: &mut Partition,
        conflicts: Conflicts,
    ) {
        let (id, index, mut pushes) = (draft.id(), raft.last_index() + 1, Vec::new());
        for overlap in &conflicts.overlaps {
            let mut removals = (overlap.settle(draft, context.now.wall_ms)).unwrap_or_default();
            #[cfg(feature = "testing")]
            context.inbox.observe_removals(overlap, draft, &removals);
            pushes.append(&mut removals);
        }
        let (actor, n) = (draft.actor(), draft.clock().base(draft.actor()));
        context.replica.with_referee(id, |copy, referee, _| {
            referee.note_settled(&conflicts, Dot { actor, n });
            referee.forget_applied(copy);
        });
        self.drafts.note_written(id, &pushes, index);
        let open = self
            .open
            .get_or_insert_with(|| OpenEntry::new(context, Some(BTreeSet::new())));
        if let Some(used) = &mut open.used {
            used.insert(id);
        }
        let decision = LoggedDecision {
            // No request has this number.
            ticket: Ticket {
                node: context.me,
                number: 0,
            },
            pushes: pushes.into(),
            reply: None,
        };
        open.bytes += decision.bytes();
        self.releases
            .add_overlaps(index, decision.ticket, conflicts.overlaps);
        open.batch.decisions.push(decision);
    }
}
