//! What a node reads when it starts.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use arc_swap::ArcSwap;
use netdb_core::machine::Now;
use netdb_core::placement::SYSTEM;
use netdb_replication::{NodeStorage, Ordered, Rank, View};
use netdb_store::engine::Engine;
use netdb_store::{Changes, Partition, StoreError};
use rand::Rng;
use rand::rngs::SmallRng;

use super::bundle_parts::BundleParts;
use super::databases::KnownOrder;
use super::install_timer::InstallTimer;
use super::{Copies, CopyParams, new_actor};
use crate::leases::Leases;
use crate::shard::{Partitions, Shard};

/// Most locks over which the partitions are divided. More than cores, so that two threads seldom
/// meet; few enough to visit all of them in each round of housekeeping.
const SHARDS_MAX: usize = 32;

impl Copies {
    /// Opens every partition of `engine`, each under a fresh actor (PROTOCOL R1). If the node `is_new`
    /// and so remembers no cluster, its copies count as incomplete.
    pub(crate) fn open(
        params: CopyParams,
        engine: &Arc<dyn Engine>,
        view: View,
        is_new: bool,
        mut rng: SmallRng,
        now: Now,
    ) -> Result<Self, StoreError> {
        let CopyParams {
            options,
            timeout,
            durability,
            gate,
        } = params;
        let [changes, system_changes] = [Arc::<Changes>::default(), Arc::default()];
        let count = usize::from(options.keyspace.partitions).min(SHARDS_MAX);
        let mut shards: Vec<_> = (0..count).map(|_| Partitions::new()).collect();
        let actor = new_actor(view.me, &mut rng);
        for id in options.keyspace.all_and_system() {
            let told = if id == SYSTEM {
                &system_changes
            } else {
                &changes
            };
            let mut partition = Partition::open(id, actor.numbered(id.0), engine.clone(), options)?
                .telling(told.clone());
            // A repair may have marked a missing partition as complete; mark it incomplete again.
            if is_new || partition.clock().is_empty() && !view.group(id).should_hold {
                partition.presume_rebuilding();
            }
            // Pack here too: a node that restarts often may never reach its housekeeping.
            partition.pack()?;
            shards[usize::from(id.0) % count].insert(id, partition.into());
        }
        let (me, view) = (view.me, Arc::new(view));
        let leases = Arc::new(Leases::new(options, view.clone(), now.mono, rng.next_u64()));
        let shard = |partitions| {
            let shard = Shard::new(partitions, leases.clone(), timeout, rng.next_u64());
            Ordered::new(Rank::Shard, shard)
        };
        Ok(Self {
            me,
            options,
            shards: shards.into_iter().map(shard).collect(),
            storage: NodeStorage::new(engine, durability),
            gate,
            databases: KnownOrder::following(&system_changes, &changes),
            changes,
            system_changes,
            view: ArcSwap::new(view),
            leases,
            bundle_parts: BundleParts::new(options.keyspace),
            view_since: Ordered::new(Rank::Detail, now.mono),
            timeout: Ordered::new(Rank::Detail, timeout),
            extended_timeout: Ordered::new(Rank::Detail, timeout),
            installs: InstallTimer::new(now.mono),
            expiries_since_ms: AtomicU64::new(0),
            expiries_reported_ms: AtomicU64::new(0),
            rng: Ordered::new(Rank::Detail, rng),
        })
    }

    /// Opens every partition again, each under a fresh actor, on `engine`, which replaces the failed one.
    /// After an error nothing was changed.
    ///
    /// After a failed commit, a partition issues no dot until it is opened again (PROTOCOL R1): its last
    /// batch may or may not be on the disk. After a failed fsync, that is true for all partitions and
    /// everything not synced. Peers send what was lost, like any other missing data.
    pub(crate) fn reopen(
        &self,
        engine: &Arc<dyn Engine>,
        mut rng: SmallRng,
    ) -> Result<(), StoreError> {
        let (actor, mut fresh) = (new_actor(self.me, &mut rng), Vec::new());
        for shard in self.each_shard() {
            let opened = shard
                .partitions()
                .map(|copy| copy.reopened(actor.numbered(copy.id().0), engine.clone()));
            fresh.push(opened.collect::<Result<Vec<_>, _>>()?);
        }
        self.storage.replace_engine(engine.clone());
        self.leases.begin_anew();
        for (mut shard, partitions) in self.each_shard().zip(fresh) {
            // Requests that wait for replies to the old partitions time out.
            shard.quorums.distrust();
            for partition in partitions {
                shard.sync.forget(partition.id());
                shard.partitions.insert(partition.id(), partition.into());
            }
        }
        // The leases are reset again, because a promise may have been compared with the old copies
        // in the meantime.
        self.leases.begin_anew();
        Ok(())
    }
}
