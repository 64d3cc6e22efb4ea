//! The receiving side of the broadcast.
//!
//! A `PUBLISH` is answered when the running members have delivered its message, so messages that come in time are in
//! order. Late messages come from each sender in one batch. They wait for their causes, which merges the
//! batches in the order of publishing (causal broadcast, PROTOCOL R109).

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;

use super::{KEPT_BYTES_MAX, MessageCause, NumberedMessage, Probe, Receipt};

/// How long late messages wait for their causes, whose node may have died. After a split the links come back one
/// by one, up to three seconds apart.
pub(super) const HELD_FOR: Duration = Duration::from_secs(4);

/// Most memory of the messages that wait for their causes: all that four senders can have kept.
const HELD_BYTES_MAX: usize = 4 * KEPT_BYTES_MAX;

/// The capacity that the queue of ready messages keeps: the messages of a full frame.
const ROOM_KEPT: usize = 1_024;

/// What the subscribers of this node must be told next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadyMessage {
    /// A message that a client of another node has published.
    Published {
        /// The channel.
        channel: Bytes,
        /// The payload.
        payload: Bytes,
        /// How long ago the message was published, at least. Later subscriptions do not get it.
        age: Duration,
    },
    /// This node will never get some messages.
    Gap {
        /// The node that has published the messages.
        sender: NodeId,
        /// How long ago the last of the messages was published.
        age: Duration,
    },
}

/// The messages of the other nodes, from their arrival until the subscribers get them.
#[derive(Debug)]
pub struct Inboxes {
    me: NodeId,
    inboxes: BTreeMap<NodeId, Inbox>,
    /// The memory of the messages that wait for their causes, and when they stop waiting.
    held_bytes: usize,
    held_until: Option<Instant>,
    /// In the order of delivery. Bounded, because the task that adds entries takes them out before it reads on.
    ready: VecDeque<ReadyMessage>,
    /// How many ready messages were taken so far.
    taken: usize,
}

/// The messages of one other node.
#[derive(Debug, Default)]
struct Inbox {
    generation: u64,
    /// The number of the next message to accept.
    expected: u64,
    /// What `expected` was when a message of this node last named the sender as a cause.
    named: u64,
    /// The messages just below `expected` that are not ready, each with the time of its arrival.
    held: VecDeque<(NumberedMessage, Instant)>,
}

