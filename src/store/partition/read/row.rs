//! Single rows, as they are while a large merge or removal is under way too.

use bytes::Bytes;

use crate::clock::Dot;
use crate::object::Row;
use crate::store::StoreError;
use crate::store::partition::{Local, Partition};

impl Partition {
    /// Passes the row of `key` to `read`, none if there is none.
    pub(crate) fn look_up<T>(
        &self,
        key: &[u8],
        read: impl FnOnce(Option<&Row>) -> T,
    ) -> Result<T, StoreError> {
        match self.is_arriving() {
            true if self.is_clearing => Ok(read(None)),
            true => self.joined(key).map(|row| read(row.as_ref())),
            false => self.table.read(&self.clock, key, |_, row| read(row)),
        }
    }

    /// The row of `key`; empty if there is none.
    pub(crate) fn row(&self, key: &[u8]) -> Result<Row, StoreError> {
        self.look_up(key, |row| row.cloned().unwrap_or_default())
    }

    /// The row of `key`, with the copy of the key that is in memory.
    pub(crate) fn local(&self, key: &[u8]) -> Result<Local, StoreError> {
        match self.is_arriving() {
            true => Ok(Local {
                key: self.table.key(key),
                row: self.row(key)?,
            }),
            false => self.table.read(&self.clock, key, |key, row| Local {
                key: key.cloned(),
                row: row.cloned().unwrap_or_default(),
            }),
        }
    }

    /// Whether the context of `key` contains `dot` although the clock does not: a later write
    /// brought it.
    pub(crate) fn row_includes(&self, key: &[u8], dot: Dot) -> Result<bool, StoreError> {
        self.look_up(key, |row| {
            row.is_some_and(|row| row.known(dot.actor) >= dot.n)
        })
    }

    /// The copy of a key that rows and log share.
    pub(crate) fn shared_key(&self, key: &Bytes) -> Bytes {
        self.table.key(key).unwrap_or_else(|| key.clone())
    }
}
