//! What lists, sorted sets and streams add to rows: positions, scores and their sums, claims, ids.

pub(super) mod claim;
pub(super) mod increase;
pub(super) mod position;
pub(super) mod score;
pub(super) mod stream;
