//! What lists, sorted sets and streams add to rows: positions, scores and ids.

pub(super) mod position;
pub(super) mod score;
pub(super) mod stream;
