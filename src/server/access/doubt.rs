//! After a restart, a node's copy of the users may be out of date: users may have changed while it
//! was away.
//!
//! New clients wait until the node has asked a majority of the members, or all that answer. If that
//! takes too long, the node serves them by its own copy, and checks their logins again once the
//! copy is known to be current.

use std::time::Duration;

use netdb_runtime::SystemReach;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::following::ASK_AGAIN;

/// How long after its start a node makes clients wait. Members that run answer within milliseconds,
/// and clients give up a connection after some seconds.
const ASKING_MAX: Duration = Duration::from_secs(2);

/// How far a node trusts its users. It only ever advances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Trust {
    /// New clients wait.
    Asking,
    /// Logins are checked again later.
    Partial,
    #[default]
    Full,
}

/// Whether this node's copy of the users may be out of date.
#[derive(Debug)]
pub(super) struct Doubt {
    trust: Mutex<Trust>,
    /// From this time on no client waits.
    end: Instant,
}

impl Default for Doubt {
    fn default() -> Self {
        Self {
            trust: Mutex::default(),
            end: Instant::now() + ASKING_MAX,
        }
    }
}

impl Doubt {
    /// Called when the server starts. A node without other members has missed no change, so its
    /// clients do not wait.
    pub(super) fn begin(&self, reach: SystemReach) {
        if reach.owners > 1 {
            *self.trust.lock() = Trust::Asking;
        }
    }

    /// Notes that the table of users has all changes of the members within `reach`.
    pub(super) fn asked(&self, reach: SystemReach) {
        let is_majority = 2 * reach.reached > reach.owners;
        let mut trust = self.trust.lock();
        match (is_majority, reach.awaits_more) {
            _ if *trust == Trust::Full => {}
            (true, false) => *trust = Trust::Full,
            (true, true) | (false, false) => *trust = Trust::Partial,
            (false, true) => {}
        }
    }

    /// Whether logins need no second check.
    pub(super) fn is_over(&self) -> bool {
        *self.trust.lock() == Trust::Full
    }

    /// Whether new clients wait for the answers of the members.
    pub(super) fn holds_clients(&self) -> bool {
        *self.trust.lock() == Trust::Asking && Instant::now() < self.end
    }

    /// Waits until new clients may be served, and the node no longer `would_refuse` their commands.
    pub(super) async fn admits_clients(&self, would_refuse: impl Fn() -> bool) {
        while Instant::now() < self.end && (self.holds_clients() || would_refuse()) {
            sleep(ASK_AGAIN).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_ends_with_a_majority_when_no_further_member_is_expected() {
        let reach = |reached, awaits_more| SystemReach {
            owners: 3,
            reached,
            awaits_more,
        };
        for (asked, holds, is_over) in [
            (reach(1, true), true, false),
            (reach(1, false), false, false),
            (reach(2, true), false, false),
            (reach(2, false), false, true),
        ] {
            let doubt = Doubt::default();
            doubt.begin(reach(1, true));
            doubt.asked(asked);
            let is_asking = *doubt.trust.lock() == Trust::Asking;
            assert_eq!((is_asking, doubt.is_over()), (holds, is_over), "{asked:?}");
            doubt.asked(reach(3, false));
            doubt.asked(reach(1, false));
            assert!(doubt.is_over());
        }
    }
}
