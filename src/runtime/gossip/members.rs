//! What a node knows of the members, from all sources.
//!
//! Membership says which processes answer, the roster which members keep their place, and the node
//! facts what each node reports about itself. Every view (`members`, `placement`, `owners`,
//! `rebalance`) takes its words from here, so that they agree:
//!
//! | state | the process | its place in the roster |
//! |---|---|---|
//! | `alive`, `suspect` | answers, or may still answer | – |
//! | `failed` | does not answer, and did not say goodbye | kept |
//! | `stopped` | said goodbye | kept: the node is expected back |
//! | `left` | has ended | given up for good: the node left, or was removed |
//! | `unknown` | has not answered since this node started, a moment ago | kept |

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::{Phase, Placement, Plan, Roster, Tally};
use netdb_gossip::membership::{
    ClusterCard, Fingerprint, Identity, Input, Member, Membership, RefusedReason, SeedState, State,
};
use netdb_gossip::timekeeping::Agreement;
use netdb_node::Node;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};

use super::formation::Formation;
use crate::StartError;
use crate::directory::names;
use crate::disk::store::Opening;
use crate::profile::NodeProfile;
use crate::system::clock::TimeSource;
use crate::views::{MemberView, SeatProgress, SeatView};

/// Stands for an address that is unknown or does not apply.
pub(crate) const NOWHERE: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0));

/// Most remembered members of other clusters that have contacted this node. Each is asked once a
/// second, and one answer is enough.
const CALLERS_MAX: usize = 4;

/// The word for a node's state, from its process state in membership, if known, and from the
/// roster: `place` says whether it keeps its place there, if it ever had one. A node that is awaited
/// has not had the time to answer yet.
fn state_word(state: Option<State>, place: Option<bool>, is_awaited: bool) -> &'static str {
    match (state, place) {
        (Some(State::Alive), _) => "alive",
        (Some(State::Suspect), _) => "suspect",
        (Some(State::Failed | State::Left), Some(false)) => "left",
        (Some(State::Failed), _) => "failed",
        (Some(State::Left), Some(true)) => "stopped",
        (Some(State::Left), None) => "left",
        (None, Some(true)) if !is_awaited => "failed",
        (None, _) => "unknown",
    }
}

/// Whether a node keeps its place in the roster; none if it never had one.
fn place(roster: &Roster, id: NodeId) -> Option<bool> {
    roster.record(id).map(|record| record.claim.is_some())
}

/// What the gossip has told this node of the members. The tasks of the gossip publish snapshots here,
/// so readers never delay them.
pub(crate) struct Members {
    profile: Arc<NodeProfile>,
    opening: Opening,
    node: Arc<Node>,
    clock: TimeSource,
    snapshot: watch::Sender<Arc<MemberSnapshot>>,
    /// Members that have failed or stopped, as membership last saw them.
    parted: Mutex<BTreeMap<NodeId, Member>>,
    facts: watch::Sender<Arc<FactsTable>>,
    /// The members' clocks as of the last measurement.
    clocks: Mutex<Clocks>,
    commands: mpsc::Sender<Input>,
    formation: Formation,
    /// Members of other clusters that have contacted this node, the most recent last.
    callers: Mutex<Vec<SocketAddr>>,
}

impl Members {
    pub(crate) fn new(
        profile: Arc<NodeProfile>,
        opening: Opening,
        node: Arc<Node>,
        clock: TimeSource,
        membership: &Membership,
        commands: mpsc::Sender<Input>,
    ) -> Self {
        Self {
            formation: Formation::new(opening.is_formed),
            profile,
            opening,
            node,
            clock,
            snapshot: watch::Sender::new(Arc::new(MemberSnapshot::of(membership))),
            parted: Mutex::default(),
            facts: watch::Sender::default(),
            clocks: Mutex::default(),
            callers: Mutex::default(),
            commands,
        }
    }

    /// This node.
    pub(crate) fn profile(&self) -> &NodeProfile {
        &self.profile
    }

    /// What this start of the node found in its data directory.
    pub(crate) fn opening(&self) -> &Opening {
        &self.opening
    }

    pub(crate) fn formation(&self) -> &Formation {
        &self.formation
    }

    /// The time that the members agree on.
    pub(crate) fn clock(&self) -> &TimeSource {
        &self.clock
    }

    /// The members as the membership task last published them.
    pub(crate) fn snapshot(&self) -> Arc<MemberSnapshot> {
        self.snapshot.borrow().clone()
    }

    /// The snapshots from now on.
    pub(crate) fn changes(&self) -> watch::Receiver<Arc<MemberSnapshot>> {
        self.snapshot.subscribe()
    }

    pub(super) fn publish(&self, snapshot: MemberSnapshot) {
        self.snapshot.send_replace(Arc::new(snapshot));
    }

