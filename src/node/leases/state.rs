//! Whom this node asks for promises and when, and what follows from the answers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Call, Confirmed, LeaseAnswer, LeaseMessage, LeaseRequest, LeaseRequestId, OwnerSets,
    ReplicaSet, View, WriteWait,
};
use netdb_store::{InjectedFault, Options};

use super::former::FormerOwners;
use super::giver::{Giver, SILENCE};
use super::minority::MinorityWarnings;
use super::promises::{Granted, Promises};
use super::suspects::Suspects;
use super::{FOREVER, LATE_AFTER, LEASE, Permit, RENEWAL, Standing};

/// A node that has had no request for so long asks for no promise.
const IDLE_AFTER: Duration = Duration::from_secs(10);

/// The pause between two requests to an owner while a client waits for that owner's grant, and for
/// how long after the client's arrival that pace is kept.
const HURRIED_PAUSE: Duration = Duration::from_millis(10);
const HURRIED_FOR: Duration = Duration::from_secs(1);

/// How long a node counts itself as stalling after the last sign of it. Otherwise nodes that stall by
/// turns would pass the role of the primary around without end.
const SUSPECTED_FOR: Duration = Duration::from_secs(15);

/// An owner is late after this many usual round trips, and never before [`LATE_AFTER`].
const LATE_AFTER_TRIPS: u32 = 4;

/// How reliably a member answers this node's requests for a lease.
#[derive(Clone, Copy, Debug, Default)]
pub struct Punctuality {
    /// For how long the member has not answered, if it is late.
    pub lateness: Option<Duration>,
    /// If the member keeps stalling: the time in which it is expected to answer while it runs.
    pub between_stalls: Option<Duration>,
}

/// What the standing of a partition depends on, beside its owners.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Circumstances {
    /// Whether a node may still serve the partition under an earlier roster.
    is_bound: bool,
    has_silent_former_owners: bool,
    /// Whether the copy lacks writes that a giver has.
    lacks_writes: bool,
}

/// Both sides of this node's leases.
pub(super) struct LeaseState {
    options: Options,
    view: Arc<View>,
    process: u64,
    /// The other members in this region, and any member with which this node shares a waiting write or a
    /// forwarded request.
    givers: BTreeMap<NodeId, Giver>,
    former_owners: FormerOwners,
    promises: Promises,
    suspects: Suspects,
    warnings: MinorityWarnings,
    /// When a request was last seen, and when the last one arrived that had to wait.
    used: Option<Instant>,
    wanted: Option<Instant>,
    /// Whether the links reach no majority for some partition. Even an idle node then counts silence.
    lacks_links: bool,
    suspected_until: Instant,
    forgives_until: Instant,
    /// When this process started, or last lost a link.
    unlinked_at: Instant,
    /// When this node gave its promises back, because it stops.
    retired_at: Option<Instant>,
    #[cfg(test)]
    is_off: bool,
}

impl LeaseState {
    pub(super) fn new(options: Options, view: Arc<View>, now: Instant, random: u64) -> Self {
        let mut state = Self {
            options,
            view: view.clone(),
            process: random,
            givers: BTreeMap::new(),
            former_owners: FormerOwners::default(),
            promises: Promises::new(options, now, random),
            suspects: Suspects::default(),
            warnings: MinorityWarnings::default(),
            used: None,
            wanted: None,
            lacks_links: false,
            suspected_until: Instant::ZERO,
            forgives_until: Instant::ZERO,
            unlinked_at: now,
            retired_at: None,
            #[cfg(test)]
            is_off: false,
        };
        state.follow(now, view);
        state
    }

