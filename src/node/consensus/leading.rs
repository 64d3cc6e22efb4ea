//! What the primary does in each step: it decides, sends heartbeats while something is pending, keeps
//! the voters up to date, and knows when to go.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_replication::{
    Fitness, GroupNote, HandoverReason, LossReason, RequestError, Resolution, SelfReport,
    extra_time,
};
use netdb_store::InjectedFault;

use super::electorate::{narrow, voter_count};
use super::lead::{Leadership, OpenEntry};
use super::scene::{DECISION_WAIT, Scene};
use super::state::{Consensus, GroupSeat, PrimaryDuties};
use super::voters::{Prospect, next_voters};

/// A primary that has reached no majority for so long steps down. A reset link is back by then.
const ALONE_MAX: Duration = Duration::from_secs(1);

/// How long a handover or the end of the group waits for the last decisions, and for the successor.
const DRAIN_MAX: Duration = Duration::from_secs(1);

/// How long a group that is founded only to be divided admits voters first. The partitions inherit
/// them, so most need neither a snapshot nor a handover.
const FORMING_MAX: Duration = Duration::from_secs(2);

/// How long a voter must have reached more members than the primary before it takes over. Links do
/// not all come up at the same moment.
const OFFER_STANDS: Duration = Duration::from_secs(1);

/// A voter that is away for so long is replaced, if another owner can vote. Most restarts are quicker.
const LONG_GONE: Duration = Duration::from_secs(10);

/// A node is admitted when it lacks at most so many bytes of the log: commits will not wait for it.
const CURRENT_WITHIN_BYTES: u64 = 1024 * 1024;

/// With so many bytes pending, or a script that has run so long, the primary may be silent for long.
const BUSY_BYTES: u64 = 1024 * 1024;
const BUSY_TURN: Duration = Duration::from_millis(100);

/// An entry takes as long to apply as so many times its bytes take on the slowest link: most of its
/// bytes may be small writes.
const APPLYING_COST: usize = 8;

/// The time beyond the usual that the last applied entry and the later ones may take.
pub(super) fn time_for_pending(raft: &Raft<Resolution>) -> Duration {
    extra_time(cost_of_pending(raft))
}

/// The bytes that take that time on the slowest link.
pub(super) fn cost_of_pending(raft: &Raft<Resolution>) -> usize {
    let bytes = raft
        .log()
        .bytes_between(raft.applied().saturating_sub(1), u64::MAX);
    (bytes as usize).saturating_mul(APPLYING_COST)
}

impl Leadership {
    /// Whether a voter has stored an entry that names all plain writes here, which is appended at the
    /// first call. Decisions would wait while it fetched them as the primary.
    fn has_tried(
        &mut self,
        scene: &Scene<'_>,
        (raft, duties): (&mut Raft<Resolution>, &mut PrimaryDuties),
        id: NodeId,
    ) -> bool {
        let (_, index) = *duties.trial.get_or_insert_with(|| {
            self.open = Some(OpenEntry::new(scene, None));
            self.propose(scene, raft);
            (id, raft.log().last().index)
        });
        let follower = raft.followers().and_then(|all| all.get(&id));
        follower.is_some_and(|follower| follower.stored >= index)
    }

    /// Whether nothing has been applied for so long that requests should fail.
    pub(super) fn is_stuck(&self, scene: &Scene<'_>, raft: &Raft<Resolution>) -> bool {
        scene.has_passed(DECISION_WAIT + time_for_pending(raft), self.advanced)
    }
}

impl GroupSeat {
    /// Begins or ends this node's term as Raft says.
    pub(super) fn follow_raft(&mut self, scene: &mut Scene<'_>) {
        let term = (self.raft.leader() == Some(scene.me())).then(|| self.raft.hard().term);
        if let Some(lead) = self.lead.take_if(|lead| Some(lead.term) != term) {
            lead.resign(scene);
        }
        if let (Some(term), None) = (term, &self.lead) {
            self.lead = Some(Leadership::new(scene, self.id, term));
            self.duties = Default::default();
        }
    }

