//! Passes the inputs of the group to its parts, and sends what Raft has to say.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use netdb_core::clock::NodeId;
use netdb_raft::{LogPosition, RaftMessage};
use netdb_store::LogStore;
use rand::Rng;

use super::inbox::{GroupInput, Wish};
use super::journal::{Journaled, LogTrust, LogWriter, Pledges};
use super::scene::Scene;
use super::state::Consensus;
use super::status::{GroupNote, LossReason};
use crate::Data;
use crate::effect::{Call, Effect};
use crate::replication::{Durability, GroupId, GroupMessage, Resolution, Ruling, WithinGroup};

/// Most messages that wait for the disk. Raft sends again what is dropped.
const WITHHELD_MAX: usize = 4_096;

impl Consensus {
    pub(super) fn scene<'a>(&self, data: &'a Data, call: Call<'a>) -> Scene<'a> {
        Scene {
            data,
            call,
            view: data.view(),
            awake: self.awake,
            own: Vec::new(),
        }
    }

    pub(super) fn pledges(&self, data: &Data) -> Pledges {
        let is_forced = self.is_closed || *data.durability.read() == Durability::Always;
        Pledges {
            latest: self.latest,
            seat: self.seat.as_ref().map(|seat| (seat.id, seat.raft.hard())),
            trust: match is_forced {
                true => LogTrust::Always,
                false => self.boot.map_or(LogTrust::Never, LogTrust::InBoot),
            },
        }
    }

    pub(super) fn take_input(&mut self, scene: &mut Scene<'_>, input: GroupInput) {
        match input {
            GroupInput::Request(wish) => self.take_wish(scene, wish),
            GroupInput::Message(from, message) => match *message {
                GroupMessage::Standing(standing) if scene.view.members.contains(&from) => {
                    self.hear_standing(scene, from, standing);
                }
                GroupMessage::Standing(_) => {}
                GroupMessage::Within(id, message) => self.receive(scene, (from, id), message),
            },
            GroupInput::Early(from, delta) => self.early.push((from, delta, scene.awake)),
            GroupInput::EngineFailed => self.lose_engine(scene),
            GroupInput::EngineReopened => {
                self.lose_engine(scene);
                if let Ok(journal) = LogWriter::cleared(&scene.data.engine.read().clone()) {
                    (self.journal, self.has_failed_engine) = (journal, false);
                }
            }
        }
    }

    pub(super) fn take_wish(&mut self, scene: &mut Scene<'_>, wish: Wish) {
        match self.seat {
            Some(_) => self.asks.add(scene, wish),
            None => scene.data.decide_without_group(&mut scene.call, wish),
        }
    }

    /// The engine may have lost entries, and writes that were applied.
    pub(super) fn lose_engine(&mut self, scene: &mut Scene<'_>) {
        if std::mem::replace(&mut self.has_failed_engine, true) {
            return;
        }
        self.withheld.clear();
        self.fitness.1 = None;
        if let Some(seat) = &mut self.seat {
            let incarnation = scene.data.rng.lock().next_u64();
            seat.raft.forget_all(incarnation);
            seat.held.clear();
            seat.follow_raft(scene);
            scene.note(GroupNote::Forgot);
        }
    }

    /// The other members, and whether each can be reached.
    pub(super) fn peers(&self, scene: &Scene<'_>) -> BTreeMap<NodeId, bool> {
        let members = scene.view.members.iter();
        members
            .map(|id| (*id, self.reachable.contains(id)))
            .collect()
    }

    /// Acts on members that have come and gone.
    pub(super) fn review_links(&mut self, scene: &mut Scene<'_>) {
        let view = scene.view.clone();
        let reachable = || view.members.intersection(&view.knows_groups);
        let count = self.reachable.len() + self.away.len();
        if reachable().eq(&self.reachable) && count == view.members.len() {
            return;
        }
        let before = std::mem::replace(&mut self.reachable, reachable().copied().collect());
        for gone in before.difference(&self.reachable) {
            self.standings.remove(gone);
        }
        let away = view.members.difference(&self.reachable);
        let since = |id: &NodeId| (*id, self.away.get(id).copied().unwrap_or(scene.awake));
        self.away = away.map(since).collect();
        self.fitness.1 = None;
        self.review_fitness(scene);
        for id in self.reachable.difference(&before) {
            scene.tell(*id, GroupMessage::Standing(self.standing(true)));
        }
        let peers = self.peers(scene);
        if let Some(seat) = &mut self.seat {
            seat.raft.set_peers(peers);
            if let Some(node) = seat.raft.leader()
                && before.contains(&node)
                && !self.reachable.contains(&node)
            {
                let reason = LossReason::Unreachable;
                scene.note(GroupNote::PrimaryLost { node, reason });
                seat.raft.lose_leader();
                seat.held.clear();
            }
        }
    }

