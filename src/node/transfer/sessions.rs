//! The running backups and restores, by client.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::Clock;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_store::{FullSource, Restore, RestoreEnd};

use super::TransferError;
use super::catch_up::CatchUp;

/// Backups that run at the same time. Each holds a snapshot of one partition.
pub(super) const BACKUPS_MAX: usize = 2;

/// Restores that run at the same time. Each stages one partition after another.
pub(super) const RESTORES_MAX: usize = 1;

/// A client that asks for nothing for this long is forgotten. Longer than a busy disk makes a
/// client wait.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A running backup.
#[derive(Debug)]
pub(crate) struct Backup {
    pub(crate) catch_up: CatchUp,
    pub(crate) sending: Option<Sending>,
}

/// The partition that is being sent.
#[derive(Debug)]
pub(crate) struct Sending {
    pub(crate) partition: PartitionId,
    pub(crate) source: FullSource,
    /// The number of its next piece.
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
#[derive(Debug)]
pub(crate) struct Running<T> {
    what: &'static str,
    limit: usize,
    slots: BTreeMap<u64, TransferSlot<T>>,
}

impl<T> Running<T> {
    pub(super) fn new(what: &'static str, limit: usize) -> Self {
        Self {
            what,
            limit,
            slots: BTreeMap::new(),
        }
    }

    /// Begins one, and replaces the client's last one.
    pub(crate) fn begin(
        &mut self,
        now: Instant,
        client: u64,
        state: T,
    ) -> Result<(), TransferError> {
        if self.slots.len() >= self.limit && !self.slots.contains_key(&client) {
            return Err(TransferError::Busy {
                what: self.what,
                limit: self.limit,
            });
        }
        let state = Some(state);
        self.slots.insert(client, TransferSlot { used: now, state });
        Ok(())
    }

    /// Takes out the client's state, to use it without a lock; return it with [`back`](Self::back).
    pub(crate) fn take(&mut self, client: u64) -> Result<T, TransferError> {
        let slot = self.slots.get_mut(&client);
        let state = slot.and_then(|slot| slot.state.take());
        state.ok_or(TransferError::NotBegun { what: self.what })
    }

    /// Returns the client's state, unless it was forgotten meanwhile. Without a state, the client is
    /// forgotten now.
    pub(crate) fn back(&mut self, now: Instant, client: u64, state: Option<T>) {
        if state.is_none() {
            self.slots.remove(&client);
        } else if let Some(slot) = self.slots.get_mut(&client) {
            *slot = TransferSlot { used: now, state };
        }
    }

    /// Forgets the client's state.
    pub(crate) fn forget(&mut self, client: u64) {
        self.slots.remove(&client);
    }

    pub(super) fn clear(&mut self) {
        self.slots.clear();
    }

    /// The states that no step uses now.
    pub(crate) fn states(&mut self) -> impl Iterator<Item = &mut T> {
        self.slots
            .values_mut()
            .filter_map(|slot| slot.state.as_mut())
    }

    pub(super) fn forget_idle(&mut self, now: Instant) {
        self.slots.retain(|_, slot| now.since(slot.used) < IDLE_MAX);
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }
}
