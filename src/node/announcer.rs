//! Published messages between nodes, and the writes that they may overtake.
//!
//! Messages travel by a reliable broadcast, for which an [`Outbox`] keeps them.
//!
//! A subscriber must find the writes that came before a message. Within a region the publisher waits
//! until they are visible. Other writes may still be on their way: those to another region, and those at
//! `write=one`. They are *announced* before the next message, and the receiver's reads and removals then
//! wait for them (`shard::required`).
//!
//! The writes of an isolated node are not announced. Their merge may take minutes, and until then no copy
//! has both those writes and the writes of the majority.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use netdb_core::clock::{Dot, DotSet, NodeId, VersionVector};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    BroadcastMessage, BurstMessages, Call, Effect, Frontier, Inboxes, NewBurst, Ordered, Outbox,
    PeerMessage, PrimaryMessage, Rank, ReadyBurst, Transmission,
};
use netdb_store::InjectedFault;

use crate::copies::Copies;

/// Sends published messages, each after a list of the earlier writes that it could overtake, and receives
/// those of other nodes.
pub struct Announcer {
    copies: Arc<Copies>,
    /// A bit for each shard with writes that this node's next message could overtake.
    unannounced: AtomicU64,
    /// The hash of each copy when its writes were last announced.
    hashes: Ordered<BTreeMap<PartitionId, u64>>,
    /// For each actor, the last unannounced write that another owner has made for a client of this
    /// node, and that no copy here has.
    elsewhere: Ordered<BTreeMap<PartitionId, VersionVector>>,
    outbox: Ordered<Outbox>,
    inboxes: Ordered<Inboxes>,
}

impl Announcer {
    pub(crate) fn new(copies: Arc<Copies>, generation: u64) -> Self {
        let me = copies.me();
        Self {
            copies,
            unannounced: AtomicU64::new(0),
            hashes: Ordered::new(Rank::Detail, BTreeMap::new()),
            elsewhere: Ordered::new(Rank::Detail, BTreeMap::new()),
            outbox: Ordered::new(Rank::Detail, Outbox::new(me, generation)),
            inboxes: Ordered::new(Rank::Detail, Inboxes::new(me)),
        }
    }

    /// Makes the next message announce the writes of all copies here, whichever node has made them.
    pub(crate) fn announce_all_writes(&self) {
        self.unannounced.store(u64::MAX, Ordering::SeqCst);
    }

    /// Makes the next message announce the writes that the copy of a partition has then. Between
    /// two messages, only the first call writes to shared memory.
    pub(crate) fn announce_writes_of(&self, id: PartitionId) {
        let bit = bit(self.copies.place_of(id));
        if self.unannounced.load(Ordering::SeqCst) & bit == 0 {
            self.unannounced.fetch_or(bit, Ordering::SeqCst);
        }
    }

    /// Makes the next message announce a write that another owner has made for a client.
    pub(crate) fn announce_write(&self, id: PartitionId, dot: Dot) {
        self.elsewhere.lock().entry(id).or_default().add(dot);
    }

    /// The writes that were to be announced since the last call.
    fn take_unannounced(&self) -> Frontier {
        let (marked, mut writes) = (self.unannounced.swap(0, Ordering::SeqCst), Vec::new());
        for (at, shard) in self.copies.shards().iter().enumerate() {
            if marked & bit(at) == 0 {
                continue;
            }
            let shard = shard.lock();
            for copy in shard.partitions().filter(|of| of.id() != SYSTEM) {
                if self.hashes.lock().insert(copy.id(), copy.clock().hash())
                    != Some(copy.clock().hash())
                {
                    let recent = copy.history().of_recent_writers();
                    writes.push((copy.id(), shard.without_backlog(copy.id(), recent)));
                }
            }
        }
        for (id, last) in std::mem::take(&mut *self.elsewhere.lock()) {
            writes.push((
                id,
                DotSet::from_iter(last.iter().map(|(actor, n)| Dot { actor, n })),
            ));
        }
        writes.retain(|(_, dots)| !dots.is_empty());
        writes
    }

    /// Whether the cluster has no other node, not even one that is away.
    pub fn is_alone(&self) -> bool {
        let view = self.copies.view();
        view.members.is_empty() && view.reachable.is_empty()
    }

    /// Sends what clients of this node publish to its subscribers and to every reachable member, and keeps it for
    /// the other members. `is_heard_here` says whether this node has subscribers for any of the messages. The members
    /// count theirs for a `survey`. The caller must carry out the effects before it publishes or
    /// [transmits](Self::transmit) again.
    pub fn publish(
        &self,
        now: Now,
        messages: BurstMessages,
        is_heard_here: bool,
        survey: Option<u64>,
        effects: &mut Vec<Effect>,
    ) {
        let call = &mut Call::new(now, effects);
        if self.is_alone() {
            return self.deliver_unnumbered(call, messages);
        }
        let acknowledgements = is_heard_here.then(|| self.acknowledgements_needed(now.mono));
        let new = NewBurst {
            messages,
            acknowledgements: acknowledgements.unwrap_or_default(),
            preceding: self.take_unannounced(),
            ..NewBurst::default()
        };
        self.broadcast(call, new, survey);
    }

