//! The rows of a partition with their clock. All other parts of a partition read and commit through
//! [`Rows`], which calls none of them.
//!
//! `read` finds rows, and `step` commits them. Three changes are too large for one step, and lookups
//! show their result before the rows do: `taking_in` merges a large copy and clears a dropped one, and
//! `removal` deletes a range.

pub(super) mod advance;
pub(super) mod arrival;
mod committer;
#[cfg(any(test, feature = "testing"))]
#[path = "../tests/forging.rs"]
mod forging;
mod loss;
mod read;
mod removal;
mod removing;
mod step;
mod survivors;
mod taking_in;

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, COUNTER_MAX, Clock, Dot};
use netdb_core::placement::PartitionId;

use self::arrival::Arrival;
use self::committer::Committer;
use self::loss::Recovery;
use self::removing::Removing;
use crate::engine::{Batch, Engine, FrozenEngine, Loaded, Overlay, Unfinished};
use crate::partition::options::{EXPIRE_KEYS_MAX, Options};
use crate::partition::sync::shelf::Shelves;
use crate::partition::table::RowTable;
use crate::{InjectedFault, StoreError};

/// The rows of one replica of a partition, and the clock that says which writes they hold.
pub struct Rows {
    id: PartitionId,
    actor: ActorId,
    engine: Arc<dyn Engine>,
    options: Options,
    clock: Clock,
    table: RowTable,
    committer: Committer,
    shelves: Shelves,
    arrival: Option<Arrival>,
    removing: Option<Removing>,
    /// The rows belong to a dropped copy and are being removed step by step.
    is_clearing: bool,
    recovery: Recovery,
    /// The clock is stored in many records: see [`pack`](Self::pack).
    is_scattered: bool,
    /// Rows may have residual contexts that the clock covers by now.
    has_to_strip: Cell<bool>,
    /// The keys that have got a new expiry time after an earlier one had passed. The index no longer
    /// leads the sweep to their expired elements. A key that is missing here is noted at its next `EXPIRE`.
    renewed: BTreeSet<Bytes>,
}

impl Rows {
    /// The rows in `engine`, from which the clock and the sums are `loaded`.
    pub(super) fn open(
        id: PartitionId,
        actor: ActorId,
        engine: Arc<dyn Engine>,
        options: Options,
        mut loaded: Loaded,
    ) -> Result<Self, StoreError> {
        loaded.clock.settle(&[actor]);
        if loaded.clock.hash() != loaded.summary.clock {
            return Err(StoreError::Damaged {
                partition: id,
                what: "a clock that is not of the last batch",
            });
        }
        let (totals, seed) = (loaded.summary.totals, actor.incarnation);
        // The last incarnation may have ended between two steps of stripping.
        let has_to_strip = Cell::new(!totals.residuals.is_empty());
        let table = RowTable::new(id, options.keyspace, engine.clone(), totals, seed);
        let mut rows = Self {
            has_to_strip,
            recovery: Recovery::new(loaded.rebuilding),
            is_scattered: loaded.is_scattered,
            ..Self::of_table(id, actor, engine, options, loaded.clock, table)
        };
        match loaded.unfinished {
            Some(Unfinished::Arrival(number)) => {
                let arrival = Arrival::again(&mut rows.shelves, number)?;
                rows.table.expect(Some(arrival.clock()));
                rows.arrival = Some(arrival);
            }
            Some(Unfinished::Range(number)) => {
                rows.removing = Some(Removing::again(&mut rows.shelves, number)?);
                rows.find_survivors(None);
            }
            Some(Unfinished::Clearing) => rows.is_clearing = true,
            None => {}
        }
        Ok(rows)
    }

    /// The rows of `table`, which are complete and have no change in progress.
    fn of_table(
        id: PartitionId,
        actor: ActorId,
        engine: Arc<dyn Engine>,
        options: Options,
        clock: Clock,
        table: RowTable,
    ) -> Self {
        Self {
            id,
            actor,
            shelves: Shelves::new(engine.clone(), id, actor.incarnation),
            engine,
            options,
            clock,
            table,
            committer: Committer::default(),
            arrival: None,
            removing: None,
            is_clearing: false,
            recovery: Recovery::default(),
            is_scattered: false,
            has_to_strip: Cell::new(false),
            renewed: BTreeSet::new(),
        }
    }

    /// The present state of these rows, in another engine and table.
    fn copy(&self, engine: Arc<dyn Engine>, table: RowTable) -> Self {
        let clock = self.clock.clone();
        Self {
            removing: self.removing.as_ref().map(Removing::for_draft),
            ..Self::of_table(self.id, self.actor, engine, self.options, clock, table)
        }
    }

    /// A copy that shares the cache of these rows, and reads through `overlay`.
    pub(super) fn above(&self, overlay: &Arc<Overlay>) -> Self {
        self.copy(overlay.clone(), self.table.draft(overlay.clone()))
    }

