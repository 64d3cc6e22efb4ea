//! Reliable broadcast of published messages (PROTOCOL R103).
//!
//! A node sends its messages in numbered [`Burst`]s to all reachable members at once, and keeps each burst in its
//! [`Outbox`]. A receiver's [`Inboxes`] accept only the next number. From time to time, and on each
//! new stream, the sender asks with a [`Probe`] how far a member has got, and sends the rest again
//! (go-back-N). If the outbox has had to drop a message that a member lacks, the probe reports that gap. If the
//! sender fails, the members that have its bursts relay them.

mod inboxes;
mod relays;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use serde::{Deserialize, Serialize};

use crate::write_wait::Frontier;

pub use inboxes::{Inboxes, ReadyBurst};

/// Most memory of the messages that members have not confirmed. Redis lets a subscriber fall behind
/// by as much.
const KEPT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// How long a message is kept for a member that is away. That outlasts pauses and short splits, and
/// frees the memory soon after a member has died.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The time between two probes of a member with unconfirmed messages.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The members are probed at once after this many bytes of messages, so that a flood keeps little memory.
const PROBE_BYTES: usize = 512 * 1024;

/// About the memory of the dots that a burst announces for one partition.
const ANNOUNCED_BYTES: usize = 256;

/// A message of the broadcast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BroadcastMessage {
    /// A burst of one message. This program sends [`Burst`](Self::Burst) instead.
    Published(Arc<NumberedMessage>),
    /// Asks which of the sender's messages the receiver has.
    Probe(Box<Probe>),
    /// The answer to a probe.
    Receipt(Receipt),
    /// What clients of the sender have published.
    Burst(Arc<Burst>),
    /// A burst of a node that the sender has lost.
    Relay {
        /// An empty burst of the sender, whose number makes the relay as reliable as a burst.
        carrier: Arc<Burst>,
        /// The burst of the lost node.
        relayed: Arc<Burst>,
    },
    /// A burst whose publishers wait for the number of subscriptions that each message reaches.
    Counted {
        /// The burst.
        burst: Arc<Burst>,
        /// The survey that gets the answer.
        survey: u64,
    },
    /// Repeats the question of a [counted](Self::Counted) burst on a new stream, and delivers nothing.
    Recount {
        /// The messages of the burst.
        messages: BurstMessages,
        /// The survey that gets the answer.
        survey: u64,
    },
}

/// The channel and the payload of each message of a burst.
pub type BurstMessages = Arc<[(Bytes, Bytes)]>;

fn bytes_of(messages: &[(Bytes, Bytes)]) -> usize {
    let texts = (messages.iter()).map(|(channel, payload)| channel.len() + payload.len());
    size_of_val(messages) + texts.sum::<usize>()
}

/// Messages that were published together, as those of a pipeline are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    publisher: Publisher,
    /// Each publisher numbers its bursts from 0.
    number: u64,
    /// The publisher keeps no burst below this number, so its receivers need not either.
    stable: u64,
    /// How long before this transmission the messages were published.
    age: Duration,
    /// The bursts of other nodes that the publisher has received since its previous burst.
    causes: Vec<MessageCause>,
    /// How many members must name this burst as a cause before the publisher's own subscribers get it.
    acknowledgements: usize,
    messages: BurstMessages,
}

/// What a node puts into its next [`Burst`].
#[derive(Debug, Default)]
pub struct NewBurst {
    /// What clients have published. Empty in a burst that only names its causes.
    pub messages: BurstMessages,
    /// The bursts of other nodes that have arrived since the node's previous burst.
    pub causes: Vec<MessageCause>,
    /// How many members must name the burst as a cause before the node's own subscribers get it.
    pub acknowledgements: usize,
    /// The writes that the messages must not overtake.
    pub preceding: Frontier,
    /// A burst of a lost node, which this burst carries.
    pub relayed: Option<Arc<Burst>>,
}

impl BroadcastMessage {
    /// What clients have published, if this message brings that to the receiver.
    pub fn published(&self) -> Option<&Burst> {
        match self {
            Self::Burst(burst)
            | Self::Counted { burst, .. }
            | Self::Relay { relayed: burst, .. } => Some(burst),
            _ => None,
        }
    }

