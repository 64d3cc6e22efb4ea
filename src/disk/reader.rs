//! Reads partitions, through a view of the database that can be closed while readers hold it.
//!
//! fjall releases a directory only when the last handle is dropped, but full syncs and backups hold
//! snapshots for minutes. So readers get an [`OpenView`] and no handle. Once it is closed, their
//! reads fail.

use std::ops::Bound;
use std::time::Instant;

use bytes::Bytes;
use netdb_core::object::Row;
use netdb_core::placement::PartitionId;
use netdb_store::derived::Index;
use netdb_store::engine::{EngineError, Loaded, Piece, Reader};
use parking_lot::RwLock;

use super::places::{
    Mark, PARTITION_BYTES, PLAIN_NAME_MAX, behind, end_of, index_of, index_place, index_prefix,
    key_of, mark_of, partition_place, row_place,
};
use super::records::{open_record, open_sums};
use super::slow_reads::SlowReads;
use super::view::{DatabaseView, StoredClock};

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

    /// As `read`, for a read of little data: notes whether it was slow.
    fn read_little<T>(
        &self,
        read: impl FnOnce(&DatabaseView) -> Result<T, EngineError>,
    ) -> Result<T, EngineError> {
        let (number, began) = (self.slow.begin(), Instant::now());
        let done = self.read(read);
        (self.slow).end(number, began.elapsed(), || self.began.elapsed());
        done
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

    /// Waits for all users of the view, then closes it. Dropping the last handle waits for the
    /// threads of the database.
    pub(super) fn close(&self) {
        let view = self.view.write().take();
        drop(view);
    }
}

impl Reader for OpenView {
    fn load(&self, partition: PartitionId) -> Result<Loaded, EngineError> {
        self.read(|view| {
            let StoredClock { clock, apart } = view.read_clock(partition)?;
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
        self.read_little(|view| {
            let place = row_place(partition, key);
            let Some(record) = view.get(&view.keyspaces.rows, &place)? else {
                return Ok(None);
            };
            let (whole, row) = open_record::<(Option<Bytes>, Row)>(&place, &record)?;
            let expected = (key.len() > PLAIN_NAME_MAX).then_some(key);
            match whole.as_deref() == expected {
                true => Ok(Some(row)),
                false => Err(EngineError::Damaged("row of another key")),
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
                Some(after) => behind(&row_place(partition, after)),
                None => first.clone(),
            };
            let mut rows = Vec::new();
            let mut bytes = 0;
            for item in view.range(&view.keyspaces.rows, from, end_of(first)) {
                let (place, record) = item?;
                bytes += place.len() + record.len();
                let (whole, row) = open_record::<(Option<Bytes>, Row)>(&place, &record)?;
                rows.push((key_of(&place, PARTITION_BYTES, whole)?, row));
                if rows.len() >= piece.rows || bytes >= piece.bytes {
                    break;
                }
            }
            Ok(rows)
        })
    }

    fn names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        self.read_little(|view| {
            let mut first = partition_place(partition);
            first.extend_from_slice(prefix.get(..PLAIN_NAME_MAX).unwrap_or(prefix));
            let after = after.map(|after| row_place(partition, after));
            let from = match after.filter(|after| *after >= first) {
                Some(after) => behind(&after),
                None => first.clone(),
            };
            let mut names = Vec::new();
            let mut items = view.range(&view.keyspaces.rows, from, end_of(first));
            while names.len() < count
                && let Some(item) = items.next()
            {
                let (place, record) = item?;
                let whole = match place.len().saturating_sub(PARTITION_BYTES) > PLAIN_NAME_MAX {
                    true => open_record::<(Option<Bytes>, Row)>(&place, &record)?.0,
                    false => None,
                };
                let key = key_of(&place, PARTITION_BYTES, whole)?;
                if key.starts_with(prefix) {
                    names.push(key);
                }
            }
            Ok(names)
        })
    }

    fn order_record(
        &self,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<Bytes>, EngineError> {
        self.read_little(|view| {
            let place = index_place(partition, Index::Order, key);
            let Some(record) = view.get(&view.keyspaces.indexes, &place)? else {
                return Ok(None);
            };
            Ok(Some(
                open_record::<(Option<Bytes>, Bytes)>(&place, &record)?.1,
            ))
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
            let from = match from {
                Bound::Included((index, key)) => index_place(partition, index, key),
                Bound::Excluded((index, key)) => behind(&index_place(partition, index, key)),
                Bound::Unbounded => partition_place(partition),
            };
            let end = end_of(index_prefix(partition, last));
            if end.as_ref().is_some_and(|end| from >= *end) {
                return Ok(Vec::new());
            }
            let mut found = Vec::new();
            let mut items = view.range(&view.keyspaces.indexes, from, end);
            while found.len() < count
                && let Some(item) = items.next()
            {
                let (place, record) = item?;
                let whole = match index_of(&place) {
                    Ok((Index::Order, _)) => {
                        open_record::<(Option<Bytes>, Bytes)>(&place, &record)?.0
                    }
                    _ => open_record::<Option<Bytes>>(&place, &record)?,
                };
                let (index, at) = index_of(&place)?;
                found.push((index, key_of(&place, at, whole)?));
            }
            Ok(found)
        })
    }
}