    pub(super) fn facts(&self) -> watch::Receiver<Arc<FactsTable>> {
        self.facts.subscribe()
    }

    pub(super) fn publish_facts(&self, facts: FactsTable) {
        self.facts.send_replace(Arc::new(facts));
    }

    pub(crate) fn clocks(&self) -> Clocks {
        self.clocks.lock().clone()
    }

    pub(super) fn publish_clocks(&self, clocks: Clocks) {
        *self.clocks.lock() = clocks;
    }

    /// Notes a member of another established cluster with this node's key.
    pub(super) fn note_caller(&self, addr: SocketAddr) {
        let mut callers = self.callers.lock();
        callers.retain(|known| *known != addr);
        callers.push(addr);
        if callers.len() > CALLERS_MAX {
            callers.remove(0);
        }
    }

    pub(crate) fn callers(&self) -> BTreeSet<SocketAddr> {
        self.callers.lock().iter().copied().collect()
    }

    pub(crate) fn forget_caller(&self, addr: SocketAddr) {
        self.callers.lock().retain(|known| *known != addr);
    }

    /// The channel for requests to the membership task.
    pub(crate) fn commands(&self) -> &mpsc::Sender<Input> {
        &self.commands
    }

    /// The last known addresses of other members, from the data directory.
    pub(crate) fn contacts(&self) -> Vec<SocketAddr> {
        let identity = self.opening.identity.as_ref();
        identity.map(|file| file.contacts()).unwrap_or_default()
    }

    /// Remembers members that have failed or stopped, since membership forgets them after a while and
    /// the roster does not. Bounded by the size of the roster.
    pub(crate) fn note_parted(&self) {
        let members = self.snapshot();
        let gone = members.members.values().filter(|m| !m.state.is_active());
        let mut parted = self.parted.lock();
        for member in gone {
            parted.insert(member.identity.id, *member);
        }
        parted.retain(|id, _| self.node.cluster().is_member(*id));
    }

    /// This node's own progress, as it is published in its node facts, and the placement it refers to.
    pub(super) fn own_progress(&self) -> (SeatProgress, (u64, u64)) {
        let view = self.node.view();
        let progress = self.node.cluster().progress(self.clock.now());
        let seat = SeatProgress {
            to_move: progress.to_move(),
            moved: progress.moved(),
            bytes: progress.bytes,
            since_ms: progress.since_ms,
            until_ms: progress.until_ms,
            is_current: true,
        };
        (seat, known(&view.placement))
    }

    /// The settings by which this node recognises members of its cluster.
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        Fingerprint {
            replicas: self.node.cluster().replicas().count(),
            ..self.profile.fingerprint.clone()
        }
    }

    /// What tells this node's cluster from other clusters.
    pub(crate) fn card(&self) -> ClusterCard {
        let (founding, former) = self.node.cluster().founding();
        ClusterCard {
            founding,
            former,
            last_start: self.opening.last_start,
            replicas: Some(self.node.cluster().replicas()),
        }
    }

    /// The error for a node whose identity another live node uses, at `addr`.
    pub(crate) fn identity_taken(&self, addr: SocketAddr) -> StartError {
        match &self.opening.identity {
            Some(file) if !file.is_new() => StartError::directory(
                file.directory(),
                format!(
                    "the live node at {addr} is the same member: it has a copy of this directory, \
                     or the same name. The data here is kept: stop that node to use this one, or \
                     start a new member with an empty directory and its own --name"
                ),
            ),
            _ => StartError::NameTaken {
                name: self.profile.name.clone(),
                addr,
            },
        }
    }

    /// The id for a new node of that name, according to a roster of its cluster.
    pub(crate) fn first_id(&self, roster: &Roster, name: &str) -> NodeId {
        let (members, cluster) = (self.snapshot(), &self.profile.fingerprint.cluster);
        names::first_id(cluster, name, roster, |id| members.is_active(id))
    }

    /// What is known of the members now, from all sources.
    pub(crate) fn sources(&self) -> MemberSources<'_> {
        let view = self.node.view();
        let (roster, processes) = (self.node.cluster().roster(), self.snapshot());
        let mut forgotten = self.parted.lock().clone();
        forgotten
            .retain(|id, _| !processes.members.contains_key(id) && roster.member(*id).is_some());
        MemberSources {
            members: self,
            roster,
            placement: view.placement.clone(),
            processes,
            forgotten,
            awaited: view.awaited.clone(),
            facts: self.facts.borrow().clone(),
            clocks: self.clocks(),
        }
    }
}

