//! The requests of this node's clients, from when they come until they have their one answer.
//!
//! The requests are sent in the order of their numbers. After a change of primary or a lost
//! message, all of them are sent again in a new *round*. A primary runs a repeated request only if
//! its log reaches back far enough to show that the request has not run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_replication::{
    AskingRound, ConsistencyLevel, DecisionBatch, GroupId, LoggedDecision, ProposalResult,
    RESENDING_TRIPS, Reminder, Reply, ReplyTo, Request, RequestError, SentProposal, SentProposals,
    WithinGroup,
};
use netdb_store::InjectedFault;

use super::context::{DECISION_WAIT, StepContext};
use super::inbox::Proposal;
use super::own_writes::OwnWrites;

/// Most open requests: several for each client that a node admits.
const OPEN_MAX: usize = 65_536;

/// No further request is sent while so many bytes are unanswered. This bounds the primary's queue.
const UNANSWERED_BYTES_MAX: usize = 32 * 1024 * 1024;

/// A message is ended when its requests have so many bytes.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// How long a reply that is in the log waits while this node applies nothing. Then the node asks
/// the primary for the reply itself.
const LOG_WAIT: Duration = Duration::from_secs(1);

/// After this time a node without a copy asks the owners to watch a primary that leaves a decision
/// unanswered. Idle owners would notice the failure only when the link closes, a second later.
const ALERT_AFTER: Duration = Duration::from_secs(1);

/// The round trips of a failover: to give the primary up, to vote twice, to gather and to commit.
const FAILOVER_TRIPS: u32 = RESENDING_TRIPS + 6;

/// The fsyncs of a failover, one after the other: two votes, and two entries that may be forced.
const FAILOVER_FSYNCS: u32 = 4;

struct OpenProposal {
    proposal: Proposal,
    came: Instant,
    /// When the request came, by the monotonic clock. Unlike `came`, that clock runs on while the
    /// process is stalled.
    arrived: Instant,
    /// How often the request was sent and not returned. Above zero, it may have run.
    exposure: u32,
    /// The index up to which no entry has the request.
    since: u64,
    /// The reply from the log, once this node has applied the decision.
    decided: Option<Reply>,
    /// Whether the request was sent in this round, and has no result yet.
    is_unanswered: bool,
    /// Whether the client may be answered as soon as this node has applied the decision.
    is_released: bool,
    /// The primary that has released the decision, in any round.
    released_by: Option<NodeId>,
}

impl OpenProposal {
    /// Whether the reply in the log may be given. Where each side decides, an entry may be applied that
    /// no majority of the owners has, and only the primary's release tells otherwise.
    fn may_answer_from_log(&self, context: &StepContext<'_>) -> bool {
        self.released_by.is_some()
            || self.proposal.consistency.write != ConsistencyLevel::StrictQuorum
            || context.scope.needs_majority(context.view, false)
    }

    /// Whether the request no longer waits for the primary, because this node is isolated (R104). It gets its
    /// reply from the log, or else becomes plain writes. The primary may have run the request too, so the refusal
    /// of a strict quorum could be untrue, and a push could add its items twice.
    fn goes_on_alone(&self, context: &StepContext<'_>) -> bool {
        let request = &self.proposal.request;
        let partition = || request.partition(&context.view.placement.keyspace());
        self.proposal.is_optional
            && self.proposal.consistency.write != ConsistencyLevel::StrictQuorum
            && (self.exposure == 0 || self.decided.is_some() || !request.pushes())
            && context.replica.is_isolated(Some(partition()))
            && !context.breaks(InjectedFault::AwaitPrimaryInIsolation)
    }

    /// Identifies the connection of the request's client.
    fn lane(&self) -> u64 {
        self.proposal.client.as_ref().map_or(0, ReplyTo::lane)
    }
}

/// The primary that is asked, and how far this node has its log.
#[derive(Clone, Copy)]
pub(crate) struct Addressee {
    pub(crate) group: GroupId,
    pub(crate) primary: NodeId,
    pub(crate) term: u64,
    /// The last entry that is known to be committed.
    pub(crate) committed: u64,
    /// Whether this node gets no log, can store nothing, or is catching up.
    pub(crate) is_behind: bool,
}

