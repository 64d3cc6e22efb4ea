//! What the primary does in each step: it decides, sends heartbeats while something is pending,
//! keeps the voters up to date, and steps down or hands over when it should.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    EntryPayload, Fitness, GroupNote, HandoverReason, LossReason, RequestError, SelfReport,
};
use netdb_store::InjectedFault;

use super::{GroupSeat, PrimaryDuties, RaftGroup};
use crate::context::StepContext;
use crate::draft::Draft;
use crate::electorate::{narrow, voter_count};
use crate::leader::{Leadership, Mandate, time_for_pending};
use crate::log::GroupRaft;
use crate::voters::{Prospect, next_voters};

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

/// For so long a former primary does not get its role back only because it is preferred. As a rule it has
/// just failed or lost a link, and may do so again.
const HOLD_DOWN: Duration = Duration::from_secs(2);

/// A voter that is away for so long is replaced, if another owner can vote. Most restarts are quicker.
const LONG_GONE: Duration = Duration::from_secs(10);

/// A node is admitted when it lacks at most so many bytes of the log: commits will not wait for it.
const CURRENT_WITHIN_BYTES: u64 = 1024 * 1024;

impl GroupSeat {
    /// Begins the next turn while an entry is open, without a step of the group. The entry's timer
    /// causes the next step.
    fn go_on_deciding(&mut self, context: &mut StepContext<'_>) {
        self.decide(context);
        let goes_on = |lead: &Leadership| lead.has_turn() && lead.has_open_entry();
        context.stir_if(
            !self.lead.as_ref().is_some_and(goes_on) || self.raft.unwritten().next().is_some(),
        );
    }

    /// Begins or ends this node's term as Raft says.
    pub(crate) fn follow_raft(&mut self, context: &mut StepContext<'_>) {
        let term = (self.raft.leader() == Some(context.me)).then(|| self.raft.term());
        if let Some(lead) = self.lead.take_if(|lead| Some(lead.term()) != term) {
            lead.resign(context);
        }
        if term.is_some() && self.lead.is_none() {
            self.lead = Some(Leadership::new(context, self.id, &self.raft));
            self.duties = Default::default();
        }
    }

    /// Runs requests, appends their entry, and sends heartbeats while something is pending.
    pub(crate) fn decide(&mut self, context: &mut StepContext<'_>) {
        let mandate = Mandate {
            peers: &self.peers,
            // A founder is its group's only voter, and must not go on as a minority of the owners.
            is_strict: self.is_first && self.raft.term() <= 1 && self.needs_majority(context.view),
            has_voters: !self.has_too_few_voters(context.view),
            is_leaving: self.duties.successor.is_some() || self.duties.ending.is_some(),
            goes_on: self.superseded.is_none() && !is_outdated(context),
        };
        let Some(lead) = &mut self.lead else { return };
        let is_busy = lead.go_on(context, &mut self.raft, &mandate);
        let is_news = std::mem::replace(&mut self.duties.is_busy, is_busy) != is_busy;
        if is_news || context.every(context.beat(), &mut self.duties.beaten) {
            self.duties.awaits_followers = self.raft.beat(|_| is_news);
        }
    }
}

impl RaftGroup {
    /// Logs which of `actors` are dead, if this node is the primary.
    pub(crate) fn retire_actors(
        &mut self,
        context: &StepContext<'_>,
        id: PartitionId,
        actors: BTreeSet<ActorId>,
    ) {
        let goes_on = self
            .seat
            .as_ref()
            .is_some_and(|seat| seat.duties.ending.is_none());
        if let Some((lead, raft)) = self.leadership().filter(|_| goes_on) {
            lead.retire_actors(context, raft, id, actors);
        }
    }

    /// The referee of a partition has found a conflict. Only a primary can settle that.
    pub(crate) fn hear_conflict(&mut self, context: &mut StepContext<'_>, id: PartitionId) {
        if let Some((lead, _)) = self.leadership() {
            lead.hear_conflict(id);
        } else if let Some(waiting) =
            (context.replica).with_referee(id, |_, referee, _| referee.resign())
        {
            context.replica.confirm_overlaps(context.call(), waiting);
        }
    }

