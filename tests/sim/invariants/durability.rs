//! A write acknowledged at `always` survives any loss of unsynced data, because replicas confirm it
//! after an fsync. Other writes survive the end of all processes. Only a replaced or restored disk
//! may lose them. A decision of a group may be only in the log for a while.

use netdb_core::clock::Dot;

use super::Verdict;
use crate::clients::history::Outcome;
use crate::world::World;

pub fn no_forced_write_is_forgotten(world: &World) -> Verdict {
    let is_of_group = |dot: &Dot| world.nodes.iter().all(|node| node.id != dot.actor.node);
    let is_back = |dot: Dot| is_of_group(&dot) && !world.ghost.destroyed.contains(&dot);
    for (id, record) in world.history.records.iter().enumerate() {
        if record.outcome == Outcome::Ok && record.betrayed && !record.dot.is_some_and(is_back) {
            return Err(format!(
                "write {id} was on disks and no longer is: {record:?}"
            ));
        }
    }
    Ok(())
}
