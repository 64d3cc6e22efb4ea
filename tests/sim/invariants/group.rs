//! At rest, each group has one primary that all members know, the right owners vote, and all have
//! applied the whole log and answer reads. One group decides all, unless the cluster is sharded: then
//! each partition has its own.

use std::collections::BTreeSet;

use netdb_core::clock::NodeId;
use netdb_core::placement::{PartitionId, Regions, VoterRegions};
use netdb_node::GroupStatus;

use super::Verdict;
use crate::world::World;
use crate::world::node::keyspace;

pub fn all_follow_one_primary(world: &World) -> Verdict {
    let count = world.running().count();
    if count < 2 {
        return Ok(());
    }
    let placement = world.placement();
    let owners = |id| BTreeSet::from_iter(placement.current(id));
    let is_sharded = (keyspace().all()).any(|id| owners(id) != owners(PartitionId(0)));
    let expected: Vec<Option<PartitionId>> = if is_sharded {
        keyspace().all().map(Some).collect()
    } else {
        vec![None]
    };
    let mut groups = vec![Vec::new(); expected.len()];
    for (node, process) in world.running() {
        let data = &process.data;
        let whole = data.decisions().group_status().map(|status| (None, status));
        let parts = data.decisions().partition_groups().into_iter();
        let seen = Vec::from_iter(
            whole
                .into_iter()
                .chain(parts.map(|(id, of)| (Some(id), of))),
        );
        if !seen.iter().map(|(id, _)| id).eq(&expected) || !data.decisions().is_seated() {
            return Err(format!(
                "{} is not seated in {expected:?}: {seen:?}",
                node.id
            ));
        }
        if let torn @ [_, ..] = data.torn_partitions().as_slice() {
            return Err(format!("{} takes {torn:?} for torn", node.id));
        }
        for (group, (_, status)) in groups.iter_mut().zip(seen) {
            group.push((node.id, status));
        }
    }
    for (id, group) in expected.into_iter().zip(groups) {
        let owners = placement.current(id.unwrap_or(PartitionId(0)));
        is_at_rest(&group, owners, is_sharded, placement.regions())
            .map_err(|what| format!("{id:?} of {owners:?}: {what}: {group:?}"))?;
    }
    Ok(())
}

/// Judges what all members say of one group.
fn is_at_rest(
    group: &[(NodeId, GroupStatus)],
    owners: &[NodeId],
    is_sharded: bool,
    regions: Option<&Regions>,
) -> Result<(), &'static str> {
    let leader = group.iter().find(|(id, of)| of.primary == Some(*id));
    let (primary, leading) = leader.ok_or("nobody is the primary")?;
    if is_sharded && owners.first() != Some(primary) {
        return Err("the primary is not the first owner");
    }
    let elected = voters(leading);
    let mut eligible = owners.len();
    if let Some(regions) = regions {
        let count_in = |region, ids: &[NodeId]| {
            regions
                .members(region)
                .filter(|id| ids.contains(id))
                .count()
        };
        let (elected, all) = (
            Vec::from_iter(elected.iter().copied()),
            0..regions.names().len(),
        );
        if regions.of(*primary) != Some(Regions::HOME) {
            return Err("the primary is not at home");
        }
        if regions.rule().voters() == VoterRegions::Home {
            eligible = count_in(Regions::HOME, owners);
            if count_in(Regions::HOME, &elected) < elected.len() {
                return Err("a voter is abroad");
            }
        } else if all.len() >= 3
            && all
                .into_iter()
                .any(|region| count_in(region, &elected) * 2 >= elected.len())
        {
            return Err("the loss of a region would leave no majority");
        }
    }
    let wanted = match eligible {
        4 => 3,
        count => count.min(5),
    };
    if elected.len() != wanted || !elected.iter().all(|id| owners.contains(id)) {
        return Err("the wrong nodes vote");
    }
    let place = |of: &GroupStatus| (of.epoch, of.term, of.applied, voters(of));
    for (id, status) in group {
        if status.primary != Some(*primary) {
            return Err("a member does not know the primary");
        }
        if status.waiting > 0 || status.applied < status.committed {
            return Err("a member is still at work");
        }
        if owners.contains(id) && place(status) != place(leading) {
            return Err("an owner differs from the primary");
        }
    }
    Ok(())
}

fn voters(status: &GroupStatus) -> BTreeSet<NodeId> {
    let voters = status.members.iter().filter(|member| member.is_voter);
    voters.map(|member| member.id).collect()
}
