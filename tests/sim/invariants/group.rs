//! At rest, all nodes follow one primary and have applied its whole log, or none is in a group.

use super::Verdict;
use crate::world::World;
use crate::world::node::Process;

pub fn all_follow_one_primary(world: &World) -> Verdict {
    let place = |process: &Process| {
        let status = process.data.group_status();
        status.map(|of| (of.epoch, of.term, of.primary, of.applied))
    };
    let first = world.running().next().and_then(|(_, first)| place(first));
    for (node, process) in world.running().filter(|_| world.plan.profile.has_group) {
        let status = process.data.group_status();
        let is_busy = (status.iter()).any(|of| of.waiting > 0 || of.applied < of.committed);
        if is_busy || !process.data.is_seated() || place(process) != first {
            return Err(format!("the first has {first:?}, {} {status:?}", node.id));
        }
    }
    Ok(())
}
