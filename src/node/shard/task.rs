//! A client's request on its way through a node.

use std::sync::Arc;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Asker, Call, Consistency, ConsistencyLevel, Durability, FirstRun, ForwardId, QuorumGoal,
    ReplicaSet, Reply, ReplyTo, RequestError, View,
};

use super::pending_write::OwnRange;
use super::route::after_withdrawal;

/// The reply to a request; `None` if it comes later, as an effect for the client that waits.
pub(crate) type Outcome = Result<Option<Reply>, RequestError>;

/// A forwarded write that its asker has taken back from an owner.
pub(crate) struct WithdrawnWrite {
    /// Names the write in the reports of all its runs.
    pub(crate) forward: ForwardId,
    pub(crate) first_run: FirstRun,
}

impl WithdrawnWrite {
    pub(crate) fn of(forward: ForwardId, first_run: Option<FirstRun>) -> Option<Box<Self>> {
        first_run.map(|first_run| Box::new(Self { forward, first_run }))
    }
}

/// What every step of a client's request needs.
pub(crate) struct Task<'a> {
    pub(crate) call: Call<'a>,
    pub(crate) partition: PartitionId,
    pub(crate) consistency: Consistency,
    /// The node that has forwarded the request, if any.
    pub(crate) asker: Option<Asker>,
    /// When the request reached this node. It must see all writes that were acknowledged by then.
    pub(crate) arrived: Instant,
    pub(crate) view: &'a View,
    /// Whether the caller flushes before it acts on the effects, so that a commit may be staged.
    pub(crate) may_stage: bool,
    /// Whether this node is the referee, and the key has changes that its copy lacks.
    pub(crate) needs_verdict: bool,
    /// Whether the request writes the value again that it finds.
    pub(crate) is_rewrite: bool,
    /// Whether the request deletes its key, although its reply does not say so: by an expiry time that has
    /// passed, or without having found the key.
    pub(crate) is_deletion: bool,
    /// Whether the request deletes a stream whose rows a cut only hides.
    pub(crate) leaves_rows: bool,
    /// The range that the request has deleted, which leaves with its pushes.
    pub(crate) range: Option<Box<OwnRange>>,
    /// The copy's last dots above the gaps of its clock, which leave with the first push (R70).
    pub(crate) above_gaps: Option<Arc<DotSet>>,
    /// Whether other owners were asked in vain.
    pub(crate) was_forwarded: bool,
    /// Whether the request is part of a bundle of a client of this node. That client's earlier requests
    /// have run, so the request need not wait behind those that are held.
    pub(crate) may_overtake: bool,
    /// Set if the request is a write that a failed owner may have run.
    pub(crate) withdrawn: Option<Box<WithdrawnWrite>>,
    /// Gives the client, once, if the reply comes later. It is a `dyn` type because each closure
    /// type would compile the whole path of a request again.
    pub(crate) client: &'a mut dyn FnMut() -> Option<ReplyTo>,
}

impl<'a> Task<'a> {
    /// A request that arrives in this call, and whose commit is not staged.
    pub(crate) fn new(
        call: Call<'a>,
        partition: PartitionId,
        consistency: Consistency,
        view: &'a View,
        client: &'a mut dyn FnMut() -> Option<ReplyTo>,
    ) -> Self {
        Self {
            asker: None,
            arrived: call.now().mono,
            call,
            partition,
            consistency,
            view,
            may_stage: false,
            needs_verdict: false,
            is_rewrite: false,
            is_deletion: false,
            leaves_rows: false,
            range: None,
            above_gaps: None,
            was_forwarded: false,
            may_overtake: false,
            withdrawn: None,
            client,
        }
    }

    /// The node to which the client is connected.
    pub(crate) fn origin(&self) -> NodeId {
        self.asker.map_or(self.view.me, |asker| asker.node)
    }

    /// The replicas of its partition.
    pub(crate) fn group(&self) -> &'a ReplicaSet {
        self.view.group(self.partition)
    }

    /// What a write of this size waits for. If the disk `is_behind`, this node counts only after
    /// the next fsync, whatever the client asked for.
    pub(crate) fn needs(&self, bytes: usize, is_behind: bool) -> QuorumGoal {
        let level = self.consistency.write;
        let needed = self.group().needed_for_write(level);
        QuorumGoal {
            replicas: needed.owners,
            copies: needed.copies,
            strict: level == ConsistencyLevel::StrictQuorum,
            own: self.consistency.durability != Durability::Always && !is_behind,
            bytes,
        }
    }
}

/// The reply to give now, if any.
pub(crate) fn replied(outcome: Outcome) -> Option<Reply> {
    outcome.unwrap_or_else(|error| Some(Reply::Failed(error)))
}

/// Gives the client of a task the reply of an outcome, if that has one.
pub(crate) fn conclude(task: &mut Task<'_>, outcome: Outcome) {
    if let Some(mut reply) = replied(outcome) {
        if task.withdrawn.is_some() {
            reply = after_withdrawal(reply, task.call.now().mono.since(task.arrived));
        }
        task.call
            .extend((task.client)().map(|client| client.reply(reply)));
    }
}