/// The open requests, by the numbers of their tickets.
#[derive(Default)]
pub(crate) struct OpenProposals {
    open: BTreeMap<u64, OpenProposal>,
    last_number: u64,
    round: AskingRound,
    /// The term in which this round is asked; none if the next round is to begin.
    term: Option<u64>,
    /// The last number that was sent in this round, or zero.
    sent: u64,
    unanswered_bytes: usize,
    /// This node has applied every entry after the first index, up to and including the second.
    seen: (u64, u64),
    /// When the primary last showed that it works, was last reminded, and an entry was last applied.
    served: Instant,
    reminded: Instant,
    applied: Instant,
    /// When the owners were last told that a plain write waits.
    alerted: Instant,
    /// Whether this round asks for whole replies, and whether the next one should.
    is_behind: bool,
    is_late: bool,
    own_writes: OwnWrites,
    /// Whether a request is not sent because this node does not know the writes of its region yet.
    awaits_region: bool,
}

impl OpenProposals {
    /// `first` is random, so that no ticket of an earlier process recurs.
    pub(crate) fn new(first: u64, start: u64) -> Self {
        Self {
            last_number: (first >> 1).max(1),
            round: AskingRound { start, number: 0 },
            ..Self::default()
        }
    }

    /// Notes that an earlier process has applied the entries up to the index `applied`.
    pub(crate) fn begin_after(&mut self, applied: u64) {
        self.seen = (applied, applied);
    }

    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// Whether a request waits for a message from this region.
    pub(crate) fn awaits_region(&self) -> bool {
        self.awaits_region && !self.open.is_empty()
    }

    /// Whether a request may be with a primary.
    pub(crate) fn is_any_exposed(&self) -> bool {
        self.open.values().any(|ask| ask.exposure > 0)
    }

    /// When the oldest request came, and how many bytes wait for an answer; none if none does.
    pub(crate) fn unanswered(&self) -> Option<(Instant, usize)> {
        let (_, oldest) = self.open.first_key_value()?;
        (self.sent > 0).then_some((oldest.came, self.unanswered_bytes))
    }

    pub(crate) fn add(&mut self, context: &mut StepContext<'_>, proposal: Proposal) {
        if self.open.len() >= OPEN_MAX {
            let busy = Reply::Failed(RequestError::Busy { limit: OPEN_MAX });
            return context
                .call()
                .extend(proposal.client.map(|to| to.reply(busy)));
        }
        self.last_number += 1;
        let ask = OpenProposal {
            proposal,
            came: context.awake,
            arrived: context.now.mono,
            exposure: 0,
            since: 0,
            decided: None,
            is_unanswered: false,
            is_released: false,
            released_by: None,
        };
        self.open.insert(self.last_number, ask);
    }

    /// Sends the requests that the primary has not got in this round, as far as there is room.
    pub(crate) fn send(&mut self, context: &mut StepContext<'_>, to: Addressee) {
        if self.term != Some(to.term) || to.is_behind && !self.is_behind {
            self.begin_round(context, to);
        }
        loop {
            let (after, mut proposals, mut bytes) = (self.sent, Vec::new(), 0);
            for (number, ask) in self.open.range_mut(after + 1..) {
                if bytes >= MESSAGE_BYTES || self.unanswered_bytes >= UNANSWERED_BYTES_MAX {
                    break;
                }
                // A request to a primary without a lease here names the writes of this region. So does a
                // request that is sent again, because its first primary may have had a lease.
                let names_writes = match ask.proposal.consistency.write {
                    ConsistencyLevel::One => false,
                    ConsistencyLevel::LocalQuorum if context.view.is_far(to.primary) => true,
                    _ => context.is_guest(to.primary),
                };
                self.awaits_region = names_writes
                    && ask.decided.is_none()
                    && !context.is_current(context.me, ask.arrived);
                if self.awaits_region {
                    break;
                }
                if ask.exposure == 0 {
                    ask.since = to.committed;
                } else if ask.decided.is_none() && ask.since >= self.seen.0 {
                    ask.since = ask.since.max(self.seen.1);
                }
                proposals.push(SentProposal {
                    number: *number,
                    since: (ask.exposure > 0).then_some(ask.since),
                    lane: ask.lane(),
                    consistency: ask.proposal.consistency,
                    request: ask.proposal.request.clone(),
                });
                (ask.exposure, ask.is_unanswered) = (ask.exposure.saturating_add(1), true);
                bytes += ask.proposal.request.bytes();
                self.unanswered_bytes += ask.proposal.request.bytes();
                self.sent = *number;
            }
            if proposals.is_empty() {
                return;
            }
            let proposals = SentProposals {
                term: to.term,
                round: self.round,
                after,
                is_behind: self.is_behind || self.is_late,
                own_writes: self.own_writes.untold(context, to.primary, self.sent),
                proposals,
            };
            context.send(to.primary, to.group, WithinGroup::Ask(proposals));
        }
    }

