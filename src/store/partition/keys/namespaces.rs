//! The keys of one namespace, at a cost that depends little on the keys of the others.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::object::{Namespace, last_beside};

use super::Keys;
use crate::{KeyCounts, StoreError};

/// Most entries of an index that one page reads to find those of its namespace: some milliseconds
/// under the shard lock.
const EXAMINED_MAX: usize = 10_000;

/// Values and collections with their hashes, and the hash from which more may follow.
type Hashed = (Vec<(u64, Bytes)>, Option<u64>);

impl Keys<'_> {
    /// How much a namespace holds, including what has expired and is not removed yet.
    pub fn share(&self, namespace: Namespace) -> KeyCounts {
        self.rows.table().totals().share(namespace)
    }

    /// The key counts of the first namespace and of every other namespace that is not empty.
    pub fn shares(&self) -> impl Iterator<Item = (Namespace, KeyCounts)> {
        let plain = (Namespace::PLAIN, self.share(Namespace::PLAIN));
        std::iter::once(plain).chain(self.rows.table().totals().prefixed.iter())
    }

    /// The value in a row, even if this copy is incomplete.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn value_so_far(&self, row: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self
            .rows
            .versions(row)?
            .value_at(0)
            .map(|shown| shown.value))
    }

    /// Like [`names`](Self::names), in the namespace of `prefix` only.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn names_in(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        let namespace = Namespace::of(prefix);
        let mut names = self.names(prefix, after, count)?;
        // The keys of all prefixed namespaces form one range among the plain keys, which is
        // skipped.
        if let Some(at) = names.iter().position(|key| Namespace::of(key) != namespace) {
            let behind = namespace.skip_from(names.swap_remove(at));
            names.truncate(at);
            names.extend(self.names(prefix, Some(&behind), count - at)?);
        }
        Ok(names)
    }

    /// Like [`keys_from`](Self::keys_from), with about `count` entries of one namespace.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn keys_in(
        &self,
        namespace: Namespace,
        from: u64,
        count: usize,
    ) -> Result<Hashed, StoreError> {
        self.rows.check_readable()?;
        let size = |keys: u64| usize::try_from(keys).unwrap_or(usize::MAX);
        let (own, all) = (
            size(self.share(namespace).keys),
            size(self.rows.table().totals().keys),
        );
        let Some(needed) = count.saturating_mul(all).checked_div(own) else {
            return Ok((Vec::new(), None));
        };
        let examined = needed.min(EXAMINED_MAX).max(count);
        // A namespace with a small share of the keys is listed faster by name than through the hash
        // index.
        let is_sparse = own < examined && own < all / 2;
        let prefix = namespace.stored_key(Bytes::new());
        let names = is_sparse.then(|| self.names_in(&prefix, None, examined));
        let (mut found, last) = match names.transpose()? {
            Some(names) if names.len() < examined => self.entries_of(&names, from, count)?,
            _ => {
                let found = self.keys_from(from, examined)?;
                let last = found.last().filter(|_| found.len() >= examined);
                let last = last.map(|(hash, _)| *hash);
                (found, last)
            }
        };
        found.retain(|(_, name)| Namespace::of_row(name) == namespace);
        Ok((
            found,
            last.and_then(|hash| last_beside(hash).checked_add(1)),
        ))
    }

    /// The entries at the first `count` hashes of `keys` from `from` on, and the last of these
    /// hashes if there are more.
    fn entries_of(&self, keys: &[Bytes], from: u64, count: usize) -> Result<Hashed, StoreError> {
        let hashes = keys
            .iter()
            .map(|key| self.rows.options().keyspace.hash(key));
        let hashes: BTreeSet<u64> = hashes.filter(|hash| *hash >= from).collect();
        let (mut found, mut last) = (BTreeSet::new(), None);
        for &hash in hashes.iter().take(count) {
            // A deleted key may still have a name, but has no entry.
            let entries = self.keys_from(hash, 1)?.into_iter();
            found.extend(entries.filter(|(at, _)| *at <= last_beside(hash)));
            last = Some(hash);
        }
        Ok((
            found.into_iter().collect(),
            last.filter(|_| hashes.len() > count),
        ))
    }
}