    /// How many members must acknowledge a burst of this node before its own subscribers get it. After a stall,
    /// these members and this node are a majority. A node that is cut off waits for nobody.
    fn acknowledgements_needed(&self, now: Instant) -> usize {
        let (view, leases) = (self.copies.view(), self.copies.leases());
        let needed = view.members.len().div_ceil(2);
        // A node that has just woken is about to get its links back.
        let can_get_them = view.reachable.len() >= needed || leases.is_waking_at(now);
        let waits = leases.was_held_up(now) && !self.copies.breaks(InjectedFault::DeliverOwnAtOnce);
        if waits && can_get_them { needed } else { 0 }
    }

    /// Adds the causes to a burst of this node, and sends the burst.
    fn broadcast(&self, call: &mut Call<'_>, mut new: NewBurst, survey: Option<u64>) {
        let (now, writes, relayed) = (call.now().mono, new.preceding.clone(), new.relayed.clone());
        new.causes = self.inboxes.lock().take_causes();
        (new.causes).retain(|_| !self.copies.breaks(InjectedFault::IgnoreCauses));
        let mut outbox = self.outbox.lock();
        let burst = outbox.add(now, new);
        let is_flooded = outbox.probe_if_flooded();
        drop(outbox);
        let message = match survey {
            Some(survey) => BroadcastMessage::Counted {
                burst: Arc::clone(&burst),
                survey,
            },
            None => BroadcastMessage::of(Arc::clone(&burst), relayed),
        };
        for &to in &self.copies.view().reachable {
            send(call, to, writes.clone(), [message.clone()]);
        }
        if is_flooded {
            self.probe_and_repeat(call);
        }
        let was_held_up = self.copies.leases().was_held_up(now);
        self.with_inboxes(call, |inboxes| inboxes.accept(now, burst, was_held_up));
    }

    /// Has messages delivered that are no part of the broadcast.
    pub(crate) fn deliver_unnumbered(&self, call: &mut Call<'_>, messages: BurstMessages) {
        self.with_inboxes(call, |of| of.make_ready(messages, Duration::ZERO));
    }

    /// Sends what is due: relays, an acknowledgement, the bursts that members lack, and probes. The caller must carry
    /// out the effects before it [publishes](Self::publish) again.
    pub fn transmit(&self, now: Now, effects: &mut Vec<Effect>) {
        let (view, call) = (self.copies.view(), &mut Call::new(now, effects));
        let mut relays =
            (self.inboxes.lock()).take_relays(now.mono, |id| view.reachable.contains(id));
        relays.retain(|_| !self.copies.breaks(InjectedFault::RelayNothing));
        if !relays.is_empty() {
            // The writes that the lost publisher has announced are not kept with its bursts.
            self.announce_all_writes();
        }
        for relayed in relays {
            let new = NewBurst {
                preceding: self.take_unannounced(),
                relayed: Some(relayed),
                ..NewBurst::default()
            };
            self.broadcast(call, new, None);
        }
        if self.inboxes.lock().owes_acknowledgement() {
            self.broadcast(call, NewBurst::default(), None);
        }
        self.probe_and_repeat(call);
    }

    /// Sends the probes that are due, and the bursts that members lack.
    fn probe_and_repeat(&self, call: &mut Call<'_>) {
        if self.copies.breaks(InjectedFault::SendMessagesOnce) {
            return;
        }
        let (view, now) = (self.copies.view(), call.now().mono);
        let due = (self.outbox.lock()).take_due(now, |id| view.reachable.contains(id));
        for Transmission {
            to,
            preceding,
            messages,
        } in due
        {
            // This node may have become isolated since it announced the writes.
            let writes = preceding.into_iter().filter_map(|(id, dots)| {
                let dots = self.copies.shard_of(id).lock().without_backlog(id, dots);
                (!dots.is_empty()).then_some((id, dots))
            });
            send(call, to, writes.collect(), messages);
        }
    }

    /// Handles a peer's message of the broadcast.
    pub(crate) fn receive(&self, call: &mut Call<'_>, from: NodeId, message: BroadcastMessage) {
        let now = call.now().mono;
        let was_held_up = self.copies.leases().was_held_up(now);
        let accept = |inboxes: &mut Inboxes, burst| _ = inboxes.accept(now, burst, was_held_up);
        match message {
            BroadcastMessage::Published(message) => {
                self.with_inboxes(call, |of| accept(of, message.to_burst(from)))
            }
            BroadcastMessage::Burst(burst) => self.with_inboxes(call, |of| accept(of, burst)),
            BroadcastMessage::Counted { burst, survey } => self.with_inboxes(call, |of| {
                of.accept_counted(now, burst, survey, was_held_up)
            }),
            BroadcastMessage::Recount { messages, survey } => {
                self.with_inboxes(call, |of| of.count(from, survey, messages))
            }
            BroadcastMessage::Relay { carrier, relayed } => self.with_inboxes(call, |of| {
                of.accept_relay(now, carrier, relayed, was_held_up)
            }),
            BroadcastMessage::Probe(probe) => {
                let receipt = self.with_inboxes(call, |inboxes| inboxes.answer(now, from, &probe));
                send(call, from, Vec::new(), [BroadcastMessage::Receipt(receipt)]);
            }
            BroadcastMessage::Receipt(receipt) => {
                let is_due = self.outbox.lock().note_receipt(from, receipt);
                call.extend(is_due.then_some(Effect::Transmit));
            }
        }
    }

