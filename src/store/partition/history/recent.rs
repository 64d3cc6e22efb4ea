//! The ranges that were deleted last.

use std::collections::VecDeque;

use netdb_core::clock::Dot;

use crate::exchange::{Digest, Push, RangeDelete};

/// Ranges kept for peers that missed one. A peer that lacks an older range gets a full sync.
const REMEMBERED_MAX: usize = 4;

/// The last deleted ranges, for peers that missed them.
#[derive(Default)]
pub(crate) struct RecentRanges(VecDeque<RangeDelete>);

impl RecentRanges {
    pub(crate) fn remember(&mut self, deletion: RangeDelete) {
        if self.0.len() >= REMEMBERED_MAX {
            self.0.pop_front();
        }
        self.0.push_back(deletion);
    }

    pub(crate) fn forget(&mut self, is_everywhere: impl Fn(Dot) -> bool) {
        self.0.retain(|deletion| !is_everywhere(deletion.dot));
    }

    /// Whether a range has deleted the row of a push, and the writer has not seen that.
    pub(crate) fn has_unseen_by(&self, push: &Push) -> bool {
        (self.0.iter()).any(|of| of.range.contains(&push.key) && !push.context.contains(of.dot))
    }

    /// The first range that the peer lacks, to send it again, if the peer can apply it now.
    pub(crate) fn missed_by(&self, digest: &Digest) -> Option<&RangeDelete> {
        let missed = |deletion: &&RangeDelete| !digest.clock.contains(deletion.dot);
        let first = self.0.iter().find(missed)?;
        digest.clock.dominates(&first.clock).then_some(first)
    }
}
