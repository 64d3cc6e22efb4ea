//! The primary during its term.
//!
//! The primary takes requests (`accept`), and fetches the plain writes of the other owners before its
//! first decision (`gathering`). It runs one request after the other (`deciding`, `turns`), short ones
//! first (`long_decisions`), on drafts (`ahead`). It gathers their writes in entries (`recording`), and
//! answers when enough owners have an entry (`releases`). It tells the referees of its decisions, and
//! settles their conflicts (`referee`).

mod ahead;
mod deciding;
mod gathering;
mod long_decisions;
mod recording;
mod referee;
mod releases;
mod told;
mod turns;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    AskingRound, DecisionBatch, Effect, EntryPayload, GroupId, LATE_AFTER, ProposalResult,
    Reminder, Reservation, SentProposal, SentProposals, extra_time,
};
use netdb_store::InjectedFault;
use netdb_store::exchange::Push;

use self::ahead::DraftsAhead;
use self::gathering::Gathering;
use self::long_decisions::LastLongDecision;
use self::referee::Referees;
use self::releases::{Release, Releases};
use self::told::ToldWrites;
use super::context::StepContext;
use super::own_writes::Prerequisites;
use crate::context::DECISION_WAIT;
use crate::log::{GroupRaft, batches_after};
use crate::presence::PeerChanges;

pub(crate) use recording::ENTRY_TIME;

/// With so many bytes pending, or a script that has run so long, the primary may be silent for long.
const BUSY_BYTES: u64 = 1024 * 1024;
const BUSY_TURN: Duration = Duration::from_millis(100);

/// Applying an entry may take this many times as long as sending it over the slowest link, because
/// it may consist of small writes.
const APPLYING_COST: usize = 8;

/// How long a primary waits for the peer that has torn its copies. The wait is short, because that
/// peer may be waiting for the primary.
const PRIMARY_WAIT: Duration = Duration::from_secs(1);

/// What the group allows its primary in one step.
pub(crate) struct Mandate<'a> {
    /// The other nodes that get the log, and whether each can be reached.
    pub(crate) peers: &'a BTreeMap<NodeId, bool>,
    /// Whether the primary must first have the writes of a majority of all owners.
    pub(crate) is_strict: bool,
    pub(crate) has_voters: bool,
    /// Whether the primary is handing over or ending the group, and whether the group is to go on.
    pub(crate) is_leaving: bool,
    pub(crate) goes_on: bool,
}

/// A request that the primary has taken.
struct QueuedProposal {
    ticket: Ticket,
    round: AskingRound,
    proposal: SentProposal,
    /// Whether the asking node needs the reply in the result, because it cannot read the reply from
    /// its log.
    is_behind: bool,
    came: Instant,
    /// When the request came, by the monotonic clock. Unlike `came`, that clock runs on while the
    /// process is stalled.
    arrived: Instant,
    /// How many turns of the request were discarded. `missed` has the partitions that had no draft
    /// in time for them.
    attempts: u32,
    missed: BTreeSet<PartitionId>,
    /// The keys that those turns have written beside plain writes. The next turn reserves them too.
    contested: BTreeSet<Bytes>,
}

impl QueuedProposal {
    /// Identifies the request's connection, whose requests keep their order. None if it has no connection.
    fn lane(&self) -> Option<(NodeId, u64)> {
        (self.proposal.lane != 0).then_some((self.ticket.node, self.proposal.lane))
    }
}

/// The script or transaction that runs.
struct RunningTurn {
    id: u64,
    queued: QueuedProposal,
    reservation: Reservation,
    began: Instant,
    /// The extra time that the turn gets for its writes.
    earned: Duration,
}

/// The decisions that will be the next entry.
struct OpenEntry {
    batch: DecisionBatch,
    began: Instant,
    bytes: usize,
    /// The partitions that the entry's decisions have used; `None` if a client may go on to read
    /// any partition.
    used: Option<BTreeSet<PartitionId>>,
}

impl OpenEntry {
    pub(crate) fn new(context: &StepContext<'_>, used: Option<BTreeSet<PartitionId>>) -> Self {
        Self {
            batch: DecisionBatch::default(),
            began: context.awake,
            bytes: 0,
            used,
        }
    }
}

