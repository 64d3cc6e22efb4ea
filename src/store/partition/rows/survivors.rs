//! The elements that a collection still has while the rows of its deleted ones are removed. A replica
//! that knows them answers as if those rows were gone, so nobody waits for the removal.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use netdb_core::clock::DotSet;
use netdb_core::invariant;
use netdb_core::object::{CollectionKind, Name, Row, behind_elements};

use crate::StoreError;
use crate::engine::{Piece, until_filled};
use crate::order::SubsetOrder;
use crate::partition::Partition;

/// The most rows of a collection whose removal is hidden from clients. A restart during the removal
/// reads all remaining rows, which takes some seconds at this size.
const HIDDEN_ROWS_MAX: u64 = 8 << 20;

/// Each draft copies the survivors, and a queue needs a draft for nearly every pop. With more survivors
/// than this in an ordered collection, decisions wait for the end of the removal.
const DRAFTED_MAX: usize = 4_096;

/// The rows of one collection that have versions.
#[derive(Clone, Debug)]
pub(crate) struct Survivors {
    collection: Bytes,
    rows: BTreeSet<Bytes>,
    /// For a list, sorted set or stream. Its stored order has the deleted elements until their rows
    /// are removed.
    order: Option<SubsetOrder>,
}

impl Survivors {
    pub(crate) fn count(&self) -> u64 {
        self.rows.len() as u64
    }

    /// Lists the names of the surviving rows, like [`Partition::row_names`].
    pub(crate) fn names(&self, after: Option<&[u8]>, count: usize) -> Vec<Bytes> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let names = self.rows.range::<[u8], _>((from, Bound::Unbounded));
        until_filled(names.take(count)).cloned().collect()
    }

    /// Notes the new state of a row.
    pub(crate) fn follow(&mut self, name: &Bytes, row: Option<&Row>) {
        if !name.starts_with(&self.collection) {
            return;
        }
        if row.is_none_or(|row| row.versions.is_empty()) {
            self.rows.remove(name);
        } else {
            self.rows.insert(Bytes::copy_from_slice(name));
        }
        if let Some(order) = &mut self.order {
            let followed = order.follow(&self.collection, name, row);
            invariant!(followed.is_ok(), "a tree in memory has all its blocks");
        }
    }

    pub(crate) fn order(&self) -> Option<&SubsetOrder> {
        self.order.as_ref()
    }

    pub(crate) fn collection(&self) -> &Bytes {
        &self.collection
    }
}

impl Partition {
    /// Whether clients notice nothing of the rows that are being removed. False under a memory
    /// limit, because the rows still count towards the limit.
    pub fn hides_removal(&self) -> bool {
        self.survivors().is_some()
            && self.committer.changes().weight().is_none()
            && self.engine.room().is_none()
    }

    /// Whether a [draft](Self::draft) would show all that the partition has, and nothing that is deleted.
    pub fn allows_draft(&self) -> bool {
        let are_few = |left: &Survivors| left.order.is_none() || left.rows.len() <= DRAFTED_MAX;
        self.is_whole()
            || self.hides_removal()
                && !self.is_rebuilding()
                && self.survivors().is_some_and(are_few)
    }

    pub(crate) fn survivors(&self) -> Option<&Survivors> {
        self.removing.as_ref()?.survivors()
    }

    pub(crate) fn survivors_of(&self, collection: &[u8]) -> Option<&Survivors> {
        self.survivors()
            .filter(|left| left.collection == collection)
    }

    /// Whether a range could hide the elements of a collection at once. The index of expiring fields lists
    /// deleted fields until their rows are removed, so a hash with such fields cannot be hidden.
    pub fn can_hide(&self, collection: &[u8]) -> Result<bool, StoreError> {
        Ok(self.table.next_field_end(collection, 0)?.is_none()
            && self.table.elements(collection)?.rows <= HIDDEN_ROWS_MAX)
    }

    /// Finds the elements that survive the range delete. If the log has the `unseen` writes, which the
    /// deleter lacked, the other rows of the range are not read.
    pub(crate) fn find_survivors(&mut self, unseen: Option<&DotSet>) {
        // A read error is ignored, because the removal meets the same row and reports the error.
        let found = self.read_survivors(unseen).unwrap_or_default();
        if let Some(removing) = &mut self.removing {
            removing.set_survivors(found);
        }
    }

    fn read_survivors(&self, unseen: Option<&DotSet>) -> Result<Option<Survivors>, StoreError> {
        let Some((range, collection)) = self
            .removed_range()
            .and_then(|range| Some((range, Name::collection_of(&range.after)?)))
        else {
            return Ok(None);
        };
        if unseen.is_some() && !self.can_hide(collection)?
            || range.until != Some(behind_elements(collection))
            || self.table.elements(collection)?.rows > HIDDEN_ROWS_MAX
        {
            return Ok(None);
        }
        let mut after = Bytes::copy_from_slice(collection);
        let mut left = Survivors {
            collection: after.clone(),
            rows: BTreeSet::new(),
            order: CollectionKind::ordered_of(collection).map(|_| SubsetOrder::default()),
        };
        for (actor, start, last) in unseen.into_iter().flat_map(DotSet::runs) {
            let names = self
                .log
                .range(actor, start, last)
                .filter_map(|(_, name)| name);
            for name in names.filter(|name| range.contains(name)) {
                left.follow(&Bytes::copy_from_slice(name), Some(&self.row(name)?));
            }
        }
        loop {
            let mut rows = self
                .engine
                .reader()
                .rows(self.id, Some(&after), Piece::SCAN)?;
            rows.retain(|(name, _)| {
                name.starts_with(collection) && !(unseen.is_some() && range.contains(name))
            });
            if rows.is_empty() {
                return Ok(Some(left));
            }
            for (name, row) in rows {
                let expires = row
                    .versions
                    .iter()
                    .any(|(_, version)| version.ends_at_ms().is_some());
                match self.left_of(&name, row) {
                    None if expires => return Ok(None),
                    row => left.follow(&name, row.as_ref()),
                }
                after = name;
            }
        }
    }
}
