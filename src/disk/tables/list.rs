//! The tables of a keyspace at one moment, and reads of them.

use std::ops::Bound;
use std::sync::Arc;

use lsm_tree::merge::Merger;
use lsm_tree::mvcc_stream::MvccStream;
use lsm_tree::table::filter::standard_bloom::Builder as Filter;
use lsm_tree::{
    AbstractTree, AnyTree, BoxedIterator, InternalValue, KeyRange, SeqNo, Slice, Table,
};
use netdb_store::engine::EngineError;

use super::table_error;

/// The latest entry of each place in some tables, in order. An entry is a record or a tombstone.
pub(super) type LatestEntries = MvccStream<Merger<BoxedIterator<'static>>>;

/// A list of tables.
pub(crate) struct Tables {
    /// The youngest run first. The tables of a run are in order, and do not overlap.
    runs: Vec<Vec<Table>>,
    /// How many of the runs are in level 0, where no merge has taken them yet.
    young_runs: usize,
    bytes: u64,
}

impl Tables {
    /// The current tables of `tree`. Blocks while the tree stores a new list of tables.
    pub(super) fn of(tree: &AnyTree) -> Self {
        let version = tree.current_version();
        let runs = version.iter_levels().flat_map(|level| level.iter());
        Self {
            runs: runs.map(|run| run.to_vec()).collect(),
            young_runs: version.l0().run_count(),
            bytes: version.iter_tables().map(bytes_of).sum(),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// How many runs wait for their first merge. Every read looks into each of them.
    pub(crate) fn young_runs(&self) -> usize {
        self.young_runs
    }

    pub(super) fn is_young(&self, number: u64) -> bool {
        let mut young = self.runs[..self.young_runs].iter().flatten();
        young.any(|table| table.id() == number)
    }

    /// The number of entries, including tombstones and replaced records.
    pub(crate) fn entries(&self) -> u64 {
        self.all().map(|table| table.metadata.item_count).sum()
    }

    pub(crate) fn tombstones(&self) -> u64 {
        self.all().map(Table::tombstone_count).sum()
    }

    pub(super) fn runs(&self) -> &[Vec<Table>] {
        &self.runs
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Table> {
        self.runs.iter().flatten()
    }

    /// The record at `place`.
    pub(crate) fn get(&self, place: &[u8]) -> Result<Option<Slice>, EngineError> {
        let entry = entry_in(&self.runs, place).map_err(table_error)?;
        let record = entry.filter(|entry| !entry.is_tombstone());
        Ok(record.map(|entry| entry.value))
    }

    /// The records from `from` to before `until`, in order.
    pub(crate) fn records(self: Arc<Self>, from: &[u8], until: Option<&[u8]>) -> StoredRecords {
        let is_before_end = |place: &[u8]| until.is_none_or(|until| place < until);
        let runs = self.runs.iter().filter(|_| is_before_end(from)).map(|run| {
            let rest = from_place(run, from).iter();
            let tables = rest.take_while(|table| is_before_end(range_of(table).min()));
            tables.cloned().collect()
        });
        let until = until.map_or(Bound::Unbounded, |until| Bound::Excluded(until.into()));
        StoredRecords {
            entries: latest_entries(runs, &(Bound::Included(from.into()), until)),
            _tables: self,
        }
    }
}

/// The places and records of a range.
pub(crate) struct StoredRecords {
    entries: LatestEntries,
    /// Keeps the files of tables that are merged during the scan.
    _tables: Arc<Tables>,
}

impl Iterator for StoredRecords {
    type Item = Result<(Slice, Slice), EngineError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.entries.find_map(|entry| match entry {
            Ok(entry) if entry.is_tombstone() => None,
            Ok(entry) => Some(Ok((entry.key.user_key, entry.value))),
            Err(error) => Some(Err(table_error(error))),
        })
    }
}

pub(super) fn bytes_of(table: &Table) -> u64 {
    table.metadata.file_size
}

pub(super) fn range_of(table: &Table) -> &KeyRange {
    &table.metadata.key_range
}

/// The tables of a run that end at `place` or later.
fn from_place<'a>(run: &'a [Table], place: &[u8]) -> &'a [Table] {
    &run[run.partition_point(|table| &**range_of(table).max() < place)..]
}

/// The latest entry of `place` in these runs.
pub(super) fn entry_in(
    runs: &[Vec<Table>],
    place: &[u8],
) -> lsm_tree::Result<Option<InternalValue>> {
    let hash = Filter::get_hash(place);
    let tables = runs.iter().filter_map(|run| from_place(run, place).first());
    for table in tables.filter(|table| &**range_of(table).min() <= place) {
        if let Some(entry) = table.get(place, SeqNo::MAX, hash)? {
            return Ok(Some(entry));
        }
    }
    Ok(None)
}

pub(super) fn latest_entries(
    runs: impl Iterator<Item = Vec<Table>>,
    places: &(Bound<Slice>, Bound<Slice>),
) -> LatestEntries {
    let scan = |run: Vec<Table>| -> BoxedIterator<'static> {
        let (tables, places) = (run.into_iter(), places.clone());
        Box::new(tables.flat_map(move |table| table.range(places.clone())))
    };
    let scans = runs.filter(|run| !run.is_empty()).map(scan);
    MvccStream::new(Merger::new(scans.collect()))
}
