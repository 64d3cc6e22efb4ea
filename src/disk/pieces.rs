//! Long values, which are stored apart from their rows, in pieces.
//!
//! A checkpoint or a merge holds a record of each of its tables in memory, which is a piece and not a
//! whole value. A pop writes the row of its item again, with a claim. The pieces then stay as they
//! are, so a pop needs no room for its item on a full disk.
//!
//! The record of such a row has empty values, and lists the versions that are apart. Their pieces are
//! numbered from 1. Number 0 repeats the list, so that a write finds the old pieces of a row without
//! reading the row. In a partition that has never had pieces, a write does not look.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::{CollectionKind, LONG_ITEM_BYTES, Row, Version};
use netdb_core::placement::PartitionId;
use netdb_store::engine::EngineError;
use parking_lot::{Condvar, Mutex};

use crate::journal::items::{DiskRecord, JournalItems};
use crate::places::{end_of, long_name, partition_place, piece_place, pieces_prefix};
use crate::records::{WITH_PIECES, encode_as, encode_record, open_record};
use crate::view::DatabaseView;

/// A piece fits an allocation of 64 KiB together with its place.
const PIECE_BYTES: usize = 60 * 1024;

/// Other values than items of lists are apart from this length on. A merge of a dozen tables then
/// holds some megabytes, and shorter values are read with one lookup.
pub(crate) const APART_BYTES_MIN: usize = 512 * 1024;

/// The most bytes of a piece in a batch, besides its content and the place of its row.
const BESIDE_PIECE_BYTES: usize = 64;

/// The room for the records that follow the pieces in a batch. Without it, the batch would be copied
/// to a buffer of twice its size.
const AFTER_PIECES_BYTES: usize = 4 * 1024;

/// The versions whose values are in pieces, each with its length.
type ValuesApart = Vec<(Dot, usize)>;

/// A row as its record has it.
pub(crate) struct StoredRow {
    /// The whole name, if it is too long for the place.
    pub(crate) name: Option<Bytes>,
    pub(crate) row: Row,
    pub(crate) apart: ValuesApart,
}

impl StoredRow {
    pub(crate) fn open(place: &[u8], record: &[u8]) -> Result<Self, EngineError> {
        let (name, row, apart) = if record.first() == Some(&WITH_PIECES) {
            open_record(place, record)?
        } else {
            let (name, row) = open_record(place, record)?;
            (name, row, Vec::new())
        };
        Ok(Self { name, row, apart })
    }

    /// The row with the values of its pieces.
    pub(crate) fn into_row(
        mut self,
        view: &DatabaseView,
        place: &[u8],
    ) -> Result<Row, EngineError> {
        let damaged = || EngineError::Damaged("the pieces of a value do not fit its row");
        let mut number = 0;
        for &(dot, length) in &self.apart {
            let _turn = (length >= APART_BYTES_MIN).then(|| view.long_reads.begin(view, length));
            let mut value = Vec::new();
            value.try_reserve_exact(length).map_err(|_| damaged())?;
            for _ in 0..length.div_ceil(PIECE_BYTES) {
                number += 1;
                let place = piece_place(place, number);
                let record = view.get(&view.keyspaces.rows, &place)?;
                let piece: Bytes = open_record(&place, &record.ok_or_else(damaged)?)?;
                value.extend_from_slice(&piece);
            }
            let version = self.row.versions.get(dot).filter(|_| value.len() == length);
            let mut version = version.ok_or_else(damaged)?.clone();
            version.value = value.into();
            self.row.versions.insert(dot, version);
        }
        Ok(self.row)
    }
}

/// The bytes of the long values that are being read. On a slow disk every client's read has a thread
/// of its own, and all of them at once would take more memory than a small container has.
#[derive(Default)]
pub(crate) struct LongReads {
    bytes: Mutex<usize>,
    ended: Condvar,
}

/// One of the [`LongReads`], which ends on drop.
struct LongRead<'a>(&'a LongReads, usize);

impl LongReads {
    /// Waits while the other reads and this one have more bytes than the cache of blocks.
    fn begin(&self, view: &DatabaseView, length: usize) -> LongRead<'_> {
        let mut bytes = self.bytes.lock();
        while *bytes > 0 && bytes.saturating_add(length) as u64 > view.keyspaces.rows.cache_bytes()
        {
            self.ended.wait(&mut bytes);
        }
        *bytes += length;
        LongRead(self, length)
    }
}

impl Drop for LongRead<'_> {
    fn drop(&mut self) {
        *self.0.bytes.lock() -= self.1;
        self.0.ended.notify_all();
    }
}

