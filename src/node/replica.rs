//! The node's data as its decisions see it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_decisions::{DraftRun, Proposal, Replica};
use netdb_replication::{
    Call, Confirmed, Consistency, ConsistencyLevel, EarlyRows, Gate, NodeStorage, Overlap,
    PeerMessage, Referee, Reply, Request, RequestError, View, WaitingWriter, WritePolicy,
};
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};

use crate::announcer::Announcer;
use crate::anti_entropy::AntiEntropy;
use crate::collections::read::fingerprint;
use crate::coordinator::Coordinator;
use crate::copies::Copies;
use crate::eviction::Eviction;
use crate::execution::Executor;
use crate::execution::joined::{JOINED_MAX, joins};
use crate::incoming::IncomingRows;
use crate::shard::refereed;
use crate::shard::task::{Task, replied};
use crate::shard::verdicts::Verdict;

/// Serves [`Decisions`](netdb_decisions::Decisions) from the parts of a node.
pub(crate) struct LocalReplica {
    pub(crate) copies: Arc<Copies>,
    pub(crate) eviction: Arc<Eviction>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    pub(crate) announcer: Arc<Announcer>,
    pub(crate) incoming: Arc<IncomingRows>,
    pub(crate) coordinator: Arc<Coordinator>,
}

impl Replica for LocalReplica {
    fn view(&self) -> Arc<View> {
        self.copies.view()
    }

    fn storage(&self) -> &NodeStorage {
        self.copies.storage()
    }

    fn gate(&self) -> &Gate {
        self.copies.gate()
    }

    fn timeout(&self) -> Duration {
        self.copies.timeout() + self.copies.time_for_fsync()
    }

    fn lock_copy(
        &self,
        id: PartitionId,
        work: &mut dyn FnMut(&mut Partition, &mut Referee, WritePolicy),
    ) {
        let shard = &mut *self.copies.shard_of(id).lock();
        let policy = shard.policy;
        if let Some((copy, referee)) = refereed(shard, id) {
            work(copy, referee, policy);
        }
    }

    fn lock_copies(
        &self,
        ids: &BTreeSet<PartitionId>,
        work: &mut dyn FnMut(&mut [&mut Partition]),
    ) {
        self.copies.with_partitions(ids, work);
    }

    fn any_copy(&self, holds: fn(&Partition) -> bool) -> bool {
        self.copies.any(holds)
    }

    fn execute(&self, run: DraftRun<'_>, request: Request) -> Reply {
        let now = time_for(&run, &request);
        let outcome = on_draft(run, now, |executor, task| executor.submit(task, request));
        replied(outcome).unwrap_or(Reply::Failed(RequestError::Interrupted))
    }

