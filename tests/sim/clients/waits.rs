//! Clients that wait until a copy has their write, as `WAIT` and tokens do.
//!
//! A wait may end well only if the copy has the write, and badly only after its deadline.

use std::time::Duration;

use netdb_core::clock::{Dot, DotSet};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_node::Holder;
use netdb_node::replication::{Call, Reply};

use crate::world::World;

/// The request ids of waits, between those of marks and jobs.
const IDS: std::ops::Range<usize> = 1 << 37..1 << 38;

/// Longer than a round trip and shorter than most faults, so that waits end in both ways.
const WAIT: Duration = Duration::from_millis(300);

pub struct Wait {
    /// The node whose copy is waited for, and its life when the wait began.
    copy: (usize, u64),
    write: (PartitionId, Dot),
    deadline: Instant,
}

impl World {
    /// A client of `node` waits for one of the nodes, each time for another one.
    pub fn wait_for(&mut self, node: usize, (partition, dot): (PartitionId, Dot)) {
        let (id, deadline) = (self.waits.len(), self.now_at(node).mono + WAIT);
        let other = id % self.nodes.len();
        self.waits.push(Wait {
            copy: (other, self.nodes[other].life),
            write: (partition, dot),
            deadline,
        });
        let holder = Holder::Owner(self.nodes[other].id);
        self.act(node, |process, now| {
            let (dots, mut effects) = (DotSet::from_iter([dot]), Vec::new());
            let (call, client) = (&mut Call::new(now, &mut effects), IDS.start + id);
            (process.data.coordinator()).wait_for_writes(
                call,
                holder,
                partition,
                dots,
                Some(deadline),
                client,
            );
            process.settle(now, effects)
        });
    }

    /// Judges the end of a wait; false if the reply belongs to another operation.
    pub fn answer_wait(&mut self, waiter: usize, reply: &Reply) -> bool {
        if !IDS.contains(&waiter) {
            return false;
        }
        let wait = &self.waits[waiter - IDS.start];
        let (node, (partition, dot)) = (&self.nodes[wait.copy.0], wait.write);
        let mut is_right = true;
        if *reply != Reply::Exists(true) {
            is_right = Instant::from_elapsed(self.now) >= wait.deadline;
            self.met.insert("wait that ended at its deadline");
        } else if let Some(process) = node.process.as_ref().filter(|_| node.life == wait.copy.1) {
            // A node that has restarted may have forgotten the write since it answered.
            let data = &process.data;
            data.inspect(|copy| is_right &= copy.id() != partition || copy.clock().contains(dot));
            self.met.insert("wait for a copy that got the write");
        }
        if !is_right {
            self.fail("waits_end_rightly", format!("{dot:?}: {reply:?}"));
        }
        true
    }
}
