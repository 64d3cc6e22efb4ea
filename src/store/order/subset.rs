//! The order of some rows of one collection, beside the stored order of all its rows.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::object::Row;

use super::OrderTree;
use super::index::OrderIndex;
use super::records::{Contribution, OrderRecord};
use super::update::TreeChange;
use crate::engine::EngineError;

/// A tree in memory, of the rows that it was given.
#[derive(Clone, Debug, Default)]
pub(crate) struct SubsetOrder {
    rows: BTreeMap<Bytes, Contribution>,
    records: BTreeMap<Bytes, OrderRecord>,
}

impl SubsetOrder {
    /// Notes the new state of a row of `collection`.
    pub(crate) fn follow(
        &mut self,
        collection: &Bytes,
        name: &Bytes,
        row: Option<&Row>,
    ) -> Result<(), EngineError> {
        let after = row.and_then(|row| Contribution::of(name, row));
        let before = match after.clone() {
            Some(after) => self.rows.insert(name.clone(), after),
            None => self.rows.remove(name),
        };
        if before == after {
            return Ok(());
        }
        let mut tree = OrderTree::open(self, collection.clone(), 0)?;
        let mut change = TreeChange::default();
        change.replace(before.as_ref(), after.as_ref());
        tree.replace(change)?;
        for (name, record) in tree.into_changed() {
            match record {
                Some(record) => self.records.insert(name, record),
                None => self.records.remove(&name),
            };
        }
        Ok(())
    }
}

impl OrderIndex for SubsetOrder {
    fn record(&self, name: &[u8]) -> Result<Option<OrderRecord>, EngineError> {
        Ok(self.records.get(name).cloned())
    }
}
