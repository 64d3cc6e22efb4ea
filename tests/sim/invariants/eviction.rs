//! A cache may forget any key, but shows no old value (R43) and does not outgrow its limit (R44).

use bytes::Bytes;

use super::Verdict;
use crate::world::World;

pub fn data_is_within_its_limit(world: &World, bytes_max: u64) -> Verdict {
    for (node, process) in world.running() {
        let mut bytes = 0;
        process
            .data
            .inspect(|copy| bytes += copy.keys().weights().sum());
        if bytes > bytes_max {
            return Err(format!("{} holds {bytes} bytes", node.id));
        }
    }
    Ok(())
}

pub fn a_key_has_its_last_value_or_none(world: &World, last: &[(Bytes, Bytes)]) -> Verdict {
    for (node, _) in world.running() {
        for (key, value) in last {
            if let Some(old) = world
                .cached(world.index_of(node.id), key)
                .filter(|found| found != value)
            {
                return Err(format!("{key:?} is {old:?} at {}", node.id));
            }
        }
    }
    Ok(())
}
