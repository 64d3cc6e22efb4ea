//! A decision that the primary cannot make as one may take steps instead. But those would take effect
//! after a later command of its pipeline. So it takes steps or is followed, whichever is asked for
//! first.

use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

/// What comes after a pending decision.
#[derive(Debug, PartialEq, Eq)]
enum Sequel {
    Steps,
    Command,
}

/// The last pending decision of a client that may have to take steps.
#[derive(Debug, Default)]
pub struct LastDecision(Mutex<Weak<OnceLock<Sequel>>>);

/// The right of such a decision to take steps, which lapses when a later command begins.
#[derive(Debug)]
pub struct StepsPermit(Arc<OnceLock<Sequel>>);

impl LastDecision {
    /// Such a decision has begun.
    pub fn begin(&self) -> StepsPermit {
        let sequel = Arc::default();
        *self.0.lock() = Arc::downgrade(&sequel);
        StepsPermit(sequel)
    }

    /// Whether a later command may begin. If so, the decision takes no steps.
    pub fn follow(&self) -> bool {
        let sequel = self.0.lock().upgrade();
        sequel.is_none_or(|sequel| *sequel.get_or_init(|| Sequel::Command) == Sequel::Command)
    }
}

impl StepsPermit {
    /// Whether the steps may begin. If so, no command follows until the permit is dropped.
    pub fn claim(&self) -> bool {
        *self.0.get_or_init(|| Sequel::Steps) == Sequel::Steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_decision_takes_steps_or_is_followed() {
        let last = LastDecision::default();
        let followed = last.begin();
        assert!(last.follow() && !followed.claim());
        let in_steps = last.begin();
        assert!(in_steps.claim() && !last.follow());
        drop(in_steps);
        assert!(last.follow());
    }
}