    /// Takes a new view. Returns whether owners may now answer differently.
    pub(super) fn follow(&mut self, now: Instant, view: Arc<View>) -> bool {
        if self.lacks_links {
            self.note_absence(now);
        }
        let before = std::mem::replace(&mut self.view, view.clone());
        #[cfg(test)]
        if self.is_off {
            return false;
        }
        if !before.reachable.is_subset(&view.reachable) {
            self.unlinked_at = now;
        }
        let has_new_roster = before.roster_fingerprint != view.roster_fingerprint;
        if has_new_roster && !self.options.breaks(InjectedFault::ForgetFormerOwners) {
            self.former_owners.follow(&before, &view);
        }
        let mut former = std::mem::take(&mut self.givers);
        self.lacks_links = false;
        for id in view.placement.keyspace().all_and_system() {
            let owners = view.group(id).near();
            for peer in owners.owners.iter().filter(|_| owners.is_owner) {
                let giver = || former.remove(peer).unwrap_or_default();
                self.givers.entry(*peer).or_insert_with(giver);
            }
            self.lacks_links |= owners.is_owner && owners.within_reach() <= owners.size() / 2;
        }
        if has_new_roster {
            self.givers.values_mut().for_each(Giver::forget);
            self.promises.retain(now, |id| view.members.contains(id));
            self.ask_former_owners();
        } else {
            self.givers.append(&mut former);
        }
        for id in view.reachable.difference(&before.reachable) {
            if let Some(giver) = self.givers.get_mut(id) {
                giver.note_link();
            }
            if now < self.forgives_until {
                self.suspects.forgive(*id);
            }
        }
        has_new_roster || !view.reachable.is_subset(&before.reachable)
    }

    /// This node has stalled or was cut off until then, so the other owners are not to blame for the
    /// links that return in the next moments (R75).
    pub(super) fn note_absence(&mut self, until: Instant) {
        if !self.options.breaks(InjectedFault::BlameAfterAbsence) {
            self.forgives_until = until + SILENCE;
        }
    }

    /// Whether this process has just started or lost a link, so that missing links may be about to open.
    pub(super) fn is_linking(&self, now: Instant) -> bool {
        #[cfg(test)]
        if self.is_off {
            return false;
        }
        now.since(self.unlinked_at) < SILENCE
            && !self.options.breaks(InjectedFault::RefuseWithoutLinks)
    }

    /// Asks the former owners from now on, unless enough of them have answered.
    fn ask_former_owners(&mut self) {
        self.settle_former_owners();
        let is_other = |id: &NodeId| *id != self.view.me && self.view.members.contains(id);
        for id in self.former_owners.all().filter(is_other) {
            self.givers.entry(id).or_default();
        }
    }

    pub(super) fn former_owners(&self) -> &FormerOwners {
        &self.former_owners
    }

    /// Waits for the former owners that a giver waits for. This node may have forgotten them, or may
    /// have been in another cluster before. Later grants of the giver name no new ones.
    pub(super) fn adopt_former_owners(&mut self, from: NodeId, owners: OwnerSets) {
        let is_first = self.givers.get(&from).is_some_and(|of| !of.has_granted());
        if (is_first || self.is_recovering())
            && !self.options.breaks(InjectedFault::StartWithoutFormerOwners)
        {
            self.former_owners.add(owners);
            self.ask_former_owners();
        }
    }

    /// Stops waiting for the former owners that have left the cluster, or whose writes under the
    /// present roster the copy has.
    fn settle_former_owners(&mut self) {
        if self.former_owners.is_empty() {
            return;
        }
        let (view, givers) = (&self.view, &self.givers);
        self.former_owners.settle(|id, owner| {
            let has_answered = |giver: &Giver| giver.has_vouched(id);
            owner == view.me
                || !view.members.contains(&owner)
                || givers.get(&owner).is_some_and(has_answered)
        });
        if self.former_owners.is_empty() {
            let all = view
                .placement
                .keyspace()
                .all_and_system()
                .map(|id| view.group(id).near());
            let present =
                BTreeSet::from_iter(all.filter(|of| of.is_owner).flat_map(|of| &of.owners));
            self.givers.retain(|id, _| present.contains(id));
        }
    }

    pub(super) fn awaits_former_owners(&self) -> bool {
        !self.former_owners.is_empty()
    }

    #[cfg(test)]
    pub(super) fn switch_off(&mut self) {
        self.is_off = true;
        self.givers.clear();
    }

    #[cfg(test)]
    pub(super) fn is_off(&self) -> bool {
        self.is_off
    }

