//! Places on the earth: members of a sorted set whose scores are their positions.

mod area;
mod grid;
pub(super) mod places;
mod query;
pub(super) mod search;
