//! Merges a copy that is too large for one batch: a full sync or a backup of a large partition,
//! once all its rows lie on a [`Shelf`] (PROTOCOL 3.6, R16).
//!
//! The new clock cannot be joined before the rows are here: rows that are still missing would count
//! as deleted. Single rows cannot add their dots either: the clock has no room for so many gaps. So
//! the rows are merged first, step by step, and the clock last, in a batch of its own.
//!
//! - *A lookup of a key returns the join* of the stored row and the staged row
//!   ([`Rows::joined`]; N40), whether the row is merged yet or not. Writes use the same join,
//!   because a write must know everything about its key, as `frontier` requires. Joining twice
//!   changes nothing. Lists show keys and elements as they are merged.
//! - *Rows keep the context that the clock does not cover* (R14): a write that replaces a staged
//!   version has it in its residual context, so the next join does not bring it back.
//! - *Peers get no delta or full sync from here until the end*, because the rows hold more than the
//!   clock says. Peers can get the same data from the source.
//! - *The merge always ends.* Every batch records that it is unfinished, and the rows stay on the
//!   shelf until the clock is joined, so the next incarnation continues.

use std::ops::Bound;

use bytes::Bytes;
use netdb_core::clock::{Clock, DotSet};
use netdb_core::object::Row;

use super::Rows;
use super::arrival::{Arrival, TakenIn};
use crate::derived::{Index, IndexChange};
use crate::engine::Unfinished;
use crate::engine::{Batch, Piece};
use crate::injected_fault::InjectedFault;
use crate::partition::applied::Applied;
use crate::partition::rows::advance::Advance;
use crate::partition::sync::restored::RenamedActors;
use crate::partition::sync::shelf::Shelf;
use crate::partition::sync::stage::Aside;
use crate::{Refusal, StoreError};
use netdb_core::clock::HybridClock;

/// Rows merged per step, fewer if they are long. Clients and peers wait for one step at most.
const ROWS_MAX: usize = 256;

/// Rows removed per step.
const CLEARED_MAX: usize = 1024;

/// The most local rows with which another copy is merged in one batch. The merge reads each local
/// row, because the other copy may have deleted it, and clients wait for that.
const LOOKED_AT_ONCE: u64 = 2_048;

/// About how many bytes of memory it takes to remove a row and its index entries.
const ROW_BYTES: u64 = 256;

impl Rows {
    /// Whether the rows do not match the clock: another copy is being merged in, or the rows of a
    /// deleted range or of a dropped copy are being removed.
    pub fn is_arriving(&self) -> bool {
        self.arrival.is_some() || self.is_clearing || self.removing.is_some()
    }

    /// Whether another copy is being merged in, which needs disk space rather than freeing it.
    pub fn is_taking_in(&self) -> bool {
        self.arrival.is_some()
    }

    /// Whether [`take_in`](crate::Partition::take_in) has anything to do.
    pub fn has_arrivals(&self) -> bool {
        self.is_arriving() || self.has_to_strip.get() || self.shelves.are_full()
    }

    /// Begins to merge a staged copy. All its rows must be on the shelf.
    pub(crate) fn begin_arrival(
        &mut self,
        shelf: Shelf,
        live: DotSet,
        clock: Clock,
        names: RenamedActors,
    ) -> Result<Applied, StoreError> {
        if self.arrival.is_some() || self.removing.is_some() {
            return Ok(Applied::Refused(Refusal::Arriving));
        }
        let mut advance = Advance::new(&self.clock);
        advance.join(&clock);
        if !advance.within_limits() {
            return Ok(Applied::Refused(Refusal::ClockFull));
        }
        let arrival = Arrival::begin(shelf, live, clock, names)?;
        self.table.expect(Some(arrival.clock()));
        self.arrival = Some(arrival);
        self.committer.changes().all();
        self.commit(self.unchanged())?;
        Ok(Applied::Arriving)
    }

    /// Does the next step: merges staged rows, or removes rows that are no longer needed.
    pub(crate) fn take_in(
        &mut self,
        hlc: &mut HybridClock,
        wall_ms: u64,
    ) -> Result<TakenIn, StoreError> {
        if self.is_clearing {
            return self.clear_some();
        }
        if self.removing.is_some() {
            return self.remove_some();
        }
        let Some(arrival) = &self.arrival else {
            if self.has_to_strip.get() {
                self.strip_some()?;
            }
            self.shelves.clear_some()?;
            return Ok(TakenIn::Nothing);
        };
        let piece = Piece {
            rows: ROWS_MAX,
            bytes: self.options.delta_bytes,
        };
        // After the last rows, the caller joins the clock: see `end_arrival`.
        let Some((keys, next)) = arrival.next_keys(self.engine.reader(), self.id, piece)? else {
            return Ok(TakenIn::Some);
        };
        self.join_rows(keys, hlc, wall_ms)?;
        if let Some(arrival) = &mut self.arrival {
            arrival.go_on_at(next);
        }
        Ok(TakenIn::Some)
    }

