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

use netdb_core::clock::NodeId;
use netdb_core::placement::{Phase, Placement, Plan, Roster, Tally};
use netdb_gossip::membership::{Member, State};

use crate::core::{Clocks, Core, FactsTable, MemberSnapshot};
use crate::views::{MemberView, SeatProgress, SeatView};

/// Stands for an address that is unknown or does not apply.
pub(crate) const NOWHERE: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0));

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

/// Remembers members that have failed or stopped, since membership forgets them after a while and
/// the roster does not. Bounded by the size of the roster.
pub(crate) fn note_parted(core: &Core) {
    let members = core.roster();
    let gone = members.members.values().filter(|m| !m.state.is_active());
    let mut parted = core.parted.lock();
    for member in gone {
        parted.insert(member.identity.id, *member);
    }
    parted.retain(|id, _| core.data.cluster().is_member(*id));
}

/// A snapshot of what is known of the members, from all sources.
pub(crate) struct MemberSources<'a> {
    pub(crate) core: &'a Core,
    pub(crate) roster: Roster,
    pub(crate) placement: Arc<Placement>,
    members: Arc<MemberSnapshot>,
    /// Members in the roster that membership has forgotten.
    forgotten: BTreeMap<NodeId, Member>,
    /// Members that may still answer after this node's start.
    awaited: BTreeSet<NodeId>,
    facts: Arc<FactsTable>,
    clocks: Clocks,
}

impl<'a> MemberSources<'a> {
    pub(crate) fn of(core: &'a Core) -> Self {
        let view = core.data.view();
        let (roster, members) = (core.data.cluster().roster(), core.roster());
        let mut forgotten = core.parted.lock().clone();
        forgotten.retain(|id, _| !members.members.contains_key(id) && roster.member(*id).is_some());
        Self {
            core,
            roster,
            placement: view.placement.clone(),
            members,
            forgotten,
            awaited: view.awaited.clone(),
            facts: core.facts.borrow().clone(),
            clocks: core.clocks.lock().clone(),
        }
    }

    pub(crate) fn name(&self, id: NodeId) -> String {
        if id == self.core.profile.id {
            return self.core.profile.name.clone();
        }
        let claim = self.roster.member(id);
        let name = claim.map(|claim| claim.profile.name.clone());
        let fact = || Some(self.facts.get(&id)?.name.clone());
        name.or_else(fact).unwrap_or_else(|| id.to_string())
    }

    /// The present or last state of a node's process, according to membership.
    fn process(&self, id: NodeId) -> Option<&Member> {
        self.members.members.get(&id).or(self.forgotten.get(&id))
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
            let now_ms = self.core.clock.now().wall_ms;
            now_ms.saturating_sub(self.core.clock.uptime_ms())
        };
        let process = self.process(id);
        process.map_or_else(began_ms, |member| member.since.wall_ms)
    }

    /// Every known node, by name: members in the roster, whether or not they have ever answered,
    /// and other nodes that membership remembers.
    pub(crate) fn members(&self) -> Vec<MemberView> {
        let placed = self.roster.members().map(|(id, _)| id);
        let ids: BTreeSet<NodeId> = self.members.members.keys().copied().chain(placed).collect();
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
        let me = id == self.core.profile.id;
        let known_addr = || facts.map_or(NOWHERE, |facts| facts.cluster_addr);
        MemberView {
            name: self.name(id),
            id,
            cluster_addr: process.map_or_else(known_addr, |member| member.identity.addr),
            client_addr: match me {
                true => self.core.profile.client_addr,
                false => current.and_then(|facts| facts.client_addr),
            },
            tls_addr: match me {
                true => self.core.profile.tls_addr,
                false => current.and_then(|facts| facts.tls_addr),
            },
            state: self.state(id),
            incarnation: process.map_or(0, |member| member.incarnation.into()),
            generation,
            since_ms: self.since_ms(id),
            me,
            clock_ahead_ms: match me {
                true => Some(self.clocks.ahead_ms),
                false => self.clocks.members_ahead_ms.get(&id).copied(),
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
                    me: id == self.core.profile.id,
                }
            })
            .collect();
        seats.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        seats
    }

    fn progress(&self, id: NodeId) -> Option<SeatProgress> {
        if id == self.core.profile.id {
            return Some(own_progress(self.core).0);
        }
        let (progress, about) = self.facts.get(&id)?.progress?;
        Some(SeatProgress {
            is_current: about == known(&self.placement),
            ..progress
        })
    }
}

/// This node's own progress, as it is published in its node facts, and the placement it refers to.
pub(super) fn own_progress(core: &Core) -> (SeatProgress, (u64, u64)) {
    let view = core.data.view();
    let progress = core.data.cluster().progress(core.clock.now());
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
