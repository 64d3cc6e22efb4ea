//! Passes the inputs of the group to its parts, and sends what Raft has to say.

use std::collections::BTreeMap;

use netdb_core::clock::NodeId;
use netdb_raft::{LogPosition, RaftMessage};
use netdb_replication::{
    Durability, Effect, GroupId, GroupNote, LossReason, NodeStorage, PartitionMessage, Resolution,
    Ruling, SelfReport, WithinGroup,
};
use netdb_store::{InjectedFault, LogStore};

use super::Consensus;
use super::journal::{Journaled, LogTrust, Pledges};
use super::overtaking::answer_fetch;
use crate::presence::{Presence, Upheaval};
use crate::scene::Scene;

/// Most messages that wait for the disk. Raft sends again what is dropped.
const WITHHELD_MAX: usize = 4_096;

impl Consensus {
    pub(super) fn pledges(&self, storage: &NodeStorage, presence: &Presence) -> Pledges {
        let is_forced = presence.is_closed() || storage.durability() == Durability::Always;
        Pledges {
            latest: self.latest,
            seat: self.shared_seat().map(|seat| (seat.id, seat.raft.hard())),
            trust: match is_forced {
                true => LogTrust::Always,
                false => presence.boot().map_or(LogTrust::Never, LogTrust::InBoot),
            },
        }
    }

    pub(crate) fn hear(&mut self, scene: &mut Scene<'_>, from: NodeId, message: PartitionMessage) {
        match message {
            PartitionMessage::Standing(standing) if scene.view().members.contains(&from) => {
                self.hear_standing(scene, from, standing);
            }
            PartitionMessage::Standing(_) => {}
            PartitionMessage::Within(id, message) => self.receive(scene, (from, id), message),
        }
    }

    /// The engine may have lost entries, and writes that were applied.
    pub(crate) fn lose_engine(&mut self, scene: &mut Scene<'_>) {
        if std::mem::replace(&mut self.has_failed_engine, true) {
            return;
        }
        self.withheld.clear();
        scene.inbox().tears(scene.scope()).tear(None);
        (self.fitness.1, self.bequest) = (None, None);
        if let Some(seat) = self.seat.as_mut().filter(|seat| !seat.is_alone) {
            let incarnation = scene.random();
            seat.raft.forget_all(incarnation);
            seat.held.clear();
            seat.follow_raft(scene);
            scene.note(GroupNote::Forgot);
        }
    }

    /// Has the log go to all members; that of a partition to its replicas, and to those that have it
    /// still, until they have learned that they no longer vote.
    pub(crate) fn review_peers(&mut self, scene: &Scene<'_>) {
        let Some(seat) = self.seat.as_mut().filter(|seat| !seat.is_alone) else {
            return;
        };
        let (members, reachable) = (&scene.view().members, scene.presence().reachable());
        let with_reach = |id: &NodeId| (*id, reachable.contains(id));
        let peers: BTreeMap<NodeId, bool> = if scene.scope().is_whole() {
            if members
                .iter()
                .map(with_reach)
                .eq(seat.peers.iter().map(|(id, is)| (*id, *is)))
            {
                return;
            }
            members.iter().map(with_reach).collect()
        } else {
            let has_log = |(_, (of, _)): &(_, &(SelfReport, _))| of.last.index > 0;
            let holders = self.standings.iter().filter(has_log).map(|(id, _)| id);
            let voters = seat.raft.log().voters().nodes.keys();
            let all = scene.owners().replicas.iter().chain(voters).chain(holders);
            all.filter(|id| members.contains(id))
                .map(with_reach)
                .collect()
        };
        if peers != seat.peers {
            seat.raft.set_peers(peers.clone());
            seat.peers = peers;
        }
    }

