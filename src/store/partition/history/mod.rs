//! What the recent writes of a partition tell: deltas, overlaps, and what replicas may lack.

pub(super) mod delta;
pub(super) mod overlap;
pub(super) mod recent;
pub(super) mod unspread;
