//! What all changes of elements share: the state of the key, and the upkeep of its expiry row.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Expiry, Version, element_row, end_row};
use netdb_store::{Keys, Partition, StoreError, Write};

use super::clear::{Writes, cleared_expiry, remove_some, rows_of_elements};
use super::cut::endless;
use netdb_replication::{ELEMENTS_MAX, RequestError, check_element_row};

/// The current state of a key whose elements are to be changed.
pub(crate) struct CollectionState<'a> {
    pub(super) partition: &'a Partition,
    pub(super) keys: Keys<'a>,
    pub(super) key: &'a Bytes,
    pub(super) kind: CollectionKind,
    pub(super) collection: Bytes,
    pub(super) expiry: Expiry,
    /// Number of visible elements.
    pub(super) count: u64,
    /// The time at which the change decides what has expired.
    pub(super) now_ms: u64,
}

impl<'a> CollectionState<'a> {
    pub(crate) fn of(
        partition: &'a Partition,
        kind: CollectionKind,
        key: &'a Bytes,
        expiry: Expiry,
        now_ms: u64,
    ) -> Result<Self, RequestError> {
        Ok(Self {
            partition,
            keys: partition.keys(),
            key,
            kind,
            collection: kind.collection(key),
            count: partition.keys().count_elements(kind, key, &expiry)?,
            expiry,
            now_ms,
        })
    }

    pub(super) fn row(&self, element: &[u8]) -> Result<Bytes, RequestError> {
        let row = element_row(&self.collection, element);
        check_element_row(row.len())?;
        Ok(row)
    }

    /// The visible version of an element.
    pub(super) fn element(&self, name: &[u8]) -> Result<Option<Version>, StoreError> {
        self.keys.element(&self.collection, name, &self.expiry)
    }

    /// The extra writes for the first element of a key: they delete elements of another kind, and
    /// an expiry that was set for earlier elements. An expiry that has passed stays while it hides any row.
    pub(super) fn begin(&self, writes: &mut Writes) -> Result<(), RequestError> {
        let mut has_rows = false;
        for kind in CollectionKind::ALL {
            if kind != self.kind {
                has_rows |= remove_some(self.keys, self.key, kind, ELEMENTS_MAX, writes)?;
            }
        }
        if self.count > 0 || !self.keys.has_end(self.key)? {
            return Ok(());
        }
        has_rows |= self.keys.elements(self.kind, self.key)?.rows > 0;
        let usual = match self.expiry.ends_at_ms {
            _ if !has_rows => Write::Delete,
            Some(_) => cleared_expiry(&self.expiry),
            // The expiry has passed: it still removes older elements, and does not affect new ones.
            None => return Ok(()),
        };
        writes.insert(end_row(self.key), endless(self.keys, self.key, usual)?);
        Ok(())
    }

    /// Deletes the expiry together with the last elements of a key. Returns whether the removed
    /// elements were the last visible ones.
    pub(super) fn finish(&self, writes: &mut Writes, removed: u64) -> Result<bool, RequestError> {
        let is_emptied = removed > 0 && removed >= self.count;
        if is_emptied
            && self.keys.has_end(self.key)?
            && removed >= rows_of_elements(self.keys, self.key)?
        {
            writes.insert(
                end_row(self.key),
                endless(self.keys, self.key, Write::Delete)?,
            );
        }
        Ok(is_emptied)
    }
}