    /// A copy that reads a snapshot of the engine, and so needs no lock.
    pub(super) fn frozen(&self) -> Result<Self, StoreError> {
        let snapshot = self.table.told(self.engine.snapshot(self.id))?;
        let engine = Arc::new(FrozenEngine::of(snapshot));
        let (totals, seed) = (self.table.totals().clone(), self.actor.incarnation);
        let table = RowTable::new(self.id, self.options.keyspace, engine.clone(), totals, seed);
        Ok(self.copy(engine, table))
    }

    /// The partition's number.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The actor of this incarnation: it issues its dots, and identifies its digests.
    pub fn actor(&self) -> ActorId {
        self.actor
    }

    /// Whether the engine [is behind](Engine::is_behind).
    pub fn is_behind(&self) -> bool {
        self.engine.is_behind()
    }

    /// The exact set of dots whose effect is here.
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// A sum over the live versions that have no expiry. Replicas with equal clocks have equal
    /// fingerprints, unless there is a bug. O(1).
    pub fn fingerprint(&self) -> u64 {
        self.table.totals().fingerprint
    }

    /// Whether a test has switched this fault on.
    pub fn breaks(&self, fault: InjectedFault) -> bool {
        self.options.breaks(fault)
    }

    /// The limits and settings of the partition.
    pub fn options(&self) -> &Options {
        &self.options
    }

    pub(super) fn engine(&self) -> &Arc<dyn Engine> {
        &self.engine
    }

    pub(super) fn table(&self) -> &RowTable {
        &self.table
    }

    pub(super) fn committer(&self) -> &Committer {
        &self.committer
    }

    pub(super) fn committer_mut(&mut self) -> &mut Committer {
        &mut self.committer
    }

    pub(super) fn recovery(&self) -> &Recovery {
        &self.recovery
    }

    pub(super) fn recovery_mut(&mut self) -> &mut Recovery {
        &mut self.recovery
    }

    /// Whether this copy is incomplete: a key that is missing here may exist elsewhere.
    pub fn is_rebuilding(&self) -> bool {
        self.recovery.is_rebuilding()
    }

    /// Whether this copy is complete and its rows match its clock.
    pub fn is_whole(&self) -> bool {
        !self.is_rebuilding() && !self.is_arriving()
    }

    /// Refuses reads while a missing key does not prove that the key is absent.
    pub(crate) fn check_readable(&self) -> Result<(), StoreError> {
        if self.is_rebuilding() {
            Err(StoreError::Rebuilding(self.id))
        } else {
            Ok(())
        }
    }

    /// Whether a [frozen](super::Partition::frozen) copy would show all that clients see here.
    pub fn can_freeze(&self) -> bool {
        !self.is_rebuilding() && !self.is_taking_in() && !self.is_clearing
    }

    /// Whether `actor` is an earlier incarnation of this replica.
    pub(super) fn is_earlier(&self, actor: ActorId) -> bool {
        actor.node == self.actor.node && actor != self.actor
    }

    /// The last of the dots that `writes` new writes get; none for no writes.
    pub(super) fn dots_for(&self, writes: usize) -> Result<Option<Dot>, StoreError> {
        let n = self.clock.base(self.actor).saturating_add(writes as u64);
        let last = Dot {
            actor: self.actor,
            n,
        };
        if n > COUNTER_MAX {
            Err(StoreError::ClockFull)
        } else {
            Ok((writes > 0).then_some(last))
        }
    }

    /// Makes a draft issue the dots of `actor` from now on.
    pub(super) fn write_as(&mut self, actor: ActorId) {
        self.actor = actor;
    }

    /// Moves the clock entries of all but the `living` actors aside, so that copying and comparing
    /// clocks costs nothing for them.
    pub(super) fn settle(&mut self, living: impl Iterator<Item = ActorId>) {
        self.clock
            .settle(&Vec::from_iter(living.chain([self.actor])));
    }

    /// Stores the clock entries of earlier incarnations in one record, if they are in many.
    pub(super) fn pack(&mut self) -> Result<(), StoreError> {
        if !std::mem::take(&mut self.is_scattered) {
            return Ok(());
        }
        self.commit(Batch {
            pack: true,
            ..self.unchanged()
        })
    }

    /// The table, for changes that no commit makes: of its cache, and of sums that were missing.
    pub(super) fn table_mut(&mut self) -> &mut RowTable {
        &mut self.table
    }

    /// Notes a key that may have expired elements beside newer ones.
    pub(super) fn note_renewed(&mut self, key: &[u8]) {
        if self.renewed.len() < EXPIRE_KEYS_MAX && !self.renewed.contains(key) {
            self.renewed.insert(Bytes::copy_from_slice(key));
        }
    }

    pub(super) fn take_renewed(&mut self) -> BTreeSet<Bytes> {
        std::mem::take(&mut self.renewed)
    }
}
