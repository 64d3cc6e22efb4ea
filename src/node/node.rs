//! A node: its parts, and the passing of inputs and outputs between them.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::invariant;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{Keyspace, PartitionId, SYSTEM};
use netdb_decisions::{DecisionParams, Decisions, GroupInput, Inbox};
use netdb_replication::{
    Call, Consistency, Durability, EarlyRows, Effect, Gate, LeaseMessage, Ordered, PeerMessage,
    Primaries, PrimaryMessage, Rank, RecoverError, Reply, Request, Requester, SyncParams, View,
    WatermarkMessage, WriteWait, bundled,
};
use netdb_store::engine::Engine;
use netdb_store::{InjectedFault, Options, StoreError};
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};

use crate::announcer::Announcer;
use crate::anti_entropy::{AntiEntropy, SyncEvent};
use crate::cluster::Cluster;
use crate::cluster::member::LocalMember;
use crate::cluster::member::params::MemberParams;
use crate::cluster::member::persisted_state::stored_state;
use crate::coordinator::Coordinator;
use crate::coordinator::batch::ShardBatch;
use crate::copies::durability::FsyncBatch;
use crate::copies::stats::DataStats;
use crate::copies::{Copies, CopyParams};
use crate::eviction::Eviction;
use crate::incoming::IncomingRows;
use crate::replica::LocalReplica;
use crate::shard::push_batch::ReceivedPush;
use crate::shard::removals::ReceivedRange;
use crate::sweeper::Sweeper;
use crate::transfer::Transfers;

/// Interval between two rounds of expiry and dot-log cleanup.
pub(crate) const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

/// Most pushes applied in one step. That takes less than a millisecond, during which no other
/// request of the shard is served.
const TOGETHER_MAX: usize = 64;

/// Settings of [`Node`].
#[derive(Clone, Debug)]
pub struct NodeParams {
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
    /// Whether copies need leases. Tests that deliver each message by hand do without them.
    #[cfg(test)]
    pub has_leases: bool,
}

impl NodeParams {
    fn of_partitions(&self) -> Options {
        Options {
            keyspace: self.keyspace,
            ..self.options
        }
    }

    fn of_copies(&self, gate: Arc<Gate>) -> CopyParams {
        CopyParams {
            options: self.of_partitions(),
            timeout: self.timeout,
            durability: self.durability,
            gate,
        }
    }
}

/// The settings that may change while a node runs. Safety depends on none of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// The levels of requests that do not choose their own.
    pub consistency: Consistency,
    /// How long a request waits for replicas.
    pub timeout: Duration,
    /// The time between two rounds of anti-entropy.
    pub sync_interval: Duration,
    /// Most bytes per second that this node fetches to catch up.
    pub sync_rate: NonZeroU64,
    /// How long a member may be unreachable before it is removed.
    pub evict_after: Duration,
}

/// A node's data, and all that the node does with it.
///
/// Each part is built only from parts that come before it here, and many threads may call it. They
/// take locks in the order of [`Rank`].
pub struct Node {
    copies: Arc<Copies>,
    eviction: Arc<Eviction>,
    anti_entropy: Arc<AntiEntropy>,
    sweeper: Sweeper,
    cluster: Cluster,
    transfers: Transfers,
    announcer: Arc<Announcer>,
    incoming: Arc<IncomingRows>,
    coordinator: Arc<Coordinator>,
    decisions: Decisions,
    housekeeping_due: Ordered<Instant>,
}

impl Node {
    /// Opens every partition of `engine`, each under a fresh actor (PROTOCOL R1). If the node
    /// remembers no cluster, its copies count as incomplete.
    ///
    /// # Errors
    /// The engine's error if a partition cannot be read completely.
    pub fn open(
        params: &NodeParams,
        engine: &Arc<dyn Engine>,
        rng: SmallRng,
        now: Now,
    ) -> Result<Self, StoreError> {
        Self::open_behind(Arc::default(), params, engine, rng, now)
    }

