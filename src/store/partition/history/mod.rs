//! What the recent writes of a partition tell: the delta for a peer, the writes that overlap, and those
//! that other replicas may still lack.

pub(super) mod delta;
mod overlap;
pub(super) mod recent;
mod unspread;

use self::recent::RecentRanges;
use crate::partition::log::DotLog;
use crate::partition::rows::Rows;

/// The rows of a partition with its recent writes, all of one moment (R7).
#[derive(Clone, Copy)]
pub struct History<'a> {
    rows: &'a Rows,
    log: &'a DotLog,
    ranges: &'a RecentRanges,
}

impl<'a> History<'a> {
    pub(super) fn of(rows: &'a Rows, log: &'a DotLog, ranges: &'a RecentRanges) -> Self {
        Self { rows, log, ranges }
    }
}