    /// The copies may have lost writes, so nothing counts that was granted for them.
    pub(super) fn begin_anew(&mut self) {
        self.process = self.process.wrapping_add(1);
        self.promises.set_recovering(true);
        self.givers.values_mut().for_each(Giver::forget);
    }

    /// Gives all promises back, and takes no more.
    pub(super) fn retire(&mut self, call: &mut Call<'_>) {
        self.retired_at = Some(in_micros(call.now().mono));
        for giver in self.givers.values_mut() {
            giver.return_promises(call.now().mono);
        }
        self.ask(call, |_, _| true);
    }

    /// Whether all givers within reach have answered since this node has [retired](Self::retire).
    pub(super) fn has_retired(&self) -> bool {
        let knows = |(id, giver): (&NodeId, &Giver)| {
            giver.answered() >= self.retired_at || !self.view.reachable.contains(id)
        };
        self.retired_at.is_some() && self.givers.iter().all(knows)
    }

    pub(super) fn note_use(&mut self, now: Instant) {
        self.used = Some(now);
    }

    /// Asks the owners at once, because a client needs answers to requests sent at `since` or
    /// later.
    pub(super) fn demand(&mut self, call: &mut Call<'_>, since: Instant) {
        self.used = Some(call.now().mono);
        let since = in_micros(since);
        if self.wanted < Some(since) {
            self.wanted = Some(since);
            self.ask_if_awaited(call, None);
        }
    }

    /// Whether this node is an owner, and has yet to fetch the writes that it may have lost.
    pub(super) fn is_recovering(&self) -> bool {
        self.promises.is_recovering() && self.view.group(SYSTEM).is_owner
    }

    pub(super) fn is_awake(&self, now: Instant) -> bool {
        self.lacks_links
            || self.is_recovering()
            || self.awaits_former_owners()
            || self.used.is_some_and(|at| now.since(at) < IDLE_AFTER)
    }

