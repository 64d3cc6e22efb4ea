//! What clients and operators see of a partition: lists of keys, elements, and statistics.

pub(super) mod census;
pub(super) mod collection;
mod element_walk;
mod fields;
mod frozen;
mod listing;
mod namespaces;
pub(super) mod ordered;
pub(super) mod overlap;
mod row;
pub(super) mod snapshot;
pub(super) mod stats;
mod unspread;
