//! The writes of an eviction, after which clients see nothing of the key.
//!
//! A key that is too large for one step is hidden first, by an expiry time that has come. Its rows then
//! go in steps, while clients may already write the key anew.

use bytes::Bytes;
use netdb_core::object::{
    CollectionKind, Expiry, VersionKind, borrowed_value_row, end_row, tombstones_prefix, value_row,
};
use netdb_replication::{ELEMENTS_MAX, RequestError};
use netdb_store::{Keys, Partition, StoreError, Write};

use super::clear::{Writes, beside_value, deletes, removed, rows_of_elements};
use super::cut::StreamCut;

/// The next step of the eviction of one key.
pub(crate) enum KeyRemoval {
    /// These writes delete all rows of the key.
    Whole(Writes),
    /// These writes hide the key, if they are made at this time. Its [rows](hidden_rows) remain.
    Hiding(Writes, u64),
    /// The key has [hidden rows](hidden_rows), which go first.
    Hidden,
}

impl KeyRemoval {
    pub(crate) fn of(copy: &Partition, key: &Bytes, wall_ms: u64) -> Result<Self, RequestError> {
        let mut writes = Writes::from([(value_row(key.clone()), Write::Delete)]);
        if !copy.keys().has_collections() {
            return Ok(Self::Whole(writes));
        }
        let is_small = rows_of_elements(copy.keys(), key)? <= ELEMENTS_MAX as u64
            && StreamCut::of(copy.keys(), key)?.is_none();
        match is_small.then(|| beside_value(copy, key, None, wall_ms, false)) {
            None | Some(Err(RequestError::InSteps(_))) => {}
            Some(elements) => {
                writes.extend(elements?.unwrap_or_default());
                return Ok(Self::Whole(writes));
            }
        }
        if !hidden_rows(copy.keys(), key, wall_ms)?.is_empty() {
            return Ok(Self::Hidden);
        }
        let at_ms = copy.time_after_writes(wall_ms);
        let end = VersionKind::End {
            gone_before_ms: at_ms,
            ends_at_ms: Some(at_ms),
        };
        writes.insert(end_row(key), Write::Expiry(end));
        Ok(Self::Hiding(writes, at_ms))
    }
}

/// The deletions of the elements that the expiry of a key hides, as many as fit in one step, or else of
/// the pages that a deletion has left.
pub(crate) fn hidden_rows(keys: Keys<'_>, key: &Bytes, wall_ms: u64) -> Result<Writes, StoreError> {
    let expiry = keys.expiry(key, wall_ms)?;
    if expiry.gone_before_ms == 0 {
        return tombstones(keys, key).map(deletes);
    }
    removed(keys, key, &expiry)
}

/// The first tombstone of pages under a key, if there is one. Its deletion takes the next pages.
pub(crate) fn tombstones(keys: Keys<'_>, key: &Bytes) -> Result<Vec<Bytes>, StoreError> {
    (keys.rows()).row_names(&tombstones_prefix(&borrowed_value_row(key)), None, 1)
}

/// Whether a popped item of the key is on its way to a client, and may have to go back.
pub(crate) fn has_claims(keys: Keys<'_>, key: &Bytes) -> Result<bool, StoreError> {
    for kind in [CollectionKind::List, CollectionKind::SortedSet] {
        let rows = keys.elements(kind, key)?.rows;
        if rows > 0 && keys.count_elements(kind, key, &Expiry::default())? < rows {
            return Ok(true);
        }
    }
    Ok(false)
}

/// When a key of any type expires, or has expired.
pub(crate) fn ends_at_ms(keys: Keys<'_>, key: &Bytes) -> Result<Option<u64>, StoreError> {
    match keys.value_of(key, 0)? {
        Some(value) => Ok(value.ends_at_ms()),
        None => Ok(keys.expiry(key, 0)?.ends_at_ms),
    }
}
