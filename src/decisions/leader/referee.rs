//! The primary orders a plain write after the decisions that it overlaps with (R57).
//!
//! An overlapping write has not replaced the versions that those decisions left in its row. So the
//! primary removes these versions by a decision of its own, before any other decision sees the row,
//! and then confirms the write. A push to a list also conflicts with a running script that names the list,
//! because the length in its reply must count that script. A collection's new expiry time is compared with
//! the draft if a pending decision has written the key, because only the draft shows whether elements are left.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::machine::Instant;
use netdb_core::object::{Ticket, key_of, shared_key_of, value_row};
use netdb_core::placement::PartitionId;
use netdb_replication::{DecisionBatch, LATE_AFTER, LoggedDecision, Overlap, RowState};
use netdb_store::{InjectedFault, Partition};

use super::{Leadership, OpenEntry};
use crate::context::StepContext;
use crate::log::GroupRaft;

/// The pause between two messages that tell a writer to go on waiting. A writer takes a referee that is
/// silent for longer than [`LATE_AFTER`] for failed, and acknowledges its write without it.
pub(super) const SETTLING_PAUSE: Duration =
    LATE_AFTER.checked_div(3).expect("a divisor above zero");

/// The plain writes that the primary has compared with its decisions.
#[derive(Default)]
pub(super) struct Referee {
    /// The writes without a conflict, until they are confirmed.
    cleared: Vec<Overlap>,
    /// The conflicting writes, until their partition has a draft. Each has the time when its writer
    /// was last told to wait.
    conflicts: BTreeMap<PartitionId, Vec<(Overlap, Instant)>>,
    /// The last plain write of each row whose state the copy does not show yet.
    last_writes: BTreeMap<Bytes, LastWrite>,
}

/// What a plain write has left in its row, in the referee's order.
struct LastWrite {
    state: RowState,
    /// The last pending write of a decision to the row, which the plain write follows.
    after: Option<Dot>,
    /// The copy shows the row's state when the entry with this index is applied; none until the
    /// conflicts of the row are settled.
    shown_at: Option<u64>,
}

impl Referee {
    pub(super) fn has_conflicts(&self) -> bool {
        !self.conflicts.is_empty()
    }

    pub(super) fn has_conflict(&self, id: &PartitionId) -> bool {
        self.conflicts.contains_key(id)
    }

    /// Counts a plain write against the previous plain write of its row, and remembers it for the next
    /// one. The copy cannot tell whether the row has a value while a decision about that row is pending.
    ///
    /// `decided` is the last pending write of a decision to the row, and `last_entry` is the index of
    /// the last decision of the partition.
    fn follow_last_write(&mut self, overlap: &mut Overlap, decided: Option<Dot>, last_entry: u64) {
        let row = overlap.push().key.clone();
        let before = self.last_writes.remove(&row);
        let before = before.filter(|of| decided.is_none() || of.after == decided);
        if let Some(before) = &before {
            overlap.follow(before.state);
        }
        let is_settled =
            overlap.losers().is_empty() && before.as_ref().is_none_or(|of| of.shown_at.is_some());
        let state = overlap.leaves().or(before.as_ref().map(|of| of.state));
        if let Some(state) = state
            && (decided.is_some() || before.is_some() || !is_settled)
        {
            let last = LastWrite {
                state,
                after: decided,
                shown_at: is_settled.then_some(last_entry),
            };
            self.last_writes.insert(row, last);
        }
    }

    /// All writes that have not been confirmed.
    pub(super) fn into_overlaps(self) -> impl Iterator<Item = Overlap> {
        let conflicts = self.conflicts.into_values().flatten();
        self.cleared
            .into_iter()
            .chain(conflicts.map(|(overlap, _)| overlap))
    }
}

impl Leadership {
    /// Compares plain writes with the decisions that the copies lack.
    pub(crate) fn hear_overlaps(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        mut overlaps: Vec<Overlap>,
    ) {
        if overlaps.is_empty() {
            return;
        }
        let rows = BTreeSet::<Bytes>::from_iter(overlaps.iter().map(|of| of.push().key.clone()));
        let of_keys = (overlaps.iter()).filter(|of| of.ends_deletion() || of.sets_expiry());
        let keys = BTreeSet::from_iter(of_keys.map(|of| shared_key_of(&of.push().key)));
        let is_of_keys = |row: &[u8]| !keys.is_empty() && keys.contains(&*key_of(row));
        let pending = super::pending(raft, self.open.as_ref());
        let pending = pending.filter(|push| rows.contains(&push.key) || is_of_keys(&push.key));
        // A push has the whole row, so the last one stands for those before it.
        let last = BTreeMap::from_iter(pending.map(|push| (&push.key, push)));
        (self.referee.last_writes).retain(|_, of| of.shown_at.is_none_or(|at| at > raft.applied()));
        for overlap in &mut overlaps {
            let (last_of, all) = (|row: &Bytes| last.get(row).copied(), last.values().copied());
            overlap.meet_decided(context.view, last_of, all, context.now.wall_ms);
            if !context.breaks(InjectedFault::CountListInCopy) {
                self.list_changes.meet(overlap);
            }
            let (decided, id) = (last_of(&overlap.push().key), overlap.push().partition);
            (self.referee).follow_last_write(
                overlap,
                decided.map(|of| of.dot),
                self.drafts.last_entry(id),
            );
            if context.breaks(InjectedFault::CountLosers) {
                self.referee.last_writes.clear();
            }
            overlap.meet_value(|key| {
                let (row, pending) = (value_row(key), super::pending(raft, self.open.as_ref()));
                let last = pending.filter(|push| push.key == row).last();
                last.is_some_and(|push| !push.versions.is_empty())
            });
        }
        let decided_keys = BTreeSet::from_iter(last.into_keys().map(shared_key_of));
        for overlap in overlaps {
            let is_conflict = !overlap.losers().is_empty()
                || overlap.sets_expiry() && decided_keys.contains(&*key_of(&overlap.push().key))
                || self.awaits_turn(&overlap) && !context.breaks(InjectedFault::CountListInCopy);
            if is_conflict {
                self.drafts.note_drafting(overlap.push().partition);
            }
            if !is_conflict || context.breaks(InjectedFault::LeaveOverlaps) {
                self.referee.cleared.push(overlap);
            } else {
                let conflicts = self.referee.conflicts.entry(overlap.push().partition);
                conflicts.or_default().push((overlap, context.awake));
            }
        }
    }

