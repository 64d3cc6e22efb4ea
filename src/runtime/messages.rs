//! Delivers published messages to the listeners of this node.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::object::{Lapse, Namespace, user_key};
use netdb_node::Node;
use netdb_store::{ChangeListener, Changes};
use parking_lot::RwLock;

use crate::system::clock::since_boot;

/// Gets what is published in the cluster. Its methods run on the task of the publisher or of a peer's
/// stream, and must not block.
pub trait Listener: Send + Sync {
    /// How many subscriptions a message to this channel would reach now.
    fn receivers(&self, channel: &Bytes) -> usize;

    /// Whether the subscriptions also count for a `PUBLISH` on another node. Those of Redis clients do.
    fn counts_for_peers(&self) -> bool {
        false
    }

    /// Passes a message to the subscriptions that [precede](Subscribed::precedes) it.
    fn deliver(&self, channel: &Bytes, payload: &Bytes, age: Duration);

    /// Notes that messages to unknown channels were lost, of which the last has this age.
    fn note_gap(&self, age: Duration);
}

/// When a subscription began. A message may come late, and must not reach a client that has subscribed
/// since: that client may have had the message through another node.
#[derive(Clone, Copy, Debug)]
pub struct Subscribed(Duration);

impl Subscribed {
    /// The present moment.
    pub fn now() -> Self {
        Self(since_boot())
    }

    /// Whether the subscription existed when a message of this age was published.
    pub fn precedes(self, age: Duration) -> bool {
        age.is_zero() || since_boot().saturating_sub(self.0) >= age
    }
}

/// Returns the messages (channel, payload) to publish when this key of this database expires. Must
/// not block.
pub type ExpiryListener = Arc<dyn Fn(u8, &Bytes, Lapse) -> Vec<(Bytes, Bytes)> + Send + Sync>;

/// Names a listener that [`Messages::unlisten`] can end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenerId(u64);

/// The published messages of one node, and who listens to them.
pub struct Messages {
    node: Arc<Node>,
    /// One for each server in front of the node, and for each subscription of the program around it.
    listeners: RwLock<Vec<(ListenerId, Arc<dyn Listener>)>>,
    last_id: AtomicU64,
    for_expired: RwLock<Vec<ExpiryListener>>,
}

impl Messages {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            listeners: RwLock::default(),
            last_id: AtomicU64::new(0),
            for_expired: RwLock::default(),
        }
    }

    /// How many subscriptions on this node a message to this channel would reach now.
    pub(crate) fn receivers(&self, channel: &Bytes) -> usize {
        let listeners = self.listeners.read();
        (listeners.iter())
            .map(|(_, listener)| listener.receivers(channel))
            .sum()
    }

    /// How many subscriptions on this node each of another node's messages would reach now.
    pub(crate) fn counts_for_peer(&self, messages: &[(Bytes, Bytes)]) -> Vec<u64> {
        let (listeners, mut counts) = (self.listeners.read(), Vec::with_capacity(messages.len()));
        for alike in messages.chunk_by(|one, next| one.0 == next.0) {
            let counting = listeners.iter().filter(|(_, of)| of.counts_for_peers());
            let count: usize = counting.map(|(_, of)| of.receivers(&alike[0].0)).sum();
            counts.extend(alike.iter().map(|_| count as u64));
        }
        counts
    }

    /// Passes messages of this age to all listeners.
    pub(crate) fn tell(&self, messages: &[(Bytes, Bytes)], age: Duration) {
        for (_, listener) in &*self.listeners.read() {
            for (channel, payload) in messages {
                listener.deliver(channel, payload, age);
            }
        }
    }

    /// Tells all listeners that messages were lost, of which the last has this age.
    pub(crate) fn tell_gap(&self, age: Duration) {
        (self.listeners.read().iter()).for_each(|(_, listener)| listener.note_gap(age));
    }

    /// Passes everything that is published in the cluster to `listener`, until it is removed.
    pub fn listen(&self, listener: Arc<dyn Listener>) -> ListenerId {
        let id = ListenerId(self.last_id.fetch_add(1, Relaxed));
        self.listeners.write().push((id, listener));
        id
    }

    /// Ends what [`listen`](Self::listen) began.
    pub fn unlisten(&self, id: ListenerId) {
        self.listeners.write().retain(|(known, _)| *known != id);
    }

    /// Publishes what `listener` returns whenever this node sees that a key has expired.
    pub fn listen_expired(&self, listener: ExpiryListener) {
        self.for_expired.write().push(listener);
    }

    /// The notifications about keys that change on this node.
    pub fn changes(&self) -> &Changes {
        self.node.copies().changes()
    }

    /// Adds a `listener` for every change of the system partition on this node. Earlier listeners
    /// stay.
    pub fn listen_system(&self, listener: ChangeListener) {
        let changes = self.node.copies().system_changes();
        changes.listen_too(listener);
        changes.want(true);
    }

    /// The messages to publish because a key has expired.
    pub(crate) fn of_expired(&self, stored: &Bytes, lapse: Lapse) -> Vec<(Bytes, Bytes)> {
        let database = self
            .node
            .copies()
            .database_order(|| ())
            .database(Namespace::of(stored));
        let key = stored.slice_ref(user_key(stored));
        self.for_expired
            .read()
            .iter()
            .flat_map(|listener| listener(database, &key, lapse))
            .collect()
    }
}