/// The members as the membership task last published them.
#[derive(Clone, Debug)]
pub(crate) struct MemberSnapshot {
    /// Every member that membership remembers, this node included.
    pub members: BTreeMap<NodeId, Member>,
    /// This node's present identity.
    pub me: Identity,
    /// Counters of membership and of sealed datagrams.
    pub counters: Vec<(&'static str, u64)>,
    /// Whether any node of the cluster has answered since the start.
    pub heard: bool,
    /// Another live process that has this node's name, if there is one.
    pub name_conflict: Option<Identity>,
    /// The member that refuses this node with its present settings, and the reason.
    pub refused: Option<(SocketAddr, RefusedReason)>,
    /// The state of joining at each seed.
    pub seeds: BTreeMap<SocketAddr, SeedState>,
}

impl MemberSnapshot {
    /// The present state of `membership`.
    pub(crate) fn of(membership: &Membership) -> Self {
        Self {
            members: membership
                .members()
                .map(|member| (member.identity.id, *member))
                .collect(),
            me: *membership.me(),
            counters: membership.stats().iter().collect(),
            heard: false,
            name_conflict: None,
            refused: None,
            seeds: membership.seeds().collect(),
        }
    }

    /// Active members except this node.
    pub(crate) fn active_others(&self) -> impl Iterator<Item = &Member> {
        self.members
            .values()
            .filter(|member| member.state.is_active() && member.identity.id != self.me.id)
    }

    /// Whether no other member is active.
    pub(crate) fn is_alone(&self) -> bool {
        self.active_others().next().is_none()
    }

    /// Whether the process of this member runs, as far as membership knows.
    pub(crate) fn is_active(&self, id: NodeId) -> bool {
        self.members
            .get(&id)
            .is_some_and(|member| member.state.is_active())
    }
}

/// The node facts: what a node reports about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeFacts {
    pub generation: u64,
    pub name: String,
    pub client_addr: Option<SocketAddr>,
    pub tls_addr: Option<SocketAddr>,
    pub host_name: String,
    pub cluster_addr: SocketAddr,
    /// What is wrong with the node's disk; empty if nothing is wrong.
    pub bad_disk: String,
    /// The progress of the partitions that the node must fetch or give up, and the placement to
    /// which it refers: the roster's version, and a hash over all owners.
    pub progress: Option<(SeatProgress, (u64, u64))>,
}

/// The node facts by node id: those of each node's newest start.
pub(crate) type FactsTable = BTreeMap<NodeId, NodeFacts>;

/// The state of the members' clocks.
#[derive(Clone, Debug, Default)]
pub(crate) struct Clocks {
    pub agreement: Agreement,
    /// Since when `agreement` has had its value, on the clock that also runs while the machine
    /// sleeps.
    pub agreement_since: Instant,
    /// How far this node's system clock is ahead of the time that the node uses.
    pub ahead_ms: i64,
    /// How far the system clock of each other member is ahead of the time that this node uses, as
    /// far as that is known.
    pub members_ahead_ms: BTreeMap<NodeId, i64>,
    /// The measured round-trip time to each member.
    pub round_trips: BTreeMap<NodeId, Duration>,
}

/// A snapshot of what is known of the members, from all sources.
pub(crate) struct MemberSources<'a> {
    members: &'a Members,
    roster: Roster,
    placement: Arc<Placement>,
    processes: Arc<MemberSnapshot>,
    /// Members in the roster that membership has forgotten.
    forgotten: BTreeMap<NodeId, Member>,
    /// Members that may still answer after this node's start.
    awaited: BTreeSet<NodeId>,
    facts: Arc<FactsTable>,
    clocks: Clocks,
}

