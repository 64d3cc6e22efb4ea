//! Publishing: at once to the listeners of this node, over links to the other members.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::{DatabaseOrder, Lapse, Namespace, user_key};
use netdb_store::ChangeListener;
use parking_lot::RwLock;

use crate::Handle;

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
