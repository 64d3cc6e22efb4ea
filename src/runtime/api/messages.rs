//! The way of published messages between nodes: in order, behind the writes that came before them,
//! and no faster than the links carry them.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use netdb_node::Effect;
use netdb_node::replication::PeerMessage;
use parking_lot::Mutex;

use crate::Handle;
use crate::core::Core;

/// Most bytes of messages that wait for writes: the longest fits. A write is awaited for a second
/// at most, and almost always for microseconds. Beyond this the oldest are delivered without it.
const HELD_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Keeps published messages in order, on their way out and on their way in.
#[derive(Debug, Default)]
pub(crate) struct MessageOrder {
    /// Held while a message is queued, so that none slips ahead of the writes that another announces.
    sending: Mutex<()>,
    /// Locked while its messages are delivered, so that a later one cannot come between them.
    held: Mutex<HeldMessages>,
    /// Whether messages are held, or are being delivered from there.
    is_holding: AtomicBool,
}

/// Messages of peers that wait for writes, oldest first.
#[derive(Debug, Default)]
struct HeldMessages {
    messages: VecDeque<HeldMessage>,
    bytes: usize,
}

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

impl Core {
    /// Publishes to every subscriber in the cluster. Returns how many subscribers this node has.
    pub(crate) fn publish(&self, channel: &Bytes, payload: &Bytes) -> usize {
        let told = self.listeners.tell(channel, payload);
        let _sending = self.message_order.sending.lock();
        self.act(|_, effects| self.data.publish(channel, payload, effects));
        told
    }

    /// Carries out the effects of a turn, and publishes its messages: after its writes, and before its
    /// reply and the next turn.
    pub(crate) fn publish_among(&self, mut effects: Vec<Effect>, messages: &[(Bytes, Bytes)]) {
        if !messages.is_empty() {
            let is_of_primary = |effect: &&Effect| match effect {
                Effect::Send { message, .. } => matches!(message, PeerMessage::Primary(_)),
                _ => false,
            };
            let writes = effects.iter().take_while(is_of_primary).count();
            self.execute(effects.drain(..writes));
            // The client's earlier writes have come from its own node, over other links.
            self.data.announce_all_writes();
        }
        for (channel, payload) in messages {
            self.publish(channel, payload);
        }
        self.execute(effects);
    }

    /// Passes a peer's message to the listeners, as soon as the writes before it are here.
    pub(crate) fn deliver(&self, channel: Bytes, payload: Bytes) {
        let (order, writes) = (&self.message_order, self.data.awaited_writes());
        if writes.is_none() && !order.is_holding.load(Ordering::SeqCst) {
            self.listeners.tell(&channel, &payload);
            return;
        }
        let message = HeldMessage {
            writes,
            channel,
            payload,
        };
        let mut held = order.held.lock();
        order.is_holding.store(true, Ordering::SeqCst);
        held.bytes += message.bytes();
        held.messages.push_back(message);
        drop(held);
        self.deliver_held();
    }

    /// Delivers the messages that wait no longer. Call it when writes have arrived or time has passed.
    pub(crate) fn deliver_held(&self) {
        let order = &self.message_order;
        if !order.is_holding.load(Ordering::SeqCst) {
            return;
        }
        let mut held = order.held.lock();
        while let Some(first) = held.messages.front() {
            let waits = first.writes.is_some_and(|end| !self.data.has_awaited(end));
            if waits && held.bytes <= HELD_BYTES_MAX {
                return;
            }
            self.listeners.tell(&first.channel, &first.payload);
            let bytes = first.bytes();
            held.bytes -= bytes;
            held.messages.pop_front();
        }
        *held = HeldMessages::default();
        order.is_holding.store(false, Ordering::SeqCst);
    }
}

#[doc(hidden)]
impl Handle {
    /// Whether so many published messages wait for some member that publishers should
    /// [wait](Self::await_links).
    pub fn are_links_crowded(&self) -> bool {
        self.core().links.are_crowded()
    }

    /// Waits until the links have room for published messages. A member that takes nothing loses its
    /// link within two seconds, and is not waited for after that. A turn waits only if it has
    /// something to publish.
    pub async fn await_links(&self) {
        let is_silent = self.turn.as_ref().is_some_and(|turn| {
            let turn = turn.lock();
            turn.as_ref().is_none_or(|turn| turn.published.is_empty())
        });
        if !is_silent {
            self.core().links.eased().await;
        }
    }
}
