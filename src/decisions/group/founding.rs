//! How a group begins and ends.
//!
//! The first group is founded when all members say that they are in none, or by the only owner. If
//! the split rule or an operator allows it, the members that reach each other found a group without
//! the absent ones, also in place of a group that can elect no primary. A node that hears of a
//! group with a greater id joins that group. Its old group first commits a last entry, if it still
//! can.

use std::cmp::Reverse;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_raft::{LogPosition, Raft};
use netdb_replication::GroupFate::{Divided, Ended, Running};
use netdb_replication::{Fitness, FoundingReason, GroupId, GroupNote, RecoverError, SelfReport};
use netdb_store::InjectedFault;

use super::standings::FRESH;
use super::{GroupSeat, RaftGroup, SplitState};
use crate::context::{DECISION_WAIT, StepContext};
use crate::electorate::voter_count;
use crate::log::{GroupRaft, batches_after};

/// How long one side of a split waits for the other members before it founds its own group.
/// `WAKING_WAIT` is the least time after a start or stall of this process, whose links must come up
/// first. Both waits end before requests time out.
const SIDE_WAIT: Duration = Duration::from_secs(2);
const WAKING_WAIT: Duration = Duration::from_secs(4);

/// How long a node waits for the end of its group, when it knows of a greater one.
const END_WAIT: Duration = Duration::from_secs(2);

/// How long a node that leaves a group waits for the last primary to return the requests that are
/// not in the log.
const RETURN_WAIT: Duration = Duration::from_millis(300);

impl RaftGroup {
    /// Leaves, joins or founds a group, if that is due.
    pub(crate) fn review_seat(&mut self, context: &mut StepContext<'_>) {
        if context.is_overtaken && !context.is_whole {
            self.latest = self.latest.map(|(id, _)| (id, Ended));
        }
        let Some(seat) = &mut self.seat else {
            return self.seek_seat(context);
        };
        if seat.is_alone {
            if !context.view.is_alone() {
                self.take_seat(context, None);
            }
            return;
        }
        let is_vacant = seat.raft.leader().is_none();
        // Nobody is left who could go on in the group, or who could end it.
        let is_alone = context.view.members.is_empty() && is_vacant;
        if is_alone || seat.has_ended && self.latest == Some((seat.id, Running)) {
            self.latest = self.latest.max(Some((seat.id, Ended)));
        }
        if self.latest != Some((seat.id, Running)) {
            let since = *seat.superseded.get_or_insert(context.awake);
            let is_settled = seat.lead.is_some()
                || !self.proposals.is_any_exposed()
                || context.has_passed(RETURN_WAIT, since);
            let is_over = seat.has_ended || is_vacant && seat.raft.next_to_apply().is_none();
            if is_over && is_settled || context.has_passed(END_WAIT, since) {
                self.take_seat(context, None);
            }
        } else if let Some(reason) = self.reason_to_found(context) {
            self.found(context, reason);
        }
    }

    fn seek_seat(&mut self, context: &mut StepContext<'_>) {
        match self.latest {
            Some((id, Divided(_))) if self.may_unite(context) => {
                (self.latest, self.unseated) = (Some((id, Ended)), context.awake);
                context.stir();
            }
            Some((_, Running)) if !self.is_held_up(context) => self.take_seat(context, None),
            _ if context.view.is_alone() && !self.is_held_up(context) && context.is_whole => {
                self.found_alone(context)
            }
            _ if self.lacks_group(context) => {
                let is_free = |id: &NodeId| {
                    (self.standing_of(context, *id, FRESH)).is_some_and(|of| of.is_free)
                };
                if !context.presence.reachable().iter().all(is_free) || !self.is_best(context) {
                    return;
                }
                let has_looked = has_looked(context, context.awake.since(self.unseated));
                // The only owner has all decisions so far, and need not wait for members that join.
                let is_only_owner = context.view.placement.current(SYSTEM) == [context.me];
                if context.presence.reaches_all() || is_only_owner {
                    self.found(context, FoundingReason::First);
                } else if has_looked && !context.scope.needs_majority(context.view, false) {
                    self.found(context, FoundingReason::Side);
                }
            }
            _ if self.is_held_up(context) && context.is_whole => self.unseated = context.awake,
            _ if self.is_held_up(context) => self.pass_requests_on(context),
            _ => {}
        }
    }

