//! The cluster time, by which data expires and writes get timestamps, even if a system clock is
//! wrong.
//!
//! A node's time is its monotonic clock plus an offset, so a jump of the system clock does not move
//! it. Members ask each other for their *system clocks*, as NTP does (RFC 5905, section 8): half of
//! the round trip bounds the error. The offset follows the median of these clocks while a majority
//! of all members is close to it. Only system clocks vote, so the computed time of a node never
//! influences itself.
//!
//! Without such a majority (two members that differ, or too few answers) it is unknown which clock
//! is right, and nodes keep the time that they agreed on before. A node that has not agreed on a
//! time yet takes over that of the others.
//!
//! | members | a clock that jumps |
//! |---|---|
//! | three or more | is outvoted: the node's time does not move |
//! | two | is not followed until both are close again |
//! | one | is followed once it has stayed there for [`STEADY_AFTER`]; at once if the node has not been up for so long |
//!
//! If the time was wrong, hidden expired rows become visible again when it is corrected. Removed
//! rows do not, because removal leaves nothing that replicas could compare. So this module decides
//! too which rows may be removed ([`Timekeeper::expiries_since_ms`]): all expired ones after the
//! time has been steady for [`STEADY_AFTER`]; before that, only those whose expiry time was set
//! since it is steady; none while no majority of the clocks has reached the node's time.
//!
//! Invariants: time is an argument; each member has at most one open question and one reading; an
//! answer without an open question changes nothing.
//!
//! Not here, on purpose: setting the system clock, and more precision than expiry needs.

mod keeper;
mod message;
mod notice;
mod peer;
mod vote;

#[cfg(test)]
mod tests;

use std::time::Duration;

pub use keeper::{Input, Output, Timekeeper};
pub use message::TimeMessage;
pub use notice::Notice;
pub use vote::Agreement;

use netdb_core::clock::MAX_DRIFT_MS;
use netdb_core::machine::Instant;

/// Clocks that differ by at most this count as equal, in milliseconds. Last-write-wins tolerates
/// the same difference. A smaller value would report members whose NTP works well enough; a larger
/// one would let locks with short expiry times overlap.
pub const CLOSE_MS: u64 = MAX_DRIFT_MS;

/// How long the time must be steady before rows with an older expiry time are removed. It is longer
/// than a clock usually stays wrong after an accidental jump, and longer than a machine needs to
/// set its clock after booting. Expired rows take up disk space meanwhile. For the same reason a
/// single node waits this long before it follows a clock that has jumped.
pub const STEADY_AFTER: Duration = Duration::from_secs(60);

/// A clock as its difference from this node's monotonic clock, in milliseconds.
type OffsetMs = i64;

/// The offset of a clock that shows `wall_ms` at `mono`. Saturates: a peer may send any time.
fn offset_of(wall_ms: u64, mono: Instant) -> OffsetMs {
    let wall_ms = i64::try_from(wall_ms).unwrap_or(i64::MAX);
    wall_ms.saturating_sub(millis(mono.elapsed()))
}

/// The time that a clock with this offset shows at `mono`.
fn shown_at(offset_ms: OffsetMs, mono: Instant) -> u64 {
    let wall_ms = offset_ms.saturating_add(millis(mono.elapsed()));
    u64::try_from(wall_ms).unwrap_or(0)
}

fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}
