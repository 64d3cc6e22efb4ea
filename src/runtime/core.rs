//! The state that the tasks of one node share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use netdb_config::log::error;
use netdb_config::{ClientAccess, HostPort, Login, ServerConfig, TlsConfig};
use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_gossip::membership::{
    Fingerprint, Identity, Input, Member, Membership, Packet, RefusedReason, SeedState,
};
use netdb_gossip::timekeeping::Agreement;
use netdb_gossip::wire::{Datagram, KeyRing};
use netdb_node::{Ahead, Data, Draft};
use netdb_store::engine::Engine;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, OnceCell, Semaphore, mpsc, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::counters::Counters;
use crate::directory::IdentityFile;
use crate::directory::generation::GenerationFile;
use crate::disk::fail_stop::FailStopEngine;
use crate::disk::health::DiskHealth;
use crate::gossip::formation::Formation;
use crate::messages::{Listeners, MessageOrder};
use crate::plane::commits::{CommandLock, WholeCommits};
use crate::plane::fsync::FsyncNow;
use crate::plane::notes::GroupNews;
use crate::requests::delivery::WaitingReports;
use crate::requests::local_commands::CommandRunner;
use crate::requests::wait_queue::Crowds;
use crate::session::Waiters;
use crate::settings::LiveSettings;
use crate::surveys::Surveys;
use crate::system::background::{aside, own_task};
use crate::system::clock::TimeSource;
use crate::system::limiter::Limiter;
use crate::transport::links::Links;
use crate::transport::long_frames::LongFrames;
use crate::transport::ports::ClientPorts;
use crate::views::SeatProgress;

/// The node's properties that are fixed at its start.
#[derive(Clone, Debug)]
pub(super) struct NodeProfile {
    pub(super) name: String,
    pub(super) id: NodeId,
    pub(super) cluster_addr: SocketAddr,
    pub(super) client_addr: Option<SocketAddr>,
    /// Where clients connect with TLS.
    pub(super) tls_addr: Option<SocketAddr>,
    /// How the node speaks TLS with clients.
    pub(super) tls: TlsConfig,
    pub(super) fingerprint: Fingerprint,
    /// Whether a cluster that this node founds keeps all data on every member.
    pub(super) founds_full_copies: bool,
    pub(super) keys: KeyRing,
    /// The data directory, or `memory`, as text.
    pub(super) data: String,
    /// The settings with which the server begins.
    pub(super) server: ServerConfig,
    /// Which clients are served at first.
    pub(super) client_access: ClientAccess,
    /// How the prompt of this process logs in: with a random password that nobody else knows.
    pub(super) prompt_login: Login,
}

/// An opened data directory, or memory.
pub(super) struct Store {
    /// The current opening of the storage engine. After a disk failure a new one replaces it.
    pub(super) engine: ArcSwap<FailStopEngine>,
    /// Whether there is no disk, so that requests need not ask the engine about it.
    pub(super) is_in_memory: bool,
    pub(super) disk: Arc<DiskHealth>,
    /// The directory's identity file; none for a node in memory.
    pub(super) identity: Option<Arc<IdentityFile>>,
    pub(super) generations: GenerationFile,
    /// The generation of this start.
    pub(super) generation: u64,
    /// The generation of the previous start; zero if there was none.
    pub(super) last_start: u64,
    /// How long the opening took, in milliseconds.
    pub(super) opening_ms: u64,
    /// How many bytes of memory the data may take.
    pub(super) memory_budget: u64,
    /// Where damaged data was moved last, if there ever was any.
    pub(super) quarantine: Option<PathBuf>,
}

/// The server that runs scripts and transactions: the one that began last.
pub(super) struct TurnServer {
    pub(super) run: Box<dyn Fn(Draft, Bytes) + Send + Sync>,
    /// Held for reading while commands of clients run.
    pub(super) commands: Arc<CommandLock>,
}