    /// [Opens](Self::open) a node that accepts changes only while `gate` is open.
    ///
    /// # Errors
    /// The engine's error if a partition cannot be read completely.
    pub fn open_behind(
        gate: Arc<Gate>,
        params: &NodeParams,
        engine: &Arc<dyn Engine>,
        mut rng: SmallRng,
        now: Now,
    ) -> Result<Self, StoreError> {
        let mut fork = || SmallRng::seed_from_u64(rng.next_u64());
        let memory = stored_state(&**engine)?;
        let is_new = memory.is_none();
        let member = LocalMember::new(
            params.me,
            params.keyspace,
            params.replicas,
            params.member.clone(),
            memory.unwrap_or_default(),
        );
        let (view, of_copies) = (member.view(&Primaries::default()), params.of_copies(gate));
        let copies = Arc::new(Copies::open(of_copies, engine, view, is_new, fork(), now)?);
        #[cfg(test)]
        if !params.has_leases {
            copies.leases().switch_off();
        }
        let inbox = Arc::new(Inbox::new(params.keyspace));
        let eviction = Arc::new(Eviction::new(copies.clone(), inbox.clone()));
        let anti_entropy = Arc::new(AntiEntropy::new(
            copies.clone(),
            params.sync.clone(),
            params.sync_rate,
            fork(),
            now,
        ));
        let announcer = Arc::new(Announcer::new(copies.clone(), params.member.generation));
        let incoming = Arc::new(IncomingRows::new(
            copies.clone(),
            anti_entropy.clone(),
            inbox.clone(),
        ));
        let coordinator = Arc::new(Coordinator::new(
            copies.clone(),
            eviction.clone(),
            anti_entropy.clone(),
            announcer.clone(),
            inbox.clone(),
        ));
        let replica = Arc::new(LocalReplica {
            copies: copies.clone(),
            eviction: eviction.clone(),
            anti_entropy: anti_entropy.clone(),
            announcer: announcer.clone(),
            incoming: incoming.clone(),
            coordinator: coordinator.clone(),
        });
        let of_decisions = DecisionParams {
            generation: params.member.generation,
            options: params.of_partitions(),
        };
        Ok(Self {
            sweeper: Sweeper::new(copies.clone(), anti_entropy.clone()),
            cluster: Cluster::new(
                member,
                copies.clone(),
                anti_entropy.clone(),
                inbox.clone(),
                fork().next_u64(),
                now,
            ),
            transfers: Transfers::new(copies.clone(), anti_entropy.clone(), inbox.clone()),
            decisions: Decisions::open(of_decisions, replica, inbox, fork(), now)?,
            housekeeping_due: Ordered::new(Rank::Detail, now.mono + HOUSEKEEPING_INTERVAL),
            copies,
            eviction,
            anti_entropy,
            announcer,
            incoming,
            coordinator,
        })
    }

    /// Notes that damaged data was quarantined, so incomplete copies may once have held more than
    /// they do now.
    pub fn beside_a_quarantine(self) -> Self {
        for mut shard in self.copies.each_shard() {
            shard.sync.note_lost_data();
        }
        self
    }

    /// The copies of partitions.
    pub fn copies(&self) -> &Copies {
        &self.copies
    }

    /// The limits of the data.
    pub fn eviction(&self) -> &Eviction {
        &self.eviction
    }

    /// The part that keeps the copies equal to those of peers.
    pub fn anti_entropy(&self) -> &AntiEntropy {
        &self.anti_entropy
    }

    /// This node's membership.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// The backups and restores.
    pub fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    /// The part that sends published messages.
    pub fn announcer(&self) -> &Announcer {
        &self.announcer
    }

    /// The part that runs and forwards plain requests.
    pub fn coordinator(&self) -> &Coordinator {
        &self.coordinator
    }

    /// This node's part in the groups that decide.
    pub fn decisions(&self) -> &Decisions {
        &self.decisions
    }

    /// How the cluster divides its keys into partitions.
    pub fn keyspace(&self) -> Keyspace {
        self.copies.keyspace()
    }

