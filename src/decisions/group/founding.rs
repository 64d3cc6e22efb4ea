//! How a group begins and ends.
//!
//! The first group is founded when all members say that they are in none, or by the only owner. The
//! members that meet found one without the absent members, or in place of a group that can have no
//! primary, if the rules or an operator allow it. A node that hears of a greater group goes there, after its own has committed its end, if it still can.

use std::cmp::Reverse;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_raft::{LogPosition, Raft};
use netdb_replication::{
    Fitness, FoundingReason, GroupFate, GroupId, GroupNote, RecoverError, Resolution, SelfReport,
};
use netdb_store::InjectedFault;

use super::standings::FRESH;
use super::{Bequest, Consensus, GroupSeat};
use crate::scene::{DECISION_WAIT, Scene};

/// How long a side looks for the others before it decides by itself, and how long after this process
/// has started or stood still: its links must come up first. Both end before requests do.
const SIDE_WAIT: Duration = Duration::from_secs(2);
const WAKING_WAIT: Duration = Duration::from_secs(4);

/// How long a node waits for the end of its group, when it knows of a greater one.
const END_WAIT: Duration = Duration::from_secs(2);

/// How long it then waits for the last primary to return the requests that it has not appended.
const RETURN_WAIT: Duration = Duration::from_millis(300);

impl Consensus {
    /// Leaves, joins or founds a group, if that is due.
    pub(crate) fn review_seat(&mut self, scene: &mut Scene<'_>) {
        if scene.facts().is_overtaken && !scene.scope().is_whole() {
            self.latest = self.latest.map(|(id, _)| (id, GroupFate::Ended));
        }
        let Some(seat) = &mut self.seat else {
            return self.seek_seat(scene);
        };
        if seat.is_alone {
            if !scene.view().is_alone() {
                self.take_seat(scene, None);
            }
            return;
        }
        let is_vacant = seat.raft.leader().is_none();
        // Nobody is left who could go on in the group, or who could end it.
        let is_alone = scene.view().members.is_empty() && is_vacant;
        if is_alone || seat.has_ended && self.latest == Some((seat.id, GroupFate::Running)) {
            self.latest = self.latest.max(Some((seat.id, GroupFate::Ended)));
        }
        if self.latest != Some((seat.id, GroupFate::Running)) {
            let since = *seat.superseded.get_or_insert(scene.awake());
            let is_settled = seat.lead.is_some()
                || !self.asks.is_any_exposed()
                || scene.has_passed(RETURN_WAIT, since);
            let is_over = seat.has_ended || is_vacant && seat.raft.next_to_apply().is_none();
            if is_over && is_settled || scene.has_passed(END_WAIT, since) {
                self.take_seat(scene, None);
            }
        } else if let Some(reason) = self.reason_to_found(scene) {
            self.found(scene, reason);
        }
    }

    fn seek_seat(&mut self, scene: &mut Scene<'_>) {
        match self.latest {
            Some((id, GroupFate::Divided(_))) if self.may_unite(scene) => {
                (self.latest, self.unseated) = (Some((id, GroupFate::Ended)), scene.awake());
                scene.stir();
            }
            Some((_, GroupFate::Running)) if !self.is_held_up(scene) => self.take_seat(scene, None),
            _ if scene.view().is_alone() && !self.is_held_up(scene) && scene.scope().is_whole() => {
                self.found_alone(scene)
            }
            _ if self.lacks_group(scene) => {
                let is_free = |id: &NodeId| {
                    (self.standing_of(scene, *id, FRESH)).is_some_and(|of| of.is_free)
                };
                if !scene.presence().reachable().iter().all(is_free) || !self.is_best(scene) {
                    return;
                }
                let has_looked = has_looked(scene, scene.awake().since(self.unseated));
                // The only owner has all decisions so far, and need not wait for members that join.
                let is_only_owner = scene.view().placement.current(SYSTEM) == [scene.me()];
                if scene.presence().reaches_all() || is_only_owner {
                    self.found(scene, FoundingReason::First);
                } else if has_looked && !scene.scope().needs_majority(scene.view(), false) {
                    self.found(scene, FoundingReason::Side);
                }
            }
            _ if self.is_held_up(scene) && scene.scope().is_whole() => {
                self.unseated = scene.awake()
            }
            _ if self.is_held_up(scene) => self.pass_requests_on(scene),
            _ => {}
        }
    }

