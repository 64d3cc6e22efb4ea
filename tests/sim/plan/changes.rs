//! Membership changes of one run, drawn before the run begins.
//!
//! Whether a change is possible is known only when its time comes: a live node is not removed, and
//! a node that is not a member cannot leave. Such a change is skipped.

use std::time::Duration;

use rand::RngExt;

use crate::plan::{Disk, Draw, FORMED, Fault};

/// Delay between a membership change and a related later step.
const SOON: Duration = Duration::from_secs(1);

/// Time until every running node has detected a crash, with a margin.
pub const NOTICED: Duration = Duration::from_secs(7);

impl Draw<'_> {
    /// Draws membership changes, together with the faults of a moderate storm.
    pub fn resharding(&mut self) {
        self.profile.loss = self.profile.loss.min(0.1);
        for _ in 0..self.rng.random_range(0..2) {
            let one_way = self.rng.random_bool(0.5);
            self.partition(one_way);
        }
        for _ in 0..self.rng.random_range(0..=self.profile.crashes_max) {
            let disk = match self.rng.random_range(0..12) {
                0..4 => Disk::Kept,
                4..6 => Disk::LostSome(self.rng.random_range(1..4)),
                6..10 => Disk::LostTail,
                10 => Disk::Wiped,
                _ => self.back_up(),
            };
            self.crash(disk);
        }
        self.delays();
        self.jumps();
        self.restart();
        let mut spare: Vec<usize> = (self.profile.members..self.profile.nodes).collect();
        if self.rng.random_bool(0.3) {
            self.all_at_once(&mut spare);
        }
        for _ in 0..self.rng.random_range(1..=4) {
            self.change(&mut spare);
        }
        for _ in 0..self.rng.random_range(0..3) {
            let (node, at) = (self.node(), self.during());
            let count = self.rng.random_range(1..=4);
            self.step(at, Fault::Replicas { node, count });
        }
    }

    fn change(&mut self, spare: &mut Vec<usize>) {
        let at = self.between(FORMED, self.profile.weather.mul_f64(0.7));
        let node = self.member();
        match self.rng.random_range(0..8) {
            0 | 1 => self.join(at, spare, None),
            2 | 3 => {
                let force = self.rng.random_bool(0.2);
                self.step(at, Fault::Depart { node, force });
                self.perhaps_back(at + NOTICED, node);
            }
            4 => {
                self.step(at, death(node));
                self.removals(at + NOTICED, node);
                self.perhaps_back(at + NOTICED + SOON, node);
            }
            5 => {
                self.step(at, death(node));
                self.perhaps_back(at + NOTICED, node);
            }
            6 => {
                self.step(at, death(node));
                let after = self.between(at + NOTICED / 2, at + 2 * NOTICED);
                self.join(after, spare, Some(node));
                self.perhaps_back(after, node);
            }
            _ => self.split(at),
        }
    }

    /// Two nodes join, one leaves and one dies, before all nodes know of the first change.
    fn all_at_once(&mut self, spare: &mut Vec<usize>) {
        let at = self.during();
        for _ in 0..2 {
            let when = self.between(at, at + SOON);
            self.join(when, spare, None);
        }
        let (leaver, victim) = (self.member(), self.member());
        let when = self.between(at, at + SOON);
        let leave = Fault::Depart {
            node: leaver,
            force: false,
        };
        self.step(when, leave);
        let when = self.between(at, at + 2 * SOON);
        self.step(when, death(victim));
    }

    /// Both halves of a split cluster remove members of the other half.
    fn split(&mut self, at: Duration) {
        let nodes: Vec<usize> = (0..self.profile.nodes).collect();
        let side: Vec<usize> = nodes
            .iter()
            .copied()
            .filter(|_| self.rng.random_bool(0.5))
            .collect();
        let away: Vec<usize> = nodes.into_iter().filter(|n| !side.contains(n)).collect();
        let one_way = false;
        if side.is_empty() || away.is_empty() {
            return;
        }
        for (from, to) in [(&side, &away), (&away, &side)] {
            let node = from[self.rng.random_range(0..from.len())];
            let on = to[self.rng.random_range(0..to.len())];
            let when = self.between(at + NOTICED, at + NOTICED + 3 * SOON);
            self.step(when, Fault::Remove { node, on });
        }
        self.step(at, Fault::Partition { side, one_way });
        let end = self.between(at + NOTICED, at + 3 * NOTICED);
        self.step(end, Fault::Heal);
    }

    fn join(&mut self, at: Duration, spare: &mut Vec<usize>, replace: Option<usize>) {
        if let Some(node) = spare.pop() {
            self.step(at, Fault::Join { node, replace });
        }
    }

    /// Asks several nodes to remove `node`, because some of them may be down.
    pub fn removals(&mut self, from: Duration, node: usize) {
        for _ in 0..3 {
            let on = self.node();
            let at = self.between(from, from + 3 * SOON);
            self.step(at, Fault::Remove { node, on });
        }
    }

    /// The node may restart with its old disk; otherwise it stays down until the faults end.
    fn perhaps_back(&mut self, from: Duration, node: usize) {
        if self.rng.random_bool(0.6) {
            let at = self.between(from, from + NOTICED);
            self.step(at, Fault::Start { node });
        }
    }

    /// Picks a node, usually one of the initial members.
    fn member(&mut self) -> usize {
        if self.rng.random_bool(0.8) {
            self.rng.random_range(0..self.profile.members)
        } else {
            self.node()
        }
    }
}

pub fn death(node: usize) -> Fault {
    let disk = Disk::Kept;
    Fault::Crash { node, disk }
}
