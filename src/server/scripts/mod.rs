//! The scripts and libraries of the cluster, and the threads that run them.
//!
//! Both are keys in the system partition (`records`), which a node mirrors in memory (`mirror`). So
//! is every script that has run for a while, so that any node can kill it (`running`). A script gets
//! a thread for as long as it runs (`threads`). Their commands are in `netdb-commands`.

pub mod records;
pub mod running;
mod threads;

use std::sync::Arc;
use std::time::Duration;

use netdb_config::ServerConfig;
use netdb_lua::Script;
use netdb_node::request::Durability;
use netdb_runtime::{Handle, Limiter};
use parking_lot::Mutex;

use crate::failure::Failure;
use crate::mirror::SystemMirror;
use records::{FunctionLibrary, KeptScript, LongScript};
use threads::ScriptThreads;

/// Most scripts of a cluster, and their bytes together: every member has all in memory.
const SCRIPTS_MAX: usize = 10_000;
const SCRIPTS_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Most scripts that are kept because they came with `EVAL`: some programs write their values into
/// the text, and so send a new script each time.
const UNLOADED_MAX: usize = 500;

/// What a server knows of scripts.
#[derive(Debug, Default)]
pub struct Scripts {
    /// By SHA-1.
    pub kept: Arc<SystemMirror<KeptScript>>,
    /// By name.
    pub libraries: Arc<SystemMirror<FunctionLibrary>>,
    /// Held while libraries are changed here: the next change must know this one.
    pub changing: tokio::sync::Mutex<()>,
    /// By a random name.
    pub long: Arc<SystemMirror<LongScript>>,
    /// The threads that run scripts.
    pub threads: Arc<ScriptThreads>,
    /// Bounds what scripts log.
    pub lines: Limiter,
    /// The setting `script-timeout`, once the server is configured.
    timeout_ms: Mutex<Option<u64>>,
}

impl Scripts {
    /// How long a script may run.
    pub fn time_max(&self) -> Duration {
        let ms = *self.timeout_ms.lock();
        Duration::from_millis(ms.unwrap_or_else(|| ServerConfig::default().script_timeout_ms))
    }

    pub(super) fn set_time_max(&self, ms: u64) {
        *self.timeout_ms.lock() = Some(ms);
    }

    /// Learns of the changes that other members make from now on.
    pub(super) fn follow(&self, node: &Handle) {
        self.kept.follow(node);
        self.libraries.follow(node);
        self.long.follow(node);
    }

    /// The script of that name, from this node or else from the others.
    pub async fn find(&self, node: &Handle, sha: &str) -> Result<Option<Arc<Script>>, Failure> {
        Ok(match self.kept.get(node, sha).await? {
            Some(kept) => Some(Arc::clone(&kept.script)),
            // A client that is told of no script sends it again, which is better than an error.
            None => self
                .kept
                .ask_all(node, sha.as_bytes())
                .await
                .ok()
                .flatten()
                .map(|kept| kept.script),
        })
    }

    /// The library with a function of that name, from this node or else from the others. If one
    /// of them is silent that is an error: unlike a script, a client cannot send it again.
    pub async fn library_with(
        &self,
        node: &Handle,
        function: &[u8],
    ) -> Result<Option<Arc<FunctionLibrary>>, Failure> {
        let has_it = |library: &FunctionLibrary| library.function(function).is_some();
        let among = |all: Vec<Arc<FunctionLibrary>>| all.into_iter().find(|one| has_it(one));
        if let Some(library) = among(self.libraries.all(node).await?) {
            return Ok(Some(library));
        }
        Ok(match self.libraries.search_others(node, has_it).await? {
            Some(library) => Some(Arc::new(library)),
            // Nobody is ahead if it has arrived meanwhile.
            None => among(self.libraries.all(node).await?),
        })
    }

    /// Gives a script to all members. The oldest scripts that were not loaded make room for it.
    pub async fn keep(
        &self,
        node: &Handle,
        script: Arc<Script>,
        is_loaded: bool,
    ) -> Result<(), Failure> {
        let mut others = self.kept.all(node).await?;
        if others
            .iter()
            .any(|kept| kept.is_loaded && kept.script.sha == script.sha)
        {
            return Ok(());
        }
        others.retain(|kept| kept.script.sha != script.sha);
        let new = KeptScript {
            script,
            is_loaded,
            at_ms: node.wall_ms(),
        };
        let evicted = evicted(&mut others, &new).ok_or_else(|| Failure::err(format!(
            "a cluster keeps {SCRIPTS_MAX} scripts, of {SCRIPTS_BYTES_MAX} bytes together; SCRIPT FLUSH removes them")))?;
        let mut changes: Vec<_> = evicted
            .iter()
            .map(|old| (old.script.sha.as_str(), None))
            .collect();
        changes.push((&new.script.sha, Some(&new)));
        let durability = match is_loaded {
            true => Durability::Always,
            false => node.consistency().durability,
        };
        self.kept.write(node, durability, &changes).await
    }
}

/// The scripts that must go for a new one; none if loaded scripts leave no room for it.
fn evicted<'a>(
    others: &'a mut [Arc<KeptScript>],
    new: &KeptScript,
) -> Option<&'a [Arc<KeptScript>]> {
    others.sort_by_key(|kept| std::cmp::Reverse((kept.is_loaded, kept.at_ms)));
    let (mut bytes, mut unloaded) = (new.script.source.len(), usize::from(!new.is_loaded));
    let staying = others.iter().take(SCRIPTS_MAX - 1).take_while(|kept| {
        bytes += kept.script.source.len();
        unloaded += usize::from(!kept.is_loaded);
        bytes <= SCRIPTS_BYTES_MAX && unloaded <= UNLOADED_MAX
    });
    let evicted = &others[staying.count()..];
    evicted
        .iter()
        .all(|kept| !kept.is_loaded)
        .then_some(evicted)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The times of the scripts that go when one more comes to `count` of its kind.
    fn gone(count: usize, bytes: usize, is_loaded: bool) -> Option<Vec<u64>> {
        let script = Arc::new(Script::parse(&vec![b' '; bytes]).unwrap());
        let kept = |at| KeptScript {
            script: Arc::clone(&script),
            is_loaded,
            at_ms: at as u64,
        };
        let mut others: Vec<_> = (0..count).map(kept).map(Arc::new).collect();
        Some(
            evicted(&mut others, &kept(count))?
                .iter()
                .map(|old| old.at_ms)
                .collect(),
        )
    }

    #[test]
    fn the_oldest_scripts_make_room_unless_they_were_loaded() {
        assert_eq!(gone(UNLOADED_MAX - 1, 1, false), Some(vec![]));
        assert_eq!(gone(UNLOADED_MAX + 1, 1, false), Some(vec![1, 0]));
        assert_eq!(gone(128, SCRIPTS_BYTES_MAX / 128, false), Some(vec![0]));
        assert_eq!(gone(SCRIPTS_MAX - 1, 1, true), Some(vec![]));
        assert_eq!(gone(SCRIPTS_MAX, 1, true), None);
        assert_eq!(gone(128, SCRIPTS_BYTES_MAX / 128, true), None);
    }
}
