//! The scripts and libraries of the cluster, and the threads that run them.
//!
//! Both are keys in the system partition (`records`), which a node mirrors in memory (`mirror`) and
//! keeps within bounds (`store`). Every script that has run for a while is a key too, so that any
//! node can kill it (`running`). A script gets an interpreter, a slow one a thread too (`threads`), and a
//! part of the memory of all scripts (`memory`). Their commands are in `netdb-commands`.

mod lately;
pub mod memory;
pub mod records;
mod running;
pub mod store;
mod threads;

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use netdb_config::ServerConfig;
use netdb_lua::{Script, ScriptFlags};
use netdb_runtime::{Handle, Limiter};

use self::lately::LatelyNoted;
use crate::failure::Failure;
use crate::mirror::SystemMirror;
use memory::ScriptMemory;
use records::{FunctionLibrary, LongScript};
use store::KeptScript;
use threads::ScriptThreads;

pub use self::threads::make_room_for_scripts;

/// How long a script begins on a thread of its own after it has been slow. Not longer, because a busy
/// machine makes any script slow now and then.
const SLOW_FOR: Duration = Duration::from_secs(1);

/// What a server knows of scripts.
pub struct Scripts {
    kept: Arc<SystemMirror<KeptScript>>,
    libraries: Arc<SystemMirror<FunctionLibrary>>,
    changing: tokio::sync::Mutex<()>,
    long: Arc<SystemMirror<LongScript>>,
    threads: Arc<ScriptThreads>,
    memory: ScriptMemory,
    slow: LatelyNoted,
    lines: Limiter,
    /// The setting `script-timeout`.
    timeout_ms: AtomicU64,
}

impl Scripts {
    /// No scripts yet. Those that run may take so many bytes together.
    pub(super) fn new(memory_bytes: usize) -> Self {
        Self {
            kept: Arc::default(),
            libraries: Arc::default(),
            changing: tokio::sync::Mutex::default(),
            long: Arc::default(),
            threads: Arc::default(),
            memory: ScriptMemory::new(memory_bytes),
            slow: LatelyNoted::kept_for(SLOW_FOR),
            lines: Limiter::default(),
            timeout_ms: ServerConfig::default().script_timeout_ms.into(),
        }
    }

    /// How long a script may run.
    pub fn time_max(&self) -> Duration {
        Duration::from_millis(self.timeout_ms.load(Ordering::Relaxed))
    }

    pub(super) fn set_time_max(&self, ms: u64) {
        self.timeout_ms.store(ms, Ordering::Relaxed);
    }

    /// Learns of the changes that other members make from now on.
    pub(super) fn follow(&self, node: &Handle) {
        self.kept.follow(node);
        self.libraries.follow(node);
        self.long.follow(node);
    }

    /// The script of that name, from this node or else from the others.
    pub async fn find(&self, node: &Handle, sha: &str) -> Result<Option<Arc<KeptScript>>, Failure> {
        if let Some(kept) = self.kept.get(node, sha).await? {
            return Ok(Some(kept));
        }
        // An error counts as a missing script: the client then sends the script again.
        let asked = self.kept.look_again(node, sha.as_bytes()).await;
        Ok(asked.ok().flatten().map(Arc::new))
    }

    /// The library with a function of that name, from this node or else from the other members. A
    /// silent member is an error, because a client cannot send a function again as it can a script.
    pub async fn library_with(
        &self,
        node: &Handle,
        function: &[u8],
    ) -> Result<Option<Arc<FunctionLibrary>>, Failure> {
        let has_it = |library: &FunctionLibrary| library.function(function).is_some();
        let label = function.to_ascii_lowercase();
        let first = |all: Vec<Arc<FunctionLibrary>>| all.into_iter().next();
        if let Some(library) = first(self.libraries.with_label(node, &label).await?) {
            return Ok(Some(library));
        }
        Ok(match self.libraries.search_others(node, has_it).await? {
            Some(library) => Some(Arc::new(library)),
            // No member is ahead if the library has arrived here meanwhile, so look again.
            None => first(self.libraries.with_label(node, &label).await?),
        })
    }

    /// The flags of what an `eval`, `evalsha` or `fcall` names, if this node knows them without waiting.
    pub(crate) fn flags_now(
        &self,
        node: &Handle,
        command: &str,
        named: &[u8],
    ) -> Option<ScriptFlags> {
        if command == "eval" {
            return Script::parse(named).ok()?.flags;
        }
        let name = named.to_ascii_lowercase();
        let flags = pin!(async {
            if command == "evalsha" {
                let kept = self.kept.get(node, str::from_utf8(&name).ok()?).await;
                return kept.ok()??.script().flags;
            }
            let libraries = self.libraries.with_label(node, &name).await.ok()?;
            Some(libraries.first()?.function(named)?.flags)
        });
        match flags.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(flags) => flags,
            Poll::Pending => None,
        }
    }

    /// The cluster's scripts, by SHA-1.
    pub fn kept(&self) -> &Arc<SystemMirror<KeptScript>> {
        &self.kept
    }

    /// The cluster's libraries, by name.
    pub fn libraries(&self) -> &Arc<SystemMirror<FunctionLibrary>> {
        &self.libraries
    }

    /// The threads that run scripts.
    pub fn threads(&self) -> &Arc<ScriptThreads> {
        &self.threads
    }

    /// The memory that scripts may take.
    pub fn memory(&self) -> &ScriptMemory {
        &self.memory
    }

    /// The scripts that have taken too long for the thread of their turn.
    pub fn slow(&self) -> &LatelyNoted {
        &self.slow
    }

    /// Bounds what scripts log.
    pub fn lines(&self) -> &Limiter {
        &self.lines
    }

    /// Must be held while this node changes libraries, so that the next change sees this one.
    pub async fn lock_libraries(&self) -> tokio::sync::MutexGuard<'_, ()> {
        self.changing.lock().await
    }
}
