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

use super::sync::check::Checker;
use super::{Advance, Partition};
use crate::exchange::{NameRange, RangeDelete};
use crate::injected_fault::InjectedFault;
use crate::{Refusal, StoreError};
use bytes::Bytes;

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
    /// Deletes everything that this replica has in `range` as one write. Returns what to send to
    /// the other replicas, or none if another large change of the partition is still in progress.
    ///
    /// # Errors
    /// The engine failed, or this copy is incomplete.
    pub fn delete_range(&mut self, range: NameRange) -> Result<Option<RangeDelete>, StoreError> {
        self.rows.check_readable()?;
        let Some(dot) = self.rows.dots_for(1)? else {
            return Ok(None);
        };
        if self.rows.is_arriving() {
            return Ok(None);
        }
        let deletion = RangeDelete {
            partition: self.id(),
            dot,
            range,
            clock: self.rows.clock().clone(),
        };
        self.begin_removing(deletion.clone())?;
        Ok(Some(deletion))
    }

    /// Applies the deletion of a range by a peer.
    ///
    /// # Errors
    /// The engine failed.
    pub fn apply_range(&mut self, deletion: RangeDelete) -> Result<RangeApplied, StoreError> {
        if let Err(refusal) = Checker::of(&self.rows).check_range(&deletion) {
            return Ok(RangeApplied::Refused(refusal));
        }
        if self.rows.clock().contains(deletion.dot) {
            return Ok(RangeApplied::Duplicate);
        }
        if self.dead_actors().refuses(deletion.dot) {
            return Ok(RangeApplied::Refused(Refusal::Frozen));
        }
        if self.is_too_early(&deletion) {
            return Ok(RangeApplied::TooEarly);
        }
        let mut advance = Advance::new(self.rows.clock());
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
        let has_all = self.rows.clock().dominates(&deletion.clock)
            || self.breaks(InjectedFault::DeleteRangeTooEarly);
        (!has_all || self.rows.is_arriving() || self.rows.is_rebuilding())
            && !self.rows.clock().contains(deletion.dot)
            && !self.dead_actors().refuses(deletion.dot)
            && Checker::of(&self.rows).check_range(deletion).is_ok()
    }

    /// Commits a range delete, and remembers it for the peers that miss it.
    fn begin_removing(&mut self, deletion: RangeDelete) -> Result<(), StoreError> {
        // R45: the range is empty except for the writes that the deleter lacked.
        let mut unseen = self.rows.clock().minus(&deletion.clock);
        if self.breaks(InjectedFault::HideConcurrentWrites) {
            unseen = DotSet::new();
        }
        let names = self.log.reaches(&unseen).then(|| {
            let writes = unseen
                .runs()
                .flat_map(|(actor, start, last)| self.log.range(actor, start, last));
            let names =
                writes.filter_map(|(_, name)| name.filter(|name| deletion.range.contains(name)));
            Vec::from_iter(names.map(Bytes::copy_from_slice))
        });
        self.rows.begin_removing(&deletion, names.as_deref())?;
        self.log.raise_floor(deletion.dot.actor, deletion.dot.n);
        if !self.is_alone {
            self.ranges.remember(deletion);
        }
        Ok(())
    }
}
