//! Statistics of sets and hashes: derived from the rows of their elements and stored with them, so
//! the number of elements is known without counting.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::invariant;
use netdb_core::object::{CollectionKind, Name, Row};
use netdb_core::placement::{Keyspace, PartitionId};
use xxhash_rust::xxh3::xxh3_64;

use super::derived::{Index, IndexChange, Totals};
use super::engine::{EngineError, Reader};
use crate::fingerprint::dots_hash;
use crate::weights::{CollectionShape, ElementMix, PACKED_ROWS_MAX};

/// The bits of the number of elements in an index entry. The mix is in the bits above.
const ROWS_BITS: u32 = 40;

/// Statistics of the elements of one collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CollectionStats {
    /// The number of elements: rows with versions.
    pub rows: u64,
    /// A hash of the live versions. It changes when an element is written or deleted.
    pub fingerprint: u64,
    /// None in the statistics that an earlier release has stored, until a change needs the mix.
    pub mix: Option<ElementMix>,
}

impl Default for CollectionStats {
    fn default() -> Self {
        Self {
            rows: 0,
            fingerprint: 0,
            mix: Some(ElementMix::default()),
        }
    }
}

impl CollectionStats {
    /// Bytes of these statistics in an index entry, after the name of the collection.
    pub(super) const ENTRY_BYTES: usize = 16;

    /// What one row adds to the statistics of its collection. `hash` is the hash of the row's name.
    pub(super) fn of(hash: u64, name: &[u8], row: Option<&Row>) -> Self {
        let Some(row) = row.filter(|row| !row.versions.is_empty()) else {
            return Self::default();
        };
        Self {
            rows: 1,
            fingerprint: dots_hash(hash, row.versions.dots()),
            mix: Some(ElementMix::of(name, row)),
        }
    }

    fn with(self, more: Self) -> Self {
        Self {
            rows: self.rows.saturating_add(more.rows),
            fingerprint: self.fingerprint.wrapping_add(more.fingerprint),
            mix: (self.mix.zip(more.mix)).map(|(mix, more)| mix.with(more, u16::wrapping_add)),
        }
    }

    fn without(self, less: Self) -> Self {
        invariant!(
            self.rows >= less.rows,
            "sums hold every row that is removed"
        );
        Self {
            rows: self.rows.saturating_sub(less.rows),
            fingerprint: self.fingerprint.wrapping_sub(less.fingerprint),
            mix: (self.mix.zip(less.mix)).map(|(mix, less)| mix.with(less, u16::wrapping_sub)),
        }
    }

    fn shape(self) -> CollectionShape {
        let (rows, mix) = (self.rows, self.mix.unwrap_or_default());
        CollectionShape { rows, mix }
    }

    /// An index entry as earlier releases store it.
    pub(super) fn entry_without_mix(entry: &[u8]) -> Option<Bytes> {
        let (collection, stats) = Self::of_entry(entry)?;
        Some(Self { mix: None, ..stats }.entry(collection))
    }

    /// The index entry of a collection: its name, then these statistics.
    fn entry(self, collection: &[u8]) -> Bytes {
        let rows = ElementMix::encode(self.mix) << ROWS_BITS | self.rows;
        let numbers = [rows, self.fingerprint].map(u64::to_be_bytes);
        [collection, numbers.as_flattened()].concat().into()
    }

    /// The collection and the statistics in an index entry.
    pub(super) fn of_entry(entry: &[u8]) -> Option<(&[u8], Self)> {
        let (rest, fingerprint) = entry.split_last_chunk()?;
        let (collection, rows) = rest.split_last_chunk()?;
        let rows = u64::from_be_bytes(*rows);
        let elements = Self {
            rows: rows & ((1 << ROWS_BITS) - 1),
            fingerprint: u64::from_be_bytes(*fingerprint),
            mix: ElementMix::decode(rows >> ROWS_BITS),
        };
        Some((collection, elements))
    }

    /// The collection and the statistics in an index change; none unless the change is one of
    /// `Index::Elements`.
    pub(super) fn of_change(change: &IndexChange) -> Option<(&[u8], Self)> {
        (change.index == Index::Elements).then(|| Self::of_entry(&change.key))?
    }

    /// Reads the statistics of a collection.
    pub fn read(
        reader: &dyn Reader,
        partition: PartitionId,
        collection: &[u8],
    ) -> Result<Self, EngineError> {
        let from = Bound::Included((Index::Elements, collection));
        let found = reader.indexed(partition, from, Index::Elements, 1)?;
        let entry = found.first().and_then(|(_, entry)| Self::of_entry(entry));
        Ok(match entry {
            Some((name, elements)) if name == collection => elements,
            _ => Self::default(),
        })
    }
}

