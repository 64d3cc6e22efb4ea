//! Short requests pass long ones in the primary's queue.
//!
//! A decision of thousands of rows takes the primary and each follower tens of milliseconds. In the order of
//! arrival, an `INCR` would wait for one such decision of every consumer that works through a backlog.

use std::collections::{BTreeSet, VecDeque};
use std::mem::take;

use netdb_replication::Request;

use super::{BUSY_BYTES, QueuedProposal, unapplied_bytes};
use crate::log::GroupRaft;

/// A decision that writes more rows is long: it takes each member several milliseconds.
const SHORT_ROWS_MAX: usize = 256;

/// The last long decision of this term.
#[derive(Default)]
pub(super) struct LastLongDecision {
    /// The entry that has the decision.
    index: u64,
    /// A program does not say how many rows it will write. So all programs count as long after a long
    /// program, and as short after another long request.
    is_program: bool,
    /// Whether the short requests have yet to pass, before the next long one runs.
    is_passing_due: bool,
}

impl LastLongDecision {
    /// Notes that the entry `index` gets the decision of `request`, with so many rows.
    pub(super) fn note(&mut self, index: u64, request: &Request, rows: usize) {
        if rows > SHORT_ROWS_MAX {
            *self = Self {
                index,
                is_program: matches!(request, Request::Run { .. }),
                is_passing_due: true,
            };
        }
    }

    /// Puts the request first that is to run next, and returns whether it may run now. A long request waits
    /// while long decisions fill the log, because a short one that comes later would stand behind it there.
    pub(super) fn choose(
        &mut self,
        raft: &GroupRaft,
        queue: &mut VecDeque<QueuedProposal>,
    ) -> bool {
        if self.index <= raft.applied() || !queue.front().is_some_and(|first| self.is_long(first)) {
            return true;
        }
        let has_room = unapplied_bytes(raft) < BUSY_BYTES;
        let is_due = take(&mut self.is_passing_due) || !has_room;
        is_due && self.put_short_first(queue) || has_room
    }

    /// Moves the short requests to the front, except those that follow a long one of their connection.
    /// Returns whether there are any.
    fn put_short_first(&self, queue: &mut VecDeque<QueuedProposal>) -> bool {
        let (mut passed, mut passed_lanes) = (VecDeque::new(), BTreeSet::new());
        for queued in take(queue) {
            let lane = queued.lane();
            if self.is_long(&queued) || lane.is_some_and(|lane| passed_lanes.contains(&lane)) {
                passed_lanes.extend(lane);
                passed.push_back(queued);
            } else {
                queue.push_back(queued);
            }
        }
        let has_short = !queue.is_empty();
        queue.append(&mut passed);
        has_short
    }

    /// Whether a request is likely to be long.
    fn is_long(&self, queued: &QueuedProposal) -> bool {
        match &queued.proposal.request {
            Request::Run { .. } => self.is_program,
            request => request.rows_expected() > SHORT_ROWS_MAX,
        }
    }
}