    /// Whether this node enters no group for now, because the groups of partitions are in the way.
    pub(crate) fn is_held_up(&self, scene: &Scene<'_>) -> bool {
        match scene.scope().is_whole() {
            true => scene.facts().is_divided,
            false => {
                scene.facts().is_uniting && self.latest.is_none_or(|of| of.1 != GroupFate::Running)
            }
        }
    }

    /// Whether there should be a group, and this node knows of none.
    pub(crate) fn lacks_group(&self, scene: &Scene<'_>) -> bool {
        let may_begin = self.latest.is_none_or(|(_, fate)| fate == GroupFate::Ended);
        may_begin && self.seat.is_none() && scene.view().wants_group() && !self.is_held_up(scene)
    }

    /// Whether the groups of the partitions are to end. A group for all can only be founded while all
    /// members are there, and one node's roster may be out of date.
    fn may_unite(&self, scene: &Scene<'_>) -> bool {
        let agrees = |id| {
            let standing = self.standings.get(id);
            standing.is_some_and(|(of, _)| of.is_unsharded && !of.is_stopping)
        };
        !scene.view().wants_group()
            || scene.view().has_one_set_of_owners
                && scene.presence().reaches_all()
                && scene.view().members.iter().all(agrees)
                && !scene
                    .keyspace()
                    .all()
                    .any(|id| scene.inbox().lacks_primary(id))
    }

    /// Whether this node is the one to found a group for those that it reaches.
    fn is_best(&self, scene: &Scene<'_>) -> bool {
        // Not the order that begins with the last primary, on which members may differ.
        let order = scene
            .view()
            .placement
            .current(scene.scope().model(scene.view()));
        let rank = |id: NodeId, of: &SelfReport| {
            let place = order.iter().take_while(|other| **other != id).count();
            (
                of.fitness > Fitness::Unable,
                of.last,
                of.fitness,
                Reverse(place),
            )
        };
        let own = rank(scene.me(), &self.standing(scene, false));
        let mut others = self.standings.iter();
        own.0
            && others.all(|(id, (of, _))| {
                !scene.presence().reachable().contains(id) || rank(*id, of) < own
            })
    }

    /// Whether the voters that can be reached, and that have their logs, are a majority.
    pub(super) fn reaches_majority(&self, scene: &Scene<'_>, seat: &GroupSeat) -> bool {
        seat.raft.log().voters().agree(|id, incarnation| {
            let has_log = |(of, _): &(SelfReport, _)| of.seat == Some((seat.id, incarnation));
            match id == scene.me() {
                true => seat.raft.is_voter(),
                false => {
                    scene.presence().reachable().contains(&id)
                        && self.standings.get(&id).is_none_or(has_log)
                }
            }
        })
    }

    fn reason_to_found(&self, scene: &Scene<'_>) -> Option<FoundingReason> {
        let seat = self.seat.as_ref()?;
        let vacancy = seat.canvass.vacancy(scene).filter(|time| *time >= FRESH)?;
        let seeks = |id: &NodeId| {
            (self.standing_of(scene, *id, FRESH))
                .is_some_and(|of| of.primary.is_none() && of.latest == self.latest)
        };
        if self.reaches_majority(scene, seat)
            || !scene.presence().reachable().iter().all(seeks)
            || !self.is_best(scene)
        {
            return None;
        }
        let is_there = |id: &NodeId| *id == scene.me() || scene.presence().reachable().contains(id);
        let voters = &seat.raft.log().voters().nodes;
        // Those that seem to have forgotten may have handed a partition to its new owners.
        let has_owners = scene.scope().is_whole() || scene.owners().owners.iter().all(is_there);
        if scene.view().members.iter().all(is_there) && voters.is_empty()
            || voters.keys().all(is_there) && !voters.is_empty() && has_owners
        {
            return Some(FoundingReason::Forgotten);
        }
        if scene.owners().within_reach() == 0 {
            return None;
        }
        if self.is_given_up(scene) {
            return Some(FoundingReason::Operator);
        }
        // Not even most of the members may go on: they need not include a voter (R46).
        let usurps = scene.breaks(InjectedFault::TakeOverUnasked)
            && scene.presence().reachable().len() >= scene.presence().away().len();
        let may_go_on =
            has_looked(scene, vacancy) && (!seat.needs_majority(scene.view()) || usurps);
        may_go_on.then_some(FoundingReason::Side)
    }