impl Inbox {
    /// Whether the sender's messages up to a cause are ready, or will never come.
    fn has_passed(&self, cause: &MessageCause) -> bool {
        let ready_count = self.expected - self.held.len() as u64;
        (self.generation, ready_count) >= (cause.generation, cause.count)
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
            ready: VecDeque::new(),
            taken: 0,
        }
    }

    /// The inbox for a process. A node handles no message of a peer's former stream after those of its new
    /// one, so another generation is a later one.
    fn of(&mut self, now: Instant, sender: NodeId, generation: u64) -> &mut Inbox {
        if self
            .inboxes
            .get(&sender)
            .is_some_and(|of| of.generation != generation)
        {
            self.release_all_of(now, sender);
            self.inboxes.remove(&sender);
        }
        self.inboxes.entry(sender).or_insert_with(|| Inbox {
            generation,
            ..Inbox::default()
        })
    }

    /// The causes of this node's next message: what has arrived since its last message, which names the rest.
    pub fn take_causes(&mut self) -> Vec<MessageCause> {
        let changed = (self.inboxes.iter_mut()).filter(|(_, inbox)| inbox.named != inbox.expected);
        Vec::from_iter(changed.map(|(&sender, inbox)| {
            inbox.named = inbox.expected;
            MessageCause {
                sender,
                generation: inbox.generation,
                count: inbox.expected,
            }
        }))
    }

    /// Takes a message if it is the next one of its sender. On a node that `was_held_up` by a stall, every
    /// message counts as late.
    pub fn accept(
        &mut self,
        now: Instant,
        from: NodeId,
        message: NumberedMessage,
        was_held_up: bool,
    ) {
        let inbox = self.of(now, from, message.generation);
        if message.number != inbox.expected {
            return;
        }
        inbox.expected = inbox.expected.saturating_add(1);
        // A message that is in time must not overtake the late ones.
        if message.age.is_zero() && !was_held_up && self.held_until.is_none() {
            return self.ready.push_back(ready(message, Duration::ZERO));
        }
        self.held_bytes += message.bytes();
        self.held_until.get_or_insert(now + HELD_FOR);
        (self.of(now, from, message.generation).held).push_back((message, now));
        self.release_due(now);
    }

    /// Takes a message without a number, which waits for nothing.
    pub fn accept_unnumbered(&mut self, channel: Bytes, payload: Bytes) {
        let age = Duration::ZERO;
        (self.ready).push_back(ReadyMessage::Published {
            channel,
            payload,
            age,
        });
    }

    /// Answers a probe, and skips the messages that the sender cannot repeat.
    pub fn answer(&mut self, now: Instant, sender: NodeId, probe: &Probe) -> Receipt {
        let known = self.of(now, sender, probe.generation).expected;
        if known < probe.first {
            self.release_all_of(now, sender);
            (self.ready).extend(
                probe
                    .dropped_age
                    .map(|age| ReadyMessage::Gap { sender, age }),
            );
            self.of(now, sender, probe.generation).expected = probe.first;
            self.release_due(now);
        }
        let expected = known.max(probe.first);
        Receipt {
            generation: probe.generation,
            round: probe.round,
            expected,
            is_behind: expected < probe.next,
        }
    }

    /// Whether a sender has a held message whose causes are all ready.
    fn is_free(&self, inbox: &Inbox) -> bool {
        let is_ready = |cause: &MessageCause| {
            let sender = self.inboxes.get(&cause.sender);
            cause.sender == self.me || sender.is_some_and(|inbox| inbox.has_passed(cause))
        };
        (inbox.held.front()).is_some_and(|(message, _)| message.causes.iter().all(is_ready))
    }

    /// Makes the messages ready whose causes are ready, and all messages if they have waited long enough.
    pub fn release_due(&mut self, now: Instant) {
        let Some(until) = self.held_until else {
            return;
        };
        let is_over = until <= now || self.held_bytes > HELD_BYTES_MAX;
        let first = |of: &Self, holds: &dyn Fn(&Inbox) -> bool| {
            (of.inboxes.iter()).find_map(|(sender, inbox)| holds(inbox).then_some(*sender))
        };
        while let Some(sender) = first(self, &|inbox| self.is_free(inbox))
            .or_else(|| first(self, &|inbox| is_over && !inbox.held.is_empty()))
        {
            self.release_first(now, sender);
        }
    }

    /// When to call [`release_due`](Self::release_due).
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.held_until
    }

    /// Makes the first held message of a sender ready. Returns whether there was one.
    fn release_first(&mut self, now: Instant, sender: NodeId) -> bool {
        let Some(inbox) = self.inboxes.get_mut(&sender) else {
            return false;
        };
        let Some((message, arrived)) = inbox.held.pop_front() else {
            return false;
        };
        if inbox.held.is_empty() {
            inbox.held = VecDeque::new();
        }
        self.held_bytes -= message.bytes();
        self.held_until.take_if(|_| self.held_bytes == 0);
        self.ready.push_back(ready(message, now.since(arrived)));
        true
    }

    fn release_all_of(&mut self, now: Instant, sender: NodeId) {
        while self.release_first(now, sender) {}
    }

    /// How many messages have become ready so far.
    pub fn ready_count(&self) -> usize {
        self.taken + self.ready.len()
    }

    /// Takes what is left of the first `count` messages that have become ready, in their order.
    pub fn take_ready(&mut self, count: usize) -> Vec<ReadyMessage> {
        let left = count.saturating_sub(self.taken).min(self.ready.len());
        self.taken += left;
        let taken = Vec::from_iter(self.ready.drain(..left));
        if self.ready.is_empty() {
            self.ready.shrink_to(ROOM_KEPT);
        }
        taken
    }
}

fn ready(message: NumberedMessage, waited: Duration) -> ReadyMessage {
    ReadyMessage::Published {
        channel: message.channel,
        payload: message.payload,
        age: message.age.saturating_add(waited),
    }
}