/// The versions of a row that are stored apart.
pub(crate) fn long_versions<'a>(
    key: &[u8],
    row: &'a Row,
) -> impl Iterator<Item = (Dot, &'a Version)> + use<'a> {
    let long = if CollectionKind::List.is_of(key) {
        LONG_ITEM_BYTES
    } else {
        APART_BYTES_MIN
    };
    (row.versions.iter()).filter(move |(_, version)| version.value.len() >= long)
}

/// For each partition, whether it may have pieces. That is found out at its first write.
#[derive(Default)]
pub(crate) struct PiecedPartitions(Mutex<BTreeMap<PartitionId, bool>>);

impl PiecedPartitions {
    /// Whether a partition may have pieces, if it `gets_some` now or has had any before.
    pub(crate) fn note(&self, view: &DatabaseView, id: PartitionId, gets_some: bool) -> bool {
        let known = self.0.lock().get(&id).copied();
        let has_some = gets_some
            || known.unwrap_or_else(|| {
                let first = pieces_prefix(&partition_place(id));
                let mut pieces = view.range(&view.keyspaces.rows, first.clone(), end_of(first));
                pieces.next().is_some()
            });
        // A partition has one commit at a time, so no other has changed its entry meanwhile.
        if known != Some(has_some) {
            self.0.lock().insert(id, has_some);
        }
        has_some
    }
}

/// The versions that have pieces for the row at `place`.
pub(crate) fn stored_apart(view: &DatabaseView, place: &[u8]) -> Result<ValuesApart, EngineError> {
    let place = piece_place(place, 0);
    let record = view.get(&view.keyspaces.rows, &place);
    match record.and_then(|record| record.map(|it| open_record(&place, &it)).transpose()) {
        // A damaged list leaves its pieces behind, and must not keep the row from being replaced.
        Err(error) if error.is_damage() => Ok(Vec::new()),
        read => read.map(Option::unwrap_or_default),
    }
}

fn count_pieces(apart: &ValuesApart) -> usize {
    let each = apart.iter().map(|(_, length)| length.div_ceil(PIECE_BYTES));
    each.sum()
}

/// The write of one row that may have pieces.
pub(crate) struct RowWrite<'a> {
    pub(crate) keyspace: u8,
    pub(crate) place: &'a [u8],
    pub(crate) key: &'a Bytes,
    /// `None` removes the row.
    pub(crate) row: Option<&'a Row>,
    /// The versions that have pieces before this write.
    pub(crate) before: ValuesApart,
}

impl RowWrite<'_> {
    fn long_versions(&self) -> impl Iterator<Item = (Dot, &Version)> {
        (self.row.into_iter()).flat_map(|row| long_versions(self.key, row))
    }

    /// Adds the changes of the pieces. Also adds the record of the row if that has pieces, and returns
    /// whether it has.
    pub(crate) fn add_to(&self, items: &mut JournalItems) -> Result<bool, EngineError> {
        let long = self.long_versions();
        let apart = Vec::from_iter(long.map(|(dot, version)| (dot, version.value.len())));
        // The dot of an item never gets another value, so equal lists mean equal pieces. The entries
        // of a log all have one dot.
        if apart != self.before || !apart.is_empty() && !CollectionKind::List.is_of(self.key) {
            self.replace_pieces(items, &apart)?;
        }
        let Some(row) = self.row.filter(|_| !apart.is_empty()) else {
            return Ok(false);
        };
        let mut emptied = row.clone();
        for (dot, version) in self.long_versions() {
            let mut version = version.clone();
            version.value = Bytes::new();
            emptied.versions.insert(dot, version);
        }
        let record = (long_name(self.key), emptied, apart);
        items.encode(self.keyspace, self.place, |out| {
            encode_as(WITH_PIECES, out, &record)
        })?;
        Ok(true)
    }

    fn replace_pieces(
        &self,
        items: &mut JournalItems,
        apart: &ValuesApart,
    ) -> Result<(), EngineError> {
        let (keyspace, count) = (self.keyspace, count_pieces(apart));
        let place_of = |number| piece_place(self.place, number);
        let mut kept = 0;
        if count > 0 {
            let bytes: usize = apart.iter().map(|(_, length)| length).sum();
            let beside = count * (self.place.len() + BESIDE_PIECE_BYTES);
            items.reserve(bytes + beside + AFTER_PIECES_BYTES);
            items.encode(keyspace, &place_of(0), |out| encode_record(apart, out))?;
            kept += 1;
        }
        for (_, Version { value, .. }) in self.long_versions() {
            for piece in value.chunks(PIECE_BYTES) {
                let piece = value.slice_ref(piece);
                items.encode(keyspace, &place_of(kept), |out| encode_record(&piece, out))?;
                kept += 1;
            }
        }
        if !self.before.is_empty() {
            for number in kept..=count_pieces(&self.before) {
                items.put(DiskRecord {
                    keyspace,
                    place: &place_of(number),
                    record: None,
                })?;
            }
        }
        Ok(())
    }
}
