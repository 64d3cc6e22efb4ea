//! Commits the writes of decisions to the copies.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Ordered};
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};

use crate::data::Data;
use crate::shards::Shards;

impl Data {
    /// Merges the writes of decisions into the copies, in one commit. Returns whether none was refused.
    pub(crate) fn merge_decided<'a>(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        all: impl Iterator<Item = &'a Push>,
    ) -> Result<bool, StoreError> {
        let mut pushes = Vec::from_iter(all);
        pushes.sort_by_key(|push| push.partition);
        let of_each = pushes.chunk_by(|one, next| one.partition == next.partition);
        let of_each = BTreeMap::from_iter(of_each.map(|own| (own[0].partition, own)));
        let ids = BTreeSet::from_iter(of_each.keys().copied());
        let stored = self.shards.with_partitions(&ids, |copies| {
            let own = copies.iter_mut().map(|copy| (of_each[&copy.id()], copy));
            let mut own = Vec::from_iter(own.map(|(pushes, copy)| (&mut **copy, pushes)));
            let refusals = Partition::apply_decided(&mut own, call.now().wall_ms)?;
            for (id, refusal) in &refusals {
                call.refused(from, *id, *refusal);
            }
            Ok(refusals.is_empty() && own.len() == ids.len())
        });
        if let Some((id, error)) = ids.first().zip(stored.as_ref().err()) {
            call.storage_failed(*id, error);
        }
        for id in ids {
            let mut shard = self.shards.of(id).lock();
            shard.call_waiting(call, id);
            if shard.try_early(call, id) {
                self.installs.start(call);
            }
        }
        stored
    }
}

impl Shards {
    /// Runs `work` while all these partitions are locked, so that no read sees a part of it.
    pub(crate) fn with_partitions<T>(
        &self,
        ids: &BTreeSet<PartitionId>,
        work: impl FnOnce(&mut [&mut Partition]) -> T,
    ) -> T {
        Ordered::lock_all(ids.iter().map(|id| self.of(*id)), |shards| {
            let all = shards.iter_mut().flat_map(|shard| &mut shard.partitions);
            let mut copies = Vec::from_iter(
                all.filter(|(id, _)| ids.contains(id))
                    .map(|(_, copy)| &mut **copy),
            );
            work(&mut copies)
        })
    }
}
