//! A request that waits for the primary, or that it runs.

use std::collections::BTreeSet;

use netdb_core::machine::Instant;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_store::Authorship;

use crate::effect::ReplyTo;
use crate::replication::{Consistency, Request};

/// A request for the primary.
pub(crate) struct Job {
    pub(crate) request: Request,
    pub(crate) consistency: Consistency,
    /// None if the node asks by itself.
    pub(crate) client: Option<ReplyTo>,
    pub(crate) home: PartitionId,
    /// All partitions that it is known to use.
    pub(crate) partitions: BTreeSet<PartitionId>,
    /// Its id, if it was forwarded, now or to an earlier primary.
    pub(crate) ticket: Option<Ticket>,
    pub(crate) is_retry: bool,
    pub(crate) since: Instant,
    /// How many of its turns were in vain.
    pub(crate) attempts: u32,
}

impl Job {
    /// Marks the changes of this thread as those of the job's client.
    pub(super) fn authorship(&self) -> Authorship {
        Authorship::of(self.client.as_ref().and_then(ReplyTo::author))
    }
}

/// What keeps a request from a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// This node has no term, or too few owners have granted it.
    NoTerm,
    /// This node's copy is incomplete, or it is no owner.
    NotServed,
    /// A large copy is being merged or a range removed, so there can be no draft.
    Arriving,
}