    pub(super) fn hear_own_rulings(&mut self, scene: &mut Scene<'_>) {
        for message in std::mem::take(&mut scene.own) {
            if let WithinGroup::Rulings(rulings) = message {
                let me = scene.me();
                rulings
                    .into_iter()
                    .for_each(|ruling| self.asks.rule(scene, me, ruling));
            }
        }
    }

    /// Handles what this node has sent to itself.
    pub(super) fn hear_itself(&mut self, scene: &mut Scene<'_>) {
        while let Some(id) = self
            .seat
            .as_ref()
            .map(|seat| seat.id)
            .filter(|_| !scene.own.is_empty())
        {
            for message in std::mem::take(&mut scene.own) {
                self.receive(scene, (scene.me(), id), message);
            }
        }
    }

    fn receive(
        &mut self,
        scene: &mut Scene<'_>,
        (from, id): (NodeId, GroupId),
        message: WithinGroup,
    ) {
        // The last words of a primary whose link has closed must not make it the primary again.
        if from != scene.me() && !scene.view.knows_groups.contains(&from) {
            return;
        }
        let own = GroupMessage::Standing(self.standing(true));
        let Some(seat) = self.seat.as_mut().filter(|seat| seat.id == id) else {
            return turn_away(scene, (from, id), &message, own);
        };
        if seat.raft.leader() == Some(from) {
            seat.canvass.heard(scene.awake, None);
        }
        match (message, &mut seat.lead) {
            (
                WithinGroup::Raft {
                    message,
                    is_busy,
                    insists,
                },
                _,
            ) => {
                self.receive_raft(scene, from, message, (is_busy, insists));
            }
            (WithinGroup::Snapshot(message, clocks), _) => {
                if let Some(term) = message
                    .term()
                    .filter(|term| seat.raft.hear_leader(from, *term))
                {
                    seat.canvass.heard(scene.awake, None);
                    seat.held.add((from, term), message, clocks);
                }
                seat.follow_raft(scene);
            }
            (WithinGroup::Gather(term), _) => {
                if seat.raft.hear_leader(from, term) {
                    seat.canvass.heard(scene.awake, None);
                    seat.owes_clocks = Some((from, term));
                }
                seat.follow_raft(scene);
            }
            (WithinGroup::Clocks(term, clocks), Some(lead)) if lead.term == term => {
                lead.gathering.told(from, clocks);
            }
            (WithinGroup::Clocks(..), _) => {}
            (WithinGroup::Ask(asked), Some(lead)) if lead.term == asked.term => {
                lead.accept(scene, &seat.raft, (from, asked));
            }
            (message @ (WithinGroup::Ask(_) | WithinGroup::Remind(_)), None)
            | (message @ WithinGroup::Ask(_), Some(_)) => {
                turn_away(scene, (from, id), &message, own)
            }
            (WithinGroup::Remind(reminder), Some(lead)) => {
                // Rulings must not come after the news that their request is no longer in work.
                lead.releases.send(scene, id);
                let (has_all, works) = lead.look_up(from, reminder);
                if !lead.is_stuck(scene, &seat.raft) {
                    scene.send(from, id, WithinGroup::Reminded(reminder, has_all, works));
                }
                seat.raft.beat(|id| id == from && !has_all);
            }
            (WithinGroup::Reminded(reminder, has_all, works), _) => {
                self.asks.reminded(scene.awake, reminder, has_all, works);
            }
            (WithinGroup::Rulings(rulings), _) => {
                rulings
                    .into_iter()
                    .for_each(|ruling| self.asks.rule(scene, from, ruling));
            }
        }
    }