    /// About how much memory the message takes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Recount { messages, .. } => bytes_of(messages),
            other => other.published().map_or(0, Burst::bytes),
        }
    }

    /// A burst, with the burst that it carries.
    pub fn of(burst: Arc<Burst>, relayed: Option<Arc<Burst>>) -> Self {
        match relayed {
            None => Self::Burst(burst),
            Some(relayed) => Self::Relay {
                carrier: burst,
                relayed,
            },
        }
    }
}

impl Burst {
    /// The channel and the payload of each message.
    pub fn messages(&self) -> &BurstMessages {
        &self.messages
    }

    /// About how much memory the burst takes.
    fn bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.causes[..]) + bytes_of(&self.messages)
    }

    /// The burst as it is sent again after `time`.
    fn older_by(&self, time: Duration) -> Arc<Self> {
        Arc::new(Self {
            age: self.age.saturating_add(time),
            ..self.clone()
        })
    }
}

/// One process of a node. A later process has a greater generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Publisher {
    node: NodeId,
    generation: u64,
}

/// The fields of a [`Burst`] of one message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NumberedMessage {
    generation: u64,
    number: u64,
    age: Duration,
    causes: Vec<MessageCause>,
    channel: Bytes,
    payload: Bytes,
}

impl NumberedMessage {
    /// The message as a burst of its sender.
    pub fn to_burst(&self, node: NodeId) -> Arc<Burst> {
        let generation = self.generation;
        Arc::new(Burst {
            publisher: Publisher { node, generation },
            number: self.number,
            stable: 0,
            age: self.age,
            causes: self.causes.clone(),
            acknowledgements: 0,
            messages: [(self.channel.clone(), self.payload.clone())].into(),
        })
    }
}

/// The first `count` bursts of a process, which were published before the burst that names them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MessageCause {
    sender: NodeId,
    generation: u64,
    count: u64,
}

impl MessageCause {
    fn publisher(&self) -> Publisher {
        Publisher {
            node: self.sender,
            generation: self.generation,
        }
    }
}

/// Names the bursts that a receiver should have. It follows them on the link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    generation: u64,
    /// How often the sender has repeated its bursts for this receiver.
    round: u64,
    /// The sender can repeat the bursts from this number on.
    first: u64,
    /// The number of the sender's next burst.
    next: u64,
    /// The age of the last message before `first` that the sender has dropped unconfirmed.
    dropped_age: Option<Duration>,
}

/// Tells how far the receiver of a [`Probe`] has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    generation: u64,
    round: u64,
    /// The number of the next burst that the receiver accepts.
    expected: u64,
    /// Whether the receiver lacks a burst that was sent before the probe.
    is_behind: bool,
}

/// What is due for one member.
#[derive(Debug)]
pub struct Transmission {
    /// The member.
    pub to: NodeId,
    /// The writes that the repeated bursts must not overtake.
    pub preceding: BTreeMap<PartitionId, DotSet>,
    /// The repeated bursts, if there are any, and a probe.
    pub messages: Vec<BroadcastMessage>,
}

/// The bursts of this node that some member has not confirmed.
#[derive(Debug)]
pub struct Outbox {
    me: Publisher,
    /// The bursts up to `next`, without a gap.
    kept: VecDeque<KeptBurst>,
    kept_bytes: usize,
    next: u64,
    receivers: BTreeMap<NodeId, Receiver>,
    probe_at: Option<Instant>,
    /// The bytes that were added since the last probes.
    unprobed_bytes: usize,
}

#[derive(Debug)]
struct KeptBurst {
    burst: Arc<Burst>,
    relayed: Option<Arc<Burst>>,
    published: Instant,
    preceding: Frontier,
}

impl KeptBurst {
    fn bytes(&self) -> usize {
        let relayed = self.relayed.as_ref().map_or(0, |burst| burst.bytes());
        size_of::<Self>() + self.burst.bytes() + relayed + self.preceding.len() * ANNOUNCED_BYTES
    }

    fn repeat(&self, now: Instant, into: &mut Transmission) {
        for (id, dots) in &self.preceding {
            into.preceding.entry(*id).or_default().join(dots);
        }
        let older = |burst: &Arc<Burst>| burst.older_by(now.since(self.published));
        let (burst, relayed) = (older(&self.burst), self.relayed.as_ref().map(older));
        into.messages.push(BroadcastMessage::of(burst, relayed));
    }
}