    /// Whether this node must not join the group yet. The whole group waits until the groups of the
    /// partitions have ended, and those do not begin again while they are being ended.
    pub(crate) fn is_held_up(&self, context: &StepContext<'_>) -> bool {
        if context.is_whole {
            context.is_divided
        } else {
            context.is_uniting && self.latest.is_none_or(|of| of.1 != Running)
        }
    }

    /// Whether there should be a group, and this node knows of none.
    pub(crate) fn lacks_group(&self, context: &StepContext<'_>) -> bool {
        let may_begin = self.latest.is_none_or(|(_, fate)| fate == Ended);
        may_begin && self.seat.is_none() && context.view.wants_group() && !self.is_held_up(context)
    }

    /// Whether the groups of the partitions are to end. A group for all can only be founded while all
    /// members are there, and one node's roster may be out of date.
    fn may_unite(&self, context: &StepContext<'_>) -> bool {
        let agrees = |id| {
            let standing = self.standings.get(id);
            standing.is_some_and(|(of, _)| of.is_unsharded && !of.is_stopping)
        };
        !context.view.wants_group()
            || context.view.has_one_set_of_owners
                && context.presence.reaches_all()
                && context.view.members.iter().all(agrees)
                && !context
                    .keyspace
                    .all()
                    .any(|id| context.inbox.lacks_primary(id))
    }

    /// Whether this node is the one to found a group for those that it reaches.
    fn is_best(&self, context: &StepContext<'_>) -> bool {
        // The preference list is not used: it begins with the last primary, on which members may
        // disagree.
        let order = context
            .view
            .placement
            .current(context.scope.model(context.view));
        let rank = |id: NodeId, of: &SelfReport| {
            let place = order.iter().take_while(|other| **other != id).count();
            (
                of.fitness > Fitness::Unable,
                of.last,
                of.fitness,
                Reverse(place),
                // Members that are no owners share the last place, and would wait for each other.
                Reverse(id),
            )
        };
        let own = rank(context.me, &self.standing(context, false));
        let mut others = self.standings.iter();
        own.0 && others.all(|(id, (of, _))| !context.reaches(*id) || rank(*id, of) < own)
    }

    /// Whether the voters that can be reached, and that have their logs, are a majority.
    pub(super) fn reaches_majority(&self, context: &StepContext<'_>, seat: &GroupSeat) -> bool {
        let can_vote = |id, incarnation| {
            let has_log = |(of, _): &(SelfReport, _)| of.seat == Some((seat.id, incarnation));
            if id == context.me {
                seat.raft.is_voter()
            } else {
                context.reaches(id) && self.standings.get(&id).is_none_or(has_log)
            }
        };
        let voters = seat.raft.voters();
        if seat.raft.may_stand() || seat.raft.leader().is_some() {
            return voters.agree(can_vote);
        }
        // This node cannot be elected, and may be the only one with the last change of the voters. A
        // candidate counts votes by its own log.
        let candidates = voters
            .nodes
            .iter()
            .filter(|(id, incarnation)| can_vote(**id, **incarnation));
        let last_of = |(id, _)| {
            self.standings
                .get(id)
                .map_or(seat.raft.log().last(), |(of, _)| of.last)
        };
        let known = match candidates.map(last_of).max() {
            Some(best) if best < seat.raft.log().last() => seat.raft.log().voters_at(best.index),
            _ => voters,
        };
        voters.agree(can_vote) && known.agree(can_vote)
    }

