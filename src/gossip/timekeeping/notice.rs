//! Log messages for operators about clocks.

use std::time::Duration;

use netdb_core::machine::Instant;

use super::Agreement;

/// A log message about clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notice {
    /// The node's time was set, because the error was larger than clocks may differ.
    Moved {
        /// The change in milliseconds; positive if forwards.
        by_ms: i64,
        /// The agreement that led to the change.
        agreement: Agreement,
    },
    /// This node's system clock is wrong, and the members' time is used. Or there are no other
    /// members, and the clock has jumped and is not trusted yet.
    Off {
        /// How far the clock is ahead of the time in use, in milliseconds; negative if behind.
        by_ms: i64,
        /// Whether there are other members.
        agreement: Agreement,
    },
    /// The system clock is right again.
    Right,
    /// No majority of the members' clocks is close together, so the right time is unknown.
    Split,
    /// A majority of the clocks is close together again.
    Together,
}

/// A condition is reported only after this time. Joining members and clocks that are being set
/// cause short conditions that mean nothing.
const LASTS: Duration = Duration::from_secs(2);

/// A condition that lasts is reported again at this interval.
const REMIND_INTERVAL: Duration = Duration::from_secs(3_600);

/// Reports one condition: when it has lasted for a while, then at intervals, and when it is over.
#[derive(Clone, Debug, Default)]
pub(super) struct Alarm {
    since: Option<Instant>,
    said: Option<Instant>,
}

impl Alarm {
    /// Whether the condition was reported and is not over.
    pub(super) fn is_on(&self) -> bool {
        self.said.is_some()
    }

    /// Notes whether the condition holds. Returns what to report now, if anything: that it `holds`,
    /// or that it is `over`.
    pub(super) fn look(
        &mut self,
        now: Instant,
        is_on: bool,
        holds: Notice,
        over: Notice,
    ) -> Option<Notice> {
        if !is_on {
            self.since = None;
            return self.said.take().map(|_| over);
        }
        let since = *self.since.get_or_insert(now);
        let is_due = match self.said {
            Some(said) => now.since(said) >= REMIND_INTERVAL,
            None => now.since(since) >= LASTS,
        };
        is_due.then(|| {
            self.said = Some(now);
            holds
        })
    }
}