    /// The replicas and reachable members, as membership and the links last reported.
    pub fn view(&self) -> Arc<View> {
        self.copies.view()
    }

    /// Begins a batch of requests.
    pub fn batch(&self) -> ShardBatch<'_> {
        ShardBatch::new(&self.coordinator, &self.decisions)
    }

    /// Runs a client's request, or forwards it to an owner of its key. `None`: the reply comes
    /// later, as an effect for the waiter that `waiter` makes.
    pub fn submit<C: Requester>(
        &self,
        now: Now,
        request: Request,
        consistency: Consistency,
        waiter: impl FnOnce() -> C,
        effects: &mut Vec<Effect>,
    ) -> Option<Reply> {
        self.batch()
            .submit(now, request, false, consistency, waiter, effects)
    }

    /// Handles a peer's messages in order. Consecutive writes of one partition are applied
    /// together, and all of them share one system call.
    pub fn receive_all(
        &self,
        now: Now,
        from: NodeId,
        messages: impl IntoIterator<Item = PeerMessage>,
        effects: &mut Vec<Effect>,
    ) {
        let call = &mut Call::new(now, effects);
        self.receive_each(call, from, messages, false);
        self.incoming.take_early_fetches(call);
        self.incoming.flush_pushes(call);
        // A peer that writes fast may evict before the next timeout, so the reads here are reported
        // now if they are many.
        self.eviction.tell_reads(call, false);
        self.end_waits(call);
        self.decisions.inbox().note_writes(call);
    }

    fn receive_each(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        messages: impl IntoIterator<Item = PeerMessage>,
        is_bundle: bool,
    ) {
        let mut messages = messages.into_iter().peekable();
        let (mut pushes, has_regions) = (Vec::new(), self.copies.current_view().has_regions());
        while let Some(message) = messages.next() {
            if let PeerMessage::RangeDelete {
                id,
                deletion,
                durability,
            } = message
            {
                let (of, mut pushes) = ((deletion.partition, durability), Vec::new());
                while is_bundle
                    && let Some(next) = messages.next_if(|next| continues(of, next, has_regions))
                {
                    ReceivedPush::add(next, &mut pushes);
                }
                self.cluster.heard(call, from);
                let wait = WriteWait::new(
                    call.now().mono,
                    [(deletion.partition, deletion.clock.dots())],
                );
                let range = ReceivedRange {
                    from,
                    id,
                    durability,
                    deletion,
                    pushes,
                    wait,
                };
                self.incoming.receive_range(call, range);
                continue;
            }
            let Some(of) = pushed_to(&message, has_regions) else {
                self.receive_one(call, from, message);
                self.pass_on_sync_events(call);
                continue;
            };
            pushes.clear();
            ReceivedPush::add(message, &mut pushes);
            while (is_bundle || pushes.len() < TOGETHER_MAX)
                && let Some(next) = messages.next_if(|next| continues(of, next, has_regions))
            {
                ReceivedPush::add(next, &mut pushes);
            }
            self.cluster.heard(call, from);
            (self.incoming).receive_pushes(call, from, of.0, of.1, &mut pushes);
        }
    }

    /// The pushes of one partition are applied under one lock. The pushes that follow from a bundle form
    /// bundles too: those of forwarded writes, those that are passed on in a region, and those by which
    /// the referee ends a conflict.
    fn receive_bundle(&self, call: &mut Call<'_>, from: NodeId, parts: Vec<PeerMessage>) {
        let (mut forwards, mut effects, now) = (Vec::new(), Vec::new(), call.now());
        let within = &mut Call::new(now, &mut effects);
        let others = parts.into_iter().filter_map(|part| match part {
            PeerMessage::Forward(forward) => {
                forwards.push(*forward);
                None
            }
            other => Some(other),
        });
        self.receive_each(within, from, others, true);
        let writes = forwards.iter().filter(|it| it.request.is_write());
        let written = Vec::from_iter(writes.map(|it| it.request.partition(&self.keyspace())));
        let requests = Vec::from_iter(forwards.iter().map(|it| it.request.clone()));
        self.copies
            .write_bundle(now.wall_ms, &written, &requests, |bundle| {
                let within = &mut within.again().of_bundle(Some(bundle));
                for forward in forwards {
                    self.coordinator.forwarded(within, from, forward);
                }
            });
        if !self.copies.breaks(InjectedFault::SplitBundles) {
            effects = bundled(effects);
        }
        call.extend(effects);
    }

    /// Passes a message to its part. While the write gate is closed, messages with data to store are
    /// dropped.
    fn receive_one(&self, call: &mut Call<'_>, from: NodeId, message: PeerMessage) {
        let Self {
            anti_entropy: sync,
            cluster,
            coordinator,
            incoming,
            ..
        } = self;
        if message.is_kept() && self.copies.gate().is_closed() {
            return;
        }
        cluster.heard(call, from);
        match message {
            // Requests of clients.
            PeerMessage::Push { .. } | PeerMessage::RangeDelete { .. } => {
                invariant!(false, "`receive_each` takes the writes")
            }
            // `AboveGaps` belongs to the push before it. It comes by itself only if that push was too long
            // for a bundle, and the referee holds no such push back.
            PeerMessage::AboveGaps(_) => {}
            PeerMessage::Bundle(parts) => self.receive_bundle(call, from, parts),
            PeerMessage::Pushed(question, correction) => {
                coordinator.push_confirmed(call, from, question, correction)
            }
            PeerMessage::Settling(question) => self.copies.prolong_write(call, question),
            PeerMessage::Read(question, key) => coordinator.answer_read(call, from, question, &key),
            PeerMessage::Known(question, object) => {
                coordinator.receive_known(call, from, question, &object)
            }
            PeerMessage::Forward(forward) => coordinator.forwarded(call, from, *forward),
            PeerMessage::Ran(forward, reply) => {
                coordinator.note_report(call, from, self.copies.current_view().me, forward, reply)
            }
            PeerMessage::RanFor(..) if self.copies.breaks(InjectedFault::ReportOnlyToAsker) => {}
            PeerMessage::RanFor(asker, forward, reply) => {
                coordinator.note_report(call, from, asker, forward, reply)
            }
            PeerMessage::Withdrawn(forward) => coordinator.note_withdrawal(call, from, forward),
            PeerMessage::Forwarded(forward, reply) => {
                let answer = reply.map(|reply| *reply).ok_or(None);
                coordinator.owner_answered(call, Some(from), forward, answer);
            }
            PeerMessage::Await(question, dots) => {
                coordinator.confirm_when_here(call, from, question, &dots, Durability::Os)
            }
            PeerMessage::AwaitOnDisk(question, dots) => {
                coordinator.confirm_when_here(call, from, question, &dots, Durability::Always)
            }
            PeerMessage::Lease(message) => {
                // Leases hold only between nodes with the same roster.
                if let LeaseMessage::Request(request) = &*message
                    && request.roster != self.copies.current_view().roster_fingerprint
                {
                    cluster.tell_roster(call, from, true);
                }
                coordinator.receive_lease(call, from, *message);
            }
            PeerMessage::Primary(message) => self.receive_primary(call, from, *message),
            PeerMessage::Group(message) => self
                .decisions
                .inbox()
                .post(call, GroupInput::Message(from, message)),
            PeerMessage::Used(hashes) => self.copies.changes().history().note_told(&hashes),
            PeerMessage::Survey(message) => call.push(Effect::Survey { from, message }),
            PeerMessage::Published { channel, payload } => {
                (self.announcer).deliver_unnumbered(call, [(channel, payload)].into())
            }
            PeerMessage::Broadcast(message) => self.announcer.receive(call, from, message),

            // What differs, and which member holds what.
            PeerMessage::Watermark(message) => {
                if let WatermarkMessage::Answer(id, writes) = &message {
                    self.transfers
                        .hear_writes(call.now().mono, from, *id, writes);
                }
                sync.receive_watermark(call, from, message);
            }
            PeerMessage::Root(root) => {
                cluster.ask_for_founding(call, from);
                sync.answer_root(call, from, root);
            }
            PeerMessage::Same(root) => sync.same(call, from, root),
            PeerMessage::Hashes { roster, partitions } => {
                if !cluster.note_roster_of(from, roster) {
                    cluster.tell_roster(call, from, true);
                }
                sync.compare_hashes(call, from, &partitions);
            }
            PeerMessage::Roster {
                founding,
                fingerprint,
                records,
                mutual,
            } => {
                cluster.learn(call, from, founding, fingerprint, &records);
                if mutual {
                    cluster.tell_roster(call, from, false);
                }
            }
            PeerMessage::Closing { closing, mutual } => {
                sync.receive_closing(call, from, closing, mutual)
            }
            PeerMessage::HandoffQuery(question, clock) => {
                cluster.answer_handoff_query(call, from, question, &clock)
            }
            PeerMessage::HandoffAck(question) => {
                if self.copies.of_opening(question).is_some() {
                    cluster.held(call, from, question.partition, question.id);
                }
            }

            // The pulls of both nodes.
            PeerMessage::Delta(delta) => {
                incoming.receive_fetched(call, from, EarlyRows::Delta(delta))
            }
            PeerMessage::FullEnd(end) => {
                incoming.receive_fetched(call, from, EarlyRows::FullEnd(end))
            }
            PeerMessage::Digest { .. }
            | PeerMessage::FullRequest(_)
            | PeerMessage::FullNext(_)
            | PeerMessage::CaughtUp { .. }
            | PeerMessage::Unsure { .. }
            | PeerMessage::TooFarBehind { .. }
            | PeerMessage::FullGone { .. }
            | PeerMessage::FullRows(_) => sync.receive_pull(call, from, message),
        }
    }

    fn receive_primary(&self, call: &mut Call<'_>, from: NodeId, message: PrimaryMessage) {
        let claims = self.decisions.claims();
        match message {
            PrimaryMessage::Preceding(writes) => {
                for (id, dots) in writes {
                    self.coordinator.require(None, id, &dots, false);
                }
            }
            PrimaryMessage::Overdue(ticket, rows) => {
                claims.answer_overdue(call, from, ticket, rows)
            }
            PrimaryMessage::Abandoned(ticket, rows) => claims.give_back(call, ticket, rows),
        }
    }

    /// Tells the parts above anti-entropy what it has found.
    fn pass_on_sync_events(&self, call: &mut Call<'_>) {
        for event in self.anti_entropy.take_events() {
            match event {
                SyncEvent::KnowsRoster(peer, roster) => {
                    self.cluster.note_roster_of(peer, roster);
                }
                SyncEvent::Fetched { partition, bytes } => {
                    self.cluster.note_fetched(partition, bytes);
                    self.transfers.note_progress(call.now().mono);
                }
                SyncEvent::Finished => self.cluster.note_synced(call.now()),
            }
        }
    }

    /// Ends the waits for writes that have just arrived.
    fn end_waits(&self, call: &mut Call<'_>) {
        self.anti_entropy.check_watermarks(call.now().mono);
        self.coordinator.end_waits(call);
    }

    /// Notes that a stream to or from a reachable peer is new. The former stream may have lost messages.
    pub fn relinked(&self, now: Now, peer: NodeId, effects: &mut Vec<Effect>) {
        self.cluster.relinked(now, peer, effects);
        self.announcer.relinked(&mut Call::new(now, effects), peer);
    }

    /// Does all work that is due.
    pub fn handle_timeout(&self, now: Now, effects: &mut Vec<Effect>) {
        let call = &mut Call::new(now, effects);
        self.incoming.take_late_pushes(call);
        if self.incoming.take_early_fetches(call) {
            self.end_waits(call);
            self.decisions.inbox().note_writes(call);
        }
        self.coordinator.handle_timeout(call);
        self.announcer.handle_timeout(call);
        self.copies.report_expired(call);
        if *self.housekeeping_due.lock() <= now.mono {
            *self.housekeeping_due.lock() = now.mono + HOUSEKEEPING_INTERVAL;
            self.keep_house(call);
        }
        self.sweeper.handle_timeout(call);
        self.cluster.handle_timeout(call);
        self.anti_entropy.take_in(call);
        self.incoming.take_early_ranges(call);
        self.eviction.keep_limits(call);
        self.eviction.tell_reads(call, true);
        self.anti_entropy.handle_timeout(call);
        self.pass_on_sync_events(call);
    }

    /// When [`handle_timeout`](Self::handle_timeout) has something to do.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let housekeeping = *self.housekeeping_due.lock();
        let waits = [
            self.eviction.has_work().then(Instant::default),
            self.coordinator.poll_timeout(),
            self.announcer.poll_timeout(),
            self.anti_entropy.poll_timeout(),
            self.incoming.poll_timeout(),
            self.copies.installs().due(),
            self.sweeper.poll_timeout(),
            Some(housekeeping),
            Some(self.cluster.poll_timeout()),
        ];
        waits.into_iter().flatten().min()
    }

    /// Whether something large is being installed or removed. Then the next
    /// [time slice](Self::handle_timeout) may take some milliseconds.
    pub fn is_taking_in(&self) -> bool {
        self.copies.installs().due().is_some()
            || self.eviction.has_work()
            || self.sweeper.poll_timeout().is_some()
    }

    fn keep_house(&self, call: &mut Call<'_>) {
        let (now, view) = (call.now(), self.view());
        self.transfers.forget_idle(now.mono);
        let may_close = self.copies.is_settled(now.mono) && view.is_whole();
        let is_in_step = may_close && self.anti_entropy.is_in_step()
            || self.copies.breaks(InjectedFault::CutOutOfStep);
        self.copies.keep_house(now, &view, is_in_step);
        if self.copies.gate().why_refused(true).is_none() {
            let on_duty = is_on_duty(now, &view);
            self.copies.resume_syncs(call, &view, on_duty);
            self.sweeper.begin_round(on_duty, is_in_step);
            self.decisions.claims().review(call, &view);
            let inbox = self.decisions.inbox();
            let gaps = (self.anti_entropy).close_dead_actors(
                call,
                &view,
                may_close,
                self.cluster.has_former_members(),
            );
            for (id, mut actors) in gaps {
                // An actor of a group belongs to no node, so the primary must declare it dead.
                actors.retain(|actor| !self.cluster.has_record_of(actor.node));
                if !actors.is_empty() && inbox.has_group() && id != SYSTEM {
                    inbox.post(call, GroupInput::Gaps(id, actors));
                }
            }
            self.copies.storage().note_commit();
        }
        let log_bytes_max = self.eviction.keep_house_within_limits(&view);
        self.copies.bound_dot_logs(&view, log_bytes_max);
        self.anti_entropy.keep_house(call, &view);
        self.cluster.check_place_by(now.mono);
    }

    /// Takes a [step](Decisions::step) of the groups. Carry out the effects, and then call
    /// [`apply_decisions`](Self::apply_decisions).
    pub fn step_decisions(&self, now: Now, effects: &mut Vec<Effect>) -> usize {
        let call = &mut Call::new(now, effects);
        let rows = self.decisions.step(call);
        self.follow_primaries(call);
        rows
    }

    /// Applies the decisions that are committed, and answers their clients.
    pub fn apply_decisions(&self, now: Now, effects: &mut Vec<Effect>) {
        let call = &mut Call::new(now, effects);
        self.decisions.apply(call);
        self.eviction.follow_decisions(call);
        self.pass_on_sync_events(call);
        self.follow_primaries(call);
        self.end_waits(call);
    }

    /// Plain writes wait for the primary, so the view must name it.
    fn follow_primaries(&self, call: &mut Call<'_>) {
        if self.decisions.inbox().take_news() {
            self.cluster.refresh(call);
        }
    }

    /// Founds groups of the members that can be reached, because the other voters are gone for good.
    ///
    /// # Errors
    /// See [`RecoverError`].
    pub fn recover(&self, now: Now, effects: &mut Vec<Effect>) -> Result<(), RecoverError> {
        let call = &mut Call::new(now, effects);
        self.decisions.recover(call)?;
        self.cluster.take_over_home(call);
        Ok(())
    }

    /// Asks the primary that clients are sent to, that of the first partition, to hand over. Returns
    /// false if no other node could take over.
    pub fn fail_over(&self, now: Now, effects: &mut Vec<Effect>) -> bool {
        self.decisions
            .fail_over(&mut Call::new(now, effects), PartitionId(0))
    }

    /// Ends an [fsync](Copies::begin_fsync). If it was `kept`, sends the confirmations that it covers.
    pub fn end_fsync(&self, now: Now, syncing: FsyncBatch, kept: bool, effects: &mut Vec<Effect>) {
        let call = &mut Call::new(now, effects);
        self.copies.end_fsync(call, syncing, kept);
        if kept {
            self.decisions.inbox().note_fsync(call);
            self.anti_entropy.confirm_promises();
        }
    }

    /// The engine has failed and may lose everything that was not synced. So no waiting write
    /// counts this node among the replicas that have it.
    pub fn distrust(&self) {
        self.decisions.inbox().leave(GroupInput::EngineFailed);
        for mut shard in self.copies.each_shard() {
            shard.quorums.distrust();
        }
    }

    /// Opens every partition again, each under a fresh actor, on `engine`, which replaces the
    /// failed one. Running backups, restores and full syncs end.
    ///
    /// # Errors
    /// If a partition cannot be read completely. Then nothing was changed.
    pub fn reopen(&self, engine: &Arc<dyn Engine>, rng: SmallRng) -> Result<(), StoreError> {
        self.copies.reopen(engine, rng)?;
        self.decisions.inbox().leave(GroupInput::EngineReopened);
        self.transfers.forget(|_, _| true);
        self.anti_entropy.fall_back();
        Ok(())
    }

    /// Uses these settings from now on.
    pub fn tune(&self, now: Now, tuning: &Tuning) {
        self.copies
            .storage()
            .set_durability(tuning.consistency.durability);
        self.copies.set_timeout(tuning.timeout);
        self.anti_entropy
            .tune(now, tuning.sync_interval, tuning.sync_rate);
        self.cluster.set_evict_after(tuning.evict_after);
    }

    /// Sums over all partitions.
    pub fn stats(&self) -> DataStats {
        self.anti_entropy.stats()
    }
}

/// Replicas alternate at work that any of them can do, so that two seldom do it at once.
fn is_on_duty(now: Now, view: &View) -> bool {
    let round = now.wall_ms / HOUSEKEEPING_INTERVAL.as_millis() as u64;
    let rounds = view.members.len() as u64 + 1;
    round.wrapping_add(view.me.0).is_multiple_of(rounds)
}

/// The partition and durability of a push, or of a bundle whose pushes can be applied with those beside
/// it. With regions a bundle stays apart, because further bundles may follow from it.
fn pushed_to(message: &PeerMessage, has_regions: bool) -> Option<(PartitionId, Durability)> {
    match message {
        PeerMessage::Push {
            push, durability, ..
        } => Some((push.partition, *durability)),
        PeerMessage::Bundle(parts) if !has_regions => {
            let first = pushed_to(parts.first()?, has_regions);
            first.filter(|of| parts.iter().all(|part| continues(*of, part, has_regions)))
        }
        _ => None,
    }
}

/// Whether a message belongs to the pushes before it, which have this partition and durability.
fn continues(of: (PartitionId, Durability), message: &PeerMessage, has_regions: bool) -> bool {
    matches!(message, PeerMessage::AboveGaps(_)) || pushed_to(message, has_regions) == Some(of)
}
