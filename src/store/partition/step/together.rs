//! Steps of several partitions as one commit.

use std::sync::Arc;

use crate::engine::{Engine, Overlay};
use crate::partition::log::DotLog;
use crate::partition::table::RowTable;
use crate::{Partition, StoreError};

impl Partition {
    /// Lets `work` write to each of the partitions, which share an engine.
    /// All of that is stored, or none of it, also after a crash.
    pub fn together(
        partitions: &mut [&mut Self],
        mut work: impl FnMut(&mut Self) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let Some(engine) = partitions.first().map(|first| first.engine.clone()) else {
            return Ok(());
        };
        let (mut batches, mut before) = (Vec::new(), Vec::new());
        let worked = partitions.iter_mut().try_for_each(|partition| {
            before.push((partition.clock.clone(), partition.table.totals().clone()));
            let overlay = Arc::new(Overlay::above(
                partition.engine.clone(),
                partition.actor.incarnation,
            ));
            let own = partition.store_in(overlay.clone());
            let worked = work(partition);
            partition.store_in(own);
            batches.extend(overlay.take());
            worked
        });
        let is_tried = worked.is_ok() && !batches.is_empty();
        let stored = match is_tried {
            true => engine.commit_all(&batches).map_err(StoreError::from),
            false => worked,
        };
        if stored.is_err() {
            // Memory is ahead of the engine: a clock with dots whose rows are missing would spread
            // deletions (R13).
            for (partition, (clock, totals)) in partitions.iter_mut().zip(before) {
                let (id, keyspace) = (partition.id, partition.options.keyspace);
                let (engine, seed) = (partition.engine.clone(), partition.actor.incarnation);
                partition.end_draft();
                partition.table = RowTable::new(id, keyspace, engine, totals, seed);
                partition.log = DotLog::after(&clock);
                partition.clock = clock;
                partition.poisoned |= is_tried;
            }
        }
        stored
    }

    /// Replaces the engine, and returns the former one.
    fn store_in(&mut self, engine: Arc<dyn Engine>) -> Arc<dyn Engine> {
        self.table.store_in(engine.clone());
        std::mem::replace(&mut self.engine, engine)
    }
}
