//! Decisions between their entry and their reply. A client hears of one when as many owners have
//! applied it as its level of writes asks, so that a read of a quorum finds it like any other write.
//! For a majority it is enough that they have stored it, if their reads wait.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_raft::{Follower, Raft};
use netdb_replication::{
    AskingRound, ConsistencyLevel, Durability, Effect, EntryPayload, GroupId, ProposalResult,
    Reply, RequestError, UNAPPLIED_WAIT, WithinGroup,
};

use super::time_for_pending;
use super::told::ToldWrites;
use crate::context::StepContext;
use crate::scope::GroupScope;

/// Most results in one message; one that has a whole reply ends it earlier.
const RESULTS_MAX: usize = 4_096;

/// A decision whose client has not been told.
pub(crate) struct Release {
    pub(crate) index: u64,
    pub(crate) ticket: Ticket,
    pub(crate) round: AskingRound,
    pub(crate) level: ConsistencyLevel,
    /// None if the asking node finds it in its log.
    pub(crate) reply: Option<Box<Reply>>,
    /// What its script has published.
    pub(crate) messages: Vec<(Bytes, Bytes)>,
    /// When it was made; none if its request came again.
    pub(crate) decided: Option<Instant>,
    /// When the primary applied it.
    pub(crate) applied: Option<Instant>,
}

/// The releases, and results that are still to be sent.
#[derive(Default)]
pub(crate) struct Releases {
    waiting: VecDeque<Release>,
    /// The number of each awaited fsync, with the applied entry that it is to cover.
    unsynced: VecDeque<(u64, u64)>,
    results: BTreeMap<NodeId, Vec<(u64, AskingRound, ProposalResult)>>,
}

impl Releases {
    pub(crate) fn add(&mut self, release: Release) {
        let at = (self.waiting).partition_point(|other| other.index <= release.index);
        self.waiting.insert(at, release);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Holds back the entry that was just applied, and later ones, until its writes are on the disk.
    pub(crate) fn await_fsync(&mut self, context: &mut StepContext<'_>, index: u64) {
        self.unsynced
            .retain(|(of, _)| !context.storage().is_kept(*of));
        self.unsynced
            .push_back((context.storage().next_fsync(), index));
        context.inbox().set_awaits_fsync(true);
        context.storage().note_commit_at(Durability::Always);
        context.call().push(Effect::FsyncNow);
    }

    pub(crate) fn awaits_fsync(&self) -> bool {
        !self.waiting.is_empty() && !self.unsynced.is_empty()
    }

    pub(crate) fn has(&self, ticket: Ticket) -> bool {
        self.waiting.iter().any(|one| one.ticket == ticket)
    }

    pub(crate) fn rule(&mut self, ticket: Ticket, round: AskingRound, result: ProposalResult) {
        let results = self.results.entry(ticket.node).or_default();
        results.push((ticket.number, round, result));
    }

    /// Rules on the decisions that enough owners have applied. The others get the usual timeout for that.
    /// Without `needs_majority` a side may give up its log, so what is only stored never counts.
    pub(crate) fn release(
        &mut self,
        context: &mut StepContext<'_>,
        raft: &Raft<EntryPayload>,
        told_writes: &mut ToldWrites,
        needs_majority: bool,
    ) {
        let storage = context.storage();
        self.unsynced.retain(|(of, _)| !storage.is_kept(*of));
        let end = self.unsynced.front().map_or(raft.applied() + 1, |of| of.1);
        let count = (self.waiting).partition_point(|one| one.index < end);
        if count == 0 {
            return;
        }
        let (owners, awake) = (context.owners(), context.awake());
        let timeout = context.replica().timeout()
            + time_for_pending(raft)
            + context.view().longest_round_trip();
        let followers = raft.followers().into_iter().flatten();
        // An owner that is about to depart has given up its log, and its successor stands for it.
        let has_quit = |(id, of): &(&NodeId, &Follower)| {
            !context.scope().is_whole() && of.stored() == 0 && context.view().leaving.contains(id)
        };
        let is_succeeded = followers.clone().any(|one| has_quit(&one));
        let counts = |id: NodeId| is_succeeded && context.scope().stays(context.view(), id);
        let is_counted = owners.is_owner || counts(context.me());
        let others = followers.filter(|(id, _)| owners.owners.contains(id) || counts(**id));
        let others: Vec<_> = others
            .map(|(id, of)| (of.stored(), of.applied(), context.view().is_far(*id)))
            .collect();
        let (applied, mut told): (Vec<_>, Vec<_>) = (self.waiting.drain(..count).collect(), vec![]);
        let mut kept = Vec::new();
        for mut one in applied {
            if !one.messages.is_empty() {
                let messages = std::mem::take(&mut one.messages);
                if let GroupScope::Part(id) = context.scope() {
                    context.replica().announce_writes_of(id);
                }
                context.call().push(Effect::Publish(messages));
            }
            let waited = awake.since(*one.applied.get_or_insert(awake));
            let is_awaited = |at| is_expected(raft, one.index, awake.since(at));
            let is_local = one.level == ConsistencyLevel::LocalQuorum;
            let is_quorum = is_local || one.level == ConsistencyLevel::Quorum;
            let counts_stored = needs_majority
                && (is_quorum || one.level == ConsistencyLevel::One)
                && one.decided.is_some_and(is_awaited);
            let has_it = |(stored, applied, is_far): &&(u64, u64, bool)| {
                !(is_local && *is_far)
                    && (*applied >= one.index || counts_stored && *stored >= one.index)
            };
            let confirmed = others.iter().filter(has_it).count();
            let confirmed = confirmed + usize::from(is_counted);
            let needed = owners.needed(one.level);
            if confirmed < needed && waited < timeout {
                kept.push(one);
                continue;
            }
            let is_enough = confirmed >= needed || is_quorum;
            let result = match one.reply {
                _ if !is_enough => ProposalResult::Refused(Box::new(RequestError::Unconfirmed {
                    confirmed,
                    needed,
                    waited,
                    dot: None,
                })),
                Some(reply) => ProposalResult::Replied(reply),
                None => ProposalResult::InLog,
            };
            if matches!(result, ProposalResult::Replied(_)) && !told.contains(&one.ticket.node) {
                told.push(one.ticket.node);
                told_writes.tell(context, one.ticket.node);
            }
            self.rule(one.ticket, one.round, result);
        }
        for one in kept.into_iter().rev() {
            self.waiting.push_front(one);
        }
    }

    pub(crate) fn send(&mut self, context: &mut StepContext<'_>, group: GroupId) {
        for (to, results) in std::mem::take(&mut self.results) {
            let mut message = Vec::new();
            let mut results = results.into_iter().peekable();
            while let Some(result) = results.next() {
                let is_whole = matches!(result.2, ProposalResult::Replied(_));
                message.push(result);
                if is_whole || message.len() >= RESULTS_MAX || results.peek().is_none() {
                    let results = WithinGroup::Results(std::mem::take(&mut message));
                    context.send(to, group, results);
                }
            }
        }
    }
}

/// Whether the primary and one follower are no majority for this entry, so that the follower must be
/// told of its commit.
pub(crate) fn commits_late(raft: &Raft<EntryPayload>, index: u64) -> bool {
    raft.log().voters_at(index).majority() > 2
}

/// Whether reads wait on each follower that has stored this entry, and will until the news of its
/// commit is there. Its decision was made `age` ago.
fn is_expected(raft: &Raft<EntryPayload>, index: u64, age: Duration) -> bool {
    commits_late(raft, index) && age < UNAPPLIED_WAIT / 2
}
