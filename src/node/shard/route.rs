//! A forwarded request, and this node's role for its partition.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Consistency, PeerMessage, QUEUE_WAIT, ReplicaSet, Reply, ReplyTo, Request, RequestError,
    extra_time,
};

use super::wanted::Lack;

/// Which owner runs a request, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Any owner.
    Any,
    /// The first owner that serves: for wait queues, and in the system partition, which has no group.
    Preferred,
    /// The primary of the group.
    Decision,
}

impl Role {
    /// The role of a new request. One that `wants_primary` could run on any owner.
    pub(crate) fn of(id: PartitionId, request: &Request, wants_primary: bool) -> Self {
        let has_group = id != SYSTEM && !matches!(request, Request::WaitQueue { .. });
        match (request.needs_primary(), has_group) {
            (needs, true) if needs || wants_primary => Self::Decision,
            (true, _) => Self::Preferred,
            (false, _) => Self::Any,
        }
    }

    pub(crate) fn needs_primary(self) -> bool {
        self != Self::Any
    }
}

/// A request that was forwarded to an owner.
pub(crate) struct PendingForward {
    pub(crate) client: ReplyTo,
    pub(crate) partition: PartitionId,
    pub(crate) request: Request,
    pub(crate) role: Role,
    pub(crate) consistency: Consistency,
    /// `None` while all owners that were asked lack writes which clients have seen.
    pub(crate) to: Option<NodeId>,
    /// Owners that were asked already, `to` included.
    pub(crate) tried: Vec<NodeId>,
    /// The request takes several steps: the key's elements are deleted first.
    pub(crate) is_clearing: bool,
    /// Whether only this owner can answer.
    pub(crate) is_personal: bool,
    pub(crate) arrived: Instant,
    pub(crate) since: Instant,
}

impl PendingForward {
    /// The message that asks an owner, under this id.
    pub(crate) fn message(&self, id: u64) -> PeerMessage {
        let (partition, consistency) = (self.partition, self.consistency);
        let request = if self.is_clearing {
            self.request.clearing()
        } else {
            self.request.clone()
        };
        PeerMessage::Forward {
            partition,
            id,
            consistency,
            request,
        }
    }

    /// Whether its result depends on the writes that clients have seen.
    pub(crate) fn depends_on_seen(&self) -> bool {
        !self.request.is_write() || removes(&self.request)
    }

    /// Extra time for a long request.
    pub(crate) fn extra_time(&self) -> Duration {
        match &self.request {
            Request::WaitQueue { .. } => QUEUE_WAIT,
            _ => extra_time(self.request.bytes()),
        }
    }
}

/// The reply of an owner, or its error if it did not run the request, as far as that is known.
pub(crate) type Answer = Result<Reply, Option<RequestError>>;

/// This node's role for the partition of a request.
#[derive(Clone, Copy)]
pub(crate) struct Route<'a> {
    pub(crate) group: &'a ReplicaSet,
    /// Whether this node serves client requests.
    pub(crate) serves: bool,
    /// Whether this node may lack decisions that another primary made before or during its start.
    pub(crate) is_behind: bool,
    /// Whether this copy lacks writes that clients have seen, if it serves and the request needs them.
    pub(crate) lack: Lack,
    /// The owner that is to answer a read, because the copy here is torn.
    pub(crate) untorn: Option<NodeId>,
}

impl Route<'_> {
    /// The owners to ask before this node may act as primary.
    pub(crate) fn ahead(&self) -> &[NodeId] {
        self.group.ahead(self.serves && self.is_caught_up())
    }

    /// Whether this node is the primary now.
    pub(crate) fn is_primary(&self) -> bool {
        self.ahead().is_empty() && self.is_caught_up()
    }

    /// The error when no owner can be asked.
    pub(crate) fn no_owner(&self, partition: PartitionId) -> RequestError {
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

    pub(crate) fn is_caught_up(&self) -> bool {
        !self.is_behind && self.lack == Lack::Nothing
    }
}

/// Whether a request reads a key, so that it must see the writes that clients have seen.
pub(crate) fn reads_key(request: &Request) -> bool {
    !request.is_write() && !request.needs_primary() && request.key().is_some()
}

/// Whether a plain write removes something of a key. It removes only what its owner has, so it must
/// see those writes too.
pub(crate) fn removes(request: &Request) -> bool {
    request.is_write() && !request.adds() && !request.needs_primary() && request.key().is_some()
}

/// Whether only an owner with the writes that clients have seen may run a request. A removal waits
/// for them only while an owner is out of reach: it must not fail for writes that no owner has.
pub(crate) fn needs_seen(request: &Request, group: &ReplicaSet) -> bool {
    reads_key(request) || removes(request) && group.reachable_owners.len() < group.owners.len()
}
