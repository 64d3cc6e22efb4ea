//! The data plane: calls the node's data at the present time, and carries out the effects. They are
//! messages, replies and notes, and run in their order after the data's locks are released.

pub(crate) mod burst;
pub(crate) mod commits;
mod fsync;
mod notes;
pub(crate) mod turn;

use std::borrow::Cow;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::object::key_of;
use netdb_core::placement::PartitionId;
use netdb_node::long_traffic::LongTraffic;
use netdb_node::replication::{BurstMessages, PeerMessage, ReadyBurst, Reply, Request};
use netdb_node::request::ConsistencyLevel;
use netdb_node::{Ahead, Effect, Node};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::base::BaseParts;
use crate::counters::Counters;
use crate::disk::store::Store;
use crate::gossip::lease_datagrams::{LeaseArrivals, LeaseDatagrams};
use crate::gossip::members::Members;
use crate::messages::Messages;
use crate::session::ReplyWaiter;
use crate::settings::LiveSettings;
use crate::surveys::Surveys;
use crate::system::background::aside;
use crate::system::clock::TimeSource;
use crate::system::limiter::Limiter;
use crate::transport::links::Links;
use crate::transport::queue::{LONG_BYTES, room_after, weight};
use burst::OpenBurst;
use commits::WholeCommits;
use fsync::FsyncNow;
use notes::{GATHERED_FOR, GroupNews};
use turn::TurnRunner;

/// The timer checks at least this often, because a new deadline does not wake it. So a write may
/// time out this much too late.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// The shortest pause between two rounds, even if work is due.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// Calls the node's data with the present time, and passes the effects to the other parts.
pub(crate) struct DataPlane {
    node: Arc<Node>,
    clock: TimeSource,
    store: Arc<Store>,
    links: Arc<Links>,
    lease_datagrams: Arc<LeaseDatagrams>,
    counters: Arc<Counters>,
    messages: Arc<Messages>,
    /// Held while published messages are numbered and queued, so that the links get them in that order.
    sending: Mutex<()>,
    /// Held while messages are passed to the listeners, so that these get them in their order.
    delivering: Mutex<()>,
    surveys: Arc<Surveys>,
    members: Arc<Members>,
    settings: Arc<LiveSettings>,
    /// Limits the rate of log lines about the notes of the data.
    limiter: Limiter,
    group_news: GroupNews,
    commits: WholeCommits,
    /// Runs scripts and transactions: the function of the server that started last.
    turn_runner: RwLock<Option<TurnRunner>>,
    /// Wakes the fsync thread when a request waits for the disk.
    fsync_now: FsyncNow,
    /// Wakes the timer when a large transfer must be applied or removed.
    take_in: Notify,
    /// Wakes the task that works on decisions.
    decide: Notify,
}

impl DataPlane {
    pub(crate) fn new(base: &BaseParts, messages: Arc<Messages>, surveys: Arc<Surveys>) -> Self {
        let BaseParts {
            node,
            members,
            settings,
            store,
            links,
            counters,
            ..
        } = base.clone();
        Self {
            clock: members.clock().clone(),
            lease_datagrams: base.lease_datagrams.clone(),
            members,
            settings,
            limiter: Limiter::default(),
            group_news: GroupNews::default(),
            node,
            store,
            links,
            counters,
            messages,
            sending: Mutex::default(),
            delivering: Mutex::default(),
            surveys,
            commits: WholeCommits::default(),
            turn_runner: RwLock::default(),
            fsync_now: FsyncNow::default(),
            take_in: Notify::new(),
            decide: Notify::new(),
        }
    }

    /// The data. Calls that have effects go through [`act`](Self::act).
    pub(crate) fn node(&self) -> &Arc<Node> {
        &self.node
    }

    pub(crate) fn clock(&self) -> &TimeSource {
        &self.clock
    }

    pub(crate) fn commits(&self) -> &WholeCommits {
        &self.commits
    }

