//! The elements that a collection still has while the rows of its deleted ones are removed. A replica
//! that knows them answers as if those rows were gone, so nobody waits for the removal.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;
use netdb_core::invariant;
use netdb_core::object::{CollectionKind, Row};

use crate::engine::until_filled;
use crate::order::SubsetOrder;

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
    pub(super) fn none_of(collection: Bytes) -> Self {
        Self {
            rows: BTreeSet::new(),
            order: CollectionKind::ordered_of(&collection).map(|_| SubsetOrder::default()),
            collection,
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.rows.len() as u64
    }

    /// Lists the names of the surviving rows, like [`Rows::row_names`](super::Rows::row_names).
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