    /// Ends a turn. Returns whether its writes are committed or on their way into the log.
    pub(crate) fn end_turn(
        &mut self,
        context: &mut StepContext<'_>,
        draft: Draft,
        answer: Result<Bytes, RequestError>,
    ) -> bool {
        let Some(seat) = &mut self.seat else {
            return false;
        };
        let Some(lead) = &mut seat.lead else {
            return false;
        };
        let was_open = lead.has_open_entry();
        let takes_effect =
            lead.end_turn(context, &mut seat.raft, &mut self.proposals, draft, answer);
        if context.is_alone() {
            self.go_on_alone(context);
        } else if takes_effect && was_open && lead.has_queued() {
            seat.go_on_deciding(context);
        } else {
            context.stir();
        }
        takes_effect
    }

    /// Steps down, ends the group, hands over or changes the voters, if any of that is due.
    pub(crate) fn review_office(&mut self, context: &mut StepContext<'_>) {
        let Some(seat) = self.seat.as_mut().filter(|seat| !seat.is_alone) else {
            return;
        };
        let needs_majority = seat.needs_majority(context.view);
        (seat.former_primaries).retain(|_, since| !context.has_passed(HOLD_DOWN, *since));
        let GroupSeat { raft, duties, .. } = seat;
        let Some(lead) = &mut seat.lead else { return };
        duties.alone_since =
            (!raft.has_majority()).then(|| duties.alone_since.unwrap_or(context.awake));
        let is_alone = |since| context.has_passed(alone_max(context, raft), since);
        if lead.is_lost() || duties.alone_since.is_some_and(is_alone) {
            context.give_up_primary(raft, context.me, LossReason::NoMajority);
            return seat.follow_raft(context);
        }
        // Nothing else may be appended now: the open entry's decisions rely on getting the next
        // index.
        if lead.has_open_entry() {
            return;
        }
        let is_drained = |since| {
            !lead.has_turn() && (!lead.has_unanswered() || context.has_passed(DRAIN_MAX / 2, since))
        };
        let is_forming = seat.is_first
            && context.is_whole
            && context.view.wants_group()
            && raft.voters().nodes.len() < voter_count(context.view, context.scope)
            && !context.has_passed(FORMING_MAX, self.unseated);
        if seat.superseded.is_some() || is_outdated(context) && !is_forming {
            let (since, is_appended) = duties.ending.get_or_insert((context.awake, false));
            if !*is_appended && is_drained(*since) {
                let last = last_entry(context, raft, &self.standings, seat.superseded.is_some());
                *is_appended = raft.propose(last).is_some();
            }
            return;
        }
        duties.ending.take_if(|(_, is_appended)| !*is_appended);
        if duties.ending.is_some() {
            return;
        }
        if go_on_handing_over(context, raft, duties, lead.has_turn(), is_drained) {
            return;
        }
        let successor = successor(context, seat, &self.standings, self.fitness.0);
        if let Some((to, reason)) = seat.try_out(context, successor) {
            context.note(GroupNote::HandsOver { to, reason });
            (seat.duties.successor, seat.duties.trial) = (Some((to, context.awake, false)), None);
        } else if seat.raft.may_change_voters() {
            change_voters(context, &mut seat.raft, &self.standings, needs_majority);
        }
    }
}

impl GroupSeat {
    /// Returns the `successor` if that voter may take over now.
    fn try_out(
        &mut self,
        context: &mut StepContext<'_>,
        successor: Option<(NodeId, HandoverReason)>,
    ) -> Option<(NodeId, HandoverReason)> {
        let (raft, trial, lead) = (&mut self.raft, &mut self.duties.trial, self.lead.as_mut()?);
        trial.take_if(|(id, _)| successor != Some((*id, HandoverReason::Preferred)));
        let Some((to, HandoverReason::Preferred)) = successor else {
            return successor;
        };
        // Decisions would wait while this node fetched the plain writes of the next primary, or the
        // reverse. So the next primary must first store an entry that names all plain writes here.
        lead.has_writes_of(to).then_some(())?;
        let (_, index) = *trial.get_or_insert_with(|| (to, lead.append_trial(context, raft)));
        successor.filter(|_| raft.follower(to).is_some_and(|of| of.stored() >= index))
    }
}

