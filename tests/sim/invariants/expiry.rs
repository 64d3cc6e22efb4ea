//! A wrong clock does no lasting harm: on every node an acknowledged value exists until it expires
//! by the correct time, and not longer.

use std::time::Duration;

use super::Verdict;
use crate::world::World;
use crate::world::node::keyspace;

/// Members' clocks may differ by half a second, and a request takes a moment.
const TOLERANCE: Duration = Duration::from_secs(1);

pub fn values_expire_in_time(world: &World) -> Verdict {
    for lease in &world.leases {
        let is_over = lease.expires + TOLERANCE < world.now;
        let must_be_there = lease.is_acknowledged && lease.expires > world.now + TOLERANCE;
        let id = keyspace().partition_of(&lease.key);
        for (index, node) in world.nodes.iter().enumerate() {
            let wall_ms = world.now_at(index).wall_ms;
            let mut is_there = None;
            let Some(process) = &node.process else {
                continue;
            };
            process.inspect(|partition| {
                if partition.id() == id && !partition.rows().is_rebuilding() {
                    let value = partition.rows().read(&lease.key, wall_ms);
                    is_there = Some(value.expect("a readable disk").is_some());
                }
            });
            let key = lease.key.escape_ascii();
            match is_there {
                Some(false) if must_be_there => {
                    return Err(format!("{key} is lost at {} before its time", node.id));
                }
                Some(true) if is_over => {
                    return Err(format!("{key} is back at {} after its time", node.id));
                }
                _ => {}
            }
        }
    }
    Ok(())
}