/// The state of the primary during one term.
#[derive(Default)]
pub(crate) struct Leadership {
    group: GroupId,
    term: u64,
    /// For each node that asks, its round and the last number that has arrived in it.
    arrived: BTreeMap<NodeId, (AskingRound, u64)>,
    /// For each node that asks, its latest process and the highest request number that has come from that process.
    highest: BTreeMap<NodeId, (u64, u64)>,
    /// The last index of the log when this term began.
    first_index: u64,
    queue: VecDeque<QueuedProposal>,
    /// Requests that cannot run now, and the later ones of their lanes.
    parked: Vec<QueuedProposal>,
    unparked: Instant,
    /// The arrival of the first parked request for which the copies were not current.
    awaits_lease: Option<(NodeId, Instant)>,
    last_long: LastLongDecision,
    /// The rows that the decisions of the present step have written.
    step_rows: usize,
    turn: Option<RunningTurn>,
    open: Option<OpenEntry>,
    drafts: DraftsAhead,
    referees: Referees,
    releases: Releases,
    told: ToldWrites,
    gathering: Gathering,
    prerequisites: Prerequisites,
    /// The partitions with plain writes that no entry has named.
    untold: BTreeSet<PartitionId>,
    /// The index of the entry by which the primary tests whether its followers keep up with a backlog, and
    /// when that test began.
    probe: (u64, Instant),
    /// When the log last advanced, or had nothing left to apply.
    advanced: Instant,
    /// When the primary was last ready to decide, or else when it was elected.
    was_ready: Instant,
    /// Whether the first entry of this term is applied.
    is_established: bool,
    is_lost: bool,
}

impl Leadership {
    pub(crate) fn new(context: &StepContext<'_>, group: GroupId, raft: &GroupRaft) -> Self {
        Self {
            group,
            term: raft.term(),
            first_index: raft.last_index(),
            unparked: context.awake,
            drafts: DraftsAhead::new(context, group.name),
            untold: context.scope.partitions(context.keyspace).collect(),
            advanced: context.awake,
            was_ready: context.awake,
            ..Self::default()
        }
    }

    /// Whether the primary needs a step when writes arrive.
    pub(crate) fn awaits_writes(&self) -> bool {
        self.gathering.is_open()
            || self.awaits_lease.is_some()
            || !self.parked.is_empty() && !self.prerequisites.is_empty()
    }

    /// Whether a request has waited for the copies to be current for as long as it would wait for a late owner.
    pub(crate) fn has_awaited_lease(&self, context: &StepContext<'_>) -> bool {
        let wait_max = LATE_AFTER + context.extra_wait() * 2;
        (self.awaits_lease).is_some_and(|(_, arrived)| context.now.mono.since(arrived) >= wait_max)
    }

    /// Whether nothing has been applied for so long that requests should fail.
    pub(crate) fn is_stuck(&self, context: &StepContext<'_>, raft: &GroupRaft) -> bool {
        context.has_passed(
            DECISION_WAIT + time_for_pending(raft) + context.extra_wait() * 2,
            self.advanced,
        )
    }

    pub(crate) fn term(&self) -> u64 {
        self.term
    }

    /// Whether a copy has lost decisions of this term, so that the primary must step down.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Whether decisions were made that will be the next entry.
    pub(crate) fn has_open_entry(&self) -> bool {
        self.open.is_some()
    }

    pub(crate) fn has_turn(&self) -> bool {
        self.turn.is_some()
    }

    pub(crate) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    pub(crate) fn has_parked(&self) -> bool {
        !self.parked.is_empty() || self.referees.has_conflicts()
    }

    /// Whether a decision waits for its reply.
    pub(crate) fn has_unanswered(&self) -> bool {
        !self.releases.is_empty()
    }

    /// Whether this node has enough of the other owners' writes to decide.
    pub(crate) fn has_gathered(&self) -> bool {
        self.gathering.is_enough()
    }

    /// Whether this node has the writes that a member has made while it was away.
    pub(crate) fn has_writes_of(&self, member: NodeId) -> bool {
        self.gathering.has_writes_of(member)
    }

    /// Whether a member has returned with many writes, which this node is still fetching.
    pub(crate) fn has_backlog_at(&self, context: &StepContext<'_>, member: NodeId) -> bool {
        self.gathering.has_backlog_at(context, member)
    }

    /// The extra time that the running turn gets for its writes.
    pub(crate) fn earned(&self) -> Duration {
        self.turn
            .as_ref()
            .map_or(Duration::ZERO, |turn| turn.earned)
    }

