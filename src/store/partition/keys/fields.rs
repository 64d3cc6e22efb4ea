//! Fields of hashes that have an expiry time of their own.

use netdb_core::object::{CollectionKind, Expiry};

use super::Keys;
use crate::StoreError;

impl Keys<'_> {
    /// Whether a field of any hash has an expiry time.
    pub fn has_expiring_fields(&self) -> Result<bool, StoreError> {
        Ok(self.rows.table().has_field_ends()? && self.rows.table().look_for_field_ends()?)
    }

    /// How many elements of `key` have expired by themselves and still have their rows. Costs
    /// nothing while the partition has no such field.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn ended_fields(
        &self,
        kind: CollectionKind,
        key: &[u8],
        expiry: &Expiry,
    ) -> Result<u64, StoreError> {
        let wall_ms = expiry.fields_at_ms;
        if kind == CollectionKind::Hash && self.rows.table().may_have_ended_fields(wall_ms)? {
            self.rows
                .table()
                .ended_fields(&kind.collection(key), wall_ms)
        } else {
            Ok(0)
        }
    }

    /// When the next field of `key` expires; none if no field has an expiry time. The result is
    /// `u64::MAX` if every such field also has a concurrent value without an expiry time.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn next_field_end(&self, key: &[u8], wall_ms: u64) -> Result<Option<u64>, StoreError> {
        self.rows.check_readable()?;
        self.rows
            .table()
            .next_field_end(&CollectionKind::Hash.collection(key), wall_ms)
    }

    /// Whether every row of a collection is visible.
    pub(super) fn shows_all(&self, collection: &[u8], expiry: &Expiry) -> Result<bool, StoreError> {
        let wall_ms = expiry.fields_at_ms;
        let has_no_expired = expiry.gone_before_ms == 0
            || self
                .expired_rows(collection, expiry.gone_before_ms)?
                .is_some_and(|of| of.count == 0);
        Ok(has_no_expired
            && (!self.rows.table().may_have_ended_fields(wall_ms)?
                || self.rows.table().ended_fields(collection, wall_ms)? == 0))
    }
}
