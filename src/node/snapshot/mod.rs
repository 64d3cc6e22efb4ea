//! All data of a node at one moment, for RDB files and backups.
//!
//! A decision is applied under the locks of all its partitions. So copies that are frozen under the
//! locks of all shards have each decision whole or not at all, unless they are torn (R40). Freezing
//! reads no rows, and clients go on while the frozen copies are read.
//!
//! Other crates see no rows here: they get the bytes of an RDB file, and the cluster's own values.

mod rdb;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::object::{CollectionKind, DatabaseOrder};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_decisions::Inbox;
use netdb_replication::RequestError;
use netdb_store::{Partition, StoreError};
use thiserror::Error;

pub use self::rdb::RdbSink;
use crate::copies::Copies;

/// Names that are listed at once. Even the longest ones then fit in memory.
const NAMES_AT_ONCE: usize = 256;

/// Why there is no snapshot, or no file of it.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SnapshotError {
    /// The node is no owner of some partition.
    #[error("this node does not hold all keys of the cluster")]
    NotHeld,
    /// A copy is being fetched, restored or emptied.
    #[error("this node is still fetching or removing data; try again, or use another node")]
    Incomplete,
    /// The copies are torn.
    #[error("this node is still catching up with the primary")]
    Torn,
    /// The data cannot be read, or the file cannot be written.
    #[error("{0}")]
    Failed(String),
}

impl From<StoreError> for SnapshotError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<RequestError> for SnapshotError {
    fn from(error: RequestError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Tells whether, and about how much, a node's data has changed between two moments.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChangeMark {
    own_writes: u64,
    clock_hashes: u64,
}

impl ChangeMark {
    pub(crate) fn of(copies: &Copies) -> Self {
        (copies.each_shard()).fold(Self::default(), |mark, shard| {
            shard.partitions().fold(mark, Self::with)
        })
    }

    fn with(self, copy: &Partition) -> Self {
        Self {
            own_writes: self
                .own_writes
                .wrapping_add(copy.clock().base(copy.actor())),
            clock_hashes: self.clock_hashes.wrapping_add(copy.clock().hash()),
        }
    }

    /// The number of this node's own writes since `earlier`, and at least one if anything has changed.
    pub fn changes_since(self, earlier: Self) -> u64 {
        (self.own_writes.saturating_sub(earlier.own_writes)).max(u64::from(self != earlier))
    }
}

/// The frozen copies of all partitions. Every read may wait for the disk.
pub struct NodeSnapshot {
    copies: BTreeMap<PartitionId, Partition>,
    order: DatabaseOrder,
    /// Keys that have expired by this time are left out.
    wall_ms: u64,
}

impl NodeSnapshot {
    /// Freezes all copies, if `is_fit` is true for each.
    pub(crate) fn take(
        copies: &Copies,
        inbox: &Inbox,
        wall_ms: u64,
        is_fit: fn(&Partition) -> bool,
    ) -> Result<Self, SnapshotError> {
        let (view, keyspace) = (copies.view(), copies.keyspace());
        if !keyspace.all().all(|id| view.group(id).is_owner) {
            return Err(SnapshotError::NotHeld);
        }
        let order = copies.database_order(|| ());
        let ids = BTreeSet::from_iter(keyspace.all().chain([SYSTEM]));
        let frozen = copies.with_partitions(&ids, |all| {
            if !all.iter().all(|copy| is_fit(copy)) {
                return Err(SnapshotError::Incomplete);
            }
            // A tear is noted before its rows are merged, so under the locks none is missed.
            if view.wants_group() && keyspace.all().any(|id| inbox.tears_of(id).last().is_some()) {
                return Err(SnapshotError::Torn);
            }
            all.iter()
                .map(|copy| Ok((copy.id(), copy.frozen()?)))
                .collect()
        })?;
        if order != copies.database_order(|| ()) {
            return Err(SnapshotError::Incomplete);
        }
        Ok(Self {
            copies: frozen,
            order,
            wall_ms,
        })
    }

    pub(crate) fn copy(&self, id: PartitionId) -> Option<&Partition> {
        self.copies.get(&id)
    }

    /// The mark of the snapshot's moment.
    pub fn mark(&self) -> ChangeMark {
        self.copies
            .values()
            .fold(ChangeMark::default(), ChangeMark::with)
    }

    /// Whether a field of some hash has an expiry of its own.
    pub fn has_expiring_fields(&self) -> Result<bool, SnapshotError> {
        self.any(|copy| copy.keys().has_expiring_fields())
    }

    /// Whether some key may be a stream.
    pub fn has_streams(&self) -> Result<bool, SnapshotError> {
        let prefix = CollectionKind::Stream.prefix(&[]);
        self.any(|copy| Ok(!copy.rows().row_names(&prefix, None, 1)?.is_empty()))
    }

    fn any(
        &self,
        holds: impl Fn(&Partition) -> Result<bool, StoreError>,
    ) -> Result<bool, SnapshotError> {
        (self.copies.values()).try_fold(false, |found, copy| Ok(found || holds(copy)?))
    }

    /// The values of the cluster's own keys that begin with `prefix`.
    pub fn system_values(&self, prefix: &[u8]) -> Result<Vec<Bytes>, SnapshotError> {
        let system = self.copy(SYSTEM).ok_or(SnapshotError::Incomplete)?;
        let mut values = Vec::new();
        for_each_key(system, prefix, |key| {
            values.extend(
                system
                    .keys()
                    .value_of(key, self.wall_ms)?
                    .map(|shown| shown.value),
            );
            Ok(())
        })?;
        Ok(values)
    }
}

/// Passes on the keys that begin with `prefix`, within its namespace. Some may have expired.
fn for_each_key(
    copy: &Partition,
    prefix: &[u8],
    mut each: impl FnMut(&Bytes) -> Result<(), SnapshotError>,
) -> Result<(), SnapshotError> {
    let mut after: Option<Bytes> = None;
    loop {
        let mut keys = copy
            .keys()
            .names_in(prefix, after.as_deref(), NAMES_AT_ONCE)?;
        keys.iter().try_for_each(&mut each)?;
        if keys.len() < NAMES_AT_ONCE {
            return Ok(());
        }
        after = keys.pop();
    }
}
