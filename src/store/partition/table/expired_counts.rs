//! How many rows of a large set or hash have expired with their key.
//!
//! A key that is written again after its expiry remembers that time, and hides the older rows until they
//! are removed. Only a walk through all rows finds those. So the result of the walk is kept, and follows
//! each change. A count names the fingerprint of its rows, and is ignored if it has missed a change.

use std::collections::BTreeMap;
use std::sync::Arc;

use netdb_core::object::{Expiry, Name, Row, Versions};
use netdb_core::placement::Keyspace;
use xxhash_rust::xxh3::xxh3_64;

use crate::elements::CollectionStats;

/// The most collections of a partition whose counts are kept. A draft that changes one count copies all.
pub(super) const COUNTED_MAX: usize = 256;

/// The expired rows of one collection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ExpiredRows {
    pub(crate) gone_before_ms: u64,
    /// The fingerprint of all rows of the collection.
    pub(crate) fingerprint: u64,
    pub(crate) count: u64,
    /// No expired element has a lower hash, so a removal in steps need not begin anew.
    pub(crate) first_hash: u64,
}

impl ExpiredRows {
    /// Counts a row if it has expired.
    pub(crate) fn add(&mut self, name: &[u8], versions: &Versions) {
        if self.includes(versions)
            && let Name::Element { hash, .. } = Name::of(name)
        {
            self.count += 1;
            self.first_hash = self.first_hash.min(hash);
        }
    }

    fn includes(&self, versions: &Versions) -> bool {
        let expiry = Expiry::before(self.gone_before_ms);
        !versions.is_empty() && versions.iter().all(|(_, of)| expiry.is_over(of.hlc))
    }
}

/// The counts by the hash of their collection's name. A draft shares them with its original.
#[derive(Clone, Debug, Default)]
pub(super) struct ExpiredCounts(Arc<BTreeMap<u64, ExpiredRows>>);

impl ExpiredCounts {
    pub(super) fn get(&self, collection: &[u8]) -> Option<ExpiredRows> {
        if self.0.is_empty() {
            return None;
        }
        self.0.get(&xxh3_64(collection)).copied()
    }

    pub(super) fn keep(&mut self, collection: &[u8], rows: ExpiredRows) {
        let (counts, name) = (Arc::make_mut(&mut self.0), xxh3_64(collection));
        if counts.len() >= COUNTED_MAX && !counts.contains_key(&name) {
            counts.clear();
        }
        counts.insert(name, rows);
    }

    /// Follows the change of the row `name` of a collection.
    pub(super) fn replace(
        &mut self,
        keyspace: &Keyspace,
        collection: &[u8],
        name: &[u8],
        before: Option<&Row>,
        after: Option<&Row>,
    ) {
        let Some(mut rows) = self.get(collection) else {
            return;
        };
        let hash = keyspace.hash_of_name(name);
        let [old, new] =
            [before, after].map(|row| CollectionStats::of(hash, name, row).fingerprint);
        rows.fingerprint = rows.fingerprint.wrapping_sub(old).wrapping_add(new);
        let was_counted = before.is_some_and(|row| rows.includes(&row.versions));
        rows.count = rows.count.saturating_sub(was_counted.into());
        if let Some(row) = after {
            rows.add(name, &row.versions);
        }
        self.keep(collection, rows);
    }
}
