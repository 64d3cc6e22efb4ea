//! Forwarded writes that have run again because their first owner failed (PROTOCOL R61).
//!
//! The first owner may have made the write, and bring it back much later. That first run is concurrent
//! with all writes since, so it would undo a deletion. Every owner therefore remembers the second run,
//! and deletes the first run in the moment of its arrival.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::object::Version;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, RepeatedWrite, View};
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};
use xxhash_rust::xxh3::xxh3_64;

use super::Partitions;

/// Most repeated writes that are remembered for one partition. A failure repeats only the writes that
/// were under way. Further first runs merge like any concurrent write.
const REMEMBERED_MAX: usize = 16_384;

/// For how long a repeated write is remembered while all owners can be reached. Owners compare their
/// copies within seconds.
const REMEMBERED_FOR: Duration = Duration::from_secs(60);

/// The repeated writes of the partitions of one shard.
#[derive(Default)]
pub(crate) struct Repeats {
    partitions: BTreeMap<PartitionId, PartitionRepeats>,
    /// How many writes have ever been added.
    added: u64,
    /// The deletions of first runs since the simulator last looked.
    #[cfg(any(test, feature = "testing"))]
    observed: Vec<Observed>,
}

/// The deletion of first runs, their dots, and the clock after the deletion.
#[cfg(any(test, feature = "testing"))]
type Observed = (Push, VersionVector, netdb_core::clock::Clock);

/// The repeated writes of one row, each with the revision that has added it.
type RowRepeats = BTreeMap<RepeatedWrite, u64>;

#[derive(Default)]
struct PartitionRepeats {
    by_row: BTreeMap<Bytes, RowRepeats>,
    /// The number of the last added write.
    revision: u64,
    len: usize,
    /// When an owner was last found unreachable, in milliseconds since the Unix epoch.
    absence_ms: u64,
}

impl Repeats {
    /// Remembers a push of a write whose first run began before `before_ms`, if it has begun at all.
    pub(crate) fn add_push(&mut self, push: &Push, before_ms: u64) {
        // The first run of a deletion brings nothing back.
        if let Some(version) = push.versions.get(push.dot) {
            let write = RepeatedWrite {
                row: push.key.clone(),
                dot: push.dot,
                value_hash: xxh3_64(&version.value),
                // One clock that is ahead must not make later writes look like the first run.
                before_ms: before_ms.min(version.hlc.wall_ms()),
            };
            self.add(push.partition, write);
        }
    }

    /// Remembers the repeated writes that another owner knows, and deletes their first runs.
    pub(crate) fn learn(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        copy: &mut Partition,
        writes: Vec<RepeatedWrite>,
    ) {
        // The rows of known writes are examined whenever they change.
        let mut rows = Vec::new();
        for write in writes {
            let row = write.row.clone();
            rows.extend(self.add(copy.id(), write).then_some(row));
        }
        self.delete_first_runs(call, view, copy, Some(&rows));
    }

    /// Returns whether the write was added.
    fn add(&mut self, id: PartitionId, write: RepeatedWrite) -> bool {
        let of = self.partitions.entry(id).or_default();
        let is_known =
            (of.by_row.get(&write.row)).is_some_and(|writes| writes.contains_key(&write));
        let is_added = of.len < REMEMBERED_MAX && !is_known;
        if is_added {
            self.added += 1;
            (of.by_row.entry(write.row.clone()).or_default()).insert(write, self.added);
            (of.len, of.revision) = (of.len + 1, self.added);
        }
        is_added
    }

    /// The earliest time that a new write of a row may have. If this node's clock is behind, a write of
    /// the same value would otherwise pass for a first run.
    pub(crate) fn earliest_ms(&self, id: PartitionId, row: &[u8]) -> u64 {
        let times = self.of_row(id, row).map(|write| write.before_ms);
        times.max().unwrap_or(0)
    }

    /// Whether a push looks like the first run of a repeated write.
    pub(crate) fn may_be_first_run(&self, push: &Push) -> bool {
        let mut writes = self.of_row(push.partition, &push.key);
        (push.versions.get(push.dot)).is_some_and(|own| writes.any(|write| may_repeat(write, own)))
    }

    fn of_row(&self, id: PartitionId, row: &[u8]) -> impl Iterator<Item = &RepeatedWrite> {
        let writes = self.partitions.get(&id).and_then(|of| of.by_row.get(row));
        writes.into_iter().flat_map(BTreeMap::keys)
    }