    /// Has the log say which of these actors are dead: all but that of this term.
    pub(super) fn retire_actors(
        &mut self,
        scene: &Scene<'_>,
        id: PartitionId,
        mut actors: BTreeSet<ActorId>,
    ) {
        let Some(lead) = &mut self.lead else { return };
        actors.retain(|actor| !lead.drafts.writes_as(id, *actor));
        if !actors.is_empty() && self.raft.is_established() && self.duties.ending.is_none() {
            lead.propose(scene, &mut self.raft);
            self.raft.propose(Resolution::Retired(id, actors));
        }
    }

    /// Runs requests and appends their entry.
    pub(super) fn decide(&mut self, scene: &mut Scene<'_>) {
        // A founder is its group's only voter, and must not go on as a minority of the owners.
        let is_strict =
            self.is_first && self.raft.hard().term <= 1 && self.needs_majority(&scene.view);
        let has_voters = !self.has_too_few_voters(&scene.view);
        let Self { raft, duties, .. } = self;
        let Some(lead) = &mut self.lead else { return };
        lead.is_established = raft.is_established();
        let known = (&self.peers, raft.is_established());
        (lead.gathering).go_on(scene, (self.id, lead.term), known, is_strict);
        let has_majority = raft.has_majority() || scene.breaks(InjectedFault::AnswerBeforeCommit);
        // Plain writes do not reach a former owner for long.
        let is_replica = scene.scope.is_whole() || scene.owners().is_replica;
        let has_data = is_replica && lead.gathering.is_enough();
        let is_ready = raft.is_established() && has_data && has_voters && has_majority;
        if is_ready && raft.applied() == raft.log().last().index {
            lead.advanced = scene.awake;
        }
        if is_ready {
            lead.was_ready = scene.awake;
        }
        let is_stuck = lead.is_stuck(scene, raft);
        let is_leaving = duties.successor.is_some() || duties.ending.is_some();
        let gate = &scene.data.gate;
        if let Some(why) = gate
            .why_refused(true)
            .filter(|_| !gate.is_paused() && !is_leaving && !scene.is_alone)
        {
            for case in std::mem::take(&mut lead.queue) {
                lead.refuse(&case, RequestError::WritesStopped(why.clone()));
            }
        }
        let goes_on = self.superseded.is_none() && !is_outdated(scene);
        if is_ready && !is_stuck && !is_leaving && goes_on {
            lead.decide(scene, raft);
        }
        lead.expire(scene, is_stuck);
        if lead.is_entry_due(scene) {
            lead.propose(scene, raft);
        }
        let is_long = |began| scene.has_passed(BUSY_TURN, began);
        let is_busy = lead.turn.as_ref().is_some_and(|turn| is_long(turn.began))
            || raft.log().bytes_between(raft.applied(), u64::MAX) >= BUSY_BYTES;
        let is_news = std::mem::replace(&mut duties.is_busy, is_busy) != is_busy;
        if is_news || scene.every(scene.beat(), &mut duties.beaten) {
            duties.awaits_followers = raft.beat(|_| is_news);
        }
    }
}

