//! The rows of a partition: a cache in memory above the engine, and the sums derived from rows.
//!
//! The engine holds every row; the [`Cache`] above it holds as many as the budget allows. Sums are
//! kept here, indexes in the engine: except for the cache, nothing here grows with the number of
//! keys.
//!
//! A read takes `&self` but may change which rows are in memory: the caller must hold the shard
//! lock of the partition.

mod cache;
mod collections;
mod ended_counts;
mod expired_counts;
mod fetch;
mod field_ends;
mod found;
mod ordered;
mod stored;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use self::cache::Cache;
use self::ended_counts::FieldEnds;
pub(super) use self::expired_counts::ExpiredRows;
use self::expired_counts::{COUNTED_MAX, ExpiredCounts};
pub(crate) use self::fetch::RowFetch;
use netdb_core::clock::{ActorId, Clock};
use netdb_core::object::{CollectionKind, Name, Row};
use netdb_core::placement::{Keyspace, PartitionId};
use parking_lot::Mutex;

use crate::StoreError;
use crate::derived::{Index, IndexChange, Totals};
pub(super) use crate::derived::{ROW_MERGED_BYTES_MAX, is_oversized, row_bytes};
use crate::elements::{CollectionStats, StatsUpdate, Unseen};
use crate::engine::{Batch, Engine, EngineError, Overlay, Piece, long_bytes, row_pieces};
use crate::order::{OrderIndex, OrderTally, OrderUpdate, TALLY};
use crate::weights::{ElementMix, Weights};

/// The rows and the sums derived from them.
pub(super) struct RowTable {
    id: PartitionId,
    keyspace: Keyspace,
    engine: Arc<dyn Engine>,
    is_on_disk: bool,
    caches_rows: bool,
    /// The cache of rows and collections. A draft shares the cache of its original.
    cache: Arc<Mutex<Cache>>,
    /// The same object as `engine`, if this is the table of a draft.
    overlay: Option<Arc<Overlay>>,
    /// The token that all fetches since the last commit share.
    unchanged: RefCell<Option<Arc<()>>>,
    totals: Totals,
    /// The sums over the ordered collections, cached because requests for all types of keys need
    /// them.
    tally: Cell<Option<OrderTally>>,
    /// The part of each fingerprint that clients cannot see.
    unseen: RefCell<Unseen>,
    /// No version expires before this time.
    ends_from: Cell<u64>,
    field_ends: FieldEnds,
    expired_counts: RefCell<ExpiredCounts>,
    /// The collections whose expired rows a draft has had to count, with the time of their expiry. The
    /// original counts them too, so that its later drafts need not.
    uncounted: Arc<Mutex<BTreeMap<Vec<u8>, u64>>>,
    /// By actor, the counter below which no residual context names it. For an actor without an
    /// entry nothing is known.
    residuals_from: RefCell<BTreeMap<ActorId, u64>>,
    /// How many reads have failed.
    unread: Cell<u64>,
    /// Rows may contain dots of this clock before the partition's clock does: see `rows::taking_in`.
    ahead: Option<Clock>,
}

impl RowTable {
    /// The rows of `id` in `engine`, and their sums. `seed` is a random number.
    pub(super) fn new(
        id: PartitionId,
        keyspace: Keyspace,
        engine: Arc<dyn Engine>,
        totals: Totals,
        seed: u64,
    ) -> Self {
        let cache = Cache::new(engine.row_budget().share(), &totals, seed);
        Self {
            id,
            keyspace,
            caches_rows: !cache.is_off(),
            cache: Arc::new(cache.into()),
            overlay: None,
            unchanged: RefCell::default(),
            is_on_disk: engine.room().is_none(),
            engine,
            field_ends: FieldEnds::of(&totals),
            expired_counts: RefCell::default(),
            uncounted: Arc::default(),
            totals,
            tally: Cell::new(None),
            unseen: RefCell::default(),
            ends_from: Cell::new(0),
            residuals_from: RefCell::default(),
            unread: Cell::new(0),
            ahead: None,
        }
    }

    /// The table of a draft that writes to `overlay`.
    pub(super) fn draft(&self, overlay: Arc<Overlay>) -> Self {
        Self {
            engine: overlay.clone(),
            cache: self.cache.clone(),
            overlay: Some(overlay),
            unchanged: RefCell::default(),
            totals: self.totals.clone(),
            tally: self.tally.clone(),
            unseen: self.unseen.clone(),
            ends_from: self.ends_from.clone(),
            field_ends: self.field_ends.for_draft(),
            expired_counts: self.expired_counts.clone(),
            uncounted: self.uncounted.clone(),
            residuals_from: RefCell::default(),
            unread: Cell::new(0),
            ahead: None,
            ..*self
        }
    }

    /// Makes the overlay of a draft preserve the records that `batch` is about to change.
    pub(super) fn preserve(&self, clock: &Clock, overlay: &Overlay, batch: &Batch, is_news: bool) {
        let row = |name: &[u8]| self.stored_row(clock, name).ok();
        overlay.preserve(batch, is_news, row, |name| self.stored_order(name).ok());
    }

