//! Deletes the chosen keys of one partition.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::object::{Lapse, value_row};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, ELEMENTS_MAX, Effect, RequestError, View};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition, StoreError, Write};

use crate::collections::clear::{Writes, beside_value, some_of_many};
use crate::shard::Shard;

/// Deletes the first keys, as many as fit in one commit. Returns the key that was too large for it, if
/// any: some of its elements are gone, and the others must follow. An error leaves the keys.
pub(super) fn evict<'a>(
    shard: &mut Shard,
    call: &mut Call<'_>,
    view: &View,
    id: PartitionId,
    keys: impl IntoIterator<Item = &'a Bytes>,
) -> Option<Bytes> {
    let (group, wall_ms) = (view.group(id), call.now().wall_ms);
    let copy = shard.partitions.get_mut(&id)?;
    copy.meet(&group.receivers(), view.is_single());
    let (mut writes, mut gone, mut unfinished) = (Writes::new(), Vec::new(), None);
    for key in keys {
        match beside_value(copy, key, None, (wall_ms, false)) {
            Err(RequestError::InSteps(_)) => {
                writes.append(&mut some_of_many(copy, key, ELEMENTS_MAX).ok()?);
                unfinished = Some(key.clone());
                break;
            }
            elements => writes.extend(elements.ok()?.unwrap_or_default()),
        }
        writes.insert(value_row(key.clone()), Write::Delete);
        gone.push(key.clone());
        if writes.len() >= ELEMENTS_MAX {
            break;
        }
    }
    copy.warm(writes.keys().map(|row| &row[..]));
    let pushes = if copy.breaks(InjectedFault::EvictWinnerOnly) {
        delete_winners(copy, writes, wall_ms)
    } else {
        copy.write_all(writes.into_iter(), wall_ms)
    };
    let pushes = pushes
        .inspect_err(|error| call.storage_failed(id, error))
        .ok()?;
    if pushes.is_empty() {
        return None;
    }
    for push in pushes.into_iter().filter(|_| !group.pushed.is_empty()) {
        call.push_to(group.near(), &Arc::new(push));
    }
    let lapse = Lapse::Evicted;
    call.extend(gone.into_iter().map(|key| Effect::Expired { key, lapse }));
    shard.wait_queues.call(call, copy);
    unfinished
}

/// N59.
fn delete_winners(
    copy: &mut Partition,
    writes: Writes,
    wall_ms: u64,
) -> Result<Vec<Push>, StoreError> {
    let mut pushes = Vec::new();
    for (row, write) in writes {
        let versions = copy.versions(&row)?;
        let winner = versions.iter().max_by_key(|(_, version)| version.hlc);
        let context = VersionVector::from_iter(winner.map(|(dot, _)| (dot.actor, dot.n)));
        pushes.extend(copy.write(row, write, Some(&context), wall_ms)?);
    }
    Ok(pushes)
}
