//! The messages between members about time.

use serde::{Deserialize, Serialize};

/// A question for a member's clock, or the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TimeMessage {
    /// Asks for the receiver's clock.
    Ask {
        /// Echoed in the answer.
        token: u64,
    },
    /// The answer.
    Answer {
        /// The `token` of the question.
        token: u64,
        /// The member's system clock, in milliseconds since the Unix epoch.
        clock_ms: u64,
        /// The time that the member uses, if others may take it over: it was agreed on, or the
        /// member was alone and its time was steady.
        time_ms: Option<u64>,
    },
}
