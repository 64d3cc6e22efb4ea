//! The running backups and restores, by client.

use std::collections::BTreeMap;
use std::time::Duration;

use netdb_core::clock::Clock;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_store::{FullSource, Restore, RestoreEnd};

use super::TransferError;
use super::catch_up::{CatchUp, CatchUpQuery};

/// Backups that run at the same time. Each holds a snapshot of one partition. `catch_up` relies on
/// this limit.
const BACKUPS_MAX: usize = 2;

/// Restores that run at the same time. Each stages one partition after another.
const RESTORES_MAX: usize = 1;

/// A client that asks for nothing for this long is forgotten. Longer than a busy disk makes a
/// client wait.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// A running backup.
#[derive(Debug)]
pub(crate) struct Backup {
    pub(super) catch_up: CatchUp,
    pub(super) sending: Option<Sending>,
}

/// The partition that is being sent.
#[derive(Debug)]
pub(super) struct Sending {
    pub(super) partition: PartitionId,
    pub(super) source: FullSource,
    /// The number of its next piece.
    pub(super) sequence: u32,
}

/// A running restore.
#[derive(Debug, Default)]
pub(crate) struct Restoring {
    /// The partition that is being received.
    pub(super) staged: Option<(PartitionId, Restore)>,
    /// The partition that was received completely and is being installed, with its end until that
    /// has begun.
    pub(super) ending: Option<(PartitionId, Option<RestoreEnd>)>,
    /// The clock of each restored partition, right after its restore.
    pub(super) clocks: BTreeMap<PartitionId, Clock>,
    /// The number of the fsync that covers everything restored.
    pub(super) synced_by: u64,
    /// When the other members were last told that there is new data.
    pub(super) told: Instant,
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
    fn new(what: &'static str, limit: usize) -> Self {
        Self {
            what,
            limit,
            slots: BTreeMap::new(),
        }
    }

    /// Begins one, and replaces the client's last one.
    pub(super) fn begin(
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
    pub(super) fn take(&mut self, client: u64) -> Result<T, TransferError> {
        let slot = self.slots.get_mut(&client);
        let state = slot.and_then(|slot| slot.state.take());
        state.ok_or(TransferError::NotBegun { what: self.what })
    }

    /// Returns the client's state, unless it was forgotten meanwhile. Without a state, the client is
    /// forgotten now.
    pub(super) fn back(&mut self, now: Instant, client: u64, state: Option<T>) {
        if state.is_none() {
            self.slots.remove(&client);
        } else if let Some(slot) = self.slots.get_mut(&client) {
            *slot = TransferSlot { used: now, state };
        }
    }

    /// Forgets the client's state.
    pub(super) fn forget(&mut self, client: u64) {
        self.slots.remove(&client);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    fn forget_idle(&mut self, now: Instant) {
        self.slots.retain(|_, slot| now.since(slot.used) < IDLE_MAX);
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }
}

/// The running backups and restores.
#[derive(Debug)]
pub(crate) struct Transfers {
    pub(crate) backups: Running<Backup>,
    pub(crate) restores: Running<Restoring>,
}

impl Default for Transfers {
    fn default() -> Self {
        Self {
            backups: Running::new("backup", BACKUPS_MAX),
            restores: Running::new("restore", RESTORES_MAX),
        }
    }
}

impl Transfers {
    /// Forgets clients that have fallen silent.
    pub(crate) fn forget_idle(&mut self, now: Instant) {
        self.backups.forget_idle(now);
        self.restores.forget_idle(now);
    }

    /// Tells all running backups of an answer. Returns their next questions.
    pub(super) fn catching_up(
        &mut self,
        mut tell: impl FnMut(&mut CatchUp) -> Option<CatchUpQuery>,
    ) -> Vec<CatchUpQuery> {
        let slots = self.backups.slots.values_mut();
        let backups = slots.filter_map(|slot| slot.state.as_mut());
        backups
            .filter_map(|backup| tell(&mut backup.catch_up))
            .collect()
    }
}
