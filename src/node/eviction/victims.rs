//! Evicts the chosen keys of one partition: by a plain delete, or by a decision.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::eviction::EvictionPolicy;
use netdb_core::object::{Decimal, Lapse, Name, Namespace, shared_key_of, tombstones_prefix};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, ELEMENTS_MAX, Effect, RequestError, View};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition, StoreError};

use super::{DataUsage, Evictor};
use crate::collections::clear::Writes;
use crate::collections::evicting::{KeyRemoval, hidden_rows};
use crate::copies::Copies;
use crate::shard::Shard;

impl Evictor {
    /// Evicts the first keys, as many as fit in one commit, or proposes their eviction. An error leaves
    /// the keys.
    pub(super) fn evict<'a>(
        &mut self,
        copies: &Copies,
        usage: &DataUsage,
        shard: &mut Shard,
        call: &mut Call<'_>,
        id: PartitionId,
        keys: impl Iterator<Item = &'a Bytes>,
    ) -> Result<(), RequestError> {
        let (view, mut wall_ms) = (copies.view(), call.now().wall_ms);
        let copy = shard.partition(id).ok_or(RequestError::Rebuilding(id.0))?;
        let has_decisions = self.proposals.may_race(copies, copy);
        let mut writes = Writes::new();
        for key in keys {
            if has_decisions && has_parts(copy, key)? {
                let policy = usage.policies[Namespace::of(key).index()];
                let only_expiring = matches!(policy, EvictionPolicy::Volatile(_));
                self.proposals.propose(call, key, only_expiring);
                continue;
            }
            match KeyRemoval::of(copy, key, wall_ms)? {
                KeyRemoval::Whole(all) => writes.extend(all),
                KeyRemoval::Hiding(hiding, at_ms) => {
                    writes.extend(hiding);
                    wall_ms = at_ms;
                    self.unfinished.push(key.clone());
                }
                KeyRemoval::Hidden => self.unfinished.push(key.clone()),
            }
            if writes.len() >= ELEMENTS_MAX || !self.unfinished.is_empty() {
                break;
            }
        }
        // A peer may just have evicted some of the keys. Those get no write, and no second event.
        let rows = delete(shard, call, &view, id, writes, wall_ms)?;
        let is_tombstone = |row: &&Bytes| row.starts_with(&tombstones_prefix(row));
        let pages = rows.iter().filter(|row| Name::of(row) == Name::Page);
        (self.unfinished).extend(pages.filter(is_tombstone).map(shared_key_of));
        let (gone, lapse) = (
            BTreeSet::from_iter(rows.iter().map(shared_key_of)),
            Lapse::Evicted,
        );
        call.extend(gone.into_iter().map(|key| Effect::Expired { key, lapse }));
        Ok(())
    }

    /// Deletes some of the hidden rows of an evicted key. Returns whether there were any. After an error
    /// they are left to the sweep of expired keys.
    pub(super) fn go_on_with(copies: &Copies, call: &mut Call<'_>, key: &Bytes) -> bool {
        let (id, wall_ms) = (copies.keyspace().partition_of(key), call.now().wall_ms);
        let (view, shard) = (copies.view(), &mut *copies.shard_of(id).lock());
        let hidden = shard
            .partition(id)
            .map(|copy| hidden_rows(copy.keys(), key, wall_ms));
        let writes = hidden.and_then(Result::ok).unwrap_or_default();
        delete(shard, call, &view, id, writes, wall_ms).is_ok_and(|rows| !rows.is_empty())
    }
}

/// Whether a concurrent decision could leave a part of the key: some elements, some pages of a long
/// string, or one addition to a number. Any other write of a value replaces all of that value.
fn has_parts(copy: &Partition, key: &Bytes) -> Result<bool, StoreError> {
    if copy.keys().has_collections() && copy.keys().has_rows_of_elements(key)? {
        return Ok(true);
    }
    let value = copy.keys().value_of(key, 0)?;
    Ok(value.is_some_and(|shown| shown.head().is_some() || Decimal::parse(&shown.value).is_some()))
}

/// Commits writes for which nobody waits, and pushes them. Returns the rows that have changed.
fn delete(
    shard: &mut Shard,
    call: &mut Call<'_>,
    view: &View,
    id: PartitionId,
    writes: Writes,
    wall_ms: u64,
) -> Result<Vec<Bytes>, StoreError> {
    let Some(copy) = shard.partitions.get_mut(&id).filter(|_| !writes.is_empty()) else {
        return Ok(Vec::new());
    };
    let group = view.group(id);
    copy.meet(&group.receivers(), view.is_single());
    copy.rows().warm(writes.keys().map(|row| &row[..]));
    let pushes = if copy.breaks(InjectedFault::EvictWinnerOnly) {
        delete_winners(copy, writes, wall_ms)
    } else {
        copy.writer().write_all(writes.into_iter(), wall_ms)
    };
    let pushes = pushes.inspect_err(|error| call.storage_failed(id, error))?;
    let rows = Vec::from_iter(pushes.iter().map(|push| push.key.clone()));
    for push in pushes.into_iter().filter(|_| !group.pushed.is_empty()) {
        call.push_to(group.near(), &Arc::new(push));
    }
    shard.wait_queues.call(call, copy);
    Ok(rows)
}

/// The injected fault N59: deletes only the winning version of each row.
fn delete_winners(
    copy: &mut Partition,
    writes: Writes,
    wall_ms: u64,
) -> Result<Vec<Push>, StoreError> {
    let mut pushes = Vec::new();
    for (row, write) in writes {
        let versions = copy.rows().versions(&row)?;
        let winner = versions.iter().max_by_key(|(_, version)| version.hlc);
        let context = VersionVector::from_iter(winner.map(|(dot, _)| (dot.actor, dot.n)));
        pushes.extend(copy.writer().write(row, write, Some(&context), wall_ms)?);
    }
    Ok(pushes)
}
