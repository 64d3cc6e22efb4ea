//! The length of a wait, without the stalls of this process (PROTOCOL R67).

use std::sync::Arc;
use std::time::Duration;

use netdb_core::machine::Instant;
use netdb_node::Node;

use crate::system::clock::TimeSource;

/// Measures a wait for other nodes. A process that wakes from a stall has not read the answers that came
/// meanwhile, so the stopwatch then starts again.
pub struct Stopwatch {
    node: Arc<Node>,
    clock: TimeSource,
    started: Instant,
}

impl Stopwatch {
    pub(crate) fn start(node: &Arc<Node>, clock: &TimeSource) -> Self {
        Self {
            node: Arc::clone(node),
            clock: clock.clone(),
            started: clock.now().mono,
        }
    }

    /// The time since the start, or since the end of a later stall.
    pub fn elapsed(&self) -> Duration {
        let now = self.clock.now().mono;
        now.since(
            self.started
                .max(self.node.copies().leases().running_since(now)),
        )
    }
}
