//! The primary runs requests one after the other.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::placement::PartitionId;
use netdb_replication::{
    BACKLOG_WAIT, ConsistencyLevel, Effect, ProposalResult, Request, RequestError, Reservation,
    TURN_MAX, WritePolicy,
};
use netdb_store::{InjectedFault, PartitionDraft};

use super::ahead::NoDraft;
use super::{Leadership, QueuedProposal, RunningTurn, unapplied_bytes};
use crate::context::{DECISION_WAIT, StepContext};
use crate::draft::Executed;
use crate::log::GroupRaft;

/// Nothing more is decided while a quarter of the log's budget is not applied, within these bytes: the
/// requests wait, and memory, disks and links are not swamped.
const PENDING_PART: u64 = 4;
const PENDING_BYTES_MIN: u64 = 4 * 1024 * 1024;
const PENDING_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// One step runs so many requests at most, about a millisecond's worth. The followers store and
/// apply those decisions during the next step, so all members work at the same time.
const STEP_REQUESTS_MAX: usize = 256;

/// A step also ends when its decisions have written so many rows, some tens of milliseconds' worth.
/// During a step the primary reads no messages, so no new request can pass the long ones.
const STEP_ROWS_MAX: usize = 1024;

/// The pause before parked requests are tried again.
const PARKED_FOR: Duration = Duration::from_millis(5);

/// How long a request may wait on the primary for another reason than a script. The primary refuses
/// the request before its node would time out, because only the primary can say for sure that the
/// request has not run.
const QUEUED_MAX: Duration = DECISION_WAIT.saturating_sub(Duration::from_secs(1));

/// How long a request waits on a primary whose disk takes no writes. A handover begins within this
/// time if another voter can take over.
const HANDOVER_WAIT: Duration = Duration::from_millis(500);

impl Leadership {
    /// Runs requests until none is left, one is a script, or too much is pending.
    pub(super) fn decide(&mut self, context: &mut StepContext<'_>, raft: &mut GroupRaft) {
        if self.turn.is_none() {
            self.settle_all_conflicts(context, raft);
        }
        let mut unparked = 0;
        let has_lease = self
            .awaits_lease
            .is_some_and(|(origin, at)| context.is_current(origin, at));
        if self.prerequisites.go_on(context)
            || has_lease
            || context.every(PARKED_FOR, &mut self.unparked)
        {
            self.awaits_lease = None;
            unparked = self.parked.len();
            for queued in std::mem::take(&mut self.parked).into_iter().rev() {
                self.queue.push_front(queued);
            }
        }
        let mut waiting = BTreeSet::from_iter(self.parked.iter().filter_map(QueuedProposal::lane));
        let left = self
            .queue
            .len()
            .saturating_sub(STEP_REQUESTS_MAX + unparked);
        let pending_max = (context.options.log_budget.of_decisions(true) / PENDING_PART)
            .clamp(PENDING_BYTES_MIN, PENDING_BYTES_MAX);
        self.step_rows = 0;
        let has_share = |lead: &Self| lead.queue.len() > left && lead.step_rows < STEP_ROWS_MAX;
        while self.turn.is_none()
            && has_share(self)
            && !self.is_lost
            && unapplied_bytes(raft) < pending_max
            && self.last_long.choose(raft, &mut self.queue)
            && let Some(queued) = self.queue.pop_front()
        {
            let (origin, level) = (queued.ticket.node, queued.proposal.consistency.write);
            let apart = lies_apart(context, &queued).then_some(RequestError::Apart);
            if let Some(refusal) = apart.or_else(|| context.owners.refused(level)) {
                self.refuse(&queued, refusal);
                continue;
            }
            let has_lease =
                level == ConsistencyLevel::One || context.is_current(origin, queued.arrived);
            if !has_lease {
                self.awaits_lease.get_or_insert((origin, queued.arrived));
            }
            let is_free = has_lease
                && !queued.lane().is_some_and(|lane| waiting.contains(&lane))
                && self.gathering.allows(context, origin, level)
                && self.prerequisites.allow(origin, queued.ticket.number)
                && !context.awaits_seeds(level)
                && !is_obstructed(context, &queued);
            let parked = if is_free {
                self.run(context, raft, queued)
            } else {
                Some(queued)
            };
            waiting.extend(parked.as_ref().and_then(QueuedProposal::lane));
            self.parked.extend(parked);
        }
        context.stir_if(!self.queue.is_empty() && !has_share(self));
    }

