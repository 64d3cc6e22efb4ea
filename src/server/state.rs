//! State that all connections of one server share: its limits, the list of clients, and counters.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use netdb_config::log::{info, warn};
use netdb_config::{ARGUMENT_BYTES_CEILING, ARGUMENT_BYTES_MAX, Config, DataLimits};
use netdb_node::request::RequestError;
use netdb_resp::{BULK_BYTES_CEILING, BULK_BYTES_MAX_DEFAULT, RequestLimits};
use netdb_runtime::{Limiter, client_memory, script_memory};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::access::Access;
use super::connection::client_memory::ClientMemory;
use super::connection::pause::ClientPause;
use super::monitoring::{ClientStats, Measurements, TrafficTotals};
use super::primary::moves::BlockedMoves;
use super::pubsub::keyspace_events::Events;
use super::pubsub::subscribers::Subscribers;
use super::pubsub::tracking::Tracking;
use super::pubsub::watchers::Watchers;
use super::scripts::Scripts;
use super::shared_settings::{EventBits, SharedSetting};
use super::spec::{CommandTable, WriteWindow};
use super::transaction::exec_lock::ExecLock;
use crate::pubsub::subscribers::SubscriptionKind::{Channel, Pattern};
use crate::sentinel::SentinelInterests;
use crate::settings::size;
use crate::survey::snapshots::OpenSnapshots;

pub use super::client_record::{ClientList, ClientProfile, ClientRecord};
pub use super::settings::ServerSettings;

/// RDB files that are sent at the same time; further clients wait. Each takes a thread, and makes the
/// engine keep replaced data.
const DOWNLOADS_MAX: usize = 2;

/// How much of a node clients may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerLimits {
    /// Most connections at once; further ones get an error and are closed. More connections cost
    /// memory and file descriptors, fewer turn clients away.
    pub clients_max: usize,
    /// Largest argument and largest command. A larger one is refused.
    pub request: RequestLimits,
    /// Most bytes of memory that requests and replies of all clients take together. Beyond it
    /// commands are refused. It should hold some of the largest commands.
    pub memory_bytes_max: usize,
    /// Most bytes that all scripts take in Lua. Beyond it a script is killed.
    pub script_bytes_max: usize,
    /// How long a client may leave a long command unfinished, or its replies unread while memory
    /// is short, before it is dropped. Longer keeps slow clients, shorter frees their memory sooner.
    pub stall: Duration,
    /// How long a client without subscriptions may be silent before it is disconnected; zero is for
    /// ever. `CONFIG SET timeout` changes it.
    pub idle: Duration,
}

impl ServerLimits {
    /// The limits that a node's configuration asks for.
    pub fn of(config: &Config) -> Self {
        const { assert!(ARGUMENT_BYTES_MAX == BULK_BYTES_MAX_DEFAULT as u64) };
        const { assert!(ARGUMENT_BYTES_CEILING == BULK_BYTES_CEILING as u64) };

        Self {
            request: RequestLimits {
                bulk_bytes_max: size(config.argument_max),
                ..RequestLimits::default()
            },
            clients_max: config.clients_max,
            memory_bytes_max: size(client_memory(config)),
            script_bytes_max: size(script_memory(config)),
            idle: Duration::from_millis(config.client_timeout_ms),
            ..Self::default()
        }
    }
}

impl Default for ServerLimits {
    fn default() -> Self {
        Self {
            clients_max: 10_000,
            request: RequestLimits::default(),
            memory_bytes_max: 1_000_000_000,
            script_bytes_max: 1024 * 1024 * 1024,
            stall: Duration::from_secs(30),
            idle: Duration::ZERO,
        }
    }
}

/// The parts of a server. Each guards its own state.
pub struct ServerState {
    /// The commands that this server was given.
    pub table: &'static CommandTable,
    /// The users and their rights.
    pub access: Access,
    /// The scripts and libraries of the cluster.
    pub scripts: Scripts,
    /// The counters of `INFO`.
    pub stats: ClientStats,
    /// What is measured of commands.
    pub monitor: Arc<Measurements>,
    /// The clients that listen to channels.
    pub subscribers: Arc<Subscribers>,
    /// What clients of a Sentinel have asked for.
    pub sentinel: SentinelInterests,
    /// The keys that clients have cached.
    pub tracking: Arc<Tracking>,
    /// The clients that have sent `MONITOR`.
    pub watchers: Watchers,
    /// The snapshots that the commands of other members read.
    pub snapshots: Arc<OpenSnapshots>,
    /// Bounds the unconfirmed rows of the commands that write many elements.
    pub write_window: WriteWindow,
    /// The moves for which clients are blocked.
    pub blocked_moves: Arc<BlockedMoves>,
    /// The keyspace events that are published.
    pub events: Arc<Events>,
    /// Keeps the setting of keyspace events equal on all nodes.
    pub event_setting: SharedSetting<EventBits>,
    /// The limits of data, which all nodes share too.
    pub data_limits: SharedSetting<DataLimits>,
    /// What `CLIENT PAUSE` holds back.
    pub pause: ClientPause,
    /// Keeps other clients out while a transaction runs in steps.
    pub exec_lock: ExecLock,
    /// The memory that all clients take together.
    pub client_memory: Arc<ClientMemory>,
    /// The settings that may change while the server runs.
    pub settings: ServerSettings,
    /// The connected clients.
    pub clients: ClientList,
    /// Limits how many clients download an RDB file at once.
    pub downloads: Semaphore,
    /// Bounds the warnings about transactions.
    pub warnings: Limiter,
}