    /// Runs `work`, and adds the effects for the bursts that are then ready, and for an acknowledgement that is due.
    fn with_inboxes<T>(&self, call: &mut Call<'_>, work: impl FnOnce(&mut Inboxes) -> T) -> T {
        let inboxes = &mut *self.inboxes.lock();
        let (before, owed) = (inboxes.ready_count(), inboxes.owes_acknowledgement());
        let done = work(inboxes);
        call.extend((inboxes.owes_acknowledgement() && !owed).then_some(Effect::Transmit));
        if inboxes.ready_count() > before {
            call.effects()
                .pop_if(|last| matches!(last, Effect::Deliver(_)));
            call.push(Effect::Deliver(inboxes.ready_count()));
        }
        done
    }

    /// What is left of the first `count` bursts for the subscribers of this node. The caller must pass them on
    /// before any thread takes more.
    pub fn take_ready(&self, count: usize) -> Vec<ReadyBurst> {
        self.inboxes.lock().take_ready(count)
    }

    /// Notes that a stream to or from a peer is new.
    pub(crate) fn relinked(&self, call: &mut Call<'_>, peer: NodeId) {
        let is_due = self.outbox.lock().note_relinked(peer);
        call.extend(is_due.then_some(Effect::Transmit));
    }

    pub(crate) fn handle_timeout(&self, call: &mut Call<'_>) {
        let (view, now) = (self.copies.view(), call.now().mono);
        let is_reachable = |id: &NodeId| view.reachable.contains(id);
        let has_relays = self.with_inboxes(call, |of| of.handle_timeout(now, is_reachable));
        let mut outbox = self.outbox.lock();
        outbox.set_members(&(&view.members | &view.reachable));
        let has_probes = outbox.handle_timeout(now, is_reachable);
        call.extend((has_relays || has_probes).then_some(Effect::Transmit));
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let held_until = self.inboxes.lock().poll_timeout();
        held_until
            .into_iter()
            .chain(self.outbox.lock().poll_timeout())
            .min()
    }
}

/// Sends messages to a peer, after the writes that they must not overtake.
fn send(
    call: &mut Call<'_>,
    to: NodeId,
    preceding: Frontier,
    messages: impl IntoIterator<Item = BroadcastMessage>,
) {
    if !preceding.is_empty() {
        call.send(to, PrimaryMessage::Preceding(preceding).into());
    }
    for message in messages {
        call.send(to, PeerMessage::Broadcast(message));
    }
}

fn bit(shard: usize) -> u64 {
    1 << (shard % u64::BITS as usize)
}

#[cfg(test)]
mod tests {
    use crate::Node;

    use netdb_store::engine::Memory;
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;
    use crate::tests::support::{params, remembering};

    #[test]
    fn each_member_within_reach_is_told_once_and_sends_nothing_on() {
        let (me, peers) = (NodeId(1), [NodeId(2), NodeId(3)]);
        let now = Now {
            mono: Instant::from_elapsed(Duration::ZERO),
            wall_ms: 0,
        };
        let engine = remembering(Memory::new(), &[me, peers[0], peers[1]]);
        let rng = SmallRng::seed_from_u64(1);
        let node: Node = Node::open(&params(me), &engine, rng, now).unwrap();
        let messages = BurstMessages::from([("news".into(), "hello".into())]);
        let mut effects = Vec::new();
        (node.announcer()).publish(now, Arc::clone(&messages), true, None, &mut effects);
        assert_eq!(effects, [Effect::Deliver(1)], "nobody is within reach");

        node.cluster().reach(now, peers.into(), &mut Vec::new());
        effects.clear();
        (node.announcer()).publish(now, Arc::clone(&messages), true, None, &mut effects);
        let burst_of = |outbox: &mut Outbox| {
            let burst = outbox.add(
                now.mono,
                NewBurst {
                    messages: Arc::clone(&messages),
                    ..NewBurst::default()
                },
            );
            PeerMessage::Broadcast(BroadcastMessage::Burst(burst))
        };
        let mut own = Outbox::new(me, 1);
        let [_, second] = [(); 2].map(|()| burst_of(&mut own));
        let to = |to| Effect::Send {
            to,
            message: second.clone(),
        };
        assert_eq!(effects, [to(peers[0]), to(peers[1]), Effect::Deliver(2)]);

        effects.clear();
        let of_peer = burst_of(&mut Outbox::new(peers[0], 1));
        node.receive_all(now, peers[0], [of_peer.clone(), of_peer], &mut effects);
        assert_eq!(effects, [Effect::Deliver(3)]);
        let age = Duration::ZERO;
        let ready = ReadyBurst::Published { messages, age };
        assert_eq!(node.announcer().take_ready(4), vec![ready; 3]);
    }
}
