//! What clients and operators see of a partition: lists of keys, elements, and statistics.

pub(super) mod census;
pub(super) mod collection;
pub(super) mod element_walk;
pub(super) mod fields;
pub(super) mod listing;
pub(super) mod namespaces;
pub(super) mod ordered;
