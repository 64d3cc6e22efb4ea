//! Outboxes and inboxes together, on a network that loses, repeats and reorders.

use std::collections::VecDeque;

use netdb_core::machine::Instant;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::outbox::{PROBE_BYTES, PROBE_INTERVAL};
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
        let burst = (self.outbox).add(self.now, numbered(self.outbox.next_number(), payload));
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
        assert_eq!(self.outbox.kept_bytes(), 0);
    }

    /// Publishes 200 messages on a network that loses, repeats and reorders.
    fn after_faults(seed: u64, payload: &Bytes) -> Self {
        let (mut pair, mut rng) = (Self::new(), SmallRng::seed_from_u64(seed));
        while pair.outbox.next_number() < 200 {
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
        if pair.outbox.probe_if_flooded() {
            pair.transmit();
        }
        while let Some(message) = pair.under_way.pop_front() {
            pair.receive(message);
        }
        assert!(pair.outbox.kept_bytes() < PROBE_BYTES);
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
        for relayed in (relaying.inboxes).take_relays(Instant::ZERO, |id| *id != PUBLISHERS[0]) {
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

/// The stream that had the first burst is replaced. The second burst and both questions take the new stream.
#[test]
fn a_count_is_not_answered_before_its_burst_has_come() {
    let mut pair = Pair::new();
    let [lost, next] =
        [0, 1].map(|number| pair.outbox.add(pair.now, numbered(number, &Bytes::new())));
    assert!(pair.outbox.note_relinked(MEMBER));
    pair.transmit();
    let probe = pair.under_way.pop_front().unwrap();
    pair.receive(probe);
    let (now, inboxes) = (pair.now, &mut pair.inboxes);
    inboxes.count(SENDER, 1, Arc::clone(lost.messages()));
    inboxes.accept_counted(now, Arc::clone(&next), 2, false);
    assert_eq!(inboxes.ready_count(), 0);
    inboxes.accept(now, lost, false);
    inboxes.accept(now, next, false);
    let surveys = inboxes
        .take_ready(usize::MAX)
        .into_iter()
        .map(|ready| match ready {
            ReadyBurst::Count { survey, .. } => Some(survey),
            _ => None,
        });
    assert_eq!(Vec::from_iter(surveys), [None, Some(1), Some(2), None]);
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
        let [Steady { waiting: sent, .. }, ..] = published_in_turn(&mut SmallRng::seed_from_u64(1));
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
