//! How much of the queue of writes shows that the disk is slow.

use std::time::Duration;

/// A disk that writes at least so many bytes of one batch in a second is not slow.
const SLOWEST_BYTES_PER_SECOND: u64 = 8 * 1024 * 1024;

/// So many large batches get that time: a script's entry in the log, and its rows. Further ones
/// count at once, so that they cannot pile up before a disk that stands still.
const EXCUSED_MAX: usize = 2;

/// The bytes of these batches, each with the time that it has waited, without those that take so
/// long because they are large.
pub(super) fn backlog(batches: impl Iterator<Item = (Duration, u64)>) -> u64 {
    let (mut backlog, mut excused) = (0, 0);
    for (waited, bytes) in batches {
        if waited.as_secs() < bytes / SLOWEST_BYTES_PER_SECOND && excused < EXCUSED_MAX {
            excused += 1
        } else {
            backlog += bytes
        }
    }
    backlog
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A script that moved 150 MB once stopped all writes on three healthy disks.
    #[test]
    fn two_large_batches_get_the_time_for_their_size() {
        const LARGE: u64 = 10 * SLOWEST_BYTES_PER_SECOND;
        let after = |seconds, sizes: &[u64]| {
            let waited = Duration::from_secs(seconds);
            backlog(sizes.iter().map(|bytes| (waited, *bytes)))
        };
        assert_eq!(after(9, &[LARGE, 7, LARGE]), 7);
        assert_eq!(after(9, &[LARGE; 3]), LARGE);
        assert_eq!(after(10, &[LARGE, 7]), LARGE + 7);
    }
}
