//! The elements of lists and sorted sets in their order, and open claims.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;
use netdb_core::clock::ActorId;
use netdb_core::object::{CollectionKind, Expiry, Score, Ticket, key_of};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Keys;
use crate::StoreError;
use crate::order::{OrderIndex, OrderTree};
use crate::partition::rows::Rows;

/// The most cached rows that a search by value scans under the lock: some tens of milliseconds.
const SWEPT_ROWS_MAX: u64 = 2 << 20;

/// Scanning this many cached rows takes less time than reading one row from the engine.
const SWEPT_PER_READ: u64 = 16;

/// The most matches for which the scan of cached rows is used. With more, a search that wants only the
/// next match would scan too often.
const HOLDERS_MAX: usize = 8;

/// The visible elements of a list or a sorted set, by their *sort keys*: the position of an item,
/// or [`Score::sort_key`]. Every read may fail with [`StoreError::Unreadable`].
pub struct OrderedView<'a> {
    rows: &'a Rows,
    kind: CollectionKind,
    tree: OrderTree<'a>,
}

impl OrderedView<'_> {
    /// The number of elements.
    pub fn count(&self) -> Result<u64, StoreError> {
        self.rows.table().told(self.tree.count())
    }

    /// The number of elements whose sort key is less than `key`.
    pub fn rank(&self, key: &[u8]) -> Result<u64, StoreError> {
        self.rows.table().told(self.tree.rank(key))
    }

    /// At most `count` sort keys after the first `skip`, from the lowest or from the highest on.
    pub fn keys(
        &self,
        is_reversed: bool,
        skip: u64,
        count: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        self.some_keys(is_reversed, skip, count, usize::MAX)
    }

    /// Sort keys as [`keys`](Self::keys) gives them, up to the one that brings their size to
    /// `bytes_max`.
    pub fn some_keys(
        &self,
        is_reversed: bool,
        skip: u64,
        count: usize,
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        let keys = self.tree.some_keys(is_reversed, skip, count, bytes_max);
        self.rows.table().told(keys)
    }

    /// The rows of the first `count` elements that were written in a span of time, also of expired ones.
    /// Fewer if their names are long.
    pub fn rows_written_in(
        &self,
        span: Range<u64>,
        count: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        let keys = self.rows.table().told(self.tree.written_in(&span, count))?;
        Ok(keys.iter().map(|key| self.row(key)).collect())
    }

    /// When the newest element was written, in milliseconds since the Unix epoch.
    pub fn newest_ms(&self) -> Result<u64, StoreError> {
        self.rows.table().told(self.tree.newest_ms())
    }

    /// The name of the row with this sort key.
    pub fn row(&self, key: &[u8]) -> Bytes {
        self.tree.row_of(key)
    }

    /// The name and the value of the element with one of the [`keys`](Self::keys). None if a large
    /// change has deleted it, and its row is not removed yet.
    pub fn element(&self, key: &Bytes) -> Result<Option<(Bytes, Bytes)>, StoreError> {
        let mut name = Bytes::new();
        if self.kind == CollectionKind::SortedSet {
            name = key.clone();
            let score = name.split_to(Score::BYTES.min(key.len()));
            if !self.rows.is_arriving() {
                return Ok(Some((name, score)));
            }
        }
        let versions = self.rows.versions(&self.row(key))?;
        Ok(versions.ordered_value().map(|shown| (name, shown.value)))
    }

    /// False if it is certain that no list item with these ranks has this value. The check is far
    /// quicker than reading the items, and gives up with true after `bytes_max` bytes.
    pub fn may_hold(
        &self,
        is_reversed: bool,
        ranks: Range<u64>,
        value: &[u8],
        bytes_max: usize,
    ) -> Result<bool, StoreError> {
        let Some(names) = self.rows_at(is_reversed, ranks)? else {
            return Ok(true);
        };
        let rows = self.rows;
        let found = (rows.engine().reader()).may_hold(rows.id(), &names, value, bytes_max);
        rows.table().told(found)
    }

    /// The sorted ranks among `ranks` whose items may have this value, found by one scan of the cached
    /// rows. None if the scan cannot tell, or takes longer than `reads` rows from the engine.
    pub fn find_cached(
        &self,
        is_reversed: bool,
        ranks: Range<u64>,
        value: &[u8],
        reads: u64,
    ) -> Result<Option<Vec<u64>>, StoreError> {
        let table = self.rows.table();
        if table.totals().rows > SWEPT_ROWS_MAX.min(reads.saturating_mul(SWEPT_PER_READ)) {
            return Ok(None);
        }
        let names = self.rows_at(is_reversed, ranks.clone())?;
        let Some(holders) = names.and_then(|names| table.holders(&names, value, HOLDERS_MAX))
        else {
            return Ok(None);
        };
        let (count, position_at) = (self.count()?, self.row(&[]).len());
        let mut found = Vec::with_capacity(holders.len());
        for name in holders {
            let rank = self.rank(name.get(position_at..).unwrap_or_default())?;
            found.push(if is_reversed {
                count.saturating_sub(rank + 1)
            } else {
                rank
            });
        }
        found.retain(|rank| ranks.contains(rank));
        found.sort_unstable();
        found.dedup();
        Ok(Some(found))
    }

    /// The rows among which the items of a list with these ranks are stored.
    fn rows_at(
        &self,
        is_reversed: bool,
        ranks: Range<u64>,
    ) -> Result<Option<RangeInclusive<Bytes>>, StoreError> {
        let row_at = |rank| {
            let key = self.keys(is_reversed, rank, 1)?.pop();
            Ok::<_, StoreError>(key.map(|key| self.row(&key)))
        };
        let ends = row_at(ranks.start)?.zip(row_at(ranks.end.saturating_sub(1))?);
        let is_stored = self.kind == CollectionKind::List && !self.rows.is_arriving();
        Ok(ends
            .filter(|_| is_stored)
            .map(|(one, other)| one.clone().min(other.clone())..=one.max(other)))
    }

    /// Bounds of the ordinals of all items, claimed ones included; none if there are no items.
    pub fn ordinals(&self) -> Option<(u64, u64)> {
        self.tree.ordinals()
    }
}