    /// Whether a write is a push to a list that the running script or transaction names.
    fn awaits_turn(&self, overlap: &Overlap) -> bool {
        let turn = self.turn.as_ref().filter(|_| overlap.has_length());
        let key = || shared_key_of(&overlap.push().key);
        turn.is_some_and(|turn| turn.queued.proposal.request.keys().contains(&key()))
    }

    /// Compares the writes that reached the copies during this step with a `batch` that has just been
    /// merged. At the next step that batch would no longer be pending.
    pub(crate) fn hear_overlaps_of(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        batch: &DecisionBatch,
    ) {
        if context.breaks(InjectedFault::ForgetAppliedDecisions) {
            return;
        }
        let ids = BTreeSet::from_iter(batch.pushes().map(|push| push.partition));
        let listed = ids
            .into_iter()
            .flat_map(|id| context.replica.take_overlaps(id, None));
        self.hear_overlaps(context, raft, listed.collect());
    }

    /// Confirms the writes that need no decision.
    pub(crate) fn confirm_overlaps(&mut self, context: &mut StepContext<'_>) {
        let overlaps = std::mem::take(&mut self.referee.cleared);
        if !overlaps.is_empty() {
            context.replica.confirm_overlaps(context.call(), overlaps);
        }
    }

    /// Keeps the writers waiting whose conflicts cannot be settled yet, as during a long script.
    pub(super) fn prolong_conflicts(&mut self, context: &mut StepContext<'_>) {
        if context.breaks(InjectedFault::SettleInSilence) {
            return;
        }
        for (overlap, told) in self.referee.conflicts.values_mut().flatten() {
            if context.every(SETTLING_PAUSE, told) {
                context.replica.prolong_overlap(context.call(), overlap);
            }
        }
    }

    /// Settles the conflicts of all partitions that can have a draft now.
    pub(super) fn settle_all_conflicts(&mut self, context: &StepContext<'_>, raft: &GroupRaft) {
        for id in Vec::from_iter(self.referee.conflicts.keys().copied()) {
            if let Ok((draft, _)) = self.draft(context, raft, id) {
                self.drafts.keep(draft, &[], 0);
            }
        }
    }

    /// Removes from a new draft the versions that plain writes should have replaced, as a decision of
    /// the next entry.
    pub(super) fn settle_conflicts(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        draft: &mut Partition,
    ) {
        let id = draft.id();
        let overlaps = context.replica.take_overlaps(id, Some(draft));
        self.hear_overlaps(context, raft, overlaps);
        let Some(conflicts) = self.referee.conflicts.remove(&id) else {
            return;
        };
        let (mut overlaps, mut pushes) = (
            Vec::from_iter(conflicts.into_iter().map(|of| of.0)),
            Vec::new(),
        );
        for overlap in overlaps.iter_mut().filter(|of| of.sets_expiry()) {
            // If the store fails, the expiry merges as it does after a failover.
            let _ = overlap.meet_key(context.view, draft);
        }
        for mut overlap in overlaps.extract_if(.., |of| of.losers().is_empty()) {
            self.list_changes.meet(&mut overlap);
            self.referee.cleared.push(overlap);
        }
        if overlaps.is_empty() {
            return;
        }
        for overlap in &mut overlaps {
            let mut removals =
                (overlap.settle(context.view, draft, context.now.wall_ms)).unwrap_or_default();
            #[cfg(feature = "testing")]
            context.inbox.observe_removals(overlap, draft, &removals);
            pushes.append(&mut removals);
        }
        let index = raft.last_index() + 1;
        self.drafts.note_written(id, &pushes, index);
        for overlap in &overlaps {
            if let Some(last) = self.referee.last_writes.get_mut(&overlap.push().key) {
                last.shown_at = Some(self.drafts.last_entry(id));
            }
        }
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
            pushes,
            reply: None,
        };
        open.bytes += decision.bytes();
        self.releases.add_overlaps(index, decision.ticket, overlaps);
        open.batch.decisions.push(decision);
    }
}