    /// Acts on the start of the process, on its stall, and on members that have come and gone.
    pub(crate) fn wake(&mut self, scene: &mut Scene<'_>, upheaval: &Upheaval) {
        let found_trust = self.found_trust.take();
        self.standings.retain(|id, _| !upheaval.gone.contains(id));
        self.fitness.1 = None;
        self.review_fitness(scene);
        self.review_peers(scene);
        if let Some(seat) = &mut self.seat {
            if let Some(trust) = found_trust
                && trust != LogTrust::Always
                && Some(trust) != scene.presence().boot().map(LogTrust::InBoot)
                && !scene.breaks(InjectedFault::KeepVoteAfterLoss)
            {
                seat.raft.forget(scene.random());
                scene.note(GroupNote::Forgot);
            }
            if let Some(lead) = &mut seat.lead {
                lead.forget(&upheaval.gone);
            }
            // After a stall another primary may have been elected.
            match seat.lead {
                Some(_) if upheaval.has_stalled => seat.raft.doubt(),
                // That of a partition tells all members.
                None if upheaval.has_stalled
                    && seat.held.is_empty()
                    && scene.scope().is_whole() =>
                {
                    seat.raft.lose_leader();
                }
                _ => {}
            }
            if let Some(node) = seat.raft.leader().filter(|id| upheaval.gone.contains(id)) {
                let reason = LossReason::Unreachable;
                scene.note(GroupNote::PrimaryLost { node, reason });
                seat.raft.lose_leader();
                seat.held.clear();
            }
        }
        self.greet(scene, &upheaval.came);
    }

    pub(crate) fn hear_own_rulings(&mut self, scene: &mut Scene<'_>) {
        for message in scene.take_own() {
            if let WithinGroup::Rulings(rulings) = message {
                let me = scene.me();
                rulings
                    .into_iter()
                    .for_each(|ruling| self.asks.rule(scene, me, ruling));
            }
        }
    }