    /// From now on rows may also contain dots of `ahead`; with none, only dots of the clock.
    pub(super) fn expect(&mut self, ahead: Option<&Clock>) {
        self.ahead = ahead.cloned();
    }

    /// The row of `key`, if there is one. `clock` is the clock of the rows: a version that it does not
    /// contain was not written by this program.
    ///
    /// An error comes from the engine and says nothing about the row (R26).
    pub(super) fn read(&self, clock: &Clock, key: &[u8]) -> Result<Option<Row>, StoreError> {
        let stored = || self.stored_row(clock, key);
        let row = match &self.overlay {
            Some(overlay) => self.told(overlay.row_or(key, stored))?,
            None => stored(),
        };
        row.inspect_err(|_| self.unread.set(self.unread.get() + 1))
    }

    /// The row of `key`, empty if there is none.
    pub(super) fn row(&self, clock: &Clock, key: &[u8]) -> Result<Row, StoreError> {
        self.read(clock, key).map(Option::unwrap_or_default)
    }

    /// Passes every row to `each`, read from the engine in pieces.
    pub(super) fn scan(
        &self,
        clock: &Clock,
        mut each: impl FnMut(Bytes, Row),
    ) -> Result<(), StoreError> {
        for rows in row_pieces(self.engine.reader(), self.id, Piece::SCAN) {
            for (key, row) in self.told(rows)? {
                self.check(clock, &key, &row)?;
                each(key, row);
            }
        }
        Ok(())
    }

    /// Count and fingerprint of the elements of a collection.
    pub(super) fn elements(&self, collection: &[u8]) -> Result<CollectionStats, StoreError> {
        if self.totals.collections == 0 {
            return Ok(CollectionStats::default());
        }
        if CollectionKind::ordered_of(collection).is_some() {
            let head = self.told(self.head(collection))?;
            return Ok(CollectionStats {
                rows: head.rows,
                fingerprint: head.fingerprint,
                ..CollectionStats::default()
            });
        }
        let stored = || self.stored_stats(collection);
        self.told(match &self.overlay {
            Some(overlay) => overlay.stats_or(collection, stored),
            None => stored(),
        })
    }

    /// The last count of a collection's expired rows, which may be outdated.
    pub(super) fn expired_rows(&self, collection: &[u8]) -> Option<ExpiredRows> {
        self.expired_counts.borrow().get(collection)
    }

    pub(super) fn keep_expired_rows(&self, collection: &[u8], rows: ExpiredRows) {
        self.expired_counts.borrow_mut().keep(collection, rows);
        let mut uncounted = self.uncounted.lock();
        if self.overlay.is_some()
            && uncounted.len() < COUNTED_MAX
            && long_bytes(collection.len()) == 0
        {
            uncounted.insert(collection.to_vec(), rows.gone_before_ms);
        }
    }

    pub(super) fn take_uncounted(&self) -> BTreeMap<Vec<u8>, u64> {
        std::mem::take(&mut self.uncounted.lock())
    }

    /// A number that changes whenever a client could see a change in a collection.
    pub(super) fn seen_of(&self, collection: &[u8]) -> Result<u64, StoreError> {
        let all = self.elements(collection)?.fingerprint;
        Ok(all.wrapping_sub(self.unseen.borrow().get(collection)))
    }

    /// Whether every row is a visible value or element, and none will expire.
    pub(super) fn is_plain(&self) -> bool {
        self.holds_nothing_else()
            && self.may_expire().is_ok_and(|may| !may)
            && self.tally().is_ok_and(|tally| tally.hidden == 0)
    }

    /// Whether every row has a value or is an element: no row stores the expiry of elements.
    pub(super) fn holds_nothing_else(&self) -> bool {
        let values = self.totals.keys.saturating_sub(self.totals.collections);
        self.totals.rows == values.saturating_add(self.totals.elements)
    }

    /// The actors that residual contexts name.
    pub(super) fn residual_actors(&self) -> impl ExactSizeIterator<Item = ActorId> {
        self.totals.residuals.iter().map(|(actor, _)| actor)
    }

    pub(super) fn totals(&self) -> &Totals {
        &self.totals
    }

    pub(super) fn weights_mut(&mut self) -> &mut Weights {
        &mut self.totals.weights
    }

    /// About how many bytes the rows in memory take.
    pub(super) fn cached_bytes(&self) -> usize {
        self.cache.lock().bytes()
    }

    /// How many reads have failed.
    pub(super) fn unread(&self) -> u64 {
        self.unread.get()
    }

