//! Frozen copies: a partition as it was at one moment, which is read without any lock.

use std::sync::Arc;

use super::Partition;
use super::rows::removing::Removing;
use super::table::RowTable;
use crate::StoreError;
use crate::engine::FrozenEngine;

impl Partition {
    /// Whether a [frozen](Self::frozen) copy would show all that clients see here.
    pub fn can_freeze(&self) -> bool {
        !self.is_rebuilding() && !self.is_taking_in() && !self.is_clearing
    }

    /// A copy that no later write changes, and that takes no writes. No row is read or copied, but the
    /// engine keeps replaced data until the copy is dropped.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`]: the engine is closed.
    pub fn frozen(&self) -> Result<Self, StoreError> {
        let snapshot = self.table.told(self.engine.snapshot(self.id))?;
        let (engine, totals) = (
            Arc::new(FrozenEngine::of(snapshot)),
            self.table.totals().clone(),
        );
        let (keyspace, seed) = (self.options.keyspace, self.actor.incarnation);
        let table = RowTable::new(self.id, keyspace, engine.clone(), totals, seed);
        Ok(Self {
            removing: self.removing.as_ref().map(Removing::for_draft),
            ..Self::of_table(
                self.id,
                self.actor,
                engine,
                self.options,
                self.clock.clone(),
                table,
            )
        })
    }
}
