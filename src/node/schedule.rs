//! When a node does the work that no request or message asks for.

use std::time::Duration;

use netdb_core::machine::Instant;

/// Interval between two rounds of expiry and dot-log cleanup.
pub(crate) const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

/// How long the view must have been stable, with every replica reachable, before dead actors are
/// closed, or the rest of a partition without owners counts as complete. Longer than any message
/// travels and than news of a member take to spread.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

pub(crate) struct Schedule {
    housekeeping: Instant,
    /// When to check this node's place in the cluster again.
    place: Instant,
    /// Since when this node has seen the same members.
    view_since: Instant,
}

impl Schedule {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            housekeeping: now + HOUSEKEEPING_INTERVAL,
            place: now,
            view_since: now,
        }
    }

    pub(crate) fn deadline(&self) -> Instant {
        self.housekeeping.min(self.place)
    }

    pub(crate) fn take_housekeeping(&mut self, now: Instant) -> bool {
        take_due(&mut self.housekeeping, now)
    }

    pub(crate) fn take_place_check(&mut self, now: Instant) -> bool {
        take_due(&mut self.place, now)
    }

    /// Lets this node check its place in the cluster at this time, or earlier.
    pub(crate) fn check_place_by(&mut self, at: Instant) {
        self.place = at.min(self.place);
    }

    pub(crate) fn members_changed(&mut self, now: Instant) {
        self.view_since = now;
    }

    /// Whether the view has been stable for so long that no news of a member can still be on its way.
    pub(crate) fn is_settled(&self, now: Instant) -> bool {
        now.since(self.view_since) >= SETTLED_AFTER
    }
}

/// Whether work is due now. If so, it is due again after an interval.
fn take_due(due: &mut Instant, now: Instant) -> bool {
    let is_due = *due <= now;
    if is_due {
        *due = now + HOUSEKEEPING_INTERVAL;
    }
    is_due
}
