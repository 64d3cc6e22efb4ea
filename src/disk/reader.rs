//! Reads partitions, through a view of the database that can be closed while readers hold it.
//!
//! Full syncs and backups hold snapshots for minutes, and no table of one opening may be in use when
//! the next begins. So readers get an [`OpenView`] and no table. Once it is closed, their reads fail.

use std::ops::{Bound, RangeBounds, RangeInclusive};
use std::time::Instant;

use bytes::Bytes;
use memchr::memmem::Finder;
use netdb_core::object::Row;
use netdb_core::placement::PartitionId;
use netdb_store::derived::Index;
use netdb_store::engine::{
    EngineError, LONG_NAMES_BYTES_MAX, Loaded, Piece, Reader, has_value, long_bytes,
};
use netdb_store::order::OrderRecord;
use parking_lot::RwLock;

use super::pieces::StoredRow;
use super::places::{
    Mark, PARTITION_BYTES, PLAIN_NAME_MAX, all_after, end_of, first_after, first_from, index_of,
    index_place, index_prefix, key_of, mark_of, partition_place, row_place,
};
use super::records::{WITH_PIECES, open_record, open_sums};
use super::slow_reads::SlowReads;
use super::twins::{NamedRecord, first_by_name};
use super::view::DatabaseView;

/// The most clock entries with a record of their own before they should be packed: the entries that
/// change, and one start of each node per week for some months.
const APART_MAX: usize = 64;

/// A view that can be closed.
pub(super) struct OpenView {
    view: RwLock<Option<DatabaseView>>,
    began: Instant,
    slow: SlowReads,
}

impl OpenView {
    pub(super) fn new(view: DatabaseView) -> Self {
        Self {
            view: RwLock::new(Some(view)),
            began: Instant::now(),
            slow: SlowReads::default(),
        }
    }

    /// Whether reads have waited for the disk lately.
    pub(super) fn reads_slowly(&self) -> bool {
        self.slow.is_slow(|| self.began.elapsed())
    }

    /// Calls `read` with the view. An error about damage says what to do.
    fn read<T>(
        &self,
        read: impl FnOnce(&DatabaseView) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        self.with(|view| view.told(read(view)))
    }

    /// Reads like `read`, and records whether the read was slow. Only for small reads, whose time
    /// shows the disk's latency.
    fn read_little<T>(
        &self,
        read: impl FnOnce(&DatabaseView) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        self.timed(|| self.read(read))
    }

    fn timed<T>(&self, read: impl FnOnce() -> T) -> T {
        let (number, began) = (self.slow.begin(), Instant::now());
        let done = read();
        (self.slow).end(number, began.elapsed(), || self.began.elapsed());
        done
    }

    /// The names after `after` that begin with `prefix`. Only long ones count as bytes of `limit`.
    fn names_within(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        limit: Piece,
    ) -> Result<Vec<Bytes>, EngineError> {
        self.read_little(|view| {
            let stem = prefix.get(..PLAIN_NAME_MAX).unwrap_or(prefix);
            let end = end_of(first_from(partition_place(partition), stem));
            let from = match after {
                Some(after) if after >= prefix => first_after(partition_place(partition), after),
                _ => first_from(partition_place(partition), prefix),
            };
            let open = |place: &[u8], record: &[u8]| {
                let whole = if place.len().saturating_sub(PARTITION_BYTES) > PLAIN_NAME_MAX {
                    StoredRow::open(place, record)?.name
                } else {
                    None
                };
                let name = key_of(place, PARTITION_BYTES, whole)?;
                let is_wanted = name.starts_with(prefix) && is_after(&name, after);
                Ok(is_wanted.then(|| NamedRecord {
                    bytes: long_bytes(name.len()),
                    name,
                    content: (),
                }))
            };
            let walk = view.range(&view.keyspaces.rows, from, end);
            let found = first_by_name(walk, limit, |_| PARTITION_BYTES, open)?;
            Ok(found.into_iter().map(|one| one.name).collect())
        })
    }

    /// Calls `work` with the view, which stays open meanwhile.
    pub(super) fn with<T>(
        &self,
        work: impl FnOnce(&DatabaseView) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        match &*self.view.read() {
            Some(view) => work(view),
            None => Err(EngineError::Closed),
        }
    }

    /// Waits for all users of the view, then closes it.
    pub(super) fn close(&self) {
        let view = self.view.write().take();
        drop(view);
    }
}

fn is_after(name: &[u8], after: Option<&[u8]>) -> bool {
    after.is_none_or(|after| name > after)
}

/// The limit of a read of `count` names, however long they are.
fn counted(count: usize) -> Piece {
    Piece {
        rows: count,
        bytes: usize::MAX,
    }
}

impl Reader for OpenView {
    fn load(&self, partition: PartitionId) -> Result<Loaded, EngineError> {
        self.read(|view| {
            let (clock, apart) = view.read_clock(partition)?;
            let mut loaded = Loaded {
                clock,
                is_scattered: apart.len() > APART_MAX,
                ..Loaded::default()
            };
            for item in view.of(&view.keyspaces.marks, partition) {
                let (place, record) = item?;
                open_record::<()>(&place, &record)?;
                match mark_of(&place)? {
                    Mark::Frozen(actor) => drop(loaded.frozen.insert(actor)),
                    Mark::Peer(node) => drop(loaded.peers.insert(node)),
                    Mark::Rebuilding => loaded.rebuilding = true,
                }
            }
            let place = partition_place(partition);
            if let Some(record) = view.get(&view.keyspaces.sums, &place)? {
                let sums = open_sums(&place, &record)?;
                (loaded.summary, loaded.unfinished) = (sums.summary, sums.unfinished);
            }
            Ok(loaded)
        })
    }