/// Takes the next step of a handover. Returns false if none is under way.
fn go_on_handing_over(
    context: &StepContext<'_>,
    raft: &mut GroupRaft,
    duties: &mut PrimaryDuties,
    has_turn: bool,
    is_drained: impl Fn(Instant) -> bool,
) -> bool {
    // Nothing is decided during a handover, so it ends with the link to the successor.
    duties.successor.take_if(|(to, ..)| !context.reaches(*to));
    let Some((to, since, is_asked)) = &mut duties.successor else {
        return false;
    };
    if has_turn {
        *since = context.awake;
    }
    *is_asked = *is_asked || is_drained(*since) && raft.hand_over(*to);
    if context.has_passed(DRAIN_MAX * context.slowness, *since) {
        (duties.successor, duties.no_handover_until) = (None, context.awake + 2 * DRAIN_MAX);
    }
    true
}

/// Makes the next change of the voters, if any is due.
fn change_voters(
    context: &mut StepContext<'_>,
    raft: &mut GroupRaft,
    standings: &Standings,
    needs_majority: bool,
) {
    let nodes = prospects(context, raft, standings);
    let next = next_voters(context.me, raft.voters(), &nodes, needs_majority);
    if let Some((voters, node, change)) = next
        && raft.change_voters(voters)
    {
        context.note(GroupNote::Voter { node, change });
    }
}

/// The entry that ends a group. The partitions go on in groups of their own, unless a later group
/// has replaced this one.
fn last_entry(
    context: &StepContext<'_>,
    raft: &GroupRaft,
    standings: &Standings,
    is_superseded: bool,
) -> EntryPayload {
    if !is_superseded && context.view.wants_group() && context.is_whole {
        EntryPayload::Divide(first_primaries(context, raft, standings))
    } else {
        EntryPayload::End
    }
}

/// Whether the group is to end, or to divide.
fn is_outdated(context: &StepContext<'_>) -> bool {
    !context.is_wanted()
        || if context.is_whole {
            !context.view.has_one_set_of_owners
        } else {
            context.is_uniting
        }
}

/// For each partition its first owner that could take over, or else this node.
fn first_primaries(
    context: &StepContext<'_>,
    raft: &GroupRaft,
    standings: &Standings,
) -> Vec<NodeId> {
    let fit: Vec<_> = fit_voters(raft, standings).map(|(id, _)| id).collect();
    let first = |id| {
        let mut owners = context.view.placement.current(id).iter().copied();
        let first = owners.find(|owner| *owner == context.me || fit.contains(owner));
        first.unwrap_or(context.me)
    };
    context.keyspace.all().map(first).collect()
}

/// The voter that should take over now, and why.
fn successor(
    context: &StepContext<'_>,
    seat: &GroupSeat,
    standings: &Standings,
    fitness: Fitness,
) -> Option<(NodeId, HandoverReason)> {
    let GroupSeat { raft, duties, .. } = seat;
    if context.awake < duties.no_handover_until {
        return None;
    }
    let stands = |(_, since, last): &(NodeId, Instant, Instant)| {
        // An offer counts at once if a link of the primary has just closed: the requests of the
        // member that is cut off have waited long already.
        let is_recent = |lost: &Instant| since.since(*lost) < OFFER_STANDS;
        let has_lost_link = context.presence.away().values().any(is_recent);
        (has_lost_link || last.since(*since) >= OFFER_STANDS)
            && !context.has_passed(OFFER_STANDS / 2, *last)
    };
    let offered = duties.offer.filter(stands).map(|(from, ..)| from);
    let reaches_as_many = |id: &NodeId| {
        let reach = standings.get(id).map_or(0, |(of, _)| of.reach as usize);
        reach >= context.presence.reachable().len()
    };
    let reason = |(id, stored): (NodeId, u64)| {
        if seat.is_dismissed(context) {
            // Clients are sent only to nodes of their own region.
            return (!context.view.is_far(id)).then_some((id, stored, HandoverReason::Asked));
        }
        let is_preferred = (!context.is_whole || context.is_way_home(id))
            && context.may_rebalance
            && !seat.former_primaries.contains_key(&id)
            && context.prefers(id, context.me)
            && reaches_as_many(&id)
            && raft.log().bytes_between(stored, raft.commit()) <= CURRENT_WITHIN_BYTES;
        // A member that does not reach the primary gets no decision at all, so links count more than
        // stalls. Otherwise a node that keeps stalling takes over only from a primary that cannot stay.
        let is_worse = if standings.get(&id)?.0.fitness == Fitness::Stalling {
            offered != Some(id) || context.breaks(InjectedFault::ShunStallingVoters)
        } else {
            fitness == Fitness::Stalling && !reaches_as_many(&id)
        };
        if is_worse && raft.is_voter() && fitness >= Fitness::Stalling {
            return None;
        }
        let reason = if fitness != Fitness::Fit || !raft.is_voter() {
            HandoverReason::Unfit
        } else if offered == Some(id) {
            HandoverReason::BetterLinked
        } else if is_preferred {
            HandoverReason::Preferred
        } else {
            return None;
        };
        Some((id, stored, reason))
    };
    // The voter on trial stays the choice. Ranking preferred voters by stored entries would begin a
    // new trial after each acknowledgement.
    let rank = |(id, stored, reason): &(NodeId, u64, HandoverReason)| match reason {
        HandoverReason::Preferred => (false, u64::from(duties.trial.is_some_and(|of| of.0 == *id))),
        _ => (true, *stored),
    };
    let is_better = |one: &(NodeId, u64, _), other: &(NodeId, u64, _)| {
        rank(one) > rank(other) || rank(one) == rank(other) && context.prefers(one.0, other.0)
    };
    // A report may come from a member that this node cannot send to.
    let reached = fit_voters(raft, standings).filter(|(id, _)| context.reaches(*id));
    // The entries of a member with a backlog would name writes that no other voter has yet (R99).
    let lead = seat.lead.as_ref()?;
    let is_ahead =
        |id| lead.has_backlog_at(context, id) && !context.breaks(InjectedFault::HandOverToBacklog);
    let all = reached.filter(|(id, _)| !is_ahead(*id)).filter_map(reason);
    let best = all.reduce(|best, one| if is_better(&one, &best) { one } else { best });
    best.map(|(id, _, reason)| (id, reason))
}