    fn execute_joined<'r>(
        &self,
        run: DraftRun<'_>,
        first: &'r Request,
        later: &mut dyn Iterator<Item = &'r Request>,
    ) -> Vec<Reply> {
        let mut joining = later.take_while(|next| joins(first, next)).peekable();
        if joining.peek().is_none() {
            return Vec::new();
        }
        let requests = Vec::from_iter([first].into_iter().chain(joining).take(JOINED_MAX));
        let now = time_for(&run, first);
        // An error is dropped here: each request meets it again when it runs by itself.
        on_draft(run, now, |executor, task| {
            executor.run_joined(task, &requests)
        })
        .unwrap_or_default()
    }

    fn fingerprint(&self, copy: &Partition, now: Now, key: &Bytes) -> Reply {
        fingerprint(copy.keys(), now, key).unwrap_or_else(Reply::Failed)
    }

    fn merge(&self, call: &mut Call<'_>, pushes: Vec<&Push>) -> Result<(), StoreError> {
        self.copies.merge_decided(call, pushes)
    }

    fn fetch(&self, call: &mut Call<'_>, from: NodeId, partitions: Vec<PartitionId>) {
        self.anti_entropy.differ(call, from, partitions, false);
    }

    fn pause_fetches(&self, until: Instant) {
        self.anti_entropy.pause(until);
    }

    fn run_alone(&self, call: &mut Call<'_>, proposal: Proposal) {
        self.coordinator
            .serve_alone(call, proposal, |shard, task, request| {
                replied(self.coordinator.run(shard, task, request))
            });
    }

    fn reply_alone(&self, call: &mut Call<'_>, proposal: Proposal, bytes: usize, reply: Reply) {
        let written = match &reply {
            Reply::Ran { dots, .. } => dots.as_slice(),
            _ => &[],
        };
        if written.is_empty() {
            return call.extend(proposal.client.map(|client| client.reply(reply)));
        }
        for (id, _) in written {
            self.copies
                .note_arrived(call, &mut self.copies.shard_of(*id).lock(), *id);
        }
        self.storage()
            .note_commit_at(proposal.consistency.durability);
        self.coordinator
            .serve_alone(call, proposal, |shard, task, _| {
                let needs = task.needs(
                    bytes,
                    shard
                        .partition(task.partition)
                        .is_some_and(|copy| copy.rows().is_behind()),
                );
                shard.quorums.await_disk(task, needs, reply)
            });
    }

    fn pass_reply_on(
        &self,
        call: &mut Call<'_>,
        primary: Option<NodeId>,
        proposal: Proposal,
        reply: Reply,
    ) {
        let (partition, level) = (
            proposal.request.partition(&self.copies.keyspace()),
            proposal.consistency.write,
        );
        let Some(client) = proposal.client else {
            return;
        };
        // A primary waits only for its own region, and for nobody at `write=one` or while it is isolated.
        let has_waited = |id: &NodeId| {
            level != ConsistencyLevel::One
                && !self.copies.current_view().is_far(*id)
                && !self.copies.leases().avoids(partition, *id)
        };
        let near = primary.filter(has_waited);
        (self.coordinator).note_own_writes(primary, near.is_some(), reply.dots(partition));
        if near.is_none() {
            return (self.coordinator).reply_when_visible(call, client, partition, level, reply);
        }
        call.push(client.remote_reply(reply));
    }

    fn admit(&self, request: &Request) -> Result<(), RequestError> {
        self.eviction.admit(request)
    }

    fn note_use(&self, request: &Request) {
        self.copies.note_use(request);
    }

    fn shows_deleted(&self, view: &View, id: PartitionId, request: &Request) -> bool {
        let shard = self.copies.shard_of(id).lock();
        shard
            .partition(id)
            .is_some_and(|copy| shard.removals.shows_deleted(view, copy, request))
    }

    fn has_received(&self, id: PartitionId, dots: &DotSet) -> bool {
        let shard = self.copies.shard_of(id).lock();
        (shard.partition(id)).is_some_and(|copy| shard.removals.received(copy).covers(dots))
    }

    fn take_written(&self) -> Vec<PartitionId> {
        self.copies
            .changes()
            .take_written(self.copies.keyspace().partitions)
    }

    fn take_forwarded(&self, id: PartitionId) -> Option<DotSet> {
        self.coordinator.take_region_writes(id)
    }

    fn has_pending_writes(&self) -> bool {
        self.copies
            .each_shard()
            .any(|shard| shard.quorums.has_writes())
    }

    fn announce_writes(&self) {
        self.announcer.announce_all_writes();
    }

    fn is_current(
        &self,
        call: &mut Call<'_>,
        id: Option<PartitionId>,
        origin: NodeId,
        arrived: Instant,
    ) -> bool {
        self.coordinator.may_decide(call, id, origin, arrived)
    }

    fn is_far_behind(&self, id: PartitionId) -> bool {
        self.coordinator.is_far_behind(id)
    }

    fn is_suspected(&self, now: Instant) -> bool {
        self.copies.leases().is_suspected(now)
    }

    fn recent_delay(&self, now: Instant) -> Duration {
        self.copies.leases().recent_delay(now)
    }

    fn congestion(&self) -> Duration {
        self.copies.leases().congestion()
    }

    fn is_isolated(&self, id: Option<PartitionId>) -> bool {
        self.copies.leases().is_isolated(id)
    }

    fn has_warnings(&self) -> bool {
        self.copies.leases().has_warnings()
    }

    fn has_failed(&self, call: &mut Call<'_>, id: NodeId) -> bool {
        self.copies.leases().suspect_if_silent(call, id)
    }

    fn is_visible(&self, call: &mut Call<'_>, id: PartitionId, decision: &Confirmed<'_>) -> bool {
        let (view, leases) = (self.view(), self.copies.leases());
        let mut is_visible = |id| leases.is_visible(call, &view, id, decision);
        // Until the group of a newly sharded cluster has divided, its decisions may be of any partition.
        if id == SYSTEM {
            self.copies.keyspace().all().all(is_visible)
        } else {
            is_visible(id)
        }
    }

    fn confirm_overlaps(&self, call: &mut Call<'_>, overlaps: Vec<Overlap>) {
        // The writes may only be staged, by a thread that has not flushed them yet.
        if overlaps.is_empty() || !self.copies.flush() {
            return;
        }
        let is_behind = self.storage().engine().is_behind();
        for overlap in overlaps {
            let mut shard = self.copies.shard_of(overlap.push().partition).lock();
            let (dot, correction) = (overlap.push().dot, overlap.correction());
            (shard.verdicts).add(call.now().mono, dot, Verdict::Confirmed(correction));
            (shard.quorums).confirm_push(call, overlap.writer(), correction, is_behind);
        }
    }

    fn prolong_write(&self, call: &mut Call<'_>, writer: WaitingWriter) {
        if writer.node == self.copies.me() {
            self.copies.prolong_write(call, writer.question);
        } else {
            call.send(writer.node, PeerMessage::Settling(writer.question));
        }
    }

    fn is_ahead_of_log(&self, rows: &EarlyRows) -> bool {
        self.incoming.is_ahead_of_log(rows)
    }

    fn merge_rows(&self, call: &mut Call<'_>, from: NodeId, rows: EarlyRows, may_tear: bool) {
        if may_tear {
            self.incoming.take_rows(call, from, rows);
        } else {
            self.incoming.merge_rows(call, from, rows);
        }
    }
}

/// The time at which a request finds its key in a draft.
fn time_for(run: &DraftRun<'_>, request: &Request) -> Now {
    let wall_ms = request.key().map_or(run.now.wall_ms, |key| {
        run.draft.time_for(key, run.now.wall_ms)
    });
    Now { wall_ms, ..run.now }
}

/// Runs `work` on a draft, where nothing is sent and no client waits.
fn on_draft<T>(
    run: DraftRun<'_>,
    now: Now,
    work: impl FnOnce(&mut Executor<'_>, &mut Task<'_>) -> T,
) -> T {
    let (effects, client) = (&mut Vec::new(), &mut || None);
    let call = Call::new(now, effects);
    let task = &mut Task::new(
        call,
        run.draft.copy().id(),
        Consistency::default(),
        run.view,
        client,
    );
    work(&mut Executor::of_draft(run.draft, run.policy), task)
}