impl Consensus {
    /// Steps down, ends the group, hands over or changes the voters, if any of that is due.
    pub(super) fn review_office(&mut self, scene: &mut Scene<'_>) {
        let Some(seat) = self.seat.as_mut().filter(|seat| !seat.is_alone) else {
            return;
        };
        let needs_majority = seat.needs_majority(&scene.view);
        let GroupSeat { raft, duties, .. } = seat;
        let Some(lead) = &mut seat.lead else { return };
        duties.alone_since =
            (!raft.has_majority()).then(|| duties.alone_since.unwrap_or(scene.awake));
        // Followers that work on a large entry confirm it late.
        let is_alone = |since| scene.has_passed(ALONE_MAX + time_for_pending(raft), since);
        if lead.is_lost || duties.alone_since.is_some_and(is_alone) {
            let (node, reason) = (scene.me(), LossReason::NoMajority);
            scene.note(GroupNote::PrimaryLost { node, reason });
            raft.lose_leader();
            return seat.follow_raft(scene);
        }
        // Its decisions count on being the next entry.
        if lead.open.is_some() {
            return;
        }
        let is_drained = |since| {
            lead.turn.is_none()
                && (lead.releases.is_empty() || scene.has_passed(DRAIN_MAX / 2, since))
        };
        let is_forming = seat.is_first
            && scene.scope.is_whole()
            && scene.view.wants_group()
            && raft.log().voters().nodes.len() < voter_count(&scene.view, scene.scope)
            && !scene.has_passed(FORMING_MAX, self.unseated);
        if seat.superseded.is_some() || is_outdated(scene) && !is_forming {
            let (since, is_appended) = duties.ending.get_or_insert((scene.awake, false));
            if !*is_appended && is_drained(*since) {
                let goes_on = seat.superseded.is_none() && scene.view.wants_group();
                let last = match goes_on && scene.scope.is_whole() {
                    true => Resolution::Divide(first_primaries(scene, raft, &self.standings)),
                    false => Resolution::End,
                };
                *is_appended = raft.propose(last).is_some();
            }
            return;
        }
        duties.ending.take_if(|(_, is_appended)| !*is_appended);
        if duties.ending.is_some() {
            return;
        }
        if let Some((to, since, is_asked)) = &mut duties.successor {
            if lead.turn.is_some() {
                *since = scene.awake;
            }
            *is_asked = *is_asked || is_drained(*since) && raft.hand_over(*to);
            if scene.has_passed(DRAIN_MAX * scene.slowness, *since) {
                (duties.successor, duties.no_handover_until) = (None, scene.awake + 2 * DRAIN_MAX);
            }
            return;
        }
        let successor = successor(scene, (raft, duties), &self.standings, self.fitness.0);
        duties
            .trial
            .take_if(|(id, _)| successor != Some((*id, HandoverReason::Preferred)));
        let may_take_over = |(to, reason): &(NodeId, HandoverReason)| {
            *reason != HandoverReason::Preferred || lead.has_tried(scene, (raft, duties), *to)
        };
        if let Some((to, reason)) = successor.filter(may_take_over) {
            scene.note(GroupNote::HandsOver { to, reason });
            (duties.successor, duties.trial) = (Some((to, scene.awake, false)), None);
        } else if raft.may_change_voters() {
            let nodes = prospects(scene, raft, &self.standings);
            let next = next_voters((scene.me(), raft.log().voters()), &nodes, needs_majority);
            if let Some((voters, node, change)) = next
                && raft.change_voters(voters)
            {
                scene.note(GroupNote::Voter { node, change });
            }
        }
    }
}

/// Whether the group is to end, or to divide.
fn is_outdated(scene: &Scene<'_>) -> bool {
    !scene.is_wanted()
        || match scene.scope.is_whole() {
            true => !scene.view.has_one_set_of_owners,
            false => scene.is_uniting,
        }
}

/// For each partition its first owner that could take over, or else this node.
fn first_primaries(
    scene: &Scene<'_>,
    raft: &Raft<Resolution>,
    standings: &Standings,
) -> Vec<NodeId> {
    let fit: Vec<_> = fit_voters(raft, standings).map(|(id, _)| id).collect();
    let first = |id| {
        let mut owners = scene.view.placement.current(id).iter().copied();
        let first = owners.find(|owner| *owner == scene.me() || fit.contains(owner));
        first.unwrap_or(scene.me())
    };
    scene.data.keyspace.all().map(first).collect()
}

