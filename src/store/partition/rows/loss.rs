//! What a replica knows about data that its disk has lost. `recovery` acts on it.

use netdb_core::clock::{ActorId, DotSet, Entry, RUNS_MAX};

use crate::engine::Batch;

/// What a replica knows about data that its disk has lost.
#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// This replica waits for a complete copy from another one. Durable.
    rebuilding: bool,
    /// This replica is presumed to need a complete copy, because the node remembers no cluster.
    /// Kept only in memory.
    presumed: bool,
    /// The node started without earlier data, so its disk has lost nothing. Writes under its id
    /// come from the backup of an earlier node with the same name.
    is_first_opening: bool,
    /// Dots of earlier incarnations of this replica that other replicas have and it lacked. At most
    /// [`RUNS_MAX`] runs.
    lost: DotSet,
}

impl Recovery {
    /// Updates the state from a committed batch.
    pub(crate) fn install(&mut self, batch: &Batch) {
        self.rebuilding = batch.rebuilding.unwrap_or(self.rebuilding);
    }

    pub(crate) fn new(rebuilding: bool) -> Self {
        Self {
            rebuilding,
            ..Self::default()
        }
    }

    pub(crate) fn is_marked(&self) -> bool {
        self.rebuilding
    }

    pub(crate) fn is_rebuilding(&self) -> bool {
        self.rebuilding || self.presumed
    }

    pub(crate) fn presume_rebuilding(&mut self) {
        (self.presumed, self.is_first_opening) = (true, true);
    }

    pub(crate) fn end_presumption(&mut self) {
        self.presumed = false;
    }

    pub(crate) fn keep_presumption_of(&mut self, earlier: &Self) {
        self.presumed = earlier.presumed;
    }

    /// Whether a missing write of this replica means that its disk has lost it.
    pub(crate) fn may_have_lost(&self) -> bool {
        !self.is_rebuilding() && !self.is_first_opening
    }

    /// Notes the dots of an earlier incarnation that a peer has and this replica lacks.
    pub(crate) fn note_lost(&mut self, actor: ActorId, theirs: &Entry, own: &Entry) {
        let missing = theirs.minus(own);
        if self.lost.len() + missing.len() <= RUNS_MAX {
            self.lost.insert_runs(actor, &missing);
        }
    }

    pub(crate) fn writes_lost(&self) -> u64 {
        self.lost.count()
    }
}
