//! The clusters of the profile `decisions`, and how their members change.
//!
//! Changes stay within what decisions must survive. No member leaves fewer than three behind,
//! because two may each decide. At most one dies for good, and then no disk loses anything: voters
//! that may have forgotten go on only when all are there.

use std::time::Duration;

use rand::RngExt;

use crate::plan::changes::{NOTICED, death};
use crate::plan::{Disk, Draw, FORMED, Fault};

/// The replicas of a sharded cluster.
const SHARDED: u8 = 3;

/// What happens to the members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Turnover {
    Nothing,
    Join,
    Leave,
    /// One joins, and later any one leaves.
    JoinAndLeave,
    Removal,
    Replacement,
    /// The operator lowers the number of replicas, and raises it again.
    FewerReplicas,
}

impl Draw<'_> {
    /// Gives the cluster the shape of this seed, with a spare node if one is to join.
    pub fn shape(&mut self, seed: u64) -> Turnover {
        use Turnover::{FewerReplicas, Join, JoinAndLeave, Leave, Nothing, Removal, Replacement};
        let of_three = [Replacement, Removal, JoinAndLeave, Nothing, Nothing];
        let of_more = [Nothing, Leave, Replacement, Removal, JoinAndLeave, Join];
        let (members, replicas, turnovers): (usize, _, &[Turnover]) = match seed % 6 {
            0 => (3, None, &of_three),
            1 => (5, None, &of_more),
            2 => (4, Some(SHARDED), &of_more),
            3 => (5, Some(SHARDED), &of_more),
            // These two become sharded under load, and then keep all data everywhere again.
            4 => (3, Some(SHARDED), &[JoinAndLeave]),
            _ => (4, None, &[FewerReplicas]),
        };
        // The few seeds of a submission must have all kinds.
        let turnover = turnovers[(seed / 6 + seed % 6) as usize % turnovers.len()];
        let profile = &mut self.profile;
        profile.members = members;
        profile.nodes =
            members + usize::from(matches!(turnover, Join | JoinAndLeave | Replacement));
        profile.replicas = replicas.unwrap_or(profile.nodes as u8);
        profile.may_be_sharded = replicas.is_some() || turnover == FewerReplicas;
        profile.resharding = profile.may_be_sharded || turnover != Nothing;
        turnover
    }

    /// Adds the changes of members. All crashes must have been drawn.
    pub fn turnover(&mut self, turnover: Turnover) {
        if turnover == Turnover::Nothing {
            return;
        }
        // With more loss few changes would end while clients are at work.
        self.profile.loss = self.profile.loss.min(0.1);
        let (weather, spare) = (self.profile.weather, self.profile.members);
        let node = self.rng.random_range(0..spare);
        let early = self.between(FORMED, weather / 3);
        let late = self.between(weather / 2, weather.mul_f64(0.8));
        let any = self.between(FORMED, weather.mul_f64(0.8));
        let join = |replace| Fault::Join {
            node: spare,
            replace,
        };
        let leave = Fault::Depart { node, force: false };
        match turnover {
            Turnover::Nothing => {}
            Turnover::Join => self.step(any, join(None)),
            Turnover::Leave => self.step(any, leave),
            Turnover::JoinAndLeave => {
                self.step(early, join(None));
                self.step(late, leave);
            }
            Turnover::Removal => {
                self.dies(early, node);
                self.removals(early + NOTICED, node);
            }
            Turnover::Replacement => {
                self.dies(early, node);
                (self.steps).retain(|step| {
                    step.at > early + NOTICED || step.fault != Fault::Start { node: spare }
                });
                self.step(early + NOTICED, join(Some(node)));
            }
            Turnover::FewerReplicas => {
                for (at, count) in [(early, SHARDED), (late, self.profile.replicas)] {
                    self.step(at, Fault::Replicas { node, count });
                }
            }
        }
    }

    /// A member dies, and no step starts it again. If it is not removed, the calm does.
    fn dies(&mut self, at: Duration, node: usize) {
        self.disks().for_each(|disk| *disk = Disk::Kept);
        (self.steps).retain(|step| step.at < at || step.fault != Fault::Start { node });
        self.step(at, death(node));
    }
}
