//! The storage engine of a running node, and the two tasks that look after its disk. One checks the
//! free space, once a second and whenever much was written, and opens the data again after a failure.
//! The other one reclaims the room of deleted data.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use netdb_config::log::{debug, error, warn};
use netdb_node::Node;
use netdb_node::request::RequestError;
use netdb_store::engine::{Engine, EngineError, Reclaim, Space};
use tokio::sync::Notify;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};

use super::fail_stop::FailStopEngine;
use super::health::DiskHealth;
use crate::directory::IdentityFile;
use crate::directory::generation::GenerationFile;
use crate::system::descriptors;

/// How often to check when nothing is written: other programs may fill the disk too, or free room.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

/// How often to reclaim the space of deleted data. On a full disk this is done every
/// `LOOK_INTERVAL`.
const GIVE_BACK_INTERVAL: Duration = Duration::from_secs(20);

/// What a start has found in the data directory, or in memory.
pub(crate) struct Opening {
    /// The directory's identity file; none for a node in memory.
    pub identity: Option<Arc<IdentityFile>>,
    pub generations: GenerationFile,
    /// The generation of this start.
    pub generation: u64,
    /// The generation of the previous start; zero if there was none.
    pub last_start: u64,
    /// Whether the cluster had [formed](crate::upgrade) at the start.
    pub is_formed: bool,
    /// How long the opening took, in milliseconds.
    pub took_ms: u64,
    /// How many bytes of memory the data may take.
    pub memory_budget: u64,
    /// Where damaged data was moved last, if there ever was any.
    pub quarantine: Option<PathBuf>,
}

/// The storage engine and the state of its disk.
pub struct Store {
    /// The current opening of the storage engine. After a disk failure a new one replaces it.
    engine: ArcSwap<FailStopEngine>,
    /// Whether there is no disk, so that requests need not ask the engine about it.
    is_in_memory: bool,
    health: Arc<DiskHealth>,
    /// Notified when an operator asks to reclaim the space of deleted data.
    compaction: Notify,
}

impl Store {
    pub(crate) fn new(engine: Arc<FailStopEngine>, health: Arc<DiskHealth>) -> Self {
        Self {
            is_in_memory: engine.room().is_some(),
            engine: engine.into(),
            health,
            compaction: Notify::new(),
        }
    }

    /// The current opening of the storage engine, for a moment's use.
    pub(crate) fn engine(&self) -> Guard<Arc<FailStopEngine>> {
        self.engine.load()
    }

    pub(crate) fn health(&self) -> &DiskHealth {
        &self.health
    }

    pub(crate) fn is_in_memory(&self) -> bool {
        self.is_in_memory
    }

    /// Whether commits may wait while the engine writes tables.
    pub(crate) fn is_busy(&self) -> bool {
        !self.is_in_memory && self.engine().is_busy()
    }

    /// Whether rows that are not in memory should be read before their shards are locked.
    pub(crate) fn reads_slowly(&self) -> bool {
        !self.is_in_memory && self.engine().reads_slowly()
    }

    /// Whether requests may have to wait for the disk now.
    pub fn is_slow(&self) -> bool {
        self.reads_slowly() || self.is_busy()
    }

    /// Whether so many writes wait for the disk that clients should wait before they write more.
    pub fn is_crowded(&self) -> bool {
        !self.is_in_memory && self.engine().is_crowded()
    }

