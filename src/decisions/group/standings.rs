//! What nodes tell each other of themselves, to find the group and its primary.
//!
//! All members exchange reports about the whole group. Reports about the group of a partition go
//! only between the nodes that get its log. The primary of a partition tells the outsiders when its
//! term begins and ends, and how far the log is committed.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_raft::Raft;
use netdb_replication::{Fitness, GroupFate, LossReason, SelfReport};
use netdb_store::InjectedFault;

use super::{GroupSeat, RaftGroup};
use crate::context::{DECISION_WAIT, StepContext};
use crate::scope::GroupScope::{Part, Whole};

/// A founder trusts only reports that are at most this old. Members are asked several times within
/// this time.
pub(crate) const FRESH: Duration = Duration::from_millis(600);

/// The pause between two questions about a partition for which nobody waits, and between two reports
/// of its progress to the outsiders. Many partitions may be in that state at once.
const SLOW_BEAT: Duration = Duration::from_secs(1);

/// Outsiders are told of progress before the pause is over once so many bytes are committed,
/// because those displace older entries from the log.
const PROGRESS_BYTES_MAX: u64 = 1024 * 1024;

/// For how long a node caches its fitness to be primary.
const FITNESS_KEPT: Duration = Duration::from_millis(100);

impl RaftGroup {
    pub(crate) fn standing(&self, context: &StepContext<'_>, is_question: bool) -> SelfReport {
        let seat = self.shared_seat();
        let raft = seat.map(|seat| &seat.raft);
        SelfReport {
            latest: self.latest,
            seat: seat.map(|seat| (seat.id, seat.raft.hard().incarnation)),
            primary: raft.and_then(Raft::leader),
            term: raft.map_or(0, |raft| raft.term()),
            last: raft.map(|raft| raft.log().last()).unwrap_or_default(),
            committed: raft.map_or(0, Raft::commit),
            is_busy: seat.is_some_and(|seat| seat.lead.is_some() && seat.duties.is_busy),
            is_free: self.seat.is_none() && context.view.wants_group() && !self.is_held_up(context),
            is_unsharded: context.view.has_one_set_of_owners,
            fitness: self.fitness.0,
            is_stopping: context.presence.is_stopping(),
            reach: context.presence.reachable().len() as u32,
            is_question,
        }
    }

    pub(crate) fn review_fitness(&mut self, context: &StepContext<'_>) {
        if self
            .fitness
            .1
            .is_some_and(|at| !context.has_passed(FITNESS_KEPT, at))
        {
            return;
        }
        let view = context.view;
        let stores = !self.has_failed_engine && context.can_store();
        let (has_part, lacks_data) = match context.scope {
            Whole => (
                context.owners.is_owner,
                view.wants_group()
                    && view.has_one_set_of_owners
                    && context.replica.any_copy(|copy| copy.rows().is_rebuilding()),
            ),
            Part(id) => (
                context.owners.is_owner || self.seat.as_ref().is_some_and(GroupSeat::is_needed),
                context.is_insider
                    && context
                        .replica
                        .copy_is(id, |copy| copy.rows().is_rebuilding()),
            ),
        };
        let is_going = context.presence.is_stopping() || !context.scope.stays(view, view.me);
        let fitness = if !has_part || !stores && !context.gate.is_paused() {
            Fitness::Unable
        } else if is_going
            || lacks_data
            || context.gate.refuses_additions() && !context.gate.is_paused()
        {
            Fitness::Reluctant
        } else if context.replica.is_suspected(context.now.mono)
            || would_delay_decisions(self.seat.as_ref(), context)
            || self
                .seat
                .as_ref()
                .is_some_and(|seat| seat.stands_back(context))
        {
            Fitness::Stalling
        } else {
            Fitness::Fit
        };
        self.fitness = (fitness, Some(context.awake));
    }

    /// Sends this node's report to the members that have become reachable.
    pub(crate) fn greet(&self, context: &mut StepContext<'_>, came: &BTreeSet<NodeId>) {
        let standing = self.standing(context, true);
        for id in came {
            if standing.primary == Some(context.me) || is_near(self.seat.as_ref(), context, *id) {
                context.tell(*id, standing);
            }
        }
    }

