//! What a replica knows about data that its disk has lost. `recovery` acts on it.

use netdb_core::clock::DotSet;

use crate::engine::Batch;

/// What a replica knows about data that its disk has lost.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// This replica waits for a complete copy from another one. Durable.
    pub(crate) rebuilding: bool,
    /// The same, only in memory: the node remembers no cluster, so nothing else is known yet.
    pub(crate) presumed: bool,
    /// The node began without a past, so its disk has lost nothing. Writes under its id come from a
    /// backup of an earlier node with its name.
    pub(crate) is_first_opening: bool,
    /// Dots of earlier incarnations of this replica that other replicas have and it lacked. At most
    /// [`RUNS_MAX`](netdb_core::clock::RUNS_MAX) runs.
    pub(crate) lost: DotSet,
}

impl Recovery {
    /// Updates the state from a committed batch.
    pub(crate) fn install(&mut self, batch: &Batch) {
        self.rebuilding = batch.rebuilding.unwrap_or(self.rebuilding);
    }
}
