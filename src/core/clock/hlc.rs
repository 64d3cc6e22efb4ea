//! Hybrid logical clock: wall time that does not run backwards (Kulkarni et al. 2014).
//!
//! The wall time is the cluster time on which the members agree. If the wall time is set back by
//! more than clocks may drift, it was wrong before, and the hybrid clock follows it back. Otherwise
//! all writes of the node would have timestamps in the future. The timestamps of one key still
//! grow, because each write gets a later timestamp than the versions that it replaces.
//!
//! The hybrid clock only orders concurrent writes of one key for last-write-wins. A write always
//! replaces the versions that it saw, whatever the timestamps (PROTOCOL 5.2).

use std::fmt;

use serde::{Deserialize, Serialize};

/// How far a remote timestamp may be ahead of the wall clock and still move the local clock, in
/// milliseconds. With a larger value, one wrong clock moves the cluster further ahead. With a
/// smaller value, the node with the faster clock wins last-write-wins for longer.
pub const MAX_DRIFT_MS: u64 = 500;

/// Bits of the logical counter below the milliseconds.
const COUNTER_BITS: u32 = 16;

/// The low bits of a timestamp, which are all set in that of a bundle and in no other.
const BUNDLE_BITS: u64 = 0xff;

/// A hybrid timestamp: 48 bits of milliseconds since the Unix epoch, 16 bits of counter.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Hlc(pub u64);

impl Hlc {
    /// The first timestamp of the millisecond `wall_ms`.
    pub const fn at(wall_ms: u64) -> Self {
        let last_ms = u64::MAX >> COUNTER_BITS;
        let ms = if wall_ms > last_ms { last_ms } else { wall_ms };
        Self(ms << COUNTER_BITS)
    }

    /// The timestamp's milliseconds since the Unix epoch.
    pub const fn wall_ms(self) -> u64 {
        self.0 >> COUNTER_BITS
    }

    /// The first later timestamp that the writes of a bundle may have (PROTOCOL 3.16).
    pub const fn next_of_bundle(self) -> Self {
        Self(self.0.saturating_add(1) | BUNDLE_BITS)
    }

    /// Whether this is the timestamp of a bundle. [`HybridClock::next`] issues none of these.
    pub const fn is_of_bundle(self) -> bool {
        self.0 & BUNDLE_BITS == BUNDLE_BITS
    }

    /// The first later timestamp that a single write may have.
    fn next_single(self) -> Self {
        let next = Self(self.0.saturating_add(1));
        Self(next.0.saturating_add(next.is_of_bundle().into()))
    }
}

impl fmt::Display for Hlc {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.wall_ms(), self.0 & 0xffff)
    }
}

/// The clock that issues [`Hlc`]s. Time is an argument.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HybridClock {
    last: Hlc,
}

impl HybridClock {
    /// A clock that has issued nothing.
    pub const fn new() -> Self {
        Self { last: Hlc(0) }
    }

    /// A timestamp after `floor` and not before the wall clock. It is also after everything issued
    /// or observed here, unless the wall clock was set back since.
    ///
    /// If `floor` is in the far future (its writer's clock was wrong), the result is after it too,
    /// but this clock does not follow: the error stays with that key.
    pub fn next(&mut self, wall_ms: u64, floor: Hlc) -> Hlc {
        let last = self.last_at(wall_ms);
        let own = Hlc::at(wall_ms).max(last.next_single());
        let next = own.max(floor.next_single());
        self.last = if plausible(next, wall_ms) { next } else { own };
        next
    }

    /// Moves the clock to a remote timestamp, unless that is too far ahead of the wall clock.
    pub fn observe(&mut self, remote: Hlc, wall_ms: u64) {
        if remote > self.last_at(wall_ms) && plausible(remote, wall_ms) {
            self.last = remote;
        }
    }

    /// The largest timestamp issued or observed; zero if the wall clock was set back since.
    pub fn last_at(&self, wall_ms: u64) -> Hlc {
        if plausible(self.last, wall_ms) {
            self.last
        } else {
            Hlc::default()
        }
    }
}

/// Whether `hlc` can come from a clock whose error is within the allowed drift.
fn plausible(hlc: Hlc, wall_ms: u64) -> bool {
    hlc.wall_ms() <= wall_ms.saturating_add(MAX_DRIFT_MS)
}