    /// Whether the copies, torn at `since`, have all committed decisions. `reaches_source` says
    /// that the peer whose rows tore them is reachable.
    pub(crate) fn has_all_decisions(
        &self,
        context: &StepContext<'_>,
        since: Instant,
        reaches_source: bool,
    ) -> bool {
        let wait = match (self.gathering.is_open(), reaches_source) {
            (true, _) => DECISION_WAIT,
            (false, true) => PRIMARY_WAIT,
            (false, false) => Duration::ZERO,
        };
        self.is_established
            && self.gathering.is_enough()
            && context.has_passed(wait, since)
            && !self.gathering.lacks_decisions(context)
    }

    /// Takes the clocks of a member's copies.
    pub(crate) fn hear_clocks(&mut self, from: NodeId, clocks: &[(PartitionId, Clock)]) {
        self.gathering.told(from, clocks);
    }

    /// Forgets which writes the nodes that are gone were told of: those messages may have been lost
    /// with their links.
    ///
    /// Also sends the unfinished requests of those nodes back, and after a stall those of all other nodes (R107).
    /// An asking node may have become isolated, and have made the writes itself. A late run on the primary would
    /// undo the writes that the asking node has acknowledged since.
    pub(crate) fn forget(&mut self, context: &StepContext<'_>, changes: &PeerChanges) {
        self.told.forget(&changes.gone);
        let may_have_gone_on = |node: NodeId| {
            (changes.gone.contains(&node) || changes.has_stalled && node != context.me)
                && !context.breaks(InjectedFault::RunAbandonedRequests)
        };
        // No message continues from this number, so later requests cannot overtake the returned ones.
        for (_, (_, last)) in (self.arrived.iter_mut()).filter(|(node, _)| may_have_gone_on(**node))
        {
            *last = u64::MAX;
        }
        let mut stays = |queued: &QueuedProposal| {
            let is_returned = may_have_gone_on(queued.ticket.node);
            if is_returned {
                (self.releases).rule(queued.ticket, queued.round, ProposalResult::Returned);
            }
            !is_returned
        };
        self.turn.take_if(|turn| !stays(&turn.queued));
        self.parked.retain(&mut stays);
        self.queue.retain(stays);
    }

    /// Runs requests and appends their entry. Returns whether the primary may be silent for long.
    pub(crate) fn go_on(
        &mut self,
        context: &mut StepContext<'_>,
        raft: &mut GroupRaft,
        mandate: &Mandate<'_>,
    ) -> bool {
        self.is_established = raft.is_established();
        self.gathering
            .go_on(context, self.group, self.term, mandate, self.is_established);
        let has_majority = raft.has_majority() || context.breaks(InjectedFault::AnswerBeforeCommit);
        // A former owner must not decide, because it soon stops getting plain writes.
        let is_replica = context.is_whole || context.owners.is_replica;
        let has_data = is_replica && self.gathering.is_enough();
        let is_ready = raft.is_established() && has_data && mandate.has_voters && has_majority;
        if is_ready && raft.applied() == raft.last_index() {
            self.advanced = context.awake;
        }
        if is_ready {
            self.was_ready = context.awake;
        }
        let is_stuck = self.is_stuck(context, raft);
        // A group of one has no log to store, and each request meets the gate when it runs.
        let can_store = context.can_store() || context.is_alone();
        if !can_store && !mandate.is_leaving {
            self.refuse_unstorable(context);
        }
        // The end of a turn leads here too, perhaps before a step has noticed a stall and emptied the queue.
        let may_decide = is_ready && !is_stuck && !context.presence.has_stalled(context.now.mono);
        if may_decide && can_store && !mandate.is_leaving && mandate.goes_on {
            self.decide(context, raft);
        }
        // A primary that has lost its majority settles nothing, and plain writes must not wait for it.
        if is_ready && !is_stuck {
            self.referees.prolong(context);
        }
        self.expire(context, is_stuck);
        if self.turn.is_none() {
            self.referees.end_decision(context, None);
        }
        if self.is_entry_due(context) {
            self.propose(context, raft);
        }
        if is_ready && can_store && !mandate.is_leaving {
            self.pace_backlog(context, raft);
        }
        let is_long = |turn: &RunningTurn| context.has_passed(BUSY_TURN, turn.began);
        self.turn.as_ref().is_some_and(is_long) || unapplied_bytes(raft) >= BUSY_BYTES
    }

    /// Keeps the primary from fetching a backlog faster than its followers, which store no entry before they
    /// have what the primary had (R99). The primaries of partitions could pause each other for ever.
    fn pace_backlog(&mut self, context: &StepContext<'_>, raft: &mut GroupRaft) {
        let (index, since) = self.probe;
        if !context.is_whole
            || !context.has_passed(LATE_AFTER, since)
            || !self.gathering.has_backlog(context)
            || context.breaks(InjectedFault::OutrunFollowers)
        {
            return;
        }
        if raft.commit() < index {
            return context
                .replica
                .pause_fetches(context.now.mono + LATE_AFTER / 4);
        }
        // The entry of a running script names all plain writes too.
        if self.open.is_none() && self.turn.is_none() {
            self.append_trial(context, raft);
        }
        self.probe = (raft.last_index(), context.awake);
    }