    /// Passes a peer's `messages` about data to the data plane, and leaves the list empty.
    /// `effects` is a buffer for what follows from them, empty before and after.
    pub(crate) fn receive(
        &self,
        from: NodeId,
        messages: &mut Vec<PeerMessage>,
        effects: &mut Vec<Effect>,
    ) {
        self.counters.peer_messages_received.add(messages.len());
        let kept = room_after(messages.len());
        effects.reserve(messages.len());
        if self.store.reads_slowly() {
            self.read_ahead(&self.node.copies().missing_for_all(messages));
        }
        let now = self.clock.now();
        let wholes = messages.iter().filter(|message| has_several_keys(message));
        let writes = wholes.flat_map(PeerMessage::parts).map(is_write).max();
        self.near_disk(|| {
            let mut receive = || (self.node).receive_all(now, from, messages.drain(..), effects);
            match writes {
                Some(true) => self.commits.count(0, receive),
                Some(false) => self.commits.hold_off(receive),
                None => receive(),
            }
        });
        self.execute(effects.drain(..));
        messages.shrink_to(kept);
        effects.shrink_to(kept);
    }

    /// Passes on the messages about leases that come as datagrams.
    pub(crate) async fn receive_leases(self: Arc<Self>, mut arrivals: LeaseArrivals) {
        while let Some((from, message)) = arrivals.recv().await {
            self.receive(from, &mut vec![message.into()], &mut Vec::new());
        }
    }

    /// Calls the data plane through `call` at the present time, and carries out the effects.
    pub(crate) fn act<T>(&self, call: impl FnOnce(Now, &mut Vec<Effect>) -> T) -> T {
        let mut effects = Vec::new();
        let done = call(self.clock.now(), &mut effects);
        self.execute(effects);
        done
    }

    /// Carries out effects of the data plane.
    pub(crate) fn execute(&self, effects: impl IntoIterator<Item = Effect>) {
        let mut is_flushed = false;
        for effect in effects {
            // These effects need no flush of staged writes here: a link flushes before it sends,
            // and the others at most wake a task.
            let stays_here = matches!(
                effect,
                Effect::Send { .. }
                    | Effect::Queued
                    | Effect::Decide
                    | Effect::Deliver(_)
                    | Effect::FsyncNow
                    | Effect::TakeIn
            );
            if !stays_here && !mem::replace(&mut is_flushed, true) {
                self.node.copies().flush();
            }
            match effect {
                Effect::Send { to, message } => self.send(to, message),
                Effect::Reply { waiter, reply } => {
                    let Some(waiter) = waiter.into_client::<ReplyWaiter>() else {
                        continue;
                    };
                    let reply = match reply {
                        Reply::Failed(error) if self.node.cluster().has_met_nobody() => {
                            Reply::Failed(error.while_joining())
                        }
                        reply => reply,
                    };
                    self.counters.looked_up(waiter.is_lookup(), &reply);
                    if !waiter.send(reply) {
                        self.counters.replies_unclaimed.one();
                    }
                }
                // Nothing to wake: the timer looks at queued work soon enough.
                Effect::Queued => {}
                Effect::Resume(id) => self.resume(id),
                Effect::Decide => self.decide.notify_one(),
                Effect::Publish(messages) => self.publish_all(messages),
                Effect::FsyncNow => self.fsync_now.notify_one(),
                Effect::Run { turn, program } => self.begin_turn(turn, program),
                Effect::TakeIn => self.take_in.notify_one(),
                Effect::Deliver(count) => self.deliver(count),
                Effect::Transmit => {
                    let _sending = self.sending.lock();
                    self.act(|now, effects| self.node.announcer().transmit(now, effects));
                }
                Effect::Expired { key, lapse } => {
                    self.publish_all(self.messages.of_expired(&key, lapse));
                }
                Effect::Survey { from, message } => self.surveys.receive(from, message),
                Effect::Note(note) => self.note(note),
            }
        }
    }

    /// Runs the held requests of a partition whose wait is over.
    fn resume(&self, id: PartitionId) {
        // A request may read several keys, and a bundle gives up the shard lock between its writes.
        let resume = |now, effects: &mut _| {
            let resume = || self.node.coordinator().resume(now, id, effects);
            self.near_disk(|| self.commits.hold_off(resume))
        };
        while self.act(resume) {}
        self.make_room();
    }