    fn reason_to_found(&self, context: &StepContext<'_>) -> Option<FoundingReason> {
        let seat = self.seat.as_ref()?;
        let vacancy = seat
            .election_timer
            .vacancy(context)
            .filter(|time| *time >= FRESH)?;
        let seeks = |id: &NodeId| {
            (self.standing_of(context, *id, FRESH))
                .is_some_and(|of| of.primary.is_none() && of.latest == self.latest)
        };
        if self.reaches_majority(context, seat)
            || !context.presence.reachable().iter().all(seeks)
            || !self.is_best(context)
        {
            return None;
        }
        let is_there = |id: &NodeId| *id == context.me || context.reaches(*id);
        let voters = &seat.raft.voters().nodes;
        // The lost entries may have added a voter to a group with too few, or have handed the partition
        // to new owners. Such an owner may have later entries, and so must be reachable too.
        let is_full = context.is_whole && voters.len() >= voter_count(context.view, context.scope);
        let has_owners = is_full || context.owners.owners.iter().all(is_there);
        if context.view.members.iter().all(is_there) && voters.is_empty()
            || voters.keys().all(is_there) && !voters.is_empty() && has_owners
        {
            return Some(FoundingReason::Forgotten);
        }
        if context.owners.within_reach() == 0 {
            return None;
        }
        if self.is_given_up(context) {
            return Some(FoundingReason::Operator);
        }
        // Even a majority of the members must not found a group unasked: it need not include any
        // voter (R46).
        let usurps = context.breaks(InjectedFault::TakeOverUnasked)
            && context.presence.reachable().len() >= context.presence.away().len();
        let may_go_on =
            has_looked(context, vacancy) && (!seat.needs_majority(context.view) || usurps);
        may_go_on.then_some(FoundingReason::Side)
    }

    pub(crate) fn is_given_up(&self, context: &StepContext<'_>) -> bool {
        self.given_up
            .is_some_and(|at| !context.has_passed(DECISION_WAIT, at))
    }

    /// An operator has given up the voters that cannot be reached. This node founds the whole group at
    /// once; that of a partition is founded by the member that has most of its log.
    pub(crate) fn recover(&mut self, context: &mut StepContext<'_>) -> Result<(), RecoverError> {
        let follows = |id: &NodeId| {
            (self.standing_of(context, *id, FRESH)).is_some_and(|of| of.primary.is_some())
        };
        match self.shared_seat() {
            Some(seat) if seat.lead.is_some() && seat.has_too_few_voters(context.view) => {
                self.found(context, FoundingReason::Operator);
            }
            Some(seat)
                if seat.raft.has_majority()
                    || seat.is_outsider() && seat.raft.leader().is_some()
                    || self.reaches_majority(context, seat)
                    || context.presence.reachable().iter().any(follows) =>
            {
                return Err(RecoverError::HasMajority);
            }
            None if !self.lacks_group(context) => {
                return Err(RecoverError::NoGroup);
            }
            Some(_) if !context.is_whole => self.given_up = Some(context.awake),
            _ if self.fitness.0 == Fitness::Unable => return Err(RecoverError::Unable),
            _ => self.found(context, FoundingReason::Operator),
        }
        context.stir();
        Ok(())
    }

    fn found(&mut self, context: &mut StepContext<'_>, reason: FoundingReason) {
        let mut is_pinned =
            reason == FoundingReason::First && context.scope.needs_majority(context.view, false);
        if let Some(seat) = &self.seat {
            let voters = seat.raft.voters();
            is_pinned = voters.is_pinned && reason == FoundingReason::Forgotten;
            // The unapplied entries of the old log may be committed. They are applied if no other
            // log can have committed different ones: of two voters' logs one is a prefix of the
            // other, and with all voters present this log is the best.
            if reason == FoundingReason::Forgotten || voters.nodes.len() <= 2 {
                // Where a majority must decide, clients get no reply for entries that only this
                // disk may have.
                let told = if seat.needs_majority(context.view) {
                    seat.raft.commit()
                } else {
                    u64::MAX
                };
                let rest = batches_after(&seat.raft, seat.raft.applied());
                let rest = rest.map(|(index, batch)| (index, batch.clone()));
                for (index, batch) in rest.collect::<Vec<_>>() {
                    if index <= told {
                        self.apply_batch(context, &batch)
                    } else {
                        self.merge_batch(context, &batch)
                    };
                }
            }
        }
        let [name, incarnation] = [(); 2].map(|()| context.random());
        let id = GroupId {
            epoch: self.latest.map_or(0, |(id, _)| id.epoch).saturating_add(1),
            name: NodeId((name >> 1).max(1)),
        };
        self.latest = Some((id, Running));
        context.miss_entries();
        self.take_seat(
            context,
            Some(Raft::founding(context.me, incarnation, is_pinned)),
        );
        if let Some(seat) = &mut self.seat {
            seat.raft.campaign();
            seat.is_first = reason == FoundingReason::First;
        }
        let epoch = id.epoch;
        context.note(GroupNote::Founded { epoch, reason });
    }

