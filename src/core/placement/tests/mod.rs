//! Properties of rosters, placements and plans, tested with random rosters.

mod balance;
mod placement;
mod plan;
mod roster;
mod sweep;

use rand::{RngExt, SeedableRng, rngs::SmallRng};

use super::{Keyspace, Phase, Placement, Plan, Profile, Roster, RosterError};
use crate::clock::NodeId;

/// So much slack that no cap applies: plain weighted rendezvous hashing.
const NO_CAPS: u64 = 1 << 20;

/// The shape of a random roster.
#[derive(Clone, Copy, Debug)]
struct Shape {
    members: usize,
    /// Number of zones, at least 1.
    zones: u64,
    /// Number of hosts in each zone; with none, each member has its own host.
    hosts: Option<u64>,
    /// Greatest weight, a multiple of 100.
    weight: u32,
}

impl Shape {
    /// Ordinary members, each alone on its host.
    const fn equal(members: usize) -> Self {
        Self {
            members,
            zones: 1,
            hosts: None,
            weight: 100,
        }
    }

    fn profile(&self, rng: &mut SmallRng, id: NodeId) -> Profile {
        let mut profile = Profile::new(id, &id.to_string());
        profile.zone = format!("zone-{}", rng.random_range(0..self.zones));
        if let Some(hosts) = self.hosts {
            profile.host = format!("host-{}", rng.random_range(0..hosts));
        }
        profile.weight = 100 * rng.random_range(1..=self.weight / 100);
        profile
    }

    fn roster(&self, rng: &mut SmallRng) -> Roster {
        let mut roster = Roster::default();
        for _ in 0..self.members {
            self.add(&mut roster, rng);
        }
        roster
    }

    /// Adds an active member.
    fn add(&self, roster: &mut Roster, rng: &mut SmallRng) -> NodeId {
        let id = NodeId(rng.random_range(1..=u64::MAX));
        let profile = self.profile(rng, id);
        roster.join(id, 1, profile).unwrap();
        roster.advance(id, Phase::Active).unwrap();
        id
    }
}

fn seeded(seed: u64) -> SmallRng {
    SmallRng::seed_from_u64(seed)
}

fn cut(partitions: u16) -> Keyspace {
    Keyspace::by_hash(partitions, 7)
}

impl Roster {
    /// Merges another roster, as nodes do record by record. Returns whether anything changed.
    pub(super) fn merge(&mut self, other: &Self) -> Result<bool, RosterError> {
        let mut news = false;
        for (id, record) in other.records() {
            news |= self.learn(id, record)?;
        }
        Ok(news)
    }
}

impl Plan {
    /// The plan for a change from roster `before` to roster `after`.
    fn of(before: &Roster, after: &Roster, keyspace: Keyspace, replicas: u8) -> Self {
        let before = Placement::of(before, keyspace, replicas);
        Self::between(&before, &Placement::of(after, keyspace, replicas))
    }

    /// Copies made per necessary copy: 1 is the best, and the value for a change that copies
    /// nothing. Infinite if partitions move but no node grows.
    fn ratio(&self) -> f64 {
        match (self.copies(), self.copies_min()) {
            (0, _) => 1.0,
            (copies, least) => copies as f64 / least as f64,
        }
    }
}
