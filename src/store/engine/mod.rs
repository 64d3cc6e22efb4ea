//! Storage engines: they keep rows and clocks.
//!
//! One trait, two engines, one test suite: [`Memory`] keeps data for the life of the process,
//! the crate `disk` has one that writes to disk. Tests have a third engine, a simulated disk that can crash.
//!
//! A partition may be larger than memory, so nothing reads all of it at once: a row is read by its
//! key; rows, names and index entries are read in pieces. The opening of a partition reads a few
//! records only: [`Loaded`].
//!
//! Partitions rely on these invariants:
//! - A batch is stored completely or not at all (PROTOCOL R13).
//! - Batches of one partition are stored in order: if one is lost, all later ones are lost too.
//! - A read sees all earlier commits. A snapshot sees the commits before it, and no later ones.
//! - What cannot be read is an error, never "absent" (R26): an absent row is a delete and spreads.
//!
//! An engine value is one *opening* of the stored data. After a failed commit or sync, earlier
//! commits can still be read, and no part of the failed batch can. Only [`Engine::reopen`] finds
//! out what is on disk. It ends this opening: the old engine and its snapshots then return errors.

mod batch;
mod error;
mod frozen;
mod long_names;
mod masks;
mod memory;
mod memory_index;
mod memory_partition;
pub(crate) mod note_row;
mod overlay;
#[cfg(any(test, feature = "testing"))]
#[path = "tests/samples.rs"]
pub mod samples;
#[cfg(any(test, feature = "testing"))]
#[path = "tests/simulated.rs"]
mod simulated;
mod space;

use std::collections::BTreeSet;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use self::batch::{Batch, Unfinished};
pub use self::error::{EngineError, NOTE_BYTES_MAX, check_note};
pub(crate) use self::frozen::FrozenEngine;
pub(crate) use self::long_names::until_filled;
pub use self::long_names::{LONG_NAMES_BYTES_MAX, fill_a_read, long_bytes};
pub use self::memory::Memory;
pub(crate) use self::overlay::Overlay;
#[cfg(any(test, feature = "testing"))]
pub use self::simulated::Simulated;
pub use self::space::Space;
use super::budget::{MemoryRoom, RowBudget};
pub use super::derived::Index;
use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::object::Row;
use netdb_core::placement::PartitionId;

use super::derived::Summary;
use crate::maps::RowSample;
use crate::order::OrderRecord;
use crate::row_bytes;

/// The most rows that are [warmed](Engine::warm) at once. A core overlaps about as many memory
/// reads, and writers are locked out until the last read ends.
pub const WARMED_MAX: usize = 16;

/// The fewest rows that are worth warming. For fewer, the second lookup costs more than the overlap
/// of cache misses saves.
pub const WARMED_MIN: usize = 4;

/// Rows that [`Reader::may_hold`] reads at a time. The last read goes beyond the range by as many.
const SEARCHED_AT_ONCE: usize = 64;

/// What an engine stores for one partition, besides its rows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The clock.
    pub clock: Clock,
    /// Whether the clock is in so many records that it should be [packed](Batch::pack).
    pub is_scattered: bool,
    /// The frozen actors.
    pub frozen: BTreeSet<ActorId>,
    /// The other nodes that ever were replicas, as far as is known.
    pub peers: BTreeSet<NodeId>,
    /// Whether this copy is incomplete: its data was damaged and set aside, or dropped, or has not
    /// arrived yet, and no comparison with another replica has finished since. A key that is
    /// missing here may exist elsewhere.
    pub rebuilding: bool,
    /// The operation in progress as of the last batch.
    pub unfinished: Option<Unfinished>,
    /// The sums as of the last batch.
    pub summary: Summary,
}

/// Limits for one read of several rows. A read returns at least one row, whatever its size, unless
/// there is none.
#[derive(Clone, Copy, Debug)]
pub struct Piece {
    /// Number of rows.
    pub rows: usize,
    /// About how many bytes the rows take on disk together.
    pub bytes: usize,
}

impl Piece {
    /// For reading a whole partition.
    pub const SCAN: Self = Self {
        rows: 1024,
        bytes: 1024 * 1024,
    };
}

/// Reads partitions: the current state of an engine, or the past state of a snapshot.
pub trait Reader: Send + Sync {
    /// Reads what the opening of a partition needs.
    fn load(&self, partition: PartitionId) -> Result<Loaded, EngineError>;

    /// The row of `key`. `None` means that there certainly is no row.
    fn row(&self, partition: PartitionId, key: &[u8]) -> Result<Option<Row>, EngineError>;

    /// The next rows after the key `after`, or the first rows, in the order of
    /// [`names`](Self::names). Empty when there are no more.
    fn rows(
        &self,
        partition: PartitionId,
        after: Option<&[u8]>,
        piece: Piece,
    ) -> Result<Vec<(Bytes, Row)>, EngineError>;

