//! Handles an engine that failed, and the engine that is opened in its place.
//!
//! After a failed commit, a partition issues no dot until it is opened again under a fresh actor
//! (PROTOCOL R1): its last batch may or may not be on the disk. After a failed fsync, that is true
//! for all partitions and everything not synced. So all partitions are opened again, with the
//! clocks that the disk has. Peers send what was lost, like any other missing data.

use std::sync::Arc;

use netdb_store::engine::Engine;
use netdb_store::{Partition, StoreError};
use rand::rngs::SmallRng;

use crate::consensus::inbox::GroupInput;
use crate::data::{Data, new_actor};
use crate::shard::Shard;

impl Data {
    /// The engine has failed and may lose everything that was not synced. So no waiting write
    /// counts this node among the replicas that have it.
    pub fn distrust(&self) {
        self.inbox.leave(GroupInput::EngineFailed);
        for shard in self.shards.all() {
            shard.lock().distrust();
        }
    }

    /// Opens every partition again, each under a fresh actor, on `engine`, which replaces the
    /// failed one. Running backups, restores and full syncs end.
    ///
    /// # Errors
    /// If a partition cannot be read completely. Then nothing was changed.
    pub fn reopen(&self, engine: &Arc<dyn Engine>, mut rng: SmallRng) -> Result<(), StoreError> {
        let mut fresh: Vec<Vec<Partition>> = Vec::with_capacity(self.shards.all().len());
        for shard in self.shards.all() {
            let shard = shard.lock();
            let opened = shard
                .partitions()
                .map(|partition| partition.reopened(new_actor(self.me, &mut rng), engine.clone()));
            fresh.push(opened.collect::<Result<_, _>>()?);
        }
        self.storage.replace_engine(engine.clone());
        for (shard, partitions) in self.shards.all().iter().zip(fresh) {
            let mut shard = shard.lock();
            // Requests that wait for replies to the old partitions time out.
            shard.distrust();
            shard.sources.clear();
            shard.fetches.clear();
            shard.partitions = partitions.into_iter().map(|p| (p.id(), p.into())).collect();
        }
        self.inbox.leave(GroupInput::EngineReopened);
        *self.transfers.lock() = Default::default();
        self.anti_entropy.lock().fall_back();
        Ok(())
    }
}

impl Shard {
    fn distrust(&mut self) {
        self.unsynced.clear();
        self.writes.retract();
    }
}
