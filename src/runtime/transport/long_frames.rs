//! One memory budget for long frames from all peers.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Most bytes of long frames that are received at once from all peers, enough for a few of the
/// longest values. A frame of more is received alone. Further streams with long frames are not read
/// until others are done. That takes no longer than the network needs, since a stream that stops
/// moving is given up.
const LONG_FRAMES_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Within that limit, long frames may take one part in this many of the memory budget. Each is copied
/// twice before its memory is given back.
const BUDGET_PART: u64 = 8;

/// The budget is counted in units of this size, since a semaphore counts in 32 bits.
const UNIT_BYTES: usize = 1024;

/// Grants memory for long frames.
#[derive(Clone, Debug)]
pub(crate) struct LongFrames {
    units: Arc<Semaphore>,
    units_max: usize,
}

impl Default for LongFrames {
    fn default() -> Self {
        Self::within(u64::MAX)
    }
}

impl LongFrames {
    pub(crate) fn within(memory_budget: u64) -> Self {
        let bytes = (memory_budget / BUDGET_PART).min(LONG_FRAMES_BYTES_MAX as u64);
        let units_max = (bytes as usize).div_ceil(UNIT_BYTES);
        let units = Arc::new(Semaphore::new(units_max));
        Self { units, units_max }
    }

    /// Waits for memory for a frame of `bytes` bytes, first come, first served; none once the node
    /// has stopped. Dropping the result gives the memory back. Cancel-safe.
    pub(crate) async fn grant(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let units = bytes.div_ceil(UNIT_BYTES).min(self.units_max);
        let units = u32::try_from(units).unwrap_or(u32::MAX);
        self.units.clone().acquire_many_owned(units).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::task::{Context, Poll, Waker};

    #[test]
    fn who_comes_when_all_is_taken_waits_for_another_to_end() {
        const BYTES_MAX: usize = 8 * 1024 * 1024;
        let frames = LongFrames::within(64 * 1024 * 1024);
        let mut context = Context::from_waker(Waker::noop());
        let mut poll = |bytes| pin!(frames.grant(bytes)).poll(&mut context);
        let Poll::Ready(Some(first)) = poll(BYTES_MAX - 10 * UNIT_BYTES) else {
            panic!("nothing was taken");
        };
        let second = poll(10 * UNIT_BYTES);
        assert!(second.is_ready());
        assert!(poll(1).is_pending());
        drop(first);
        assert!(poll(1).is_ready());
        assert!(poll(usize::MAX).is_pending(), "the second is still there");
        drop(second);
        assert!(poll(usize::MAX).is_ready(), "never more than there is");
    }
}
