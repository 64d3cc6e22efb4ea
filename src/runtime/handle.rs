//! The only way to the data: a handle to a node, for the server, the REPL and embedding programs.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use netdb_config::{ClientAccess, Login, TlsConfig};
use netdb_core::placement::Keyspace;
use netdb_node::request::{Consistency, Reply, Request, RequestError};
use netdb_store::engine::Engine;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::core::Core;
use crate::error::StartError;
use crate::gossip::members::MemberSources;
use crate::lifecycle;
use crate::operator::status;
use crate::plane::fsync;
use crate::plane::turn::OpenTurn;
use crate::requests::Submitted;
use crate::session::CausalSession;
use crate::transport::ports::ClientPorts;
use crate::views::{MemberView, Status};

/// A running node. Clones are handles to the same node.
///
/// Dropping handles, even the last one, does not stop the node: its tasks run as long as their
/// tokio runtime does. Call [`shutdown`](Self::shutdown). The data directory is released when the
/// node has shut down *and* the last handle is dropped.
#[derive(Clone)]
pub struct Handle {
    core: Arc<Core>,
    /// Set for the handle of a script or transaction.
    turn: Option<Arc<OpenTurn>>,
    /// The time within [`standing_still`](Self::standing_still).
    paused_at_ms: Weak<u64>,
    #[cfg(feature = "testing")]
    pub(super) stand_in: Option<Arc<dyn crate::requests::stand_in::StandIn>>,
}

impl fmt::Debug for Handle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handle")
            .field("name", &self.core.profile.name)
            .field("id", &self.core.profile.id)
            .finish_non_exhaustive()
    }
}

