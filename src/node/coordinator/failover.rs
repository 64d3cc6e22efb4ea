//! Forwarded requests whose owner has failed (PROTOCOL R58).

use std::collections::BTreeSet;

use netdb_core::clock::{Dot, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, ConsistencyLevel, FirstRun, ForwardId, Ordered, PeerMessage, Reply, ReplyTo, Request,
    View,
};
use netdb_store::InjectedFault;

use super::Coordinator;
use super::leasing::Fate;
use crate::leases::Leases;
use crate::shard::Shard;
use crate::shard::forward::Forwards;
use crate::shard::held::HeldRequest;
use crate::shard::reports::ReportedRun;
use crate::shard::task::Task;

impl Coordinator {
    /// An owner has run the forwarded write of an `asker`, which may be this node. The report is `from` that
    /// owner, or from another owner that has got the write. Each owner keeps it, in case it gets the write next.
    pub(crate) fn note_report(
        &self,
        call: &Call<'_>,
        from: NodeId,
        asker: NodeId,
        forward: ForwardId,
        reply: Box<Reply>,
    ) {
        let Some(mut shard) = self.copies.known(forward.partition).map(Ordered::lock) else {
            return;
        };
        let view = self.copies.current_view();
        if asker == view.me {
            shard.forwards.note_ran(from, forward, Reply::clone(&reply));
        }
        if asker != view.me || view.group(forward.partition).is_owner {
            (shard.quorums.reports()).add(call.now().mono, from, asker, forward, reply);
        }
    }

    /// An asker has withdrawn a write. Tells that asker that the write has run, if this node has the report.
    pub(crate) fn note_withdrawal(&self, call: &mut Call<'_>, asker: NodeId, forward: ForwardId) {
        let (view, leases) = (self.copies.view(), self.copies.leases());
        let Some(shard) = self.copies.known(forward.partition) else {
            return;
        };
        // The write may come here next, and must not wait for the failed owner a second time.
        for owner in &view.group(forward.partition).near().owners {
            if leases.is_to_blame(call.now().mono, *owner) {
                leases.suspect_if_silent(call, *owner);
            }
        }
        let mut shard = shard.lock();
        if !self.copies.breaks(InjectedFault::ReviewWithdrawnRuns) {
            (shard.quorums.reports()).note_withdrawal(call.now().mono, asker, forward);
        }
        let shard = &mut *shard;
        let copy = shard.partitions.get(&forward.partition).map(Box::as_ref);
        if let Some(run) = shard.quorums.reports().find(asker, forward, copy) {
            call.send(asker, PeerMessage::Ran(forward, run.reply.clone().into()));
        }
    }

    /// Withdraws the requests of owners that are silent, that hear no majority (R84), or whose stream may
    /// have lost a request (R68). Other owners get those requests.
    pub(super) fn fail_over(&self, call: &mut Call<'_>, view: &View) {
        let (now, leases, shards) = (call.now().mono, self.copies.leases(), self.copies.shards());
        let mut late = BTreeSet::new();
        for shard in shards {
            late.append(&mut shard.lock().forwards.late_owners(now, view));
        }
        late.retain(|(owner, is_given_up)| leases.has_failed(call, *owner) || *is_given_up);
        for owner in BTreeSet::from_iter(late.into_iter().map(|(owner, _)| owner)) {
            let epoch = leases.withdraw(owner);
            for shard in shards {
                shard.lock().forwards.withdraw(call, view, owner, epoch);
            }
        }
        for shard in shards {
            let may_begin_writes = |owner| leases.may_begin_withdrawn(now, owner);
            (shard.lock().forwards).fail_over(call.now(), view, may_begin_writes);
        }
    }

    /// Whether an owner is not to be asked for a partition, because that owner hears no majority.
    pub fn avoids(&self, id: PartitionId, owner: NodeId) -> bool {
        self.copies.leases().avoids(id, owner)
    }

    /// Makes sure that a member which is about to be served can [avoid](Self::avoids) this node.
    pub fn warn_if_isolated(&self, call: &mut Call<'_>, member: NodeId) {
        self.copies.leases().warn(call, member);
    }

    /// Whether an [unrepeatable](Request::is_unrepeatable) request is a decision on this node, which has no
    /// copy (R62). The log of decisions runs each request once.
    pub fn decides_unrepeatable(
        &self,
        view: &View,
        id: PartitionId,
        level: ConsistencyLevel,
    ) -> bool {
        !view.group(id).is_owner
            && self.can_decide(view, id, level)
            && !self.copies.breaks(InjectedFault::RepeatPushes)
    }

