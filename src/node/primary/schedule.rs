//! When the primary runs a request: at once, or as soon as its partitions have a term and are free.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;

use super::job::{Job, Obstacle};
use super::state::Primary;
use crate::Data;
use crate::coordinator::route::Role;
use crate::coordinator::submit::Task;
use crate::effect::{Asker, Call, Effect, ReplyTo};
use crate::replication::{PrimaryMessage, Reply, Request, RequestError, TURN_MAX};
use crate::shards::Shards;
use crate::terms::queue::Retried;
use crate::view::View;

/// Most requests in the queue. Each keeps one client waiting.
const QUEUED_MAX: usize = 16_384;

/// After this time, later requests no longer take partitions that a waiting one needs. Otherwise a
/// script with many keys might never find all of them free.
const RESERVE_AFTER: Duration = Duration::from_millis(20);

/// How often elections and waiting requests are looked at when no message comes.
const TICK: Duration = Duration::from_millis(10);

impl Data {
    /// Runs a request as the primary. `None`: the reply comes later, as an effect.
    pub(crate) fn decide(
        &self,
        task: &mut Task<'_>,
        (request, role): (Request, Role),
        ticket: Option<Ticket>,
    ) -> Option<Reply> {
        let mut partitions = BTreeSet::from([task.partition]);
        if let Request::Run { keys, .. } = &request {
            if !task.view.is_unsharded && !self.lie_together(keys) {
                return Some(Reply::Failed(RequestError::Apart));
            }
            partitions.extend(keys.iter().map(|key| self.keyspace.partition_of(key)));
        }
        let primary = &mut *self.primary.lock();
        if primary.queue.len() >= QUEUED_MAX {
            return Some(Reply::Failed(RequestError::Busy { limit: QUEUED_MAX }));
        }
        let job = Job {
            request,
            consistency: task.consistency,
            client: (task.client)(),
            home: task.partition,
            partitions,
            ticket,
            is_retry: role == Role::Retry,
            since: task.call.now.mono,
            attempts: 0,
        };
        if let Some(job) = self.try_job(&mut task.call, primary, job) {
            primary.queue.push_back(job);
            task.call.push(Effect::Queued);
        }
        None
    }

    /// Runs or refuses a request. Returns it if it must wait.
    fn try_job(&self, call: &mut Call<'_>, primary: &mut Primary, mut job: Job) -> Option<Job> {
        if self.inbox.has_group() {
            self.pass_to_group(call, job);
            return None;
        }
        let is_taken = |id| primary.held.contains(id) || primary.reserved.contains(id);
        if job.partitions.iter().any(is_taken) || self.awaits_seeds(&job) {
            return Some(job);
        }
        match self.is_ready(call, primary, &job) {
            Ok(true) => {}
            Ok(false) => return Some(job),
            Err(error) => {
                self.refuse(call, job, error);
                return None;
            }
        }
        if job.is_retry {
            match self.answer_again(call, primary, job) {
                Retried::Answered => return None,
                Retried::Widened(wider) => return self.try_job(call, primary, wider),
                Retried::Repeatable(same) => job = same,
            }
        }
        match &job.request {
            Request::Run { program, .. } => {
                let (turn, program) = (primary.next_id(), program.clone());
                call.push(Effect::Run { turn, program });
                primary.held.extend(&job.partitions);
                primary.turns.insert(turn, (job, call.now.mono));
            }
            _ => self.run_decision(call, primary, job),
        }
        None
    }

    fn awaits_seeds(&self, job: &Job) -> bool {
        (self.seeds).holds_back(&self.view.load(), job.consistency.write)
    }

    /// Has the group decide a request, unless an earlier primary may have done that.
    fn pass_to_group(&self, call: &mut Call<'_>, job: Job) {
        let waited = call.now.mono.since(job.since);
        match job.is_retry && !job.request.may_repeat() {
            true => self.refuse(call, job, RequestError::OwnerSilent { waited }),
            false => self.ask_group(call, job.request, job.consistency, job.client),
        }
    }

    /// Groups decide for this node from now on, or none does. In a group it gives up its terms and
    /// grants none, so what its copies have now is all that it ever decides without it.
    pub(crate) fn enter_group(&self, call: &mut Call<'_>, has_group: bool) {
        let primary = &mut *self.primary.lock();
        self.inbox.set_has_group(has_group);
        if has_group {
            primary.terms.give_up();
            self.run_queue(call, primary);
        }
    }

    /// Whether all partitions of a request can be used now. Asks for the terms that are missing.
    fn is_ready(
        &self,
        call: &mut Call<'_>,
        primary: &mut Primary,
        job: &Job,
    ) -> Result<bool, RequestError> {
        let (view, mut is_ready) = (self.view(), true);
        if let Some(refused) = view.group(job.home).refused(job.consistency.write) {
            return Err(refused);
        }
        for &id in &job.partitions {
            let mut obstacle = self.shards.obstacle(primary, &view, id, job);
            if obstacle == Some(Obstacle::NoTerm) {
                self.seek_term(call, primary, id, job);
                obstacle = self.shards.obstacle(primary, &view, id, job);
            }
            match obstacle {
                None => {}
                Some(Obstacle::NotServed) => return Err(RequestError::Rebuilding(id.0)),
                Some(Obstacle::NoTerm) => is_ready = false,
                Some(Obstacle::Arriving) => is_ready &= !matches!(job.request, Request::Run { .. }),
            }
            is_ready &= !self
                .shards
                .of(id)
                .lock()
                .shows_deleted(&view, id, &job.request);
        }
        Ok(is_ready)
    }