/// What the outbox knows of one member.
#[derive(Debug, Default)]
struct Receiver {
    /// The member needs no burst below this number.
    confirmed: u64,
    round: u64,
    /// When the last message was published that the outbox dropped before the member confirmed it.
    dropped: Option<Instant>,
    needs_probe: bool,
    needs_repetition: bool,
}

impl Outbox {
    /// An empty outbox of one process of a node.
    pub fn new(node: NodeId, generation: u64) -> Self {
        Self {
            me: Publisher { node, generation },
            kept: VecDeque::new(),
            kept_bytes: 0,
            next: 0,
            receivers: BTreeMap::new(),
            probe_at: None,
            unprobed_bytes: 0,
        }
    }

    /// The number of the oldest burst that is kept.
    fn first(&self) -> u64 {
        self.next - self.kept.len() as u64
    }

    /// The state of a member. A new member is owed only the bursts from now on.
    fn receiver(&mut self, id: NodeId) -> &mut Receiver {
        self.receivers.entry(id).or_insert(Receiver {
            confirmed: self.next,
            ..Receiver::default()
        })
    }

    /// Keeps the bursts from now on for these members, and forgets all other nodes.
    pub fn set_members(&mut self, members: &BTreeSet<NodeId>) {
        self.receivers.retain(|id, _| members.contains(id));
        members.iter().for_each(|id| _ = self.receiver(*id));
    }

    /// Numbers a burst, and keeps it. The caller sends it to the members that it reaches.
    pub fn add(&mut self, now: Instant, new: NewBurst) -> Arc<Burst> {
        let burst = Arc::new(Burst {
            publisher: self.me,
            number: self.next,
            stable: self.first(),
            age: Duration::ZERO,
            causes: new.causes,
            acknowledgements: new.acknowledgements,
            messages: new.messages,
        });
        let kept = KeptBurst {
            burst: Arc::clone(&burst),
            relayed: new.relayed,
            published: now,
            preceding: new.preceding,
        };
        self.kept_bytes += kept.bytes();
        self.unprobed_bytes += kept.bytes();
        self.kept.push_back(kept);
        self.next += 1;
        self.probe_at.get_or_insert(now + PROBE_INTERVAL);
        while self.kept_bytes > KEPT_BYTES_MAX {
            self.drop_oldest();
        }
        burst
    }

    /// Moves the next probes to `now` if much was added since the last ones. Returns whether it has.
    pub fn hasten_probes(&mut self, now: Instant) -> bool {
        let is_due = self.unprobed_bytes >= PROBE_BYTES && self.probe_at > Some(now);
        if is_due {
            self.probe_at = Some(now);
        }
        is_due
    }

    fn drop_oldest(&mut self) {
        let Some(oldest) = self.kept.pop_front() else {
            return;
        };
        self.kept_bytes -= oldest.bytes();
        for receiver in self.receivers.values_mut() {
            if receiver.confirmed <= oldest.burst.number && !oldest.burst.messages.is_empty() {
                receiver.dropped = Some(oldest.published);
            }
        }
    }

    /// Notes that a stream to or from a member is new. Returns whether a [transmission](Self::take_due)
    /// is due: the former stream may have lost bursts, and a new process does not know the next number.
    pub fn note_relinked(&mut self, id: NodeId) -> bool {
        let has_published = self.next > 0;
        self.receiver(id).needs_probe |= has_published;
        has_published
    }

    /// Notes the answer to a probe. Returns whether a [transmission](Self::take_due) is due.
    pub fn note_receipt(&mut self, from: NodeId, receipt: Receipt) -> bool {
        let (generation, first, next) = (self.me.generation, self.first(), self.next);
        let receiver = self.receivers.get_mut(&from);
        let Some(receiver) = receiver.filter(|_| receipt.generation == generation) else {
            return false;
        };
        receiver.confirmed = receipt.expected.clamp(receiver.confirmed, next);
        receiver.dropped.take_if(|_| receiver.confirmed >= first);
        // A probe of an earlier round left before the last repetition, which may still arrive.
        receiver.needs_repetition |= receipt.is_behind && receipt.round == receiver.round;
        receiver.needs_repetition
    }

