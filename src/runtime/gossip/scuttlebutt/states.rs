//! Chitchat without its timer and its socket: a message goes in, and its answer comes out.
//!
//! Chitchat handles messages only in its server task, so that task runs behind two channels.

use netdb_core::invariant;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use async_trait::async_trait;
use chitchat::transport::{Socket, Transport};
use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, ChitchatMessage, FailureDetectorConfig,
    NodeState, spawn_chitchat,
};
use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, mpsc};

/// Longer than any process runs. Chitchat has no other way to turn its timers off.
const NEVER: Duration = Duration::from_secs(25 * 365 * 24 * 60 * 60);

/// The facts of all nodes, in a server of chitchat that ends when this is dropped.
pub(super) struct FactStates {
    server: ChitchatHandle,
    pipe: ChitchatPipe,
}

impl FactStates {
    /// Starts a server that knows no facts.
    pub(super) async fn new(me: ChitchatId, cluster: &str) -> anyhow::Result<Self> {
        let (pipe, far_end) = ChitchatPipe::pair(me.gossip_advertise_addr);
        let config = ChitchatConfig {
            listen_addr: me.gossip_advertise_addr,
            chitchat_id: me,
            cluster_id: cluster.to_owned(),
            gossip_interval: NEVER,
            seed_nodes: Vec::new(),
            // SWIM decides which nodes are alive.
            failure_detector_config: FailureDetectorConfig {
                sampling_window_size: 1,
                dead_node_grace_period: NEVER,
                ..FailureDetectorConfig::default()
            },
            marked_for_deletion_grace_period: NEVER,
            catchup_callback: None,
            extra_liveness_predicate: None,
        };
        let transport = PipeTransport(Mutex::new(Some(far_end)));
        let server = spawn_chitchat(config, Vec::new(), &transport).await?;
        Ok(Self { server, pipe })
    }

    /// Replaces the server by one that has this node's facts under the id `me`, and those of
    /// `others`: chitchat cannot be told to forget a node. Versions continue, or other
    /// nodes would ignore this one.
    pub(super) async fn renew(
        &mut self,
        me: &ChitchatId,
        others: &[&ChitchatId],
    ) -> anyhow::Result<()> {
        let mut old = self.lock().await;
        *self = Self::new(me.clone(), old.cluster_id()).await?;
        let mut new = self.lock().await;
        let own = old.self_node_state();
        copy(own, me, &mut new);
        for state in others.iter().filter_map(|id| old.node_state(id)) {
            copy(state, state.chitchat_id(), &mut new);
        }
        Ok(())
    }

    /// Chitchat's state. Release it before [`answer`](Self::answer), which needs it.
    pub(super) async fn lock(&self) -> OwnedMutexGuard<Chitchat> {
        self.server.chitchat().lock_owned().await
    }

    /// Applies the delta of a SYN-ACK, and returns the ACK with what its digest lacks. None if the
    /// server has ended.
    ///
    /// A SYN must not come here: chitchat would answer with its whole digest, and panics if that
    /// is longer than 64 kB.
    pub(super) async fn answer(&mut self, syn_ack: ChitchatMessage) -> Option<ChitchatMessage> {
        invariant!(matches!(syn_ack, ChitchatMessage::SynAck { .. }));
        self.pipe.sender.send(syn_ack).await.ok()?;
        self.pipe.receiver.recv().await
    }
}

impl Drop for FactStates {
    fn drop(&mut self) {
        self.server.abort();
    }
}

fn copy(state: &NodeState, id: &ChitchatId, into: &mut Chitchat) {
    if state.max_version() > 0 {
        let facts = state.key_values_including_deleted();
        let facts = facts.map(|(key, value)| (key.to_owned(), value.clone()));
        into.reset_node_state_if_update(id, facts, state.max_version(), state.last_gc_version());
    }
}

/// One end of the two channels. Each holds one message, since every answer is awaited.
struct ChitchatPipe {
    addr: SocketAddr,
    sender: mpsc::Sender<ChitchatMessage>,
    receiver: mpsc::Receiver<ChitchatMessage>,
}

impl ChitchatPipe {
    fn pair(addr: SocketAddr) -> (Self, Self) {
        let (there, back) = (mpsc::channel(1), mpsc::channel(1));
        let end = |sender, receiver| Self {
            addr,
            sender,
            receiver,
        };
        (end(there.0, back.1), end(back.0, there.1))
    }
}

#[async_trait]
impl Socket for ChitchatPipe {
    async fn send(&mut self, _to: SocketAddr, message: ChitchatMessage) -> anyhow::Result<()> {
        // The server's timer fires once at its start, and the SYNs of that round answer nothing.
        if matches!(message, ChitchatMessage::Ack { .. }) {
            self.sender.send(message).await?;
        }
        Ok(())
    }

    async fn recv(&mut self) -> anyhow::Result<(SocketAddr, ChitchatMessage)> {
        match self.receiver.recv().await {
            Some(message) => Ok((self.addr, message)),
            // The server is being aborted. An error would be logged as a broken socket.
            None => std::future::pending().await,
        }
    }
}

/// Gives the server its end of the channels.
struct PipeTransport(Mutex<Option<ChitchatPipe>>);

#[async_trait]
impl Transport for PipeTransport {
    async fn open(&self, _listen_addr: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let pipe = self.0.lock().take();
        Ok(Box::new(pipe.context("the pipe is in use")?))
    }
}
