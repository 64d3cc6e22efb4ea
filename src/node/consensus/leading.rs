//! What the primary does in each step: it decides, sends heartbeats while something is pending, keeps
//! the voters up to date, and knows when to go.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_raft::Raft;

use super::deciding::ENTRY_TIME;
use super::lead::Leadership;
use super::scene::{BEAT, DECISION_WAIT, Scene};
use super::state::{Consensus, GroupSeat};
use super::status::{GroupNote, HandoverReason, LossReason};
use super::voters::{Prospect, next_voters};
use crate::replication::{Fitness, RequestError, Resolution, SelfReport, extra_time};

/// A primary that has reached no majority for so long steps down. A reset link is back by then.
const ALONE_MAX: Duration = Duration::from_secs(1);

/// How long a handover or the end of the group waits for the last decisions, and for the successor.
const DRAIN_MAX: Duration = Duration::from_secs(1);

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
    let bytes = raft
        .log()
        .bytes_between(raft.applied().saturating_sub(1), u64::MAX);
    extra_time((bytes as usize).saturating_mul(APPLYING_COST))
}

impl Leadership {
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

    /// Runs requests and appends their entry.
    pub(super) fn decide(&mut self, scene: &mut Scene<'_>) {
        let Self { raft, duties, .. } = self;
        let Some(lead) = &mut self.lead else { return };
        lead.is_established = raft.is_established();
        (lead.gathering).go_on(scene, (self.id, lead.term), raft.is_established());
        let is_ready = raft.is_established() && lead.gathering.is_enough() && raft.has_majority();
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
            .filter(|_| !gate.is_paused() && !is_leaving)
        {
            for case in std::mem::take(&mut lead.queue) {
                lead.refuse(&case, RequestError::WritesStopped(why.clone()));
            }
        }
        if is_ready && !is_stuck && !is_leaving && scene.view.wants_group() {
            lead.decide(scene, raft);
        }
        lead.expire(scene, is_stuck);
        let is_due = |began| lead.turn.is_none() || scene.has_passed(ENTRY_TIME, began);
        if lead.open.as_ref().is_some_and(|open| is_due(open.began)) {
            lead.propose(scene, raft);
        }
        let is_long = |began| scene.has_passed(BUSY_TURN, began);
        let is_busy = lead.turn.as_ref().is_some_and(|turn| is_long(turn.began))
            || raft.log().bytes_between(raft.applied(), u64::MAX) >= BUSY_BYTES;
        let is_news = std::mem::replace(&mut duties.is_busy, is_busy) != is_busy;
        if is_news || scene.every(BEAT, &mut duties.beaten) {
            duties.awaits_followers = raft.beat(|_| is_news);
        }
    }
}

impl Consensus {
    /// Steps down, ends the group, hands over or changes the voters, if any of that is due.
    pub(super) fn review_office(&mut self, scene: &mut Scene<'_>) {
        let Some(seat) = &mut self.seat else { return };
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
        if seat.superseded.is_some() || !scene.view.wants_group() || duties.ending.is_some() {
            let (since, is_appended) = duties.ending.get_or_insert((scene.awake, false));
            if !*is_appended && is_drained(*since) {
                *is_appended = raft.propose(Resolution::End).is_some();
            }
            return;
        }
        if let Some((to, since, is_asked)) = &mut duties.successor {
            if lead.turn.is_some() {
                *since = scene.awake;
            }
            *is_asked = *is_asked || is_drained(*since) && raft.hand_over(*to);
            if scene.has_passed(DRAIN_MAX, *since) {
                (duties.successor, duties.no_handover_until) = (None, scene.awake + 2 * DRAIN_MAX);
            }
            return;
        }
        let is_fit = self.fitness.0 == Fitness::Fit && raft.is_voter();
        let stands = |(_, since, last): &(NodeId, Instant, Instant)| {
            last.since(*since) >= OFFER_STANDS && !scene.has_passed(OFFER_STANDS / 2, *last)
        };
        let offered = duties.offer.filter(stands).map(|(from, ..)| from);
        let successor =
            fit_voters(raft, &self.standings).filter(|(id, _)| !is_fit || offered == Some(*id));
        let successor = successor
            .max_by_key(|(_, stored)| *stored)
            .map(|(id, _)| id);
        if let Some(to) = successor.filter(|_| duties.no_handover_until <= scene.awake) {
            let reason = if is_fit {
                HandoverReason::BetterLinked
            } else {
                HandoverReason::Unfit
            };
            scene.note(GroupNote::HandsOver { to, reason });
            duties.successor = Some((to, scene.awake, false));
        } else if raft.may_change_voters() {
            let nodes = prospects(scene, raft, &self.standings, &self.away);
            let next = next_voters((scene.me(), raft.log().voters()), &nodes, needs_majority);
            if let Some((voters, node, change)) = next
                && raft.change_voters(voters)
            {
                scene.note(GroupNote::Voter { node, change });
            }
        }
    }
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
    away: &BTreeMap<NodeId, Instant>,
) -> BTreeMap<NodeId, Prospect> {
    let (owners, me) = (scene.owners(), scene.me());
    let prospect = |id: NodeId| {
        let follower = raft.followers().and_then(|followers| followers.get(&id));
        let is_leaving = scene.view.leaving.contains(&id);
        Prospect {
            incarnation: follower.and_then(|follower| follower.incarnation),
            stays: !is_leaving && (owners.owners.contains(&id) || id == me && owners.is_owner),
            is_leaving,
            is_reachable: id == me || scene.view.knows_groups.contains(&id),
            is_long_gone: away
                .get(&id)
                .is_some_and(|at| scene.has_passed(LONG_GONE, *at)),
            is_stopping: standings.get(&id).is_some_and(|(of, _)| of.is_stopping),
            is_current: follower.is_some_and(|follower| {
                follower.stored >= raft.log().base().position.index
                    && raft.log().bytes_between(follower.stored, raft.commit())
                        <= CURRENT_WITHIN_BYTES
            }),
        }
    };
    let all = scene.view.members.iter().copied().chain([me]);
    all.map(|id| (id, prospect(id))).collect()
}
