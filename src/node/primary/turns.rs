//! Turns: scripts and transactions on the primary.
//!
//! The node does not know what a program means. It hands it to its driver ([`Effect::Run`]), which
//! makes requests to a [`Draft`] and ends the turn. Other decisions for the turn's partitions wait
//! meanwhile; reads and plain writes do not.
//!
//! A program may use keys that it has not named. If their partition is not free, the draft is thrown
//! away and the request waits for that partition too. So a turn never waits while it holds anything.
//!
//! Time stands still in a turn: a key that the program has seen does not expire before its end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_core::protocol::PeerProtocol;
use netdb_store::Partition;
use netdb_store::exchange::Push;
use rand::Rng;

use super::draft::{ATTEMPTS_MAX, Draft};
use super::job::Job;
use super::state::Primary;
use super::turn_limits::TurnLimits;
use crate::Data;
use crate::collections::read::fingerprint;
use crate::effect::{Call, Effect};
use crate::replication::{PeerMessage, Reply, Request, RequestError};
use crate::shard::{Shard, WriteMode};

impl Data {
    /// Whether these keys have the same owners in a cluster of any size.
    pub(super) fn lie_together(&self, keys: &[Bytes]) -> bool {
        keys.is_sorted_by(|one, next| self.keyspace.lie_together(one, next))
    }

    /// The draft for a turn, which [`end_turn`](Self::end_turn) takes back.
    pub fn begin_turn(&self, now: Now, turn: u64) -> Draft {
        let in_group = self.anchor_in_group(turn);
        let is_of_group = in_group.is_some();
        let alone = || {
            let primary = self.primary.lock();
            let (job, _) = primary.turns.get(&turn)?;
            Some((job.request.key().cloned(), job.attempts))
        };
        let (anchor, attempts) = in_group.or_else(alone).unwrap_or_default();
        let mut shard = Shard::new([], Duration::ZERO, 0);
        shard.mode = WriteMode::Draft;
        Draft {
            turn,
            wall_ms: now.wall_ms,
            is_of_group,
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
            self.extend_turn(draft, draft.earned().saturating_sub(before));
        }
        reply
    }

