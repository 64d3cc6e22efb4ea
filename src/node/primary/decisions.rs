//! A decision: one commit on the primary, and one on each replica.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_store::exchange::Push;
use netdb_store::{Partition, StoreError};

use super::job::Job;
use super::state::Primary;
use crate::Data;
use crate::coordinator::dispatch::replied;
use crate::coordinator::submit::Task;
use crate::effect::Call;
use crate::lock_order::Ordered;
use crate::replication::{PrimaryMessage, Reply, RequestError};
use crate::shard::WriteMode;
use crate::shards::Shards;

impl Data {
    /// Runs a request on one key.
    pub(super) fn run_decision(&self, call: &mut Call<'_>, primary: &mut Primary, job: Job) {
        let view = self.view();
        self.shards.tell_preceding(call, primary, &job);
        let task = &mut Task {
            call: call.again(),
            partition: job.home,
            consistency: job.consistency,
            view: &view,
            client: &mut || None,
        };
        let mut shard = self.shards.of(job.home).lock();
        shard.mode = WriteMode::Collect(Vec::new());
        let authorship = job.authorship();
        let reply = replied(self.run(&mut shard, task, job.request.clone()));
        drop(authorship);
        let pushes = match std::mem::take(&mut shard.mode) {
            WriteMode::Collect(pushes) => pushes,
            WriteMode::Push | WriteMode::Draft => Vec::new(),
        };
        #[cfg(any(test, feature = "testing"))]
        primary.observe(&job.request, pushes.last().zip(shard.partition(job.home)));
        drop(shard);
        let reply = reply.unwrap_or(Reply::Failed(RequestError::Interrupted));
        self.announce(call, primary, job, pushes, reply);
    }

    /// Sends the committed writes of a request to the replicas, and replies when enough have them.
    pub(crate) fn announce(
        &self,
        call: &mut Call<'_>,
        primary: &mut Primary,
        mut job: Job,
        pushes: Vec<Push>,
        reply: Reply,
    ) {
        let (view, mut shard) = (self.view(), self.shards.of(job.home).lock());
        let actor = shard.partition(job.home).map(Partition::actor);
        let is_awaited = !pushes.is_empty() || primary.terms.must_confirm(&reply);
        let Some(actor) = actor.filter(|_| is_awaited) else {
            return call.extend(job.client.map(|client| client.reply(reply)));
        };
        self.storage.note_commit_at(job.consistency.durability);
        let id = shard.writes.next_id();
        let (bytes, unconfirmed) =
            (primary.terms).spread(call, &view, &job, (id, actor), (pushes, &reply));
        if !view.is_unsharded {
            self.barrier.announce_writes_of(&self.shards, job.home);
        }
        let task = &mut Task {
            call: call.again(),
            partition: job.home,
            consistency: job.consistency,
            view: &view,
            client: &mut || job.client.take(),
        };
        shard.await_decision(task, (id, bytes), reply, unconfirmed);
    }

    /// Merges the writes of decisions into the copies, in one commit. Returns whether none was refused.
    pub(crate) fn merge_decided<'a>(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        all: impl Iterator<Item = &'a Push>,
    ) -> Result<bool, StoreError> {
        let mut pushes = Vec::from_iter(all);
        pushes.sort_by_key(|push| push.partition);
        let of_each = pushes.chunk_by(|one, next| one.partition == next.partition);
        let of_each = BTreeMap::from_iter(of_each.map(|own| (own[0].partition, own)));
        let ids = BTreeSet::from_iter(of_each.keys().copied());
        let stored = self.shards.with_partitions(&ids, |copies| {
            let own = copies.iter_mut().map(|copy| (of_each[&copy.id()], copy));
            let mut own = Vec::from_iter(own.map(|(pushes, copy)| (&mut **copy, pushes)));
            let refusals = Partition::apply_decided(&mut own, call.now.wall_ms)?;
            for (id, refusal) in &refusals {
                call.refused(from, *id, *refusal);
            }
            Ok(refusals.is_empty() && own.len() == ids.len())
        });
        if let Some((id, error)) = ids.first().zip(stored.as_ref().err()) {
            call.storage_failed(*id, error);
        }
        for id in ids {
            let mut shard = self.shards.of(id).lock();
            shard.call_waiting(call, id);
            if shard.try_early(call, id) {
                self.installs.start(call);
            }
        }
        stored
    }
}

impl Shards {
    /// Runs `work` while all these partitions are locked, so that no read sees a part of it.
    pub(super) fn with_partitions<T>(
        &self,
        ids: &BTreeSet<PartitionId>,
        work: impl FnOnce(&mut [&mut Partition]) -> T,
    ) -> T {
        Ordered::lock_all(ids.iter().map(|id| self.of(*id)), |shards| {
            let all = shards.iter_mut().flat_map(|shard| &mut shard.partitions);
            let mut copies = Vec::from_iter(
                all.filter(|(id, _)| ids.contains(id))
                    .map(|(_, copy)| &mut **copy),
            );
            work(&mut copies)
        })
    }

    /// Tells the node of a client that may get an item, or watches a key, which writes have arrived here since it was
    /// last told. The item's producer may have made them before it pushed.
    pub(crate) fn tell_preceding(&self, call: &mut Call<'_>, primary: &mut Primary, job: &Job) {
        let taker = job.ticket.map(|ticket| ticket.node);
        let shows = job.request.hands_out() || !job.request.is_write();
        let Some(taker) = taker.filter(|taker| shows && *taker != self.me) else {
            return;
        };
        let told = primary.told.entry(taker).or_default();
        told.resize(usize::from(self.keyspace.partitions), 0);
        let mut writes = Vec::new();
        for shard in self.all() {
            for copy in shard.lock().partitions() {
                let hash = told.get_mut(usize::from(copy.id().0));
                if hash.is_some_and(|hash| std::mem::replace(hash, copy.hash()) != copy.hash()) {
                    writes.push((copy.id(), copy.of_recent_writers()));
                }
            }
        }
        writes.retain(|(_, dots)| !dots.is_empty());
        if !writes.is_empty() {
            call.send(taker, PrimaryMessage::Preceding(writes).into());
        }
    }
}
