//! What tests and benchmarks ask of a partition, and the product does not.

use netdb_core::clock::Clock;

use crate::StoreError;
use crate::exchange::Push;
use crate::partition::{Applied, ExpirySweep, Partition};

impl Partition {
    /// Applies one write of another replica.
    ///
    /// # Errors
    /// As [`apply_pushes`](Self::apply_pushes).
    pub fn apply_push(&mut self, push: Push, wall_ms: u64) -> Result<Applied, StoreError> {
        let applied = self.apply_pushes([push], wall_ms).pop();
        applied.unwrap_or(Err(StoreError::Poisoned(self.rows.id())))
    }

    /// Forces the partition's engine to disk.
    pub fn fsync(&self) -> Result<(), StoreError> {
        Ok(self.rows.engine().fsync()?)
    }

    /// The clock after the current merge. It already describes what a lookup of a key returns.
    pub fn clock_to_be(&self) -> Clock {
        let mut clock = self.rows.clock().clone();
        if let Some(arrival) = self.rows.arriving_clock() {
            clock.join(arrival);
        }
        clock
    }
}

/// Everything that has expired by this time.
impl From<u64> for ExpirySweep {
    fn from(wall_ms: u64) -> Self {
        Self {
            wall_ms,
            written_since_ms: 0,
            deletes_since_ms: 0,
        }
    }
}