    /// Removes some rows of a dropped copy.
    fn clear_some(&mut self) -> Result<TakenIn, StoreError> {
        let reader = self.engine.reader();
        let names = reader.some_names(self.id, &[], None, CLEARED_MAX)?;
        let indexes = reader.indexed(self.id, Bound::Unbounded, Index::LAST, CLEARED_MAX)?;
        self.is_clearing = !(names.is_empty() && indexes.is_empty());
        let indexes = indexes
            .into_iter()
            .map(|(index, key)| IndexChange::of(index, key, false));
        self.commit(Batch {
            rows: names.into_iter().map(|name| (name, None)).collect(),
            indexes: indexes.collect(),
            ..self.unchanged()
        })?;
        Ok(TakenIn::Some)
    }

    /// Joins the rows of `keys` with their staged rows.
    fn join_rows(
        &mut self,
        keys: Vec<Bytes>,
        hlc: &mut HybridClock,
        wall_ms: u64,
    ) -> Result<(), StoreError> {
        let Some(mut arrival) = self.arrival.take() else {
            return Ok(());
        };
        let mut rows = Vec::new();
        let joined = keys.into_iter().try_for_each(|key| {
            let aside = arrival.row(&key)?;
            if arrival.is_at_stored_rows() && !aside.is_empty() {
                // This key has a staged row, so the pass over the staged rows joins it.
                return Ok(());
            }
            let before = self.table.row(&self.clock, &key)?;
            if let Some(last) = aside.versions.last_hlc() {
                hlc.observe(last, wall_ms);
            }
            let after = join_row(self, &arrival, &before, &aside);
            let changed = after.clone().unwrap_or_default();
            arrival.count(&aside, &before, &changed, wall_ms);
            if changed != before {
                rows.push((key, after));
            }
            Ok::<_, StoreError>(())
        });
        self.arrival = Some(arrival);
        joined?;
        if rows.is_empty() {
            return Ok(());
        }
        let batch = self.step(rows, &[], Advance::new(&self.clock))?;
        self.commit(batch)
    }

    /// The row of `key`, joined with its staged row; none if both are empty.
    pub(super) fn joined(&self, key: &[u8]) -> Result<Option<Row>, StoreError> {
        let row = self.table.row(&self.clock, key)?;
        Ok(match &self.arrival {
            Some(arrival) if !self.breaks(InjectedFault::WriteMissesArrivingRows) => {
                join_row(self, arrival, &row, &arrival.row(key)?)
            }
            _ => self.left_of(key, row),
        })
    }

    /// Ends a merge whose rows are all joined. Returns the batch that joins the staged clock, and the
    /// merge, whose shelf must stay until that batch is committed.
    pub(crate) fn end_arrival(&mut self) -> Result<Option<(Batch, Arrival)>, StoreError> {
        let Some(arrival) = self.arrival.as_ref().filter(|of| of.is_at_clock()) else {
            return Ok(None);
        };
        let mut advance = Advance::new(&self.clock);
        advance.join(arrival.clock());
        let batch = self.step(Vec::new(), &[], advance)?;
        Ok(self.arrival.take().map(|arrival| (batch, arrival)))
    }

    /// Where to stage another copy. Copies that are too large to be merged in one batch are staged
    /// on disk, and so are all copies if this replica has many rows.
    pub(crate) fn aside(&mut self) -> Aside<'_> {
        Aside {
            memory_max: if self.table.totals().rows > LOOKED_AT_ONCE {
                0
            } else {
                self.options.stage_memory_max
            },
            shelves: &mut self.shelves,
            clock: &self.clock,
        }
    }

    /// Deletes the clock and all rows. Many rows are only marked, for the next incarnation to remove.
    pub(crate) fn clear(&mut self) -> Result<(), StoreError> {
        let totals = self.table.totals();
        let bytes = totals
            .bytes
            .saturating_add(totals.rows.saturating_mul(ROW_BYTES));
        let is_much = bytes > self.options.stage_memory_max as u64;
        let batch = Batch {
            partition: self.id,
            clear: !is_much,
            clear_clock: is_much,
            rebuilding: Some(true),
            unfinished: is_much.then_some(Unfinished::Clearing),
            ..Batch::default()
        };
        self.committer.poison();
        self.engine.commit(&batch)?;
        self.recovery.install(&batch);
        Ok(())
    }

    /// Whether the rows belong to a dropped copy, and are being removed.
    pub(crate) fn is_clearing(&self) -> bool {
        self.is_clearing
    }

    /// The clock of the copy that is being merged in.
    pub(crate) fn arriving_clock(&self) -> Option<&Clock> {
        self.arrival.as_ref().map(Arrival::clock)
    }
}

/// The join of a stored row and a staged row. It keeps the context that the clock does not
/// cover, except what the staged clock says about all keys: until that clock is joined, every
/// read repeats the join.
fn join_row(copy: &Rows, arrival: &Arrival, row: &Row, aside: &Row) -> Option<Row> {
    let joined = arrival.join(row, aside, &copy.clock);
    copy.strip(joined.versions, &joined.context, &Advance::new(&copy.clock))
}