impl Handle {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Self {
            core,
            turn: None,
            paused_at_ms: Weak::new(),
            #[cfg(feature = "testing")]
            stand_in: None,
        }
    }

    pub(super) fn in_turn(core: Arc<Core>, turn: OpenTurn) -> Self {
        Self {
            turn: Some(Arc::new(turn)),
            ..Self::new(core)
        }
    }

    /// The turn to whose draft requests go, if any.
    pub fn turn(&self) -> Option<&OpenTurn> {
        self.turn.as_deref()
    }

    pub(super) fn core(&self) -> &Arc<Core> {
        &self.core
    }

    /// The consistency levels of requests that do not choose their own.
    pub fn consistency(&self) -> Consistency {
        self.core.settings.consistency()
    }

    /// Runs `request` at the node's default consistency level, as far as this node can. Returns the
    /// reply or the way to wait for it. Never blocks on the network.
    #[doc(hidden)]
    pub fn submit(&self, request: Request) -> Submitted {
        self.submit_at(self.consistency(), request)
    }

    /// Runs `request` at the given consistency level: see [`submit`](Self::submit).
    #[doc(hidden)]
    pub fn submit_at(&self, consistency: Consistency, request: Request) -> Submitted {
        self.batch().submit(None, consistency, request)
    }

    /// Like [`submit_at`](Self::submit_at), and notes reads and writes in the client's session.
    #[doc(hidden)]
    pub fn submit_noting(
        &self,
        session: &Arc<CausalSession>,
        consistency: Consistency,
        request: Request,
    ) -> Submitted {
        self.batch().submit(Some(session), consistency, request)
    }

    /// How the cluster divides its keys into partitions.
    #[doc(hidden)]
    pub fn keyspace(&self) -> Keyspace {
        self.core.data.keyspace()
    }

    /// Whether so many writes wait for the disk that clients should wait before they write more.
    pub fn is_crowded(&self) -> bool {
        let store = &self.core.store;
        !store.is_in_memory && store.engine.load().is_crowded()
    }

    /// Whether requests may have to wait for the disk now.
    pub fn is_disk_slow(&self) -> bool {
        self.core.reads_slowly() || self.core.is_disk_busy()
    }

    /// The node's time in milliseconds since the Unix epoch, by which keys expire. It stands still
    /// in a script or transaction.
    pub fn wall_ms(&self) -> u64 {
        self.standing_ms().unwrap_or_else(|| self.wall_us() / 1_000)
    }

    /// That time, if it stands still.
    pub(super) fn standing_ms(&self) -> Option<u64> {
        let paused_at_ms = || self.paused_at_ms.upgrade().map(|at_ms| *at_ms);
        self.turn().map(OpenTurn::wall_ms).or_else(paused_at_ms)
    }

    /// Calls `work` with a handle for which no key expires until the call returns.
    #[doc(hidden)]
    pub fn standing_still(&self, work: impl FnOnce(&Self)) {
        let at_ms = Arc::new(self.wall_ms());
        work(&Self {
            paused_at_ms: Arc::downgrade(&at_ms),
            ..self.clone()
        });
    }

    /// The node's time in microseconds. It always goes on.
    #[doc(hidden)]
    pub fn wall_us(&self) -> u64 {
        self.core.clock.wall_us()
    }

    /// Every member, ordered by name.
    pub fn members(&self) -> Vec<MemberView> {
        MemberSources::of(&self.core).members()
    }

    /// The node's report about itself.
    pub fn status(&self) -> Status {
        status::status(&self.core)
    }

    /// Forces everything that was written on this node to disk.
    ///
    /// # Errors
    /// [`RequestError::InMemory`] if the node keeps its data in memory only;
    /// [`RequestError::Storage`] if the disk fails.
    #[doc(hidden)]
    pub async fn save(&self) -> Result<(), RequestError> {
        let core = Arc::clone(&self.core);
        if core.store.identity.is_none() {
            return Err(RequestError::InMemory);
        }
        let saved = tokio::task::spawn_blocking(move || fsync::save(&core)).await;
        let failed = |error: String| RequestError::Storage(error);
        saved
            .map_err(|error| failed(error.to_string()))?
            .map_err(|error| failed(error.to_string()))
    }

    /// Counts the keys that clients find and miss from zero again.
    pub fn reset_lookups(&self) {
        self.core.counters.lookups_found.reset();
        self.core.counters.lookups_missed.reset();
    }

    /// Waits until the node is useful to clients, or the cluster refuses it.
    pub async fn ready(&self) -> Result<(), StartError> {
        lifecycle::ready(&self.core).await
    }

    /// Takes the listener of the client port, which ends the server that has borrowed it.
    pub fn client_listener(&self) -> Option<TcpListener> {
        self.core.ports.take()
    }

    /// The listeners for clients.
    #[doc(hidden)]
    pub fn ports(&self) -> &ClientPorts {
        &self.core.ports
    }

    /// How the node speaks TLS with clients.
    pub fn tls(&self) -> &TlsConfig {
        &self.core.profile.tls
    }

    /// Reads the certificates again, if there are any. They are also read when their files change.
    pub fn reload_certificates(&self) {
        if let Some(certificates) = self.core.ports.certificates() {
            certificates.reload();
        }
    }

    /// Which clients the node serves at first; its server may change that.
    pub fn client_access(&self) -> ClientAccess {
        self.core.profile.client_access.clone()
    }

    /// How a prompt in this process logs in to the node's server, whatever the password of other
    /// clients is.
    #[doc(hidden)]
    pub fn prompt_login(&self) -> Login {
        self.core.profile.prompt_login.clone()
    }

    /// Tells the members that this node stops, and stops it.
    pub async fn shutdown(&self) {
        lifecycle::shutdown(&self.core).await;
    }

    /// Stops the node because a client wants it.
    pub fn stop_for_client(&self) {
        self.core
            .is_stopped_by_client
            .store(true, Ordering::Relaxed);
        let node = self.clone();
        tokio::spawn(async move { node.shutdown().await });
    }

    /// Whether a client has stopped the node.
    #[doc(hidden)]
    pub fn is_stopped_by_client(&self) -> bool {
        self.core.is_stopped_by_client.load(Ordering::Relaxed)
    }

    /// Cancelled when the node begins to stop.
    #[doc(hidden)]
    pub fn stopping(&self) -> CancellationToken {
        self.core.stopping.clone()
    }
}

/// The error of a reply that does not fit its request.
pub fn failure(reply: Reply) -> RequestError {
    match reply {
        Reply::Failed(error) => error,
        other => RequestError::Storage(format!("unexpected reply {other:?}")),
    }
}
