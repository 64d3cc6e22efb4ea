//! Passes the inputs of the group to its parts, writes the log, and sends Raft's messages.

use std::collections::BTreeMap;

use netdb_core::clock::NodeId;
use netdb_raft::{LogPosition, RaftMessage};
use netdb_replication::{
    Durability, EntryPayload, GroupId, GroupNote, LossReason, NodeStorage, PartitionMessage,
    ProposalResult, SelfReport, WithinGroup,
};
use netdb_store::LogStore;

use super::RaftGroup;
use super::journal::{Journaled, LogTrust, Pledges};
use super::overtaking::answer_fetch;
use crate::context::StepContext;
use crate::presence::{PeerChanges, Presence};

/// Most messages that wait for the disk. Raft sends again what is dropped.
const WITHHELD_MAX: usize = 4_096;

impl RaftGroup {
    pub(super) fn pledges(&self, storage: &NodeStorage, presence: &Presence) -> Pledges {
        let trust = if presence.is_closed() || storage.durability() == Durability::Always {
            LogTrust::Always
        } else if let Some(disk) = presence.disk().filter(|_| self.is_indispensable) {
            LogTrust::OnDisk(disk)
        } else {
            presence.boot().map_or(LogTrust::Never, LogTrust::InBoot)
        };
        Pledges {
            latest: self.latest,
            seat: self.shared_seat().map(|seat| (seat.id, seat.raft.hard())),
            trust,
        }
    }

    pub(crate) fn hear(
        &mut self,
        context: &mut StepContext<'_>,
        from: NodeId,
        message: PartitionMessage,
    ) {
        match message {
            PartitionMessage::Standing(standing) if context.view.members.contains(&from) => {
                self.hear_standing(context, from, standing);
            }
            PartitionMessage::Standing(_) => {}
            PartitionMessage::Within(id, message) => self.receive(context, from, id, message),
        }
    }

    /// Drops the log and the vote after a failure of the engine, which may have lost entries and
    /// applied writes.
    pub(crate) fn lose_engine(&mut self, context: &mut StepContext<'_>) {
        if std::mem::replace(&mut self.has_failed_engine, true) {
            return;
        }
        self.withheld.clear();
        context.inbox.tears(context.scope).tear(None);
        (self.fitness.1, self.split_state) = (None, None);
        if let Some(seat) = self.seat.as_mut().filter(|seat| !seat.is_alone) {
            let incarnation = context.random();
            seat.raft.forget_all(incarnation);
            seat.held.clear();
            seat.follow_raft(context);
            context.note(GroupNote::Forgot);
        }
    }

