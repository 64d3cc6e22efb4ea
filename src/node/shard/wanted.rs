//! Writes that a copy must get: the rule of all waits for writes.

use netdb_core::clock::{Clock, DotSet};
use netdb_core::machine::Instant;

/// Writes that a copy must get, and until when it may lack them.
#[derive(Debug, Default)]
pub(crate) struct Wanted {
    pub(crate) dots: DotSet,
    pub(crate) deadline: Option<Instant>,
}

/// Whether a copy lacks wanted writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    Nothing,
    /// Some are missing and may still arrive.
    Something,
    /// Some did not arrive in time.
    ForTooLong,
}

impl Wanted {
    /// What a copy with this clock lacks. A copy whose clock is unknown lacks something.
    pub(crate) fn lack(&self, now: Instant, clock: Option<&Clock>) -> Lack {
        match self.deadline {
            _ if clock.is_some_and(|clock| clock.covers(&self.dots)) => Lack::Nothing,
            Some(deadline) if deadline <= now => Lack::ForTooLong,
            _ => Lack::Something,
        }
    }
}
