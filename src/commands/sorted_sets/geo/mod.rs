//! Places on the earth: members of a sorted set whose scores are their positions.

mod grid;
pub(super) mod places;
pub(super) mod search;