/// A running node, shared by tasks and handles. The tasks end when `stopped` is cancelled.
pub(crate) struct Core {
    pub(super) profile: NodeProfile,
    pub(super) settings: LiveSettings,
    pub(super) clock: TimeSource,
    pub(super) data: Data,
    pub(super) store: Store,
    pub(super) links: Links,
    pub(super) long_frames: LongFrames,
    /// The listeners for what clients publish.
    pub(super) listeners: Listeners,
    pub(super) message_order: MessageOrder,
    /// Runs commands of clients without a connection: the server that began last.
    pub(super) runner: RwLock<Option<CommandRunner>>,
    pub(super) turn_server: RwLock<Option<Arc<TurnServer>>>,
    pub(super) whole_commits: WholeCommits,
    pub(super) surveys: Surveys,
    pub(super) crowds: Crowds,
    pub(super) reports: WaitingReports,
    pub(super) roster: watch::Sender<Arc<MemberSnapshot>>,
    /// Members that have failed or stopped, as membership last saw them.
    pub(super) parted: Mutex<BTreeMap<NodeId, Member>>,
    pub(super) facts: watch::Sender<Arc<FactsTable>>,
    /// The members' clocks as of the last measurement.
    pub(super) clocks: Mutex<Clocks>,
    /// Requests of other tasks to the membership task.
    pub(super) commands: mpsc::Sender<Input>,
    /// The way of node facts from the membership task to their own, once that runs.
    pub(super) inbox: Mutex<Option<mpsc::Sender<Arrival>>>,
    pub(super) counters: Arc<Counters>,
    pub(super) limiter: Limiter,
    pub(super) group_news: GroupNews,
    pub(super) formation: Formation,
    /// Wakes the fsync thread when a request waits for the disk.
    pub(super) fsync_now: FsyncNow,
    /// A permit for each thread that may read rows for pipelines.
    pub(super) prefetch_threads: Arc<Semaphore>,
    /// Wakes the timer when a large transfer must be taken in or removed.
    pub(super) take_in: Notify,
    /// Wakes the task that works on decisions.
    pub(super) decide: Notify,
    /// The requests that wait for replies.
    pub(super) waiters: Waiters,
    /// Cancelled when the node begins to stop: it takes no new requests.
    pub(super) stopping: CancellationToken,
    /// Whether a client has stopped the node.
    pub(super) is_stopped_by_client: AtomicBool,
    /// Cancelled when the node's tasks must end.
    pub(super) stopped: CancellationToken,
    pub(super) tasks: TaskTracker,
    /// The tokio runtime on which the tasks run.
    pub(super) runtime: tokio::runtime::Handle,
    pub(super) ports: ClientPorts,
    /// The HTTP address for monitoring, if there is one.
    pub(super) http_addr: OnceLock<SocketAddr>,
    /// The seeds of this node and their addresses.
    pub(super) seeds: Mutex<Seeds>,
    /// How long the seeds may stay silent before the node is ready alone.
    pub(super) ready_wait: Duration,
    /// Set once the shutdown is complete.
    pub(super) ended: OnceCell<()>,
}

impl Core {
    /// The members as the membership task last published them.
    pub(super) fn roster(&self) -> Arc<MemberSnapshot> {
        self.roster.borrow().clone()
    }

    /// The last known addresses of other members, from the data directory.
    pub(super) fn contacts(&self) -> Vec<SocketAddr> {
        let identity = self.store.identity.as_ref();
        identity.map(|file| file.contacts()).unwrap_or_default()
    }

    /// The current opening of the storage engine.
    pub(super) fn engine(&self) -> Arc<FailStopEngine> {
        self.store.engine.load_full()
    }

    /// Runs `work`, which may read or write rows. Other tasks wait for no busy disk or long commit.
    pub(super) fn near_disk<T>(&self, work: impl FnOnce() -> T) -> T {
        let may_wait = self.is_disk_busy() || self.whole_commits.long.is_under_way();
        aside(may_wait, work)
    }

    /// Whether reads and commits may wait while the engine writes tables.
    pub(super) fn is_disk_busy(&self) -> bool {
        !self.store.is_in_memory && self.store.engine.load().is_busy()
    }

    /// Whether rows that are not in memory should be [read ahead](Self::read_ahead).
    pub(super) fn reads_slowly(&self) -> bool {
        !self.store.is_in_memory && self.store.engine.load().reads_slowly()
    }

    /// Reads rows from a slow disk before their shards are locked.
    pub(super) fn read_ahead(&self, missing: &[Ahead]) {
        if !missing.is_empty() {
            aside(true, || self.data.copies().read_ahead(missing));
        }
    }

