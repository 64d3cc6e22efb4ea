//! Decisions that are in the log and wait for their reply. A client gets the reply when as many
//! owners have applied the decision as its write level asks, and the decision is visible through
//! each owner in this region (R39).

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_raft::Follower;
use netdb_replication::{
    AskingRound, Confirmed, ConsistencyLevel, Effect, GroupId, LATE_AFTER, Overlap, ProposalResult,
    Reply, RequestError, WithinGroup,
};
use netdb_store::InjectedFault;

use super::referee::SETTLING_PAUSE;
use super::time_for_pending;
use super::told::{ToldWrites, is_covered_by_leases};
use crate::context::StepContext;
use crate::log::GroupRaft;

/// Most results in one message. A result that carries a reply ends the message earlier.
const RESULTS_MAX: usize = 4_096;

/// How much longer than the timeout a decision may wait to become visible. Owners that stay silent with
/// working links are given up after ten seconds.
const UNSEEN_MAX: Duration = Duration::from_secs(10);

/// For how long writers wait until the settling of their conflict is visible. By then a late owner is
/// excused, unless the primary has lost its majority, and plain writes must not wait for a failover.
const SETTLING_MAX: Duration = Duration::from_millis(750);

/// A decision whose client has not been told.
pub(crate) struct Release {
    pub(crate) index: u64,
    pub(crate) ticket: Ticket,
    pub(crate) round: AskingRound,
    pub(crate) level: ConsistencyLevel,
    /// The reply; `None` if the asking node finds it in its log.
    pub(crate) reply: Option<Box<Reply>>,
    /// The messages that the decision's script has published.
    pub(crate) messages: Vec<(Bytes, Bytes)>,
    /// When the primary applied the decision.
    pub(crate) applied: Option<Instant>,
    /// How many other owners have applied the decision, and since when by the monotonic clock.
    pub(crate) confirmed: Option<(usize, Instant)>,
    /// The plain writes whose conflicts the decision settles. Such a decision has no client.
    pub(crate) overlaps: Vec<Overlap>,
    /// When the writers of `overlaps` were last told to wait.
    pub(crate) prolonged: Instant,
}

/// The releases, and results that are still to be sent.
#[derive(Default)]
pub(crate) struct Releases {
    waiting: VecDeque<Release>,
    results: BTreeMap<NodeId, Vec<(u64, AskingRound, ProposalResult)>>,
}

impl Releases {
    pub(crate) fn add(&mut self, release: Release) {
        let at = self
            .waiting
            .partition_point(|other| other.index <= release.index);
        self.waiting.insert(at, release);
    }

    /// Has plain writes confirmed when the decision with this index and ticket is visible, or given up.
    pub(crate) fn add_overlaps(&mut self, index: u64, ticket: Ticket, overlaps: Vec<Overlap>) {
        self.add(Release {
            index,
            ticket,
            round: AskingRound::default(),
            level: ConsistencyLevel::Quorum,
            reply: None,
            messages: Vec::new(),
            applied: None,
            confirmed: None,
            overlaps,
            prolonged: Instant::ZERO,
        });
    }