    /// Queues a message on the peer's link. If the message is dropped, the data plane is told,
    /// because the peer then lacks a write or a client its answer. The recursion is bounded: the
    /// data plane sends no push in response, and sends a request to each owner only once.
    fn send(&self, to: NodeId, message: PeerMessage) {
        if let PeerMessage::Lease(message) = &message {
            self.lease_datagrams.send_copy(to, message);
        }
        if matches!(message, PeerMessage::Bundle(_)) && weight(&message) > LONG_BYTES {
            // The long values of other writers in its rows could make the bundle exceed a frame.
            return (message.parts().iter()).for_each(|part| self.send(to, part.clone()));
        }
        let Err(dropped) = self.links.send(to, message) else {
            return;
        };
        for message in dropped.parts() {
            self.counters.dropped(message);
            self.act(|now, effects| self.node.coordinator().dropped(now, to, message, effects));
        }
    }

    /// Runs `work`, which may read or write rows. While the disk is busy or a long commit is under
    /// way, the thread first hands its other tasks to another thread.
    pub(crate) fn near_disk<T>(&self, work: impl FnOnce() -> T) -> T {
        let may_wait = self.store.is_busy() || self.commits.long().is_under_way();
        aside(may_wait, work)
    }

    /// Reads rows from a slow disk before their shards are locked.
    pub(crate) fn read_ahead(&self, missing: &[Ahead]) {
        if !missing.is_empty() {
            aside(true, || self.node.copies().read_ahead(missing));
        }
    }

    /// Publishes to every subscriber in the cluster. `is_heard_here` says whether some are on this node. The members
    /// count theirs for a `survey`.
    fn publish(&self, messages: BurstMessages, is_heard_here: bool, survey: Option<u64>) {
        let (now, mut effects) = (self.clock.now(), Vec::new());
        let sending = self.sending.lock();
        (self.node.announcer()).publish(now, messages, is_heard_here, survey, &mut effects);
        // Other publishers need not wait while the subscribers here get the messages.
        let delivery = effects.pop_if(|last| matches!(last, Effect::Deliver(_)));
        self.execute(effects);
        drop(sending);
        self.execute(delivery);
    }

