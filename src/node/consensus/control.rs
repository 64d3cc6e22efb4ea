//! What the rest of the node, and operators, ask of the groups.

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, GroupMember, GroupMessage, GroupStatus, Ordered, PeerMessage, RecoverError, View,
};

use super::electorate::voter_count;
use super::inbox::Inbox;
use super::leading::fit_voters;
use super::presence::Presence;
use super::scope::GroupScope;
use super::state::Consensus;
use crate::data::Data;
use crate::shard::Shard;

impl Consensus {
    /// Whether this node knows the primary, and votes if it is to.
    fn is_seated(&self, view: &View) -> bool {
        let Some(seat) = &self.seat else { return false };
        let owners = seat.scope.owners(view);
        let voters = &seat.raft.log().voters().nodes;
        let is_spare =
            voters.len() >= voter_count(view, seat.scope) && !voters.contains_key(&view.me);
        let is_outsider = !seat.scope.is_whole() && !owners.is_owner;
        let is_lasting = !seat.scope.is_whole() || view.has_one_set_of_owners;
        seat.raft.leader().is_some()
            && is_lasting
            && (seat.raft.is_voter() || is_spare || is_outsider)
    }

    /// Whether its requests are answered, and the others need it neither as the primary nor, if they
    /// can help it, to vote. None if nothing can be decided anyway.
    fn has_retired(&self, view: &View, presence: &Presence) -> Option<bool> {
        let seat = self.shared_seat()?;
        let runs = |id: NodeId| (self.standings.get(&id)).is_some_and(|(of, _)| !of.is_stopping);
        if seat.raft.leader().is_none() {
            // Amid a handover the next primary may need this node's vote.
            let is_there = |id, _| id == view.me || runs(id);
            let is_near =
                seat.raft.log().voters().agree(is_there) && !presence.reachable.is_empty();
            return is_near.then_some(false);
        }
        let is_needed = match seat.lead {
            Some(_) => fit_voters(&seat.raft, &self.standings).next().is_some(),
            None => {
                seat.raft.may_stand()
                    && seat.raft.leader().is_some_and(runs)
                    && !seat.needs_majority(view)
                    && !seat.raft.log().voters().agree(|id, _| runs(id))
            }
        };
        Some(!is_needed && self.asks.len() == 0)
    }

    fn status(&self, view: &View, inbox: &Inbox) -> Option<GroupStatus> {
        let seat = self.shared_seat()?;
        let (raft, committed) = (&seat.raft, seat.committed.max(seat.raft.commit()));
        let voters = raft.log().voters();
        let mut ids = match seat.scope {
            GroupScope::Whole => view.members.clone(),
            GroupScope::Part(id) => view.group(id).replicas.clone(),
        };
        ids.extend(voters.nodes.keys().chain([&view.me]));
        ids.retain(|_| !seat.is_outsider());
        let member = |id: NodeId| {
            let follower = raft.followers().and_then(|all| all.get(&id));
            let applied = follower.map(|of| of.applied);
            let applied = applied.or((id == view.me).then(|| raft.applied()));
            GroupMember {
                id,
                is_voter: voters.nodes.contains_key(&id) && (id != view.me || raft.is_voter()),
                behind: applied.map(|applied| committed.saturating_sub(applied)),
            }
        };
        Some(GroupStatus {
            epoch: seat.id.epoch,
            primary: raft.leader(),
            term: raft.hard().term,
            committed,
            applied: if seat.is_outsider() {
                committed
            } else {
                raft.applied()
            },
            log_bytes: self.log_bytes(),
            needs_majority: seat.needs_majority(view),
            members: ids.into_iter().map(member).collect(),
            waiting: self.asks.len(),
            is_catching_up: !seat.is_outsider() && inbox.tears(seat.scope).last().is_some(),
            primary_changes: self.primary_changes,
        })
    }
}

impl Data {
    /// Names the machine's present boot. After a kill within it the log is whole, so this node votes
    /// at once.
    pub fn in_boot(self, boot: u64) -> Self {
        self.consensus.lock().presence.boot = Some(boot);
        self
    }

    /// Whether the requests for one primary that one caller submits are decided in their order.
    pub fn keeps_order(&self) -> bool {
        self.inbox.has_group()
    }

    /// Whether that holds for a request to one partition and a request to another.
    pub fn keeps_order_between(&self, one: PartitionId, other: PartitionId) -> bool {
        let is_one_group = || !self.inbox.is_divided() && self.view.load().has_one_set_of_owners;
        self.keeps_order() && (one == other || is_one_group())
    }

    /// Whether groups decide, and this node knows no primary for one of them.
    pub fn lacks_primary(&self) -> bool {
        self.keyspace.all().any(|id| self.lacks_primary_of(id))
    }

