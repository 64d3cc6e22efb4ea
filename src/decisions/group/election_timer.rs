//! When a node gives up its primary, stands for election, and helps another to stand.
//!
//! An idle primary sends nothing. It is given up when the link to it closes, or a request gets no
//! answer. A node that still trusts its primary answers no pre-vote.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_raft::{HardState, LogPosition};
use netdb_replication::{Fitness, LATE_AFTER, LossReason, RESENDING_TRIPS, extra_time};

use crate::context::StepContext;
use crate::log::GroupRaft;

/// How long a primary may be silent while a request waits. The primary gets many reminders in that
/// time.
const PATIENCE: Duration = Duration::from_millis(1_500);

/// How long a primary that has said that it is busy may be silent. If its process stands still, its
/// link closes long before.
const PATIENCE_IF_BUSY: Duration = Duration::from_secs(60);

/// The pause between two pre-votes, and between the first ones of two voters.
const PRE_VOTE_PAUSE: Duration = Duration::from_millis(30);

/// How long an election may take, with its two fsyncs. Each failed election doubles this time, up
/// to `DOUBLINGS_MAX` times.
const ELECTION_TIME: Duration = Duration::from_millis(300);
const DOUBLINGS_MAX: u32 = 3;

/// For this time after a primary was lost, voters let the preferred candidate go first. It may be
/// unable to win, so afterwards chance decides.
const ORDERLY_FOR: Duration = Duration::from_millis(500);

/// The timers of elections.
#[derive(Default)]
pub(crate) struct ElectionTimer {
    /// When the primary last sent something, and whether it said that it is busy.
    heard: Instant,
    is_busy: bool,
    /// Since when no primary is known.
    vacant_since: Option<Instant>,
    /// Whether the last primary was given up because it was silent.
    insists: bool,
    next: Instant,
    /// The term and the vote at the last check. `elections` counts the votes since a primary was
    /// last known.
    ballot: (u64, Option<NodeId>),
    elections: u32,
}

impl ElectionTimer {
    pub(crate) fn heard(&mut self, now: Instant, is_busy: Option<bool>) {
        (self.heard, self.is_busy) = (now, is_busy.unwrap_or(self.is_busy));
    }

    /// Notes that the primary was given up for its silence. Pre-votes then ask other voters to
    /// check that silence too.
    pub(crate) fn insist(&mut self) {
        self.insists = true;
    }

    pub(crate) fn insists(&self) -> bool {
        self.insists
    }

    /// How long the primary may be silent while it works on `bytes` of requests.
    pub(crate) fn patience(&self, bytes: usize) -> Duration {
        let patience = if self.is_busy {
            PATIENCE_IF_BUSY
        } else {
            PATIENCE
        };
        patience + extra_time(bytes)
    }

    /// Whether the primary has been silent for too long since `since`.
    pub(crate) fn is_silent(
        &self,
        context: &StepContext<'_>,
        primary: NodeId,
        since: Instant,
        bytes: usize,
    ) -> bool {
        let way = context.view.round_trip(primary) * RESENDING_TRIPS;
        let (patience, since) = (self.patience(bytes) + way, since.max(self.heard));
        // A primary sends nothing while its Raft state waits for an fsync.
        context.has_passed(patience, since)
            && context.has_passed(patience + context.extra_wait(), since)
    }

    /// Gives the primary up if it answers no request for a lease either. Even a primary that waits for
    /// its disk answers those.
    pub(crate) fn watch(&self, context: &mut StepContext<'_>, raft: &mut GroupRaft) {
        if let Some(primary) = raft.leader()
            && context.has_failed(primary)
            && context.has_passed(LATE_AFTER, self.heard)
            && !self.is_busy
        {
            context.give_up_primary(raft, primary, LossReason::Silent);
        }
    }

    /// For how long no primary has been known.
    pub(crate) fn vacancy(&self, context: &StepContext<'_>) -> Option<Duration> {
        self.vacant_since.map(|since| context.awake.since(since))
    }

    /// Whether to answer the pre-vote of a candidate whose log ends at `last`.
    pub(crate) fn admits(
        &mut self,
        context: &StepContext<'_>,
        raft: &GroupRaft,
        from: NodeId,
        last: LogPosition,
        insists: bool,
    ) -> bool {
        if let Some(primary) = raft.leader() {
            return primary != context.me
                && insists
                && self.is_silent(context, primary, Instant::ZERO, 0);
        }
        if self
            .vacancy(context)
            .is_some_and(|time| time >= ORDERLY_FOR * context.slowness)
        {
            return true;
        }
        let own = raft.log().last();
        let goes_first =
            raft.is_pre_candidate() && last == own && context.prefers(context.me, from);
        if !goes_first && last >= own {
            self.next = self
                .next
                .max(context.awake + ELECTION_TIME * context.slowness / 2);
        }
        !goes_first
    }

    /// Starts an election if no primary is known and the timer has expired.
    pub(crate) fn go_on(
        &mut self,
        context: &StepContext<'_>,
        raft: &mut GroupRaft,
        fitness: Fitness,
    ) {
        let HardState { term, vote, .. } = raft.hard();
        let has_changed = std::mem::replace(&mut self.ballot, (term, vote)) != (term, vote);
        if raft.leader().is_some() {
            (self.vacant_since, self.insists, self.elections) = (None, false, 0);
            return;
        }
        if self.vacant_since.is_none() {
            (self.vacant_since, self.is_busy) = (Some(context.awake), false);
            let voters = raft.voters().nodes.keys();
            let before = voters.filter(|id| {
                context.prefers(**id, context.me) && context.view.reachable.contains(id)
            });
            let reluctance = ELECTION_TIME * u32::from(fitness < Fitness::Fit);
            self.next = self.next.max(
                context.awake
                    + (PRE_VOTE_PAUSE * before.count() as u32 + reluctance) * context.slowness,
            );
        }

        if has_changed && vote.is_some() {
            self.next = context.awake
                + context.jitter(ELECTION_TIME * context.slowness * (1 << self.elections))
                + context.extra_wait() * 2;
            self.elections = (self.elections + 1).min(DOUBLINGS_MAX);
        } else if self.next <= context.awake && context.can_store() {
            let is_orderly = self
                .vacancy(context)
                .is_some_and(|time| time < ORDERLY_FOR * context.slowness);
            let pause = if is_orderly {
                PRE_VOTE_PAUSE
            } else {
                ELECTION_TIME / 2
            };
            self.next = context.awake + context.jitter(pause * context.slowness);
            raft.campaign();
        }
    }
}
