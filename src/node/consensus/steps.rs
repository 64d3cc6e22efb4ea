//! The two steps of the task that works on decisions.
//!
//! The first step takes the inputs, decides, writes the log and sends it. The second applies what is
//! committed and answers. Between them the driver can keep its clients from seeing half a script.

use std::sync::atomic::Ordering;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_raft::Content;
use netdb_store::{Authorship, StoreError};
use rand::Rng;

use super::asks::Addressee;
use super::deciding::ENTRY_TIME;
use super::journal::LogTrust;
use super::leading::time_for_pending;
use super::scene::{DECISION_WAIT, Scene};
use super::state::Consensus;
use super::status::{GroupNote, LossReason};
use crate::Data;
use crate::effect::{Call, Effect, Note};
use crate::replication::{DecisionBatch, LoggedDecision, Resolution, WithinGroup};

/// The pause between two steps while something waits, and while nothing does.
const TICK: Duration = Duration::from_millis(10);
const IDLE_TICK: Duration = Duration::from_millis(250);

/// A longer pause between two steps means that the process has stood still.
const STALL: Duration = Duration::from_secs(1);

/// Most bytes of applied entries that are kept for members that lack them: some seconds at the
/// highest rate. Beyond them a member needs a snapshot.
const LOG_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// Entries are dropped when so many bytes of them are not needed, to spare writes to the disk.
const DROPPED_BYTES_MIN: u64 = 64 * 1024;

/// One step applies no further entries after so many bytes: messages must be answered meanwhile.
const APPLIED_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// How long a delta waits for the log to bring its decisions whole.
const EARLY_MAX: Duration = Duration::from_millis(500);

impl Consensus {
    /// Advances the time. After a stall another primary may have been elected.
    fn wake(&mut self, data: &Data, call: &mut Call<'_>) {
        let gap = call.now.mono.since(self.stepped);
        self.stepped = self.stepped.max(call.now.mono);
        self.awake = self.awake + gap.min(STALL / 2);
        let found_trust = self.found_trust.take();
        let Some(seat) = &mut self.seat else { return };
        if let Some(trust) = found_trust
            && trust != LogTrust::Always
            && Some(trust) != self.boot.map(LogTrust::InBoot)
        {
            seat.raft.forget(data.rng.lock().next_u64());
            call.note(Note::Group(GroupNote::Forgot));
        }
        if gap >= STALL {
            self.woke = self.awake;
            match seat.lead {
                Some(_) => seat.raft.doubt(),
                None if seat.held.is_empty() => seat.raft.lose_leader(),
                None => {}
            }
        }
    }

    fn step(&mut self, scene: &mut Scene<'_>) {
        self.review_fitness(scene);
        self.review_links(scene);
        for input in scene.data.inbox.take() {
            self.take_input(scene, input);
        }
        if let Some(seat) = &mut self.seat {
            scene.data.inbox.awaits_writes.store(true, Ordering::SeqCst);
            seat.held.pass_on(scene, &mut seat.raft, seat.id.name);
            if let Some(node) = seat.raft.leader().filter(|id| *id != scene.me())
                && let Some((since, bytes)) = self.asks.unanswered()
                && seat.canvass.is_silent(scene, since, bytes)
            {
                let reason = LossReason::Silent;
                scene.note(GroupNote::PrimaryLost { node, reason });
                seat.raft.lose_leader();
                seat.canvass.insists = true;
            }
            seat.canvass.go_on(scene, &mut seat.raft, self.fitness.0);
            seat.follow_raft(scene);
        }
        self.ask(scene);
        if let Some(seat) = &mut self.seat {
            seat.decide(scene);
        }
        self.review_office(scene);
        self.persist_and_send(scene);
        self.hear_itself(scene);
        self.note_primary(scene);
    }

    /// Sends this node's requests, and fails those that have waited for too long.
    fn ask(&mut self, scene: &mut Scene<'_>) {
        let Some(seat) = &self.seat else { return };
        let is_there = |id: &NodeId| *id == scene.me() || scene.view.knows_groups.contains(id);
        let goes_on = scene.view.wants_group() && seat.superseded.is_none();
        let Some(primary) = seat.raft.leader().filter(|id| goes_on && is_there(id)) else {
            // Requests that have waited long for a busy primary get the time of a failover too.
            if (seat.canvass.vacancy(scene)).is_none_or(|time| time >= DECISION_WAIT / 2) {
                self.asks.expire(scene, Duration::ZERO);
            }
            return;
        };
        let cannot_store = self.has_failed_engine
            || scene.view.is_departing
            || scene.data.gate.has_missed() && !scene.data.gate.is_paused();
        let to = Addressee {
            group: seat.id,
            primary,
            term: seat.raft.hard().term,
            committed: seat.committed.max(seat.raft.commit()),
            is_behind: cannot_store || seat.held.has_snapshot(),
        };
        let bytes = self.asks.unanswered().map_or(0, |(_, bytes)| bytes);
        self.asks.expire(scene, seat.canvass.patience(bytes));
        self.asks.send(scene, to);
        self.asks.remind(scene, to);
        self.hear_itself(scene);
    }

