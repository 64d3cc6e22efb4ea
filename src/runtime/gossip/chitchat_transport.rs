//! The transport of the node facts: chitchat's messages travel in the node's own sealed datagrams.
//!
//! The membership task opens each datagram and puts its content into an inbox. Reassembly and
//! decoding, which decompresses, run on chitchat's own server task. Only authentic data reaches
//! chitchat.

use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context;
use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{ChitchatMessage, Deserializable, Serializable};
use tokio::sync::mpsc;

use super::udp_sender::Outbox;
use crate::clock::NodeId;
use crate::membership::Packet;
use crate::runtime::core::{Arrival, Core};
use crate::runtime::counters::Counters;
use crate::runtime::system::clock::TimeSource;
use crate::wire::{Datagram, Fragmenter, Reassembler};

/// Datagrams about node facts that may wait for their reader. In each round, a few peers send three
/// messages each, of about fifty datagrams at most.
const INBOX_MAX: usize = 256;

/// Creates chitchat's socket.
pub(crate) struct FactsTransport {
    pub(crate) core: Arc<Core>,
    pub(crate) outbox: Arc<Outbox>,
}

#[async_trait]
impl Transport for FactsTransport {
    async fn open(&self, _listen_addr: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let (sender, arrivals) = mpsc::channel(INBOX_MAX);
        *self.core.inbox.lock() = Some(sender);
        Ok(Box::new(FactsSocket {
            arrivals,
            counters: self.core.counters.clone(),
            clock: self.core.clock.clone(),
            outbox: self.outbox.clone(),
            fragmenter: Fragmenter::new(self.core.store.generation),
            reassembler: Reassembler::default(),
        }))
    }
}

/// It does not hold the node, whose data directory would stay locked until chitchat's server has
/// ended.
struct FactsSocket {
    arrivals: mpsc::Receiver<Arrival>,
    counters: Arc<Counters>,
    clock: TimeSource,
    outbox: Arc<Outbox>,
    fragmenter: Fragmenter,
    reassembler: Reassembler,
}

impl FactsSocket {
    /// The message that this datagram completes, if there is one and it is valid.
    fn take_in(&mut self, sender: NodeId, datagram: Datagram<Packet>) -> Option<ChitchatMessage> {
        let bytes = match datagram {
            Datagram::Facts(bytes) => Some(bytes),
            Datagram::FactsPart(part) => {
                let now = self.clock.now().mono;
                match self.reassembler.push(now, sender, part) {
                    Ok(None) => return None,
                    message => message.ok().flatten(),
                }
            }
            Datagram::Control(_) | Datagram::Time(_) => None,
        };
        let message =
            bytes.and_then(|bytes| ChitchatMessage::deserialize(&mut bytes.as_slice()).ok());
        if message.is_none() {
            self.counters.facts_dropped_malformed.one();
        }
        message
    }
}

#[async_trait]
impl Socket for FactsSocket {
    /// Never fails: chitchat would end because of one datagram that could not be sent.
    async fn send(&mut self, to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        match self.fragmenter.payloads(&message.serialize_to_vec()) {
            Ok(payloads) => payloads
                .iter()
                .for_each(|payload| self.outbox.send(to, payload)),
            Err(_) => self.counters.udp_send_failed.one(),
        }
        Ok(())
    }

    /// Cancel-safe: it only waits for the channel. Fails only when this socket has been replaced,
    /// never because of a datagram's content.
    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        loop {
            let (sender, from, datagram) = self
                .arrivals
                .recv()
                .await
                .context("this server of node facts has been replaced")?;
            if let Some(message) = self.take_in(sender, datagram) {
                return Ok((from, message));
            }
        }
    }
}
