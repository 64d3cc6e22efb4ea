//! What lists and sorted sets add to rows: positions, scores and their sums, and claims.

pub(super) mod claim;
pub(super) mod increase;
pub(super) mod position;
pub(super) mod score;
