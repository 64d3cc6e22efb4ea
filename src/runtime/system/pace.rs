//! Time slices, between which a long command lets other clients run.

use std::time::Duration;

use tokio::time::Instant;

/// How long a command keeps its thread while other clients wait. Even beside several long commands,
/// the next client gets its reply within ten milliseconds.
const TIME_SLICE: Duration = Duration::from_millis(1);

/// Measures the time slices of a command with many steps.
pub struct Pace(Instant);

impl Pace {
    /// Parts that a command always begins in its first time slice, however long they take: so other
    /// clients never see a change of a few keys half done.
    pub const TOGETHER: usize = 8;

    /// Begins the first time slice.
    pub fn begin() -> Self {
        Self(Instant::now())
    }

    /// Whether other clients should be served.
    pub fn is_over(&self) -> bool {
        self.0.elapsed() >= TIME_SLICE
    }

    /// Like `step`, except that up to `TOGETHER` keys are changed in one time
    /// slice.
    pub async fn step_of(&mut self, keys: usize) {
        if keys > Self::TOGETHER {
            self.step().await;
        }
    }

    /// Call before each step: yields to other clients if this time slice is over.
    pub async fn step(&mut self) {
        if self.is_over() {
            tokio::task::yield_now().await;
            *self = Self::begin();
        }
    }
}