    /// When a giver is to be asked next, if at all.
    fn next_request(&self, now: Instant, id: NodeId, giver: &Giver) -> Option<Instant> {
        let is_back = giver.was_missed() && self.view.reachable.contains(&id);
        if !self.is_awake(now) && !is_back {
            return None;
        }
        let Some(asked) = giver.asked() else {
            return Some(Instant::ZERO);
        };
        let is_awaited = |wanted| asked < wanted + HURRIED_FOR && !giver.vouches_for(wanted);
        let lacks_excuse = |suspect| suspect != id && !giver.excuses(suspect, now);
        let pause = if giver.owes_answer() {
            RENEWAL
        } else if self.wanted.is_some_and(is_awaited) {
            HURRIED_PAUSE
        } else if self.suspects.all(now).any(lacks_excuse) {
            RENEWAL / 2
        } else {
            RENEWAL
        };
        Some(asked + pause)
    }

    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        let all = self.givers.iter();
        all.filter_map(|(id, giver)| self.next_request(now, *id, giver))
            .min()
    }

    /// Sends the requests that are due. Returns the partitions to fetch from each giver that was asked,
    /// or none if no request was due.
    pub(super) fn ask_due(
        &mut self,
        call: &mut Call<'_>,
    ) -> Option<Vec<(NodeId, Vec<PartitionId>)>> {
        let now = call.now().mono;
        let is_due = |(id, giver): &(&NodeId, &Giver)| {
            (self.next_request(now, **id, giver)).is_some_and(|at| at <= now)
        };
        let due = self.givers.iter().filter(is_due);
        let due = Vec::from_iter(due.map(|(id, of)| (*id, of.lacking().keys().copied().collect())));
        self.ask(call, |id, _| due.iter().any(|(of, _)| *of == id));
        (!due.is_empty()).then_some(due)
    }

    /// Asks the chosen givers. A request to one without a link is not sent, but its silence counts.
    pub(super) fn ask(&mut self, call: &mut Call<'_>, is_chosen: impl Fn(NodeId, &Giver) -> bool) {
        let now = in_micros(call.now().mono);
        let late_after = self.late_after(now);
        let is_told = |_: &NodeId| !self.options.breaks(InjectedFault::KeepSuspicion);
        let suspects = Vec::from_iter(self.suspects.all(now).filter(is_told));
        for (id, giver) in &mut self.givers {
            if !is_chosen(*id, giver) {
                continue;
            }
            let (snapshot, progress) = giver.ask(now, late_after);
            let is_reachable = self.view.reachable.contains(id);
            if !is_reachable || giver.is_late() {
                self.suspects.prolong(now, *id);
            }
            if !is_reachable {
                continue;
            }
            // A node that hears nobody is itself the likely cause, and must get nobody barred.
            let names = |suspect: &NodeId| suspect != id && !giver.is_late();
            let request = LeaseRequest {
                id: LeaseRequestId {
                    process: self.process,
                    sent_us: super::micros(now),
                },
                roster: self.view.roster_fingerprint,
                snapshot,
                progress,
                is_stopping: self.retired_at.is_some(),
                suspects: suspects.iter().copied().filter(names).collect(),
            };
            call.send(*id, LeaseMessage::Request(request).into());
        }
    }

    pub(super) fn view(&self) -> Arc<View> {
        self.view.clone()
    }

    pub(super) fn roster(&self) -> u64 {
        self.view.roster_fingerprint
    }

    /// Whether this node must not count itself yet, because a node may serve under an earlier roster.
    pub(super) fn is_bound(&self, now: Instant) -> bool {
        self.promises.is_bound_to_other_than(self.roster(), now)
    }

    pub(super) fn grant(
        &mut self,
        now: Instant,
        from: NodeId,
        request: &mut LeaseRequest,
    ) -> Option<Granted> {
        if let Some(giver) = self.givers.get_mut(&from) {
            giver.set_stopping(request.is_stopping);
        }
        if self.suspects.has(now, from) {
            self.promises.excuse(now, from);
        }
        let members = &self.view.members;
        request.suspects.retain(|id| members.contains(id));
        let is_alike = request.roster == self.roster() && members.contains(&from);
        is_alike.then(|| self.promises.grant(now, from, request))?
    }

    /// Takes an answer. `lacking` has the writes of its clocks that the copies lack.
    pub(super) fn take_answer(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        answer: LeaseAnswer,
        longer_permit: Duration,
        lacking: Option<WriteWait>,
    ) {
        let (now, roster) = (call.now().mono, self.roster());
        let late_after = self.late_after(now);
        let sent = Instant::from_elapsed(Duration::from_micros(answer.id.sent_us));
        let giver = self.givers.get_mut(&from);
        let Some(giver) = giver.filter(|_| answer.id.process == self.process && sent <= now) else {
            return;
        };
        if giver.hear(now, sent, answer.withdrawn_below, LEASE + longer_permit) {
            call.send(
                from,
                LeaseMessage::WithdrawalConfirmed(answer.withdrawn_below).into(),
            );
        }
        if now < self.forgives_until {
            giver.forgive_stalls();
        }
        if now.since(sent) >= late_after {
            self.suspects.prolong(now, from);
        }
        let Some(mut grant) = answer.grant.filter(|_| answer.roster == roster) else {
            return;
        };
        grant.is_promise &= self.retired_at.is_none();
        let counts_late = self.options.breaks(InjectedFault::CountFromReceipt);
        giver.take(now, if counts_late { now } else { sent }, &grant, lacking);
        if !self.options.breaks(InjectedFault::AwaitLatestSnapshot) {
            giver.count_reached_backlog();
        }
        self.ask_if_awaited(call, Some(from));
        self.settle_former_owners();
    }

    /// Asks one giver, or each, if a request has arrived since the last question. A giver that owes an answer,
    /// or whose writes are being fetched, is asked when that has ended.
    fn ask_if_awaited(&mut self, call: &mut Call<'_>, only: Option<NodeId>) {
        let Some(wanted) = self.wanted else { return };
        self.ask(call, |id, giver| {
            only.is_none_or(|only| id == only)
                && !giver.owes_answer()
                && giver.asked() < Some(wanted)
                && giver.lacking().is_empty()
                && !giver.vouches_for(wanted)
        });
    }

    /// The writes that the copies lack, for each giver that has any.
    pub(super) fn lacking(&self) -> impl Iterator<Item = (NodeId, &BTreeMap<PartitionId, DotSet>)> {
        let all = self.givers.iter().map(|(id, giver)| (*id, giver.lacking()));
        all.filter(|(_, writes)| !writes.is_empty())
    }

    pub(super) fn reach(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        reached: &BTreeMap<PartitionId, DotSet>,
    ) {
        if let Some(giver) = self.givers.get_mut(&from) {
            giver.reach(reached);
        }
        self.ask_if_awaited(call, Some(from));
        self.settle_former_owners();
    }

    pub(super) fn promises(&mut self) -> &mut Promises {
        &mut self.promises
    }

    pub(super) fn warnings(&mut self) -> &mut MinorityWarnings {
        &mut self.warnings
    }

    /// Whether `owner` has warned, and this node or another owner within reach may have a majority.
    pub(super) fn avoids(&self, id: PartitionId, owner: NodeId, is_isolated: bool) -> bool {
        let owners = self.view.group(id).near();
        let has_warned = |owner: &NodeId| self.warnings.has_warned(id, *owner);
        let is_better_here = owners.is_owner && !is_isolated;
        has_warned(&owner) && (is_better_here || !owners.reachable_owners.iter().all(has_warned))
    }

    /// Asks a member from now on, as if it shared a partition with this node.
    pub(super) fn listen_to(&mut self, now: Instant, id: NodeId) {
        #[cfg(test)]
        if self.is_off {
            return;
        }
        self.used = Some(now);
        self.givers.entry(id).or_default();
    }

    /// Whether a member has no link, or answers no request in time.
    pub(super) fn has_failed(&self, id: NodeId) -> bool {
        !self.view.reachable.contains(&id) || self.givers.get(&id).is_some_and(Giver::is_late)
    }

    /// Whether a member has failed, and another one has missed no request.
    pub(super) fn has_failed_alone(&self, id: NodeId) -> bool {
        let is_heard = |(other, giver): (&NodeId, &Giver)| {
            self.view.reachable.contains(other) && !giver.was_missed()
        };
        self.has_failed(id) && self.givers.iter().any(is_heard)
    }

    /// When the last request was sent that a member has answered.
    pub(super) fn answered(&self, id: NodeId) -> Option<Instant> {
        self.givers.get(&id)?.answered()
    }

    pub(super) fn suspect_if_silent(&mut self, now: Instant, id: NodeId) -> bool {
        self.listen_to(now, id);
        let has_failed = self.has_failed(id);
        if has_failed {
            self.suspects.add(now, id);
        }
        has_failed
    }

    pub(super) fn permit(&self, now: Instant, from: NodeId, epoch: u64) -> Permit {
        #[cfg(test)]
        if self.is_off {
            return Permit::Given;
        }
        if self.options.breaks(InjectedFault::RunWithdrawnWrites) {
            return Permit::Given;
        }
        // Without a link, the report of the write would be lost.
        (self
            .givers
            .get(&from)
            .filter(|_| self.view.reachable.contains(&from)))
        .map_or(Permit::Unknown, |giver| giver.permit(now, epoch))
    }

    /// For how long an owner may be silent before it is late. That grows when most owners answer slowly,
    /// because a failover would only add to the load that slows them (R85).
    pub(super) fn late_after(&self, now: Instant) -> Duration {
        if self.options.breaks(InjectedFault::IgnoreCongestion) {
            return LATE_AFTER;
        }
        LATE_AFTER.max(self.usual_round_trip(now) * LATE_AFTER_TRIPS)
    }

    fn usual_round_trip(&self, now: Instant) -> Duration {
        let mut trips = Vec::from_iter(self.givers.values().map(|giver| giver.round_trip(now)));
        trips.sort_unstable();
        let median = trips.get(trips.len().saturating_sub(1) / 2).copied();
        median.unwrap_or_default()
    }

    pub(super) fn is_timely(&self, id: NodeId) -> bool {
        self.givers.get(&id).is_some_and(|giver| !giver.is_late())
    }

    pub(super) fn late(&self) -> BTreeSet<NodeId> {
        let late = self.givers.iter().filter(|(_, giver)| giver.is_late());
        late.map(|(id, _)| *id).collect()
    }

    pub(super) fn punctuality(&self, now: Instant, id: NodeId) -> Punctuality {
        let Some(giver) = self.givers.get(&id) else {
            return Punctuality::default();
        };
        // A member in another region may be late by its distance alone.
        let keeps_stalling = giver.keeps_stalling(now) && !self.view.is_far(id);
        Punctuality {
            lateness: giver.lateness(),
            between_stalls: keeps_stalling.then(|| self.usual_round_trip(now) * LATE_AFTER_TRIPS),
        }
    }

    pub(super) fn is_suspected(&mut self, now: Instant) -> bool {
        let refusing = self.givers.values().filter(|of| of.keeps_refusing(now));
        if refusing.count() > self.givers.len() / 2 {
            self.suspected_until = now + SUSPECTED_FOR;
        }
        now < self.suspected_until
    }

    pub(super) fn has_suspects(&self, now: Instant) -> bool {
        self.suspects.all(now).next().is_some()
    }

    /// The standing of each partition, the system partition last. Each answer of a giver calls this, so neighbouring
    /// partitions with the same owners and circumstances share one computation.
    pub(super) fn standings(&self, now: Instant) -> impl Iterator<Item = Standing> {
        let mut last: Option<(&ReplicaSet, Circumstances, Standing)> = None;
        let all = self.view.placement.keyspace().all_and_system();
        all.zip(self.circumstances(now)).map(move |(id, own)| {
            let owners = self.view.group(id).near();
            let is_alike =
                |of: &ReplicaSet| of.is_owner == owners.is_owner && of.owners == owners.owners;
            match last {
                Some((of, theirs, standing))
                    if !own.lacks_writes && own == theirs && is_alike(of) =>
                {
                    standing
                }
                _ => last.insert((owners, own, self.standing(now, id, own))).2,
            }
        })
    }

    /// The circumstances of each partition, the system partition last.
    fn circumstances(&self, now: Instant) -> Vec<Circumstances> {
        let usual = Circumstances {
            is_bound: self.is_bound(now),
            ..Circumstances::default()
        };
        let keyspace = self.view.placement.keyspace();
        let mut all = vec![usual; keyspace.all_and_system().count()];
        let mut mark = |id: PartitionId, change: fn(&mut Circumstances)| {
            if let Some(circumstances) = keyspace.place_of(id).and_then(|at| all.get_mut(at)) {
                change(circumstances);
            }
        };
        for id in self.lacking().flat_map(|(_, writes)| writes.keys()) {
            mark(*id, |of| of.lacks_writes = true);
        }
        for id in self.former_owners.partitions() {
            mark(id, |of| of.is_bound = true);
        }
        let may_answer = |peer| {
            let is_reachable = self.view.reachable.contains(&peer);
            (self.givers.get(&peer)).is_none_or(|giver| !giver.is_silent(is_reachable))
        };
        for id in self.former_owners.lacking_half(may_answer) {
            mark(id, |of| of.has_silent_former_owners = true);
        }
        all
    }

    fn standing(&self, now: Instant, id: PartitionId, circumstances: Circumstances) -> Standing {
        let owners = self.view.group(id).near();
        let peers = owners.owners.iter().filter(|_| owners.is_owner);
        let givers = Vec::from_iter(peers.filter_map(|id| Some((*id, self.givers.get(id)?))));
        let needed = owners.size() / 2;
        let is_heard = |(peer, giver): &&(NodeId, &Giver)| {
            !giver.is_silent(self.view.reachable.contains(peer))
        };
        let heard = givers.iter().filter(is_heard).count();
        let is_isolated =
            owners.is_owner && (heard < needed || circumstances.has_silent_former_owners);
        let timely = givers.iter().filter(|(_, giver)| !giver.is_late()).count();
        // If one of two owners lacks a majority, so does the other.
        let is_in_minority =
            owners.is_owner && owners.size() > 2 && (is_isolated || timely < needed);
        // Two members that share no keys must not stop each other's commands when one of them fails.
        let is_unshared_pair =
            id == SYSTEM && owners.size() == 2 && self.view.group(PartitionId(0)).near().size() < 2;
        if !owners.is_owner || needed == 0 || is_isolated || is_unshared_pair {
            return Standing {
                current_until: Some(FOREVER),
                agreed_until: Some(FOREVER),
                source: None,
                is_in_minority,
                is_isolated,
            };
        }
        // The latest time that `count` givers have reached. Without isolation no count is zero.
        let mut times = Vec::with_capacity(givers.len());
        let mut by = |count: usize, until: &dyn Fn(&Giver) -> Option<Instant>| {
            times.clear();
            times.extend(givers.iter().map(|(_, giver)| until(giver)));
            let at = (times.len().checked_sub(count)).filter(|_| !circumstances.is_bound)?;
            *times.select_nth_unstable(at).1
        };
        // A recovering owner is no part of a majority. If too few others are left, the copy needs
        // the writes of all owners that answer (R60).
        let by_majority = by(needed + usize::from(self.is_recovering()), &|giver| {
            giver.current_until(id).filter(|_| !giver.is_recovering())
        });
        let current_until = by_majority.max(by(heard, &|giver| giver.current_until(id)));
        let is_source = |(peer, giver): &&(NodeId, &Giver)| {
            giver.is_ahead_in(id, now)
                && !self.has_failed(*peer)
                && !self.warnings.has_warned(id, *peer)
        };
        let source = givers.iter().find(is_source).map(|(peer, _)| *peer);
        Standing {
            current_until,
            agreed_until: by(needed, &Giver::agreed_until),
            // A node needs the users and the order of databases in its own copy.
            source: source.filter(|_| current_until < Some(now) && id != SYSTEM),
            is_in_minority,
            is_isolated,
        }
    }

    /// Whether a write need not wait for these owners, which have not confirmed it.
    pub(super) fn are_excused(
        &mut self,
        call: &mut Call<'_>,
        owners: &ReplicaSet,
        write: &Confirmed<'_>,
    ) -> bool {
        let now = call.now().mono;
        // So many owners, without the suspect, meet every majority.
        let needed = if self.options.breaks(InjectedFault::ExcuseAlone) {
            1
        } else {
            owners.size().div_ceil(2)
        };
        let (mut are_excused, mut has_news) = (true, false);
        for id in owners.owners.iter().filter(|id| !(write.by)(**id)) {
            let is_reachable = self.view.reachable.contains(id);
            if !is_reachable && self.options.breaks(InjectedFault::ExcuseUnreachable) {
                continue;
            }
            if write.is_overdue || !is_reachable {
                if self.options.breaks(InjectedFault::ForgiveAtOnce) && !self.has_suspects(now) {
                    self.suspects = Suspects::default();
                }
                has_news |= self.suspects.add(now, *id);
            }
            let own = self.suspects.has(now, *id) && self.promises.excuse(now, *id);
            let excuses = |peer: &&NodeId| {
                let giver = self.givers.get(peer);
                (write.by)(**peer) && giver.is_some_and(|giver| giver.excuses(*id, write.at))
            };
            let others = owners.owners.iter().filter(excuses).count();
            are_excused &= others + usize::from(own && owners.is_owner) >= needed;
        }
        if !are_excused {
            owners.owners.iter().for_each(|id| self.listen_to(now, *id));
        }
        if has_news {
            self.ask(call, |id, _| owners.owners.contains(&id));
        }
        are_excused
    }

    /// Whether a write should still wait for a primary that holds no lease of these owners.
    pub(super) fn awaits(&mut self, now: Instant, primary: NodeId, is_overdue: bool) -> bool {
        if is_overdue {
            self.suspects.add(now, primary);
        }
        !self.suspects.has(now, primary)
    }
}

/// Rounds a time down to microseconds, the precision of a lease request.
fn in_micros(at: Instant) -> Instant {
    Instant::from_elapsed(Duration::from_micros(super::micros(at)))
}
