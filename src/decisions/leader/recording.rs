//! The primary gathers the writes and replies of its decisions in entries.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_replication::{Durability, EntryPayload, LoggedDecision, ProposalResult, Reply};
use netdb_store::InjectedFault;
use netdb_store::exchange::Push;

use super::releases::Release;
use super::{Leadership, OpenEntry, QueuedProposal};
use crate::context::StepContext;
use crate::draft::Executed;
use crate::log::GroupRaft;
use crate::scope::GroupScope::{Part, Whole};
use crate::turn_limits::TurnLimits;

/// An entry is ended when it has so many bytes.
const ENTRY_BYTES: usize = 256 * 1024;

/// While scripts follow each other, an entry is closed after `ENTRY_TIME`. It stays open up to
/// `ENTRY_TIME_MAX` while more requests wait than it has decisions: more entries to store and apply
/// would delay those requests further.
pub(crate) const ENTRY_TIME: Duration = Duration::from_millis(2);
const ENTRY_TIME_MAX: Duration = Duration::from_millis(16);

/// A longer reply to a request that has written nothing goes to its node only. If it is lost, the
/// request runs again.
const READ_REPLY_BYTES_MAX: usize = 16 * 1024;

impl Leadership {
    /// Adds a decision to the next entry. A decision without writes needs an entry too: only its
    /// commit shows that this node was still the primary. The writes of the `joined` requests are
    /// included in `executed`.
    pub(super) fn record(
        &mut self,
        context: &mut StepContext<'_>,
        raft: &mut GroupRaft,
        queued: QueuedProposal,
        executed: Executed,
        joined: Vec<(QueuedProposal, Reply)>,
    ) {
        let index = raft.last_index() + 1;
        let open = self
            .open
            .get_or_insert_with(|| OpenEntry::new(context, Some(BTreeSet::new())));
        let (request, consistency) = (&queued.proposal.request, queued.proposal.consistency);
        open.used
            .take_if(|_| request.hands_out() || !request.is_write());
        let mut pushes = Vec::new();
        for (draft, mut own) in executed.drafts {
            #[cfg(feature = "testing")]
            context.inbox.observe(request, draft.copy(), &own);
            if let Some(used) = &mut open.used {
                used.insert(draft.copy().id());
            }
            self.drafts.keep(draft, &own, index);
            if pushes.is_empty() {
                pushes = own
            } else {
                pushes.append(&mut own)
            }
        }
        if context.breaks(InjectedFault::ApplyBeforeCommit) {
            let _ = context
                .replica
                .merge(context.call(), pushes.iter().collect());
        }
        self.last_long.note(index, request, pushes.len());
        self.step_rows += pushes.len();
        let has_writes = !pushes.is_empty();
        open.batch.adds |= executed.adds;
        open.batch.is_forced |= has_writes && consistency.durability == Durability::Always;
        let pushes = Arc::new(pushes);
        self.referees.end_decision(context, Some(&pushes));
        let mut effects = (pushes, executed.messages);
        for (queued, reply) in [(queued, executed.reply)].into_iter().chain(joined) {
            self.enter(
                context,
                index,
                has_writes,
                &queued,
                reply,
                mem::take(&mut effects),
            );
        }
        if self
            .open
            .as_ref()
            .is_some_and(|open| open.bytes >= ENTRY_BYTES)
        {
            self.propose(context, raft);
        }
    }

    /// Adds one decision, with its writes and its reply, to the open entry, which will get `index`.
    /// Its messages are published at its release.
    fn enter(
        &mut self,
        context: &StepContext<'_>,
        index: u64,
        has_writes: bool,
        queued: &QueuedProposal,
        reply: Reply,
        (pushes, messages): (Arc<Vec<Push>>, Vec<(Bytes, Bytes)>),
    ) {
        let Some(open) = &mut self.open else { return };
        if context.breaks(InjectedFault::AnswerBeforeCommit) {
            let result = ProposalResult::Replied(Box::new(reply.clone()));
            self.releases.rule(queued.ticket, queued.round, result);
        }
        let mut decision = LoggedDecision {
            ticket: queued.ticket,
            pushes,
            reply: None,
        };
        let (bytes, reply_bytes) = (decision.bytes(), reply.bytes());
        let is_logged = if has_writes {
            bytes + reply_bytes <= TurnLimits::DECISION_BYTES_MAX
        } else {
            reply_bytes <= READ_REPLY_BYTES_MAX
        };
        let whole = (queued.is_behind || !is_logged).then(|| Box::new(reply.clone()));
        self.releases.add(Release {
            index,
            ticket: queued.ticket,
            round: queued.round,
            level: queued.proposal.consistency.write,
            reply: whole,
            messages,
            applied: None,
            confirmed: None,
            overlaps: Vec::new(),
            prolonged: Instant::ZERO,
        });
        decision.reply = is_logged.then_some(reply);
        open.bytes += bytes + reply_bytes;
        open.batch
            .decisions
            .extend((has_writes || is_logged).then_some(decision));
    }

    /// Whether the open entry is to be appended now.
    pub(super) fn is_entry_due(&self, context: &StepContext<'_>) -> bool {
        self.open.as_ref().is_some_and(|open| {
            let time = if self.queue.len() > open.batch.decisions.len() {
                ENTRY_TIME_MAX
            } else {
                ENTRY_TIME
            };
            self.turn.is_none() || context.has_passed(time, open.began)
        })
    }

    /// Appends the open entry, with the plain writes that its decisions may have seen, or that their
    /// clients may look for next.
    pub(super) fn propose(&mut self, context: &StepContext<'_>, raft: &mut GroupRaft) {
        let Some(OpenEntry {
            mut batch, used, ..
        }) = self.open.take()
        else {
            return;
        };
        let name = self.group.name;
        match context.scope {
            Whole => {
                let written = context.replica.take_written();
                self.told.note_written(written.iter().copied());
                self.untold.extend(written);
            }
            Part(id) => drop(self.untold.insert(id)),
        }
        let told = match used {
            Some(used) => used
                .into_iter()
                .filter(|id| self.untold.remove(id))
                .collect(),
            None => mem::take(&mut self.untold),
        };
        for id in told {
            let recent = context.replica.recent_writes(id);
            let plain = recent.of_actors(|actor| actor.node != name);
            batch
                .preceding
                .extend((!plain.is_empty()).then_some((id, plain)));
        }
        raft.propose(EntryPayload::Decided(Arc::new(batch)));
    }
}