/// The voter that should take over now, and why.
fn successor(
    scene: &Scene<'_>,
    (raft, duties): (&Raft<Resolution>, &PrimaryDuties),
    standings: &Standings,
    fitness: Fitness,
) -> Option<(NodeId, HandoverReason)> {
    if scene.awake < duties.no_handover_until {
        return None;
    }
    let stands = |(_, since, last): &(NodeId, Instant, Instant)| {
        last.since(*since) >= OFFER_STANDS && !scene.has_passed(OFFER_STANDS / 2, *last)
    };
    let offered = duties.offer.filter(stands).map(|(from, ..)| from);
    let reaches_as_many = |id: &NodeId| {
        let reach = standings.get(id).map_or(0, |(of, _)| of.reach as usize);
        reach >= scene.presence.reachable.len()
    };
    let reason = |(id, stored): (NodeId, u64)| {
        let is_preferred = (!scene.scope.is_whole() || scene.is_way_home(id))
            && scene.may_rebalance
            && scene.prefers(id, scene.me())
            && reaches_as_many(&id)
            && raft.log().bytes_between(stored, raft.commit()) <= CURRENT_WITHIN_BYTES;
        let reason = match fitness == Fitness::Fit && raft.is_voter() {
            false => HandoverReason::Unfit,
            true if offered == Some(id) => HandoverReason::BetterLinked,
            true if is_preferred => HandoverReason::Preferred,
            true => return None,
        };
        Some((id, stored, reason))
    };
    // A choice that followed each acknowledgement would begin a new trial each time.
    let rank = |(id, stored, reason): &(NodeId, u64, HandoverReason)| match reason {
        HandoverReason::Preferred => (false, u64::from(duties.trial.is_some_and(|of| of.0 == *id))),
        _ => (true, *stored),
    };
    let is_better = |one: &(NodeId, u64, _), other: &(NodeId, u64, _)| {
        rank(one) > rank(other) || rank(one) == rank(other) && scene.prefers(one.0, other.0)
    };
    let all = fit_voters(raft, standings).filter_map(reason);
    let best = all.reduce(|best, one| if is_better(&one, &best) { one } else { best });
    best.map(|(id, _, reason)| (id, reason))
}

type Standings = BTreeMap<NodeId, (SelfReport, Instant)>;

/// The other voters that could take over, each with the last entry that it has stored.
pub(super) fn fit_voters<'a>(
    raft: &'a Raft<Resolution>,
    standings: &'a Standings,
) -> impl Iterator<Item = (NodeId, u64)> + 'a {
    let followers = raft.followers().into_iter().flatten();
    followers.filter_map(|(id, follower)| {
        let is_fit = standings.get(id)?.0.fitness == Fitness::Fit;
        (is_fit && raft.log().voters().has(*id, follower.incarnation?))
            .then_some((*id, follower.stored))
    })
}

fn prospects(
    scene: &Scene<'_>,
    raft: &Raft<Resolution>,
    standings: &Standings,
) -> BTreeMap<NodeId, Prospect> {
    let (away, me) = (&scene.presence.away, scene.me());
    let owners = scene.view.placement.current(scene.scope.model(&scene.view));
    let first = owners.first().filter(|_| !scene.scope.is_whole());
    let prospect = |id: NodeId| {
        let follower = raft.followers().and_then(|followers| followers.get(&id));
        let is_leaving = scene.view.leaving.contains(&id);
        Prospect {
            incarnation: follower.and_then(|follower| follower.incarnation),
            stays: scene.scope.stays(&scene.view, id),
            is_preferred: first == Some(&id),
            is_leaving,
            is_reachable: id == me || scene.view.reachable.contains(&id),
            is_long_gone: away
                .get(&id)
                .is_some_and(|at| scene.has_passed(LONG_GONE, *at)),
            is_stopping: standings.get(&id).is_some_and(|(of, _)| of.is_stopping),
            is_current: follower.is_some_and(|follower| {
                follower.stored >= raft.log().base().position.index
                    && raft.log().bytes_between(follower.stored, raft.commit())
                        <= CURRENT_WITHIN_BYTES
            }),
            knows_voters: follower.is_some_and(|of| !raft.log().changes_voters_after(of.stored)),
        }
    };
    let peers = raft.followers().into_iter().flat_map(BTreeMap::keys);
    let all = peers.copied().chain([me]);
    let mut nodes = all.map(|id| (id, prospect(id))).collect();
    if let Some(regions) = scene.view.placement.regions() {
        narrow(regions, (me, raft.log().voters()), &mut nodes);
    }
    nodes
}