    /// Appends an entry that names all plain writes here. Returns its index.
    pub(crate) fn append_trial(&mut self, context: &StepContext<'_>, raft: &mut GroupRaft) -> u64 {
        self.open = Some(OpenEntry::new(context, None));
        self.propose(context, raft);
        raft.last_index()
    }

    /// Logs `actors` as dead, except for the actor of this term.
    pub(crate) fn retire_actors(
        &mut self,
        context: &StepContext<'_>,
        raft: &mut GroupRaft,
        id: PartitionId,
        mut actors: BTreeSet<ActorId>,
    ) {
        actors.retain(|actor| !self.drafts.writes_as(id, *actor));
        if !actors.is_empty() && raft.is_established() {
            self.propose(context, raft);
            raft.propose(EntryPayload::Retired(id, actors));
        }
    }

    /// An entry with these decisions is about to be applied, and those up to `commit` will follow.
    pub(crate) fn advance(
        &mut self,
        context: &mut StepContext<'_>,
        commit: u64,
        batch: Option<&DecisionBatch>,
    ) {
        self.drafts.drop_up_to(commit);
        self.advanced = context.awake;
        let pushes = batch.into_iter().flat_map(DecisionBatch::pushes);
        self.told.note_written(pushes.map(|push| push.partition));
        context.stir_if(!self.queue.is_empty() || batch.is_none());
    }

    /// Answers the decisions up to the entry `last` that enough owners have applied.
    pub(crate) fn answer(&mut self, context: &mut StepContext<'_>, raft: &GroupRaft, last: u64) {
        self.drafts.drop_up_to(raft.applied());
        self.referees.confirm(context);
        if !self.releases.is_empty() {
            self.releases.release(context, raft, last, &mut self.told);
        }
        self.send_results(context);
    }

    pub(crate) fn send_results(&mut self, context: &mut StepContext<'_>) {
        self.releases.send(context, self.group);
    }

    fn proposals(&mut self) -> impl Iterator<Item = &mut QueuedProposal> {
        let running = self.turn.as_mut().map(|turn| &mut turn.queued);
        (running.into_iter().chain(&mut self.parked)).chain(&mut self.queue)
    }

    /// Queues the requests of `node`, unless earlier ones are missing. A request that is in the
    /// queue or the log already does not run again.
    pub(crate) fn accept(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        node: NodeId,
        mut asked: SentProposals,
    ) {
        let follows = raft.follower(node).is_some();
        asked.is_behind |= !follows && node != context.me;
        let (round, is_behind) = (asked.round, asked.is_behind);
        let arrived = self.arrived.entry(node).or_default();
        let is_next = *arrived == (round, asked.after) || arrived.0 < round && asked.after == 0;
        let Some(last) = asked.proposals.last().filter(|_| is_next) else {
            return;
        };
        let last = last.number;
        *arrived = (round, last);
        self.prerequisites.add(context.awake, node, &asked);
        if let Some(since) = asked.proposals.iter().filter_map(|one| one.since).min()
            && !context.breaks(InjectedFault::RepeatWithoutTicket)
        {
            self.drop_known(context, raft, node, since, &mut asked);
        }
        let highest = self.highest.entry(node).or_default();
        *highest = (round.start, last).max(*highest);
        self.queue
            .extend(asked.proposals.into_iter().map(|proposal| QueuedProposal {
                ticket: Ticket {
                    node,
                    number: proposal.number,
                },
                round,
                proposal,
                is_behind,
                came: context.awake,
                arrived: context.now.mono,
                attempts: 0,
                missed: BTreeSet::new(),
                contested: BTreeSet::new(),
            }));
    }

