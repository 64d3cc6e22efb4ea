//! The way of published messages between nodes: in order, behind the writes that came before them,
//! and no faster than the links carry them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::{DatabaseOrder, Lapse, Namespace, user_key};
use netdb_store::ChangeListener;
use parking_lot::{Mutex, MutexGuard, RwLock};

use crate::core::Core;
use crate::handle::Handle;

impl Core {
    /// Publishes to every subscriber in the cluster. Returns how many subscribers this node has.
    pub(crate) fn publish(&self, channel: &Bytes, payload: &Bytes) -> usize {
        let told = self.listeners.tell(channel, payload);
        let _sending = self.message_order.send_alone();
        self.act(|_, effects| self.data.barrier().publish(channel, payload, effects));
        told
    }

    /// Publishes the messages of a script or transaction.
    pub(crate) fn publish_of_turn(&self, messages: &[(Bytes, Bytes)]) {
        // The client's earlier writes have come from its own node, over other links.
        self.data.barrier().announce_all_writes();
        for (channel, payload) in messages {
            self.publish(channel, payload);
        }
    }

    /// Passes a peer's message to the listeners, as soon as the writes before it are here.
    pub(crate) fn deliver(&self, channel: Bytes, payload: Bytes) {
        let (order, writes) = (&self.message_order, self.data.barrier().end());
        if writes.is_none() && !order.is_holding() {
            self.listeners.tell(&channel, &payload);
            return;
        }
        order.hold(HeldMessage {
            writes,
            channel,
            payload,
        });
        self.deliver_held();
    }

    /// Delivers the messages that wait no longer. Call it when writes have arrived or time has passed.
    pub(crate) fn deliver_held(&self) {
        let has_arrived = |writes| self.data.barrier().has_passed(writes);
        self.message_order.release(has_arrived, |message| {
            self.listeners.tell(&message.channel, &message.payload);
        });
    }
}

#[doc(hidden)]
impl Handle {
    /// Whether so much waits for some member that publishers and long writes should
    /// [wait](Self::await_links).
    pub fn are_links_crowded(&self) -> bool {
        self.core().links.are_crowded()
    }

    /// Waits until the links are no longer crowded. A member that takes nothing loses its
    /// link within two seconds, and is not waited for after that. A turn waits only if it has
    /// something to publish.
    pub async fn await_links(&self) {
        if self.turn().is_none_or(|turn| turn.has_published()) {
            self.core().links.eased().await;
        }
    }
}

/// Most bytes of messages that wait for writes: the longest fits. A write is awaited for a second at
/// most, and almost always for microseconds. Beyond this the oldest are delivered without it.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The order of one node's messages.
#[derive(Debug, Default)]
pub(crate) struct MessageOrder {
    sending: Mutex<()>,
    /// Locked while its messages are delivered, so that a later one cannot come between them.
    held: Mutex<HeldMessages>,
    is_holding: AtomicBool,
}

/// Messages of peers that wait for writes, oldest first.
#[derive(Debug, Default)]
struct HeldMessages {
    messages: VecDeque<HeldMessage>,
    bytes: usize,
}

/// A peer's message that cannot be delivered yet.
#[derive(Debug)]
pub(super) struct HeldMessage {
    /// The writes for which it waits, if not only for the messages before it.
    pub(super) writes: Option<u64>,
    pub(super) channel: Bytes,
    pub(super) payload: Bytes,
}

impl HeldMessage {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.payload.len()
    }
}

impl MessageOrder {
    /// Held while a message is queued, so that none slips ahead of the writes that another announces.
    pub(super) fn send_alone(&self) -> MutexGuard<'_, ()> {
        self.sending.lock()
    }

    /// Whether messages are held or being released, so that a new one must go behind them.
    pub(super) fn is_holding(&self) -> bool {
        self.is_holding.load(Ordering::SeqCst)
    }

    pub(super) fn hold(&self, message: HeldMessage) {
        let mut held = self.held.lock();
        self.is_holding.store(true, Ordering::SeqCst);
        held.bytes += message.bytes();
        held.messages.push_back(message);
    }

    /// Passes the oldest messages to `deliver`, up to the first whose writes have not arrived.
    pub(super) fn release(
        &self,
        has_arrived: impl Fn(u64) -> bool,
        deliver: impl Fn(&HeldMessage),
    ) {
        if !self.is_holding() {
            return;
        }
        let mut held = self.held.lock();
        while let Some(first) = held.messages.front() {
            let waits = first.writes.is_some_and(|writes| !has_arrived(writes));
            if waits && held.bytes <= HELD_BYTES_MAX {
                return;
            }
            deliver(first);
            let bytes = first.bytes();
            held.bytes -= bytes;
            held.messages.pop_front();
        }
        *held = HeldMessages::default();
        self.is_holding.store(false, Ordering::SeqCst);
    }
}

/// Gets a channel and a payload that was published there. Returns how many subscribers received it.
///
/// It runs on the task of the publisher or of the peer's stream, and must not block.
pub type Listener = Arc<dyn Fn(&Bytes, &Bytes) -> usize + Send + Sync>;

