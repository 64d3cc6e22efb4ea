//! A second path for messages about leases, while long messages fill the streams.
//!
//! A value of 64 MiB can keep a stream busy for longer than a lease lasts, and a node without a lease
//! answers no read. So meanwhile renewals also travel as datagrams. The stream still gets each message,
//! because a network may lose all datagrams between two members.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use netdb_core::clock::NodeId;
use netdb_core::codec;
use netdb_gossip::membership::MEMBERS_MAX;
use netdb_gossip::wire::Datagram;
use netdb_node::replication::LeaseMessage;
use tokio::sync::mpsc;

use super::members::Members;
use super::udp_sender::Outbox;

/// Most messages that wait for the data plane: a request and an answer of each member.
const ARRIVALS_MAX: usize = 2 * MEMBERS_MAX;

/// The messages that have arrived, each with its sender.
pub(crate) type LeaseArrivals = mpsc::Receiver<(NodeId, LeaseMessage)>;

/// Sends and receives messages about leases as datagrams.
pub(crate) struct LeaseDatagrams {
    members: Arc<Members>,
    outbox: Arc<Outbox>,
    arrivals: mpsc::Sender<(NodeId, LeaseMessage)>,
    are_streams_busy: AtomicBool,
}

impl LeaseDatagrams {
    pub(crate) fn new(members: Arc<Members>, outbox: Arc<Outbox>) -> (Arc<Self>, LeaseArrivals) {
        let (arrivals, receiver) = mpsc::channel(ARRIVALS_MAX);
        let datagrams = Self {
            members,
            outbox,
            arrivals,
            are_streams_busy: AtomicBool::new(false),
        };
        (Arc::new(datagrams), receiver)
    }

    pub(crate) fn set_streams_busy(&self, are_busy: bool) {
        self.are_streams_busy.store(are_busy, Ordering::Relaxed);
    }

    /// Sends a copy of a lease message as a datagram if the streams are busy. A message with clocks
    /// is sent only on the stream, which first flushes the writes that those clocks name.
    pub(crate) fn send_copy(&self, to: NodeId, message: &LeaseMessage) {
        if self.are_streams_busy.load(Ordering::Relaxed)
            && message.is_renewal()
            && let Some(member) = self.members.snapshot().members.get(&to)
            && let Ok(bytes) = codec::encode(message)
        {
            (self.outbox).send(member.identity.addr, &Datagram::<()>::Lease(bytes));
        }
    }

    /// Passes a member's datagram on to the data plane. If the queue is full, the datagram is
    /// dropped: the stream carries the same message.
    pub(super) fn receive(&self, from: NodeId, bytes: &[u8]) {
        match codec::decode_message(bytes) {
            Ok(message) => _ = self.arrivals.try_send((from, message)),
            Err(_) => self.outbox.counters().datagrams_dropped_malformed.one(),
        }
    }
}
