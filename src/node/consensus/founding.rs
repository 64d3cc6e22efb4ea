//! How a group begins and ends, and what nodes tell each other to find it.
//!
//! The first group is founded when all members say that they are in none. A later one is founded when
//! its founder's group can have no primary, and the rules or an operator allow it. A node that hears
//! of a greater group goes there, after its own has committed its end, if it still can.

use std::cmp::Reverse;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_store::Partition;
use rand::Rng;

use super::scene::{BEAT, Scene};
use super::state::{Consensus, GroupSeat};
use super::status::{FoundingReason, GroupNote, LossReason, RecoverError};
use crate::effect::Effect;
use crate::replication::{Fitness, GroupId, GroupMessage, Resolution, SelfReport};

/// A founder goes by what members have said within this time. They are asked several times in it.
const FRESH: Duration = Duration::from_millis(600);

/// How long a side looks for the others before it decides by itself, and how long after this process
/// has started or stood still: its links must come up first. Both end before requests do.
const SIDE_WAIT: Duration = Duration::from_secs(2);
const WAKING_WAIT: Duration = Duration::from_secs(4);

/// How long a node waits for the end of its group, when it knows of a greater one.
const END_WAIT: Duration = Duration::from_secs(2);

/// How long it then waits for the last primary to return the requests that it has not appended.
const RETURN_WAIT: Duration = Duration::from_millis(300);

/// How often a node looks whether its copies are whole.
const FITNESS_KEPT: Duration = Duration::from_millis(100);

impl Consensus {
    pub(super) fn standing(&self, is_question: bool) -> SelfReport {
        let raft = self.seat.as_ref().map(|seat| &seat.raft);
        SelfReport {
            latest: self.latest,
            seat: (self.seat.as_ref()).map(|seat| (seat.id, seat.raft.hard().incarnation)),
            primary: raft.and_then(Raft::leader),
            last: raft.map(|raft| raft.log().last()).unwrap_or_default(),
            fitness: self.fitness.0,
            is_stopping: self.is_stopping,
            reach: self.reachable.len() as u32,
            is_question,
        }
    }

    pub(super) fn review_fitness(&mut self, scene: &Scene<'_>) {
        if (self.fitness.1).is_some_and(|at| !scene.has_passed(FITNESS_KEPT, at)) {
            return;
        }
        let (data, view) = (scene.data, &scene.view);
        let stores = !self.has_failed_engine && data.gate.why_refused(true).is_none();
        let is_going = self.is_stopping || view.leaving.contains(&view.me);
        let fitness = if !scene.owners().is_owner || !stores && !data.gate.is_paused() {
            Fitness::Unable
        } else if is_going
            || data.gate.is_closed() && !data.gate.is_paused()
            || view.wants_group() && data.any(Partition::is_rebuilding)
        {
            Fitness::Reluctant
        } else {
            Fitness::Fit
        };
        self.fitness = (fitness, Some(scene.awake));
    }

    /// Tells the members of a change, and asks them while a primary or a group is lacking.
    pub(super) fn tell_standing(&mut self, scene: &mut Scene<'_>) {
        let mut standing = self.standing(false);
        let gist = |of: SelfReport| (of.latest, of.seat, of.fitness, of.is_stopping);
        let is_news = self.told.replace(standing).map(gist) != Some(gist(standing));
        let seeks = match &self.seat {
            Some(seat) => seat.raft.leader().is_none(),
            None => self.may_be_first(scene),
        };
        let leads = standing.primary == Some(scene.me());
        let is_due = scene.every(BEAT, &mut self.questioned);
        for id in &self.reachable {
            standing.is_question = is_due && (seeks || leads && !self.standings.contains_key(id));
            if standing.is_question || is_news && self.latest.is_some() {
                scene.tell(*id, GroupMessage::Standing(standing));
            }
        }
    }