    /// Handles what this node has sent to itself.
    pub(crate) fn hear_itself(&mut self, scene: &mut Scene<'_>) {
        while let Some(id) = self.seat.as_ref().map(|seat| seat.id)
            && let own = scene.take_own()
            && !own.is_empty()
        {
            for message in own {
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
        if from != scene.me() && !scene.view().reachable.contains(&from) {
            return;
        }
        match message {
            // Fetching committed entries and comparing copies need no seat and no primary.
            WithinGroup::Fetch(after) => {
                let seat = self.seat.as_ref().filter(|seat| seat.id == id);
                let answer = answer_fetch(seat.map(|seat| &seat.raft), after);
                scene.send(from, id, answer);
            }
            WithinGroup::Fetched(last, batches) => {
                self.early.hear_entries(from, (id, last), batches);
            }
            WithinGroup::Unfetchable => self.early.hear_of_none(from),
            WithinGroup::Compare if scene.inbox().tears(scene.scope()).last().is_some() => {}
            WithinGroup::Compare => scene.send(from, id, WithinGroup::Compared(scene.clocks())),
            WithinGroup::Compared(clocks) => self.mending.hear(scene, &clocks),
            other => self.receive_in_seat(scene, (from, id), other),
        }
    }

    fn receive_in_seat(
        &mut self,
        scene: &mut Scene<'_>,
        (from, id): (NodeId, GroupId),
        message: WithinGroup,
    ) {
        let own = self.standing(scene, true);
        let Some(seat) = self.seat.as_mut().filter(|seat| seat.id == id) else {
            return turn_away(scene, (from, id), &message, own);
        };
        if seat.raft.leader() == Some(from) {
            seat.canvass.heard(scene.awake(), None);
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
                let is_present = |term: &u64| seat.raft.hear_leader(from, *term);
                if let Some(term) = message.term().filter(is_present) {
                    seat.canvass.heard(scene.awake(), None);
                    match scene.is_insider() {
                        true => seat.held.add((from, term), message, clocks),
                        false if seat.has_log() => seat.give_up_log(scene),
                        // The primary takes this node for one that has the log.
                        false => scene.tell(from, own),
                    }
                }
                seat.follow_raft(scene);
            }
            (WithinGroup::Gather(term), _) => {
                if seat.raft.hear_leader(from, term) {
                    seat.canvass.heard(scene.awake(), None);
                    seat.owes_clocks = Some((from, term));
                }
                seat.follow_raft(scene);
            }
            (WithinGroup::Clocks(term, clocks), Some(lead)) if lead.term() == term => {
                lead.hear_clocks(from, clocks);
            }
            (WithinGroup::Ask(asked), Some(lead)) if lead.term() == asked.term => {
                lead.accept(scene, &seat.raft, (from, asked));
            }
            (message @ (WithinGroup::Ask(_) | WithinGroup::Remind(_)), None)
            | (message @ WithinGroup::Ask(_), Some(_)) => {
                turn_away(scene, (from, id), &message, own)
            }
            (WithinGroup::Remind(reminder), Some(lead)) => {
                // Rulings must not come after the news that their request is no longer in work.
                lead.send_rulings(scene);
                let (has_all, works) = lead.look_up(from, reminder);
                if !lead.is_stuck(scene, &seat.raft) {
                    scene.send(from, id, WithinGroup::Reminded(reminder, has_all, works));
                }
                seat.raft.beat(|id| id == from && !has_all);
            }
            (WithinGroup::Reminded(reminder, has_all, works), _) => {
                self.asks.reminded(scene.awake(), reminder, has_all, works);
            }
            (WithinGroup::Rulings(rulings), _) => {
                for ruling in rulings {
                    self.asks.rule(scene, from, ruling);
                }
            }
            (WithinGroup::Clocks(..), _) => {}
            // These need no seat, and `receive` has taken them.
            (WithinGroup::Fetch(_) | WithinGroup::Fetched(..) | WithinGroup::Unfetchable, _)
            | (WithinGroup::Compare | WithinGroup::Compared(_), _) => {}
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
                    seat.canvass.heard(scene.awake(), Some(is_busy));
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
    pub(crate) fn persist_and_send(&mut self, scene: &mut Scene<'_>) {
        let pledges = self.pledges(scene.storage(), scene.presence());
        if !self.has_failed_engine && scene.gate().why_refused(true).is_none() {
            match self.write_log(pledges) {
                Ok(written) => self.note_written(scene, written, pledges.trust),
                Err(error) => {
                    scene.call().storage_failed(LogStore::PLACE, &error.into());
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
                    insists: seat.canvass.insists(),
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
        let mut stored = self
            .journal
            .take_synced(|number| scene.storage().is_kept(number));
        if written != Journaled::Nothing {
            let last =
                (self.seat.as_mut()).map_or(LogPosition::default(), |of| of.raft.mark_written());
            let needs_fsync = written != Journaled::Entries { is_forced: false }
                || trust == LogTrust::Always
                || scene.storage().engine().is_behind();
            // Later entries do not count before earlier ones.
            if !needs_fsync && self.journal.awaits_fsync() {
                self.journal.add_to_last_fsync(last);
                scene.storage().note_commit();
            } else if needs_fsync && self.journal.is_on_disk() {
                scene.inbox().set_awaits_fsync(true);
                self.journal
                    .await_fsync(scene.storage().next_fsync(), last, written);
                scene.storage().note_commit_at(Durability::Always);
                scene.call().push(Effect::FsyncNow);
            } else {
                scene.storage().note_commit();
                stored = Some(last);
            }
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
    own: SelfReport,
) {
    if let Some(returned) = returned(message) {
        scene.send(from, id, returned);
    }
    scene.tell(from, own);
}

/// The answer to requests that this node will not decide.
pub(crate) fn returned(message: &WithinGroup) -> Option<WithinGroup> {
    let WithinGroup::Ask(asked) = message else {
        return None;
    };
    let returned = asked.petitions.iter();
    let returned = returned.map(|one| (one.number, asked.round, Ruling::Returned));
    Some(WithinGroup::Rulings(returned.collect()))
}
