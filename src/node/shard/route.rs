//! A forwarded request, and this node's role for its partition.

use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Call, CollectionRead, Consistency, ConsistencyLevel, Effect, FirstRun, ForwardId,
    ForwardedRequest, PeerMessage, QUEUE_WAIT, ReplicaSet, Reply, ReplyTo, Request, RequestError,
    View, extra_time,
};

use super::Shard;
use crate::leases::Leases;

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
    /// `None` while the request waits to be sent again.
    pub(crate) to: Option<NodeId>,
    /// Owners that were asked already, `to` included.
    pub(crate) tried: Vec<NodeId>,
    /// The request takes several steps: the key's elements are deleted first.
    pub(crate) is_clearing: bool,
    /// Whether only the owner `to` can answer, so that no other is tried.
    pub(crate) is_personal: bool,
    /// [`Route::stays_near`] at the time when this node passed the request on.
    pub(crate) stays_near: bool,
    pub(crate) arrived: Instant,
    pub(crate) since: Instant,
    /// The required writes that the request names.
    pub(crate) after: DotSet,
    /// Whether an owner has lacked the writes in `after`, and is fetching them now.
    pub(crate) is_lacked: bool,
    /// Whether the required writes were given up, because no owner has found them in time.
    pub(crate) has_searched_in_vain: bool,
    /// The epoch in which a write was sent to `to`, if the write can be withdrawn.
    pub(crate) epoch: Option<u64>,
    /// Whether `to` has failed, and must not run the request from now on.
    pub(crate) is_withdrawn: bool,
    /// Whether a stream to or from `to` was replaced after the request had been sent.
    pub(crate) may_be_lost: bool,
    /// The reply to a write that `to` has run, and that is not visible yet.
    pub(crate) ran: Option<Reply>,
    /// Another owner that has got the write from `to`.
    pub(crate) holder: Option<NodeId>,
    /// Set if the request is a write that was withdrawn from an earlier owner.
    pub(crate) first_run: Option<FirstRun>,
}

impl PendingForward {
    /// Names the last attempt of the request with this id.
    pub(crate) fn attempt(&self, id: u64) -> ForwardId {
        ForwardId {
            partition: self.partition,
            id,
            epoch: self.epoch,
        }
    }

    /// Sends the request to the owner `to`, under this id.
    ///
    /// An owner waits for the first run that a request reports. If no owner has found that run in time, the
    /// report therefore travels in a message of its own, which the owner uses only if the run has arrived.
    pub(crate) fn send(&self, call: &mut Call<'_>, me: NodeId, to: NodeId, id: u64) {
        let mut first_run = self.first_run.clone();
        let is_given_up = |reply: &mut Reply| {
            self.has_searched_in_vain && reply.dot().map(|dot| dot.actor.node) != Some(to)
        };
        if let Some(reply) = (first_run.as_mut()).and_then(|run| run.reply.take_if(is_given_up)) {
            // Without an epoch, the report stays distinct from that of a later run.
            let earlier = ForwardId {
                epoch: None,
                ..self.attempt(id)
            };
            call.send(to, PeerMessage::RanFor(me, earlier, reply.into()));
        }
        let request = if self.is_clearing {
            self.request.clearing()
        } else {
            self.request.clone()
        };
        let forwarded = ForwardedRequest {
            id: self.attempt(id),
            after: self.after.clone(),
            consistency: self.consistency,
            request,
            first_run,
        };
        call.send(to, PeerMessage::Forward(Box::new(forwarded)));
    }

    /// Whether any owner may run the request.
    pub(crate) fn is_for_any_owner(&self) -> bool {
        self.role == Role::Any && !self.is_personal
    }

    /// Whether leases tell if the asked owner fails, so that no timeout has to. A withdrawn request
    /// counts if another owner will get it, and so does one that waits to be sent again.
    pub(crate) fn is_watched(&self, view: &View) -> bool {
        self.is_for_any_owner()
            && (!self.is_withdrawn || self.can_be_sent_again())
            && self.to.is_none_or(|to| !view.is_far(to))
            && view.group(self.partition).near().within_reach() > 1
    }