    pub(super) fn hear_standing(
        &mut self,
        scene: &mut Scene<'_>,
        from: NodeId,
        theirs: SelfReport,
    ) {
        self.standings.insert(from, (theirs, scene.awake));
        let is_news = theirs.latest > self.latest;
        self.latest = self.latest.max(theirs.latest);
        let mut told = vec![from];
        told.retain(|_| theirs.is_question || theirs.latest < self.latest);
        if let Some(seat) = &mut self.seat {
            let is_ours = theirs.seat.is_some_and(|(id, _)| id == seat.id);
            let seeks = is_ours && theirs.primary.is_none();
            match seat.raft.leader() {
                Some(primary) if primary == from && !(is_ours && theirs.primary == Some(from)) => {
                    let (node, reason) = (from, LossReason::SteppedDown);
                    // The entry that ends the group may be here, and is applied first.
                    if is_ours || theirs.latest < self.latest || seat.superseded.is_some() {
                        scene.note(GroupNote::PrimaryLost { node, reason });
                        seat.raft.lose_leader();
                    }
                }
                Some(primary) if primary == scene.me() => {
                    seat.raft.beat(|id| id == from && seeks);
                    let offer = &mut seat.duties.offer;
                    if is_ours && theirs.reach as usize > self.reachable.len() {
                        let is_same = |(by, _, last): &(NodeId, Instant, Instant)| {
                            *by == from && !scene.has_passed(FRESH, *last)
                        };
                        let since = offer.filter(is_same).map_or(scene.awake, |offer| offer.1);
                        *offer = Some((from, since, scene.awake));
                    }
                }
                // The primary may not reach that member, and learns of it from this node.
                Some(primary) if primary != from && (seeks || is_news) => told.push(primary),
                _ => {}
            }
        }
        for to in told {
            scene.tell(to, GroupMessage::Standing(self.standing(false)));
        }
    }

    fn may_be_first(&self, scene: &Scene<'_>) -> bool {
        scene.view.wants_group() && scene.view.members.is_subset(&self.reachable)
    }

    /// Leaves, joins or founds a group, if that is due.
    pub(super) fn review_seat(&mut self, scene: &mut Scene<'_>) {
        if let Some(seat) = &mut self.seat {
            let is_vacant = seat.raft.leader().is_none();
            // Nobody is left who could go on in the group, or who could end it.
            let is_alone = scene.view.members.is_empty() && is_vacant;
            if seat.has_ended || is_alone {
                self.latest = self.latest.max(Some((seat.id, true)));
            }
            if self.latest != Some((seat.id, false)) {
                let since = *seat.superseded.get_or_insert(scene.awake);
                let is_settled = seat.lead.is_some()
                    || !self.asks.is_any_exposed()
                    || scene.has_passed(RETURN_WAIT, since);
                if (seat.has_ended || is_vacant) && is_settled || scene.has_passed(END_WAIT, since)
                {
                    self.take_seat(scene, None);
                }
            } else if let Some(reason) = self.reason_to_found(scene) {
                self.found(scene, reason);
            }
            return;
        }
        if self.latest.is_some_and(|(_, has_ended)| !has_ended) {
            return self.take_seat(scene, None);
        }
        let is_free = |id: &NodeId| {
            self.standing_of(*id, FRESH)
                .is_some_and(|of| of.seat.is_none())
        };
        if self.may_be_first(scene) && scene.view.members.iter().all(is_free) && self.is_best(scene)
        {
            self.found(scene, FoundingReason::First);
        }
    }

    /// Whether this node is the one to found a group for those that it reaches.
    fn is_best(&self, scene: &Scene<'_>) -> bool {
        let order = scene.view.preference(PartitionId(0));
        let rank = |id: NodeId, of: &SelfReport| {
            let place = order.iter().take_while(|other| **other != id).count();
            (
                of.fitness > Fitness::Unable,
                of.last,
                of.fitness,
                Reverse(place),
            )
        };
        let own = rank(scene.me(), &self.standing(false));
        let mut others = self.standings.iter();
        own.0 && others.all(|(id, (of, _))| !self.reachable.contains(id) || rank(*id, of) < own)
    }

    /// Whether the voters that can be reached, and that have their logs, are a majority.
    fn reaches_majority(&self, seat: &GroupSeat, me: NodeId) -> bool {
        seat.raft.log().voters().agree(|id, incarnation| {
            let has_log = |(of, _): &(SelfReport, _)| of.seat == Some((seat.id, incarnation));
            match id == me {
                true => seat.raft.is_voter(),
                false => {
                    self.reachable.contains(&id) && self.standings.get(&id).is_none_or(has_log)
                }
            }
        })
    }

