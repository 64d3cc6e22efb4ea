//! More time for all requests while long messages are on the links, or replicas commit them.
//!
//! A short request, or its reply, may wait behind the long messages of other clients. If it timed out
//! for that, its client would send it again and make the links slower still: fifty workers that pop
//! long jobs would never get one.

use std::time::Duration;

use netdb_core::machine::Instant;

use netdb_replication::SLOWEST_BYTES_PER_SECOND;

/// The most extra time: about what the slowest network takes for the full queue of a link.
const EXTRA_MAX: Duration = Duration::from_secs(30);

/// The long messages that a node has sent and received lately.
#[derive(Debug, Default)]
pub struct LongTraffic {
    /// When the slowest network would have carried them; none if that has passed.
    carried_at: Option<Instant>,
}

impl LongTraffic {
    /// Adds messages of so many bytes. `commit` is the time that a long commit may take, which all
    /// replicas make at about the same time. Returns the [extra time](crate::Copies::allow_extra_time),
    /// unless it was none and still is.
    pub fn add(&mut self, now: Instant, bytes: usize, commit: Duration) -> Option<Duration> {
        let left = self.carried_at.map(|at| at.since(now));
        let more = Duration::from_secs_f64(bytes as f64 / SLOWEST_BYTES_PER_SECOND as f64);
        let extra = (left.unwrap_or_default() + more).min(EXTRA_MAX).max(commit);
        self.carried_at = (!extra.is_zero()).then(|| now + extra);
        (left.is_some() || !extra.is_zero()).then_some(extra)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extra_time_follows_the_bytes_and_ends() {
        let mut traffic = LongTraffic::default();
        for (second, seconds_of_bytes, commit, extra) in [
            (0, 0, 0, None),
            (1, 3, 0, Some(3)),
            (2, 1, 0, Some(3)),
            (3, 99, 0, Some(30)),
            (40, 0, 0, Some(0)),
            (41, 0, 0, None),
            (42, 0, 120, Some(120)),
            (90, 0, 0, Some(30)),
        ] {
            let now = Instant::from_elapsed(Duration::from_secs(second));
            let bytes = seconds_of_bytes * SLOWEST_BYTES_PER_SECOND;
            let added = traffic.add(now, bytes, Duration::from_secs(commit));
            assert_eq!(added, extra.map(Duration::from_secs), "{second}");
        }
    }
}
