//! The answers of a node about itself, its members and its keys.

use std::net::SocketAddr;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_node::request::{Reply, RequestError};
use tokio::sync::oneshot;

/// The outcome of a request: a reply, or a channel on which the reply will come.
#[derive(Debug)]
pub enum Submitted {
    /// The reply.
    Ready(Reply),
    /// The reply will come. Later requests of the same client already see the effect.
    Waiting(oneshot::Receiver<Reply>),
    /// The reply will come from the partition's primary. Until then, later requests of the same
    /// client may not see the effect. Those for the primary do while the node
    /// [keeps their order](crate::Handle::keeps_order_between).
    Deferred(oneshot::Receiver<Reply>),
}

impl Submitted {
    /// Combines the node's reply with the channel of a waiting request.
    pub(super) fn of(reply: Option<Reply>, receiver: Option<oneshot::Receiver<Reply>>) -> Self {
        match (reply, receiver) {
            (Some(reply), _) => Self::Ready(reply),
            (None, Some(receiver)) => Self::Waiting(receiver),
            // There is always a reply or a waiting request.
            (None, None) => Self::Ready(Reply::Failed(RequestError::Interrupted)),
        }
    }

    /// Waits for the reply.
    pub async fn wait(self) -> Reply {
        match self {
            Self::Ready(reply) => reply,
            Self::Waiting(receiver) | Self::Deferred(receiver) => receiver
                .await
                .unwrap_or(Reply::Failed(RequestError::Interrupted)),
        }
    }
}

/// Runs `work` on a task of its own, and returns the channel on which its reply will come.
pub fn reply_of(work: impl Future<Output = Reply> + Send + 'static) -> oneshot::Receiver<Reply> {
    let (answer, waiting) = oneshot::channel();
    tokio::spawn(async move {
        // The caller may have gone; the work does not depend on it.
        let _ = answer.send(work.await);
    });
    waiting
}

/// One page of a scan over all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScanPage {
    /// The cursor of the next page; 0 when the scan is complete.
    pub cursor: u64,
    /// The keys of this page, in the order of their hashes.
    pub keys: Vec<Bytes>,
}

/// One member as this node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// The member's name; its id in hexadecimal until its node facts have arrived.
    pub name: String,
    /// The member's id.
    pub id: NodeId,
    /// The address for its peers, UDP and TCP.
    pub cluster_addr: SocketAddr,
    /// The address for clients, once the member's node facts have arrived.
    pub client_addr: Option<SocketAddr>,
    /// The address for clients with TLS, if there is one.
    pub tls_addr: Option<SocketAddr>,
    /// `alive`, `suspect`, `failed`, `stopped`, `left` or `unknown`.
    pub state: &'static str,
    /// SWIM incarnation: how often the member has refuted a suspicion since it started.
    pub incarnation: u64,
    /// A number that grows with each start of the member.
    pub generation: u64,
    /// When it entered this state, in milliseconds since the Unix epoch, by this node's clock.
    pub since_ms: u64,
    /// Whether the member is the answering node itself.
    pub me: bool,
    /// How far the member's system clock is ahead of the time that this node uses, in milliseconds,
    /// if known.
    pub clock_ahead_ms: Option<i64>,
    /// What is wrong with the member's disk, in the words of [`DiskView::state`]; empty if nothing
    /// is known to be wrong.
    pub bad_disk: String,
}

/// The state of a node's disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskView {
    /// `healthy`, `full`, `slow`, `failed`, `no-descriptors`; `none` if data is in memory only.
    pub state: &'static str,
    /// The failed operation and the system's error, or how little room is left.
    pub cause: Option<String>,
    /// For how long the disk has taken no writes, in milliseconds.
    pub stopped_ms: Option<u64>,
    /// Free bytes on the disk, if known.
    pub free_bytes: Option<u64>,
    /// When everything that had been written until then was on disk, in milliseconds since the Unix
    /// epoch; the node's start if that never was so.
    pub saved_ms: u64,
    /// How many commits of the storage engine wait for an fsync.
    pub unsaved: u64,
}

impl Default for DiskView {
    /// The view of a node whose data is in memory only.
    fn default() -> Self {
        Self {
            state: "none",
            cause: None,
            stopped_ms: None,
            free_bytes: None,
            saved_ms: 0,
            unsaved: 0,
        }
    }
}

/// How the members' system clocks relate to the time that a node uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClockView {
    /// `agreed` if the clocks of a majority of all members are close together, `split` if they are
    /// not, `unheard` if less than a majority has answered, `alone` if there is no other member.
    pub agreement: &'static str,
    /// For how long the agreement has had this value, in milliseconds.
    pub agreement_age_ms: u64,
    /// How far the node's own system clock is ahead of the time that it uses, in milliseconds.
    pub ahead_ms: i64,
}

/// A node's report about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The node's name.
    pub name: String,
    /// The node's id.
    pub id: NodeId,
    /// The cluster's name.
    pub cluster: String,
    /// The cluster's id; empty while the node is in no cluster.
    pub cluster_id: String,
    /// `established`, `provisional` while the cluster merges with others that it meets, or `none`.
    pub cluster_state: &'static str,
    /// The seeds that the node has not joined, with the reasons, if it is alone; otherwise empty.
    pub seeds_missing: String,
    /// The version of the program.
    pub version: &'static str,
    /// The address for peers.
    pub cluster_addr: SocketAddr,
    /// The address for clients: the one with TLS if there is no other.
    pub client_addr: SocketAddr,
    /// The address for clients with TLS, if there is one.
    pub tls_addr: Option<SocketAddr>,
    /// The HTTP address for monitoring, if there is one.
    pub http_addr: Option<SocketAddr>,
    /// Time since the start, in milliseconds.
    pub uptime_ms: u64,
    /// Live members, this node included.
    pub members_alive: usize,
    /// All known members, including those that have failed, stopped or left.
    pub members_total: usize,
    /// Number of partitions of the keyspace.
    pub partitions: u16,
    /// Keys with a value on this node.
    pub keys: u64,
    /// Values on this node that have an expiry.
    pub ending: u64,
    /// Approximate memory that the data takes, in bytes: all of it, or what is cached of a disk.
    pub data_memory: u64,
    /// The data directory, or `memory`.
    pub data: String,
    /// The state of the node's disk.
    pub disk: DiskView,
    /// The state of the node's time.
    pub clock: ClockView,
    /// The directory to which damaged data was moved last; empty if there never was any.
    pub quarantine: String,
    /// Counters and gauges, by name.
    pub counters: Vec<(&'static str, u64)>,
}

impl Status {
    /// The port for clients without TLS; 0 if there is none.
    pub fn plain_port(&self) -> u16 {
        match self.tls_addr == Some(self.client_addr) {
            true => 0,
            false => self.client_addr.port(),
        }
    }

    /// The memory budget of the data, in bytes.
    pub fn memory_budget(&self) -> u64 {
        let mut counters = self.counters.iter();
        let budget = counters.find(|(name, _)| *name == "memory_budget");
        budget.map_or(0, |(_, bytes)| *bytes)
    }
}