pub(super) type Standings = BTreeMap<NodeId, (SelfReport, Instant)>;

/// The other voters that could take over, each with the last entry that it has stored.
pub(crate) fn fit_voters<'a>(
    raft: &'a GroupRaft,
    standings: &'a Standings,
) -> impl Iterator<Item = (NodeId, u64)> + 'a {
    let followers = raft.followers().into_iter().flatten();
    followers.filter_map(|(id, follower)| {
        let is_fit = standings.get(id)?.0.fitness >= Fitness::Stalling;
        (is_fit && raft.voters().has(*id, follower.incarnation()?))
            .then_some((*id, follower.stored()))
    })
}

fn prospects(
    context: &StepContext<'_>,
    raft: &GroupRaft,
    standings: &Standings,
) -> BTreeMap<NodeId, Prospect> {
    let (away, me) = (context.presence.away(), context.me);
    let owners = context
        .view
        .placement
        .current(context.scope.model(context.view));
    let first = owners.first().filter(|_| !context.is_whole);
    let prospect = |id: NodeId| {
        let follower = raft.follower(id);
        let is_leaving = context.view.leaving.contains(&id);
        Prospect {
            incarnation: follower.and_then(|follower| follower.incarnation()),
            stays: context.scope.stays(context.view, id),
            is_preferred: first == Some(&id),
            is_leaving,
            is_reachable: id == me || context.view.reachable.contains(&id),
            is_long_gone: away
                .get(&id)
                .is_some_and(|at| context.has_passed(LONG_GONE, *at)),
            is_stopping: standings.get(&id).is_some_and(|(of, _)| of.is_stopping),
            is_current: follower.is_some_and(|follower| {
                follower.stored() >= raft.log().base().position.index
                    && raft.log().bytes_between(follower.stored(), raft.commit())
                        <= CURRENT_WITHIN_BYTES
            }),
            knows_voters: follower.is_some_and(|of| !raft.log().changes_voters_after(of.stored())),
        }
    };
    let peers = raft.followers().into_iter().flat_map(BTreeMap::keys);
    let all = peers.copied().chain([me]);
    let mut nodes = all.map(|id| (id, prospect(id))).collect();
    if let Some(regions) = context.view.placement.regions() {
        narrow(regions, me, raft.voters(), &mut nodes);
    }
    nodes
}

/// How long a primary may lack a majority. Followers confirm late if they work on a large entry, or
/// wait for a slow disk.
fn alone_max(context: &StepContext<'_>, raft: &GroupRaft) -> Duration {
    ALONE_MAX + time_for_pending(raft) + context.extra_wait()
}