    /// Removes from `asked` the requests that must not run again, and arranges their results. A
    /// request in this node's log will be committed, unless this term ends first.
    fn drop_known(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        node: NodeId,
        since: u64,
        asked: &mut SentProposals,
    ) {
        let (round, is_behind, mut known) = (asked.round, asked.is_behind, BTreeSet::new());
        let again: BTreeSet<u64> = asked.proposals.iter().map(|one| one.number).collect();
        let is_meant = |ticket: Ticket| ticket.node == node && again.contains(&ticket.number);
        for queued in self.proposals().filter(|queued| is_meant(queued.ticket)) {
            (queued.round, queued.is_behind) = (round, is_behind);
            known.insert(queued.ticket.number);
        }
        let logged = batches_after(raft, since).map(|(index, batch)| (index, &**batch));
        let open = self
            .open
            .as_ref()
            .map(|open| (raft.last_index() + 1, &open.batch));
        let mut decided = BTreeMap::new();
        for (index, batch) in logged.chain(open) {
            let meant = batch.decisions.iter().filter(|one| is_meant(one.ticket));
            for one in meant {
                let reply = one.reply.clone().and_then(|reply| {
                    if is_behind {
                        context.replica.with_items(batch, reply)
                    } else {
                        Some(reply)
                    }
                });
                decided.insert(one.ticket.number, (index, reply));
            }
        }
        let base = raft.log().base().position.index;
        asked.proposals.retain(|proposal| {
            let number = proposal.number;
            let ticket = Ticket { node, number };
            // The dropped entries of this term cannot have a request that has never arrived here.
            let has_arrived = self.highest.get(&node) >= Some(&(round.start, number));
            let may_be_gone = proposal
                .since
                .is_some_and(|since| since < base && (has_arrived || since < self.first_index))
                && !context.breaks(InjectedFault::RepeatBeyondLog);
            match decided.get(&number) {
                _ if known.contains(&number) => {}
                Some((index, Some(reply))) => self.releases.add(Release {
                    index: *index,
                    ticket,
                    round,
                    level: proposal.consistency.write,
                    reply: is_behind.then(|| Box::new(reply.clone())),
                    messages: Vec::new(),
                    applied: None,
                    confirmed: None,
                    overlaps: Vec::new(),
                    prolonged: Instant::ZERO,
                }),
                None if !may_be_gone => return true,
                _ if proposal.request.may_repeat() => return true,
                Some(_) | None => self.releases.rule(ticket, round, ProposalResult::Unknown),
            }
            false
        });
    }

    /// Whether all requests of a reminder have arrived, and whether the oldest is still queued,
    /// running or waiting for its release.
    pub(crate) fn look_up(&mut self, node: NodeId, of: Reminder) -> (bool, bool) {
        let has_all = (self.arrived.get(&node)).is_some_and(|at| *at >= (of.round, of.last));
        let number = of.oldest;
        let ticket = Ticket { node, number };
        let works =
            self.releases.has(ticket) || self.proposals().any(|queued| queued.ticket == ticket);
        (has_all, works)
    }

    /// Returns the requests that have not run, for the next primary.
    pub(crate) fn resign(mut self, context: &mut StepContext<'_>) {
        let proposals = self.proposals().map(|queued| (queued.ticket, queued.round));
        for (ticket, round) in proposals.collect::<Vec<_>>() {
            self.releases.rule(ticket, round, ProposalResult::Returned);
        }
        let messages = self.releases.take_messages();
        if !messages.is_empty() {
            // The decisions that published these messages may not be visible on all nodes yet.
            context.replica.announce_writes();
            context.call().push(Effect::Publish(messages));
        }
        self.send_results(context);
        let mut overlaps = Vec::from_iter(self.releases.take_overlaps());
        overlaps.append(&mut self.referees.resign(context));
        context.replica.confirm_overlaps(context.call(), overlaps);
    }
}

/// The writes of the decisions that are not applied, in their order.
fn pending<'a>(raft: &'a GroupRaft, open: Option<&'a OpenEntry>) -> impl Iterator<Item = &'a Push> {
    let logged = batches_after(raft, raft.applied()).map(|(_, batch)| &**batch);
    let batches = logged.chain(open.map(|open| &open.batch));
    batches.flat_map(DecisionBatch::pushes)
}

fn unapplied_bytes(raft: &GroupRaft) -> u64 {
    raft.log().bytes_between(raft.applied(), u64::MAX)
}

/// The time beyond the usual that the last applied entry and the later ones may take.
pub(crate) fn time_for_pending(raft: &GroupRaft) -> Duration {
    extra_time(cost_of_pending(raft))
}

/// The cost of the last applied entry and the later ones, as the bytes that the slowest link
/// carries in the same time.
pub(crate) fn cost_of_pending(raft: &GroupRaft) -> usize {
    let bytes = raft
        .log()
        .bytes_between(raft.applied().saturating_sub(1), u64::MAX);
    (bytes as usize).saturating_mul(APPLYING_COST)
}