    /// The plain writes that still wait for their decisions.
    pub(crate) fn take_overlaps(&mut self) -> impl Iterator<Item = Overlap> {
        self.waiting
            .iter_mut()
            .flat_map(|one| mem::take(&mut one.overlaps))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn has(&self, ticket: Ticket) -> bool {
        self.waiting.iter().any(|one| one.ticket == ticket)
    }

    pub(crate) fn rule(&mut self, ticket: Ticket, round: AskingRound, result: ProposalResult) {
        let results = self.results.entry(ticket.node).or_default();
        results.push((ticket.number, round, result));
    }

    /// Gives a result to the decisions up to the entry `last` that enough owners have applied. The
    /// other decisions wait for their owners up to the usual timeout.
    pub(crate) fn release(
        &mut self,
        context: &mut StepContext<'_>,
        raft: &GroupRaft,
        last: u64,
        told_writes: &mut ToldWrites,
    ) {
        let count = self.waiting.partition_point(|one| one.index <= last);
        if count == 0 {
            return;
        }
        let (owners, awake) = (context.owners, context.awake);
        let timeout =
            context.replica.timeout() + time_for_pending(raft) + context.view.longest_round_trip();
        let followers = raft.followers().into_iter().flatten();
        // An owner that is about to depart has given up its log, and its successor stands for it.
        let has_quit = |(id, of): &(&NodeId, &Follower)| {
            !context.is_whole && of.stored() == 0 && context.view.leaving.contains(id)
        };
        let is_succeeded = followers.clone().any(|one| has_quit(&one));
        let counts = |id: NodeId| is_succeeded && context.scope.stays(context.view, id);
        let is_counted = owners.is_owner || counts(context.me);
        let others = followers.filter(|(id, _)| owners.owners.contains(id) || counts(**id));
        let others = others.map(|(id, of)| (*id, of.applied(), context.view.is_far(*id)));
        let others: Vec<_> = others.collect();
        let (applied, mut told): (Vec<_>, Vec<_>) = (self.waiting.drain(..count).collect(), vec![]);
        let (replica, model) = (context.replica, context.scope.model(context.view));
        let slack = replica.recent_delay(context.now.mono) + time_for_pending(raft);
        let (mut kept, mut last_fate) = (Vec::new(), None);
        for mut one in applied {
            let waited = awake.since(*one.applied.get_or_insert(awake));
            if context.breaks(InjectedFault::PublishBeforeVisible) && !one.messages.is_empty() {
                let messages = mem::take(&mut one.messages);
                context.call().push(Effect::Publish(messages));
            }
            let is_local = one.level == ConsistencyLevel::LocalQuorum;
            let is_quorum = is_local || one.level == ConsistencyLevel::Quorum;
            let has_it = |(_, applied, is_far): &&(NodeId, u64, bool)| {
                !(is_local && *is_far) && *applied >= one.index
            };
            let count = others.iter().filter(has_it).count();
            let (confirmed, needed) = (count + usize::from(is_counted), owners.needed(one.level));
            one.confirmed.take_if(|(before, _)| *before != count);
            let by = &|id| others.iter().filter(has_it).any(|(of, ..)| *of == id);
            let at = one.confirmed.get_or_insert((count, context.now.mono)).1;
            let is_overdue = waited >= LATE_AFTER + slack;
            let decision = Confirmed { by, at, is_overdue };
            // The decisions of one entry and level become visible together.
            let is_visible = match last_fate {
                Some((of, is_visible)) if of == (one.index, one.level) => is_visible,
                _ if one.level == ConsistencyLevel::One => true,
                _ if context.breaks(InjectedFault::AnswerBeforeVisible) => true,
                _ => replica.is_visible(context.call(), model, &decision),
            };
            last_fate = Some(((one.index, one.level), is_visible));
            let awaits_owners = confirmed < needed && waited < timeout;
            let is_unseen = !is_visible && waited < timeout + UNSEEN_MAX;
            if (awaits_owners || is_unseen) && may_wait(&mut one, context, slack) {
                kept.push(one);
                continue;
            }
            let is_enough = (confirmed >= needed || is_quorum) && is_visible;
            let failure = (!is_enough).then(|| RequestError::Unconfirmed {
                confirmed,
                needed: needed.max(confirmed + 1),
                waited,
                dot: None,
            });
            let asker = one.ticket.node;
            let needs_telling =
                one.reply.is_some() && !is_covered_by_leases(context, asker, one.level, confirmed);
            if failure.is_none() && needs_telling && !told.contains(&asker) {
                told.push(asker);
                told_writes.tell(context, asker);
            }
            self.conclude(context, one, failure);
        }
        (kept.into_iter().rev()).for_each(|one| self.waiting.push_front(one));
    }

    /// Publishes what a decision has published, and gives it its result.
    fn conclude(
        &mut self,
        context: &mut StepContext<'_>,
        one: Release,
        failure: Option<RequestError>,
    ) {
        if !one.overlaps.is_empty() {
            return context
                .replica
                .confirm_overlaps(context.call(), one.overlaps);
        }
        if !one.messages.is_empty() {
            if one.level == ConsistencyLevel::One || context.view.has_regions() {
                context.replica.announce_writes();
            }
            context.call().push(Effect::Publish(one.messages));
        }
        let result = match (failure, one.reply) {
            (Some(error), _) => ProposalResult::Refused(Box::new(error)),
            (None, Some(reply)) => ProposalResult::Replied(reply),
            (None, None) => ProposalResult::InLog,
        };
        self.rule(one.ticket, one.round, result);
    }

    /// The messages of scripts that the primary has applied, and will not answer any more.
    pub(crate) fn take_messages(&mut self) -> Vec<(Bytes, Bytes)> {
        let applied = self.waiting.iter_mut().filter(|one| one.applied.is_some());
        applied
            .flat_map(|one| mem::take(&mut one.messages))
            .collect()
    }

    pub(crate) fn send(&mut self, context: &mut StepContext<'_>, group: GroupId) {
        for (to, results) in mem::take(&mut self.results) {
            let mut message = Vec::new();
            let mut results = results.into_iter().peekable();
            while let Some(result) = results.next() {
                let is_whole = matches!(result.2, ProposalResult::Replied(_));
                message.push(result);
                if is_whole || message.len() >= RESULTS_MAX || results.peek().is_none() {
                    let results = WithinGroup::Results(mem::take(&mut message));
                    context.send(to, group, results);
                }
            }
        }
    }
}

/// Whether a decision may go on waiting for owners. A writer gives up a silent referee, and would answer
/// without its count and before the losing versions are gone everywhere. So writers are told to wait (R95).
fn may_wait(release: &mut Release, context: &mut StepContext<'_>, slack: Duration) -> bool {
    let Some(applied) = release.applied.filter(|_| !release.overlaps.is_empty()) else {
        return true;
    };
    if context.has_passed(SETTLING_MAX + slack, applied) {
        return false;
    }
    if context.has_passed(SETTLING_PAUSE, applied)
        && !context.breaks(InjectedFault::SettleAfterWriter)
        && context.every(SETTLING_PAUSE, &mut release.prolonged)
    {
        for overlap in &release.overlaps {
            context
                .replica
                .prolong_write(context.call(), overlap.writer());
        }
    }
    true
}
