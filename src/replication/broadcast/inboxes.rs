//! The receiving side of the broadcast.
//!
//! A `PUBLISH` is answered when the running members have delivered its message, so bursts that come in time are in
//! order. Late bursts come from each sender in one batch. They wait for their causes, which merges the
//! batches in the order of publishing (causal broadcast, PROTOCOL R109).
//!
//! A node's own bursts take the same path. After a stall the node does not know what it has missed, so its own
//! burst waits for *acknowledgements*: bursts of other members that name it as a cause. These name all earlier
//! bursts too (R110).

use std::collections::{BTreeMap, VecDeque};
use std::iter::from_fn;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;

use super::relays::Relays;
use super::{
    Burst, BurstMessages, KEPT_BYTES_MAX, MessageCause, Probe, Publisher, Receipt, bytes_of,
};

/// How long late bursts wait for their causes, which may never come. After a split the links come back one
/// by one, up to three seconds apart.
pub(super) const HELD_FOR: Duration = Duration::from_secs(4);

/// Most memory of the bursts that wait for their causes: all that four senders can have kept.
const HELD_BYTES_MAX: usize = 4 * KEPT_BYTES_MAX;

/// Most memory of the counts that wait for the bursts of one publisher: those of a burst from each of 128 clients.
/// Further counts are answered at once.
const POSTPONED_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The capacity that the queue of ready bursts keeps: the short bursts of a full frame.
const ROOM_KEPT: usize = 1_024;

/// What the subscribers of this node must be told next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadyBurst {
    /// What clients have published.
    Published {
        /// The messages, in their order.
        messages: BurstMessages,
        /// How long ago the messages were published, at least. Later subscriptions do not get them.
        age: Duration,
    },
    /// A publisher asks how many subscriptions its messages reach. They are counted before the delivery, because a
    /// subscriber may leave as soon as it has a message. The answer must leave after the delivery.
    Count {
        /// The node that asks.
        sender: NodeId,
        /// The survey that gets the answer.
        survey: u64,
        /// The messages.
        messages: BurstMessages,
    },
    /// This node will never get some messages.
    Gap {
        /// The node that has published the messages.
        sender: NodeId,
        /// How long ago the last of the messages was published.
        age: Duration,
    },
}

/// The bursts of all nodes, from their arrival until the subscribers get them.
#[derive(Debug)]
pub struct Inboxes {
    me: NodeId,
    /// At most two for each node: those of its present process and of the former one.
    inboxes: BTreeMap<Publisher, Inbox>,
    /// The memory of the bursts that wait for their causes, and when they stop waiting.
    held_bytes: usize,
    held_until: Option<Instant>,
    owes_acknowledgement: bool,
    relays: Relays,
    /// In the order of delivery. Bounded, because the task that adds entries takes them out before it reads on.
    ready: VecDeque<ReadyBurst>,
    /// How many ready bursts were taken so far.
    taken: usize,
}

/// The bursts of one publisher.
#[derive(Debug, Default)]
struct Inbox {
    /// The number of the next burst to accept.
    expected: u64,
    /// What `expected` was when a burst of this node last named the publisher as a cause.
    named: u64,
    /// The bursts just below `expected` that are not ready, each with the time of its arrival.
    held: VecDeque<(Arc<Burst>, Instant)>,
    /// How many bursts the publisher is known to have sent.
    sent: u64,
    /// The counts that wait, each until `expected` has reached its number, and their memory.
    postponed: VecDeque<(u64, ReadyBurst)>,
    postponed_bytes: usize,
}

impl Inbox {
    /// Takes the postponed counts whose bursts have come, or will never come.
    fn take_counts(&mut self) -> Vec<ReadyBurst> {
        let is_due = |(needed, _): &mut (u64, ReadyBurst)| *needed <= self.expected;
        let due = Vec::from_iter(from_fn(|| Some(self.postponed.pop_front_if(is_due)?.1)));
        if self.postponed.is_empty() {
            self.postponed_bytes = 0;
        }
        due
    }

    /// How many bursts are ready, or will never come.
    fn passed(&self) -> u64 {
        self.expected - self.held.len() as u64
    }
}

