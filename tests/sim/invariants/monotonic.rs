//! While a copy of a partition is open, its clock only grows, so a session never loses writes that
//! it saw there. A copy that was dropped and fetched again is a new opening.

use std::collections::BTreeMap;

use netdb_core::clock::{ActorId, Clock, NodeId};

use super::Verdict;
use crate::world::replicas::Replicas;

/// The last seen opening and clock, by node and partition.
#[derive(Default)]
pub struct Watch(BTreeMap<(NodeId, u16), (ActorId, Clock)>);

pub fn clocks_only_grow(replicas: &Replicas, watch: &mut Watch) -> Verdict {
    for (&(id, partition), replica) in replicas {
        let seen = (replica.opening, replica.clock.clone());
        match watch.0.insert((id, partition), seen) {
            Some((opening, before))
                if opening == replica.opening && !replica.clock.dominates(&before) =>
            {
                return Err(format!("clock of partition {partition} went back at {id}"));
            }
            _ => {}
        }
    }
    Ok(())
}