    /// Leaves the present group, and enters the latest unless it has ended. Open requests go to
    /// whichever group decides them next.
    fn take_seat(&mut self, context: &mut StepContext<'_>, founded: Option<GroupRaft>) {
        let mut has_applied = false;
        if let Some(mut seat) = self.seat.take() {
            has_applied = seat.has_ended;
            seat.raft.lose_leader();
            seat.follow_raft(context);
            context.note(GroupNote::Left {
                epoch: seat.id.epoch,
            });
            context.set_alone(false);
        }
        self.hear_own_results(context);
        self.proposals.leave(context, has_applied);
        self.journal.begin_another_log();
        self.withheld.clear();
        (self.unseated, self.given_up) = (context.awake, None);
        context.stir();
        context.inbox.forget_primary(context.scope);
        if let Some((id, Running)) = self.latest.filter(|_| !self.is_held_up(context)) {
            let raft = founded.unwrap_or_else(|| {
                context.note(GroupNote::Joined { epoch: id.epoch });
                Raft::joining(context.me, context.random())
            });
            self.seat = Some(GroupSeat::new(id, context.scope, raft));
            self.review_peers(context);
        }
    }

    /// Whether the group has committed its end. Until then its log may have decisions that a loss of
    /// power has taken from all copies.
    pub(crate) fn is_over(&self) -> bool {
        let has_ended = self.latest.is_some_and(|(_, fate)| fate == Ended);
        has_ended && self.seat.is_none() && !self.has_open_requests()
    }

    /// Forgets the earlier groups of a partition. The next group has the name of `parent`, so that
    /// it takes over the parent's sums of counters.
    pub(crate) fn adopt(&mut self, parent: GroupId, whole: &Self) {
        self.latest = Some((parent, Running));
        self.parent = Some(parent);
        (self.seat, self.told) = (None, None);
        self.standings.clear();
        (self.found_trust, self.has_failed_engine) = (None, whole.has_failed_engine);
    }

    /// Notes that `parent` was divided, as the stored logs of the partitions show.
    pub(crate) fn note_divided(&mut self, parent: GroupId) {
        self.latest = self
            .latest
            .max(Some((parent, Divided(LogPosition::default()))));
    }

    /// What the groups of the partitions get from this group, if this node has seen it divide.
    pub(crate) fn take_split_state(&mut self, parent: GroupId) -> Option<SplitState> {
        self.split_state.take().filter(|of| of.parent == parent)
    }

    /// Enters the group of the partition `id`, with the voters and the primary that the divided group has left.
    pub(crate) fn inherit(
        &mut self,
        context: &mut StepContext<'_>,
        id: PartitionId,
        split_state: Option<&SplitState>,
    ) {
        let me = context.me;
        // Only a voter is sure to have applied the decisions of all partitions.
        let inherited = split_state.filter(|of| of.voters.has(me, of.incarnation));
        let raft = inherited.map(|of| Raft::beginning(me, of.incarnation, of.voters.clone()));
        context.inbox.set_votes(context.scope, raft.is_some());
        self.take_seat(context, raft);
        let primary = split_state.and_then(|of| of.primaries.get(usize::from(id.0)));
        if let Some((seat, primary)) = self.seat.as_mut().zip(primary) {
            seat.raft.appoint(*primary);
            if *primary != me && !context.reaches(*primary) {
                seat.raft.lose_leader();
            }
        }
    }
}

/// Whether one side of a split, without a primary for `vacancy`, has waited long enough for the
/// other members.
fn has_looked(context: &StepContext<'_>, vacancy: Duration) -> bool {
    vacancy >= SIDE_WAIT && context.has_passed(WAKING_WAIT, context.presence.woke())
}
