//! The running backups and restores, by client.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::Clock;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Ordered, Rank};
use netdb_store::{FullSource, Restore, RestoreEnd};

use super::TransferError;
use super::catch_up::CatchUp;
use crate::snapshot::NodeSnapshot;

/// Backups that run at the same time. The engine keeps replaced data for each.
pub(super) const BACKUPS_MAX: usize = 2;

/// Most snapshots that wait to be taken: far more than a server's saves and downloads.
pub(super) const SNAPSHOTS_MAX: usize = 64;

/// Restores that run at the same time. Each stages one partition after another.
pub(super) const RESTORES_MAX: usize = 1;

/// A client that asks for nothing for this long is forgotten. Longer than a busy disk makes a
/// client wait.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(60);

/// A running backup.
pub(crate) struct Backup {
    pub(crate) catch_up: CatchUp,
    pub(crate) source: BackupSource,
    pub(crate) sending: Option<Sending>,
    /// Since when the next partition has been removing or merging rows.
    pub(crate) waits_since: Option<Instant>,
}

/// What the partitions of a backup are read from.
pub(crate) enum BackupSource {
    /// Not chosen yet: the node is catching up, or waiting for a snapshot.
    Awaited,
    /// One snapshot of all partitions.
    OneMoment(NodeSnapshot),
    /// A snapshot of each partition, taken when the backup reaches it.
    EachPartition,
}

/// The partition that is being sent.
#[derive(Debug)]
pub(crate) struct Sending {
    pub(crate) partition: PartitionId,
    pub(crate) source: FullSource,
    /// The number of the partition's next piece.
    pub(crate) sequence: u32,
}

/// A running restore.
#[derive(Debug, Default)]
pub(crate) struct Restoring {
    /// The partition that is being received.
    pub(crate) staged: Option<(PartitionId, Restore)>,
    /// The partition that was received completely and is being installed, with its end until that
    /// has begun.
    pub(crate) ending: Option<(PartitionId, Option<RestoreEnd>)>,
    /// The clock of each restored partition, right after its restore.
    pub(crate) clocks: BTreeMap<PartitionId, Clock>,
    /// The number of the fsync that covers everything restored.
    pub(crate) synced_by: u64,
    /// When the other members were last told that there is new data.
    pub(crate) told: Instant,
}

#[derive(Debug)]
struct TransferSlot<T> {
    used: Instant,
    /// `None` while a step uses it.
    state: Option<T>,
}

/// All running backups, or all running restores.
pub(crate) struct Running<T> {
    what: &'static str,
    limit: usize,
    slots: Ordered<BTreeMap<u64, TransferSlot<T>>>,
}

impl<T> Running<T> {
    pub(super) fn new(what: &'static str, limit: usize) -> Self {
        Self {
            what,
            limit,
            slots: Ordered::new(Rank::Node, BTreeMap::new()),
        }
    }

    /// Begins a transfer for `client`, in place of its last one.
    pub(crate) fn begin(&self, now: Instant, client: u64, state: T) -> Result<(), TransferError> {
        let mut slots = self.slots.lock();
        if slots.len() >= self.limit && !slots.contains_key(&client) {
            return Err(TransferError::Busy {
                what: self.what,
                limit: self.limit,
            });
        }
        let state = Some(state);
        slots.insert(client, TransferSlot { used: now, state });
        Ok(())
    }

    pub(crate) fn has(&self, client: u64) -> bool {
        self.slots.lock().contains_key(&client)
    }

    /// Runs a step on the client's state, without a lock. A failed step ends the transfer.
    pub(crate) fn step<R>(
        &self,
        now: Instant,
        client: u64,
        step: impl FnOnce(&mut T) -> Result<R, TransferError>,
    ) -> Result<R, TransferError> {
        let state = self
            .slots
            .lock()
            .get_mut(&client)
            .and_then(|slot| slot.state.take());
        let mut state = state.ok_or(TransferError::NotBegun { what: self.what })?;
        let done = step(&mut state);
        let mut slots = self.slots.lock();
        if done.is_err() {
            slots.remove(&client);
        } else if let Some(slot) = slots.get_mut(&client) {
            *slot = TransferSlot {
                used: now,
                state: Some(state),
            };
        }
        done
    }

    /// Forgets the clients that `is_gone` names, given their numbers and when they last asked.
    pub(super) fn forget(&self, is_gone: impl Fn(u64, Instant) -> bool) {
        self.slots
            .lock()
            .retain(|client, slot| !is_gone(*client, slot.used));
    }

    /// Calls `work` with each state that no step uses now.
    pub(crate) fn for_each(&self, work: impl FnMut(&mut T)) {
        self.slots
            .lock()
            .values_mut()
            .filter_map(|slot| slot.state.as_mut())
            .for_each(work);
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.slots.lock().len()
    }
}
