//! The stalls of this process, for which no request is to time out (PROTOCOL R67).
//!
//! A process that wakes has not read the answers that came meanwhile. So a request gets its whole
//! timeout again, counted from the end of the stall. A shorter *delay* of the timer renews no timeout, but
//! does not count towards the time after which another owner is late.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use netdb_core::machine::Instant;

use super::{LATE_AFTER, RENEWAL, micros};
use crate::node::HOUSEKEEPING_INTERVAL;

/// The timer of a node runs at least once for each housekeeping, so a longer gap is a stall.
const STALL: Duration = HOUSEKEEPING_INTERVAL.saturating_add(Duration::from_millis(250));

/// While writes wait, the timer runs for each renewal of the leases, so a longer gap is a delay.
const DELAY: Duration = RENEWAL.saturating_add(Duration::from_millis(50));

/// When the node's timer has last run, when the last stall has ended, and when the last delay has begun
/// and ended, in microseconds.
pub(super) struct Stalls {
    ticked: AtomicU64,
    ended: AtomicU64,
    delay_began: AtomicU64,
    delay_ended: AtomicU64,
}

impl Stalls {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            ticked: AtomicU64::new(micros(now)),
            ended: AtomicU64::new(0),
            delay_began: AtomicU64::new(0),
            delay_ended: AtomicU64::new(0),
        }
    }

    /// Notes a run of the timer.
    pub(super) fn tick(&self, now: Instant) {
        self.ended.store(micros(self.last_end(now)), SeqCst);
        if now.since(read(&self.ticked)) >= DELAY {
            self.delay_began.store(self.ticked.load(SeqCst), SeqCst);
            self.delay_ended.store(micros(now), SeqCst);
        }
        self.ticked.store(micros(now), SeqCst);
    }

    /// The end of the last stall. That is `now` for a thread that wakes before the timer does.
    pub(super) fn last_end(&self, now: Instant) -> Instant {
        if now.since(read(&self.ticked)) >= STALL {
            now
        } else {
            read(&self.ended)
        }
    }

    /// The length of the last delay or stall, until the process has run for [`LATE_AFTER`] again.
    pub(super) fn recent_delay(&self, now: Instant) -> Duration {
        let (gap, ended) = (now.since(read(&self.ticked)), read(&self.delay_ended));
        if gap >= DELAY {
            gap
        } else if now.since(ended) < LATE_AFTER {
            ended.since(read(&self.delay_began))
        } else {
            Duration::ZERO
        }
    }
}

fn read(cell: &AtomicU64) -> Instant {
    Instant::from_elapsed(Duration::from_micros(cell.load(SeqCst)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_is_known_before_and_after_the_timer_runs() {
        let at = |seconds| Instant::from_elapsed(Duration::from_secs(seconds));
        let stalls = Stalls::new(at(1));
        stalls.tick(at(2));
        assert_eq!(stalls.last_end(at(3)), Instant::ZERO);
        assert_eq!(stalls.last_end(at(7)), at(7));
        stalls.tick(at(7));
        stalls.tick(at(8));
        assert_eq!(stalls.last_end(at(9)), at(7));
    }
}
