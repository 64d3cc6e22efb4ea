//! Scripts that have lately needed more than most do, and get it from their start for a while.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Names of scripts. Each has had to work for milliseconds first, so they are few.
#[derive(Debug)]
pub struct LatelyNoted {
    kept_for: Duration,
    noted: Mutex<BTreeMap<String, Instant>>,
}

impl LatelyNoted {
    pub(super) fn kept_for(kept_for: Duration) -> Self {
        Self {
            kept_for,
            noted: Mutex::default(),
        }
    }

    /// Notes the script with this SHA-1.
    pub fn note(&self, sha: &str) {
        let mut noted = self.noted.lock();
        noted.retain(|_, at| at.elapsed() < self.kept_for);
        noted.insert(sha.to_owned(), Instant::now());
    }

    /// Whether it was noted lately.
    pub fn has(&self, sha: &str) -> bool {
        (self.noted.lock().get(sha)).is_some_and(|at| at.elapsed() < self.kept_for)
    }
}
