//! Waits for a moment at which a node has all acknowledged writes, and only whole decisions.

use std::time::Duration;

use netdb_core::machine::{Instant, Now};
use netdb_replication::{Call, Effect};
use netdb_store::Partition;

use super::catch_up::CatchUp;
use super::{TransferError, Transfers};
use crate::snapshot::{ChangeMark, NodeSnapshot, SnapshotError};

/// How long torn copies may take to be mended: an election, and then a round trip to the primary.
const TORN_WAIT: Duration = Duration::from_secs(10);

/// How long a copy may take to merge a restored partition, or to remove millions of deleted rows.
pub(super) const ARRIVAL_WAIT: Duration = Duration::from_secs(60);

impl Transfers {
    /// The mark of the node's data as it is now.
    pub fn change_mark(&self) -> ChangeMark {
        ChangeMark::of(&self.copies)
    }

    /// A snapshot with all that the reachable members had at the first call with this `ticket`.
    /// None if the caller is to ask again in a moment.
    pub fn poll_snapshot(
        &self,
        now: Now,
        ticket: u64,
        effects: &mut Vec<Effect>,
    ) -> Result<Option<NodeSnapshot>, SnapshotError> {
        let (call, view) = (&mut Call::new(now, effects), self.copies.view());
        if !self
            .copies
            .keyspace()
            .all()
            .all(|id| view.group(id).is_owner)
        {
            return Err(SnapshotError::NotHeld);
        }
        let mut poll = |catch_up: &mut CatchUp| {
            self.catch_up(call, catch_up);
            match catch_up.ended() {
                Some(since) => self.moment(now, since, |copy| copy.rows().can_freeze()),
                None => Ok(None),
            }
        };
        if !self.snapshots.has(ticket) {
            let catch_up = CatchUp::new(
                now.mono,
                self.anti_entropy.new_id(),
                &view,
                self.given(&view),
            );
            self.snapshots.begin(now.mono, ticket, catch_up)?;
        }
        let taken = self
            .snapshots
            .step(now.mono, ticket, |catch_up| Ok(poll(catch_up)))?;
        if !matches!(taken, Ok(None)) {
            self.snapshots.forget(|id, _| id == ticket);
        }
        taken
    }

    /// A snapshot, if `is_fit` is true for all copies. `None` if the copies are torn or incomplete,
    /// and the wait that began at `since` should go on.
    pub(super) fn moment(
        &self,
        now: Now,
        since: Instant,
        is_fit: fn(&Partition) -> bool,
    ) -> Result<Option<NodeSnapshot>, SnapshotError> {
        let waited = now.mono.since(since);
        let can_mend = self.inbox.has_group() && !self.copies.view().reachable.is_empty();
        match NodeSnapshot::take(&self.copies, &self.inbox, now.wall_ms, is_fit) {
            Err(SnapshotError::Torn) if can_mend && waited < TORN_WAIT => Ok(None),
            Err(SnapshotError::Incomplete)
                if waited < ARRIVAL_WAIT
                    && !self.copies.any(|copy| copy.rows().is_rebuilding()) =>
            {
                Ok(None)
            }
            taken => taken.map(Some),
        }
    }
}

impl From<TransferError> for SnapshotError {
    fn from(error: TransferError) -> Self {
        Self::Failed(error.to_string())
    }
}
