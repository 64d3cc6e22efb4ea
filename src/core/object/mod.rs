//! The state of a key, and how two states are merged.
//!
//! A key holds the versions that no known write has replaced, each under the dot of its write. More
//! than one version means that writes were concurrent. A deletion stores nothing: a dot that the
//! clock or the context includes, but that has no version, *is* deleted (PROTOCOL section 1).
//!
//! There are two forms. An [`Object`] has its full causal context and can be merged anywhere. A
//! [`Row`] is stored by a replica, without the context that the replica's clock covers.
//!
//! Invariants: [`Object::merge`] is commutative, associative and idempotent. It never drops a
//! version for losing last-write-wins (R15); readers choose among the versions. The parts of a
//! [`counter`](VersionKind) are versions too, one for each actor that adds.

mod amount;
mod bits;
mod claim;
mod counter;
mod database;
mod expiry;
mod increase;
mod insertion;
mod name;
mod ordered;
mod pages;
mod place;
mod size;
mod slot;
mod state;
mod version_form;
mod versions;

#[cfg(test)]
mod tests;

pub use amount::Decimal;
pub use bits::{BitAction, BitField, BitOverflow, BitStep};
pub use claim::LONG_ITEM_BYTES;
pub use counter::{Amendment, Current};
pub use database::{DATABASES, DATABASES_DEFAULT, DatabaseOrder, Namespace, SharedOrder, user_key};
pub use expiry::{Expiry, Lapse};
pub use insertion::{IN_ORDER_MAX, is_field_or_member};
pub use name::{
    BEHIND_ENDS, BEHIND_OTHERS, CollectionKind, Name, before_hash, behind_elements,
    borrowed_value_row, element_row, element_row_bytes, end_row, is_field, key_of, page_row,
    pages_prefix, shared_key_of, tombstone_row, tombstones_prefix, value_prefix, value_row,
};
pub use ordered::position::PositionStamp;
pub use ordered::score::Score;
pub use ordered::stream::{StreamFields, StreamId};
pub use pages::{
    DELETED_PAGES_MAX, PAGED_BYTES_MAX, PAGED_KEY_BYTES_MAX, UNPAGED_BYTES_MAX, positions,
};
pub use place::{cursor_of, hash_at, last_beside};
pub use size::{
    ELEMENT_NAME_BYTES_MAX, KEY_BYTES_MAX, ROW_NAME_BYTES_MAX, VALUE_BYTES_CEILING,
    VALUE_BYTES_MAX, is_large_name, is_large_row,
};
pub use slot::{SLOTS, slot_of};
pub use state::{Object, Row};
pub use versions::{PagedHead, StoredHead, Ticket, Version, VersionKind, Versions};

/// The most versions of one key to which a local write may add one more.
///
/// Limits the versions that one coordinator can create. Replicas accept more from each other, up to
/// [`SIBLINGS_MERGED_MAX`]: a replica that refused a row of its peers would never converge with
/// them.
pub const SIBLINGS_MAX: usize = 64;

/// The most sums of one counter to which a local addition may add one more. A counter has a sum for
/// each node that adds, and for each start that was too short for the next start to take its sum
/// over. The limit leaves room for concurrent additions on other nodes.
pub const SUMS_MAX: usize = 3 * 1024;

/// The most versions of one key that are accepted from peers or kept after a merge:
/// [`SIBLINGS_MAX`] from each of 64 replicas that never exchanged data. A correct replica never
/// sends more.
pub const SIBLINGS_MERGED_MAX: usize = SIBLINGS_MAX * 64;
