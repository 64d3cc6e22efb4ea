//! A forwarded request, and this node's role for its partition.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Consistency, Group, PeerMessage, QUEUE_WAIT, Reply, ReplyTo, Request, RequestError, View,
    extra_time,
};

use super::wait::Lack;
use crate::shard::Shard;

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

    pub(super) fn needs_primary(self) -> bool {
        self != Self::Any
    }
}

/// A request that was forwarded to an owner.
pub(super) struct PendingForward {
    pub(super) client: ReplyTo,
    pub(super) partition: PartitionId,
    pub(super) request: Request,
    pub(super) role: Role,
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

impl PendingForward {
    /// The message that asks an owner, under this id.
    pub(super) fn message(&self, id: u64) -> PeerMessage {
        let (partition, consistency) = (self.partition, self.consistency);
        let request = match self.is_clearing {
            true => self.request.clearing(),
            false => self.request.clone(),
        };
        PeerMessage::Forward {
            partition,
            id,
            consistency,
            request,
        }
    }

    /// Whether its result depends on the writes that clients have seen.
    pub(super) fn depends_on_seen(&self) -> bool {
        !self.request.is_write() || removes(&self.request)
    }

    /// Extra time for a long request.
    pub(super) fn extra_time(&self) -> Duration {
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
pub(super) struct Route<'a> {
    pub(super) group: &'a Group,
    /// Whether this node serves client requests.
    pub(super) serves: bool,
    /// Whether this node may lack decisions that another primary made before or during its start.
    pub(super) is_behind: bool,
    /// Whether this copy lacks writes that clients have seen, if it serves and the request needs them.
    pub(super) lack: Lack,
    /// The owner that is to answer a read, because the copy here is torn.
    pub(super) untorn: Option<NodeId>,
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

    pub(super) fn is_caught_up(&self) -> bool {
        !self.is_behind && self.lack == Lack::Nothing
    }
}

/// Whether a request reads a key, so that it must see the writes that clients have seen.
pub(super) fn reads_key(request: &Request) -> bool {
    !request.is_write() && !request.needs_primary() && request.key().is_some()
}

/// Whether a plain write removes something of a key. It removes only what its owner has, so it must
/// see those writes too.
pub(super) fn removes(request: &Request) -> bool {
    request.is_write() && !request.adds() && !request.needs_primary() && request.key().is_some()
}

/// Whether only an owner with the writes that clients have seen may run a request. A removal waits
/// for them only while an owner is out of reach: it must not fail for writes that no owner has.
pub(super) fn needs_seen(request: &Request, group: &Group) -> bool {
    reads_key(request) || removes(request) && group.reachable_owners.len() < group.owners.len()
}

impl Shard {
    /// Whether a request for the primary can run like any other: this node is a group of one, and no
    /// script has the partition.
    pub(super) fn decides_alone(&self, view: &View, id: PartitionId, request: &Request) -> bool {
        view.is_alone()
            && !matches!(request, Request::Run { .. })
            && self.partition(id).is_some_and(|copy| !copy.has_draft())
    }

    /// This node's role for a request that `reads` or removes a key or not, and may come from a
    /// `peer`.
    pub(super) fn route<'a>(
        &mut self,
        now: Now,
        view: &'a View,
        id: PartitionId,
        is_behind: bool,
        (reads, peer): (bool, Option<NodeId>),
    ) -> Route<'a> {
        let serves = self.serves(view, id);
        let seen = self.forwards.seen_through(peer);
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
            untorn: None,
        }
    }
}
