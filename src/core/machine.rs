//! The interface of a protocol as a state machine, and the time that all pure crates are given.
//!
//! A protocol is a value: it gets events with their time, and returns the actions to take. It has
//! no socket, no disk, no clock and no random source of its own; its driver has those. So the same
//! code runs on a real node and, with virtual time, in the simulator.
//!
//! Two invariants: a machine never reads a clock (time is [`Now`], an argument), and the driver
//! must keep the order of its outputs: *commit, then send, then reply*.

use std::time::Duration;

/// A point of monotonic time: how long the driver has been running.
///
/// It is not related to the time of day and never goes back. Only differences and order have a
/// meaning, and only within one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Instant(Duration);

impl Instant {
    /// The moment when the driver started.
    pub const ZERO: Self = Self(Duration::ZERO);

    /// The instant `elapsed` after the driver started.
    pub const fn from_elapsed(elapsed: Duration) -> Self {
        Self(elapsed)
    }

    /// How long after the driver's start this instant is.
    pub const fn elapsed(self) -> Duration {
        self.0
    }

    /// How long `self` is after `earlier`; zero if it is not after it.
    pub const fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl std::ops::Add<Duration> for Instant {
    type Output = Self;

    /// The instant `delay` later; the largest instant if that is out of range.
    fn add(self, delay: Duration) -> Self {
        Self(self.0.saturating_add(delay))
    }
}

/// The current time: monotonic time for timers, wall time for last-write-wins.
///
/// They are separate because the wall clock can jump, and timers must not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Now {
    /// Monotonic time.
    pub mono: Instant,
    /// Wall time in milliseconds since the Unix epoch. On a node it is the time on which the
    /// members agree, not the system clock.
    pub wall_ms: u64,
}

/// A protocol without I/O.
///
/// After each call of [`handle`](Self::handle) or [`handle_timeout`](Self::handle_timeout)
/// the driver drains [`poll_output`](Self::poll_output) and asks
/// [`poll_timeout`](Self::poll_timeout) again.
pub trait Machine {
    /// An event for the machine.
    type Input;
    /// An action for the driver.
    type Output;

    /// Handles one event.
    fn handle(&mut self, now: Now, input: Self::Input);

    /// Does all work that is due. Does nothing if none is.
    fn handle_timeout(&mut self, now: Now);

    /// When to call [`handle_timeout`](Self::handle_timeout) next, if at all.
    fn poll_timeout(&self) -> Option<Instant>;

    /// The next action, in the order in which the driver must do them.
    fn poll_output(&mut self) -> Option<Self::Output>;
}