impl MemberSources<'_> {
    pub(crate) fn roster(&self) -> &Roster {
        &self.roster
    }

    pub(crate) fn placement(&self) -> &Placement {
        &self.placement
    }

    pub(crate) fn name(&self, id: NodeId) -> String {
        if id == self.members.profile.id {
            return self.members.profile.name.clone();
        }
        let claim = self.roster.member(id);
        let name = claim.map(|claim| claim.profile.name.clone());
        let fact = || Some(self.facts.get(&id)?.name.clone());
        name.or_else(fact).unwrap_or_else(|| id.to_string())
    }

    /// The present or last state of a node's process, according to membership.
    fn process(&self, id: NodeId) -> Option<&Member> {
        self.processes.members.get(&id).or(self.forgotten.get(&id))
    }

    /// The word for a node's state, the same in every view.
    pub(crate) fn state(&self, id: NodeId) -> &'static str {
        let state = self.process(id).map(|member| member.state);
        let is_awaited = self.awaited.contains(&id);
        state_word(state, place(&self.roster, id), is_awaited)
    }

    /// When the node entered its state, in milliseconds since the Unix epoch.
    pub(crate) fn since_ms(&self, id: NodeId) -> u64 {
        // A member that has never answered counts from the start of this process.
        let began_ms = || {
            let now_ms = self.members.clock.now().wall_ms;
            now_ms.saturating_sub(self.members.clock.uptime_ms())
        };
        let process = self.process(id);
        process.map_or_else(began_ms, |member| member.since.wall_ms)
    }

    /// Every known node, by name: members in the roster, whether or not they have ever answered,
    /// and other nodes that membership remembers.
    pub(crate) fn members(&self) -> Vec<MemberView> {
        let placed = self.roster.members().map(|(id, _)| id);
        let ids: BTreeSet<NodeId> = self
            .processes
            .members
            .keys()
            .copied()
            .chain(placed)
            .collect();
        let mut members: Vec<MemberView> = ids.into_iter().map(|id| self.view(id)).collect();
        members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        members
    }

    /// One node, from all sources.
    pub(crate) fn view(&self, id: NodeId) -> MemberView {
        let process = self.process(id);
        let facts = self.facts.get(&id);
        let generation = process.map_or(0, |member| member.identity.generation);
        // A restart may change a node's client address, so older facts only give its name.
        let current = facts.filter(|facts| facts.generation >= generation);
        let own = &self.members.profile;
        let me = id == own.id;
        let (client_addr, tls_addr) = if me {
            (own.client_addr, own.tls_addr)
        } else {
            current.map_or((None, None), |facts| (facts.client_addr, facts.tls_addr))
        };
        let known_addr = || facts.map_or(NOWHERE, |facts| facts.cluster_addr);
        MemberView {
            name: self.name(id),
            id,
            cluster_addr: process.map_or_else(known_addr, |member| member.identity.addr),
            client_addr,
            tls_addr,
            host_name: match current {
                _ if me => own.server.announce_hostname.clone(),
                Some(facts) => facts.host_name.clone(),
                None => String::new(),
            },
            state: self.state(id),
            incarnation: process.map_or(0, |member| member.incarnation.into()),
            generation,
            since_ms: self.since_ms(id),
            me,
            clock_ahead_ms: if me {
                Some(self.clocks.ahead_ms)
            } else {
                self.clocks.members_ahead_ms.get(&id).copied()
            },
            bad_disk: current.map_or_else(String::new, |facts| facts.bad_disk.clone()),
        }
    }

    /// The members and their places, by name.
    pub(crate) fn seats(&self) -> Vec<SeatView> {
        let plan = Plan::between(&self.placement, &self.placement);
        let members = self.roster.members();
        let mut seats: Vec<SeatView> = members
            .map(|(id, claim)| {
                let profile = &claim.profile;
                let tally = plan.nodes.get(&id).copied();
                let Tally { before, after, .. } = tally.unwrap_or_default();
                SeatView {
                    name: profile.name.clone(),
                    id,
                    region: profile.region().to_owned(),
                    zone: profile.zone_name().to_owned(),
                    host: profile.host.clone(),
                    weight: profile.weight,
                    phase: phase_word(claim.phase),
                    state: self.state(id),
                    since_ms: self.since_ms(id),
                    owns: before,
                    will_own: after,
                    progress: self.progress(id),
                    me: id == self.members.profile.id,
                }
            })
            .collect();
        seats.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        seats
    }

    fn progress(&self, id: NodeId) -> Option<SeatProgress> {
        if id == self.members.profile.id {
            return Some(self.members.own_progress().0);
        }
        let (progress, about) = self.facts.get(&id)?.progress?;
        Some(SeatProgress {
            is_current: about == known(&self.placement),
            ..progress
        })
    }
}

/// Identifies a placement: the roster's version, and a hash over all owners.
fn known(placement: &Placement) -> (u64, u64) {
    (placement.roster_version(), placement.fingerprint())
}

pub(crate) fn phase_word(phase: Phase) -> &'static str {
    match phase {
        Phase::Joining => "joining",
        Phase::Active => "active",
        Phase::Leaving => "leaving",
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::placement::Profile;

    use super::*;

    #[test]
    fn one_that_stops_keeps_its_place_and_one_that_leaves_does_not() {
        let [stays, leaves, stranger] = [1, 2, 3].map(NodeId);
        let mut roster = Roster::default();
        for id in [stays, leaves] {
            roster.join(id, 1, Profile::new(id, "node")).unwrap();
        }
        roster.depart(leaves).unwrap();
        let words = |state| {
            [stays, leaves, stranger].map(|id| state_word(state, place(&roster, id), false))
        };
        assert_eq!(words(Some(State::Alive)), ["alive"; 3]);
        assert_eq!(words(Some(State::Suspect)), ["suspect"; 3]);
        assert_eq!(words(Some(State::Failed)), ["failed", "left", "failed"]);
        assert_eq!(words(Some(State::Left)), ["stopped", "left", "left"]);
        assert_eq!(words(None)[0], "failed", "it had its time to answer");
        assert_eq!(state_word(None, Some(true), true), "unknown");
    }
}
