//! How rows lie in memory. A request spends most of its time on cache misses, so a row is reached
//! with few of them, and a read writes to nothing that other cores have.

mod by_hash;
mod key_order;
mod packed_key;
mod packed_row;
mod row_map;

pub(super) use by_hash::ByHash;
pub(super) use key_order::KeyOrder;
use packed_key::PackedKey;
pub(super) use packed_row::{PackedRow, detached};
pub(super) use row_map::{RowMap, RowPlace};