    /// Starts a task that [`Handle::shutdown`](super::Handle::shutdown) waits for.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(own_task(task), &self.runtime);
    }

    /// `task`, but it ends when the node has stopped, wherever it waits then.
    pub(super) fn until_stopped<T: Future<Output = ()> + Send + 'static>(
        &self,
        task: T,
    ) -> impl Future<Output = ()> + Send + use<T> {
        let stopped = self.stopped.clone();
        async move {
            stopped.run_until_cancelled(task).await;
        }
    }

    /// Starts a task that the node cannot work without. If the task ends before the node stops,
    /// which takes a bug, the whole node stops.
    pub(super) fn spawn_vital(
        self: &Arc<Self>,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        let core = self.clone();
        let task = self.runtime.spawn(own_task(task));
        self.spawn(async move {
            let ended = task.await;
            if ended.is_ok() && core.stopping.is_cancelled() {
                return;
            }
            let reason = ended.err().map(|error| error.to_string());
            error!(
                task = name,
                reason, "a task ended that must not; stopping the node"
            );
            core.stopping.cancel();
            core.stopped.cancel();
        });
    }
}

/// A datagram about node facts, with its sender and their address.
pub(super) type Arrival = (NodeId, SocketAddr, Datagram<Packet>);

/// The seeds of this node.
#[derive(Clone, Debug, Default)]
pub(super) struct Seeds {
    /// Each seed as it was configured, with its addresses or the reason why it has none.
    pub(super) named: Vec<(HostPort, Result<Vec<SocketAddr>, String>)>,
    /// Addresses on its own machine that a node without seeds tries.
    pub(super) guessed: Vec<SocketAddr>,
}

/// The members as the membership task last published them. It is a snapshot, so readers never delay
/// that task.
#[derive(Clone, Debug)]
pub(super) struct MemberSnapshot {
    /// Every member that membership remembers, this node included.
    pub(super) members: BTreeMap<NodeId, Member>,
    /// This node's present identity.
    pub(super) me: Identity,
    /// Counters of membership and of sealed datagrams.
    pub(super) counters: Vec<(&'static str, u64)>,
    /// Whether any node of the cluster has answered since the start.
    pub(super) heard: bool,
    /// Another live process that has this node's name, if there is one.
    pub(super) name_conflict: Option<Identity>,
    /// The member that refuses this node with its present settings, and the reason.
    pub(super) refused: Option<(SocketAddr, RefusedReason)>,
    /// The state of joining at each seed.
    pub(super) seeds: BTreeMap<SocketAddr, SeedState>,
}

impl MemberSnapshot {
    /// The present state of `membership`.
    pub(super) fn of(membership: &Membership) -> Self {
        Self {
            members: membership
                .members()
                .map(|member| (member.identity.id, *member))
                .collect(),
            me: *membership.me(),
            counters: membership.stats().iter().collect(),
            heard: false,
            name_conflict: None,
            refused: None,
            seeds: membership.seeds().collect(),
        }
    }

    /// Active members except this node.
    pub(super) fn active_others(&self) -> impl Iterator<Item = &Member> {
        self.members
            .values()
            .filter(|member| member.state.is_active() && member.identity.id != self.me.id)
    }

    /// Whether the process of this member runs, as far as membership knows.
    pub(super) fn is_active(&self, id: NodeId) -> bool {
        self.members
            .get(&id)
            .is_some_and(|member| member.state.is_active())
    }
}

/// The node facts: what a node reports about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NodeFacts {
    pub(super) generation: u64,
    pub(super) name: String,
    pub(super) client_addr: Option<SocketAddr>,
    pub(super) tls_addr: Option<SocketAddr>,
    pub(super) cluster_addr: SocketAddr,
    /// What is wrong with the node's disk; empty if nothing is wrong.
    pub(super) bad_disk: String,
    /// The progress of the partitions that the node must fetch or give up, and the placement to
    /// which it refers: the roster's version, and a hash over all owners.
    pub(super) progress: Option<(SeatProgress, (u64, u64))>,
}

/// The node facts by node id: those of each node's newest start.
pub(super) type FactsTable = BTreeMap<NodeId, NodeFacts>;

/// The state of the members' clocks.
#[derive(Clone, Debug, Default)]
pub(super) struct Clocks {
    pub(super) agreement: Agreement,
    /// Since when they agree to that extent, on the clock that also runs while the machine sleeps.
    pub(super) agreement_since: Instant,
    /// How far this node's system clock is ahead of the time that the node uses.
    pub(super) ahead_ms: i64,
    /// The same for other members, as far as their clocks are known.
    pub(super) members_ahead_ms: BTreeMap<NodeId, i64>,
    /// How long the members took to answer.
    pub(super) round_trips: BTreeMap<NodeId, Duration>,
}