    /// The free bytes below which the node refuses writes. Blocks.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        let space = self.engine().space().ok().flatten();
        space.map_or(0, Space::reserve)
    }

    /// Forces everything that was written on this node to disk.
    ///
    /// # Errors
    /// [`RequestError::InMemory`] if the node keeps its data in memory only;
    /// [`RequestError::Storage`] if the disk fails.
    pub async fn save(&self) -> Result<(), RequestError> {
        if self.is_in_memory {
            return Err(RequestError::InMemory);
        }
        let (engine, health) = (self.engine.load_full(), self.health.clone());
        let saved = spawn_blocking(move || {
            let now_ms = health.now_ms();
            // No commit is counted, but the fsync that reset the count may still be under way.
            if !engine.fsync_if_dirty()? {
                engine.fsync()?;
            }
            health.saved(now_ms);
            Ok(())
        });
        let failed = |error: EngineError| RequestError::Storage(error.to_string());
        saved
            .await
            .map_err(|error| RequestError::Storage(error.to_string()))?
            .map_err(failed)
    }

    /// Forces the last writes of a node that stops to disk.
    pub(crate) async fn close(&self) {
        let engine = self.engine.load_full();
        let synced = spawn_blocking(move || {
            engine.fsync_if_dirty()?;
            engine.settle_if_due()
        });
        if let Ok(Err(error)) = synced.await {
            error!(%error, "cannot fsync the last writes");
        }
    }

    /// Checks the disk again and again. Blocking calls run on a thread of their own: a disk that hangs
    /// delays nothing else.
    pub(crate) async fn watch(self: Arc<Self>, node: Arc<Node>) {
        loop {
            let (store, node) = (self.clone(), node.clone());
            if let Err(error) = spawn_blocking(move || store.look(&node)).await {
                // The database panics at some kinds of damage. It stays closed, and is tried again.
                self.health.fail_to_open(&error);
            }
            // A notification and the timeout both mean that the next check is due.
            let _ = timeout(LOOK_INTERVAL, self.health.news()).await;
        }
    }

    /// Reclaims the room of deleted data again and again.
    pub(crate) async fn give_back(self: Arc<Self>, node: Arc<Node>) {
        // The first round waits a full interval, so that it does not slow down the start.
        let mut last = Instant::now();
        loop {
            if timeout(LOOK_INTERVAL, self.compaction.notified())
                .await
                .is_ok()
            {
                self.reclaim(Reclaim::All).await;
            } else if self.health.is_full() {
                self.reclaim(Reclaim::Urgent).await;
            } else if last.elapsed() >= GIVE_BACK_INTERVAL {
                last = Instant::now();
                let node = node.clone();
                // The sum takes the lock of each shard, and a slow disk may hold one.
                if let Ok(data_bytes) = spawn_blocking(move || node.stats().bytes).await {
                    self.reclaim(Reclaim::Routine { data_bytes }).await;
                }
            }
        }
    }

    /// Begins to reclaim all disk space of deleted data.
    pub fn compact(&self) {
        self.compaction.notify_one();
    }

    async fn reclaim(&self, how: Reclaim) {
        let engine = self.engine.load_full();
        if let Ok(Err(error)) = spawn_blocking(move || engine.reclaim(how)).await {
            debug!(%error, "cannot free unused disk space");
        }
    }

    fn look(&self, node: &Node) {
        let engine = self.engine.load_full();
        engine.look();
        if self.health.has_failed() {
            node.distrust();
        }
        if self.health.is_due() {
            match self.reopen(node, &engine) {
                Ok(()) => self.health.reopened(),
                Err(cause) => {
                    debug!(cause, "disk could not be opened again");
                    self.health.fail(cause);
                }
            }
        }
    }

    /// Opens engine and partitions again. An error says why that is not possible now.
    fn reopen(&self, node: &Node, failed: &FailStopEngine) -> Result<(), String> {
        // Reopening closes the old engine. If the new one could not open, even reads would fail.
        if descriptors::are_short() {
            return Err("too few file descriptors are left to open the data again".to_owned());
        }
        let again = failed.reopen().map_err(|error| error.to_string())?;
        if again.lost > 0 {
            warn!(
                batches = again.lost,
                "the disk lost writes that were not fsynced yet; fetching them from other members"
            );
        }
        let opened = Arc::new(FailStopEngine::new(again.engine, self.health.clone()));
        self.engine.store(opened.clone());
        let shared: Arc<dyn Engine> = opened.clone();
        node.reopen(&shared, rand::make_rng()).map_err(|error| {
            opened.stop();
            error.to_string()
        })
    }
}
