//! How long an owner lately takes to answer a request for a lease (PROTOCOL R85).
//!
//! Requests and answers share their streams with the writes, so this time shows how congested those are.

use std::time::Duration;

use netdb_core::machine::Instant;

/// A slower answer counts as this slow. That bounds all waits which follow from the estimate.
const SAMPLE_MAX: Duration = Duration::from_millis(500);

/// A slow answer raises the estimate by this part of the difference, so that one alone changes little.
const RISE_PART: u32 = 4;

/// In this time the estimate falls from its maximum to zero. Quick answers do not lower it sooner, because
/// an overloaded owner answers quickly between two large writes.
const FADES_IN: Duration = Duration::from_secs(5);

/// An estimate of the slower round trips to one owner.
#[derive(Default)]
pub(super) struct RoundTrip {
    estimate: Duration,
    updated: Instant,
}

impl RoundTrip {
    pub(super) fn add(&mut self, now: Instant, sample: Duration) {
        let before = self.at(now);
        self.estimate = before + sample.min(SAMPLE_MAX).saturating_sub(before) / RISE_PART;
        self.updated = now;
    }

    pub(super) fn at(&self, now: Instant) -> Duration {
        let faded = SAMPLE_MAX.mul_f64(now.since(self.updated).div_duration_f64(FADES_IN));
        self.estimate.saturating_sub(faded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_rises_with_slow_answers_and_falls_with_time() {
        let (mut trip, ms) = (RoundTrip::default(), Duration::from_millis);
        trip.add(Instant::ZERO, ms(60_000));
        (0..100).for_each(|_| trip.add(Instant::ZERO, ms(1)));
        assert_eq!(trip.at(Instant::ZERO), SAMPLE_MAX / RISE_PART);
        (0..100).for_each(|_| trip.add(Instant::ZERO, ms(60_000)));
        assert!((ms(249)..=ms(250)).contains(&trip.at(Instant::ZERO + FADES_IN / 2)));
        assert_eq!(trip.at(Instant::ZERO + FADES_IN), Duration::ZERO);
    }
}