    /// The next `count` keys of rows that begin with `prefix`, after the key `after`, in ascending
    /// order. The cost depends on the rows with this prefix, not on the partition. Fewer when there
    /// are no more.
    fn names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError>;

    /// As [`names`](Self::names), but ends with the name that [fills a read](fill_a_read).
    fn some_names(
        &self,
        partition: PartitionId,
        prefix: &[u8],
        after: Option<&[u8]>,
        count: usize,
    ) -> Result<Vec<Bytes>, EngineError> {
        let names = self.names(partition, prefix, after, count)?;
        Ok(until_filled(names.into_iter()).collect())
    }

    /// False if it is certain that no row among `names` has a version with this value. Reads the rows
    /// in their order, and about `bytes_max` of them at most.
    fn may_hold(
        &self,
        partition: PartitionId,
        names: &RangeInclusive<Bytes>,
        value: &[u8],
        bytes_max: usize,
    ) -> Result<bool, EngineError> {
        let first = self.row(partition, names.start())?;
        let mut rows = Vec::from_iter(first.map(|row| (names.start().clone(), row)));
        let (mut after, mut bytes) = (names.start().clone(), 0);
        loop {
            for (name, row) in rows {
                bytes += row_bytes(&name, &row);
                if name > *names.end() || bytes > bytes_max || has_value(&row, value) {
                    return Ok(name <= *names.end());
                }
                after = name;
            }
            let piece = Piece {
                rows: SEARCHED_AT_ONCE,
                bytes: bytes_max,
            };
            rows = self.rows(partition, Some(&after), piece)?;
            if rows.is_empty() {
                return Ok(false);
            }
        }
    }

    /// Up to `count` keys of the hash index, in any order, if the engine has them in memory.
    fn sample(&self, _: PartitionId, _from: u64, _count: usize) -> Option<RowSample> {
        None
    }

    /// The value of the entry of [`Index::Order`] with this key, if there is one.
    fn order_record(
        &self,
        partition: PartitionId,
        key: &[u8],
    ) -> Result<Option<OrderRecord>, EngineError>;

    /// The next `count` index entries from `from` to `last`. The keys of one index are in the order
    /// of [`names`](Self::names). Fewer when there are no more.
    fn indexed(
        &self,
        partition: PartitionId,
        from: Bound<(Index, &[u8])>,
        last: Index,
        count: usize,
    ) -> Result<Vec<(Index, Bytes)>, EngineError>;
}

/// Whether a version of the row has this value.
pub fn has_value(row: &Row, value: &[u8]) -> bool {
    (row.versions.iter()).any(|(_, version)| version.value == value)
}

/// Where the names begin that have `prefix` and come after `after`.
pub(crate) fn first_bound<'a>(prefix: &'a [u8], after: Option<&'a [u8]>) -> Bound<&'a [u8]> {
    match after {
        Some(after) if after >= prefix => Bound::Excluded(after),
        _ => Bound::Included(prefix),
    }
}

/// All rows of a partition, in pieces. The caller must stop at an error, because the iterator would
/// repeat the failed read.
pub fn row_pieces(
    reader: &dyn Reader,
    partition: PartitionId,
    piece: Piece,
) -> impl Iterator<Item = Result<Vec<(Bytes, Row)>, EngineError>> {
    let mut after: Option<Bytes> = None;
    std::iter::from_fn(move || {
        let rows = reader.rows(partition, after.as_deref(), piece);
        if let Ok(rows) = &rows {
            after = Some(rows.last()?.0.clone());
        }
        Some(rows)
    })
}

/// All entries of the indexes up to `last`, in pieces of `count`. The caller must stop at an error,
/// because the iterator would repeat the failed read.
pub fn index_pieces(
    reader: &dyn Reader,
    partition: PartitionId,
    last: Index,
    count: usize,
) -> impl Iterator<Item = Result<Vec<(Index, Bytes)>, EngineError>> {
    let mut after: Option<(Index, Bytes)> = None;
    std::iter::from_fn(move || {
        let from = after.as_ref().map(|(index, key)| (*index, key.as_ref()));
        let from = from.map_or(Bound::Unbounded, Bound::Excluded);
        let entries = reader.indexed(partition, from, last, count);
        if let Ok(entries) = &entries {
            after = Some(entries.last()?.clone());
        }
        Some(entries)
    })
}

/// Stores the partitions of one node.
pub trait Engine: Send + Sync {
    /// Reads committed data.
    fn reader(&self) -> &dyn Reader;

