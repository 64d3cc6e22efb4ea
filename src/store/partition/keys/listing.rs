//! Lists of keys: by hash for scans with a cursor, by name for keys with a common prefix. Both read
//! the engine's ordered indexes, not the rows.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::object::{
    BEHIND_OTHERS, CollectionKind, Expiry, Name, Namespace, key_of, shared_key_of, value_prefix,
};

use super::Keys;
use crate::StoreError;
use crate::partition::options::EXPIRE_KEYS_MAX;

impl Keys<'_> {
    /// The next `count` values and collections, from `from_hash` on, in the order of the hashes of
    /// their keys. Entries that share the last one's [cursor](netdb_core::object::last_beside) are
    /// added. Fewer than `count` if no more exist.
    ///
    /// Expired entries are listed until they are removed.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn keys_from(&self, from_hash: u64, count: usize) -> Result<Vec<(u64, Bytes)>, StoreError> {
        self.rows.check_readable()?;
        self.rows.table().by_hash(from_hash, count)
    }

    /// The next `count` keys after `after` that begin with `prefix` and may have a value or
    /// elements, in ascending order. Fewer than `count` if no more exist.
    ///
    /// Some of them may have expired: see [`has_something`](Self::has_something).
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn names(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        self.rows.check_readable()?;
        let mut names = self.value_names(prefix, after, count)?;
        for kind in CollectionKind::ALL {
            if self.rows.table().may_have(kind)? {
                let after = after.map(|after| kind.collection(after));
                let prefix = kind.prefix(prefix);
                let found = self
                    .rows
                    .table()
                    .collections(&prefix, after.as_deref(), count)?;
                names.extend(found.iter().map(shared_key_of));
            }
        }
        Ok(names.into_iter().take(count).collect())
    }

    /// Lists keys like [`names`](Self::names), but only those that may have a value.
    fn value_names(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<BTreeSet<Bytes>, StoreError> {
        let prefix = value_prefix(prefix);
        let after = after.map(value_prefix);
        let found = self
            .rows
            .table()
            .by_name(&prefix, after.as_deref(), count)?;
        let is_value = |name: &Bytes| Name::of(name) == Name::Value;
        let others = found.iter().filter(|name| !is_value(name)).count();
        let is_all = found.len() < count;
        let values = found.into_iter().filter(is_value);
        let mut keys: BTreeSet<Bytes> = values.map(|name| shared_key_of(&name)).collect();
        if others > 0 && !is_all {
            // The rows that are not values sort between the keys that begin with NUL and all other
            // keys, so the listing continues after those rows.
            let rest = self
                .rows
                .table()
                .by_name(&prefix, Some(BEHIND_OTHERS), count)?;
            keys.extend(rest.iter().map(shared_key_of));
        }
        Ok(keys)
    }

    /// Number of keys of a namespace that have a value or elements at `wall_ms`. A key that has
    /// both, after concurrent writes, counts twice.
    ///
    /// The cost grows with the expired keys that are not removed yet. At most [`EXPIRE_KEYS_MAX`]
    /// of them are checked, as many as one removal step takes. If more keys expire at once, the
    /// result is too high until they are removed.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn key_count(&self, namespace: Namespace, wall_ms: u64) -> Result<u64, StoreError> {
        self.rows.check_readable()?;
        let mut ended = self.count_hidden(namespace)?;
        if let Some(left) = self.rows.survivors().filter(|left| left.count() == 0)
            && Namespace::of_row(left.collection()) == namespace
        {
            ended += u64::from(self.rows.table().elements(left.collection())?.rows > 0);
        }
        let mut seen = BTreeSet::new();
        for row in self.rows.table().ending(0, wall_ms, EXPIRE_KEYS_MAX)? {
            ended += match Name::of(&row) {
                _ if Namespace::of_row(&row) != namespace => 0,
                Name::Value => u64::from(!self.has_something(&row, wall_ms)?),
                _ if seen.insert(shared_key_of(&row)) => self.count_ended(&row, wall_ms)?,
                _ => 0,
            };
        }
        Ok(self.share(namespace).keys.saturating_sub(ended))
    }

    /// Whether listing keys reads their rows: some may have expired, or are not those of values.
    pub fn lists_by_rows(&self) -> bool {
        !self.rows.table().is_plain() || self.rows.survivors().is_some()
    }

    /// Whether clients see anything at `wall_ms` under a key that [`names`](Self::names) returned.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn has_key(&self, named: &Bytes, wall_ms: u64) -> Result<bool, StoreError> {
        Ok(!self.lists_by_rows() || self.shown(named, wall_ms)?.is_some())
    }

    /// Whether a listed value or collection has anything visible at `wall_ms`. In most cases this
    /// needs no read of a row.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn has_something(&self, listed: &[u8], wall_ms: u64) -> Result<bool, StoreError> {
        if !self.lists_by_rows() {
            return Ok(true);
        }
        if let Name::Collection(kind) = Name::of(listed) {
            let key = key_of(listed);
            let expiry = self.expiry(&key, wall_ms)?;
            return self.has_elements(kind, &key, &expiry);
        }
        Ok(self.rows.row(listed)?.versions.value_at(wall_ms).is_some())
    }

    /// How many collections of a namespace have only claimed elements, as far as the first
    /// [`EXPIRE_KEYS_MAX`] claims tell.
    fn count_hidden(&self, namespace: Namespace) -> Result<u64, StoreError> {
        if !self.may_have_all_claimed()? {
            return Ok(0);
        }
        let mut hidden = BTreeSet::new();
        let claimed = self.rows.table().claimed(u64::MAX, EXPIRE_KEYS_MAX)?;
        for (_, row) in &claimed {
            if let Some(kind) = CollectionKind::ordered_of(row)
                && Namespace::of_row(row) == namespace
                && self.elements(kind, &key_of(row))?.rows > 0
                && !self.has_elements(kind, &key_of(row), &Expiry::default())?
            {
                hidden.insert(Name::collection_of(row));
            }
        }
        Ok(hidden.len() as u64)
    }

    /// How many collections of a key have expired, given one of its rows.
    fn count_ended(&self, row: &[u8], wall_ms: u64) -> Result<u64, StoreError> {
        let key = key_of(row);
        let expiry = self.expiry(&key, wall_ms)?;
        let mut ended = 0;
        for kind in CollectionKind::ALL {
            let is_there = self.has_elements(kind, &key, &Expiry::default())?;
            ended += u64::from(is_there && !self.has_elements(kind, &key, &expiry)?);
        }
        Ok(ended)
    }

    /// Whether a version may expire between these times. Before the first expiry, the answer takes no read.
    pub fn may_expire_between(&self, from_ms: u64, until_ms: u64) -> bool {
        !self
            .rows
            .table()
            .ending(from_ms, until_ms, 1)
            .is_ok_and(|rows| rows.is_empty())
    }
}