    pub(super) fn refuse(&mut self, queued: &QueuedProposal, error: RequestError) {
        // Until this term has committed an entry, one of an earlier primary may still be committed.
        let result = if queued.proposal.since.is_some() && !self.is_established {
            ProposalResult::Unknown
        } else {
            ProposalResult::Refused(Box::new(error))
        };
        self.releases.rule(queued.ticket, queued.round, result);
    }

    /// Refuses the requests for which neither the disk has caught up nor a handover has begun.
    pub(super) fn refuse_unstorable(&mut self, context: &StepContext<'_>) {
        let Some(why) = context.gate.why_refused(true) else {
            return;
        };
        let wait = if context.gate.is_paused() {
            QUEUED_MAX
        } else {
            HANDOVER_WAIT
        };
        let is_old = |queued: &QueuedProposal| context.has_passed(wait, queued.came);
        while self.queue.front().is_some_and(is_old)
            && let Some(queued) = self.queue.pop_front()
        {
            self.refuse(&queued, RequestError::WritesStopped(why.clone()));
        }
    }

    /// Refuses the requests that have waited for too long. Requests that only wait in the queue may
    /// do so for as long as the log advances; `is_stuck` says that it does not.
    pub(super) fn expire(&mut self, context: &StepContext<'_>, is_stuck: bool) {
        // The time counts from when the primary was last ready: queued requests may be older than
        // `QUEUED_MAX`, and must outlast a brief loss of the majority.
        let queued_max = QUEUED_MAX + context.extra_wait() * 2;
        let is_stuck = is_stuck || context.has_passed(queued_max, self.was_ready);
        let is_over =
            |turn: &mut RunningTurn| context.has_passed(TURN_MAX + turn.earned, turn.began);
        if let Some(turn) = self.turn.take_if(is_over) {
            self.refuse(&turn.queued, RequestError::TurnTooLarge);
        }
        let lacks_seed = |queued: &mut QueuedProposal| {
            context.awaits_seeds(queued.proposal.consistency.write)
                && context.has_passed(context.replica.timeout(), queued.came)
        };
        for queued in Vec::from_iter(self.parked.extract_if(.., lacks_seed)) {
            let waited = context.awake.since(queued.came);
            self.refuse(&queued, RequestError::NoSeed { waited });
        }
        let is_old = |queued: &mut QueuedProposal| context.has_passed(queued_max, queued.came);
        // No request times out while a large key is removed, while the primary fetches a backlog from the request's
        // node, or while any copy here is far behind (R100). All these waits end by themselves, and Redis too lets
        // clients wait for a removal.
        if !is_stuck && self.parked.iter_mut().any(is_old) {
            let is_removing = context.replica.any_copy(|copy| copy.rows().is_removing());
            let is_far_behind = context.is_far_behind();
            for queued in &mut self.parked {
                let awaits_backlog = self.gathering.is_fetching_from(context, queued.ticket.node)
                    || is_far_behind && context.now.mono.since(queued.arrived) < BACKLOG_WAIT;
                if is_removing
                    || awaits_backlog && !context.breaks(InjectedFault::RefuseBesideBacklog)
                {
                    queued.came = context.awake;
                }
            }
        }
        let mut busy: Vec<_> = self.parked.extract_if(.., is_old).collect();
        let is_long = |of: &RunningTurn| context.has_passed(DECISION_WAIT + of.earned, of.began);
        let has_long_turn = self.turn.as_ref().is_some_and(is_long);
        while (has_long_turn || is_stuck)
            && self.queue.front_mut().is_some_and(is_old)
            && let Some(queued) = self.queue.pop_front()
        {
            let waited = context.awake.since(queued.came);
            if has_long_turn {
                busy.push(queued)
            } else {
                self.refuse(&queued, RequestError::NoMajority { waited })
            }
        }
        self.awaits_lease.take_if(|_| self.parked.is_empty());
        for queued in busy {
            let waited = context.awake.since(queued.came);
            self.refuse(&queued, RequestError::PrimaryBusy { waited });
        }
    }

    /// A draft of a partition, with all decisions so far, for a decision that may write the reserved keys.
    pub(super) fn draft(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        id: PartitionId,
        reservation: Option<Reservation>,
    ) -> Result<(Box<PartitionDraft>, WritePolicy), NoDraft> {
        self.referees.end_draft(context, id);
        let (pending, mut conflicts) = (super::pending(raft, self.open.as_ref()), None);
        let mut draft = self.drafts.take(context, id, pending, |copy, referee| {
            conflicts = Some((self.referees).begin_decision(context, copy, referee, reservation));
        });
        self.is_lost |= matches!(draft, Err(NoDraft::Lost));
        if let Ok((draft, _)) = &mut draft
            && let Some(conflicts) = conflicts.filter(|of| !of.overlaps.is_empty())
        {
            self.settle_conflicts(context, raft, draft.copy_mut(), conflicts);
        }
        draft
    }

