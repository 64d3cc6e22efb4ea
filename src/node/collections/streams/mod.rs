//! Streams: a collection whose elements are in the order of their `names`.
//!
//! Every entry, group, consumer and pending entry is an element, so no request costs more than the
//! logarithm of their number for each that it touches.
//!
//! While the network is split, a stream has two primaries. Three things make their writes merge:
//!
//! - The name of an entry has its *writer*, so entries with the same id, *twins*, both stay.
//! - Concurrent versions of the head and of a group are joined when they are read (`records`).
//! - A group knows for each writer which ids it has delivered, and so finds the entries that arrive
//!   behind its last id (`late`).

mod change;
mod late;
mod names;
mod parts;
mod read;
mod records;
mod view;

use std::cell::Cell;

use netdb_core::object::Expiry;
use netdb_store::{Keys, OrderedView};

pub(crate) use change::add_each;
pub(super) use change::plan;
pub use names::is_stream_element;
pub(super) use parts::{StreamParts, put_stream_elements};
pub(crate) use read::callable;

/// One stream, as one request reads it.
pub(crate) struct StreamView<'a> {
    keys: Keys<'a>,
    order: OrderedView<'a>,
    expiry: Expiry,
    now_ms: u64,
    /// Bytes of the entries that were read.
    bytes: Cell<usize>,
}