    /// Whether the report `now` must be sent to the group's peers, and whether to all members.
    fn is_news(&self, context: &StepContext<'_>, now: &SelfReport) -> (bool, bool) {
        let Some((told, at)) = &self.told else {
            return (true, now.primary == Some(context.me));
        };
        // A primary hands over by the number of each voter's links, so that number must not be stale.
        let votes = self.seat.as_ref().is_some_and(|seat| seat.raft.is_voter());
        let gist = |of: &SelfReport| {
            let place = match context.scope {
                Whole if votes => (of.is_free, of.is_unsharded, of.reach),
                Whole => (of.is_free, of.is_unsharded, 0),
                Part(_) if of.last.index > 0 => (true, false, of.reach),
                Part(_) => (false, false, 0),
            };
            (of.latest, of.seat, of.fitness, of.is_stopping, place)
        };
        let office = |of: &SelfReport| {
            (of.primary == Some(context.me)).then_some((of.latest, of.term, of.is_busy))
        };
        let has_advanced = self.seat.as_ref().is_some_and(|seat| {
            let bytes = seat.raft.log().bytes_between(told.committed, now.committed);
            let is_due = bytes >= PROGRESS_BYTES_MAX || context.has_passed(SLOW_BEAT, *at);
            seat.lead.is_some() && told.committed < now.committed && is_due
        });
        let is_for_all = !context.is_whole
            && (office(told) != office(now)
                || has_advanced
                || office(now).is_some() && gist(told) != gist(now));
        // The successor may have missed the last report of this node's links, and would then hand the role back.
        let has_left_office = office(told).is_some() && office(now).is_none();
        (gist(told) != gist(now) || has_left_office, is_for_all)
    }

    /// Tells the members of a change, and asks them while a primary or a group is lacking.
    pub(crate) fn tell_standing(&mut self, context: &mut StepContext<'_>) {
        let mut standing = self.standing(context, false);
        let (is_news, is_for_all) = self.is_news(context, &standing);
        if is_news || is_for_all {
            self.told = Some((standing, context.awake));
        }
        let vacancy = self
            .seat
            .as_ref()
            .map(|seat| seat.election_timer.vacancy(context));
        let seeks = match &self.seat {
            Some(seat) => seat.raft.leader().is_none(),
            None if self.divided().is_some() => {
                context.view.has_one_set_of_owners && context.presence.reaches_all()
            }
            None => self.lacks_group(context),
        };
        let vacancy = vacancy.flatten().unwrap_or_default();
        let is_concerned = self.has_open_requests() || standing.fitness > Fitness::Unable;
        let is_urgent = self.has_open_requests()
            || self.is_given_up(context)
            || is_concerned && vacancy < DECISION_WAIT;
        let pause = match context.scope {
            Whole => context.beat(),
            Part(_) if seeks && is_urgent => SLOW_BEAT.min(3 * context.beat()),
            Part(_) => SLOW_BEAT * context.slowness,
        };
        // The next primary of a partition is about to tell all members by itself.
        let is_early =
            !context.is_whole && self.seat.is_some() && seeks && vacancy < context.beat();
        let is_due = !is_early && context.every(pause, &mut self.questioned);
        if !is_due && !is_news && !is_for_all {
            return;
        }
        // A founder must hear of all members. An outsider's roster may name other replicas.
        let is_lost = |seat: &GroupSeat| !self.reaches_majority(context, seat);
        let asks_all =
            vacancy >= FRESH / 2 && is_concerned && self.seat.as_ref().is_some_and(is_lost);
        let leads = standing.primary == Some(context.me);
        let gathers = leads || self.divided().is_some();
        let leads_part = leads && !context.is_whole;
        // The report is repeated: one lost message must not keep an unfit primary in place, or a
        // former owner in the group.
        let is_going = if leads {
            standing.fitness < Fitness::Fit
        } else {
            standing.last.index > 0 && !context.is_insider
        };
        // A voter that has lost its vote repeats its report too, so that the primary learns of the
        // loss.
        let has_forgotten = |seat: &GroupSeat| seat.is_needed() && !seat.raft.may_stand();
        let is_going = is_going || self.seat.as_ref().is_some_and(has_forgotten);
        for id in context.presence.reachable() {
            let is_near = is_near(self.seat.as_ref(), context, *id);
            let may_know = is_near || asks_all || context.owners.replicas.contains(id);
            let is_unknown = match self.standings.get(id) {
                // An outsider may have missed the news of this term, and this node the news that a
                // preferred owner can serve, or that a member which was stopping has started again.
                Some((of, _)) => {
                    leads_part && (of.term < standing.term || context.prefers(*id, context.me))
                        || leads && context.is_way_home(*id)
                        || (leads || context.is_whole) && of.is_stopping
                }
                None => gathers,
            };
            standing.is_question =
                is_due && (seeks && may_know || is_unknown || is_going && is_near);
            if standing.is_question || is_for_all || is_news && is_near && self.latest.is_some() {
                context.tell(*id, standing);
            }
        }
    }

