//! The keys that one connection watches until its transaction is executed.
//!
//! `WATCH` notes the primary's fingerprint of each key, and the primary compares it in the turn of
//! the transaction (`remote`). A command that writes a watched key runs only in that turn.
//!
//! Any other transaction may run in steps, and then compares here. A key whose primary is this node
//! (a near key) is compared under the guard of the batch, a far key before it. A write that reaches
//! the primary between its answer and the batch is missed.
//!
//! Invariants: the keys of all clients are bounded together (`client_memory`); a key
//! counts as changed if its state is unknown.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use netdb_core::object::Namespace;
use netdb_node::request::{Consistency, ConsistencyLevel, Reply, Request, RequestError};
use netdb_resp::Value;
use netdb_runtime::{Handle, Submitted};

use crate::answer::Answer;
use crate::connection::client_memory::{ClientMemory, SessionMemory};
use crate::failure::Failure;
use crate::outcome::Work;

/// Most keys about which a connection asks other nodes at once. All of a long `WATCH` would overflow
/// the queues of the links.
const ASKED_MAX: usize = 1_024;

/// Memory of a watched key beyond its name: its entry in the map and its fingerprint.
const WATCH_BYTES: usize = 128;

/// The fingerprint of a key's state, in a reply to [`look`]. Every write changes it, so a key with
/// the same fingerprint has not been written, unless it was missing at first and is missing again.
fn fingerprint(reply: Reply) -> Result<u64, RequestError> {
    match reply {
        Reply::Number(fingerprint) => Ok(fingerprint),
        Reply::Failed(error) => Err(error),
        other => Err(RequestError::Storage(format!("unexpected reply {other:?}"))),
    }
}

/// Reads the fingerprint of a key on its primary. No other replica is asked,
/// because the batch could not wait for it.
fn look(node: &Handle, key: Bytes) -> Submitted {
    let one = Consistency {
        read: ConsistencyLevel::One,
        ..node.settings().consistency()
    };
    node.requests().submit_at(one, Request::Fingerprint { key })
}

/// Fingerprints of far keys, which are asked for and returned in order, some at a time.
struct FarLooks {
    node: Handle,
    asked: VecDeque<Submitted>,
    unasked: VecDeque<Bytes>,
}

impl FarLooks {
    fn new(node: &Handle) -> Self {
        Self {
            node: node.clone(),
            asked: VecDeque::new(),
            unasked: VecDeque::new(),
        }
    }

    /// Asks for a key. Returns the reply if it is there at once; if not, it comes from `next`.
    fn ask(&mut self, key: Bytes) -> Option<Reply> {
        if self.asked.len() >= ASKED_MAX {
            self.unasked.push_back(key);
            return None;
        }
        match look(&self.node, key) {
            Submitted::Ready(reply) => return Some(reply),
            waiting => self.asked.push_back(waiting),
        }
        None
    }

    /// Waits for the oldest fingerprint. After a failure no further key is asked for, since each
    /// might take as long to fail.
    async fn next(&mut self) -> Result<u64, RequestError> {
        let asked = self.asked.pop_front().ok_or(RequestError::Interrupted)?;
        let fingerprint = fingerprint(asked.wait().await)?;
        if let Some(key) = self.unasked.pop_front() {
            self.asked.push_back(look(&self.node, key));
        }
        Ok(fingerprint)
    }
}

/// Whether these keys are known to still have these fingerprints on their primaries.
pub(super) async fn are_unchanged(node: &Handle, watched: Vec<(Bytes, u64)>) -> bool {
    let (mut looks, mut awaited) = (FarLooks::new(node), Vec::new());
    for (key, before) in watched {
        match looks.ask(key).map(fingerprint) {
            Some(now) if now != Ok(before) => return false,
            Some(_) => {}
            None => awaited.push(before),
        }
    }
    for before in awaited {
        if looks.next().await != Ok(before) {
            return false;
        }
    }
    true
}

/// The keys that one connection watches.
#[derive(Debug, Default)]
pub(super) struct Watches {
    keys: BTreeMap<Bytes, Watch>,
    /// The namespaces of the keys, and their databases when the watch began.
    databases: BTreeMap<Namespace, u8>,
    /// Whether a key has changed, or may have.
    is_changed: Arc<AtomicBool>,
    /// The share of the client memory.
    kept: Option<SessionMemory>,
}

#[derive(Debug)]
struct Watch {
    /// The fingerprint of the key when the watch began; of a far key, once its owner has answered.
    before: Arc<OnceLock<u64>>,
    is_far: bool,
}