    /// Runs a request, or begins its turn. Returns the request if it must be parked.
    fn run(
        &mut self,
        context: &mut StepContext<'_>,
        raft: &mut GroupRaft,
        queued: QueuedProposal,
    ) -> Option<QueuedProposal> {
        let request = &queued.proposal.request;
        self.referees.end_decision(context, None);
        if let Request::Run { program, keys, .. } = request {
            let (id, program) = (context.random(), program.clone());
            let id = context.scope.name_turn(id);
            context.call().push(Effect::Run { turn: id, program });
            self.turn = Some(RunningTurn {
                id,
                reservation: Reservation::Keys(
                    keys.iter().chain(&queued.contested).cloned().collect(),
                ),
                queued,
                began: context.awake,
                earned: Duration::ZERO,
            });
            return None;
        }
        if context.is_alone() {
            self.releases
                .rule(queued.ticket, queued.round, ProposalResult::RunAlone);
            return None;
        }
        if let Some(Err(error)) = request.is_write().then(|| context.replica.admit(request)) {
            self.refuse(&queued, error);
            return None;
        }
        let id = request.partition(&context.keyspace);
        let (mut draft, policy) = match self.draft(context, raft, id, Some(Reservation::All)) {
            Ok(draft) => draft,
            Err(NoDraft::NotNow | NoDraft::Lost) => return Some(queued),
            Err(NoDraft::Store(error)) => {
                self.refuse(&queued, error.into());
                return None;
            }
        };
        let (replica, now) = (context.replica, context.now);
        // A later request may have to stay behind one that is parked.
        let later = self.queue.iter().take_while(|next| {
            self.parked.is_empty()
                && (next.ticket.node, next.proposal.consistency, next.arrived)
                    == (
                        queued.ticket.node,
                        queued.proposal.consistency,
                        queued.arrived,
                    )
                && self
                    .prerequisites
                    .allow(next.ticket.node, next.ticket.number)
        });
        let later = &mut later.map(|next| &next.proposal.request);
        let mut replies = replica
            .execute_joined(context.run_on(&mut draft, policy), request, later)
            .into_iter();
        let reply = replies.next().unwrap_or_else(|| {
            replica.execute(context.run_on(&mut draft, policy), request.clone())
        });
        if !replica.copy_is(id, |copy| draft.is_backed_by(copy)) {
            return Some(queued);
        }
        let pushes = draft.take_pushes();
        let reply = context
            .returned
            .borrow_mut()
            .amend(request, reply, now.wall_ms);
        let executed = Executed {
            reply,
            adds: request.adds() && !pushes.is_empty(),
            drafts: vec![(draft, pushes)],
            messages: Vec::new(),
        };
        let joined = self.queue.drain(..replies.len()).zip(replies).collect();
        self.record(context, raft, queued, executed, joined);
        None
    }
}

/// Whether the cluster is sharded, and the request is known to use keys without a common tag.
fn lies_apart(context: &StepContext<'_>, queued: &QueuedProposal) -> bool {
    let Request::Run { keys, .. } = &queued.proposal.request else {
        return false;
    };
    !context.view.is_unsharded
        && (!keys.is_sorted_by(|one, next| context.keyspace.lie_together(one, next))
            || queued.missed.iter().any(|id| !context.scope.has(*id)))
}

/// Whether a partition that the request is known to use can have no draft now, or shows elements
/// that were deleted. A request for another group's partition waits until the groups are united.
fn is_obstructed(context: &StepContext<'_>, queued: &QueuedProposal) -> bool {
    let (request, keyspace) = (&queued.proposal.request, &context.keyspace);
    let keys = match request {
        Request::Run { keys, .. } => keys.as_slice(),
        _ => &[],
    };
    let named = keys.iter().map(|key| keyspace.partition_of(key));
    let mut used = named
        .chain([request.partition(keyspace)])
        .chain(queued.missed.iter().copied());
    used.any(|id| {
        !context.scope.has(id)
            || !context
                .replica
                .copy_is(id, |copy| context.allows_draft(copy))
            || context.replica.shows_deleted(context.view, id, request)
    })
}