fn writer_of(actor: ActorId) -> u64 {
    xxh3_64_with_seed(&actor.node.0.to_be_bytes(), actor.incarnation)
}

impl<'a> Keys<'a> {
    /// The list or the sorted set under `key`.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn ordered(
        &self,
        kind: CollectionKind,
        key: &[u8],
        expiry: &Expiry,
    ) -> Result<OrderedView<'a>, StoreError> {
        self.rows.check_readable()?;
        let collection = kind.collection(key);
        let index: &dyn OrderIndex = match self
            .rows
            .survivors_of(&collection)
            .and_then(|of| of.order())
        {
            Some(survivors) => survivors,
            None => self.rows.table(),
        };
        let tree = OrderTree::open(index, collection, expiry.gone_before_ms);
        Ok(OrderedView {
            rows: self.rows,
            kind,
            tree: self.rows.table().told(tree)?,
        })
    }

    /// The visible rows of a stream in the order of their names, if they are few among hidden ones.
    pub(super) fn few_among_hidden(
        &self,
        collection: &[u8],
        expiry: &Expiry,
    ) -> Result<Option<Vec<Bytes>>, StoreError> {
        /// The most visible rows that count as few. Each page sorts them again, which takes some
        /// milliseconds.
        const FEW_MAX: usize = 16_384;
        if expiry.gone_before_ms == 0 || !CollectionKind::Stream.is_of(collection) {
            return Ok(None);
        }
        let view = self.ordered(CollectionKind::Stream, &key_of(collection), expiry)?;
        let count = view.count()?;
        if count > FEW_MAX as u64 {
            return Ok(None);
        }
        let mut rows = view.rows_written_in(expiry.gone_before_ms..u64::MAX, FEW_MAX)?;
        rows.sort_unstable();
        Ok(Some(rows).filter(|rows| rows.len() as u64 == count))
    }

    /// Names this opening of the replica in the entries that it adds to streams.
    pub fn writer_id(&self) -> u64 {
        writer_of(self.rows.actor())
    }

    /// Whether writes of a [writer](Self::writer_id) may be missing before the last one that is here.
    pub fn lacks_writes_of(&self, writer: u64) -> bool {
        self.rows.is_arriving()
            || self
                .rows
                .clock()
                .holed()
                .any(|(actor, _)| writer_of(actor) == writer)
    }

    /// Whether claims may hide all elements of a key. The tally counts stored rows, so it cannot tell
    /// that of the survivors of a deletion.
    pub(super) fn may_have_all_claimed(&self) -> Result<bool, StoreError> {
        let tally = self.rows.table().tally()?;
        Ok(tally.hidden > 0 || tally.claims > 0 && self.rows.survivors().is_some())
    }

    /// Whether `key` has elements that claims hide, and shows nothing.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn is_all_claimed(&self, key: &Bytes, wall_ms: u64) -> Result<bool, StoreError> {
        Ok(self.may_have_all_claimed()? && self.has_only_hidden_elements(key, wall_ms)?)
    }

    /// At most `count` open claims that were written before a time, the oldest first, each with the
    /// name of its row. Reads nothing while there are no claims.
    ///
    /// # Errors
    /// [`StoreError::Unreadable`].
    pub fn claims(
        &self,
        written_before_ms: u64,
        count: usize,
    ) -> Result<Vec<(Bytes, Ticket)>, StoreError> {
        let mut claims = Vec::new();
        for (written_ms, row) in self.rows.table().claimed(written_before_ms, count)? {
            let versions = self.rows.versions(&row)?;
            let then = versions.claims().filter(|(_, at_ms)| *at_ms == written_ms);
            claims.extend(then.map(|(ticket, _)| (row.clone(), ticket)));
        }
        claims.truncate(count);
        Ok(claims)
    }
}
