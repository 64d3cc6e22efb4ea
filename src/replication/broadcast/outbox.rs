//! The sending side of the broadcast.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;

use super::{
    BroadcastMessage, Burst, KEPT_BYTES_MAX, KEPT_FOR, NewBurst, Probe, Publisher, Receipt,
};
use crate::write_wait::Frontier;

/// The time between two probes of a member with unconfirmed messages.
pub(super) const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The members are probed at once after this many bytes of bursts. All nodes keep a burst until it is confirmed, and
/// a flood is faster if that memory is still in the processor's cache.
pub(super) const PROBE_BYTES: usize = 64 * 1024;

/// About the memory of the dots that a burst announces for one partition.
const ANNOUNCED_BYTES: usize = 256;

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

    #[cfg(test)]
    pub(super) fn kept_bytes(&self) -> usize {
        self.kept_bytes
    }

    #[cfg(test)]
    pub(super) fn next_number(&self) -> u64 {
        self.next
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

    /// Makes probes due if much was added since the last ones. Returns whether a [transmission](Self::take_due) is due.
    pub fn probe_if_flooded(&mut self) -> bool {
        let is_due = self.unprobed_bytes >= PROBE_BYTES;
        if is_due {
            self.unprobed_bytes = 0;
            (self.receivers.values_mut()).for_each(|receiver| receiver.needs_probe = true);
        }
        is_due
    }

    /// Drops the bursts that all members have.
    fn drop_confirmed(&mut self) {
        let needed = self.receivers.values().map(|of| of.confirmed).min();
        for _ in self.first()..needed.unwrap_or(self.next) {
            self.drop_oldest();
        }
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
        let is_due = receiver.needs_repetition;
        self.drop_confirmed();
        is_due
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
        self.drop_confirmed();
        while (self.kept.front()).is_some_and(|oldest| now.since(oldest.published) > KEPT_FOR) {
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
