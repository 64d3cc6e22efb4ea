//! Searches a range of rows for a value.

use std::ops::RangeInclusive;

use bytes::Bytes;
use netdb_core::object::Row;
use netdb_core::placement::PartitionId;

use super::{EngineError, Piece, Reader};
use crate::row_bytes;

/// Rows that are read at a time. The last read goes beyond the range by as many.
const SEARCHED_AT_ONCE: usize = 64;

/// Whether a version of the row has this value.
pub fn has_value(row: &Row, value: &[u8]) -> bool {
    (row.versions.iter()).any(|(_, version)| version.value == value)
}

/// [`Reader::may_hold`] for an engine that knows no better way.
pub(super) fn row_by_row(
    reader: &dyn Reader,
    partition: PartitionId,
    names: &RangeInclusive<Bytes>,
    value: &[u8],
    bytes_max: usize,
) -> Result<bool, EngineError> {
    let first = reader.row(partition, names.start())?;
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
        rows = reader.rows(partition, Some(&after), piece)?;
        if rows.is_empty() {
            return Ok(false);
        }
    }
}