/// A client's entry in the list; dropping it removes the client, however its task ended.
pub struct Registration {
    shared: Arc<ServerState>,
    record: Arc<ClientRecord>,
}

impl Registration {
    /// The client as others see it.
    pub fn record(&self) -> &Arc<ClientRecord> {
        &self.record
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.shared.clients.remove(self.record.id());
        self.shared.tracking.listener_gone(self.record.id());
        self.shared.watchers.remove(self.record.id());
    }
}

impl ServerState {
    /// Takes a sample of the counters of which `INFO` shows the growth per second.
    pub(super) fn sample_rates(&self) {
        let stats = &self.stats;
        let sums = TrafficTotals {
            commands: stats.commands.value(),
            input_bytes: stats.input_bytes.value(),
            output_bytes: stats.output_bytes.value(),
        };
        self.monitor.rates().sample(Instant::now(), sums);
        self.monitor.key_uses().tick();
    }

    /// The state of a server without clients.
    pub fn new(limits: ServerLimits, access: Access) -> Self {
        let client_memory = Arc::new(ClientMemory::new(limits.memory_bytes_max));
        let subscribers = Arc::new(Subscribers::new(Arc::clone(&client_memory)));
        let table = access.table();
        Self {
            table,
            tracking: Arc::new(Tracking::new(Arc::clone(&subscribers), &client_memory)),
            subscribers,
            client_memory,
            access,
            scripts: Scripts::new(limits.script_bytes_max),
            stats: ClientStats::default(),
            monitor: Arc::new(Measurements::new(table)),
            sentinel: SentinelInterests::default(),
            watchers: Watchers::default(),
            snapshots: Arc::default(),
            write_window: WriteWindow::default(),
            blocked_moves: Arc::default(),
            event_setting: SharedSetting::default(),
            data_limits: SharedSetting::default(),
            events: Arc::default(),
            pause: ClientPause::default(),
            exec_lock: ExecLock::default(),
            settings: ServerSettings::new(&limits),
            clients: ClientList::default(),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            warnings: Limiter::default(),
        }
    }

    /// Adds a client to the list under a new id.
    pub fn register(
        self: &Arc<Self>,
        addr: SocketAddr,
        local_addr: SocketAddr,
        stop: CancellationToken,
    ) -> Registration {
        let record = self.clients.unlisted(addr, local_addr, stop);
        self.clients.insert(Arc::clone(&record));
        Registration {
            shared: Arc::clone(self),
            record,
        }
    }

    /// Warns, at a bounded rate, that a transaction runs in steps.
    pub(super) fn warn_of_steps(&self, why: &RequestError) {
        if let Some(more) = self.warnings.admit("steps") {
            warn!(%why, more, "a transaction runs command by command, not atomically: commands of other nodes' \
                 clients can run in between");
        }
    }

    /// Logs, at a bounded rate, that a command or setting of Redis was answered with `OK` and does
    /// nothing.
    pub fn note_no_effect(&self, name: &'static str) {
        if let Some(more) = self.warnings.admit(name) {
            info!(
                more,
                "a client has asked for {name}, which has no effect in netdb"
            );
        }
    }

    /// What monitoring shows of the clients, with the names of `INFO`.
    pub(super) fn counters(&self) -> Vec<(&'static str, u64)> {
        let (stats, denied) = (&self.stats, self.access.denied());
        let limits = self.data_limits.value();
        let evicts = limits.policy.unwrap_or_default().order().is_some();
        vec![
            ("maxmemory_bytes", limits.of_all().unwrap_or(0)),
            ("maxmemory_evicts", evicts.into()),
            ("acl_access_denied_auth", denied.logins.value()),
            ("acl_access_denied_cmd", denied.commands.value()),
            ("acl_access_denied_key", denied.keys.value()),
            ("acl_access_denied_channel", denied.channels.value()),
            ("expired_keys", stats.expired.value()),
            ("evicted_keys", stats.evicted.value()),
            ("total_error_replies", self.monitor.errors().sum()),
            ("connected_clients", self.clients.count() as u64),
            ("maxclients", self.settings.clients_max() as u64),
            ("mem_clients_normal", self.client_memory.bytes() as u64),
            ("mem_clients_max", self.client_memory.bytes_max() as u64),
            (
                "pubsub_channels",
                self.subscribers.name_count(Channel) as u64,
            ),
            (
                "pubsub_patterns",
                self.subscribers.name_count(Pattern) as u64,
            ),
            ("total_connections_received", stats.connections.value()),
            ("rejected_connections", stats.rejected.value()),
            ("total_commands_processed", stats.commands.value()),
            ("total_net_input_bytes", stats.input_bytes.value()),
            ("total_net_output_bytes", stats.output_bytes.value()),
            ("protocol_errors", stats.protocol_errors.value()),
            ("http_requests_dropped", stats.http_dropped.value()),
            ("stalled_clients_dropped", stats.stalled_dropped.value()),
            ("idle_clients_dropped", stats.idle_dropped.value()),
            (
                "slow_subscribers_dropped",
                stats.subscribers_dropped.value(),
            ),
        ]
    }
}
