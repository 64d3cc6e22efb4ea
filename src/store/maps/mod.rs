//! The layout of rows in memory. A request spends most of its time on cache misses, so a lookup
//! causes few misses, and a read writes to no cache line that other cores share.

mod chunk_map;
mod key_order;
mod name_delta;
mod name_map;
mod packed_key;
mod packed_row;
mod row_codec;
mod row_map;
mod segmented;
mod varint;

pub(super) use chunk_map::{ChunkEntry, ChunkMap, ChunkPayload};
pub(super) use key_order::KeyOrder;
pub(super) use name_delta::{DELTA_NAME_BYTES_MAX, DeltaName, put_delta};
pub(super) use name_map::NameMap;
use packed_key::PackedKey;
pub(super) use packed_key::PackedName;
pub(super) use packed_row::{PackedRow, detached};
pub(super) use row_codec::RowCodec;
pub(super) use row_map::{RowMap, RowPlace, RowSample};