    pub(crate) fn is_given_up(&self, scene: &Scene<'_>) -> bool {
        (self.given_up).is_some_and(|at| !scene.has_passed(DECISION_WAIT, at))
    }

    /// An operator has given up the voters that cannot be reached. This node founds the whole group at
    /// once; that of a partition is founded by the member that has most of its log.
    pub(crate) fn recover(&mut self, scene: &mut Scene<'_>) -> Result<(), RecoverError> {
        let follows = |id: &NodeId| {
            (self.standing_of(scene, *id, FRESH)).is_some_and(|of| of.primary.is_some())
        };
        match self.shared_seat() {
            Some(seat) if seat.lead.is_some() && seat.has_too_few_voters(scene.view()) => {
                self.found(scene, FoundingReason::Operator);
            }
            Some(seat)
                if seat.raft.has_majority()
                    || seat.is_outsider() && seat.raft.leader().is_some()
                    || self.reaches_majority(scene, seat)
                    || scene.presence().reachable().iter().any(follows) =>
            {
                return Err(RecoverError::HasMajority);
            }
            None if !self.lacks_group(scene) => {
                return Err(RecoverError::NoGroup);
            }
            Some(_) if !scene.scope().is_whole() => self.given_up = Some(scene.awake()),
            _ if self.fitness.0 == Fitness::Unable => return Err(RecoverError::Unable),
            _ => self.found(scene, FoundingReason::Operator),
        }
        scene.stir();
        Ok(())
    }

    fn found(&mut self, scene: &mut Scene<'_>, reason: FoundingReason) {
        let mut is_pinned =
            reason == FoundingReason::First && scene.scope().needs_majority(scene.view(), false);
        if let Some(seat) = &self.seat {
            let voters = seat.raft.log().voters();
            is_pinned = voters.is_pinned && reason == FoundingReason::Forgotten;
            // The end of the log may be committed. It is kept if no other end can be: with two
            // voters each log begins with the other, and with all voters there this one is the best.
            if reason == FoundingReason::Forgotten || voters.nodes.len() <= 2 {
                // Where a majority must decide, no client hears of what only this disk may have.
                let told = match seat.needs_majority(scene.view()) {
                    true => seat.raft.commit(),
                    false => u64::MAX,
                };
                let rest = seat.raft.log().after(seat.raft.applied());
                let rest = rest.filter_map(|(index, entry)| {
                    Some((index, Resolution::batch_in(&entry.content)?.clone()))
                });
                for (index, batch) in rest.collect::<Vec<_>>() {
                    match index <= told {
                        true => self.apply_batch(scene, &batch),
                        false => self.merge_batch(scene, &batch),
                    };
                }
            }
        }
        let [name, incarnation] = [(); 2].map(|()| scene.random());
        let id = GroupId {
            epoch: self.latest.map_or(0, |(id, _)| id.epoch).saturating_add(1),
            name: NodeId((name >> 1).max(1)),
        };
        self.latest = Some((id, GroupFate::Running));
        scene.miss_entries();
        self.take_seat(
            scene,
            Some(Raft::founding(scene.me(), incarnation, is_pinned)),
        );
        if let Some(seat) = &mut self.seat {
            seat.raft.campaign();
            seat.is_first = reason == FoundingReason::First;
        }
        let epoch = id.epoch;
        scene.note(GroupNote::Founded { epoch, reason });
    }

