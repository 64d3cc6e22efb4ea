//! Entries and snapshots that a follower has got, until it may store them.
//!
//! A follower stores an entry only when it has the plain writes that the primary had. So a majority
//! has all that a committed decision has seen, and a worker finds what was written before its job
//! was pushed. A follower accepts a snapshot when anti-entropy has brought its copies as far as the
//! primary's were.

use std::collections::VecDeque;
use std::time::Duration;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::placement::PartitionId;
use netdb_raft::RaftMessage;
use netdb_replication::{DecisionBatch, EntryPayload, GroupNote, LATE_AFTER, WriteWait};
use netdb_store::InjectedFault;

use crate::context::{DECISION_WAIT, StepContext};
use crate::log::GroupRaft;

/// After this time a push that has not arrived is taken for lost, and its write is fetched.
const FETCH_AFTER: Duration = Duration::from_millis(10);

/// Writes that an entry of an earlier term names may have been lost with that term's primary. They are
/// given up when the present one has not sent them in this time.
const LOST_AFTER: Duration = DECISION_WAIT;

/// Messages that have waited so long are dropped. The primary then sends what is needed by then.
const HELD_MAX: Duration = Duration::from_secs(10);

struct HeldBack {
    message: RaftMessage<EntryPayload>,
    /// For a snapshot, the clocks that the copies here must reach.
    clocks: Vec<(PartitionId, Clock)>,
}

/// The held messages of one primary, in their order. Raft's send window bounds their number.
#[derive(Default)]
pub(crate) struct HeldEntries {
    /// The primary and its term.
    of: (NodeId, u64),
    messages: VecDeque<HeldBack>,
    /// The writes that the first message needs.
    wait: Option<WriteWait>,
    /// Entries of terms before this one wait for no writes.
    first_awaited: u64,
}

impl HeldEntries {
    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Whether the writes that the first message needs are late, and being fetched.
    pub(crate) fn is_fetching(&self) -> bool {
        self.wait.as_ref().is_some_and(WriteWait::has_fetched)
    }

    /// Whether the log will not advance soon, because the copies must first catch up (R82).
    pub(crate) fn is_catching_up(&self, context: &StepContext<'_>) -> bool {
        let is_late = |wait: &WriteWait| context.has_passed(LATE_AFTER, wait.since());
        self.has_snapshot()
            || self.wait.as_ref().is_some_and(is_late)
                && !context.breaks(InjectedFault::AwaitOwnCopy)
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
        // The primary keeps sending newer snapshots. The first one is kept, or the copies might
        // never catch up with any.
        if self.has_snapshot() && matches!(message, RaftMessage::Install { .. }) {
            return;
        }
        self.messages.push_back(HeldBack { message, clocks });
    }

    pub(crate) fn clear(&mut self) {
        self.messages.clear();
        (self.wait, self.first_awaited) = (None, 0);
    }

    /// Gives Raft the messages that may be stored now, and fetches the writes that the next message
    /// needs.
    pub(crate) fn pass_on(&mut self, context: &mut StepContext<'_>, raft: &mut GroupRaft) {
        let (primary, term) = self.of;
        if term != raft.term() {
            return self.clear();
        }
        while let Some(first) = self.messages.front() {
            let is_snapshot = self.has_snapshot();
            if is_snapshot && !context.is_insider {
                return;
            }
            // An outsider stores nothing, and the primary must hear that it has no log.
            let is_outsider = !context.is_insider && raft.last_index() == 0;
            let wait = self
                .wait
                .get_or_insert_with(|| first.needs(context, self.first_awaited));
            let is_refused = first.is_refused(context);
            if is_outsider || !is_refused && context.has_reached(wait) {
                if is_snapshot {
                    context.miss_entries();
                }
                self.wait = None;
                if let Some(first) = self.messages.pop_front() {
                    raft.receive(primary, first.message);
                }
            } else if context.has_passed(HELD_MAX, wait.since()) {
                return self.clear();
            } else if context.has_passed(LOST_AFTER, wait.since())
                && !is_snapshot
                && self.first_awaited != term
            {
                (self.first_awaited, self.wait) = (term, None);
            } else {
                let had_fetched = wait.has_fetched();
                if !is_refused {
                    let patience = FETCH_AFTER + context.view.round_trip(primary) / 2;
                    context.fetch_late(wait, patience, &[primary]);
                }
                if is_snapshot && wait.has_fetched() != had_fetched {
                    context.note(GroupNote::CatchesUp);
                    context.inbox.tears(context.scope).tear(Some(primary));
                }
                return;
            }
        }
    }
}

impl HeldBack {
    /// The decisions in the message's entries, each batch with its term.
    fn batches(&self) -> impl Iterator<Item = (u64, &DecisionBatch)> {
        let entries = match &self.message {
            RaftMessage::Append(append) => &append.entries[..],
            _ => &[],
        };
        entries
            .iter()
            .filter_map(|entry| Some((entry.term, &**EntryPayload::batch_in(&entry.content)?)))
    }

    /// The wait for the writes that the copies must have before the message is stored.
    fn needs(&self, context: &StepContext<'_>, first_awaited: u64) -> WriteWait {
        let mut wait = WriteWait::for_clocks(context.awake, &self.clocks);
        for (_, batch) in self.batches().filter(|(term, _)| *term >= first_awaited) {
            let preceding = batch.preceding.iter();
            wait.add(
                preceding
                    .filter(|(id, dots)| context.lacks(*id, dots))
                    .cloned(),
            );
        }
        wait
    }

    /// Whether this node must not store the message now: its write gate refuses the entries, or the
    /// node is departing.
    fn is_refused(&self, context: &StepContext<'_>) -> bool {
        let (gate, adds) = (context.gate, self.batches().any(|(_, batch)| batch.adds));
        let is_full = gate.is_closed() && gate.why_refused(!adds).is_some();
        if is_full {
            gate.miss();
        }
        is_full || context.view.is_departing
    }
}
