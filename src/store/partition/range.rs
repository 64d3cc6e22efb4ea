//! Deletes all keys or elements in a range of names as one write (R28).
//!
//! A large set, or the whole partition, is deleted by one dot instead of one dot per row. The write
//! carries the clock of its coordinator, gaps included. It deletes exactly those versions in the
//! range that this clock contains. Three rules follow:
//!
//! - *A replica applies the write only when it has everything that the coordinator had* (N42). A
//!   version that arrived later would look new, because the range is forgotten once its rows are
//!   removed. A replica that lacks something waits for it, or gets a full sync.
//! - *A lookup of a key sees the deletion at once*, even if the row is not removed yet. Lists of
//!   keys or elements may include deleted ones until then, unless the `survivors` are known.
//! - *Peers get no delta or full sync from this replica until all rows are removed*, because its
//!   rows do not match its clock before. Every batch records that the removal is unfinished.
//!
//! The dot is not in the log. A peer that lacks one of the last ranges gets that range again. A
//! peer that lacks an older one gets a full sync (R10).

use netdb_core::clock::DotSet;
use netdb_core::object::{ROW_NAME_BYTES_MAX, Row};

use super::rows::arrival::TakenIn;
use super::rows::removing::{Deleted, Removing};
use super::sync::shelf::RANGE;
use crate::engine::Piece;
use crate::exchange::{NameRange, RangeDelete};
use crate::injected_fault::InjectedFault;
use crate::partition::{Advance, Partition};
use crate::{Refusal, StoreError};

/// Rows removed per step. Clients and peers wait for one step at most.
const ROWS_MAX: usize = 256;

/// Most rows that are searched for survivors which the log does not name. That holds the partition for
/// some tens of milliseconds.
const SEARCHED_MAX: usize = 32_768;

/// The result of applying a peer's deletion of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub enum RangeApplied {
    /// The deletion took effect. Its rows are [removed](super::Partition::take_in) step by step.
    Removing,
    /// The deletion was applied before.
    Duplicate,
    /// This replica lacks data that the coordinator had, or another large change is unfinished.
    TooEarly,
    /// The deletion was not applied, and nothing was changed.
    Refused(Refusal),
}

impl Partition {
    /// Whether rows of a deleted range still have to be removed.
    pub fn is_removing(&self) -> bool {
        self.removing.is_some()
    }

    /// The deleted range whose rows still have to be removed.
    pub fn removed_range(&self) -> Option<&NameRange> {
        Some(&self.removing.as_ref()?.deleted().range)
    }

    /// Whether deleting this many rows as a range is better than one by one.
    pub fn is_worth_a_range(&self, rows: u64) -> bool {
        rows >= self.options.range_rows_min
    }

    /// Deletes everything that this replica has in `range` as one write. Returns what to send to
    /// the other replicas, or none if another large change of the partition is still in progress.
    ///
    /// # Errors
    /// The engine failed, or this copy is incomplete.
    pub fn delete_range(&mut self, range: NameRange) -> Result<Option<RangeDelete>, StoreError> {
        self.check_readable()?;
        let Some(dot) = self.dots_for(1)? else {
            return Ok(None);
        };
        if self.is_arriving() {
            return Ok(None);
        }
        let deletion = RangeDelete {
            partition: self.id,
            dot,
            range,
            clock: self.clock.clone(),
        };
        self.begin_removing(deletion.clone())?;
        Ok(Some(deletion))
    }

    /// Applies the deletion of a range by a peer.
    ///
    /// # Errors
    /// The engine failed.
    pub fn apply_range(&mut self, deletion: RangeDelete) -> Result<RangeApplied, StoreError> {
        if let Err(refusal) = self.check_range(&deletion) {
            return Ok(RangeApplied::Refused(refusal));
        }
        if self.clock.contains(deletion.dot) {
            return Ok(RangeApplied::Duplicate);
        }
        if self.refuses(deletion.dot) {
            return Ok(RangeApplied::Refused(Refusal::Frozen));
        }
        if self.is_too_early(&deletion) {
            return Ok(RangeApplied::TooEarly);
        }
        let mut advance = Advance::new(&self.clock);
        advance.add(deletion.dot);
        if !advance.within_limits() {
            return Ok(RangeApplied::Refused(Refusal::ClockFull));
        }
        self.peers.note_writer(deletion.dot.actor);
        self.begin_removing(deletion)?;
        Ok(RangeApplied::Removing)
    }