    pub(crate) fn hear_standing(
        &mut self,
        context: &mut StepContext<'_>,
        from: NodeId,
        theirs: SelfReport,
    ) {
        // A report with a lower term than the sender's last report has arrived out of order. Or else the
        // sender has restarted and forgotten its term. So the last report counts only while it is fresh,
        // and the sender's question is still answered.
        let is_late = (self.standing_of(context, from, FRESH))
            .is_some_and(|known| known.seat == theirs.seat && known.term > theirs.term);
        if is_late {
            if theirs.is_question {
                context.tell(from, self.standing(context, false));
            }
            return;
        }
        self.standings.insert(from, (theirs, context.awake));
        if context.is_whole {
            context.inbox.set_stopping(from, theirs.is_stopping);
        }
        let is_news = theirs.latest > self.latest;
        self.latest = self.latest.max(theirs.latest);
        let is_outdated = theirs.latest < self.latest;
        let told = self
            .seat
            .as_mut()
            .and_then(|seat| seat.hear_standing(context, from, &theirs, is_news, is_outdated));
        if theirs.is_question || is_outdated {
            context.tell(from, self.standing(context, false));
        }
        if let Some(primary) = told {
            // Nothing else would show an outsider that its primary has stepped down.
            let is_outsider = self.seat.as_ref().is_some_and(GroupSeat::is_outsider);
            context.tell(primary, self.standing(context, is_outsider));
        }
    }
}

/// Whether the member `id` gets every change of this node's report.
fn is_near(seat: Option<&GroupSeat>, context: &StepContext<'_>, id: NodeId) -> bool {
    context.is_whole || seat.is_none_or(|seat| seat.is_peer(context, id))
}

impl GroupSeat {
    fn is_peer(&self, context: &StepContext<'_>, id: NodeId) -> bool {
        self.raft.leader() == Some(id)
            || self.peers.contains_key(&id) && (self.has_log() || context.is_insider)
    }

    /// Acts on a member's report, which may name a later group (`is_news`) or an earlier one
    /// (`is_outdated`). Returns the primary if this node should report to it.
    fn hear_standing(
        &mut self,
        context: &mut StepContext<'_>,
        from: NodeId,
        theirs: &SelfReport,
        is_news: bool,
        is_outdated: bool,
    ) -> Option<NodeId> {
        let is_ours = theirs.seat.is_some_and(|(id, _)| id == self.id);
        let (leads, seeks) = (theirs.primary == Some(from), theirs.primary.is_none());
        if let Some((id, GroupFate::Divided(entry))) = theirs.latest
            && id == self.id
        {
            self.raft.hear_of_commit(entry);
        }
        if is_ours && self.is_outsider() {
            self.committed = self.committed.max(theirs.committed);
            let is_there = context.reaches(from);
            if leads && is_there && self.raft.hear_leader(from, theirs.term) {
                self.election_timer
                    .heard(context.awake, Some(theirs.is_busy));
            }
        }
        let primary = self.raft.leader()?;
        if primary == from && !(is_ours && leads) {
            // The entry that ends the group may be here, and is applied first.
            if is_ours || is_outdated || self.superseded.is_some() || self.is_outsider() {
                context.give_up_primary(&mut self.raft, from, LossReason::SteppedDown);
            }
        } else if primary == context.me {
            let admitted = self.raft.voters().nodes.get(&from).copied();
            let has_forgotten = admitted.is_some_and(|of| theirs.seat != Some((self.id, of)));
            // A heartbeat also goes to all followers that are behind, and one without a seat answers it with a
            // report. A heartbeat for every report would therefore never end.
            if is_ours && (seeks || has_forgotten) {
                self.raft.beat(|id| id == from);
            }
            let (offer, votes) = (&mut self.duties.offer, admitted.is_some());
            let reachable = context.presence.reachable();
            if is_ours
                && votes
                && reachable.contains(&from)
                && theirs.reach as usize > reachable.len()
            {
                let is_same = |(by, _, last): &(NodeId, Instant, Instant)| {
                    *by == from && !context.has_passed(FRESH, *last)
                };
                let since = offer.filter(is_same).map_or(context.awake, |offer| offer.1);
                *offer = Some((from, since, context.awake));
            }
        } else if primary != from && (is_ours && seeks || is_news) {
            // The primary may not reach that member, and learns of it from this node.
            return Some(primary);
        }
        None
    }
}

/// Whether this node would have to fetch many writes before it could decide (R106). A primary hands over only
/// when a request has waited for those writes.
fn would_delay_decisions(seat: Option<&GroupSeat>, context: &StepContext<'_>) -> bool {
    let lead = seat.and_then(|seat| seat.lead.as_ref());
    lead.is_none_or(|lead| lead.has_awaited_lease(context))
        && context.is_far_behind()
        && !context.breaks(InjectedFault::LeadFromBehind)
}
