//! The way of published messages: at once to the listeners of this node, and to the other members in
//! order, behind the writes that came before them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use netdb_core::object::{Lapse, Namespace, user_key};
use netdb_node::{Effect, Node};
use netdb_store::{ChangeListener, Changes};
use parking_lot::{Mutex, RwLock};

/// Most bytes of messages that wait for writes: the longest fits. A write is awaited for a second at
/// most, and almost always for microseconds. Beyond this the oldest are delivered without it.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Messages of peers that wait for writes, oldest first.
#[derive(Debug, Default)]
struct HeldMessages {
    messages: VecDeque<HeldMessage>,
    bytes: usize,
}

/// A peer's message that cannot be delivered yet.
#[derive(Debug)]
struct HeldMessage {
    /// The writes for which it waits, if not only for the messages before it.
    writes: Option<u64>,
    channel: Bytes,
    payload: Bytes,
}

impl HeldMessage {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.channel.len() + self.payload.len()
    }
}

/// Gets a channel and a payload that was published there. Returns how many subscribers received it.
///
/// It runs on the task of the publisher or of the peer's stream, and must not block.
pub type Listener = Arc<dyn Fn(&Bytes, &Bytes) -> usize + Send + Sync>;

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
    listeners: RwLock<Vec<(ListenerId, Listener)>>,
    last_id: AtomicU64,
    for_expired: RwLock<Vec<ExpiryListener>>,
    /// Held while a message is queued, so that none slips ahead of the writes that another announces.
    sending: Mutex<()>,
    /// Locked while its messages are delivered, so that a later one cannot come between them.
    held: Mutex<HeldMessages>,
    /// Whether messages are held or being released, so that a new one must go behind them.
    is_holding: AtomicBool,
}

impl Messages {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            listeners: RwLock::default(),
            last_id: AtomicU64::new(0),
            for_expired: RwLock::default(),
            sending: Mutex::default(),
            held: Mutex::default(),
            is_holding: AtomicBool::new(false),
        }
    }

    /// Passes a message to all listeners. Returns how many subscribers received it.
    fn tell(&self, channel: &Bytes, payload: &Bytes) -> usize {
        let listeners = self.listeners.read();
        listeners
            .iter()
            .map(|(_, listener)| listener(channel, payload))
            .sum()
    }

    /// Passes everything that is published in the cluster to `listener`, until it is removed.
    pub fn listen(&self, listener: Listener) -> ListenerId {
        let id = ListenerId(self.last_id.fetch_add(1, Ordering::Relaxed));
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

    /// Tells which keys change on this node.
    pub fn changes(&self) -> &Changes {
        self.node.copies().changes()
    }

    /// Tells `listener` of every change of the cluster's own data that comes to this node. Earlier
    /// listeners stay.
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
        let for_expired = self.for_expired.read();
        for_expired
            .iter()
            .flat_map(|listener| listener(database, &key, lapse))
            .collect()
    }

    /// Tells this node's listeners, and has `send` queue the messages for the other members. Returns how
    /// many subscribers this node has.
    pub(crate) fn publish(
        &self,
        channel: &Bytes,
        payload: &Bytes,
        send: impl FnOnce(Vec<Effect>),
    ) -> usize {
        let told = self.tell(channel, payload);
        let (_sending, mut effects) = (self.sending.lock(), Vec::new());
        self.node.barrier().publish(channel, payload, &mut effects);
        send(effects);
        told
    }

    /// Passes a peer's message to the listeners, as soon as the writes before it are here.
    pub(crate) fn deliver(&self, channel: Bytes, payload: Bytes) {
        let writes = self.node.barrier().end();
        if writes.is_none() && !self.is_holding.load(Ordering::SeqCst) {
            self.tell(&channel, &payload);
            return;
        }
        let (message, mut held) = (
            HeldMessage {
                writes,
                channel,
                payload,
            },
            self.held.lock(),
        );
        self.is_holding.store(true, Ordering::SeqCst);
        held.bytes += message.bytes();
        held.messages.push_back(message);
        drop(held);
        self.deliver_held();
    }

    /// Delivers the oldest messages, up to the first whose writes have not arrived. Call this when
    /// writes have arrived or time has passed.
    pub(crate) fn deliver_held(&self) {
        if !self.is_holding.load(Ordering::SeqCst) {
            return;
        }
        let mut held = self.held.lock();
        while let Some(first) = held.messages.front() {
            let waits = first
                .writes
                .is_some_and(|writes| !self.node.barrier().has_passed(writes));
            if waits && held.bytes <= HELD_BYTES_MAX {
                return;
            }
            self.tell(&first.channel, &first.payload);
            held.bytes -= first.bytes();
            held.messages.pop_front();
        }
        *held = HeldMessages::default();
        self.is_holding.store(false, Ordering::SeqCst);
    }
}