    /// Gives a turn more time, and the requests that wait for it.
    fn extend_turn(&self, draft: &Draft, more: Duration) {
        if draft.is_of_group {
            self.extend_turn_in_group(draft.turn, more);
        } else if let Some((_, counted_from)) = self.primary.lock().turns.get_mut(&draft.turn) {
            *counted_from = *counted_from + more;
        }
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
            if draft.is_of_group {
                let effects = &mut Vec::new();
                self.lend_draft(Call { now, effects }, draft, id)?;
            } else if !self.hold(draft.turn, id) {
                draft.missed.insert(id);
            }
        }
        if draft.is_discarded || !draft.missed.is_empty() {
            return Err(RequestError::Interrupted);
        }
        if draft.shard.partition(id).is_none() {
            let salt = self.rng.lock().next_u64();
            let mut shard = self.shards.of(id).lock();
            draft.shard.policy = shard.policy;
            let copy = shard
                .partitions
                .get_mut(&id)
                .ok_or(RequestError::Rebuilding(id.0))?;
            draft.shard.partitions.insert(id, copy.draft(salt)?);
        }
        Ok(())
    }

    /// Whether the turn holds the partition, or can take it now.
    fn hold(&self, turn: u64, id: PartitionId) -> bool {
        let primary = &mut *self.primary.lock();
        let Some((job, _)) = primary.turns.get(&turn) else {
            return false;
        };
        if job.partitions.contains(&id) {
            return true;
        }
        let is_free = self
            .shards
            .obstacle(primary, &self.view(), id, job)
            .is_none()
            && primary.held.insert(id);
        if let Some((job, _)) = primary.turns.get_mut(&turn).filter(|_| is_free) {
            job.partitions.insert(id);
        }
        is_free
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
        if draft.is_of_group {
            return self.end_turn_in_group(Call { now, effects }, draft, answer);
        }
        let (call, primary) = (&mut Call { now, effects }, &mut *self.primary.lock());
        let Some((mut job, _)) = primary.turns.remove(&draft.turn) else {
            return false;
        };
        primary.held.retain(|id| !job.partitions.contains(id));
        self.shards.tell_preceding(call, primary, &job);
        let committed = answer.and_then(|answer| {
            Ok(self
                .commit(now, primary, &job, &mut draft)?
                .zip(Some(answer)))
        });
        let is_committed = matches!(committed, Ok(Some(_)));
        match committed {
            Ok(Some((pushes, answer))) => {
                let last: BTreeMap<_, _> = pushes
                    .iter()
                    .map(|push| (push.partition, push.dot))
                    .collect();
                let dots = last.clone().into_iter().collect();
                self.announce(call, primary, job, pushes, Reply::Ran { answer, dots });
                publish_after_writes(call.effects, std::mem::take(&mut draft.messages));
                last.keys()
                    .for_each(|id| self.shards.of(*id).lock().call_waiting(call, *id));
            }
            Ok(None)
                if now.mono.since(job.since) >= primary.timeout && job.attempts >= ATTEMPTS_MAX =>
            {
                let waited = now.mono.since(job.since);
                self.refuse(call, job, RequestError::PrimaryBusy { waited });
            }
            Ok(None) => {
                self.elect_ahead(call, primary, &job, &draft);
                job.attempts += u32::from(draft.missed.is_empty());
                job.partitions.append(&mut draft.missed);
                primary.queue.push_front(job);
            }
            Err(error) => self.refuse(call, job, error),
        }
        drop(draft);
        self.run_queue(call, primary);
        is_committed
    }

    /// Commits the writes of a draft; none if the program must run again.
    fn commit(
        &self,
        now: Now,
        primary: &Primary,
        job: &Job,
        draft: &mut Draft,
    ) -> Result<Option<Vec<Push>>, RequestError> {
        let view = self.view();
        let leads = |id: &PartitionId| self.shards.obstacle(primary, &view, *id, job).is_none();
        if draft.is_repeated || !draft.missed.is_empty() || !job.partitions.iter().all(leads) {
            return Ok(None);
        }
        if job.partitions.len() > 1 && !view.is_unsharded {
            return Err(RequestError::Apart);
        }
        let (drafts, _authorship) = (&mut draft.shard.partitions, job.authorship());
        self.shards
            .with_partitions(&drafts.keys().copied().collect(), |copies| {
                for copy in copies.iter() {
                    let is_valid = |own: &Partition| {
                        copy.backs(own)
                            && (job.attempts >= ATTEMPTS_MAX || !Draft::is_late(copy, own, now))
                    };
                    let has_changed = |(key, before): &(Bytes, Reply)| {
                        fingerprint(copy, now, key).as_ref() != Ok(before)
                    };
                    let mut watched = draft.watched.get(&copy.id()).into_iter().flatten();
                    if !drafts.get(&copy.id()).is_some_and(|own| is_valid(own))
                        || draft.bytes > 0 && watched.any(has_changed)
                    {
                        return Ok(None);
                    }
                }
                let drafted = copies.iter_mut().filter_map(|copy| {
                    copy.meet(&view.group(copy.id()).replicas, view.is_single());
                    copy.allow_later_formats(view.protocol >= PeerProtocol::INSERTION_ORDER);
                    let own = drafts.remove(&copy.id())?;
                    Some((&mut **copy, own))
                });
                Ok(Some(Partition::adopt(drafted.collect(), now.wall_ms)?))
            })
    }
}

/// Has the messages of a turn published after its writes, and before its reply.
fn publish_after_writes(effects: &mut Vec<Effect>, messages: Vec<(Bytes, Bytes)>) {
    let is_write = |effect: &&Effect| match effect {
        Effect::Send { message, .. } => matches!(message, PeerMessage::Primary(_)),
        _ => false,
    };
    if !messages.is_empty() {
        let writes = effects.iter().take_while(is_write).count();
        effects.insert(writes, Effect::Publish(messages));
    }
}
