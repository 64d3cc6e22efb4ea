//! The order of lists, sorted sets and streams: each has a B+ tree with counts, derived from its
//! rows and stored in the same batch.
//!
//! A tree holds one *sort key* for each element that no claim hides: the position of an item, the
//! score and the name of a member, or the name of an element of a stream.
//! Its blocks are entries of [`Index::Order`](super::Index),
//! and are only ever read by name. So no read crosses the tombstones of earlier elements.
//!
//! The shape of a tree depends on the order in which rows arrived, and never leaves its replica.
//! `check` compares its content with the rows.

mod block;
mod check;
mod index;
mod records;
mod subset;
mod tree;
mod update;

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

pub use block::OrderBlock;
pub use check::OrderCheck;
pub use index::{OrderIndex, StoredOrder};
use records::OrderHead;
pub use records::{OrderRecord, is_block_name};
pub(super) use records::{OrderTally, TALLY};
pub(crate) use subset::SubsetOrder;
pub use tree::rows_in_order;
pub use update::OrderUpdate;

/// The tree of one collection.
pub(crate) struct OrderTree<'a> {
    index: &'a dyn OrderIndex,
    collection: Bytes,
    head: OrderHead,
    /// Reads pass over elements that were written before this time.
    gone_before_ms: u64,
    /// Blocks that are not stored yet. An empty one is to be removed.
    changed: BTreeMap<u64, Arc<OrderBlock>>,
}