    fn row(&self, partition: PartitionId, key: &[u8]) -> Result<Option<Row>, EngineError> {
        self.read(|view| {
            let place = row_place(partition, key);
            // The time for the pieces of a long value says nothing about the disk's latency.
            let Some(record) = self.timed(|| view.get(&view.keyspaces.rows, &place))? else {
                return Ok(None);
            };
            let stored = StoredRow::open(&place, &record)?;
            let expected = (key.len() > PLAIN_NAME_MAX).then_some(key);
            if stored.name.as_deref() == expected {
                stored.into_row(view, &place).map(Some)
            } else {
                Err(EngineError::Damaged("row of another key"))
            }
        })
    }

    fn rows(
        &self,
        partition: PartitionId,
        after: Option<&[u8]>,
        piece: Piece,
    ) -> Result<Vec<(Bytes, Row)>, EngineError> {
        self.read(|view| {
            let first = partition_place(partition);
            let from = match after {
                Some(after) => first_after(first.clone(), after),
                None => first.clone(),
            };
            let open = |place: &[u8], record: &[u8]| {
                let mut stored = StoredRow::open(place, record)?;
                let name = key_of(place, PARTITION_BYTES, stored.name.take())?;
                if !is_after(&name, after) {
                    return Ok(None);
                }
                let apart: usize = stored.apart.iter().map(|(_, length)| length).sum();
                Ok(Some(NamedRecord {
                    name,
                    content: stored.into_row(view, place)?,
                    bytes: place.len() + record.len() + apart,
                }))
            };
            let at_least_one = Piece {
                rows: piece.rows.max(1),
                bytes: piece.bytes.max(1),
            };
            let walk = view.range(&view.keyspaces.rows, from, end_of(first));
            let found = first_by_name(walk, at_least_one, |_| PARTITION_BYTES, open)?;
            Ok(found
                .into_iter()
                .map(|one| (one.name, one.content))
                .collect())
        })
    }

    fn names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        self.names_within(partition, prefix, after, counted(count))
    }

    fn some_names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        let limit = Piece {
            rows: count,
            bytes: LONG_NAMES_BYTES_MAX,
        };
        self.names_within(partition, prefix, after, limit)
    }

    fn may_hold(
        &self,
        partition: PartitionId,
        names: &RangeInclusive<Bytes>,
        value: &[u8],
        bytes_max: usize,
    ) -> Result<bool, EngineError> {
        self.read(|view| {
            let from = first_from(partition_place(partition), names.start());
            let end = all_after(partition, names.end());
            let (finder, mut bytes) = (Finder::new(value), 0);
            for item in view.range(&view.keyspaces.rows, from, end) {
                let (place, record) = item?;
                bytes += place.len() + record.len();
                // A record without pieces holds its values verbatim, so it is decoded only if it
                // contains the bytes.
                let is_worth =
                    record.first() == Some(&WITH_PIECES) || finder.find(&record).is_some();
                let may_hold = |stored: StoredRow| {
                    let mut lengths = stored.apart.iter().map(|(_, length)| *length);
                    lengths.any(|length| length == value.len()) || has_value(&stored.row, value)
                };
                if bytes > bytes_max || is_worth && may_hold(StoredRow::open(&place, &record)?) {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    fn order_record(
        &self,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<OrderRecord>, EngineError> {
        self.read_little(|view| {
            let place = index_place(partition, Index::Order, key);
            if let Some(block) = view.changes.block(view.keyspaces.indexes.id(), &place) {
                return Ok(Some(OrderRecord::Block(block)));
            }
            let Some(record) = view.get(&view.keyspaces.indexes, &place)? else {
                return Ok(None);
            };
            let (_, value) = open_record::<(Option<Bytes>, Bytes)>(&place, &record)?;
            let record = OrderRecord::decode(key, &value).map(Some);
            record.ok_or(EngineError::Damaged("unknown form of an order"))
        })
    }

    fn indexed(
        &self,
        partition: PartitionId,
        from: Bound<(Index, &[u8])>,
        last: Index,
        count: usize,
    ) -> Result<Vec<(Index, Bytes)>, EngineError> {
        self.read_little(|view| {
            let first = match from {
                Bound::Included((index, key)) => first_from(index_prefix(partition, index), key),
                Bound::Excluded((index, key)) => first_after(index_prefix(partition, index), key),
                Bound::Unbounded => partition_place(partition),
            };
            let end = end_of(index_prefix(partition, last));
            if end.as_ref().is_some_and(|end| first >= *end) {
                return Ok(Vec::new());
            }
            let open = |place: &[u8], record: &[u8]| {
                let whole = match index_of(place) {
                    Ok((Index::Order, _)) => {
                        open_record::<(Option<Bytes>, Bytes)>(place, record)?.0
                    }
                    _ => open_record::<Option<Bytes>>(place, record)?,
                };
                let (index, at) = index_of(place)?;
                let name = key_of(place, at, whole)?;
                let is_wanted = (from, Bound::Unbounded).contains(&(index, &name[..]));
                Ok(is_wanted.then_some(NamedRecord {
                    name,
                    content: index,
                    bytes: 0,
                }))
            };
            let name_at = |place: &[u8]| index_of(place).map_or(0, |(_, at)| at);
            let walk = view.range(&view.keyspaces.indexes, first, end);
            Ok(first_by_name(walk, counted(count), name_at, open)?
                .into_iter()
                .map(|one| (one.content, one.name))
                .collect())
        })
    }
}
