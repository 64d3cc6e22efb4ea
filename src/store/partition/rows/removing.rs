//! A deleted range of names while its rows are removed.

use bytes::Bytes;
use netdb_core::clock::Clock;
use netdb_core::object::Row;
use serde::{Deserialize, Serialize};

use super::survivors::Survivors;
use crate::engine::{Batch, EngineError};
use crate::exchange::NameRange;
use crate::partition::sync::shelf::{RANGE, Shelf, Shelves};

/// A deleted range whose rows are being removed.
#[derive(Debug)]
pub(crate) struct Removing {
    /// Holds the record with which the next incarnation continues the removal. A draft has none.
    shelf: Option<Shelf>,
    deleted: Deleted,
    after: Bytes,
    /// The elements that the deletion leaves; known only if the range lies in one collection.
    survivors: Option<Survivors>,
}

/// All versions in `range` that `clock` contains.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Deleted {
    pub(crate) range: NameRange,
    pub(crate) clock: Clock,
}

impl Deleted {
    pub(crate) fn has(&self, key: &[u8], row: &Row) -> bool {
        self.range.contains(key) && row.versions.dots().any(|dot| self.clock.contains(dot))
    }
}

impl Removing {
    /// Continues a removal that an earlier incarnation began.
    pub(crate) fn again(shelves: &mut Shelves, number: u64) -> Result<Self, EngineError> {
        let deleted: Deleted = shelves.record(RANGE, number)?;
        Ok(Self::begin(shelves.open(number), deleted))
    }

    pub(crate) fn number(&self) -> Option<u64> {
        self.shelf.as_ref().map(Shelf::number)
    }

    /// A copy without the shelf, which hides the deleted rows from a draft.
    pub(crate) fn for_draft(&self) -> Self {
        Self {
            shelf: None,
            deleted: self.deleted.clone(),
            after: self.after.clone(),
            survivors: self.survivors.clone(),
        }
    }

    pub(crate) fn deleted(&self) -> &Deleted {
        &self.deleted
    }

    /// The last name that was processed.
    pub(crate) fn after(&self) -> &Bytes {
        &self.after
    }

    pub(crate) fn begin(shelf: Shelf, deleted: Deleted) -> Self {
        Self {
            shelf: Some(shelf),
            after: deleted.range.after.clone(),
            survivors: None,
            deleted,
        }
    }

    pub(crate) fn go_on_after(&mut self, last: Bytes) {
        self.after = last;
    }

    pub(crate) fn survivors(&self) -> Option<&Survivors> {
        self.survivors.as_ref()
    }

    pub(crate) fn set_survivors(&mut self, found: Option<Survivors>) {
        self.survivors = found;
    }

    /// Keeps the survivors in step with a committed batch.
    pub(crate) fn follow(&mut self, batch: &Batch) {
        if let Some(left) = &mut self.survivors {
            for (name, row) in &batch.rows {
                left.follow(name, row.as_ref());
            }
        }
    }
}