    fn note_primary(&mut self, scene: &mut Scene<'_>) {
        let Some(seat) = &mut self.seat else { return };
        let (term, primary) = (seat.raft.hard().term, seat.raft.leader());
        scene.data.inbox.set_primary(primary);
        if let Some(node) = primary {
            let is_back = std::mem::take(&mut seat.has_noted_lack);
            let is_new = std::mem::replace(&mut seat.noted, (term, primary)) != (term, primary);
            self.primary_changes += u64::from(is_new);
            if is_new || is_back {
                scene.note(GroupNote::Primary { node, term });
            }
        } else if seat.canvass.vacancy(scene) >= Some(DECISION_WAIT)
            && !std::mem::replace(&mut seat.has_noted_lack, true)
        {
            scene.note(GroupNote::NoMajority);
        }
    }

    /// Merges the writes of a committed entry into the copies. Returns whether the engine took them.
    pub(super) fn apply_batch(&mut self, scene: &mut Scene<'_>, batch: &DecisionBatch) -> bool {
        let (data, me, view) = (scene.data, scene.me(), scene.view.clone());
        let votes = self.seat.as_ref().is_some_and(|seat| seat.raft.is_voter());
        let author = |one: &LoggedDecision| {
            (one.ticket.node == me).then(|| self.asks.author(one.ticket.number))?
        };
        for run in batch
            .decisions
            .chunk_by(|one, next| author(one) == author(next))
        {
            let _authorship = Authorship::of(run.first().and_then(author));
            let pushes = run.iter().flat_map(|one| &one.pushes);
            let pushes = pushes.filter(|push| votes || view.group(push.partition).should_hold);
            // After another error the copy is damaged and is fetched again, with these writes.
            let merged = data.merge_decided(&mut scene.call, me, pushes);
            if matches!(merged, Err(StoreError::Engine(_) | StoreError::Poisoned(_))) {
                return false;
            }
        }
        data.note_commit(*data.durability.read());
        for decision in batch.decisions.iter().filter(|one| one.ticket.node == me) {
            for push in &decision.pushes {
                data.announce_writes_of(push.partition);
            }
            self.asks.decided(scene, decision);
        }
        true
    }

    fn apply(&mut self, scene: &mut Scene<'_>) {
        let first = self.seat.as_ref().map_or(0, |seat| seat.raft.applied());
        while let Some(seat) = self.seat.as_mut().filter(|seat| !seat.has_ended)
            && let Some((index, entry)) = seat.raft.next_to_apply()
            && scene.data.gate.why_refused(true).is_none()
        {
            if seat.raft.log().bytes_between(first, index - 1) >= APPLIED_BYTES_MAX {
                return scene.call.push(Effect::Decide);
            }
            seat.has_ended = entry.content == Content::Data(Resolution::End);
            let batch = Resolution::batch_in(&entry.content).cloned();
            if let Some(lead) = &mut seat.lead {
                lead.drafts.drop_up_to(seat.raft.commit());
                lead.advanced = scene.awake;
                if !lead.queue.is_empty() || batch.is_none() {
                    scene.call.push(Effect::Decide);
                }
            }
            let is_forced = batch.as_ref().is_some_and(|batch| batch.is_forced);
            self.asks.applied(scene.awake, index);
            if batch.is_some_and(|batch| !self.apply_batch(scene, &batch)) {
                return self.lose_engine(scene);
            }
            if let Some(seat) = &mut self.seat {
                seat.raft.mark_applied();
                // After a loss of power a side may found a group, for which all give up their logs.
                let must_outlast_log =
                    is_forced && self.journal.is_on_disk() && !seat.needs_majority(&scene.view);
                if let Some(lead) = seat.lead.as_mut().filter(|_| must_outlast_log) {
                    lead.releases.await_fsync(scene, index);
                }
            }
        }
    }

    /// Answers clients and the primary, and drops the entries that nobody needs.
    fn answer(&mut self, scene: &mut Scene<'_>) {
        let Some(seat) = &mut self.seat else { return };
        let raft = &mut seat.raft;
        if let Some(lead) = &mut seat.lead {
            lead.drafts.drop_up_to(raft.applied());
            if !lead.releases.is_empty() {
                let timeout = scene.data.primary.lock().timeout + time_for_pending(raft);
                lead.releases.release(scene, raft, timeout);
            }
            lead.releases.send(scene, seat.id);
        }
        raft.acknowledge();
        if let Some((to, term)) = seat.owes_clocks.take() {
            scene.send(to, seat.id, WithinGroup::Clocks(term, scene.clocks()));
        }
        let (log, mut dropped) = (
            raft.log(),
            raft.applied_by_all().max(raft.log().base().position.index),
        );
        while log.bytes_between(dropped + 1, raft.applied()) > LOG_BYTES_MAX {
            dropped += 1;
        }
        let bytes = log.bytes_between(0, dropped);
        if bytes >= DROPPED_BYTES_MIN {
            // Followers learn from a heartbeat that they can drop them too.
            let is_last = dropped == log.last().index;
            raft.compact(dropped);
            raft.beat(|_| is_last);
        }
        self.hear_itself(scene);
    }