    /// Leaves the present group, and enters the latest unless it has ended. Open requests go to
    /// whichever group decides them next.
    pub(crate) fn take_seat(&mut self, scene: &mut Scene<'_>, founded: Option<Raft<Resolution>>) {
        let mut has_applied = false;
        if let Some(mut seat) = self.seat.take() {
            has_applied = seat.has_ended;
            seat.raft.lose_leader();
            seat.follow_raft(scene);
            scene.note(GroupNote::Left {
                epoch: seat.id.epoch,
            });
            scene.set_alone(false);
        }
        self.hear_own_rulings(scene);
        let strays = self.asks.leave(scene, has_applied);
        scene.pass_on(strays);
        self.journal.begin_another_log();
        self.withheld.clear();
        (self.unseated, self.given_up) = (scene.awake(), None);
        scene.stir();
        scene.inbox().forget_primary(scene.scope());
        if let Some((id, GroupFate::Running)) = self.latest.filter(|_| !self.is_held_up(scene)) {
            let raft = founded.unwrap_or_else(|| {
                scene.note(GroupNote::Joined { epoch: id.epoch });
                Raft::joining(scene.me(), scene.random())
            });
            self.seat = Some(GroupSeat::new(id, scene.scope(), raft));
            self.review_peers(scene);
        }
    }

    /// Whether the group has committed its end. Until then its log may have decisions that a loss of
    /// power has taken from all copies.
    pub(crate) fn is_over(&self) -> bool {
        let has_ended = self
            .latest
            .is_some_and(|(_, fate)| fate == GroupFate::Ended);
        has_ended && self.seat.is_none() && self.asks.len() == 0
    }

    /// Forgets the groups that a partition has had. Its next one has the name of the `parent`, so that
    /// it takes over the sums of its counters.
    pub(crate) fn adopt(&mut self, parent: GroupId, whole: &Self) {
        self.latest = Some((parent, GroupFate::Running));
        self.journal.set_parent(Some(parent));
        (self.seat, self.told) = (None, None);
        self.standings.clear();
        (self.found_trust, self.has_failed_engine) = (None, whole.has_failed_engine);
    }

    /// The logs of partitions say that this group was divided.
    pub(crate) fn note_divided(&mut self, parent: GroupId) {
        self.latest = self
            .latest
            .max(Some((parent, GroupFate::Divided(LogPosition::default()))));
    }

    /// What the groups of the partitions get from this group, if this node has seen it divide.
    pub(crate) fn take_bequest(&mut self, parent: GroupId) -> Option<Bequest> {
        self.bequest.take().filter(|of| of.parent == parent)
    }

    /// Enters the group of the partition `id`, with the voters and the primary that the divided group has left.
    pub(crate) fn inherit(
        &mut self,
        scene: &mut Scene<'_>,
        id: PartitionId,
        bequest: Option<&Bequest>,
    ) {
        let me = scene.me();
        // Only a voter is sure to have applied the decisions of all partitions.
        let inherited = bequest.filter(|of| of.voters.has(me, of.incarnation));
        let raft = inherited.map(|of| Raft::beginning(me, of.incarnation, of.voters.clone()));
        scene.inbox().set_votes(scene.scope(), raft.is_some());
        self.take_seat(scene, raft);
        let primary = bequest.and_then(|of| of.primaries.get(usize::from(id.0)));
        if let Some((seat, primary)) = self.seat.as_mut().zip(primary) {
            seat.raft.appoint(*primary);
            if *primary != me && !scene.presence().reachable().contains(primary) {
                seat.raft.lose_leader();
            }
        }
    }
}

/// Whether a side that has had no primary for this time has looked for the others long enough.
fn has_looked(scene: &Scene<'_>, vacancy: Duration) -> bool {
    vacancy >= SIDE_WAIT && scene.has_passed(WAKING_WAIT, scene.presence().woke())
}