    fn begin_round(&mut self, context: &mut StepContext<'_>, to: Addressee) {
        self.answer_decided(context);
        self.round.number += 1;
        self.own_writes.begin_round();
        (self.term, self.sent, self.unanswered_bytes) = (Some(to.term), 0, 0);
        self.is_behind = to.is_behind;
        for ask in self.open.values_mut() {
            (ask.is_unanswered, ask.is_released) = (false, false);
        }
    }

    /// Answers the requests that have taken effect, without waiting for a result.
    fn answer_decided(&mut self, context: &mut StepContext<'_>) {
        let decided = (self.open.iter())
            .filter(|(_, ask)| ask.decided.is_some() && ask.may_answer_from_log(context));
        for number in decided.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.finish(context, number, None);
        }
    }

    /// Reminds the primary of old requests.
    pub(crate) fn remind(&mut self, context: &mut StepContext<'_>, to: Addressee) {
        self.is_late &= self.seen.1 < to.committed;
        self.is_behind &= to.is_behind;
        if !context.every(context.beat(), &mut self.reminded)
            || context.breaks(InjectedFault::NeverRemind)
        {
            return;
        }
        let oldest = self.open.range(..=self.sent).next();
        let Some((number, ask)) =
            oldest.filter(|(_, ask)| context.has_passed(context.beat(), ask.came))
        else {
            return;
        };
        if !ask.is_released {
            let (round, oldest, last) = (self.round, *number, self.sent);
            let reminder = Reminder {
                round,
                oldest,
                last,
            };
            context.send(to.primary, to.group, WithinGroup::Remind(reminder));
        } else if context.has_passed(LOG_WAIT, self.applied.max(self.served)) {
            (self.is_late, self.term) = (true, None);
        }
    }

    /// On a node without a current copy, a plain write may be a decision only so that it runs once. It must
    /// not wait until the links of a failed primary close, so the owners are asked to watch their primary (R63).
    /// Other decisions wait longer, because a short stall of the primary is not worth an election.
    pub(crate) fn alert_owners(&mut self, context: &mut StepContext<'_>, group: GroupId) {
        let is_late = |ask: &OpenProposal| context.has_passed(context.beat(), ask.came);
        let mut late = self.open.values().take_while(|ask| is_late(ask));
        let is_plain = |request: &Request| {
            request.is_plain_write() && !request.counts() && !request.rewrites()
        };
        let is_overdue = |ask: &OpenProposal| {
            !context.is_insider && context.has_passed(ALERT_AFTER * context.slowness, ask.came)
        };
        // A primary that reaches this node and no other owner goes on answering reminders.
        let has_passed = |since| context.has_passed(context.beat(), since);
        if has_passed(self.alerted)
            && late.any(|ask| is_plain(&ask.proposal.request) || is_overdue(ask))
            && (has_passed(self.served) || context.replica.has_warnings())
            && !context.breaks(InjectedFault::AwaitClosedLink)
        {
            self.alerted = context.awake;
            let others = context.owners.near().reachable_owners.iter().copied();
            for id in others.chain(context.is_insider.then_some(context.me)) {
                context.send(id, group, WithinGroup::Unanswered);
            }
        }
    }

    /// The primary's answer to a reminder. Its earlier messages have arrived, or are lost.
    pub(crate) fn reminded(&mut self, now: Instant, of: Reminder, has_all: bool, works: bool) {
        if of.round != self.round {
            return;
        }
        let is_open = (self.open.get(&of.oldest)).is_some_and(|ask| !ask.is_released);
        if has_all && (works || !is_open) {
            self.served = now
        } else {
            self.term = None
        }
    }

    pub(crate) fn rule(
        &mut self,
        context: &mut StepContext<'_>,
        from: NodeId,
        (number, round, result): (u64, AskingRound, ProposalResult),
    ) {
        let Some(ask) = self.open.get_mut(&number) else {
            return;
        };
        let is_awaited = round == self.round && std::mem::take(&mut ask.is_unanswered);
        if is_awaited {
            self.unanswered_bytes -= ask.proposal.request.bytes();
        }
        if matches!(result, ProposalResult::InLog | ProposalResult::Replied(_)) && ask.exposure == 1
        {
            self.own_writes.ran(number);
        }
        if result == ProposalResult::InLog {
            ask.released_by = Some(from);
        }
        match result {
            ProposalResult::InLog if ask.decided.is_some() => self.finish(context, number, None),
            ProposalResult::InLog => ask.is_released = true,
            ProposalResult::Replied(reply) => {
                if let Some(proposal) = self.withdraw(number) {
                    context
                        .replica
                        .pass_reply_on(context.call(), Some(from), proposal, *reply);
                }
            }
            _ if !is_awaited => return,
            ProposalResult::RunAlone => {
                if let Some(proposal) = self.withdraw(number) {
                    context.replica.run_alone(context.call(), proposal);
                }
            }
            ProposalResult::Refused(error) => {
                if matches!(*error, RequestError::PrimaryBusy { .. })
                    && self.own_writes.refused(context)
                {
                    self.term = None;
                }
                self.finish(context, number, Some(*error));
            }
            ProposalResult::Returned => {
                ask.exposure = ask.exposure.saturating_sub(1);
                return;
            }
            ProposalResult::Unknown => self.finish(context, number, None),
        }
        self.served = context.awake;
    }

    /// The client for which this node has asked under a number, if it has an [author].
    ///
    /// [author]: netdb_store::Authorship
    pub(crate) fn author(&self, number: u64) -> Option<u64> {
        self.open.get(&number)?.proposal.client.as_ref()?.author()
    }

    /// This node has applied a decision for one of its clients.
    pub(crate) fn decided(
        &mut self,
        context: &mut StepContext<'_>,
        batch: &DecisionBatch,
        decision: &LoggedDecision,
    ) {
        let number = decision.ticket.number;
        let Some(ask) = self.open.get_mut(&number) else {
            return;
        };
        let logged = decision.reply.clone();
        ask.decided = logged.and_then(|reply| context.replica.with_items(batch, reply));
        if ask.decided.is_none() {
            if decision.reply.is_some() {
                // A plain write has removed a popped item here, so the primary must send the reply.
                (self.is_late, self.term) = (true, None);
            }
            // The log has this decision without its reply, so the request must not count as absent
            // from the applied entries.
            self.seen.0 = self.seen.0.max(self.seen.1);
        } else if ask.is_released {
            self.finish(context, number, None);
        }
    }

    /// This node has applied the entry with this index.
    pub(crate) fn applied(&mut self, now: Instant, index: u64) {
        if index != self.seen.1 + 1 {
            self.seen.0 = self.seen.0.max(index.saturating_sub(1));
        }
        (self.seen.1, self.applied) = (index, now);
    }

    /// The last entry could not be applied after all, so it may have a request that seems undecided.
    pub(crate) fn miss_entry(&mut self) {
        self.seen.0 = self.seen.1;
    }

    /// Ends the requests that go on without the primary, unless they follow a decision of their
    /// connection. A program ends only if all later requests of its connection are programs that end too. The
    /// plain writes that replace the program would take effect after any other request.
    pub(crate) fn end_optional(&mut self, context: &mut StepContext<'_>) {
        if !context.replica.is_isolated(None) {
            return;
        }
        let is_plain = |ask: &OpenProposal| ask.proposal.request.is_plain_write();
        let others =
            (self.open.iter()).filter(|(_, ask)| is_plain(ask) || !ask.goes_on_alone(context));
        let last_other = BTreeMap::from_iter(others.map(|(number, ask)| (ask.lane(), number)));
        let (mut waiting_lanes, mut ending) = (BTreeSet::new(), Vec::new());
        for (number, ask) in &self.open {
            if ask.goes_on_alone(context)
                && (is_plain(ask) || last_other.get(&ask.lane()) < Some(&number))
                && !waiting_lanes.contains(&ask.lane())
            {
                ending.push(*number);
            } else if ask.lane() != 0 {
                waiting_lanes.insert(ask.lane());
            }
        }
        for number in ending {
            self.finish(context, number, None);
        }
    }

    /// Fails the requests that have waited for `patience` without a sign of the primary.
    pub(crate) fn expire(&mut self, context: &mut StepContext<'_>, patience: Duration) {
        let wait = DECISION_WAIT.max(patience) + context.round_trip * FAILOVER_TRIPS;
        while let Some((number, ask)) = self.open.first_key_value()
            && let since = ask.came.max(self.served).max(context.presence.woke())
            && context.has_passed(wait, since)
            && context.has_passed(wait + context.extra_wait() * FAILOVER_FSYNCS, since)
        {
            self.finish(context, *number, None);
        }
    }

    /// Ends the open requests when this node leaves the group. Those that may have taken effect
    /// fail, and the others go to another group. `has_applied` says whether this node has applied
    /// the group's last entry.
    pub(crate) fn leave(&mut self, context: &mut StepContext<'_>, has_applied: bool) {
        self.answer_decided(context);
        while let Some((number, ask)) = self.open.first_key_value() {
            let is_void = ask.exposure == 0
                || has_applied && ask.decided.is_none() && ask.since >= self.seen.0;
            if is_void || ask.proposal.request.may_repeat() {
                context.pass_on(self.withdraw(*number))
            } else {
                self.finish(context, *number, None)
            }
        }
        (self.term, self.sent, self.seen) = (None, 0, (0, 0));
    }

    /// Removes an open request without answering it. The caller answers it, or passes it to another
    /// group.
    pub(crate) fn withdraw(&mut self, number: u64) -> Option<Proposal> {
        self.take(number).map(|ask| ask.proposal)
    }

    fn take(&mut self, number: u64) -> Option<OpenProposal> {
        let ask = self.open.remove(&number)?;
        if ask.is_unanswered {
            self.unanswered_bytes -= ask.proposal.request.bytes();
        }
        Some(ask)
    }

    /// Answers with the primary's refusal, with the reply from the log, or with what is known.
    fn finish(
        &mut self,
        context: &mut StepContext<'_>,
        number: u64,
        refusal: Option<RequestError>,
    ) {
        let Some(mut ask) = self.take(number) else {
            return;
        };
        let has_no_result = refusal.is_none() && ask.decided.is_none();
        if has_no_result && ask.proposal.request.is_plain_write() && ask.goes_on_alone(context) {
            return context.replica.run_alone(context.call(), ask.proposal);
        }
        if !ask.may_answer_from_log(context) {
            ask.decided = None;
        }
        let waited = context.awake.since(ask.came);
        let failure = || {
            if ask.exposure == 0 || !ask.proposal.request.is_write() {
                Reply::Failed(RequestError::NoMajority { waited })
            } else {
                Reply::Failed(RequestError::OwnerSilent { waited })
            }
        };
        // As a rule the primary has waited until every node shows the decision.
        let is_plain = ask.released_by.is_some()
            && ask.proposal.consistency.write != ConsistencyLevel::One
            && !context.view.has_regions()
            && !context.replica.has_warnings();
        let reply = match (refusal, ask.decided) {
            (None, Some(reply)) if !is_plain => {
                let (replica, call) = (context.replica, context.call());
                return replica.pass_reply_on(call, ask.released_by, ask.proposal, reply);
            }
            (refusal, decided) => (refusal.map(Reply::Failed).or(decided)).unwrap_or_else(failure),
        };
        context
            .call()
            .extend(ask.proposal.client.map(|to| to.reply(reply)));
    }
}
