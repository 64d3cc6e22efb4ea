//! A node's data, and everything that the node does with it.
//!
//! Many threads may call it. They take locks in the order of [`Rank`]: code that needs the
//! synchroniser or the roster reads them before it locks a shard.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::{Instant, Machine, Now};
use netdb_core::placement::{Keyspace, SYSTEM};
use netdb_replication::{
    Call, Durability, Effect, Gate, Input, NodeStorage, Ordered, Pacer, Primaries, Rank,
    SyncParams, Synchronizer, View,
};
use netdb_store::engine::Engine;
use netdb_store::{Changes, ExpirySweep, InjectedFault, Options, Partition, StoreError};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use super::anti_entropy::lost_writes::Losses;
use super::cluster::first_contact::UnmetMembers;
use super::cluster::handoff_queries::HandoffQueries;
use super::cluster::local_member::LocalMember;
use super::cluster::member::MemberParams;
use super::cluster::progress::Tracker;
use super::consensus::groups::Groups;
use super::consensus::inbox::Inbox;
use super::coordinator::barrier::Barrier;
use super::coordinator::known_order::KnownOrder;
use super::coordinator::wait::Paused;
use super::opening::{open_partitions, stored_state};
use super::primary::seeds::SeedWatch;
use super::primary::state::{Primary, Tickets};
use super::schedule::{HOUSEKEEPING_INTERVAL, Schedule};
use super::shard::Shard;
use super::transfer::sessions::Transfers;
use crate::anti_entropy::install_timer::InstallTimer;
use crate::anti_entropy::watermarks::Watermarks;
use crate::eviction::state::Eviction;
use crate::shards::Shards;

/// Settings of [`Data`].
#[derive(Clone, Debug)]
pub struct DataParams {
    /// This node's id.
    pub me: NodeId,
    /// How this node describes itself to the cluster.
    pub member: MemberParams,
    /// How the cluster divides its keys into partitions.
    pub keyspace: Keyspace,
    /// Replicas per partition, if there are enough members.
    pub replicas: u8,
    /// How long a request waits for replicas.
    pub timeout: Duration,
    /// When to compare with which peer.
    pub sync: SyncParams,
    /// Most bytes per second that this node fetches from peers to catch up.
    pub sync_rate: NonZeroU64,
    /// Durability of data that comes from replicas. Clients choose their own.
    pub durability: Durability,
    /// Limits of each partition. Its keyspace is replaced by the one above.
    pub options: Options,
}

/// A node's data: shards and synchroniser.
pub struct Data {
    pub(super) me: NodeId,
    pub(super) storage: NodeStorage,
    pub(super) schedule: Ordered<Schedule>,
    /// Bytes of keys and values that syncs have fetched since the start.
    pub(super) fetched_bytes: AtomicU64,
    pub(super) keyspace: Keyspace,
    /// Says which rule a test has broken.
    pub(super) options: Options,
    pub(super) shards: Shards,
    pub(super) primary: Ordered<Primary>,
    pub(super) seeds: SeedWatch,
    pub(super) consensus: Ordered<Groups>,
    pub(super) inbox: Inbox,
    pub(super) barrier: Barrier,
    pub(super) paused: Paused,
    pub(super) tickets: Ordered<Tickets>,
    pub(super) anti_entropy: Ordered<Synchronizer>,
    pub(super) pacer: Ordered<Pacer>,
    pub(super) watermarks: Watermarks,
    pub(super) transfers: Ordered<Transfers>,
    pub(super) losses: Ordered<Losses>,
    pub(super) gate: Arc<Gate>,
    pub(super) eviction: Eviction,
    /// Gets a notification of every change of a client's key here.
    pub(super) changes: Arc<Changes>,
    /// The same for the system partition.
    pub(super) system_changes: Arc<Changes>,
    pub(super) databases: Arc<KnownOrder>,
    pub(super) local_member: Ordered<LocalMember>,
    pub(super) unmet: UnmetMembers,
    pub(super) handoff_queries: Ordered<HandoffQueries>,
    pub(super) progress: Ordered<Tracker>,
    pub(super) installs: InstallTimer,
    /// For the incarnations of new actors.
    pub(super) rng: Ordered<SmallRng>,
    pub(super) view: ArcSwap<View>,
    /// Held from computing a view until it is in effect, or an older one could replace a newer one.
    pub(super) refreshing: Ordered<()>,
    /// Expired data is removed only if it was written at this time or later.
    expiries_since_ms: AtomicU64,
}

