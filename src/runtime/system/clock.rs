//! All clocks of the process are read here.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use netdb_core::machine::{Instant, Now};

/// Replaces instants beyond tokio's range: far enough in the future never to matter.
const FAR: Duration = Duration::from_secs(86_400 * 365);

/// Members compare their clocks in whole milliseconds, so the agreed time may be wrong by this much.
const AGREEMENT_ERROR_US: u64 = 2_000;

/// Gives the state machines their [`Now`]. Clones share one start and one time.
///
/// [`timekeeping`](crate::gossip::timekeeping) sets the offset between monotonic and wall
/// time, so a step of the system clock does not affect data.
#[derive(Clone, Debug)]
pub(crate) struct TimeSource {
    started: tokio::time::Instant,
    /// The start on the clock that also runs while the machine sleeps.
    started_awake: Duration,
    /// The wall time minus the monotonic time.
    offset_us: Arc<AtomicI64>,
}

impl TimeSource {
    /// A clock that starts now, with the system's time.
    pub(crate) fn start() -> Self {
        Self {
            started: tokio::time::Instant::now(),
            started_awake: since_boot(),
            offset_us: Arc::new(AtomicI64::new(signed_us(since_epoch()))),
        }
    }

    /// The present time.
    pub(crate) fn now(&self) -> Now {
        // This clock also runs while the machine sleeps, because a lease must expire during that
        // time.
        let awake = self.awake();
        Now {
            mono: Instant::from_elapsed(awake),
            wall_ms: self.wall_us_at(awake) / 1_000,
        }
    }

    /// Wall time in microseconds since the Unix epoch.
    pub(crate) fn wall_us(&self) -> u64 {
        self.wall_us_at(self.awake())
    }

    fn wall_us_at(&self, awake: Duration) -> u64 {
        let offset_us = self.offset_us.load(Ordering::Acquire);
        u64::try_from(signed_us(awake).saturating_add(offset_us)).unwrap_or(0)
    }

    /// The system clock, with the monotonic time that also runs while the machine sleeps.
    pub(crate) fn system(&self) -> Now {
        Now {
            mono: Instant::from_elapsed(self.awake()),
            wall_ms: wall_ms(),
        }
    }

    /// Sets the wall time to the monotonic time plus the agreed `offset_ms`.
    pub(crate) fn set_offset(&self, offset_ms: i64) {
        let of_system_us = signed_us(since_epoch()) - signed_us(self.awake());
        (self.offset_us).store(best_offset_us(offset_ms, of_system_us), Ordering::Release);
    }

    /// Converts `at` to tokio's clock.
    pub(crate) fn when(&self, at: Instant) -> tokio::time::Instant {
        tokio::time::Instant::now() + at.elapsed().saturating_sub(self.awake()).min(FAR)
    }

    /// How long the node has been running, in milliseconds.
    pub(crate) fn uptime_ms(&self) -> u64 {
        whole_ms(self.started.elapsed())
    }

    fn awake(&self) -> Duration {
        since_boot().saturating_sub(self.started_awake)
    }
}

/// The offset of the system clock if that shows the agreed time, and otherwise the agreed offset. Synchronized
/// system clocks are closer to each other than the agreement is. Without their precision, `TIME` would run
/// backwards from one node to the next, and `PTTL` would exceed the time that another node has just set.
fn best_offset_us(agreed_ms: i64, of_system_us: i64) -> i64 {
    let agreed_us = agreed_ms.saturating_mul(1_000);
    if agreed_us.abs_diff(of_system_us) <= AGREEMENT_ERROR_US {
        of_system_us
    } else {
        agreed_us
    }
}

/// The system clock in milliseconds since the Unix epoch; 0 if it is set before that.
pub(crate) fn wall_ms() -> u64 {
    whole_ms(since_epoch())
}

fn since_epoch() -> Duration {
    (SystemTime::now().duration_since(UNIX_EPOCH)).unwrap_or_default()
}

fn signed_us(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

/// A duration in milliseconds, as far as they fit.
pub(crate) fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Monotonic time that includes the time for which the machine has slept. Otherwise the node's time
/// would be late after the machine wakes up.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(crate) fn since_boot() -> Duration {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::Boottime);
    let secs = u64::try_from(time.tv_sec).unwrap_or(0);
    Duration::new(secs, u32::try_from(time.tv_nsec).unwrap_or(0))
}

/// Other systems have no such clock in the standard library. After sleep, the time is late until
/// the members' clocks, or the system clock of a single node, have been checked.
#[cfg(not(any(target_os = "linux", target_os = "android")))]
pub(crate) fn since_boot() -> Duration {
    static FIRST: std::sync::LazyLock<std::time::Instant> =
        std::sync::LazyLock::new(std::time::Instant::now);
    FIRST.elapsed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_system_clock_counts_only_as_far_as_it_shows_the_agreed_time() {
        assert_eq!(best_offset_us(7_000, 7_001_234), 7_001_234);
        assert_eq!(best_offset_us(7_000, 6_998_766), 6_998_766);
        assert_eq!(best_offset_us(7_000, 7_002_001), 7_000_000);
        assert_eq!(best_offset_us(i64::MIN, i64::MAX), i64::MIN);
    }
}