    /// Whether a peer's deletion must wait for writes that the peer had, or for another large change.
    pub fn is_too_early(&self, deletion: &RangeDelete) -> bool {
        let has_all = self.clock.dominates(&deletion.clock)
            || self.breaks(InjectedFault::DeleteRangeTooEarly);
        (!has_all || self.is_arriving() || self.is_rebuilding())
            && !self.clock.contains(deletion.dot)
            && !self.refuses(deletion.dot)
            && self.check_range(deletion).is_ok()
    }

    fn check_range(&self, deletion: &RangeDelete) -> Result<(), Refusal> {
        if deletion.partition != self.id {
            return Err(Refusal::WrongPartition);
        }
        let range = &deletion.range;
        let mut ends = range.until.iter().chain([&range.after]);
        if ends.any(|name| name.len() > ROW_NAME_BYTES_MAX) {
            return Err(Refusal::TooLong);
        }
        self.check_dot(deletion.dot)?;
        self.check_clock(&deletion.clock)
    }

    /// Commits a range delete. Lookups hide the deleted versions at once, and the rows are removed
    /// later.
    fn begin_removing(&mut self, deletion: RangeDelete) -> Result<(), StoreError> {
        let dot = deletion.dot;
        let deleted = Deleted {
            range: deletion.range.clone(),
            clock: deletion.clock.clone(),
        };
        let shelf = self.shelves.take();
        shelf.record(RANGE, &deleted)?;
        self.removing = Some(Removing::begin(shelf, deleted));
        // R45: the range is empty except for the writes that the deleter lacked.
        let mut unseen = self.clock.minus(&deletion.clock);
        if self.breaks(InjectedFault::HideConcurrentWrites) {
            unseen = DotSet::new();
        }
        if self.log.reaches(&unseen) {
            self.find_survivors(Some(&unseen));
        } else if self.stats().rows <= SEARCHED_MAX {
            self.find_survivors(None);
        }
        self.committer.end_draft();
        self.committer.changes().all();
        let mut advance = Advance::new(&self.clock);
        advance.add(dot);
        let batch = self.step(Vec::new(), &[], advance)?;
        self.commit(batch)?;
        self.log.raise_floor(dot.actor, dot.n);
        if !self.is_alone {
            self.ranges.remember(deletion);
        }
        Ok(())
    }

    /// The part of a row that the current range deletion keeps. A row that it does not touch is
    /// returned as it is.
    pub(crate) fn left_of(&self, key: &[u8], row: Row) -> Option<Row> {
        let removing = self.removing.as_ref();
        match removing
            .map(Removing::deleted)
            .filter(|deleted| deleted.has(key, &row))
        {
            Some(deleted) => {
                let context = row.own_context();
                let mut versions = row.versions;
                versions.retain(|dot, _| !deleted.clock.contains(dot));
                self.strip(versions, &context, &Advance::new(&self.clock))
            }
            None => Some(row).filter(|row| !row.is_empty()),
        }
    }

    /// Removes the next rows of the deleted range.
    pub(crate) fn remove_some(&mut self) -> Result<TakenIn, StoreError> {
        let Some(removing) = &self.removing else {
            return Ok(TakenIn::Nothing);
        };
        let piece = Piece {
            rows: ROWS_MAX,
            bytes: self.options.delta_bytes,
        };
        let reader = self.engine.reader();
        let found = reader.rows(self.id, Some(removing.after()), piece)?;
        let last = found.last().map(|(key, _)| key.clone());
        let last = last.filter(|last| removing.deleted().range.contains(last));
        let (mut rows, mut before) = (Vec::new(), Vec::new());
        let mut is_empty = true;
        for (key, row) in found {
            if !removing.deleted().has(&key, &row) {
                is_empty &= !removing.deleted().range.contains(&key);
                continue;
            }
            let left = self.left_of(&key, row.clone());
            is_empty &= left.is_none();
            rows.push((key, left));
            before.push(row);
        }
        self.warm(rows.iter().map(|(key, _)| &key[..]));
        let before: Vec<&Row> = before.iter().collect();
        let none = Advance::new(&self.clock);
        let mut batch = self.step_of_stored(rows, &before, none)?;
        let emptied = last.clone().filter(|_| is_empty);
        batch.emptied = emptied.map(|last| (removing.after().clone(), last));
        let ended = self.removing.take_if(|_| last.is_none());
        if let (Some(last), Some(removing)) = (last, &mut self.removing) {
            removing.go_on_after(last);
        }
        self.commit(batch)?;
        if let Some(left) = ended.as_ref().and_then(Removing::survivors) {
            netdb_core::invariant!(
                self.table
                    .elements(left.collection())
                    .ok()
                    .is_none_or(|stored| stored.rows == left.count()),
                "the survivors of a range are all that is left"
            );
        }
        Ok(match self.removing {
            Some(_) => TakenIn::Some,
            None => TakenIn::Removed,
        })
    }
}