    fn receive_raft(
        &mut self,
        scene: &mut Scene<'_>,
        from: NodeId,
        message: RaftMessage<Resolution>,
        (is_busy, insists): (bool, bool),
    ) {
        let Some(seat) = &mut self.seat else { return };
        match &message {
            RaftMessage::PreVote { last, .. } => {
                if seat.raft.leader() == Some(from) {
                    seat.raft.lose_leader();
                }
                if seat
                    .canvass
                    .admits(scene, &seat.raft, (from, *last), insists)
                {
                    seat.raft.receive(from, message);
                }
            }
            RaftMessage::Append(append) => {
                if seat.raft.hear_leader(from, append.term) {
                    seat.canvass.heard(scene.awake, Some(is_busy));
                    seat.committed = seat.committed.max(append.commit);
                    if !self.has_failed_engine {
                        seat.held.add((from, append.term), message, Vec::new());
                    }
                }
            }
            // Only a snapshot with its clocks is taken.
            RaftMessage::Install { .. } => {}
            _ => seat.raft.receive(from, message),
        }
        seat.follow_raft(scene);
    }

    /// Writes the log, and sends the messages of Raft that the disk allows.
    pub(super) fn persist_and_send(&mut self, scene: &mut Scene<'_>) {
        let (data, pledges) = (scene.data, self.pledges(scene.data));
        if !self.has_failed_engine && data.gate.why_refused(true).is_none() {
            match self
                .journal
                .write(pledges, self.seat.as_ref().map(|seat| &seat.raft))
            {
                Ok(written) => self.note_written(scene, written, pledges.trust),
                Err(error) => {
                    scene.call.storage_failed(LogStore::PLACE, &error.into());
                    self.lose_engine(scene);
                }
            }
        }
        let Some(seat) = &mut self.seat else { return };
        for (to, message) in seat.raft.take_messages() {
            let message = match message {
                RaftMessage::Install { .. } => WithinGroup::Snapshot(message, scene.clocks()),
                message => WithinGroup::Raft {
                    message,
                    is_busy: seat.lead.is_some() && seat.duties.is_busy,
                    insists: seat.canvass.insists,
                },
            };
            if self.withheld.len() < WITHHELD_MAX {
                self.withheld.push((to, seat.id, message));
            }
        }
        if self.has_failed_engine {
            self.withheld.clear();
        } else if self.journal.has_pledged(pledges) {
            for (to, id, message) in self.withheld.drain(..) {
                scene.send(to, id, message);
            }
        }
    }

    /// What was written counts as stored now, or after the next fsync.
    fn note_written(&mut self, scene: &mut Scene<'_>, written: Journaled, trust: LogTrust) {
        let data = scene.data;
        let mut stored = self
            .journal
            .take_synced(|number| data.syncs.is_kept(number));
        if written != Journaled::Nothing {
            let last =
                (self.seat.as_mut()).map_or(LogPosition::default(), |of| of.raft.mark_written());
            let needs_fsync = written != Journaled::Entries { is_forced: false }
                || trust == LogTrust::Always
                || data.engine.read().is_behind();
            // Later entries do not count before earlier ones.
            if !needs_fsync && self.journal.awaits_fsync() {
                self.journal.add_to_last_fsync(last);
                data.note_commit(*data.durability.read());
            } else if needs_fsync && self.journal.is_on_disk() {
                data.inbox.awaits_fsync.store(true, Ordering::SeqCst);
                self.journal.await_fsync(data.syncs.next(), last, written);
                data.note_commit(Durability::Always);
                scene.call.push(Effect::FsyncNow);
            } else {
                data.note_commit(*data.durability.read());
                stored = Some(last);
            }
        }
        let lead = self.seat.as_ref().and_then(|seat| seat.lead.as_ref());
        if !self.journal.awaits_fsync() && !lead.is_some_and(|of| of.releases.awaits_fsync()) {
            data.inbox.awaits_fsync.store(false, Ordering::SeqCst);
        }
        if let Some((seat, last)) = self.seat.as_mut().zip(stored) {
            seat.raft.mark_stored(last);
        }
    }
}

/// Answers a message for a group that this node is not in, or for a primary that it is not.
fn turn_away(
    scene: &mut Scene<'_>,
    (from, id): (NodeId, GroupId),
    message: &WithinGroup,
    own: GroupMessage,
) {
    if let WithinGroup::Ask(asked) = message {
        let returned = asked.petitions.iter();
        let returned = returned.map(|one| (one.number, asked.round, Ruling::Returned));
        scene.send(from, id, WithinGroup::Rulings(returned.collect()));
    }
    scene.tell(from, own);
}