    /// Gives up a primary that is out of reach, and chooses who gets the log: all members. The log of
    /// a partition goes to its replicas, and to former ones until they know that they no longer vote.
    pub(crate) fn review_peers(&mut self, context: &mut StepContext<'_>) {
        let Some(seat) = self.seat.as_mut().filter(|seat| !seat.is_alone) else {
            return;
        };
        // Reachability is checked in every step, not only when it changes: a late message may name
        // a primary that has left.
        let is_gone = |id: &NodeId| *id != context.me && !context.reaches(*id);
        if let Some(node) = seat.raft.leader().filter(is_gone) {
            context.give_up_primary(&mut seat.raft, node, LossReason::Unreachable);
            seat.held.clear();
        }
        let (members, reachable) = (&context.view.members, context.presence.reachable());
        let with_reach = |id: &NodeId| (*id, reachable.contains(id));
        let peers: BTreeMap<NodeId, bool> = if context.is_whole {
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
            let voters = seat.raft.voters().nodes.keys();
            let all = context.owners.replicas.iter().chain(voters).chain(holders);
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
    pub(crate) fn wake(&mut self, context: &mut StepContext<'_>, peer_changes: &PeerChanges) {
        let found_trust = self.found_trust.take();
        self.standings
            .retain(|id, _| !peer_changes.gone.contains(id));
        self.fitness.1 = None;
        self.review_fitness(context);
        self.review_peers(context);
        if let Some(seat) = &mut self.seat {
            if found_trust.is_some_and(|trust| !trust.holds(context)) {
                seat.raft.forget(context.random());
                context.note(GroupNote::Forgot);
            }
            if let Some(lead) = &mut seat.lead {
                lead.forget(context, peer_changes);
            }
            // After a stall another primary may have been elected.
            match seat.lead {
                Some(_) if peer_changes.has_stalled => seat.raft.doubt(),
                // Only in the whole group: the primary of a partition announces itself to all
                // members.
                None if peer_changes.has_stalled && seat.held.is_empty() && context.is_whole => {
                    seat.raft.lose_leader();
                }
                _ => {}
            }
        }
        self.greet(context, &peer_changes.came);
    }

    pub(crate) fn hear_own_results(&mut self, context: &mut StepContext<'_>) {
        for message in context.take_own() {
            if let WithinGroup::Results(results) = message {
                for result in results {
                    self.proposals.rule(context, context.me, result);
                }
            }
        }
    }

    /// Handles what this node has sent to itself.
    pub(crate) fn hear_itself(&mut self, context: &mut StepContext<'_>) {
        while let Some(id) = self.seat.as_ref().map(|seat| seat.id)
            && let own = context.take_own()
            && !own.is_empty()
        {
            for message in own {
                self.receive(context, context.me, id, message);
            }
        }
    }

    fn receive(
        &mut self,
        context: &mut StepContext<'_>,
        from: NodeId,
        id: GroupId,
        message: WithinGroup,
    ) {
        // Late messages of a primary whose link has closed must not make it the primary again.
        if from != context.me && !context.view.reachable.contains(&from) {
            return;
        }
        match message {
            // Fetching committed entries and comparing copies need no seat and no primary.
            WithinGroup::Fetch(after) => {
                let seat = self.seat.as_ref().filter(|seat| seat.id == id);
                let answer = answer_fetch(seat.map(|seat| &seat.raft), after);
                context.send(from, id, answer);
            }
            WithinGroup::Fetched(last, batches) => {
                self.early.hear_entries(from, (id, last), batches);
            }
            WithinGroup::Unfetchable => self.early.hear_of_none(from),
            WithinGroup::Compare if context.inbox.tears(context.scope).last().is_some() => {}
            WithinGroup::Compare => context.send(from, id, WithinGroup::Compared(context.clocks())),
            WithinGroup::Compared(clocks) => self.mending.hear(context, &clocks),
            other => self.receive_in_seat(context, from, id, other),
        }
    }

    fn receive_in_seat(
        &mut self,
        context: &mut StepContext<'_>,
        from: NodeId,
        id: GroupId,
        message: WithinGroup,
    ) {
        let own = self.standing(context, true);
        let Some(seat) = self.seat.as_mut().filter(|seat| seat.id == id) else {
            return turn_away(context, from, id, &message, own);
        };
        if seat.raft.leader() == Some(from) {
            seat.election_timer.heard(context.awake, None);
        }
        match (message, &mut seat.lead) {
            (
                WithinGroup::Raft {
                    message,
                    is_busy,
                    insists,
                },
                _,
            ) => self.receive_raft(context, from, message, is_busy, insists),
            (WithinGroup::Snapshot(message, clocks), _) => {
                let is_present = |term: &u64| seat.raft.hear_leader(from, *term);
                if let Some(term) = message.term().filter(is_present) {
                    seat.election_timer.heard(context.awake, None);
                    if context.is_insider {
                        seat.held.add((from, term), message, clocks);
                    } else if seat.has_log() {
                        seat.give_up_log(context);
                    } else {
                        // The primary takes this node for one that has the log.
                        context.tell(from, own);
                    }
                }
                seat.follow_raft(context);
            }
            (WithinGroup::Gather(term), _) => {
                if seat.raft.hear_leader(from, term) {
                    seat.election_timer.heard(context.awake, None);
                    seat.owes_clocks = Some((from, term));
                }
                seat.follow_raft(context);
            }
            (WithinGroup::Clocks(term, clocks), Some(lead)) if lead.term() == term => {
                lead.hear_clocks(from, &clocks);
            }
            (WithinGroup::Ask(asked), Some(lead)) if lead.term() == asked.term => {
                lead.accept(context, &seat.raft, from, asked);
            }
            (message @ (WithinGroup::Ask(_) | WithinGroup::Remind(_)), None)
            | (message @ WithinGroup::Ask(_), Some(_)) => {
                turn_away(context, from, id, &message, own)
            }
            (WithinGroup::Remind(reminder), Some(lead)) => {
                // Results go first, or the reply would make their requests look lost.
                lead.send_results(context);
                let (has_all, works) = lead.look_up(from, reminder);
                if !lead.is_stuck(context, &seat.raft) {
                    context.send(from, id, WithinGroup::Reminded(reminder, has_all, works));
                }
                seat.raft.beat(|id| id == from && !has_all);
            }
            (WithinGroup::Reminded(reminder, has_all, works), _) => {
                (self.proposals).reminded(context.awake, reminder, has_all, works);
            }
            (WithinGroup::Results(results), _) => {
                (results.into_iter()).for_each(|one| self.proposals.rule(context, from, one));
            }
            (WithinGroup::HandOver(term), Some(lead)) if lead.term() == term => {
                (seat.dismissal, self.fitness.1) = (Some((term, context.awake)), None);
            }
            (WithinGroup::Unanswered, None) => seat.election_timer.watch(context, &mut seat.raft),
            (WithinGroup::Clocks(..) | WithinGroup::HandOver(_) | WithinGroup::Unanswered, _) => {}
            // These need no seat, and `receive` has taken them.
            (WithinGroup::Fetch(_) | WithinGroup::Fetched(..) | WithinGroup::Unfetchable, _)
            | (WithinGroup::Compare | WithinGroup::Compared(_), _) => {}
        }
    }

    fn receive_raft(
        &mut self,
        context: &mut StepContext<'_>,
        from: NodeId,
        message: RaftMessage<EntryPayload>,
        is_busy: bool,
        insists: bool,
    ) {
        let Some(seat) = &mut self.seat else { return };
        match &message {
            RaftMessage::PreVote { last, .. } => {
                if seat.raft.leader() == Some(from) {
                    seat.raft.lose_leader();
                }
                if seat
                    .election_timer
                    .admits(context, &seat.raft, from, *last, insists)
                {
                    seat.raft.receive(from, message);
                }
            }
            RaftMessage::Append(append) => {
                if seat.raft.hear_leader(from, append.term) {
                    seat.election_timer.heard(context.awake, Some(is_busy));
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
        seat.follow_raft(context);
    }

    /// Writes the log, and sends Raft's messages once the pledges are on the disk.
    pub(crate) fn persist_and_send(&mut self, context: &mut StepContext<'_>) {
        self.is_indispensable = self
            .shared_seat()
            .is_some_and(|seat| seat.is_indispensable(context, &self.standings));
        let pledges = self.pledges(context.storage, context.presence);
        if !self.has_failed_engine && context.can_store() {
            match self.write_log(pledges) {
                Ok(written) => self.note_written(context, written, pledges.trust),
                Err(error) => {
                    context
                        .call()
                        .storage_failed(LogStore::PLACE, &error.into());
                    self.lose_engine(context);
                }
            }
        }
        let Some(seat) = &mut self.seat else { return };
        for (to, message) in seat.raft.take_messages() {
            let message = match message {
                RaftMessage::Install { .. } => WithinGroup::Snapshot(message, context.clocks()),
                message => WithinGroup::Raft {
                    message,
                    is_busy: seat.lead.is_some() && seat.duties.is_busy,
                    insists: seat.election_timer.insists(),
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
                context.send(to, id, message);
            }
        }
    }

    /// Marks the written entries as stored, now or after the fsync that they need.
    fn note_written(&mut self, context: &mut StepContext<'_>, written: Journaled, trust: LogTrust) {
        let mut stored = self
            .journal
            .take_synced(|number| context.storage.is_kept(number));
        if written != Journaled::Nothing {
            let last = self
                .seat
                .as_mut()
                .map_or(LogPosition::default(), |of| of.raft.mark_written());
            let needs_fsync = written != Journaled::Entries { is_forced: false }
                || trust.needs_fsync(context)
                || context.storage.engine().is_behind();
            // Later entries do not count before earlier ones.
            if !needs_fsync && self.journal.awaits_fsync() {
                self.journal.add_to_last_fsync(last);
                context.storage.note_commit();
            } else if needs_fsync && self.journal.is_on_disk() {
                self.journal
                    .await_fsync(context.request_fsync(), last, written);
            } else {
                context.storage.note_commit();
                stored = Some(last);
            }
        }
        if let Some((seat, last)) = self.seat.as_mut().zip(stored) {
            seat.raft.mark_stored(last);
        }
    }
}

/// Answers a message that this node cannot handle, because it is not in that group or not its
/// primary.
fn turn_away(
    context: &mut StepContext<'_>,
    from: NodeId,
    id: GroupId,
    message: &WithinGroup,
    own: SelfReport,
) {
    if let Some(returned) = returned(message) {
        context.send(from, id, returned);
    }
    context.tell(from, own);
}

/// The answer to requests that this node will not decide.
pub(crate) fn returned(message: &WithinGroup) -> Option<WithinGroup> {
    let WithinGroup::Ask(asked) = message else {
        return None;
    };
    let returned = asked.proposals.iter();
    let returned = returned.map(|one| (one.number, asked.round, ProposalResult::Returned));
    Some(WithinGroup::Results(returned.collect()))
}