    /// Whether the other owners can decide a write without this node, which stores no entry of the log
    /// before it has caught up.
    pub fn can_decide_elsewhere(
        &self,
        view: &View,
        id: PartitionId,
        level: ConsistencyLevel,
    ) -> bool {
        let (owners, leases) = (view.group(id).near(), self.copies.leases());
        let timely = (owners.reachable_owners.iter()).filter(|id| leases.is_timely(**id));
        self.can_decide(view, id, level)
            && (timely.count() > owners.size() / 2 || leases.is_waking())
            && !leases.breaks(InjectedFault::ForwardWritesOfOwners)
    }

    /// Whether another owner has had writes of a partition for so long that requests do not wait for them.
    pub fn is_far_behind(&self, id: PartitionId) -> bool {
        self.copies.leases().source(id).is_some()
    }

    /// How a held request leaves this node. A client's write becomes a decision if it can, because a
    /// decision runs once even if a stream or an owner fails (R80).
    pub(super) fn fate_elsewhere(
        &self,
        view: &View,
        forwards: &mut Forwards,
        id: PartitionId,
        held: &HeldRequest,
    ) -> Fate {
        use Request::{Alter, Delete, Put, Update};
        // Only a plain write can delete a range, add to a local counter, or leave siblings for a client.
        let can_be_decided = match &held.request {
            Put { context, .. } | Delete { context, .. } => context.is_none(),
            Update { .. } | Alter { .. } => !held.request.counts(),
            _ => false,
        };
        // A proposal names no required writes and no first run.
        let has_requirement = !held.required.lacking().is_empty()
            && (forwards.required())
                .of(id, &held.request, self.inbox.primary_of(id))
                .is_some();
        if can_be_decided
            && !has_requirement
            && held.withdrawn.is_none()
            && !matches!(held.client, ReplyTo::Peer(_))
            && self.can_decide_elsewhere(view, id, held.consistency.write)
        {
            Fate::GoesToPrimary
        } else {
            Fate::PassesOn
        }
    }

    /// The fate of a held request whose copy is far behind; none if the copy is not, or if the request
    /// cannot leave yet.
    pub(super) fn fate_if_far_behind(
        &self,
        now: Instant,
        view: &View,
        forwards: &mut Forwards,
        id: PartitionId,
        held: &HeldRequest,
    ) -> Option<Fate> {
        let leases = self.copies.leases();
        let source = leases.source_for(now, id, &held.request)?;
        let fate = self.fate_elsewhere(view, forwards, id, held);
        let mut others = forwards.waiting_of(id);
        let can_leave = if fate == Fate::GoesToPrimary {
            let is_late = |primary| primary != view.me && !leases.is_timely(primary);
            // A decision must not overtake an earlier read of its pipeline.
            !self.inbox.primary_of(id).is_some_and(is_late)
                && others.all(|of| of.arrived > held.arrived)
        } else {
            // A write goes to the owner that has the earlier requests. If that owner is not the source, it may
            // have failed, and a push to a list could not be withdrawn from it.
            !held.request.is_write()
                || matches!(held.client, ReplyTo::Peer(_))
                || others.all(|of| of.to == Some(source))
        };
        can_leave.then_some(fate)
    }
}

/// The writes that a withdrawn request requires here: its first run, if that was reported and its owner
/// answers in time. A second run would undo the writes that have followed the first one.
pub(super) fn first_run_to_await(
    leases: &Leases,
    view: &View,
    first_run: Option<&FirstRun>,
) -> DotSet {
    let is_available = |dot: &Dot| {
        let owner = dot.actor.node;
        view.reachable.contains(&owner) && leases.is_timely(owner)
    };
    let last = first_run.and_then(|run| run.reply.as_ref()?.dot());
    (last.filter(is_available).map(DotSet::up_to)).unwrap_or_default()
}

/// The dot and the reply of a run of a withdrawn write that the copy has. The asker may have sent the
/// write again before any report reached it, so the reports here count too.
pub(super) fn run_in_copy(
    shard: &mut Shard,
    asker: NodeId,
    forward: ForwardId,
    first_run: &FirstRun,
) -> Option<(Dot, Reply)> {
    let copy = shard.partitions.get(&forward.partition).map(Box::as_ref);
    let kept = shard.quorums.reports().find(asker, forward, copy);
    let of_asker = first_run.reply.as_ref().map(ReportedRun::of);
    let run = (kept.into_iter().chain(of_asker)).find(|run| run.is_in(copy))?;
    Some((run.dot?, run.reply.clone()))
}

/// Gives a withdrawn write the reply of its first run, and returns true, if the copy has that run.
pub(super) fn answer_from_first_run(shard: &mut Shard, task: &mut Task<'_>) -> bool {
    let run = (task.withdrawn.as_ref())
        .and_then(|of| run_in_copy(shard, task.origin(), of.forward, &of.first_run));
    let Some((copy, (dot, reply))) = shard.partitions.get(&task.partition).zip(run) else {
        return false;
    };
    (shard.quorums).await_replicas(task, copy, DotSet::from_iter([dot]), reply);
    true
}
