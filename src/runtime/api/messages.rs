//! The way of published messages between nodes: in order, behind the writes that came before them,
//! and no faster than the links carry them.

use bytes::Bytes;

use super::message_order::HeldMessage;
use crate::Handle;
use crate::core::Core;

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
