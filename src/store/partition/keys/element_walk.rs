//! Walks through the rows of a collection.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Expiry, Versions, before_hash};

use super::Keys;
use crate::engine::fill_a_read;
use crate::error::StoreError;
use crate::partition::table::ExpiredRows;

/// Rows read per step when elements are searched.
const LOOKED_AT: usize = 256;

/// The rows of a collection up to this size are read in some microseconds, so no count is kept of them.
const WALKED_MAX: u64 = 16;

impl Keys<'_> {
    /// The rows of a set or hash that were written before `gone_before_ms`. None if the caller must read
    /// the rows: they are few, or differ from the stored ones.
    pub(crate) fn expired_rows(
        &self,
        collection: &[u8],
        gone_before_ms: u64,
    ) -> Result<Option<ExpiredRows>, StoreError> {
        let stats = self.rows.table().elements(collection)?;
        if stats.rows <= WALKED_MAX
            || self.rows.is_arriving()
            || CollectionKind::ordered_of(collection).is_some()
        {
            return Ok(None);
        }
        let fingerprint = stats.fingerprint;
        if let Some(known) = self.rows.table().expired_rows(collection)
            && (known.gone_before_ms, known.fingerprint) == (gone_before_ms, fingerprint)
        {
            return Ok(Some(known));
        }
        let mut rows = ExpiredRows {
            gone_before_ms,
            fingerprint,
            count: 0,
            first_hash: u64::MAX,
        };
        self.look_at(collection, 0, |name, versions| {
            rows.add(name, versions);
            true
        })?;
        self.rows.table().keep_expired_rows(collection, rows);
        Ok(Some(rows))
    }

    /// Passes the rows of a collection to `each` until it returns false.
    pub(super) fn look_at(
        &self,
        collection: &[u8],
        from: u64,
        mut each: impl FnMut(&Bytes, &Versions) -> bool,
    ) -> Result<(), StoreError> {
        let mut after = before_hash(collection, from);
        loop {
            let names = self.rows.row_names(collection, Some(&after), LOOKED_AT)?;
            let is_all = names.len() < LOOKED_AT && !fill_a_read(names.iter().map(Bytes::len));
            for name in &names {
                let row = self.rows.find(name)?;
                if row.is_some_and(|row| !each(name, &row.versions)) {
                    return Ok(());
                }
            }
            match names.last() {
                Some(last) if !is_all => after = last.clone(),
                _ => return Ok(()),
            }
        }
    }

    /// Passes the rows of a collection to `each` until it returns false, but may leave out rows
    /// that `expiry` hides.
    pub(super) fn look_at_shown(
        &self,
        collection: &[u8],
        from: u64,
        expiry: &Expiry,
        mut each: impl FnMut(&Bytes, &Versions) -> bool,
    ) -> Result<(), StoreError> {
        let Some(names) = self.few_among_hidden(collection, expiry)? else {
            return self.look_at(collection, from, each);
        };
        let after = before_hash(collection, from);
        for name in names.iter().filter(|name| **name > after) {
            if !each(name, &self.rows.versions(name)?) {
                break;
            }
        }
        Ok(())
    }
}
