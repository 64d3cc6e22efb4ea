//! Which owners are to vote in a cluster with regions (R48). `voters` finds the steps there.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::{Regions, VoterRegions};
use netdb_raft::Voters;
use netdb_replication::View;

use super::scope::GroupScope;
use super::voters::{Prospect, voters_among};

/// From so many regions on, none has a majority of the voters.
const REGIONS_TO_SURVIVE_ONE: usize = 3;

/// Those of `owners` that may vote, by region, the home first.
fn eligible(regions: &Regions, owners: impl Iterator<Item = NodeId>) -> Vec<Vec<NodeId>> {
    let mut all: BTreeMap<usize, Vec<NodeId>> = BTreeMap::new();
    for (region, id) in owners.filter_map(|id| Some((regions.of(id)?, id))) {
        all.entry(region).or_default().push(id);
    }
    if regions.rule().voters() == VoterRegions::Home && all.contains_key(&Regions::HOME) {
        all.retain(|region, _| *region == Regions::HOME);
    }
    all.into_values().collect()
}

/// How many of these vote. Five do only if that takes no more than two of a region.
fn count_among(eligible: &[Vec<NodeId>]) -> usize {
    let of_each = if eligible.len() >= REGIONS_TO_SURVIVE_ONE {
        2
    } else {
        usize::MAX
    };
    voters_among(
        eligible
            .iter()
            .map(|region| region.len().min(of_each))
            .sum(),
    )
}

/// How many voters a group has at rest.
pub(crate) fn voter_count(view: &View, scope: GroupScope) -> usize {
    let owners = view.placement.current(scope.model(view)).iter().copied();
    match view.placement.regions() {
        Some(regions) => count_among(&eligible(regions, owners)),
        None => voters_among(scope.owners(view).size()),
    }
}

/// Leaves as staying only the nodes that are to vote: one of each region in turn, so the home has the
/// most. Those that are long gone come last, and the present voters are kept where possible.
pub(crate) fn narrow(
    regions: &Regions,
    me: NodeId,
    voters: &Voters,
    nodes: &mut BTreeMap<NodeId, Prospect>,
) {
    let of = |id: &NodeId| nodes.get(id).copied().unwrap_or_default();
    let mut eligible = eligible(regions, nodes.keys().copied().filter(|id| of(id).stays));
    let (mut order, count) = (Vec::new(), count_among(&eligible));
    // While a region is absent, no other gets a majority: its loss would take decisions along.
    let share = if eligible.len() >= REGIONS_TO_SURVIVE_ONE {
        count / 2
    } else {
        count
    };
    for (region, ids) in eligible.iter_mut().enumerate() {
        let is_spare = |id: &NodeId| !voters.nodes.contains_key(id);
        let is_lost = |id: &NodeId| of(id).is_long_gone || is_spare(id) && !of(id).is_reachable;
        ids.sort_by_key(|id| {
            (
                is_lost(id),
                is_lost(id) || !of(id).is_preferred,
                *id != me,
                is_spare(id),
            )
        });
        order.extend(ids.iter().enumerate().map(|(turn, id)| {
            (
                turn >= share,
                is_lost(id),
                is_lost(id) && is_spare(id),
                turn,
                region,
                *id,
            )
        }));
    }
    order.sort_unstable();
    let chosen = BTreeSet::from_iter(order.iter().take(count).map(|(.., id)| *id));
    for (id, node) in nodes {
        node.stays = chosen.contains(id);
    }
}
