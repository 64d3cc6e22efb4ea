//! Reads single rows, with the effect of any large merge or removal that is in progress.

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::Row;
use smallvec::SmallVec;

use crate::StoreError;
use crate::engine::{WARMED_MAX, WARMED_MIN};
use crate::partition::Partition;
use crate::partition::table::RowFetch;

impl Partition {
    /// The row of `key`, none if there is none.
    pub(crate) fn find(&self, key: &[u8]) -> Result<Option<Row>, StoreError> {
        if self.is_clearing {
            Ok(None)
        } else if self.is_arriving() {
            self.joined(key)
        } else {
            self.table.read(&self.clock, key)
        }
    }

    /// The row of `key`; empty if there is none.
    pub(crate) fn row(&self, key: &[u8]) -> Result<Row, StoreError> {
        self.find(key).map(Option::unwrap_or_default)
    }

    /// [Warms](crate::engine::Engine::warm) rows that are about to be read, if that pays.
    pub fn warm<'a>(&self, names: impl ExactSizeIterator<Item = &'a [u8]>) {
        if names.len() >= WARMED_MIN && self.engine.gains_by_warming() {
            let rows: SmallVec<[_; WARMED_MAX]> = names.map(|name| (self.id, name)).collect();
            rows.chunks(WARMED_MAX)
                .for_each(|rows| self.engine.warm(rows));
        } else if names.len() > 1 {
            self.table.warm(names);
        }
    }

    /// Begins to bring a row into memory; none if it is there, or known not to exist.
    pub fn begin_fetch(&self, name: Bytes) -> Option<RowFetch> {
        self.table.begin_fetch(name)
    }

    /// Keeps what a fetch has found, if it is still current.
    pub fn end_fetch(&self, fetch: &RowFetch, row: Option<&Row>) {
        if !self.is_arriving() {
            self.table.end_fetch(&self.clock, fetch, row);
        }
    }

    /// Whether the context of `key` contains `dot` although the clock does not: a later write
    /// brought it.
    pub(crate) fn row_includes(&self, key: &[u8], dot: Dot) -> Result<bool, StoreError> {
        let row = self.find(key)?;
        Ok(row.is_some_and(|row| row.known(dot.actor) >= dot.n))
    }
}
