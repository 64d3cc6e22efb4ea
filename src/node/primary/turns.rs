//! Turns: scripts and transactions on the primary.
//!
//! The node does not know what a program means. It hands the program to its driver
//! ([`Effect::Run`]), which makes requests to a [`Draft`] and ends the turn. Other decisions of the
//! group wait meanwhile; reads and plain writes do not.
//!
//! A program may use keys that it has not named. If their partition can have no draft now, the turn
//! is thrown away and the request waits for that partition too.
//!
//! Time stands still in a turn: a key that the program has seen does not expire before its end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Effect, Reply, Request, RequestError};

use super::draft::Draft;
use super::turn_limits::TurnLimits;
use crate::collections::read::fingerprint;
use crate::data::Data;
use crate::shard::{Shard, WriteMode};

impl Data {
    /// The draft for a turn, which [`end_turn`](Self::end_turn) takes back.
    pub fn begin_turn(&self, now: Now, turn: u64) -> Draft {
        let (anchor, attempts, is_alone) = self.anchor_in_group(turn).unwrap_or_default();
        let mut shard = Shard::new([], Duration::ZERO, 0);
        shard.mode = WriteMode::Draft;
        Draft {
            turn,
            wall_ms: now.wall_ms,
            is_alone,
            anchor,
            attempts,
            view: self.view(),
            shard,
            watched: BTreeMap::new(),
            missed: BTreeSet::new(),
            failure: None,
            limits: TurnLimits::LEAST,
            bytes: 0,
            writes: 0,
            is_spread: false,
            is_discarded: false,
            is_repeated: false,
            may_overfill: false,
            adds: false,
            messages: Vec::new(),
        }
    }

    /// Runs a request of a program. It sees the program's earlier writes, and nobody else does.
    pub fn submit_draft(&self, now: Now, draft: &mut Draft, request: Request) -> Reply {
        let id = request.partition(&self.keyspace);
        if let Err(error) = self.include(now, draft, id, &request) {
            return Reply::Failed(error);
        }
        if let Request::Fingerprint { key } = request {
            let copy = draft
                .shard
                .partition(id)
                .ok_or(RequestError::Rebuilding(id.0));
            let reply = copy.and_then(|copy| fingerprint(copy, now, &key));
            let reply = reply.unwrap_or_else(Reply::Failed);
            draft
                .watched
                .entry(id)
                .or_default()
                .push((key, reply.clone()));
            return reply;
        }
        let before = draft.earned();
        let reply = draft.run(now, id, request);
        if draft.earned() > before {
            self.extend_turn_in_group(draft.turn, draft.earned().saturating_sub(before));
        }
        reply
    }

    /// Readies the draft for a request.
    fn include(
        &self,
        now: Now,
        draft: &mut Draft,
        id: PartitionId,
        request: &Request,
    ) -> Result<(), RequestError> {
        if draft.view.is_unsharded && draft.anchor.is_none() {
            draft.anchor = request.key().cloned();
        }
        let keys = draft.anchor.as_ref().zip(request.key());
        if !draft.is_spread
            && !keys.is_some_and(|(anchor, key)| self.keyspace.lie_together(anchor, key))
        {
            match draft.view.is_unsharded {
                true => draft.is_spread = true,
                false => draft.failure = Some(RequestError::Apart),
            }
        }
        self.note_use(request);
        if request.is_write()
            && let Err(error) = self.admit(request)
            && !(draft.may_overfill && matches!(error, RequestError::OutOfMemory { .. }))
        {
            draft.failure = Some(error);
        }
        if let Some(error) = &draft.failure {
            return Err(error.clone());
        }
        if draft.shard.partition(id).is_none() {
            let effects = &mut Vec::new();
            self.lend_draft(Call::new(now, effects), draft, id)?;
        }
        if draft.is_discarded || !draft.missed.is_empty() {
            return Err(RequestError::Interrupted);
        }

        Ok(())
    }

    /// Ends a turn with the program's answer. Returns whether its writes go to the replicas; if not,
    /// the request has failed or gets another turn.
    pub fn end_turn(
        &self,
        now: Now,
        mut draft: Draft,
        answer: Result<Bytes, RequestError>,
        effects: &mut Vec<Effect>,
    ) -> bool {
        let answer = match (draft.failure.take(), answer) {
            (Some(error), _) => Err(error),
            (None, Ok(answer)) if answer.len() > draft.limits.message_bytes => {
                Err(RequestError::TurnTooLarge)
            }
            (None, answer) => answer,
        };
        self.end_turn_in_group(Call::new(now, effects), draft, answer)
    }
}
