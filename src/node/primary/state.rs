//! What a node knows as a primary. None of it is stored.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::object::Ticket;

use super::claims::SeenClaim;

use super::returns::ReturnedClaims;

/// The state of all partitions.
pub(crate) struct Primary {
    pub(super) claims_seen: BTreeMap<Ticket, SeenClaim>,
    pub(crate) returned: ReturnedClaims,
    /// The decisions that wrote something, with the clocks after them, once a test asks for them.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) observed: Option<
        Vec<(
            netdb_replication::Request,
            netdb_core::clock::Dot,
            netdb_core::clock::Clock,
        )>,
    >,

    /// How long a request waits for replicas.
    pub(crate) timeout: Duration,
}

impl Primary {
    pub(crate) fn new(timeout: Duration, now_ms: u64) -> Self {
        Self {
            claims_seen: BTreeMap::new(),
            returned: ReturnedClaims::new(now_ms),
            #[cfg(any(test, feature = "testing"))]
            observed: None,
            timeout,
        }
    }
}

/// The tickets of this node whose pops are under way.
pub(crate) struct Tickets {
    pub(super) open: BTreeSet<u64>,
    pub(super) last: u64,
}

impl Tickets {
    /// `first` is random, so that no ticket of an earlier process is open.
    pub(crate) fn new(first: u64) -> Self {
        Self {
            open: BTreeSet::new(),
            last: first,
        }
    }
}