    /// An empty burst of published messages.
    pub(crate) fn open_burst(&self) -> OpenBurst<'_> {
        OpenBurst::new(self)
    }

    /// Passes the next bursts to the listeners.
    fn deliver(&self, count: usize) {
        let (delivering, mut answers) = (self.delivering.lock(), Vec::new());
        for ready in self.node.announcer().take_ready(count) {
            match ready {
                ReadyBurst::Published { messages, age } => self.messages.tell(&messages, age),
                ReadyBurst::Gap { sender, age } => {
                    self.tell_of_gap(sender);
                    self.messages.tell_gap(age);
                }
                ReadyBurst::Count {
                    sender,
                    survey,
                    messages,
                } => {
                    answers.push((sender, survey, self.messages.counts_for_peer(&messages)));
                }
            }
        }
        drop(delivering);
        for (sender, survey, counts) in answers {
            self.surveys
                .answer(sender, survey, burst::answer_of(&counts));
        }
    }

    /// Publishes messages in as few bursts as they fit in.
    pub(crate) fn publish_all(&self, messages: impl IntoIterator<Item = (Bytes, Bytes)>) {
        let mut burst = self.open_burst();
        for (channel, payload) in messages {
            burst.push(channel, payload);
        }
    }

    /// Evicts keys if a limit is near.
    pub(crate) fn make_room(&self) {
        if self.node.eviction().needs_room() {
            self.act(|now, effects| {
                aside(self.store.reads_slowly(), || {
                    self.near_disk(|| self.node.eviction().make_room(now, effects))
                })
            });
        }
    }

    /// Waits until the log of decisions has work, or until `also` ends.
    pub(crate) async fn await_decisions(&self, also: impl Future<Output = ()>) {
        let due = self
            .clock
            .when(self.near_disk(|| self.node.decisions().due()));
        tokio::select! {
            biased;
            () = self.decide.notified() => {}
            () = also => {}
            () = sleep_until(due) => {}
        }
    }

    /// Takes a step in the log of decisions. All that has arrived since the last step shares one entry.
    pub(crate) fn step_decisions(&self) {
        let long = self.commits.long();
        long.during(long.expected(), || {
            let rows =
                self.act(|now, effects| self.near_disk(|| self.node.step_decisions(now, effects)));
            // Send first, so that the other members work on the new entry while this node applies
            // earlier ones.
            self.links.write_queued(&self.node);
            self.act(|now, effects| {
                self.commits.between_commands(rows, || {
                    self.near_disk(|| self.node.apply_decisions(now, effects))
                });
            });
        });
        self.links.write_queued(&self.node);
    }

    /// Logs the last notes and closes the log of decisions, after the tasks have ended.
    pub(crate) fn close(&self) {
        self.sum_up_groups(Duration::ZERO);
        self.node.decisions().close_log();
    }

    /// The timer of the data plane: does the work that is due, again and again.
    pub(crate) async fn run_timer(self: Arc<Self>) {
        let mut traffic = LongTraffic::default();
        loop {
            let now = Instant::now();
            let due = self
                .near_disk(|| self.node.poll_timeout())
                .map_or(now + LOOK_AGAIN, |at| self.clock.when(at));
            let wake = due.clamp(now + PAUSE_MIN, now + LOOK_AGAIN);
            // After a notification and after the timeout alike, work may be due.
            let _ = timeout_at(wake, self.take_in.notified()).await;
            self.act(|now, effects| {
                let commit = self.commits.long().time_max() + self.node.copies().time_for_fsync();
                if let Some(extra) = traffic.add(now.mono, self.links.take_bulky_bytes(), commit) {
                    self.lease_datagrams.set_streams_busy(!extra.is_zero());
                    self.near_disk(|| self.node.copies().allow_extra_time(extra));
                }
                let work = || self.near_disk(|| self.node.handle_timeout(now, effects));
                aside(self.node.is_taking_in(), work);
            });
            self.sum_up_groups(GATHERED_FOR);
            self.follow_regions();
        }
    }

    /// Adapts the default write level to the cluster's rule for regions, and reports the measured
    /// round trips, from which timeouts follow.
    fn follow_regions(&self) {
        let rule = self
            .node
            .view()
            .placement
            .regions()
            .map(|regions| regions.rule());
        self.settings.default_to(match rule {
            Some(rule) if rule.writes_locally() => ConsistencyLevel::LocalQuorum,
            _ => ConsistencyLevel::default(),
        });
        if rule.is_some() {
            let measured = self.members.clocks().round_trips;
            self.act(|now, effects| {
                self.near_disk(|| self.node.cluster().note_round_trips(now, measured, effects))
            });
        }
    }
}

/// Whether a message reads or writes several keys at one moment. For the rows of one key, the lock of its
/// shard is enough.
fn has_several_keys(message: &PeerMessage) -> bool {
    fn pushed_key(part: &PeerMessage) -> Option<Cow<'_, [u8]>> {
        match part {
            PeerMessage::Push { push, .. } => Some(key_of(&push.key)),
            _ => None,
        }
    }
    match message {
        PeerMessage::Forward(forward) => matches!(forward.request, Request::Each { .. }),
        PeerMessage::Bundle(parts) => {
            let first = parts.first().and_then(pushed_key);
            let mut keyed = parts
                .iter()
                .filter(|part| !matches!(part, PeerMessage::AboveGaps(_)));
            first.is_none() || keyed.any(|part| pushed_key(part) != first)
        }
        _ => false,
    }
}

/// Whether a part of a bundle writes, which a push does.
fn is_write(part: &PeerMessage) -> bool {
    !matches!(part, PeerMessage::Forward(forward) if !forward.request.is_write())
}
