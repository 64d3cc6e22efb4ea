//! Entries and snapshots that a follower has got, until it may store them.
//!
//! It stores an entry only when it has the plain writes that the primary had. So a majority has all
//! that a committed decision has seen, and a worker finds what was written before its job was pushed.
//! It takes a snapshot when anti-entropy has brought its copies as far as the primary's were.

use std::collections::VecDeque;
use std::time::Duration;

use netdb_core::clock::{Clock, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_raft::{Raft, RaftMessage};
use netdb_replication::{EntryPayload, GroupNote};

use crate::context::{DECISION_WAIT, StepContext};

/// After this time a push that has not arrived is taken for lost, and its write is fetched.
const FETCH_AFTER: Duration = Duration::from_millis(10);

/// Writes that an entry of an earlier term names may have been lost with that term's primary. They are
/// given up when the present one has not sent them in this time.
const LOST_AFTER: Duration = DECISION_WAIT;

/// Messages that have waited so long are dropped. The primary then sends what is needed by then.
const HELD_MAX: Duration = Duration::from_secs(10);

struct HeldBack {
    message: RaftMessage<EntryPayload>,
    /// For a snapshot, the clocks that the copies here have not reached.
    clocks: Vec<(PartitionId, Clock)>,
}

/// The messages of one primary, in their order. Its window bounds them.
#[derive(Default)]
pub(crate) struct HeldEntries {
    /// The primary and its term.
    of: (NodeId, u64),
    messages: VecDeque<HeldBack>,
    /// Since when the first one waits, and when its writes were last fetched.
    waits: Option<(Instant, Option<Instant>)>,
    /// Entries of terms before this one wait for no writes.
    first_awaited: u64,
}

impl HeldEntries {
    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Whether the first message lacks writes that have not come by themselves.
    pub(crate) fn is_fetching(&self) -> bool {
        matches!(self.waits, Some((_, Some(_))))
    }

    pub(crate) fn has_snapshot(&self) -> bool {
        let first = self.messages.front();
        first.is_some_and(|first| matches!(first.message, RaftMessage::Install { .. }))
    }

    pub(crate) fn add(
        &mut self,
        of: (NodeId, u64),
        message: RaftMessage<EntryPayload>,
        clocks: Vec<(PartitionId, Clock)>,
    ) {
        if std::mem::replace(&mut self.of, of) != of {
            self.clear();
        }
        // The primary repeats its snapshot, each time a later one. The first must get its chance.
        if self.has_snapshot() && matches!(message, RaftMessage::Install { .. }) {
            return;
        }
        self.messages.push_back(HeldBack { message, clocks });
    }

    pub(crate) fn clear(&mut self) {
        self.messages.clear();
        (self.waits, self.first_awaited) = (None, 0);
    }

    /// Passes on what may be stored now, and fetches what the next message lacks.
    pub(crate) fn pass_on(&mut self, context: &mut StepContext<'_>, raft: &mut Raft<EntryPayload>) {
        let (primary, term) = self.of;
        if term != raft.hard().term {
            return self.clear();
        }
        while let Some(first) = self.messages.front_mut() {
            if !context.is_insider() && matches!(first.message, RaftMessage::Install { .. }) {
                return;
            }
            // An outsider stores nothing, and the primary must hear that it has no log.
            let is_outsider = !context.is_insider() && raft.log().last().index == 0;
            let lacking = first.lacking(context, self.first_awaited);
            let Some(lacking) = lacking.filter(|_| !is_outsider) else {
                if let Some(first) = self.messages.pop_front() {
                    if matches!(first.message, RaftMessage::Install { .. }) {
                        context.miss_entries();
                    }
                    raft.receive(primary, first.message);
                }
                self.waits = None;
                continue;
            };
            let (since, fetched) = self.waits.get_or_insert((context.awake(), None));
            if context.has_passed(HELD_MAX, *since) {
                return self.clear();
            }
            if context.has_passed(LOST_AFTER, *since) && first.clocks.is_empty() {
                self.first_awaited = term;
            }
            if context.has_passed(FETCH_AFTER + context.view().round_trip(primary) / 2, *since)
                && fetched.is_none_or(|at| context.has_passed(context.beat(), at))
            {
                if fetched.replace(context.awake()).is_none() && !first.clocks.is_empty() {
                    context.note(GroupNote::CatchesUp);
                    context.inbox().tears(context.scope()).tear(Some(primary));
                }
                context.fetch(primary, lacking);
            }
            return;
        }
    }
}

impl HeldBack {
    /// The partitions for which it waits; none if it may be stored.
    fn lacking(
        &mut self,
        context: &StepContext<'_>,
        first_awaited: u64,
    ) -> Option<Vec<PartitionId>> {
        (self.clocks).retain(|(id, theirs)| context.lacks(*id, |own| own.dominates(theirs)));
        let mut lacking: Vec<_> = self.clocks.iter().map(|(id, _)| *id).collect();
        let mut adds = false;
        if let RaftMessage::Append(append) = &self.message {
            for entry in &append.entries {
                let Some(batch) = EntryPayload::batch_in(&entry.content) else {
                    continue;
                };
                adds |= batch.adds;
                let lacks = |(id, dots): &&(_, DotSet)| {
                    entry.term >= first_awaited && context.lacks(*id, |own| own.covers(dots))
                };
                lacking.extend(batch.preceding.iter().filter(lacks).map(|(id, _)| *id));
            }
        }
        let gate = context.gate();
        if gate.is_closed() && gate.why_refused(!adds).is_some() {
            gate.miss();
            return Some(Vec::new());
        }
        (!lacking.is_empty() || context.view().is_departing).then_some(lacking)
    }
}