    /// The same for the group of one partition.
    pub fn lacks_primary_of(&self, id: PartitionId) -> bool {
        self.inbox.lacks_primary(id)
    }

    /// Whether this node has found the groups and their primaries, if there should be any, and votes
    /// where it is to.
    pub fn is_seated(&self) -> bool {
        let (groups, view) = (self.consensus.lock(), self.view());
        if groups.is_divided() {
            let is_lasting = !view.is_unsharded && groups.whole.divided().is_some();
            return is_lasting && groups.all().skip(1).all(|(_, of)| of.is_seated(&view));
        }
        match groups.whole.shared_seat() {
            Some(_) => groups.whole.is_seated(&view),
            None => !view.wants_group() || !view.members.is_subset(&view.reachable),
        }
    }

    /// The process is about to end: other nodes should be the primaries.
    pub fn retire(&self, effects: &mut Vec<Effect>) {
        let mut groups = self.consensus.lock();
        (groups.presence.is_stopping, groups.view) = (true, None);
        effects.push(Effect::Decide);
    }

    /// Whether the process can end without a pause for any client: no group needs it, all its requests
    /// are answered, and its pops reported.
    pub fn has_retired(&self) -> bool {
        let (groups, view) = (self.consensus.lock(), self.view());
        let all = groups.all();
        let retired = all.filter_map(|(_, group)| group.has_retired(&view, &groups.presence));
        let retired = retired.reduce(|one, other| one && other);
        // Only in a sharded cluster do other nodes forward plain writes.
        let is_idle = |shard: &Ordered<Shard>| shard.lock().writes.payloads().len() == 0;
        let is_drained = || !groups.is_divided() || self.shards.all().iter().all(is_idle);
        retired.is_none_or(|all| {
            all && self.inbox.is_empty() && !self.has_open_tickets() && is_drained()
        })
    }

    /// Notes that the node stops in order. With the next fsync, its logs are whole whatever happens to
    /// the machine. It takes no part in any group after this.
    pub fn close_log(&self) {
        let groups = &mut *self.consensus.lock();
        groups.presence.is_closed = true;
        let all = groups.all().filter(|(_, group)| !group.has_failed_engine);
        let all = all.filter(|(_, group)| group.found_trust.is_none());
        let pledges = all.map(|(scope, group)| (scope, group.pledges(self, &groups.presence)));
        for (scope, pledges) in pledges.collect::<Vec<_>>() {
            if let Some(group) = groups.get(scope) {
                // If this fails, the next start doubts the log, as after a crash.
                let seat = group.seat.as_ref().filter(|seat| !seat.is_alone);
                let _ = (group.journal).write(pledges, seat.map(|seat| &seat.raft));
            }
        }
    }

    /// Whether this node is a voter that must not leave yet.
    pub(crate) fn is_needed_to_vote(&self) -> bool {
        self.keyspace.all().any(|id| self.inbox.votes_for(id))
    }

    /// Founds groups of the members that can be reached, because the other voters are gone for good.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub fn recover(&self, now: Now, effects: &mut Vec<Effect>) -> Result<(), RecoverError> {
        let call = &mut Call::new(now, effects);
        self.recover_groups(call)?;
        self.take_over_home(call);
        Ok(())
    }

    fn recover_groups(&self, call: &mut Call<'_>) -> Result<(), RecoverError> {
        let groups = &mut *self.consensus.lock();
        if groups.is_divided() {
            groups.recover_parts(self, call)?;
            for id in &groups.presence.reachable {
                call.send(*id, PeerMessage::Group(Box::new(GroupMessage::Recover)));
            }
            return Ok(());
        }
        let recovered = groups.with(self, call, GroupScope::Whole, Consensus::recover);
        groups.settle(self, call);
        recovered.unwrap_or(Err(RecoverError::NoGroup))
    }

    /// The group that decides for all partitions; none if this node is in no such group.
    pub fn group_status(&self) -> Option<GroupStatus> {
        let groups = self.inbox.has_group().then(|| self.consensus.lock())?;
        groups.whole.status(&self.view(), &self.inbox)
    }

    /// The groups of the partitions; none unless each has its own.
    pub fn partition_groups(&self) -> Vec<(PartitionId, GroupStatus)> {
        let Some(groups) = self.inbox.is_divided().then(|| self.consensus.lock()) else {
            return Vec::new();
        };
        let (view, parts) = (self.view(), self.keyspace.all().zip(groups.all().skip(1)));
        let status = |group: &Consensus| group.status(&view, &self.inbox);
        (parts.filter_map(|(id, (_, group))| Some((id, status(group)?)))).collect()
    }
}