impl Data {
    /// Opens every partition of `engine`, each under a fresh actor (PROTOCOL R1). If the node
    /// remembers no cluster, its copies count as incomplete.
    ///
    /// # Errors
    /// The engine's error if a partition cannot be read completely.
    pub fn open(
        params: &DataParams,
        engine: &Arc<dyn Engine>,
        mut rng: SmallRng,
        now: Now,
    ) -> Result<Self, StoreError> {
        let options = Options {
            keyspace: params.keyspace,
            ..params.options
        };
        let memory = stored_state(&**engine)?;
        let is_new = memory.is_none();
        let local_member = LocalMember::new(
            params.me,
            params.keyspace,
            params.replicas,
            params.member.clone(),
            memory.unwrap_or_default(),
        );
        let view = local_member.view(&Primaries::default());
        let [changes, system_changes] = [Arc::<Changes>::default(), Arc::default()];
        let changes_of = |id| match id {
            SYSTEM => system_changes.clone(),
            _ => changes.clone(),
        };
        let shards = open_partitions(engine, options, (&view, is_new), |id| {
            (new_actor(params.me, &mut rng), changes_of(id))
        })?;
        let sync =
            |seed| Synchronizer::new(params.sync.clone(), SmallRng::seed_from_u64(seed), now);
        let primary = Primary::new(params.timeout, now.wall_ms);
        let incomplete = shards.iter().flatten().filter(|copy| copy.is_rebuilding());
        let incomplete = incomplete.map(Partition::id).collect();
        let consensus = Groups::open(engine, params, (rng.next_u64(), &incomplete), now.mono)?;
        Ok(Self {
            me: params.me,
            storage: NodeStorage::new(engine, params.durability),
            schedule: Ordered::new(Rank::Node, Schedule::new(now.mono)),
            fetched_bytes: AtomicU64::new(0),
            keyspace: params.keyspace,
            options,
            shards: Shards::new(
                params.keyspace,
                shards
                    .into_iter()
                    .map(|partitions| Shard::new(partitions, params.timeout, rng.next_u64())),
            ),
            pacer: Ordered::new(Rank::Node, Pacer::new(params.sync_rate)),
            anti_entropy: Ordered::new(Rank::Node, sync(rng.next_u64())),
            watermarks: Watermarks::new(),
            transfers: Ordered::new(Rank::Node, Default::default()),
            losses: Ordered::new(Rank::Losses, Default::default()),
            gate: Arc::default(),
            eviction: Eviction::of(params.me, params.keyspace),
            databases: KnownOrder::following(&system_changes, &changes),
            changes,
            system_changes,
            view: ArcSwap::from_pointee(view),
            refreshing: Ordered::new(Rank::View, ()),
            local_member: Ordered::new(Rank::Node, local_member),
            unmet: UnmetMembers::new(),
            handoff_queries: Ordered::new(Rank::Detail, HandoffQueries::new(rng.next_u64())),
            progress: Ordered::new(Rank::Node, Default::default()),
            installs: InstallTimer::new(now.mono),
            expiries_since_ms: AtomicU64::new(0),
            primary: Ordered::new(Rank::Primary, primary),
            seeds: SeedWatch::default(),
            inbox: consensus.inbox(params.keyspace),
            consensus: Ordered::new(Rank::Group, consensus),
            barrier: Barrier::new(),
            paused: Paused::new(),
            tickets: Ordered::new(Rank::Detail, Tickets::new(rng.next_u64())),
            rng: Ordered::new(Rank::Detail, rng),
        })
    }

    /// Says that damaged data was set aside: incomplete copies once held more than they do now.
    pub fn beside_a_quarantine(self) -> Self {
        for shard in self.shards.all() {
            shard.lock().has_lost_nothing = false;
        }
        self
    }

    /// Accepts changes only while `gate` is open.
    pub fn behind(mut self, gate: Arc<Gate>) -> Self {
        self.gate = gate;
        self
    }

    /// Removes expired data only if it was written at `since_ms` or later, in milliseconds since
    /// the Unix epoch: 0 (the default) for all of it, `u64::MAX` for none.
    ///
    /// Call it before [`Now`] jumps, so that nothing is removed because of a doubtful time.
    pub fn remove_expired_since(&self, since_ms: u64) {
        self.expiries_since_ms.store(since_ms, Ordering::Release);
    }

    /// Replaces the view of the cluster and acts on the difference.
    pub(super) fn view_changed(&self, call: &mut Call<'_>, view: View) {
        let view = Arc::new(view);
        let before = self.view.swap(view.clone());
        if before == view {
            return;
        }
        if !view.sees_the_same(&before) {
            self.schedule.lock().members_changed(call.now().mono);
        }
        if view.wants_group() {
            self.seeds.end();
        }
        call.push(Effect::Decide);
        self.tell_of_given_up(&before, &view);
        for shard in self.shards.all() {
            let mut shard = shard.lock();
            shard.remember_served(&before, &view);
            shard.view_changed(call, &view);
        }
        self.pacer
            .lock()
            .retain(|peer| view.reachable.contains(&peer));
        self.anti_entropy.lock().set_far(view.far_members());
        self.tell_anti_entropy(call, Input::Reachable(view.reachable.clone()));
    }