    /// Answers a request that was not run here.
    pub(crate) fn refuse(&self, call: &mut Call<'_>, job: Job, mut error: RequestError) {
        if job.is_retry && matches!(job.client, Some(ReplyTo::Here(_))) {
            let waited = call.now.mono.since(job.since);
            error = RequestError::OwnerSilent { waited };
        }
        call.extend(job.client.map(|client| client.reply(Reply::Failed(error))));
    }

    /// Runs the waiting requests that can run now, and fails those that have waited for too long.
    pub(crate) fn run_queue(&self, call: &mut Call<'_>, primary: &mut Primary) {
        primary.reserved.clear();
        for _ in 0..primary.queue.len() {
            let job = primary.queue.pop_front();
            let Some(job) = job.and_then(|job| self.try_job(call, primary, job)) else {
                continue;
            };
            let waited = call.now.mono.since(job.since);
            // Other nodes would not wait for a turn that is ahead of its time, or for a removal.
            let is_ahead = |(_, counted_from): &(Job, Instant)| *counted_from > call.now.mono;
            let is_removing = |id: &PartitionId| self.shards.of(*id).lock().is_removing(*id);
            let has_time = || {
                self.view.load().is_single()
                    && (primary.turns.values().any(is_ahead)
                        || job.partitions.iter().any(is_removing))
            };
            if waited >= primary.timeout && !has_time() {
                let is_removing = is_removing(&job.home);
                let error = match job.partitions.is_disjoint(&primary.held) && !is_removing {
                    _ if self.awaits_seeds(&job) => RequestError::NoSeed { waited },
                    true => RequestError::NoTerm(job.home.0),
                    false => RequestError::PrimaryBusy { waited },
                };
                self.refuse(call, job, error);
                continue;
            }
            if waited >= RESERVE_AFTER && job.partitions.len() > 1 {
                primary.reserved.extend(&job.partitions);
            }
            primary.queue.push_back(job);
        }
    }

    /// Does what is due for elections, waiting requests and turns.
    pub(crate) fn tend_primary(&self, call: &mut Call<'_>) {
        let (primary, now) = (&mut *self.primary.lock(), call.now.mono);
        primary.checked = now;
        let overdue = (primary.turns).extract_if(.., |_, (_, began)| now.since(*began) >= TURN_MAX);
        for (_, (job, _)) in overdue {
            primary.held.retain(|id| !job.partitions.contains(id));
            self.refuse(call, job, RequestError::TurnTooLarge);
        }
        self.elect_and_run_queue(call, primary);
    }

    /// When [`tend_primary`](Self::tend_primary) may have something to do.
    pub(crate) fn primary_due(&self) -> Option<Instant> {
        let primary = self.primary.lock();
        let is_idle = primary.terms.are_idle() && primary.queue.is_empty();
        (!is_idle).then(|| primary.checked + TICK)
    }

    /// Acts on a new view.
    pub(crate) fn review_primary(&self, call: &mut Call<'_>, before: &View, now: &View) {
        let mut primary = self.primary.lock();
        primary.told.retain(|peer, _| now.reachable.contains(peer));
        primary.terms.view_changed(before, now);
        drop(primary);
        if !now.members.is_empty() {
            self.seeds.end();
        }
        if !now.is_held_back() && !now.members.is_subset(&now.reachable) {
            for peer in now.reachable.difference(&before.reachable) {
                call.send(*peer, PrimaryMessage::InUse.into());
            }
        }
    }

    /// Handles a message to or from a primary.
    pub(crate) fn receive_primary(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        message: PrimaryMessage,
    ) {
        match message {
            PrimaryMessage::Decide {
                partition,
                id,
                consistency,
                request,
                is_retry,
            } => {
                let asker = Asker {
                    node: from,
                    partition,
                    id,
                };
                let role = if is_retry {
                    Role::Retry
                } else {
                    Role::Decision
                };
                self.forwarded(call, asker, (request, role), consistency);
            }
            PrimaryMessage::Ballot(id, ballot) => self.receive_ballot(call, (from, id), ballot),
            PrimaryMessage::Decided(decided) => {
                (self.primary.lock().terms).receive_decided(self, call, from, decided);
            }
            PrimaryMessage::Preceding(writes) => {
                for (id, dots) in writes {
                    self.depend_on(call.now.mono, from, id, dots);
                }
            }
            PrimaryMessage::Overdue(ticket, rows) if !self.is_open(ticket) => {
                call.send(from, PrimaryMessage::Abandoned(ticket, rows).into());
            }
            PrimaryMessage::Overdue(..) => {}
            PrimaryMessage::Abandoned(ticket, rows) => self.give_back(call, ticket, rows),
            PrimaryMessage::InUse => {
                if self.local_member.lock().protocols.vouch() {
                    self.refresh(call);
                }
            }
        }
    }
}

impl Shards {
    /// What keeps this node from deciding for a partition, if anything.
    pub(crate) fn obstacle(
        &self,
        primary: &Primary,
        view: &View,
        id: PartitionId,
        job: &Job,
    ) -> Option<Obstacle> {
        let shard = self.of(id).lock();
        let Some(copy) = shard.partition(id).filter(|_| shard.serves(view, id)) else {
            return Some(Obstacle::NotServed);
        };
        match primary.terms.allow(view, copy, job) {
            true => copy.is_arriving().then_some(Obstacle::Arriving),
            false => Some(Obstacle::NoTerm),
        }
    }
}