    pub(crate) fn has_any(&self, id: PartitionId) -> bool {
        self.partitions.contains_key(&id)
    }

    /// A number that changes when a write of this partition is added.
    pub(crate) fn revision(&self, id: PartitionId) -> u64 {
        self.partitions.get(&id).map_or(0, |of| of.revision)
    }

    /// The writes of a partition that were added after a [revision](Self::revision).
    pub(crate) fn since(&self, id: PartitionId, revision: u64) -> Vec<RepeatedWrite> {
        let changed = self.partitions.get(&id).filter(|of| of.revision > revision);
        let writes = changed
            .into_iter()
            .flat_map(|of| of.by_row.values())
            .flatten();
        writes
            .filter(|(_, added)| **added > revision)
            .map(|(write, _)| write.clone())
            .collect()
    }

    /// Deletes the first runs in these rows of a copy, or in any. Call it before the lock is released
    /// under which the rows have arrived.
    pub(crate) fn delete_first_runs(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        copy: &mut Partition,
        rows: Option<&[Bytes]>,
    ) {
        let (id, wall_ms) = (copy.id(), call.now().wall_ms);
        let may_write =
            |_: &_| view.group(id).is_owner && !view.is_departing && !copy.rows().is_rebuilding();
        let Some(of) = self.partitions.get(&id).filter(may_write) else {
            return;
        };
        let all = of.by_row.iter().filter(|_| rows.is_none());
        let named = (rows.into_iter().flatten()).filter_map(|row| of.by_row.get_key_value(row));
        copy.meet(&view.group(id).receivers(), false);
        for (row, writes) in all.chain(named) {
            let deleted = first_runs(view, copy, row, writes).and_then(|dots| {
                let pushes = copy.writer().remove_versions(row.clone(), &dots, wall_ms)?;
                #[cfg(any(test, feature = "testing"))]
                self.observed.extend(
                    (pushes.iter()).map(|push| (push.clone(), dots.clone(), copy.clock_to_be())),
                );
                Ok(pushes)
            });
            match deleted {
                Ok(pushes) => {
                    (pushes.into_iter())
                        .for_each(|push| call.push_to(view.group(id), &push.into()));
                }
                Err(error) => return call.storage_failed(id, &error),
            }
        }
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn take_observed(&mut self) -> Vec<Observed> {
        std::mem::take(&mut self.observed)
    }

    /// Forgets the writes whose first runs would have arrived by now.
    pub(crate) fn forget_old(&mut self, wall_ms: u64, view: &View, copies: &Partitions) {
        let since_ms = wall_ms.saturating_sub(REMEMBERED_FOR.as_millis() as u64);
        self.partitions.retain(|id, of| {
            let group = view.group(*id);
            if group.reachable_owners.len() < group.owners.len() {
                of.absence_ms = wall_ms;
            }
            let is_awaited = |write: &RepeatedWrite| {
                let has_it = |copy: &Partition| copy.clock().contains(write.dot);
                write.before_ms.max(of.absence_ms) >= since_ms
                    || group.is_owner && !copies.get(id).is_some_and(|copy| has_it(copy))
            };
            of.by_row.retain(|_, writes| {
                writes.retain(|write, _| is_awaited(write));
                !writes.is_empty()
            });
            of.len = of.by_row.values().map(BTreeMap::len).sum();
            of.len > 0
        });
    }
}

fn may_repeat(write: &RepeatedWrite, version: &Version) -> bool {
    version.hlc.wall_ms() < write.before_ms && write.value_hash == xxh3_64(&version.value)
}

/// The versions of a row that are first runs of these writes. An earlier write of the same value counts
/// too, which orders it before the repeated write.
fn first_runs(
    view: &View,
    copy: &Partition,
    row: &[u8],
    writes: &RowRepeats,
) -> Result<VersionVector, StoreError> {
    let mut dots = VersionVector::new();
    for (dot, version) in copy.rows().versions(row)?.iter() {
        // The first run has replaced the earlier value, so it may go only when the second run is here.
        let is_repeated_by =
            |write: &RepeatedWrite| may_repeat(write, version) && copy.clock().contains(write.dot);
        // Decisions and writes of other regions are made without a look at the repeated writes.
        let is_of_near_owner = !view.may_be_group(dot.actor.node) && !view.is_far(dot.actor.node);
        if is_of_near_owner && version.part.is_none() && writes.keys().any(is_repeated_by) {
            dots.add(dot);
        }
    }
    Ok(dots)
}