/// The most collections in [`Unseen`]. When there are more, all are forgotten. Clients that watch
/// one of them then see a change that did not happen.
const UNSEEN_MAX: usize = 4_096;

/// For each collection, how much invisible writes have changed its fingerprint since the node
/// started. A write is invisible if it adds a member that the set already has: clients that watch
/// the set must not see a change. The map is keyed by the hash of the name, which may be long.
/// Drafts share it with their originals.
#[derive(Clone, Debug, Default)]
pub(super) struct Unseen(Arc<BTreeMap<u64, u64>>);

impl Unseen {
    pub(super) fn get(&self, collection: &[u8]) -> u64 {
        self.0
            .get(&xxh3_64(collection))
            .copied()
            .unwrap_or_default()
    }

    pub(super) fn add(&mut self, collection: &[u8], more: u64) {
        let collection = xxh3_64(collection);
        if self.0.len() >= UNSEEN_MAX && !self.0.contains_key(&collection) {
            self.0 = Arc::default();
        }
        let unseen = Arc::make_mut(&mut self.0).entry(collection).or_default();
        *unseen = unseen.wrapping_add(more);
    }
}

/// How the statistics of collections change when rows change.
#[derive(Debug, Default)]
pub struct StatsUpdate(BTreeMap<Bytes, CollectionChange>);

/// The change of one collection.
#[derive(Debug, Default)]
struct CollectionChange {
    gone: CollectionStats,
    new: CollectionStats,
    /// How much invisible writes change the fingerprint: see [`Unseen`].
    unseen: u64,
}

impl StatsUpdate {
    /// Counts that `after` replaces `before`.
    pub fn replace(
        &mut self,
        keyspace: &Keyspace,
        name: &[u8],
        before: Option<&Row>,
        after: Option<&Row>,
    ) {
        // The order index has the statistics of lists and sorted sets.
        if CollectionKind::ordered_of(name).is_some() {
            return;
        }
        let Some(collection) = Name::collection_of(name) else {
            return;
        };
        let change = match self.0.get_mut(collection) {
            Some(known) => known,
            None => self
                .0
                .entry(Bytes::copy_from_slice(collection))
                .or_default(),
        };
        let hash = keyspace.hash_of_name(name);
        let [gone, new] = [before, after].map(|row| CollectionStats::of(hash, name, row));
        if gone.rows == new.rows && CollectionKind::Set.is_of(collection) {
            let more = new.fingerprint.wrapping_sub(gone.fingerprint);
            change.unseen = change.unseen.wrapping_add(more);
        }
        change.gone = change.gone.with(gone);
        change.new = change.new.with(new);
    }

    /// The changes of fingerprints that clients must not see, by collection.
    pub(super) fn unseen(&self) -> impl Iterator<Item = (&Bytes, u64)> {
        let all = self.0.iter();
        let all = all.map(|(collection, change)| (collection, change.unseen));
        all.filter(|(_, unseen)| *unseen != 0)
    }

    /// Adds the resulting changes to totals and indexes. `known` returns the earlier statistics.
    /// `count_mix` reads the earlier rows, if those statistics lack a mix and a weight depends on it.
    pub fn finish<E>(
        self,
        keyspace: &Keyspace,
        mut known: impl FnMut(&[u8]) -> Result<CollectionStats, E>,
        mut count_mix: impl FnMut(&[u8]) -> Result<ElementMix, E>,
        totals: &mut Totals,
        changes: &mut Vec<IndexChange>,
    ) -> Result<(), E> {
        for (collection, CollectionChange { gone, new, .. }) in self.0 {
            let stored = known(&collection)?;
            let mut before = stored;
            if stored.mix.is_none() && stored.rows <= PACKED_ROWS_MAX + gone.rows {
                before.mix = Some(count_mix(&collection)?);
            }
            let after = before.with(new).without(gone);
            if before == after {
                continue;
            }
            let mut change = |index, key, is_set| {
                changes.push(IndexChange::of(index, key, is_set));
            };
            for (elements, is_set) in [(stored, false), (after, true)] {
                if elements.rows > 0 {
                    change(Index::Elements, elements.entry(&collection), is_set);
                }
            }
            totals.count_collection(&collection, before.shape(), after.shape());
            if (before.rows == 0) != (after.rows == 0) {
                let hash = keyspace.hash_of_row(&collection);
                change(Index::Hash(hash), collection, after.rows > 0);
            }
        }
        Ok(())
    }
}
