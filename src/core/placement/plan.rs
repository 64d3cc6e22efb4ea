//! What a change of the roster would move, computed before the change is made.

use std::collections::BTreeMap;

use super::keyspace::PartitionId;
use super::owners::{Placement, only};
use crate::clock::NodeId;

/// The changes of owners in one partition. Partitions that keep their owners have no move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The partition.
    pub partition: PartitionId,
    /// The new owners, in order of preference: each fetches a copy.
    pub gains: Vec<NodeId>,
    /// The former owners: each drops its copy when it may.
    pub losses: Vec<NodeId>,
}

/// The effect of a change on one node, in partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Partitions that the node owns before the change.
    pub before: u32,
    /// Partitions that the node owns after the change.
    pub after: u32,
    /// Owned after but not before: copies to fetch.
    pub gains: u32,
    /// Owned before but not after: copies to drop.
    pub losses: u32,
}

/// What moves between two rosters: from the current owners of the first to the target owners of the
/// second.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The partitions whose owners change, in order.
    pub moves: Vec<Move>,
    /// Every node that owns partitions before or after, or would if there were enough partitions.
    pub nodes: BTreeMap<NodeId, Tally>,
    /// Number of nodes that share the partitions after the change.
    pub members_after: usize,
}

impl Plan {
    /// The plan for a change from one placement to another of the same keyspace.
    pub fn between(before: &Placement, after: &Placement) -> Self {
        let mut plan = Self::default();
        for (id, _) in before.members().filter(|(_, phase)| phase.is_current()) {
            plan.nodes.entry(id).or_default();
        }
        for (id, _) in after.members().filter(|(_, phase)| phase.is_target()) {
            plan.nodes.entry(id).or_default();
            plan.members_after += 1;
        }
        for partition in after.keyspace().all() {
            let (old, new) = (before.current(partition), after.target(partition));
            let (gains, losses) = (only(new, old), only(old, new));
            let mut count = |owners: &[NodeId], figure: fn(&mut Tally) -> &mut u32| {
                for owner in owners {
                    *figure(plan.nodes.entry(*owner).or_default()) += 1;
                }
            };
            count(old, |tally| &mut tally.before);
            count(new, |tally| &mut tally.after);
            count(&gains, |tally| &mut tally.gains);
            count(&losses, |tally| &mut tally.losses);
            if !gains.is_empty() || !losses.is_empty() {
                plan.moves.push(Move {
                    partition,
                    gains,
                    losses,
                });
            }
        }
        plan
    }

    /// Number of copies that the change makes.
    pub fn copies(&self) -> u64 {
        let gains = self.nodes.values().map(|tally| tally.gains);
        gains.map(u64::from).sum()
    }

    /// The fewest copies that any placement must make if each node owns as many partitions before
    /// and after as here: the total growth of the growing nodes.
    pub fn copies_min(&self) -> u64 {
        let growth = self
            .nodes
            .values()
            .map(|tally| tally.after.saturating_sub(tally.before));
        growth.map(u64::from).sum()
    }

    /// Partitions of the most loaded node after the change, relative to the mean: 1 is even. Also 1
    /// if no node owns anything.
    pub fn imbalance(&self) -> f64 {
        let loads = || self.nodes.values().map(|tally| tally.after);
        let total: u64 = loads().map(u64::from).sum();
        match loads().max() {
            Some(most) if total > 0 => f64::from(most) * self.members_after as f64 / total as f64,
            _ => 1.0,
        }
    }
}
