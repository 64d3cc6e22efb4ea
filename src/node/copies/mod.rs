//! A node's copies of partitions under the locks of their shards, the engine below them, and the view
//! that says which other replicas each has. All other parts of a node are built on these.

pub(crate) mod bundle_parts;
pub(crate) mod databases;
mod dot_logs;
pub(crate) mod durability;
mod housekeeping;
mod install_timer;
mod opening;
pub(crate) mod read_ahead;
pub(crate) mod stats;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use bytes::Bytes;
use netdb_core::clock::{ActorId, DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::object::{VALUE_BYTES_CEILING, VALUE_BYTES_MAX};
use netdb_core::placement::{Keyspace, PartitionId, SYSTEM};
use netdb_decisions::Draft;
use netdb_replication::{
    Call, Durability, Gate, KeyRead, NodeStorage, Ordered, OrderedGuard, QuestionId,
    RESENDING_TRIPS, Reply, Request, RowLimits, View,
};
use netdb_store::exchange::Push;
use netdb_store::{Changes, InjectedFault, Options, Partition, StoreError};
use rand::Rng;
use rand::rngs::SmallRng;

use self::bundle_parts::BundleParts;
use self::databases::KnownOrder;
use self::install_timer::InstallTimer;
use crate::collections::read::fingerprint;
use crate::leases::Leases;
use crate::shard::Shard;

/// How long the view must have been stable, with every replica reachable, before dead actors are
/// closed, or the rest of a partition without owners counts as complete. Longer than any message
/// travels and than news of a member take to spread.
const SETTLED_AFTER: Duration = Duration::from_secs(5);

/// Settings of [`Copies`].
pub(crate) struct CopyParams {
    pub(crate) options: Options,
    pub(crate) timeout: Duration,
    pub(crate) durability: Durability,
    pub(crate) gate: Arc<Gate>,
}

/// The copies of a node's partitions.
pub struct Copies {
    me: NodeId,
    /// The keyspace, the limits of each partition, and the fault that a test has injected.
    options: Options,
    shards: Vec<Ordered<Shard>>,
    storage: NodeStorage,
    gate: Arc<Gate>,
    changes: Arc<Changes>,
    system_changes: Arc<Changes>,
    databases: Arc<KnownOrder>,
    view: ArcSwap<View>,
    leases: Arc<Leases>,
    bundle_parts: BundleParts,
    /// Since when this node has seen the same members.
    view_since: Ordered<Instant>,
    timeout: Ordered<Duration>,
    /// The setting plus the extra time for long messages, long commits and far members.
    extended_timeout: Ordered<Duration>,
    installs: InstallTimer,
    /// Expired data is removed only if it was written at this time or later.
    expiries_since_ms: AtomicU64,
    /// Listeners have heard of the keys that expired up to this time.
    expiries_reported_ms: AtomicU64,
    /// For the incarnations of new actors.
    rng: Ordered<SmallRng>,
}

impl Copies {
    pub(crate) fn me(&self) -> NodeId {
        self.me
    }

    pub(crate) fn keyspace(&self) -> Keyspace {
        self.options.keyspace
    }

    /// Whether a test has injected `fault`.
    pub(crate) fn breaks(&self, fault: InjectedFault) -> bool {
        self.options.breaks(fault)
    }

    pub(crate) fn storage(&self) -> &NodeStorage {
        &self.storage
    }

    pub(crate) fn gate(&self) -> &Gate {
        &self.gate
    }

    /// The leases, which also know how this node and its links have lately run.
    pub fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Which copies may lack a part of a bundle.
    pub fn bundle_parts(&self) -> &BundleParts {
        &self.bundle_parts
    }

    pub(crate) fn installs(&self) -> &InstallTimer {
        &self.installs
    }

    pub(crate) fn new_actor(&self) -> ActorId {
        new_actor(self.me, &mut self.rng.lock())
    }

    /// The notifications about keys that change on this node.
    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// The notifications about the cluster's own data.
    pub fn system_changes(&self) -> &Changes {
        &self.system_changes
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// The view, for brief use only. This is cheaper than [`view`](Self::view).
    pub(crate) fn current_view(&self) -> Guard<Arc<View>> {
        self.view.load()
    }

    /// Replaces the view before the first call, when nothing waits yet.
    pub(crate) fn begin_with(&self, view: View) {
        self.view.store(Arc::new(view));
    }

    /// Replaces the view, and lets waiting requests need no more replicas than can answer now. Returns
    /// the view unless it is the same as before.
    pub(crate) fn follow(&self, call: &mut Call<'_>, view: View) -> Option<Arc<View>> {
        let view = Arc::new(view);
        let before = self.view.swap(view.clone());
        if before == view {
            return None;
        }
        self.leases.follow(call, view.clone());
        if !view.sees_the_same(&before) {
            *self.view_since.lock() = call.now().mono;
        }
        // Changes of the keys of a copy that is given up are no longer reported.
        if self
            .keyspace()
            .all()
            .any(|id| before.group(id).should_hold && !view.group(id).should_hold)
        {
            self.changes.all();
        }
        for mut shard in self.each_shard() {
            shard.quorums.view_changed(call, &view);
            shard.forwards.lost(call, &view);
            shard.sync.view_changed();
            shard.policy.may_cut = false;
        }
        Some(view)
    }

    /// Whether the view has been stable for so long that no news of a member can still be on its way.
    pub(crate) fn is_settled(&self, now: Instant) -> bool {
        now.since(*self.view_since.lock()) >= SETTLED_AFTER
    }

    /// How long a request waits for replicas, by the setting.
    pub(crate) fn timeout(&self) -> Duration {
        *self.timeout.lock()
    }

    pub(crate) fn set_timeout(&self, timeout: Duration) {
        *self.timeout.lock() = timeout;
        self.allow_extra_time(Duration::ZERO);
    }

    /// Lets requests wait for other nodes so much longer than the setting says, also those that wait already.
    pub fn allow_extra_time(&self, extra: Duration) {
        let timeout = self.timeout() + extra + self.view().longest_round_trip() * RESENDING_TRIPS;
        *self.extended_timeout.lock() = timeout;
        for mut shard in self.each_shard() {
            shard.quorums.set_timeout(timeout);
            shard.forwards.set_timeout(timeout);
        }
    }

    /// How long a request waits for other nodes at present, with all extra time.
    pub fn request_timeout(&self) -> Duration {
        *self.extended_timeout.lock() + self.leases.extra_timeout()
    }

    /// How long the names and values of new rows may be now.
    pub fn row_limits(&self) -> RowLimits {
        self.shard_of(SYSTEM).lock().policy.limits
    }

    /// Allows values of this length from now on, as far as it lies between the usual limit and the
    /// ceiling. Other nodes' writes are taken in any case.
    pub fn allow_values(&self, bytes: usize) {
        for mut shard in self.each_shard() {
            shard.policy.limits = RowLimits::of(bytes.clamp(VALUE_BYTES_MAX, VALUE_BYTES_CEILING));
        }
    }

    pub(crate) fn shards(&self) -> &[Ordered<Shard>] {
        &self.shards
    }

    /// Locks one shard after the other. Each must be released before the next one is taken.
    pub(crate) fn each_shard(&self) -> impl Iterator<Item = OrderedGuard<'_, Shard>> {
        self.shards.iter().map(Ordered::lock)
    }

    /// Runs `work` on the copy of a partition under its lock, if there is such a partition.
    pub(crate) fn with_copy<T>(
        &self,
        id: PartitionId,
        work: impl FnOnce(&mut Partition) -> T,
    ) -> Option<T> {
        Some(work(self.shard_of(id).lock().partitions.get_mut(&id)?))
    }

    /// Where the shard of a partition is among [all](Self::shards).
    pub(crate) fn place_of(&self, id: PartitionId) -> usize {
        usize::from(id.0) % self.shards.len()
    }

    pub(crate) fn shard_of(&self, id: PartitionId) -> &Ordered<Shard> {
        &self.shards[self.place_of(id)]
    }

    /// The shard of a partition that a peer named; `None` if there is no such partition.
    pub(crate) fn known(&self, id: PartitionId) -> Option<&Ordered<Shard>> {
        self.keyspace().place_of(id).map(|_| self.shard_of(id))
    }

    /// Whether `holds` is true for some partition.
    pub(crate) fn any(&self, holds: impl Fn(&Partition) -> bool) -> bool {
        self.each_shard()
            .any(|shard| shard.partitions().any(&holds))
    }

    /// Whether this node has such a partition, and `holds` is true for its copy.
    pub(crate) fn copy_is(&self, id: PartitionId, holds: impl FnOnce(&Partition) -> bool) -> bool {
        self.with_copy(id, |copy| holds(copy)) == Some(true)
    }

    /// Whether the copy of a partition lacks some of these writes.
    pub(crate) fn lacks(&self, id: PartitionId, dots: &DotSet) -> bool {
        !self.copy_is(id, |copy| copy.clock().covers(dots))
    }

    /// The locked shard of a question's partition, if the question's asker is still this node's
    /// actor there. Otherwise the question was asked before the partition was opened again, and its
    /// answer is stale.
    pub(crate) fn of_opening(&self, question: QuestionId) -> Option<OrderedGuard<'_, Shard>> {
        let shard = self.known(question.partition)?.lock();
        let is_it = shard.partition(question.partition)?.actor() == question.asker;
        is_it.then_some(shard)
    }

    /// The referee still works on a write of this node, so the write's owners are not late yet.
    pub(crate) fn prolong_write(&self, call: &Call<'_>, question: QuestionId) {
        if let Some(mut shard) = self.of_opening(question) {
            shard.quorums.prolong(call.now().mono, question.id);
        }
    }

    /// Runs `work` while all these partitions are locked, so that no read sees a part of it.
    pub(crate) fn with_partitions<T>(
        &self,
        ids: &BTreeSet<PartitionId>,
        work: impl FnOnce(&mut [&mut Partition]) -> T,
    ) -> T {
        Ordered::lock_all(ids.iter().map(|id| self.shard_of(*id)), |shards| {
            let all = shards.iter_mut().flat_map(|shard| &mut shard.partitions);
            work(&mut Vec::from_iter(
                all.filter(|(id, _)| ids.contains(id))
                    .map(|(_, copy)| &mut **copy),
            ))
        })
    }

    pub(crate) fn is_whole(&self, id: PartitionId) -> bool {
        self.copy_is(id, |copy| copy.rows().is_whole())
    }

    /// Whether this node serves requests for keys of the partition itself, and does not forward
    /// them.
    pub fn serves(&self, id: PartitionId) -> bool {
        let view = self.view();
        self.known(id)
            .is_some_and(|shard| shard.lock().serves(&view, id))
    }

    /// Whether this node serves a copy that it is rebuilding, because it reaches no other owner.
    pub fn serves_incomplete(&self, id: PartitionId) -> bool {
        self.serves(id) && self.copy_is(id, |copy| copy.rows().is_rebuilding())
    }

    /// Whether this node gets every write of a key, from any node.
    pub fn has_copy(&self, key: &[u8]) -> bool {
        let id = self.keyspace().partition_of(key);
        self.view().group(id).should_hold
    }

    /// The fingerprint of a key in a `draft`, or else in a copy that gets every write of the key.
    pub fn fingerprint(&self, draft: Option<&Draft>, now: Now, key: &Bytes) -> Option<u64> {
        let id = self.keyspace().partition_of(key);
        let reply = match draft {
            Some(draft) => fingerprint(draft.partition(id)?.keys(), now, key),
            None if self.has_copy(key) => {
                self.with_copy(id, |copy| fingerprint(copy.keys(), now, key))?
            }
            None => return None,
        };
        match reply {
            Ok(Reply::Number(fingerprint)) => Some(fingerprint),
            _ => None,
        }
    }

    /// Whether this node has a current copy of the partition of `key`, which shows nothing under the key.
    pub fn lacks_key(&self, key: &Bytes, now: Now) -> bool {
        let id = self.keyspace().partition_of(key);
        let is_lacking = |copy: &Partition| matches!(copy.keys().shown(key, now.wall_ms), Ok(None));
        self.view().group(id).is_owner
            && self.leases().is_current(Some(id), now.mono)
            && self.copy_is(id, is_lacking)
    }

    /// Notes a read for eviction. Those that only ask whether a key is there do not count, as in Redis.
    pub(crate) fn note_use(&self, request: &Request) {
        let is_use = match request {
            Request::Each { read, .. } => *read == KeyRead::Find,
            _ => !matches!(request, Request::Exists { .. } | Request::Describe { .. }),
        };
        for key in request.keys().iter().filter(|_| is_use) {
            let partition = || request.partition(&self.keyspace());
            self.changes.history().note_read(key, partition);
        }
    }

    /// Merges the writes of decisions into the copies, in one commit.
    pub(crate) fn merge_decided(
        &self,
        call: &mut Call<'_>,
        mut pushes: Vec<&Push>,
    ) -> Result<(), StoreError> {
        pushes.sort_by_key(|push| push.partition);
        let of_each = pushes.chunk_by(|one, next| one.partition == next.partition);
        let of_each = BTreeMap::from_iter(of_each.map(|own| (own[0].partition, own)));
        let ids = BTreeSet::from_iter(of_each.keys().copied());
        let stored = self.with_partitions(&ids, |copies| {
            let own = copies.iter_mut().map(|copy| (of_each[&copy.id()], copy));
            let mut own = Vec::from_iter(own.map(|(pushes, copy)| (&mut **copy, pushes)));
            for (id, refusal) in Partition::apply_decided(&mut own, call.now().wall_ms)? {
                call.refused(self.me, id, refusal);
            }
            Ok(())
        });
        if let (Some(id), Err(error)) = (ids.first(), &stored) {
            call.storage_failed(*id, error);
        }
        for id in ids {
            let shard = &mut *self.shard_of(id).lock();
            if let Some((referee, copy)) =
                shard.referees.get_mut(&id).zip(shard.partitions.get(&id))
            {
                referee.forget_applied(copy);
            }
            self.note_arrived(call, shard, id);
        }
        stored
    }

    /// Writes of others have arrived in a copy. Calls the clients that wait for its elements, and wakes the
    /// timer for a range deletion that came too early.
    pub(crate) fn note_arrived(&self, call: &mut Call<'_>, shard: &mut Shard, id: PartitionId) {
        if let Some(copy) = shard.partitions.get_mut(&id) {
            shard.wait_queues.call(call, copy);
            if shard.removals.first_ready(copy).is_some() {
                self.installs.start(call);
            }
        }
        shard.quorums.confirm_awaited(call, &shard.partitions);
    }
}

/// A fresh actor of this node.
fn new_actor(me: NodeId, rng: &mut SmallRng) -> ActorId {
    ActorId {
        node: me,
        incarnation: rng.next_u64(),
    }
}
