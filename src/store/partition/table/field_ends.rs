//! How many fields of a hash have expired and still have their rows.
//!
//! The count of a recently used hash is kept, and carried forward in time through
//! [`Index::FieldEnd`]. So each entry is read once, however long its row waits for removal.

use std::ops::Bound;

use bytes::Bytes;

use super::RowTable;
use super::ended_counts::EndedFields;
use crate::StoreError;
use crate::derived::Index;

/// The most index entries that are in memory at once while they are counted.
const ENTRIES_MAX: usize = 1_024;

impl RowTable {
    /// Whether any version may have an expiry time.
    pub(super) fn may_expire(&self) -> Result<bool, StoreError> {
        Ok(self.totals.ending > 0 || self.has_field_ends()?)
    }

    pub(crate) fn has_field_ends(&self) -> Result<bool, StoreError> {
        if let Some(is_used) = self.field_ends.is_used() {
            return Ok(is_used);
        }
        self.look_for_field_ends()
    }

    pub(crate) fn look_for_field_ends(&self) -> Result<bool, StoreError> {
        let is_used = !self
            .between(Index::FieldEnd(0, 0), Index::LAST, 1)?
            .is_empty();
        self.field_ends.note_use(is_used);
        Ok(is_used)
    }

    /// Whether a field of any hash may have expired at `wall_ms`.
    pub(crate) fn may_have_ended_fields(&self, wall_ms: u64) -> Result<bool, StoreError> {
        Ok(wall_ms > 0 && self.ends_from.get() <= wall_ms && self.has_field_ends()?)
    }

    /// How many rows of a hash show nothing at `wall_ms`, by their own expiry times.
    pub(crate) fn ended_fields(&self, collection: &[u8], wall_ms: u64) -> Result<u64, StoreError> {
        let known = self.field_ends.counted(collection);
        if wall_ms < known.until_ms && known.count > 0 {
            let since = self.count_ends(collection, wall_ms + 1, known.until_ms)?;
            return Ok(known.count.saturating_sub(since.count));
        }
        if wall_ms < known.next_ms {
            return Ok(known.count);
        }
        let mut ended = self.count_ends(collection, known.next_ms, wall_ms)?;
        ended.count += known.count;
        self.field_ends.keep(collection, ended);
        Ok(ended.count)
    }

    /// The first time after `wall_ms` in the entries of a hash.
    pub(crate) fn next_field_end(
        &self,
        collection: &[u8],
        wall_ms: u64,
    ) -> Result<Option<u64>, StoreError> {
        let mut next = None;
        if self.has_field_ends()? {
            self.walk_ends(collection, wall_ms.saturating_add(1), |at_ms| {
                next = Some(at_ms);
                false
            })?;
        }
        Ok(next)
    }

    fn count_ends(
        &self,
        collection: &[u8],
        from_ms: u64,
        until_ms: u64,
    ) -> Result<EndedFields, StoreError> {
        let (mut count, mut next_ms) = (0, u64::MAX);
        self.walk_ends(collection, from_ms, |at_ms| {
            if at_ms <= until_ms {
                count += 1
            } else {
                next_ms = at_ms
            }
            at_ms <= until_ms
        })?;
        Ok(EndedFields {
            until_ms,
            count,
            next_ms,
        })
    }

    /// Passes the times of a hash from `from_ms` on to `each`, until it returns false.
    fn walk_ends(
        &self,
        collection: &[u8],
        from_ms: u64,
        mut each: impl FnMut(u64) -> bool,
    ) -> Result<(), StoreError> {
        let hash = self.keyspace.hash_of_row(collection);
        let (mut after, mut count) = ((Index::FieldEnd(hash, from_ms), Bytes::new()), 2);
        loop {
            let from = Bound::Excluded((after.0, &after.1[..]));
            let found = self.indexed(from, Index::FieldEnd(hash, u64::MAX), count)?;
            // Another key may have the same hash.
            let mut own = found.iter().filter(|(_, row)| row.starts_with(collection));
            let goes_on =
                own.all(|(index, _)| matches!(index, Index::FieldEnd(_, at_ms) if each(*at_ms)));
            match found.get(count - 1) {
                Some(last) if goes_on => after = last.clone(),
                _ => return Ok(()),
            }
            count = ENTRIES_MAX.min(count * 8);
        }
    }
}