    /// Whether another owner can get the request if `to` does not answer.
    pub(crate) fn can_be_sent_again(&self) -> bool {
        self.epoch.is_some() || self.is_for_any_owner() && !self.request.is_write()
    }

    /// Whether another owner is to get the request, because `to` hears no majority.
    pub(crate) fn must_leave_owner(&self, leases: &Leases) -> bool {
        self.to.is_some_and(|to| leases.avoids(self.partition, to)) && self.can_be_sent_again()
    }

    /// Whether the request is a write that this node can withdraw from its owner. That takes a lease of
    /// the owner, so it holds only within a region. A write may run twice that way, so additions and
    /// pushes are never withdrawn.
    pub(crate) fn can_be_withdrawn(&self, view: &View, repeats_pushes: bool) -> bool {
        self.request.is_write()
            && !self.request.counts()
            && (!self.request.pushes() || repeats_pushes)
            && self.is_for_any_owner()
            && self.consistency.write != ConsistencyLevel::One
            && self.to.is_some_and(|to| !view.is_far(to))
    }

    /// Gives the client its reply.
    pub(crate) fn reply(self, now: Instant, reply: Reply) -> Effect {
        self.client.remote_reply(match self.first_run {
            Some(_) => after_withdrawal(reply, now.since(self.arrived)),
            None => reply,
        })
    }

    /// Extra time for a long request.
    pub(crate) fn extra_time(&self) -> Duration {
        match &self.request {
            Request::WaitQueue { .. } => QUEUE_WAIT,
            _ => extra_time(self.request.bytes()),
        }
    }
}

/// The reply to a write that may have run on the owner from which it was withdrawn. The refusal of a later
/// attempt must not tell the client that nothing was changed.
pub(crate) fn after_withdrawal(reply: Reply, waited: Duration) -> Reply {
    use RequestError::{InSteps, Unconfirmed, WrongType};
    match reply {
        Reply::Failed(InSteps(_) | Unconfirmed { .. } | WrongType) => reply,
        Reply::Failed(error) if !error.is_about_length() => {
            Reply::Failed(RequestError::OwnerSilent { waited })
        }
        reply => reply,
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
    /// Whether the copy here may lack writes that the request needs, so that other owners come first.
    pub(crate) is_behind: bool,
    /// The owner that is to answer a read, because the copy here is torn.
    pub(crate) untorn: Option<NodeId>,
    /// The owner that is to get the request first, even if it has failed lately.
    pub(crate) better: Option<NodeId>,
    /// Whether only owners in this region may get the request, because the copy here is not current (R101).
    pub(crate) stays_near: bool,
}

impl Route<'_> {
    /// The owners to ask before this node may run the request itself.
    pub(crate) fn ahead(&self) -> &[NodeId] {
        self.group.ahead(self.serves && !self.is_behind)
    }

    /// Whether this node comes first among the reachable owners, and its copy is not behind.
    pub(crate) fn is_primary(&self) -> bool {
        self.ahead().is_empty() && !self.is_behind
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
}

/// Whether a request reads a key, on any owner.
pub(crate) fn reads_key(request: &Request) -> bool {
    !request.is_write() && !request.needs_primary() && request.key().is_some()
}

/// Whether a read hands entries of a stream to a reader that follows the stream.
pub(crate) fn delivers(request: &Request) -> bool {
    matches!(
        request,
        Request::Ask {
            ask: CollectionRead::StreamDelivery(_),
            ..
        }
    )
}

/// Whether a plain write removes something of a key.
pub(crate) fn removes(request: &Request) -> bool {
    request.is_plain_write() && !request.adds() && request.key().is_some()
}

/// The required writes that the copy of a partition lacks for a request.
pub(crate) fn lacked<'a>(
    shard: &'a mut Shard,
    id: PartitionId,
    request: &Request,
) -> Option<&'a DotSet> {
    (shard.forwards.required()).lacked_by(shard.partitions.get(&id)?, request)
}