impl Watch {
    /// Whether the key is known to have had this fingerprint when the watch began.
    fn is_at(&self, now: Result<u64, RequestError>) -> bool {
        now.is_ok_and(|now| self.before.get() == Some(&now))
    }
}

impl Watches {
    /// How many keys there are.
    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// Watches more keys. Keys that are watched already keep their fingerprint. After a failure the
    /// state of the named keys is unknown, so the transaction counts as changed.
    pub(super) fn add(
        &mut self,
        node: &Handle,
        client_memory: &Arc<ClientMemory>,
        keys: Vec<Bytes>,
    ) -> Result<Option<Work>, Failure> {
        let (mut far, mut looks) = (Vec::new(), FarLooks::new(node));
        let order = node.requests().database_order();
        for key in keys {
            let namespace = Namespace::of(&key);
            self.databases
                .entry(namespace)
                .or_insert(order.database(namespace));
            if self.keys.contains_key(&key) {
                continue;
            }
            let kept = self.kept.get_or_insert_with(|| client_memory.keep());
            if let Err(failure) = kept.grow(key.len().saturating_add(WATCH_BYTES)) {
                self.change();
                return Err(failure);
            }
            let (before, is_far) = match looks.ask(key.clone()) {
                Some(reply) => {
                    let before = fingerprint(reply).inspect_err(|_| self.change())?;
                    (Arc::new(before.into()), false)
                }
                None => {
                    let before: Arc<OnceLock<u64>> = Arc::default();
                    far.push(Arc::clone(&before));
                    (before, true)
                }
            };
            self.keys.insert(key, Watch { before, is_far });
        }
        let is_changed = Arc::clone(&self.is_changed);
        let has_far = !far.is_empty();
        let work = async move {
            for before in far {
                let fingerprint = looks.next().await;
                is_changed.fetch_or(fingerprint.is_err(), Ordering::Relaxed);
                // No other task sets it.
                let _ = before.set(fingerprint?);
            }
            Ok::<Answer, Failure>(Value::ok().into())
        };
        Ok(has_far.then(|| Box::pin(work) as Work))
    }

    /// The keys with their fingerprints; none if a change is known already.
    pub(super) fn fingerprints(&self, node: &Handle) -> Option<Vec<(Bytes, u64)>> {
        if self.is_changed.load(Ordering::Relaxed) || self.is_swapped(node) {
            return None;
        }
        let all = self.keys.iter();
        all.map(|(key, watch)| Some((key.clone(), *watch.before.get()?)))
            .collect()
    }

    fn change(&self) {
        self.is_changed.store(true, Ordering::Relaxed);
    }

    /// Whether a near key has changed, or a change was found before.
    pub(super) fn is_changed(&self, node: &Handle) -> bool {
        let is_same = |(key, watch): (&Bytes, &Watch)| match look(node, key.clone()) {
            Submitted::Ready(reply) => fingerprint(reply).ok().as_ref() == watch.before.get(),
            // This node no longer serves the key.
            Submitted::Waiting(_) | Submitted::Deferred(_) => false,
        };
        self.is_changed.load(Ordering::Relaxed)
            || self.is_swapped(node)
            || !self.keys.iter().all(is_same)
    }

    /// Whether the database of a key has been swapped with another.
    fn is_swapped(&self, node: &Handle) -> bool {
        let mut databases = self.databases.iter();
        databases.any(|(namespace, database)| {
            node.requests().database_order().namespace(*database) != *namespace
        })
    }

    /// Asks owners whether far keys have changed, if there are any. They are asked only once.
    pub(super) fn check_far(&mut self, node: &Handle) -> Option<Work> {
        let is_far = |_: &Bytes, watch: &mut Watch| watch.is_far;
        let far: Vec<_> = self.keys.extract_if(.., is_far).collect();
        if far.is_empty() {
            return None;
        }
        let (mut looks, mut awaited) = (FarLooks::new(node), Vec::new());
        for (key, watch) in far {
            match looks.ask(key) {
                Some(reply) => {
                    if !watch.is_at(fingerprint(reply)) {
                        self.change();
                    }
                }
                None => awaited.push(watch),
            }
        }
        let is_changed = Arc::clone(&self.is_changed);
        Some(Box::pin(async move {
            for watch in awaited {
                let now = looks.next().await;
                if !watch.is_at(now) {
                    is_changed.store(true, Ordering::Relaxed);
                    break;
                }
            }
            Ok(Value::Null.into())
        }))
    }
}
