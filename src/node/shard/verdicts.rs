//! What the referee has counted for the latest pushes (PROTOCOL R83).
//!
//! A writer sends its unconfirmed pushes again on each new stream. The referee cannot count such a push a
//! second time, and without the first count two clients could both be told that they have deleted a key.

use netdb_core::clock::Dot;
use netdb_core::machine::Instant;
use netdb_replication::Correction;

use super::recent::RecentWrites;

/// The state of a push's review.
#[derive(Clone, Copy)]
pub(crate) enum Verdict {
    /// The write waits for a decision, and will then be confirmed.
    Pending,
    /// The write was confirmed with this correction.
    Confirmed(Correction),
}

/// The verdicts of one shard. A push that was confirmed at once and without a correction has none.
#[derive(Default)]
pub(crate) struct Verdicts(RecentWrites<(Dot, Verdict)>);

impl Verdicts {
    pub(crate) fn add(&mut self, now: Instant, dot: Dot, verdict: Verdict) {
        self.0.add(now, dot.actor.node, (dot, verdict));
    }

    pub(crate) fn of(&self, dot: Dot) -> Option<Verdict> {
        let mut verdicts = self.0.of(dot.actor.node)?.iter();
        Some(verdicts.rfind(|(of, _)| *of == dot)?.1)
    }

    pub(crate) fn forget_old(&mut self, now: Instant) {
        self.0.forget_old(now);
    }
}
