//! Numbered records that share the engine's journal, order and fsync with the data: the log of
//! decisions.
//!
//! There is no call that opens the log and reads all of it. Removed records leave tombstones on
//! disk, and a scan steps over each one. So the caller keeps the number of its first record in a
//! record of a fixed number, [reads](LogStore::read) that, and then [reads from
//! there](LogStore::read_from). Neither read crosses a number below the one that it is given.
//!
//! The records are rows of a partition number to which no key belongs. Nothing that walks the
//! partitions of a keyspace meets them: they are in no total, sync or backup, and a repair leaves
//! all of them behind.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::placement::{PartitionId, SYSTEM};

use crate::engine::note_row::{row_of, value_in};
use crate::engine::{Batch, Engine, EngineError, Piece};

/// Begins every name, so that no number looks like the name of an element of a collection.
const NAME_TAG: u8 = b'r';

/// The records of one node. One thread at a time may change them.
pub struct LogStore {
    engine: Arc<dyn Engine>,
}

impl fmt::Debug for LogStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogStore").finish_non_exhaustive()
    }
}

impl LogStore {
    /// Where the records lie in the engine: after all partitions, and before their staged rows.
    pub const PLACE: PartitionId = PartitionId(SYSTEM.0 + 1);

    /// The records in `engine`. Reads nothing.
    pub fn above(engine: Arc<dyn Engine>) -> Self {
        Self { engine }
    }

    /// The record of `number`. `None` means that there certainly is none.
    ///
    /// # Errors
    /// The record cannot be read.
    pub fn read(&self, number: u64) -> Result<Option<Bytes>, EngineError> {
        let row = self.engine.reader().row(Self::PLACE, &name_of(number))?;
        row.as_ref().map(value_in).transpose()
    }

    /// All records from the number `first` on, in ascending order.
    ///
    /// # Errors
    /// One of them cannot be read.
    pub fn read_from(&self, first: u64) -> Result<Vec<(u64, Bytes)>, EngineError> {
        let (reader, mut records) = (self.engine.reader(), Vec::new());
        let mut after = first.checked_sub(1).map(name_of);
        loop {
            let rows = reader.rows(Self::PLACE, after.as_deref(), Piece::SCAN)?;
            if rows.is_empty() {
                return Ok(records);
            }
            for (name, row) in rows {
                records.push((number_in(&name)?, value_in(&row)?));
                after = Some(name);
            }
        }
    }

    /// Stores `records`, each number once, in one commit. `None` removes the record. They survive
    /// what [a commit](Engine::commit) survives.
    ///
    /// # Errors
    /// As [`Engine::commit`].
    pub fn write(&self, records: Vec<(u64, Option<Bytes>)>) -> Result<(), EngineError> {
        let rows = records.into_iter();
        let rows = rows.map(|(number, value)| (name_of(number), value.map(row_of)));
        self.engine.commit(&Batch {
            partition: Self::PLACE,
            rows: rows.collect(),
            ..Batch::default()
        })
    }

    /// Removes all records in one commit, also those with a wrong checksum. On disk this steps
    /// over all tombstones of the log, so it is not for frequent use.
    ///
    /// # Errors
    /// As [`Engine::commit`], or the database is damaged around the records and needs a repair.
    pub fn clear(&self) -> Result<(), EngineError> {
        self.engine.commit(&Batch {
            partition: Self::PLACE,
            clear: true,
            ..Batch::default()
        })
    }
}

/// Names are in the order of their numbers.
fn name_of(number: u64) -> Bytes {
    [&[NAME_TAG][..], &number.to_be_bytes()].concat().into()
}

fn number_in(name: &[u8]) -> Result<u64, EngineError> {
    let number = name.strip_prefix(&[NAME_TAG]);
    let number = number.and_then(|number| <[u8; 8]>::try_from(number).ok());
    let number = number.ok_or(EngineError::Damaged("a record without a number"))?;
    Ok(u64::from_be_bytes(number))
}
