//! Reads what a partition has committed: from memory, or from the engine into memory.
//!
//! A draft also reads through this module, without the shard lock, but only records that its
//! overlay does not mask. A commit masks its records before it changes them, so a draft never reads
//! a record that is being changed.

use std::ops::{Bound, RangeInclusive};

use bytes::Bytes;
use netdb_core::clock::Clock;
use netdb_core::object::{CollectionKind, Name, Row};

use super::RowTable;
use super::collections::{KnownRecord, LOADED_AT_ONCE};
use crate::derived::Index;
use crate::elements::CollectionStats;
use crate::engine::{EngineError, Reader, has_value};
use crate::error::StoreError;
use crate::maps::{PackedRow, RowSample};
use crate::order::OrderRecord;

impl RowTable {
    fn stored(&self) -> &dyn Reader {
        (self.overlay.as_ref()).map_or_else(|| self.engine.reader(), |overlay| overlay.below())
    }

    /// [Warms](crate::engine::Engine::warm) rows that are cached.
    pub(crate) fn warm<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        if self.caches_rows {
            self.cache.lock().warm(keys);
        }
    }

    /// A sample of the names of rows or collections; none unless all rows are in memory.
    pub(crate) fn sample(&self, from: u64, count: usize) -> Option<RowSample> {
        let has_versions = |row: &PackedRow, _: &_| row.may_have(&[]);
        let cached = (self.cache.lock().all()).map(|rows| rows.sample(from, count, has_versions));
        cached.or_else(|| self.stored().sample(self.id, from, count))
    }

    /// All rows among `names` that have this value, if all rows are cached and at most `count` do.
    pub(crate) fn holders(
        &self,
        names: &RangeInclusive<Bytes>,
        value: &[u8],
        count: usize,
    ) -> Option<Vec<Bytes>> {
        let mut found = {
            let cache = self.cache.lock();
            let own = cache.all()?.holders(value).filter(|row| {
                (&names.start()[..]..=names.end()).contains(&row.key())
                    && cache.unpack(row).is_some_and(|row| has_value(&row, value))
            });
            let own = own.map(PackedRow::key);
            Vec::from_iter(own.take(count + 1).map(Bytes::copy_from_slice))
        };
        // The overlay is read after the cache, because a commit preserves a row in the overlay
        // before it changes the cache.
        if let Some(overlay) = &self.overlay {
            found.extend(overlay.holders(names, value));
        }
        (found.len() <= count && !self.overlay.as_ref().is_some_and(|one| one.is_spoiled()))
            .then_some(found)
    }

    pub(super) fn stored_row(&self, clock: &Clock, key: &[u8]) -> Result<Option<Row>, StoreError> {
        if self.caches_rows {
            let cache = self.cache.lock();
            match cache.get(key) {
                Some(row) => return Ok(cache.unpack(row)),
                None if cache.has_all() => return Ok(None),
                None => {}
            }
        }
        let found = self.told(self.stored().row(self.id, key))?;
        if let Some(row) = &found {
            self.check(clock, key, row)?;
        }
        if self.caches_rows {
            self.cache.lock().put(key, found.as_ref());
        }
        Ok(found)
    }

    pub(super) fn stored_order(&self, name: &[u8]) -> Result<Option<OrderRecord>, EngineError> {
        let fetch = || {
            Ok(self
                .stored()
                .order_record(self.id, name)?
                .map(KnownRecord::Order))
        };
        self.known(name, fetch, |record| match record {
            KnownRecord::Order(record) => Some(record.clone()),
            _ => None,
        })
    }

    pub(super) fn stored_stats(&self, collection: &[u8]) -> Result<CollectionStats, EngineError> {
        let fetch = || {
            let stats = CollectionStats::read(self.stored(), self.id, collection)?;
            Ok((stats.rows > 0).then_some(KnownRecord::Elements(stats, None)))
        };
        self.known(collection, fetch, |record| match record {
            KnownRecord::Elements(stats, _) => *stats,
            _ => CollectionStats::default(),
        })
    }

    /// The names of rows, if they are those of a collection and memory has them.
    pub(super) fn known_names(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Option<Vec<Bytes>> {
        matches!(Name::of(prefix), Name::Collection(_)).then(|| {
            self.cache
                .lock()
                .collections(|known| known.rows_of(prefix, after, count))
        })?
    }

    fn known<T>(
        &self,
        name: &[u8],
        fetch: impl FnOnce() -> Result<Option<KnownRecord>, EngineError>,
        read: impl Fn(&KnownRecord) -> T,
    ) -> Result<T, EngineError> {
        if let Some(found) = self
            .cache
            .lock()
            .collections(|known| known.get(name).map(&read))
        {
            return Ok(found);
        }
        let record = fetch()?;
        if record.is_none()
            && self.caches_rows
            && self.overlay.is_none()
            && !self.engine.reads_slowly()
        {
            // An error is ignored here: the request that needs the unreadable record gets it.
            let _ = self.load_collections();
        }
        let record = record.unwrap_or(KnownRecord::Absent);
        let found = read(&record);
        self.cache
            .lock()
            .collections(|known| known.put(name, record));
        Ok(found)
    }

    /// Brings the next collections into memory, so that in the end the absence of one costs no read.
    fn load_collections(&self) -> Result<(), EngineError> {
        let Some((index, after)) = self.cache.lock().collections(|known| known.take_cursor())
        else {
            return Ok(());
        };
        let from = Bound::Excluded((index, &after[..]));
        let entries = self
            .stored()
            .indexed(self.id, from, index, LOADED_AT_ONCE)?;
        let mut records = Vec::new();
        for (_, entry) in &entries {
            if index == Index::Elements {
                let found = CollectionStats::of_entry(entry);
                records
                    .extend(found.map(|(name, stats)| (name, KnownRecord::Elements(stats, None))));
            } else if CollectionKind::ordered_of(entry).is_some() {
                let head = self.stored().order_record(self.id, entry)?;
                records.extend(head.map(|head| (&entry[..], KnownRecord::Order(head))));
            }
        }
        self.cache.lock().collections(|known| {
            known.set_cursor(match records.len() {
                LOADED_AT_ONCE => entries.last().cloned(),
                _ => (index == Index::Elements).then_some((Index::Order, Bytes::new())),
            });
            for (name, record) in records {
                if known.get(name).is_none() {
                    known.put(name, record);
                }
            }
        });
        Ok(())
    }
}
