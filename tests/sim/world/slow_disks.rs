//! Disks that are slow, and processes that are killed meanwhile.
//!
//! Committed writes then stay in the process until the disk has them. All processes are killed at
//! the same moment, so no other node has the lost writes: every acknowledged write must be on the
//! disks.

use std::time::Duration;

use rand::RngExt;

use crate::plan::{Disk, Draw, Fault};

/// How long an fsync takes on a slow disk.
pub const SYNC_TAKES: Duration = Duration::from_millis(400);

/// How long a disk is slow, in milliseconds. Writes time out after two seconds.
const LENGTH: std::ops::Range<u64> = 500..4_000;

impl Draw<'_> {
    /// All disks are slow at times, and all processes are killed during that.
    pub fn slow_disks(&mut self) {
        for _ in 0..self.rng.random_range(1..4) {
            let at = self.during();
            let length = Duration::from_millis(self.rng.random_range(LENGTH));
            self.step(at, Fault::SlowDisks { is_slow: true });
            self.step(at + length, Fault::SlowDisks { is_slow: false });
            let killed = self.between(at, at + length);
            self.kill_all(killed);
        }
        // On quick disks, only staged writes are in the process.
        let killed = self.during();
        self.kill_all(killed);
    }

    fn kill_all(&mut self, at: Duration) {
        for node in 0..self.profile.nodes {
            let disk = Disk::Kept;
            self.step(at, Fault::Crash { node, disk });
            let again = self.between(at, at + Duration::from_secs(3));
            self.step(again, Fault::Start { node });
        }
    }
}
