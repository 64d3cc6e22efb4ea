//! Times at which commands took long, as `LATENCY` shows them: the worst of each second.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::since_epoch;

/// Most samples of one event: Redis's own limit.
pub const SAMPLES_MAX: usize = 160;

/// Redis's names for the events: slow commands, and slow ones among those that are always fast.
const NAMES: [&str; 2] = ["command", "fast-command"];

/// The events, by name. Off until a threshold is set, as in Redis.
#[derive(Debug, Default)]
pub struct LatencyEvents {
    /// In milliseconds; 0: nothing is recorded.
    threshold: AtomicU64,
    events: [Mutex<Samples>; NAMES.len()],
}

/// The samples of one event.
#[derive(Clone, Debug, Default)]
pub struct Samples {
    all: VecDeque<(u64, u64)>,
    longest: u64,
}

impl LatencyEvents {
    /// Records a command if it took long.
    pub(super) fn note(&self, took: Duration, is_fast: impl FnOnce() -> bool) {
        let threshold = self.threshold();
        let ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
        if threshold == 0 || ms < threshold {
            return;
        }

        if let Some(event) = self.events.get(usize::from(is_fast())) {
            event.lock().add(since_epoch().as_secs(), ms);
        }
    }

    /// Every event that has samples.
    pub fn all(&self) -> Vec<(&'static str, Samples)> {
        let events = NAMES.into_iter().zip(&self.events);
        let events = events.map(|(name, event)| (name, event.lock().clone()));
        events.filter(|(_, event)| !event.all.is_empty()).collect()
    }

    /// Forgets the events for which `is_wanted`. Returns how many had samples.
    pub fn reset(&self, is_wanted: impl Fn(&str) -> bool) -> usize {
        let events = NAMES.into_iter().zip(&self.events);
        let events = events.filter(|(name, _)| is_wanted(name));
        let old = events.map(|(_, event)| std::mem::take(&mut *event.lock()));
        old.filter(|event| !event.all.is_empty()).count()
    }

    /// From how many milliseconds on a command is recorded; 0: none is.
    pub fn threshold(&self) -> u64 {
        self.threshold.load(Ordering::Relaxed)
    }

    pub(crate) fn set_threshold(&self, ms: u64) {
        self.threshold.store(ms, Ordering::Relaxed);
    }
}

impl Samples {
    fn add(&mut self, now: u64, ms: u64) {
        self.longest = self.longest.max(ms);
        if let Some((_, longest)) = self.all.back_mut().filter(|(at, _)| *at == now) {
            *longest = ms.max(*longest);
            return;
        }
        if self.all.len() >= SAMPLES_MAX {
            self.all.pop_front();
        }
        self.all.push_back((now, ms));
    }

    /// The longest time since the last reset, in milliseconds.
    pub fn longest(&self) -> u64 {
        self.longest
    }

    /// Seconds since the Unix epoch, and the longest time in that second, in milliseconds.
    pub fn all(&self) -> &VecDeque<(u64, u64)> {
        &self.all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_of_each_second_is_kept() {
        let mut samples = Samples::default();
        for (at, ms) in [(1, 5), (1, 9), (1, 7), (2, 3)] {
            samples.add(at, ms);
        }
        assert_eq!(samples.all, [(1, 9), (2, 3)]);
        assert_eq!(samples.longest, 9);
        (3..1_000).for_each(|at| samples.add(at, 1));
        assert_eq!((samples.all.len(), samples.longest), (SAMPLES_MAX, 9));
    }

    #[test]
    fn events_are_recorded_from_the_threshold_on() {
        let latency = LatencyEvents::default();
        latency.note(Duration::from_secs(9), || true);
        assert!(latency.all().is_empty(), "it is off");
        latency.set_threshold(10);
        latency.note(Duration::from_millis(9), || true);
        latency.note(Duration::from_millis(10), || true);
        let names: Vec<_> = latency.all().iter().map(|(name, _)| *name).collect();
        assert_eq!(names, ["fast-command"]);
        assert_eq!(latency.reset(|name| name == "command"), 0);
        assert_eq!(latency.reset(|_| true), 1);
        assert!(latency.all().is_empty());
    }
}