/// Returns the messages (channel, payload) to publish when this key of this database expires. Must
/// not block.
pub type ExpiryListener = Arc<dyn Fn(u8, &Bytes, Lapse) -> Vec<(Bytes, Bytes)> + Send + Sync>;

/// Returns what a server counts of its clients, each with its name in `INFO`. Must not block.
pub type ClientCounters = Arc<dyn Fn() -> Vec<(&'static str, u64)> + Send + Sync>;

/// How long clients have waited for one command.
#[derive(Clone, Debug)]
pub struct CommandLatency {
    /// The command, as `INFO commandstats` names it.
    pub name: String,
    /// How many calls took about each time.
    pub calls: Vec<(Duration, u64)>,
    /// All calls together.
    pub sum: Duration,
    /// The calls that got an error.
    pub failed: u64,
}

type LatencySource = Box<dyn Fn() -> Vec<CommandLatency> + Send + Sync>;

/// Names a listener that [`Listeners::remove`] can end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerId(u64);

/// All listeners: one for each server in front of the node, and for each subscription of the
/// program around it.
#[derive(Default)]
pub struct Listeners {
    counters: RwLock<Vec<ClientCounters>>,
    latencies: RwLock<Option<LatencySource>>,
    all: RwLock<Vec<(ListenerId, Listener)>>,
    last_id: AtomicU64,
    for_expired: RwLock<Vec<ExpiryListener>>,
}

impl Listeners {
    /// The messages to publish because a key has expired.
    pub(crate) fn messages_of_expired(
        &self,
        order: DatabaseOrder,
        stored: &Bytes,
        lapse: Lapse,
    ) -> Vec<(Bytes, Bytes)> {
        let database = order.database(Namespace::of(stored));
        let key = stored.slice_ref(user_key(stored));
        let for_expired = self.for_expired.read();
        for_expired
            .iter()
            .flat_map(|listener| listener(database, &key, lapse))
            .collect()
    }

    /// Passes a message to all listeners. Returns how many subscribers received it.
    pub(crate) fn tell(&self, channel: &Bytes, payload: &Bytes) -> usize {
        let listeners = self.all.read();
        listeners
            .iter()
            .map(|(_, listener)| listener(channel, payload))
            .sum()
    }

    /// Passes everything that is published in the cluster to `listener`, until it is removed.
    pub fn add(&self, listener: Listener) -> ListenerId {
        let id = ListenerId(self.last_id.fetch_add(1, Ordering::Relaxed));
        self.all.write().push((id, listener));
        id
    }

    /// Ends what [`add`](Self::add) began.
    pub fn remove(&self, id: ListenerId) {
        self.all.write().retain(|(known, _)| *known != id);
    }

    /// Has `counters` asked whenever [`client_counters`](Self::client_counters) is called.
    pub fn report_clients(&self, counters: ClientCounters) {
        self.counters.write().push(counters);
    }

    /// What the servers in front of this node count of their clients.
    pub fn client_counters(&self) -> Vec<(&'static str, u64)> {
        let counters = self.counters.read();
        counters.iter().flat_map(|counters| counters()).collect()
    }

    /// Has `source` answer [`latencies`](Self::latencies) from now on.
    pub fn report_latencies(&self, source: LatencySource) {
        *self.latencies.write() = Some(source);
    }

    /// How long the clients of this node have waited for each command.
    pub fn latencies(&self) -> Vec<CommandLatency> {
        self.latencies
            .read()
            .iter()
            .flat_map(|source| source())
            .collect()
    }
}

impl Handle {
    /// Those who hear of messages, and report of clients.
    #[doc(hidden)]
    pub fn listeners(&self) -> &Listeners {
        &self.core().listeners
    }

    /// Publishes in the whole cluster, without waiting. Returns how many subscribers this node has.
    pub fn publish(&self, channel: &Bytes, payload: &Bytes) -> usize {
        let Some(turn) = self.turn() else {
            return self.core().publish(channel, payload);
        };
        turn.publish(channel, payload);
        0
    }

    /// Passes everything that is published in the cluster to `listener`, for as long as the node
    /// lives.
    #[doc(hidden)]
    pub fn listen(&self, listener: Listener) {
        self.listeners().add(listener);
    }

    /// Publishes what `listener` returns whenever this node sees that a key has expired.
    #[doc(hidden)]
    pub fn listen_expired(&self, listener: ExpiryListener) {
        self.core().listeners.for_expired.write().push(listener);
    }

    /// Tells `listener` which keys change on this node, while
    /// [`follow_changes`](Self::follow_changes) is on.
    #[doc(hidden)]
    pub fn listen_changes(&self, listener: ChangeListener) {
        self.core().data.copies().changes().listen(listener);
    }

    /// Switches the reports of changed keys on or off.
    #[doc(hidden)]
    pub fn follow_changes(&self, is_wanted: bool) {
        self.core().data.copies().changes().want(is_wanted);
    }

    /// Whether this node gets every write of the key, from any client.
    #[doc(hidden)]
    pub fn has_copy(&self, key: &[u8]) -> bool {
        self.core().data.copies().has_copy(key)
    }
}