    /// Passes on the deltas that wait no longer. While an entry waits for writes, these may be in them.
    fn release_deltas(&mut self, scene: &mut Scene<'_>) {
        let (data, seat) = (scene.data, self.seat.as_ref());
        let is_near = |vacancy: Duration| vacancy < 2 * EARLY_MAX;
        let holds = seat.is_some_and(|seat| {
            seat.held.is_empty() && seat.canvass.vacancy(scene).is_none_or(is_near)
        });
        data.inbox.holds_deltas.store(holds, Ordering::SeqCst);
        for (from, delta, since) in std::mem::take(&mut self.early) {
            match data.is_ahead_of_log(&delta) && !scene.has_passed(EARLY_MAX, since) {
                true => self.early.push((from, delta, since)),
                false => data.take_delta(&mut scene.call, from, *delta),
            }
        }
    }

    /// When the next step is due, unless something comes.
    fn pause(&self, scene: &Scene<'_>) -> Duration {
        let Some(seat) = &self.seat else {
            (scene.data.inbox.awaits_writes).store(false, Ordering::SeqCst);
            return IDLE_TICK;
        };
        let lead = seat.lead.as_ref();
        let awaits = !seat.held.is_empty() || lead.is_some_and(|lead| lead.gathering.is_open());
        (scene.data.inbox.awaits_writes).store(awaits, Ordering::SeqCst);
        let is_busy = lead.is_some_and(|lead| {
            lead.turn.is_some()
                || !lead.queue.is_empty()
                || !lead.parked.is_empty()
                || !lead.releases.is_empty()
                || seat.duties.successor.is_some()
                || seat.duties.ending.is_some()
        });
        let is_vacant = seat
            .canvass
            .vacancy(scene)
            .is_some_and(|time| time < DECISION_WAIT);
        if lead.is_some_and(|lead| lead.open.is_some()) {
            ENTRY_TIME
        } else if awaits || is_busy || is_vacant || self.asks.len() > 0 || !self.early.is_empty() {
            TICK
        } else if seat.raft.leader().is_none() || lead.is_some() && seat.duties.awaits_followers {
            IDLE_TICK / 2
        } else {
            IDLE_TICK
        }
    }
}

impl Data {
    /// Takes the requests and messages that have come, decides, and writes and sends the log. Call it
    /// after [`Effect::Decide`] and when [it is due](Self::decisions_due), carry out the effects, and
    /// then call [`apply_decisions`](Self::apply_decisions).
    ///
    /// Returns the most rows that one of the decisions writes which that call will apply.
    pub fn step_decisions(&self, now: Now, effects: &mut Vec<Effect>) -> usize {
        let call = &mut Call { now, effects };
        let mut consensus = self.consensus.lock();
        consensus.wake(self, call);
        if !consensus.is_closed {
            let scene = &mut consensus.scene(self, call.again());
            consensus.step(scene);
        }
        let raft = consensus.seat.as_ref().map(|seat| &seat.raft);
        let entries = raft.into_iter().flat_map(|raft| {
            let entries = raft.log().after(raft.applied());
            entries.take_while(|(index, _)| *index <= raft.commit())
        });
        let batches = entries.filter_map(|(_, entry)| Resolution::batch_in(&entry.content));
        let rows = batches
            .flat_map(|batch| &batch.decisions)
            .map(|one| one.pushes.len())
            .max();
        drop(consensus);
        self.follow_primary(call);
        rows.unwrap_or(0)
    }

    /// Applies the decisions that are committed, and answers their clients.
    pub fn apply_decisions(&self, now: Now, effects: &mut Vec<Effect>) {
        let call = &mut Call { now, effects };
        let mut consensus = self.consensus.lock();
        let mut scene = consensus.scene(self, call.again());
        let commit = consensus.seat.as_ref().map(|seat| seat.raft.commit());
        if !consensus.is_closed {
            consensus.apply(&mut scene);
            consensus.answer(&mut scene);
            consensus.release_deltas(&mut scene);
            consensus.persist_and_send(&mut scene);
            consensus.review_seat(&mut scene);
            consensus.tell_standing(&mut scene);
        }
        if consensus.seat.as_ref().map(|seat| seat.raft.commit()) != commit {
            scene.call.push(Effect::Decide);
        }
        consensus.due = now.mono + consensus.pause(&scene);
        drop(consensus);
        self.follow_primary(call);
        self.end_waits(call);
    }

    /// When [`step_decisions`](Self::step_decisions) is to be called at the latest.
    pub fn decisions_due(&self) -> Instant {
        self.consensus.lock().due
    }

    /// Plain writes wait for the primary, so the view must name it.
    fn follow_primary(&self, call: &mut Call<'_>) {
        if self.view.load().primary != self.inbox.last_primary() {
            self.refresh(call);
        }
    }
}