    /// Stores `batch` completely or not at all. When this returns, the batch survives the end of
    /// the process, unless it is staged or the engine [is behind](Self::is_behind), but not yet a loss
    /// of power.
    ///
    /// # Errors
    /// No read of this opening sees the batch. The next opening may find it or not.
    fn commit(&self, batch: &Batch) -> Result<(), EngineError>;

    /// Stores batches of different partitions like one: all of them or none. The default is right
    /// for engines that lose nothing or everything.
    fn commit_all(&self, batches: &[Batch]) -> Result<(), EngineError> {
        batches.iter().try_for_each(|batch| self.commit(batch))
    }

    /// Makes [staged](Batch::is_staged) batches as durable as other committed batches. Cheap if
    /// none is staged.
    ///
    /// # Errors
    /// Reads of this opening still see the staged batches. The next opening may find them or not.
    fn flush(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Whether the end of the process would lose committed batches, because the disk is slow.
    fn is_behind(&self) -> bool {
        false
    }

    /// Whether commits may wait for the disk, because it is slow and other data is being written.
    fn is_busy(&self) -> bool {
        false
    }

    /// Whether reads from disk have taken milliseconds lately.
    fn reads_slowly(&self) -> bool {
        false
    }

    /// Whether so much data waits for the disk that writers should pause before they continue.
    fn is_crowded(&self) -> bool {
        false
    }

    /// How long the last fsync took; zero if there was none lately.
    fn last_fsync(&self) -> Duration {
        Duration::ZERO
    }

    /// Begins to free the disk space of deleted and replaced data, if that is worth the work.
    fn reclaim(&self, _how: Reclaim) -> Result<(), EngineError> {
        Ok(())
    }

    /// When this returns, everything committed before the call survives a loss of power.
    fn fsync(&self) -> Result<(), EngineError>;

    /// When this returns, a later opening detects whether the disk has lost data that was synced
    /// before the call, also after a loss of power.
    fn settle(&self) -> Result<(), EngineError> {
        Ok(())
    }

    /// Whether the engine has more rows in memory than the processor's cache holds.
    fn gains_by_warming(&self) -> bool {
        false
    }

    /// Brings rows that will soon be read into the processor's cache, [`WARMED_MAX`] at most. Their
    /// reads of memory overlap, which they do not if the rows are read one by one. Never waits for a lock.
    fn warm(&self, _rows: &[(PartitionId, &[u8])]) {}

    /// The memory budget of the rows that are cached above this engine.
    fn row_budget(&self) -> &RowBudget;

    /// The memory that data uses and may use, if the engine keeps it in memory only.
    fn room(&self) -> Option<Arc<MemoryRoom>> {
        None
    }

    /// One partition as it is now, without later commits. The snapshot needs no memory for rows,
    /// but the engine keeps replaced data until the snapshot is dropped.
    fn snapshot(&self, partition: PartitionId) -> Result<Arc<dyn Reader>, EngineError>;

    /// The space on the file system; `None` if the engine is not on a disk.
    fn space(&self) -> Result<Option<Space>, EngineError> {
        Ok(None)
    }

    /// The last note that [`put_metadata`](Self::put_metadata) stored. `None` if there never was one or
    /// if it is damaged: a node can work without its note.
    ///
    /// # Errors
    /// The note cannot be read.
    fn metadata(&self) -> Result<Option<Bytes>, EngineError>;

    /// Replaces the note, a record about the whole node, completely or not at all. When this
    /// returns, the note survives a loss of power. Notes and batches have no common order: a note
    /// may survive although an earlier, unsynced batch is lost.
    ///
    /// # Errors
    /// The note is longer than [`NOTE_BYTES_MAX`], or the disk does not take it. The stored note is
    /// then the previous one or this one.
    fn put_metadata(&self, note: &[u8]) -> Result<(), EngineError>;

    /// Whether the engine still takes commits. It may fail between two commits.
    fn check(&self) -> Result<(), EngineError>;

    /// Ends this opening and opens the stored data again. No other process can take the directory
    /// in between.
    ///
    /// # Errors
    /// The disk takes no writes, and this opening can still be read; or the stored data cannot be
    /// opened. In both cases try again later.
    fn reopen(&self) -> Result<Reopened, EngineError>;
}

/// How much work an engine may spend to free disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reclaim {
    /// A small share of the node's time.
    Routine {
        /// The bytes of all keys and values now. Space that users miss comes from a fall of this sum.
        data_bytes: u64,
    },
    /// A larger share of the node's time, because the disk is full.
    Urgent,
    /// As much work as it takes, because an operator has asked.
    All,
}

/// An engine that was opened again.
pub struct Reopened {
    /// The new opening.
    pub engine: Arc<dyn Engine>,
    /// How many committed batches of the previous opening are lost.
    pub lost: u64,
}
