//! What a node reads when it starts.

use std::sync::Arc;

use netdb_core::clock::ActorId;
use netdb_core::placement::PartitionId;
use netdb_replication::View;
use netdb_store::engine::Engine;
use netdb_store::{Changes, Options, Partition, StoreError};

use crate::cluster::persisted_state::PersistedState;

/// Most locks over which the partitions are divided. More than cores, so that two threads seldom
/// meet; few enough to visit all of them in each round of housekeeping.
const SHARDS_MAX: usize = 32;

/// All partitions, divided into shards. `fresh` gives each its actor, and whom it tells of changes.
pub(super) fn open_partitions(
    engine: &Arc<dyn Engine>,
    options: Options,
    (view, is_new): (&View, bool),
    mut fresh: impl FnMut(PartitionId) -> (ActorId, Arc<Changes>),
) -> Result<Vec<Vec<Partition>>, StoreError> {
    let count = usize::from(options.keyspace.partitions).min(SHARDS_MAX);
    let mut shards: Vec<Vec<Partition>> = (0..count).map(|_| Vec::new()).collect();
    for id in options.keyspace.all_and_system() {
        let (actor, changes) = fresh(id);
        let mut partition = Partition::open(id, actor, engine.clone(), options)?.telling(changes);
        prepare(&mut partition, view, is_new)?;
        shards[usize::from(id.0) % count].push(partition);
    }
    Ok(shards)
}

/// What the node remembers of its cluster, if anything.
pub(super) fn stored_state(engine: &dyn Engine) -> Result<Option<PersistedState>, StoreError> {
    let note = engine.metadata()?.unwrap_or_default();
    PersistedState::check_format(&note)?;
    Ok(PersistedState::decode(&note))
}

/// Readies a partition that was just opened; `is_new` if the node remembers no cluster.
fn prepare(partition: &mut Partition, view: &View, is_new: bool) -> Result<(), StoreError> {
    // A repair may have marked a missing partition as complete; mark it incomplete again.
    let is_missing = partition.clock().is_empty() && !view.group(partition.id()).should_hold;
    if is_new || is_missing {
        partition.presume_rebuilding();
    }
    // Pack here too: a node that restarts often may never reach its housekeeping.
    partition.pack()?;
    Ok(())
}