    fn reason_to_found(&self, scene: &Scene<'_>) -> Option<FoundingReason> {
        let seat = self.seat.as_ref()?;
        let vacancy = seat.canvass.vacancy(scene).filter(|time| *time >= FRESH)?;
        let seeks = |id: &NodeId| {
            (self.standing_of(*id, FRESH))
                .is_some_and(|of| of.primary.is_none() && of.latest == self.latest)
        };
        if self.reaches_majority(seat, scene.me())
            || !self.reachable.iter().all(seeks)
            || !self.is_best(scene)
        {
            return None;
        }
        let is_there = |id: &NodeId| *id == scene.me() || self.reachable.contains(id);
        let voters = &seat.raft.log().voters().nodes;
        if scene.view.members.iter().all(is_there) && voters.is_empty()
            || voters.keys().all(is_there) && !voters.is_empty()
        {
            return Some(FoundingReason::Forgotten);
        }
        let has_looked = vacancy >= SIDE_WAIT && scene.has_passed(WAKING_WAIT, self.woke);
        (has_looked && !seat.needs_majority(&scene.view)).then_some(FoundingReason::Side)
    }

    /// Founds a group because an operator has given up the voters that cannot be reached.
    pub(super) fn recover(&mut self, scene: &mut Scene<'_>) -> Result<(), RecoverError> {
        let seat = self.seat.as_ref().ok_or(RecoverError::NoGroup)?;
        let follows = |id: &NodeId| {
            self.standing_of(*id, FRESH)
                .is_some_and(|of| of.primary.is_some())
        };
        if seat.raft.has_majority()
            || self.reaches_majority(seat, scene.me())
            || self.reachable.iter().any(follows)
        {
            return Err(RecoverError::HasMajority);
        }
        if self.fitness.0 == Fitness::Unable {
            return Err(RecoverError::Unable);
        }
        self.found(scene, FoundingReason::Operator);
        Ok(())
    }

    fn found(&mut self, scene: &mut Scene<'_>, reason: FoundingReason) {
        let mut is_pinned = false;
        if let Some(seat) = &self.seat {
            let voters = seat.raft.log().voters();
            is_pinned = voters.is_pinned && reason == FoundingReason::Forgotten;
            // The end of the log may be committed. It is kept if no other end can be: with two
            // voters each log begins with the other, and with all voters there this one is the best.
            if reason == FoundingReason::Forgotten || voters.nodes.len() <= 2 {
                let rest = seat.raft.log().after(seat.raft.applied());
                let rest = rest.filter_map(|(_, entry)| Resolution::batch_in(&entry.content));
                for batch in rest.cloned().collect::<Vec<_>>() {
                    self.apply_batch(scene, &batch);
                }
            }
        }
        let [name, incarnation] = [(); 2].map(|()| scene.data.rng.lock().next_u64());
        let id = GroupId {
            epoch: self.latest.map_or(0, |(id, _)| id.epoch).saturating_add(1),
            name: NodeId((name >> 1).max(1)),
        };
        self.latest = Some((id, false));
        self.take_seat(
            scene,
            Some(Raft::founding(scene.me(), incarnation, is_pinned)),
        );
        let epoch = id.epoch;
        scene.note(GroupNote::Founded { epoch, reason });
    }

    /// Leaves the present group, and enters the latest unless it has ended. Open requests come along.
    fn take_seat(&mut self, scene: &mut Scene<'_>, founded: Option<Raft<Resolution>>) {
        let mut has_applied = false;
        if let Some(mut seat) = self.seat.take() {
            has_applied = seat.has_ended;
            seat.raft.lose_leader();
            seat.follow_raft(scene);
            scene.note(GroupNote::Left {
                epoch: seat.id.epoch,
            });
        }
        self.hear_own_rulings(scene);
        let wishes = self.asks.leave(scene, has_applied);
        self.journal.begin_another_log();
        self.withheld.clear();
        if let Some((id, false)) = self.latest {
            let mut raft = founded.unwrap_or_else(|| {
                scene.note(GroupNote::Joined { epoch: id.epoch });
                Raft::joining(scene.me(), scene.data.rng.lock().next_u64())
            });
            raft.set_peers(self.peers(scene));
            raft.campaign();
            self.seat = Some(GroupSeat::new(id, raft));
        }
        scene.data.enter_group(&mut scene.call, self.group());
        for wish in wishes {
            self.take_wish(scene, wish);
        }
        scene.call.push(Effect::Decide);
    }
}
