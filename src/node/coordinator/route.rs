//! A forwarded request, and this node's role for its partition.

use std::time::Duration;

use super::seen::Lack;
use crate::clock::NodeId;
use crate::machine::{Instant, Now};
use crate::node::effect::ReplyTo;
use crate::node::shard::Shard;
use crate::node::view::{Group, View};
use crate::placement::PartitionId;
use crate::replication::{Consistency, Reply, Request, RequestError, extra_time};

/// A request that was forwarded to an owner.
pub(super) struct PendingForward<W> {
    pub(super) client: ReplyTo<W>,
    pub(super) partition: PartitionId,
    pub(super) request: Request,
    pub(super) consistency: Consistency,
    /// `None` while all owners that were asked lack writes which clients have seen.
    pub(super) to: Option<NodeId>,
    /// Owners that were asked already, `to` included.
    pub(super) tried: Vec<NodeId>,
    /// The request takes several steps: the key's elements are deleted first.
    pub(super) is_clearing: bool,
    /// Whether only this owner can answer.
    pub(super) is_personal: bool,
    pub(super) since: Instant,
}

impl<W> PendingForward<W> {
    /// Extra time for a long request.
    pub(super) fn extra_time(&self) -> Duration {
        extra_time(self.request.bytes())
    }
}

/// The reply of an owner, or its error if it did not run the request, as far as that is known.
pub(crate) type Answer = Result<Reply, Option<RequestError>>;

/// This node's role for the partition of a request.
#[derive(Clone, Copy)]
pub(super) struct Route<'a> {
    pub(super) group: &'a Group,
    /// Whether this node serves client requests.
    pub(super) serves: bool,
    /// Whether this node may lack decisions that another primary made before or during its start.
    pub(super) is_behind: bool,
    /// Whether this copy lacks writes that clients have seen, if it serves and the request reads.
    pub(super) lack: Lack,
}

impl Route<'_> {
    /// The owners to ask before this node may act as primary.
    pub(super) fn ahead(&self) -> &[NodeId] {
        self.group.ahead(self.serves && self.is_caught_up())
    }

    /// Whether this node is the primary now.
    pub(super) fn is_primary(&self) -> bool {
        self.ahead().is_empty() && self.is_caught_up()
    }

    /// The error when no owner can be asked.
    pub(super) fn no_owner(&self, partition: PartitionId) -> RequestError {
        match self.group.size() {
            0 => RequestError::NotJoined,
            _ if self.serves && self.is_behind => RequestError::Undecided(partition.0),
            _ if self.group.is_owner => RequestError::Rebuilding(partition.0),
            owners => RequestError::NoOwner {
                partition: partition.0,
                owners,
            },
        }
    }

    fn is_caught_up(&self) -> bool {
        !self.is_behind && self.lack == Lack::Nothing
    }
}

/// Whether a request reads a key, so that it must see the writes that clients have seen.
pub(super) fn reads_key(request: &Request) -> bool {
    !request.is_write() && request.key().is_some()
}

impl<W> Shard<W> {
    /// This node's role for a request that `reads` a key or not.
    pub(super) fn route<'a>(
        &mut self,
        now: Now,
        view: &'a View,
        id: PartitionId,
        is_behind: bool,
        reads: bool,
    ) -> Route<'a> {
        let serves = self.serves(view, id);
        let seen = &mut self.forwards.seen;
        let mut lack = Lack::Nothing;
        if reads
            && serves
            && seen.has(id)
            && let Some(here) = self.partitions.get(&id)
        {
            lack = seen.lack(now.mono, id, here.clock());
        }
        Route {
            group: view.group(id),
            serves,
            is_behind,
            lack,
        }
    }
}
