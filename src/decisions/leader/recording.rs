//! The primary gathers the writes and replies of its decisions in entries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::DotSet;
use netdb_raft::Raft;
use netdb_replication::{Durability, LoggedDecision, Reply, Resolution, Ruling};
use netdb_store::InjectedFault;
use netdb_store::exchange::Push;

use super::releases::Release;
use super::{Case, Leadership, OpenEntry};
use crate::draft::Verdict;
use crate::scene::Scene;
use crate::scope::GroupScope;
use crate::turn_limits::TurnLimits;

/// An entry is ended when it has so many bytes.
const ENTRY_BYTES: usize = 256 * 1024;

/// While scripts follow each other, an entry is ended after this time. It goes on up to the second
/// while more requests wait than it has: those would wait longer if all members had more entries to
/// store and apply.
pub(crate) const ENTRY_TIME: Duration = Duration::from_millis(2);
const ENTRY_TIME_MAX: Duration = Duration::from_millis(16);

/// A longer reply to a request that has written nothing goes to its node only. If it is lost, the
/// request runs again.
const READ_REPLY_BYTES_MAX: usize = 16 * 1024;

impl Leadership {
    /// Adds a decision to the next entry. One that has written nothing needs an entry too: only its
    /// commit shows that this node was still the primary. The writes of the `joined` requests are among
    /// those of the first.
    pub(super) fn record(
        &mut self,
        scene: &mut Scene<'_>,
        raft: &mut Raft<Resolution>,
        case: Case,
        verdict: Verdict,
        joined: Vec<(Case, Reply)>,
    ) {
        let index = raft.log().last().index + 1;
        let open = self
            .open
            .get_or_insert_with(|| OpenEntry::new(scene, Some(BTreeSet::new())));
        let (request, consistency) = (&case.petition.request, case.petition.consistency);
        open.used
            .take_if(|_| request.hands_out() || !request.is_write());
        let mut pushes = Vec::new();
        for (draft, mut own) in verdict.drafts {
            #[cfg(feature = "testing")]
            scene.inbox().observe(request, &draft, &own);
            if let Some(used) = &mut open.used {
                used.insert(draft.id());
            }
            self.drafts.keep(draft, &own, index);
            match pushes.is_empty() {
                true => pushes = own,
                false => pushes.append(&mut own),
            }
        }
        if scene.breaks(InjectedFault::ApplyBeforeCommit) {
            let _ = scene.replica().merge(scene.call(), pushes.iter().collect());
        }
        let has_writes = !pushes.is_empty();
        open.batch.adds |= verdict.adds;
        open.batch.is_forced |= has_writes && consistency.durability == Durability::Always;
        let mut effects = (pushes, verdict.messages);
        for (case, reply) in [(case, verdict.reply)].into_iter().chain(joined) {
            self.enter(
                scene,
                (index, has_writes),
                (&case, reply),
                std::mem::take(&mut effects),
            );
        }
        if self
            .open
            .as_ref()
            .is_some_and(|open| open.bytes >= ENTRY_BYTES)
        {
            self.propose(scene, raft);
        }
    }

    /// Adds a reply to the open entry, which will have this index, with writes and messages.
    fn enter(
        &mut self,
        scene: &Scene<'_>,
        (index, has_writes): (u64, bool),
        (case, reply): (&Case, Reply),
        (pushes, messages): (Vec<Push>, Vec<(Bytes, Bytes)>),
    ) {
        let Some(open) = &mut self.open else { return };
        if scene.breaks(InjectedFault::AnswerBeforeCommit) {
            let ruling = Ruling::Replied(Box::new(reply.clone()));
            self.releases.rule(case.ticket, case.round, ruling);
        }
        let mut decision = LoggedDecision {
            ticket: case.ticket,
            pushes,
            reply: None,
        };
        let (bytes, reply_bytes) = (decision.bytes(), reply.bytes());
        let is_logged = match has_writes {
            true => bytes + reply_bytes <= TurnLimits::DECISION_BYTES_MAX,
            false => reply_bytes <= READ_REPLY_BYTES_MAX,
        };
        let whole = (case.is_behind || !is_logged).then(|| Box::new(reply.clone()));
        self.releases.add(Release {
            index,
            ticket: case.ticket,
            round: case.round,
            level: case.petition.consistency.write,
            reply: whole,
            messages,
            decided: Some(scene.awake()),
            applied: None,
        });
        decision.reply = is_logged.then_some(reply);
        open.bytes += bytes + reply_bytes;
        (open.batch.decisions).extend((has_writes || is_logged).then_some(decision));
    }

    /// Whether the open entry is to be appended now.
    pub(super) fn is_entry_due(&self, scene: &Scene<'_>) -> bool {
        self.open.as_ref().is_some_and(|open| {
            let time = match self.queue.len() > open.batch.decisions.len() {
                true => ENTRY_TIME_MAX,
                false => ENTRY_TIME,
            };
            self.turn.is_none() || scene.has_passed(time, open.began)
        })
    }

    /// Appends the open entry, with the plain writes that its decisions may have seen, or that their
    /// clients may look for next.
    pub(super) fn propose(&mut self, scene: &Scene<'_>, raft: &mut Raft<Resolution>) {
        let Some(OpenEntry {
            mut batch, used, ..
        }) = self.open.take()
        else {
            return;
        };
        let name = self.group.name;
        match scene.scope() {
            GroupScope::Whole => {
                let written = scene.replica().take_written();
                self.told.note_written(written.iter().copied());
                self.untold.extend(written);
            }
            GroupScope::Part(id) => drop(self.untold.insert(id)),
        }
        let told = match used {
            Some(used) => used
                .into_iter()
                .filter(|id| self.untold.remove(id))
                .collect(),
            None => std::mem::take(&mut self.untold),
        };
        for id in told {
            let recent = scene.replica().recent_writes(id);
            let mut plain = DotSet::new();
            for (actor, runs) in recent.actors() {
                if actor.node != name {
                    plain.insert_runs(actor, runs);
                }
            }
            (batch.preceding).extend((!plain.is_empty()).then_some((id, plain)));
        }
        raft.propose(Resolution::Decided(Arc::new(batch)));
    }
}
