//! A connected client, as other connections see it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use netdb_config::USER_DEFAULT;
use netdb_resp::Protocol;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::access::identity::EarlyLogin;
use super::connection::unblocker::Unblocker;
use super::socket_facts::SocketFacts;

/// A connected client, as other connections see it.
#[derive(Debug)]
pub struct ClientRecord {
    /// The number that `CLIENT ID` returns. No other client of the cluster has it.
    pub id: u64,
    /// The client's end of the connection.
    pub addr: SocketAddr,
    /// This node's end of it.
    pub local_addr: SocketAddr,
    pub(super) since: Instant,
    /// Cancelled to end the connection.
    pub stop: CancellationToken,
    /// Cancelled when the client has closed its side, or its connection is to end. Commands without
    /// a deadline then stop waiting.
    pub gone: CancellationToken,
    /// Ends the wait of a blocked command.
    pub unblocker: Unblocker,
    pub(super) socket: SocketFacts,
    /// What changes while it is connected.
    pub profile: Mutex<ClientProfile>,
}

/// The part of a [`ClientRecord`] that changes.
#[derive(Clone, Debug)]
pub struct ClientProfile {
    /// The name that the client has given itself; empty if none.
    pub name: Bytes,
    /// The name of its user.
    pub user: Bytes,
    /// Tells that user from later ones of his name.
    pub(super) user_remade_ms: u64,
    pub(super) early_login: Option<EarlyLogin>,
    /// The name of its client library, if it has told that.
    pub library: Bytes,
    /// The version of that library.
    pub library_version: Bytes,
    pub(super) protocol: Protocol,
    pub(super) database: u8,
    /// How many channels and how many patterns the client has subscribed to.
    pub(super) channels: usize,
    pub(super) patterns: usize,
    pub(super) shard_channels: usize,
    pub(super) last_command: &'static str,
    pub(super) last_subcommand: Option<&'static str>,
    pub(super) last_at: Instant,
    /// Commands in the client's transaction, if it has one.
    pub(super) queued: Option<usize>,
    /// Keys that the client watches.
    pub(super) watched: usize,
    /// Whether `CLIENT TRACKING` is on.
    pub is_tracking: bool,
    /// The client that gets its invalidations then; 0 for itself.
    pub(super) redirect: u64,
}

impl ClientRecord {
    /// A client that has just connected.
    pub(super) fn new(
        id: u64,
        (addr, local_addr): (SocketAddr, SocketAddr),
        stop: CancellationToken,
    ) -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self {
            id,
            addr,
            local_addr,
            since: now,
            gone: stop.child_token(),
            stop,
            unblocker: Unblocker::default(),
            socket: SocketFacts::default(),
            profile: Mutex::new(ClientProfile {
                name: Bytes::new(),
                user: Bytes::from_static(USER_DEFAULT.as_bytes()),
                user_remade_ms: 0,
                early_login: None,
                library: Bytes::new(),
                library_version: Bytes::new(),
                protocol: Protocol::Resp2,
                database: 0,
                channels: 0,
                patterns: 0,
                shard_channels: 0,
                last_command: "NULL",
                last_subcommand: None,
                last_at: now,
                queued: None,
                watched: 0,
                is_tracking: false,
                redirect: 0,
            }),
        })
    }
}

impl ClientProfile {
    /// Whether the client has subscribed to anything.
    pub fn is_subscriber(&self) -> bool {
        self.channels > 0 || self.patterns > 0 || self.shard_channels > 0
    }
}
