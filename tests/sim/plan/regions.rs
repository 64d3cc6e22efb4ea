//! Clusters with regions, and what happens to those.

use std::time::Duration;

use netdb_core::consistency::ConsistencyLevel;
use netdb_core::placement::{RegionRule, VoterRegions};
use rand::RngExt as _;

use super::{Disk, Draw, FORMED, Fault, Profile};

/// The regions of a run. Node `n` is in region `n % count`, and the first is the home.
#[derive(Clone, Copy, Debug)]
pub struct Geography {
    pub count: usize,
    pub round_trip: Duration,
    pub voters: VoterRegions,
}

pub fn region_name(region: usize) -> String {
    format!("r{region}")
}

impl Profile {
    /// The same profile with regions. Each seed chooses their shape.
    pub fn in_regions(self) -> Self {
        let regions = Some(Geography {
            count: 3,
            round_trip: Duration::from_millis(80),
            voters: VoterRegions::Spread,
        });
        Self { regions, ..self }
    }

    pub fn region_of(&self, node: usize) -> usize {
        self.regions.map_or(0, |regions| node % regions.count)
    }

    pub fn nodes_in(&self, region: usize) -> Vec<usize> {
        (0..self.nodes)
            .filter(|node| self.region_of(*node) == region)
            .collect()
    }

    /// What a node gives as `--region`.
    pub fn region_label(&self, node: usize) -> String {
        self.regions
            .map(|_| region_name(self.region_of(node)))
            .unwrap_or_default()
    }

    pub fn region_rule(&self) -> Option<RegionRule> {
        let mut rule = RegionRule::new(&region_name(0), true);
        rule = rule.with_voters(self.regions?.voters);
        Some(rule)
    }

    pub fn round_trip(&self, from: usize, to: usize) -> Duration {
        let apart = self
            .regions
            .filter(|_| self.region_of(from) != self.region_of(to));
        apart.map_or(Duration::ZERO, |regions| regions.round_trip)
    }

    /// The default level of writes.
    pub fn quorum(&self) -> ConsistencyLevel {
        self.regions
            .map_or(ConsistencyLevel::Quorum, |_| ConsistencyLevel::LocalQuorum)
    }
}

impl Draw<'_> {
    /// Chooses the regions, their nodes and their distance.
    pub fn geography(&mut self, seed: u64) {
        use VoterRegions::{Home, Spread};
        let shapes = [
            (3, 6, 2, Spread),
            (2, 6, 3, Home),
            (3, 3, 1, Spread),
            (3, 6, 1, Spread),
            (3, 7, 3, Home),
            (3, 9, 2, Spread),
        ];
        let (count, nodes, replicas, voters) = shapes[(seed / 2) as usize % shapes.len()];
        let round_trip = Duration::from_millis([20, 80, 300][self.rng.random_range(0..3)]);
        let profile = &mut self.profile;
        (profile.nodes, profile.members, profile.replicas) = (nodes, nodes, replicas);
        profile.may_be_sharded = profile.is_linearizable() && nodes > count * usize::from(replicas);
        profile.regions = Some(Geography {
            count,
            round_trip,
            voters,
        });
    }

    /// One region is slow, one is cut off, and the home moves or a region is lost. All crashes must
    /// have been drawn.
    pub fn troubles_of_regions(&mut self) {
        let Some(Geography { count, voters, .. }) = self.profile.regions else {
            return;
        };
        let [slow, cut, region] = [(); 3].map(|()| self.rng.random_range(0..count));
        let (at, length) = (self.during(), self.between(Duration::ZERO, FORMED));
        for node in self.profile.nodes_in(slow) {
            self.step(at, Fault::Slow { node, length });
        }
        let (at, side, one_way) = (self.during(), self.profile.nodes_in(cut), false);
        self.step(at, Fault::Partition { side, one_way });
        let end = self.between(at, self.profile.weather);
        self.step(end, Fault::Heal);
        let (at, node) = (self.during(), self.node());
        // Voters in one region survive a lost disk only if they are three, and never their region.
        let has_three = self
            .profile
            .nodes_in(region)
            .len()
            .min(self.profile.replicas.into())
            >= 3;
        if self.rng.random_bool(0.5) || count < 3 || voters == VoterRegions::Home && region == 0 {
            let voters = if has_three && self.rng.random_bool(0.5) {
                VoterRegions::Home
            } else {
                VoterRegions::Spread
            };
            self.step(
                at,
                Fault::Home {
                    node,
                    region,
                    voters,
                },
            );
        } else {
            self.disks().for_each(|disk| *disk = Disk::Kept);
            self.step(at, Fault::LoseRegion(region));
        }
    }
}