    /// How the cluster divides its keys into partitions.
    pub fn keyspace(&self) -> Keyspace {
        self.keyspace
    }

    /// The copies.
    pub fn shards(&self) -> &Shards {
        &self.shards
    }

    /// What keeps messages behind the writes before them.
    pub fn barrier(&self) -> &Barrier {
        &self.barrier
    }

    /// The replicas and reachable members, as membership and the links last reported.
    pub fn view(&self) -> Arc<View> {
        self.view.load_full()
    }

    /// Does all work that is due.
    pub fn handle_timeout(&self, now: Now, effects: &mut Vec<Effect>) {
        let call = &mut Call::new(now, effects);
        for shard in self.shards.all() {
            let due = shard.lock().expire_waits(call);
            for (id, partition) in due {
                self.owner_answered(call, None, (partition, id), Err(None));
            }
        }

        self.tend_waits(call);
        if self.schedule.lock().take_housekeeping(now.mono) {
            self.transfers.lock().forget_idle(call.now().mono);
            let view = self.view();
            let on_duty = self.is_on_duty(call.now(), &view);
            let may_close = self.schedule.lock().is_settled(call.now().mono) && view.is_whole();
            let is_in_step = may_close && self.anti_entropy.lock().is_in_step()
                || self.options.breaks(InjectedFault::CutOutOfStep);
            // Who deletes to make room must get it at once.
            let has_room = self.storage.is_on_disk()
                && !self.gate.is_closed()
                && self.changes.weight().is_none();
            let may_cut = is_in_step && has_room;
            for shard in self.shards.all() {
                let mut shard = shard.lock();
                shard.keep_house(call.now(), &view);
                shard.policy.may_cut = may_cut && self.view.load().sees_the_same(&view);
            }
            if self.gate.why_refused(true).is_none() {
                let removal = ExpirySweep {
                    wall_ms: call.now().wall_ms,
                    written_since_ms: self.expiries_since_ms.load(Ordering::Acquire),
                };
                for shard in self.shards.all() {
                    shard
                        .lock()
                        .tidy(call, &removal, &view, (on_duty, is_in_step));
                }
                self.review_claims(call, &view);
                self.close_dead_actors(call, &view, may_close);
                self.storage.note_commit();
            }
            self.keep_house_within_limits(&view);
            self.tell_of_losses(call);
            for (peer, late) in self
                .watermarks
                .ask(call, &self.shards, &view, || self.rng.lock().next_u64())
            {
                self.differ(call, peer, late, false);
            }
            self.look_for_arrivals(call.now());
            self.schedule.lock().check_place_by(call.now().mono);
        }
        if self.schedule.lock().take_place_check(now.mono) {
            self.tend_place(call);
        }
        self.take_in(call);
        self.keep_limits(call);
        let due = self.pacer.lock().take_due(call.now().mono);
        for (partition, peer) in due {
            self.ask_on(call, peer, partition);
        }
        let mut sync = self.anti_entropy.lock();
        sync.handle_timeout(call.now());
        self.drain_anti_entropy(call, sync);
    }

    /// When [`handle_timeout`](Self::handle_timeout) has something to do.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let shards = self.shards.all().iter();
        let waits = shards.filter_map(|shard| shard.lock().deadline());
        let scheduled = self.schedule.lock().deadline();
        let sync = self.anti_entropy.lock().poll_timeout();
        let paced = self.pacer.lock().deadline();
        let at_once = self.eviction.has_work().then(Instant::default);
        let arrivals = at_once.or(self.installs.due());
        let waits = waits.chain([scheduled]);
        let waits = waits.chain(self.barrier.due()).chain(self.paused.due());
        waits.chain(sync).chain(paced).chain(arrivals).min()
    }

    /// Whether this node, since its start, has at some time had everything that some peer had.
    pub fn is_caught_up(&self) -> bool {
        self.anti_entropy.lock().is_caught_up()
    }

    /// Replicas alternate at work that any of them can do, so that two seldom do it at once.
    fn is_on_duty(&self, now: Now, view: &View) -> bool {
        let round = now.wall_ms / HOUSEKEEPING_INTERVAL.as_millis() as u64;
        let rounds = view.members.len() as u64 + 1;
        round.wrapping_add(self.me.0).is_multiple_of(rounds)
    }
}

/// A fresh actor of this node.
pub(super) fn new_actor(me: NodeId, rng: &mut SmallRng) -> ActorId {
    ActorId {
        node: me,
        incarnation: rng.next_u64(),
    }
}