    /// When to call [`handle_timeout`](Self::handle_timeout).
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.probe_at
    }

    /// Drops the bursts that are confirmed or too old. Returns whether a [transmission](Self::take_due) is due.
    pub fn handle_timeout(&mut self, now: Instant, is_reachable: impl Fn(&NodeId) -> bool) -> bool {
        if self.probe_at.take_if(|due| *due <= now).is_none() {
            return false;
        }
        self.unprobed_bytes = 0;
        let needed = self.receivers.values().map(|of| of.confirmed).min();
        while let Some(oldest) = self.kept.front()
            && (needed.is_none_or(|needed| oldest.burst.number < needed)
                || now.since(oldest.published) > KEPT_FOR)
        {
            self.drop_oldest();
        }
        self.kept.shrink_to(4 * self.kept.len());
        let mut is_due = false;
        for (id, receiver) in &mut self.receivers {
            receiver.needs_probe |= receiver.confirmed < self.next;
            is_due |= receiver.needs_probe && is_reachable(id);
        }
        self.probe_at = (is_due || !self.kept.is_empty()).then_some(now + PROBE_INTERVAL);
        is_due
    }

    /// The repetitions and probes for the members that can be reached. The caller must have sent all
    /// [added](Self::add) bursts, and must send these before it adds another.
    pub fn take_due(
        &mut self,
        now: Instant,
        is_reachable: impl Fn(&NodeId) -> bool,
    ) -> Vec<Transmission> {
        let (first_kept, mut due) = (self.first(), Vec::new());
        for (&to, receiver) in &mut self.receivers {
            if !(receiver.needs_probe || receiver.needs_repetition) || !is_reachable(&to) {
                continue;
            }
            let first = receiver.confirmed.max(first_kept);
            let mut transmission = Transmission {
                to,
                preceding: BTreeMap::new(),
                messages: Vec::new(),
            };
            let probe = |round, next| {
                BroadcastMessage::Probe(Box::new(Probe {
                    generation: self.me.generation,
                    round,
                    first,
                    next,
                    dropped_age: receiver.dropped.map(|published| now.since(published)),
                }))
            };
            if receiver.needs_repetition {
                // The outbox may have dropped more since the last probe, and the member must skip that first.
                transmission.messages.push(probe(receiver.round, first));
                receiver.round += 1;
                for kept in self.kept.range((first - first_kept) as usize..) {
                    kept.repeat(now, &mut transmission);
                }
            }
            transmission.messages.push(probe(receiver.round, self.next));
            (receiver.needs_probe, receiver.needs_repetition) = (false, false);
            due.push(transmission);
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::SmallRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    const SENDER: NodeId = NodeId(1);
    const MEMBER: NodeId = NodeId(2);

    fn outbox(generation: u64) -> Outbox {
        let mut outbox = Outbox::new(SENDER, generation);
        outbox.set_members(&[MEMBER].into());
        outbox
    }

    /// The numbers that the ready messages have as their channels; none for a gap.
    fn take_numbers(inboxes: &mut Inboxes) -> Vec<Option<u64>> {
        let ready = inboxes.take_ready(usize::MAX).into_iter();
        let number = |(channel, _): &(Bytes, Bytes)| str::from_utf8(channel).unwrap().parse().ok();
        Vec::from_iter(ready.flat_map(|ready| match ready {
            ReadyBurst::Published { messages, .. } => messages.iter().map(number).collect(),
            ReadyBurst::Gap { .. } => vec![None],
            ReadyBurst::Count { .. } => unreachable!(),
        }))
    }

    /// One message whose channel is a number.
    fn numbered(number: u64, payload: &Bytes) -> NewBurst {
        NewBurst {
            messages: [(number.to_string().into(), payload.clone())].into(),
            ..NewBurst::default()
        }
    }

    /// An outbox and one member, with the messages that are on their way between the two.
    struct Pair {
        now: Instant,
        outbox: Outbox,
        inboxes: Inboxes,
        under_way: VecDeque<BroadcastMessage>,
        /// The number of each delivered message; none for a gap.
        delivered: Vec<Option<u64>>,
        repeated: usize,
    }

    impl Pair {
        fn new() -> Self {
            Self {
                now: Instant::ZERO,
                outbox: outbox(7),
                inboxes: Inboxes::new(MEMBER),
                under_way: VecDeque::new(),
                delivered: Vec::new(),
                repeated: 0,
            }
        }

        fn publish(&mut self, payload: &Bytes) {
            let burst = (self.outbox).add(self.now, numbered(self.outbox.next, payload));
            self.under_way.push_back(BroadcastMessage::Burst(burst));
        }

        fn transmit(&mut self) {
            let due = self.outbox.take_due(self.now, |_| true);
            let messages = due.into_iter().flat_map(|due| due.messages);
            self.under_way.extend(messages.inspect(|message| {
                self.repeated += usize::from(matches!(message, BroadcastMessage::Burst(_)));
            }));
        }

        fn pass(&mut self, time: Duration) {
            self.now = self.now + time;
            if self.outbox.handle_timeout(self.now, |_| true) {
                self.transmit();
            }
        }

        fn receive(&mut self, message: BroadcastMessage) {
            match message {
                BroadcastMessage::Burst(burst) => _ = self.inboxes.accept(self.now, burst, false),
                BroadcastMessage::Probe(probe) => {
                    let receipt = self.inboxes.answer(self.now, SENDER, &probe);
                    self.under_way.push_back(BroadcastMessage::Receipt(receipt));
                }
                BroadcastMessage::Receipt(receipt) => {
                    if self.outbox.note_receipt(MEMBER, receipt) {
                        self.transmit();
                    }
                }
                other => unreachable!("{other:?}"),
            }
            self.delivered.extend(take_numbers(&mut self.inboxes));
        }

        /// Delivers all messages, until the outbox is empty and needs no timer.
        fn settle(&mut self) {
            for _ in 0..3 {
                while let Some(message) = self.under_way.pop_front() {
                    self.receive(message);
                }
                self.pass(PROBE_INTERVAL);
            }
            assert_eq!(self.outbox.poll_timeout(), None);
            assert_eq!((self.outbox.kept.len(), self.outbox.kept_bytes), (0, 0));
        }

        /// Publishes 200 messages on a network that loses, repeats and reorders.
        fn after_faults(seed: u64, payload: &Bytes) -> Self {
            let (mut pair, mut rng) = (Self::new(), SmallRng::seed_from_u64(seed));
            while pair.outbox.next < 200 {
                let at = rng.random_range(0..3.min(pair.under_way.len()).max(1));
                match (rng.random_range(0..20), pair.under_way.get(at).cloned()) {
                    (0..4, _) | (_, None) => pair.publish(payload),
                    (4, _) => pair.pass(PROBE_INTERVAL),
                    (5, _) => drop(pair.under_way.remove(at)),
                    (6, Some(message)) => pair.under_way.push_back(message),
                    (7, _) => pair.under_way.rotate_left(at),
                    _ => (pair.under_way.pop_front().into_iter()).for_each(|it| pair.receive(it)),
                }
            }
            pair.settle();
            pair
        }
    }

    #[test]
    fn each_message_is_delivered_once_and_in_order() {
        for seed in 0..300 {
            let pair = Pair::after_faults(seed, &"short".into());
            assert_eq!(pair.delivered, Vec::from_iter((0..200).map(Some)), "{seed}");
        }
    }

    #[test]
    fn a_gap_is_reported_exactly_where_messages_are_missing() {
        let (payload, mut gaps) = (Bytes::from(vec![0; KEPT_BYTES_MAX / 8]), 0);
        for seed in 0..300 {
            let (mut expected, mut is_after_gap) = (0, false);
            let delivered = Pair::after_faults(seed, &payload).delivered;
            for number in delivered.into_iter().chain([Some(200)]) {
                if let Some(number) = number {
                    assert!(number >= expected, "{seed}");
                    assert_eq!(number > expected, is_after_gap, "{seed}");
                    expected = number + 1;
                }
                is_after_gap = number.is_none();
                gaps += usize::from(is_after_gap);
            }
        }
        assert!(gaps > 0);
    }

    #[test]
    fn a_member_that_is_away_too_long_is_told_of_the_gap() {
        let mut pair = Pair::new();
        pair.publish(&"old".into());
        pair.pass(KEPT_FOR);
        pair.publish(&"new".into());
        pair.pass(PROBE_INTERVAL);
        pair.under_way.clear();
        pair.settle();
        assert_eq!(pair.delivered, [None, Some(1)]);
    }

    #[test]
    fn probes_that_waited_on_a_slow_link_cause_one_repetition() {
        let mut pair = Pair::new();
        pair.publish(&"lost".into());
        pair.under_way.clear();
        (0..10).for_each(|_| pair.pass(PROBE_INTERVAL));
        pair.settle();
        assert_eq!((pair.repeated, pair.delivered), (1, vec![Some(0)]));
    }

    #[test]
    fn a_flood_is_confirmed_without_a_wait_for_the_interval() {
        let (mut pair, payload) = (Pair::new(), Bytes::from(vec![0; PROBE_BYTES / 4]));
        for _ in 0..100 {
            pair.publish(&payload);
            pair.outbox.hasten_probes(pair.now);
            pair.pass(Duration::ZERO);
            while let Some(message) = pair.under_way.pop_front() {
                pair.receive(message);
            }
            assert!(pair.outbox.kept_bytes < 3 * PROBE_BYTES);
        }
    }

    #[test]
    fn a_restart_of_either_node_is_no_gap() {
        let mut pair = Pair::new();
        pair.publish(&"first".into());
        pair.settle();
        pair.inboxes = Inboxes::new(MEMBER);
        assert!(pair.outbox.note_relinked(MEMBER));
        pair.transmit();
        pair.publish(&"to a new process".into());
        pair.settle();
        pair.outbox = outbox(8);
        pair.publish(&"of a new process".into());
        pair.settle();
        assert_eq!(
            (pair.repeated, pair.delivered),
            (0, [0, 1, 0].map(Some).to_vec())
        );
    }

    const PUBLISHERS: [NodeId; 3] = [NodeId(3), NodeId(4), NodeId(5)];

    /// A node that gets all bursts in time. Its own bursts wait for [`MEMBER`], which is paused.
    struct Steady {
        outbox: Outbox,
        inboxes: Inboxes,
        waiting: VecDeque<Arc<Burst>>,
    }

    /// Sends a burst of one steady node to all.
    fn send(nodes: &mut [Steady], at: usize, new: NewBurst) {
        let causes = nodes[at].inboxes.take_causes();
        let burst = (nodes[at].outbox).add(Instant::ZERO, NewBurst { causes, ..new });
        for node in &mut *nodes {
            (node.inboxes).accept(Instant::ZERO, Arc::clone(&burst), false);
        }
        nodes[at].waiting.push_back(burst);
    }

    /// The steady nodes, when a client has published 0 to 99 through them at random.
    fn published_in_turn(rng: &mut SmallRng) -> [Steady; 3] {
        let mut nodes = PUBLISHERS.map(|id| Steady {
            outbox: Outbox::new(id, 7),
            inboxes: Inboxes::new(id),
            waiting: VecDeque::new(),
        });
        for number in 0..100 {
            send(
                &mut nodes,
                rng.random_range(0..3),
                numbered(number, &Bytes::new()),
            );
        }
        nodes
    }

    /// Passes the waiting bursts to the node that wakes, in batches of random nodes and lengths.
    fn wake(inboxes: &mut Inboxes, nodes: &mut [Steady], rng: &mut SmallRng) {
        while nodes.iter().any(|node| !node.waiting.is_empty()) {
            let (at, count) = (rng.random_range(0..nodes.len()), rng.random_range(1..40));
            for burst in std::iter::from_fn(|| nodes[at].waiting.pop_front()).take(count) {
                inboxes.accept(Instant::ZERO, burst, true);
            }
        }
        assert_eq!(inboxes.poll_timeout(), None);
    }

    #[test]
    fn a_node_that_wakes_gets_the_messages_of_all_nodes_in_their_order() {
        for seed in 0..300 {
            let (mut rng, mut inboxes) = (SmallRng::seed_from_u64(seed), Inboxes::new(MEMBER));
            wake(&mut inboxes, &mut published_in_turn(&mut rng), &mut rng);
            let all = Vec::from_iter((0..100).map(Some));
            assert_eq!(take_numbers(&mut inboxes), all, "{seed}");
        }
    }

    /// The client publishes 100 through the node that has just woken, and then 101 through a steady node.
    #[test]
    fn the_own_message_of_a_node_that_wakes_takes_its_place_among_the_late_ones() {
        for seed in 0..300 {
            let (mut rng, mut inboxes) = (SmallRng::seed_from_u64(seed), Inboxes::new(MEMBER));
            let mut nodes = published_in_turn(&mut rng);
            let new = NewBurst {
                acknowledgements: 2,
                ..numbered(100, &Bytes::new())
            };
            let own = Outbox::new(MEMBER, 7).add(Instant::ZERO, new);
            inboxes.accept(Instant::ZERO, Arc::clone(&own), true);
            for node in &mut nodes {
                (node.inboxes).accept(Instant::ZERO, Arc::clone(&own), false);
            }
            send(&mut nodes, 0, numbered(101, &Bytes::new()));
            let owing = nodes.each_ref().map(|of| of.inboxes.owes_acknowledgement());
            assert_eq!(owing, [false, true, true]);
            send(&mut nodes, 1, NewBurst::default());
            wake(&mut inboxes, &mut nodes, &mut rng);
            let all = Vec::from_iter((0..=101).map(Some));
            assert_eq!(take_numbers(&mut inboxes), all, "{seed}");
        }
    }

    /// The member has got a random part of the bursts of the node that fails.
    #[test]
    fn the_relays_of_one_member_replace_the_bursts_of_a_node_that_has_failed() {
        for seed in 0..300 {
            let (mut rng, mut inboxes) = (SmallRng::seed_from_u64(seed), Inboxes::new(MEMBER));
            let [mut failed, mut relaying, other] = published_in_turn(&mut rng);
            failed.waiting.truncate(rng.random_range(0..10));
            for burst in failed
                .waiting
                .into_iter()
                .chain(other.waiting)
                .chain(relaying.waiting)
            {
                inboxes.accept(Instant::ZERO, burst, true);
            }
            for relayed in (relaying.inboxes).take_relays(Instant::ZERO, |id| *id != PUBLISHERS[0])
            {
                let carrier = relaying.outbox.add(Instant::ZERO, NewBurst::default());
                inboxes.accept_relay(Instant::ZERO, carrier, relayed, true);
            }
            let all = Vec::from_iter((0..100).map(Some));
            assert_eq!(take_numbers(&mut inboxes), all, "{seed}");
        }
    }

    #[test]
    fn a_relay_that_skips_bursts_is_a_gap_unless_the_publisher_is_unknown() {
        let mut failed = Outbox::new(PUBLISHERS[0], 7);
        let [first, _, third] =
            [0, 1, 2].map(|number| failed.add(Instant::ZERO, numbered(number, &Bytes::new())));
        for (known, numbers) in [
            (Some(first), vec![Some(0), None, Some(2)]),
            (None, vec![Some(2)]),
        ] {
            let mut inboxes = Inboxes::new(MEMBER);
            if let Some(burst) = known {
                inboxes.accept(Instant::ZERO, burst, false);
            }
            let carrier = outbox(7).add(Instant::ZERO, NewBurst::default());
            inboxes.accept_relay(Instant::ZERO, carrier, Arc::clone(&third), false);
            assert_eq!(take_numbers(&mut inboxes), numbers);
        }
    }

    #[test]
    fn the_loss_of_an_empty_burst_is_no_gap() {
        let mut pair = Pair::new();
        pair.outbox.add(pair.now, NewBurst::default());
        pair.pass(2 * KEPT_FOR);
        pair.publish(&"new".into());
        pair.settle();
        assert_eq!(pair.delivered, [Some(1)]);
    }

    #[test]
    fn only_late_messages_wait_for_a_node_that_has_died_and_not_for_long() {
        for age in [Duration::ZERO, PROBE_INTERVAL] {
            let mut inboxes = Inboxes::new(MEMBER);
            let [Steady { waiting: sent, .. }, ..] =
                published_in_turn(&mut SmallRng::seed_from_u64(1));
            let count = sent.len();
            for burst in sent {
                inboxes.accept(Instant::ZERO, burst.older_by(age), false);
            }
            assert_eq!(inboxes.ready_count() == count, age.is_zero());
            inboxes.handle_timeout(Instant::ZERO + inboxes::HELD_FOR, |_| true);
            assert_eq!(
                (inboxes.ready_count(), inboxes.poll_timeout()),
                (count, None)
            );
        }
    }
}
