//! What a node knows as a primary. None of it is stored.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_store::Options;

use super::claims::SeenClaim;
use super::job::Job;
use super::returns::ReturnedClaims;
use crate::terms::state::Terms;

/// The state of all partitions.
pub(crate) struct Primary {
    pub(crate) terms: Terms,
    /// Requests that wait for a term or for a turn to end, oldest first.
    pub(super) queue: VecDeque<Job>,
    /// The turns that are running, with the time when they began, later by what they have earned.
    pub(super) turns: BTreeMap<u64, (Job, Instant)>,
    /// The partitions of these turns.
    pub(super) held: BTreeSet<PartitionId>,
    /// Partitions that are kept free for a request that has waited long.
    pub(super) reserved: BTreeSet<PartitionId>,
    /// For each node that takes items, the hashes of the clocks of which it was told.
    pub(crate) told: BTreeMap<NodeId, Vec<u64>>,
    pub(super) claims_seen: BTreeMap<Ticket, SeenClaim>,
    pub(crate) returned: ReturnedClaims,
    /// The decisions that wrote something, with the clocks after them, once a test asks for them.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) observed: Option<
        Vec<(
            crate::replication::Request,
            netdb_core::clock::Dot,
            netdb_core::clock::Clock,
        )>,
    >,
    /// When elections and waiting requests were last looked at.
    pub(super) checked: Instant,
    /// How long a request may wait in the queue.
    pub(crate) timeout: Duration,
    pub(super) options: Options,
    last_id: u64,
}

impl Primary {
    /// `first_id` is random, so that late messages for an earlier process match nothing.
    pub(crate) fn new(timeout: Duration, options: Options, first_id: u64, now_ms: u64) -> Self {
        Self {
            terms: Terms::new(options, first_id),
            queue: VecDeque::new(),
            turns: BTreeMap::new(),
            held: BTreeSet::new(),
            reserved: BTreeSet::new(),
            told: BTreeMap::new(),
            claims_seen: BTreeMap::new(),
            returned: ReturnedClaims::new(now_ms),
            #[cfg(any(test, feature = "testing"))]
            observed: None,
            checked: Instant::default(),
            timeout,
            options,
            last_id: first_id,
        }
    }

    /// A name for a turn.
    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id = self.last_id.wrapping_add(1);
        self.last_id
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
