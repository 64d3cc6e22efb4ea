//! What the rest of the node, and operators, ask of the group.

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;

use super::leading::fit_voters;
use super::status::{GroupMember, GroupStatus, RecoverError};
use super::voters::voters_among;
use crate::Data;
use crate::effect::{Call, Effect};

impl Data {
    /// Names the machine's present boot. After a kill within it the log is whole, so this node votes
    /// at once.
    pub fn in_boot(self, boot: u64) -> Self {
        self.consensus.lock().boot = Some(boot);
        self
    }

    /// Whether the requests for the primary that one caller submits are decided in their order.
    pub fn keeps_order(&self) -> bool {
        self.inbox.group().is_some()
    }

    /// Whether this node is in a group, and knows no primary.
    pub fn lacks_primary(&self) -> bool {
        self.inbox.group().is_some() && self.inbox.primary().is_none()
    }

    /// Whether this node has found the group and its primary, if there should be one, and votes if it
    /// is to.
    pub fn is_seated(&self) -> bool {
        let (consensus, view) = (self.consensus.lock(), self.view());
        let Some(seat) = &consensus.seat else {
            return !view.wants_group() || !view.members.is_subset(&view.knows_groups);
        };
        let wanted = voters_among(view.group(PartitionId(0)).size());
        let voters = &seat.raft.log().voters().nodes;
        let is_spare = voters.len() >= wanted && !voters.contains_key(&self.me);
        seat.raft.leader().is_some() && (seat.raft.is_voter() || is_spare)
    }

    /// The process is about to end: another node should be the primary.
    pub fn retire(&self, effects: &mut Vec<Effect>) {
        let mut consensus = self.consensus.lock();
        (consensus.is_stopping, consensus.fitness.1) = (true, None);
        effects.push(Effect::Decide);
    }

    /// Whether the process can end without a pause for any client: all its requests are answered, its
    /// pops reported, and the others need it neither as the primary nor, if they can help it, to vote.
    pub fn has_retired(&self) -> bool {
        let consensus = self.consensus.lock();
        let Some(seat) = &consensus.seat else {
            return true;
        };
        let runs = |id: NodeId| {
            consensus
                .standings
                .get(&id)
                .is_some_and(|(standing, _)| !standing.is_stopping)
        };
        if seat.raft.leader().is_none() {
            // Amid a handover the next primary may need this node's vote.
            let is_there = |id, _| id == self.me || runs(id);
            return !seat.raft.log().voters().agree(is_there) || consensus.reachable.is_empty();
        }
        let is_needed = match seat.lead {
            Some(_) => fit_voters(&seat.raft, &consensus.standings)
                .next()
                .is_some(),
            None => {
                seat.raft.may_stand()
                    && seat.raft.leader().is_some_and(runs)
                    && !seat.needs_majority(&self.view())
                    && !seat.raft.log().voters().agree(|id, _| runs(id))
            }
        };
        !is_needed && consensus.asks.len() == 0 && self.inbox.is_empty() && !self.has_open_tickets()
    }

    /// Notes that the node stops in order. With the next fsync, its log is whole whatever happens to
    /// the machine. It takes no part in the group after this.
    pub fn close_log(&self) {
        let consensus = &mut *self.consensus.lock();
        consensus.is_closed = consensus.found_trust.is_none() || consensus.seat.is_none();
        if consensus.is_closed && !consensus.has_failed_engine {
            let (pledges, raft) = (consensus.pledges(self), consensus.seat.as_ref());
            // If this fails, the next start doubts the log, as after a crash.
            let _ = consensus
                .journal
                .write(pledges, raft.map(|seat| &seat.raft));
        }
    }

    /// Whether this node is a voter that must not leave yet.
    pub(crate) fn is_needed_to_vote(&self) -> bool {
        let consensus = self.consensus.lock();
        consensus
            .seat
            .as_ref()
            .is_some_and(|seat| seat.raft.may_stand())
    }

    /// Founds a group of the members that can be reached, because the other voters are gone for good.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub fn recover(&self, now: Now, effects: &mut Vec<Effect>) -> Result<(), RecoverError> {
        let consensus = &mut *self.consensus.lock();
        let scene = &mut consensus.scene(self, Call { now, effects });
        consensus.recover(scene)
    }

    /// The group that decides; none if this node is in no group.
    pub fn group_status(&self) -> Option<GroupStatus> {
        self.inbox.group()?;
        let (consensus, view) = (self.consensus.lock(), self.view());
        let seat = consensus.seat.as_ref()?;
        let (raft, committed) = (&seat.raft, seat.committed.max(seat.raft.commit()));
        let voters = raft.log().voters();
        let mut ids = view.members.clone();
        ids.extend(voters.nodes.keys().chain([&self.me]));
        let member = |id: NodeId| {
            let applied = raft
                .followers()
                .and_then(|all| all.get(&id))
                .map(|of| of.applied);
            let applied = applied.or((id == self.me).then(|| raft.applied()));
            GroupMember {
                id,
                is_voter: voters.nodes.contains_key(&id) && (id != self.me || raft.is_voter()),
                behind: applied.map(|applied| committed.saturating_sub(applied)),
            }
        };
        Some(GroupStatus {
            epoch: seat.id.epoch,
            primary: raft.leader(),
            term: raft.hard().term,
            committed,
            applied: raft.applied(),
            log_bytes: raft.log().bytes_between(0, u64::MAX),
            needs_majority: seat.needs_majority(&view),
            members: ids.into_iter().map(member).collect(),
            waiting: consensus.asks.len(),
            primary_changes: consensus.primary_changes,
        })
    }
}