impl Inboxes {
    /// The empty inboxes of the node `me`.
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            inboxes: BTreeMap::new(),
            held_bytes: 0,
            held_until: None,
            owes_acknowledgement: false,
            relays: Relays::default(),
            ready: VecDeque::new(),
            taken: 0,
        }
    }

    /// The processes of a node that have an inbox, the oldest first.
    fn processes_of(&self, node: NodeId) -> impl DoubleEndedIterator<Item = Publisher> {
        let [first, last] = [0, u64::MAX].map(|generation| Publisher { node, generation });
        (self.inboxes.range(first..=last)).map(|(publisher, _)| *publisher)
    }

    /// The inbox of a publisher. A new inbox replaces the oldest of its node.
    fn of(&mut self, now: Instant, publisher: Publisher) -> &mut Inbox {
        let is_new = !self.inboxes.contains_key(&publisher);
        let oldest = is_new.then(|| self.processes_of(publisher.node).nth_back(1));
        if let Some(oldest) = oldest.flatten() {
            self.release_all_of(now, oldest);
            self.inboxes.remove(&oldest);
        }
        self.inboxes.entry(publisher).or_default()
    }

    /// The causes of this node's next burst: the bursts that have arrived since its previous burst. The earlier
    /// causes need no repetition, because a node's bursts are delivered in their order.
    pub fn take_causes(&mut self) -> Vec<MessageCause> {
        self.owes_acknowledgement = false;
        let changed = (self.inboxes.iter_mut()).filter(|(publisher, inbox)| {
            publisher.node != self.me && inbox.named != inbox.expected
        });
        Vec::from_iter(changed.map(|(publisher, inbox)| {
            inbox.named = inbox.expected;
            MessageCause {
                sender: publisher.node,
                generation: publisher.generation,
                count: inbox.expected,
            }
        }))
    }

    /// Whether a member waits for this node's next burst, which may be empty.
    pub fn owes_acknowledgement(&self) -> bool {
        self.owes_acknowledgement
    }

    /// Takes a burst, and returns true, if it is the next one of its publisher. On a node that `was_held_up` by a
    /// stall, every burst counts as late.
    pub fn accept(&mut self, now: Instant, burst: Arc<Burst>, was_held_up: bool) -> bool {
        let inbox = self.of(now, burst.publisher);
        if burst.number != inbox.expected {
            return false;
        }
        inbox.expected = inbox.expected.saturating_add(1);
        let counts = inbox.take_counts();
        self.ready.extend(counts);
        if burst.publisher.node != self.me {
            self.owes_acknowledgement |= burst.acknowledgements > 0;
            self.relays.keep(now, &burst);
        }
        // A burst that is in time must not overtake the late ones.
        if burst.age.is_zero() && !was_held_up && self.held_until.is_none() {
            self.make_ready(Arc::clone(&burst.messages), Duration::ZERO);
        } else {
            self.held_bytes += burst.bytes();
            self.of(now, burst.publisher).held.push_back((burst, now));
            self.held_until.get_or_insert(now + HELD_FOR);
            self.release_due(now);
        }
        true
    }

    /// Like [`accept`](Self::accept), for a burst that a member relays. A member relays all that it has kept, in
    /// order, so a missing burst before `relayed` is lost. That is no gap if this node has never had a burst of
    /// that publisher: this node may have started since.
    pub fn accept_relay(
        &mut self,
        now: Instant,
        carrier: Arc<Burst>,
        relayed: Arc<Burst>,
        was_held_up: bool,
    ) {
        if self.accept(now, carrier, was_held_up) && relayed.publisher.node != self.me {
            let is_known = self.of(now, relayed.publisher).expected > 0;
            self.skip_to(
                now,
                relayed.publisher,
                relayed.number,
                is_known.then_some(relayed.age),
            );
            self.accept(now, relayed, was_held_up);
        }
    }

    /// The bursts of the nodes that cannot be reached, which this node must relay in this order.
    pub fn take_relays(
        &mut self,
        now: Instant,
        is_reachable: impl Fn(&NodeId) -> bool,
    ) -> Vec<Arc<Burst>> {
        self.relays.take_due(now, is_reachable)
    }

    /// Queues messages of this age for the subscribers, without any wait.
    pub fn make_ready(&mut self, messages: BurstMessages, age: Duration) {
        if !messages.is_empty() {
            self.ready
                .push_back(ReadyBurst::Published { messages, age });
        }
    }

    /// Like [`accept`](Self::accept), and has the subscribers of the burst counted for a survey.
    pub fn accept_counted(
        &mut self,
        now: Instant,
        burst: Arc<Burst>,
        survey: u64,
        was_held_up: bool,
    ) {
        let inbox = self.of(now, burst.publisher);
        inbox.sent = inbox.sent.max(burst.number.saturating_add(1));
        self.count(burst.publisher.node, survey, Arc::clone(&burst.messages));
        self.accept(now, burst, was_held_up);
    }

    /// Has the subscribers of a sender's messages counted, when all bursts have come that the sender is known to have
    /// sent. The answer ends a `PUBLISH`, and the client's next message must not arrive before these bursts.
    pub fn count(&mut self, sender: NodeId, survey: u64, messages: BurstMessages) {
        let bytes = bytes_of(&messages);
        let count = ReadyBurst::Count {
            sender,
            survey,
            messages,
        };
        let publisher = self.processes_of(sender).next_back();
        match publisher.and_then(|publisher| self.inboxes.get_mut(&publisher)) {
            Some(inbox)
                if inbox.expected < inbox.sent && inbox.postponed_bytes < POSTPONED_BYTES_MAX =>
            {
                inbox.postponed_bytes += bytes;
                inbox.postponed.push_back((inbox.sent, count));
            }
            _ => self.ready.push_back(count),
        }
    }

    /// Answers a probe, and skips the bursts that the sender cannot repeat.
    pub fn answer(&mut self, now: Instant, node: NodeId, probe: &Probe) -> Receipt {
        let generation = probe.generation;
        let publisher = Publisher { node, generation };
        let inbox = self.of(now, publisher);
        inbox.sent = inbox.sent.max(probe.next);
        let expected = self.skip_to(now, publisher, probe.first, probe.dropped_age);
        Receipt {
            generation,
            round: probe.round,
            expected,
            is_behind: expected < probe.next,
        }
    }

    /// Gives up the bursts below `first` that have not come, and reports a gap if `lost_age` is the age of such a
    /// burst. Returns the number of the next burst to accept.
    fn skip_to(
        &mut self,
        now: Instant,
        publisher: Publisher,
        first: u64,
        lost_age: Option<Duration>,
    ) -> u64 {
        let expected = self.of(now, publisher).expected;
        if expected < first {
            let sender = publisher.node;
            self.release_all_of(now, publisher);
            (self.ready).extend(lost_age.map(|age| ReadyBurst::Gap { sender, age }));
            let inbox = self.of(now, publisher);
            inbox.expected = first;
            let counts = inbox.take_counts();
            self.ready.extend(counts);
            self.release_due(now);
        }
        expected.max(first)
    }

    /// Whether `progress` has reached all causes of a burst, except those that will never come.
    fn has_causes(&self, burst: &Burst, progress: fn(&Inbox) -> u64) -> bool {
        burst.causes.iter().all(|cause| {
            let publisher = cause.publisher();
            let is_outdated = || (self.processes_of(cause.sender)).any(|known| known > publisher);
            match self.inboxes.get(&publisher) {
                Some(inbox) => progress(inbox) >= cause.count,
                None => cause.sender == self.me || is_outdated(),
            }
        })
    }

    /// Whether enough members have acknowledged an own burst, and all that they had received before has arrived.
    /// An acknowledgement is held until that own burst is ready.
    fn is_acknowledged(&self, own: &Burst) -> bool {
        let is_own =
            |cause: &MessageCause| cause.publisher() == own.publisher && cause.count > own.number;
        let complete = (self.first_held())
            .filter(|burst| burst.causes.iter().any(is_own))
            .filter(|burst| self.has_causes(burst, |inbox| inbox.expected));
        complete.count() >= own.acknowledgements
    }

    /// The publisher of a held burst that needs to wait no longer. This node comes last, because its own burst
    /// does not name the late bursts that were published before.
    fn next_free(&self) -> Option<Publisher> {
        let free = || (self.first_held()).filter(|burst| self.has_causes(burst, Inbox::passed));
        let of_other = free().find(|burst| burst.publisher.node != self.me);
        let next = of_other.or_else(|| free().find(|own| self.is_acknowledged(own)));
        next.map(|burst| burst.publisher)
    }

    /// The first held burst of each publisher.
    fn first_held(&self) -> impl Iterator<Item = &Burst> {
        (self.inboxes.values()).filter_map(|inbox| Some(&*inbox.held.front()?.0))
    }

    /// Makes the bursts ready whose causes are ready, and all bursts if they have waited long enough.
    fn release_due(&mut self, now: Instant) {
        let Some(until) = self.held_until else {
            return;
        };
        let is_over = until <= now || self.held_bytes > HELD_BYTES_MAX;
        let overdue = |of: &Self| Some(of.first_held().next().filter(|_| is_over)?.publisher);
        while let Some(publisher) = self.next_free().or_else(|| overdue(self)) {
            self.release_first(now, publisher);
        }
    }

    /// Ends the waits that are over. Returns whether there are [bursts to relay](Self::take_relays).
    pub fn handle_timeout(&mut self, now: Instant, is_reachable: impl Fn(&NodeId) -> bool) -> bool {
        self.release_due(now);
        self.relays.handle_timeout(now, is_reachable)
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) at the latest.
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.held_until
    }

    /// Makes the first held burst of a publisher ready. Returns whether there was one.
    fn release_first(&mut self, now: Instant, publisher: Publisher) -> bool {
        let Some(inbox) = self.inboxes.get_mut(&publisher) else {
            return false;
        };
        let Some((burst, arrived)) = inbox.held.pop_front() else {
            return false;
        };
        if inbox.held.is_empty() {
            inbox.held = VecDeque::new();
        }
        self.held_bytes -= burst.bytes();
        self.held_until.take_if(|_| self.held_bytes == 0);
        let age = burst.age.saturating_add(now.since(arrived));
        self.make_ready(Arc::clone(&burst.messages), age);
        true
    }

    fn release_all_of(&mut self, now: Instant, publisher: Publisher) {
        while self.release_first(now, publisher) {}
    }

    /// How many bursts have become ready so far.
    pub fn ready_count(&self) -> usize {
        self.taken + self.ready.len()
    }

    /// Takes what is left of the first `count` bursts that have become ready, in their order.
    pub fn take_ready(&mut self, count: usize) -> Vec<ReadyBurst> {
        let left = count.saturating_sub(self.taken).min(self.ready.len());
        self.taken += left;
        let taken = Vec::from_iter(self.ready.drain(..left));
        if self.ready.is_empty() {
            self.ready.shrink_to(ROOM_KEPT);
        }
        taken
    }
}