    /// The sums and index changes after `rows` are stored. `before` holds the present state of the
    /// first rows, empty for a missing row; the state of the others is read.
    ///
    /// A row of another partition is refused, unless it is stored here and is to be removed.
    pub(super) fn derive(
        &self,
        clock: &Clock,
        rows: &[(Bytes, Option<Row>)],
        before: &[&Row],
    ) -> Result<(Totals, Vec<IndexChange>), StoreError> {
        let mut totals = self.totals.clone();
        let mut changes = Vec::new();
        let mut of_elements: Option<(StatsUpdate, OrderUpdate)> = None;
        // The elements of a collection are adjacent and share a partition and a hash, so the key is
        // hashed once for all of them.
        let (mut last, mut belongs, mut hash) = (None, self.id, 0);
        for (n, (key, after)) in rows.iter().enumerate() {
            let read;
            let before = match before.get(n) {
                Some(before) => Some(*before).filter(|row| !row.is_empty()),
                None => {
                    read = self.read(clock, key)?;
                    read.as_ref()
                }
            };
            let (after, collection) = (after.as_ref(), Name::collection_of(key));
            if collection.is_none() || collection != last {
                (belongs, hash) = self.keyspace.locate_row(key);
            }
            last = collection;
            if belongs != self.id && (after.is_some() || before.is_none()) {
                let asked = self.id;
                return Err(StoreError::WrongPartition { belongs, asked });
            }
            totals.replace(hash, key, before, after, &mut changes);
            if let Some(collection) = collection {
                self.expired_counts.borrow_mut().replace(
                    &self.keyspace,
                    collection,
                    key,
                    before,
                    after,
                );
                let (stats, order) = of_elements.get_or_insert_default();
                stats.replace(&self.keyspace, key, before, after);
                order.replace(key, before, after);
            }
        }
        if let Some((stats, order)) = of_elements {
            for (collection, more) in stats.unseen() {
                self.unseen.borrow_mut().add(collection, more);
            }
            let known = |collection: &[u8]| self.elements(collection);
            let count_mix = |collection: &[u8]| {
                self.told(ElementMix::read(self.engine.reader(), self.id, collection))
            };
            stats.finish(&self.keyspace, known, count_mix, &mut totals, &mut changes)?;
            self.told(order.finish(&self.keyspace, self, &mut totals, &mut changes))?;
        }
        Ok((totals, changes))
    }

    /// Updates the sums and the cache from a committed batch, which is left with the old sums.
    pub(super) fn install(&mut self, batch: &mut Batch) {
        for change in &batch.indexes {
            match change.index {
                Index::Order if change.key == TALLY => {
                    self.tally.set(Some(OrderTally::of(change.value.as_ref())))
                }
                Index::FieldEnd(_, at_ms) => self.field_ends.follow(change, at_ms),
                Index::Expiry(at_ms) if change.is_set => {
                    self.ends_from.set(at_ms.min(self.ends_from.get()));
                }
                Index::Residual(actor, n) if change.is_set => {
                    let is_first = !self.totals.residuals.contains(actor);
                    let hints = self.residuals_from.get_mut();
                    match hints.get_mut(&actor) {
                        Some(none_below) => *none_below = n.min(*none_below),
                        None if is_first => drop(hints.insert(actor, n)),
                        None => {}
                    }
                }
                _ => {}
            }
        }
        if self.overlay.is_none() {
            self.cache.lock().follow(batch);
        }
        std::mem::swap(&mut self.totals, &mut batch.summary.totals);
        let (residuals, hints) = (&self.totals.residuals, self.residuals_from.get_mut());
        if !hints.is_empty() {
            hints.retain(|actor, _| residuals.contains(*actor));
        }
        *self.unchanged.get_mut() = None;
    }

    /// Drops rows from memory if the partition uses more than its share.
    pub(super) fn trim(&mut self) {
        self.cache.lock().trim();
    }

    /// Whether the row of `key` can be read without the engine.
    pub(super) fn is_at_hand(&self, key: &[u8]) -> bool {
        let cache = self.cache.lock();
        cache.has_all() || cache.get(key).is_some()
    }

    fn check(&self, clock: &Clock, key: &[u8], row: &Row) -> Result<(), StoreError> {
        let damaged = |what| StoreError::Damaged {
            partition: self.id,
            what,
        };
        // `derive` checks the partition of every row that is written, so only a disk can hold a row
        // of another partition.
        if self.is_on_disk && self.keyspace.partition_of_row(key) != self.id {
            return Err(damaged("a key of another partition"));
        }
        let is_expected = |dot| self.ahead.as_ref().is_some_and(|ahead| ahead.contains(dot));
        let mut dots = row.versions.dots();
        if dots.all(|dot| clock.contains(dot) || is_expected(dot)) {
            Ok(())
        } else {
            Err(damaged("a version that the clock does not know"))
        }
    }

    /// Adds the partition to the error of a read.
    pub(super) fn told<T>(&self, read: Result<T, EngineError>) -> Result<T, StoreError> {
        let partition = self.id;
        read.map_err(|source| StoreError::Unreadable { partition, source })
    }

    #[cfg(any(test, feature = "testing"))]
    pub(super) fn cached(&self) -> Vec<(Bytes, Option<Row>)> {
        let cache = self.cache.lock();
        let rows = cache.iter();
        rows.map(|row| (Bytes::copy_from_slice(row.key()), cache.unpack(row)))
            .collect()
    }
}
