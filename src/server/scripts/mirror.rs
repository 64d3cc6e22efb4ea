//! The records of one kind in the system partition, decoded and in memory.
//!
//! The node names each key before it changes, and the next reader reads those keys again. So a
//! change that this node has confirmed to another member is seen by every command that begins later.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::records::{SystemRecord, pack, unpack};
use crate::node::request::{
    Consistency, ConsistencyLevel, Durability, Reply, Request, RequestError,
};
use crate::runtime::{Handle, Submitted, SystemData, failure, system_key, system_names};
use crate::server::failure::Failure;

/// Most changed names that are remembered while nobody reads. Beyond it all are read again.
const STALE_MAX: usize = 1_000;

/// Records that are listed or written at once: a small part of the requests that may wait.
const RECORDS_AT_ONCE: usize = 64;

const NOWHERE: &str = "ERR scripts and functions are kept by the cluster: this node has not joined \
    one yet, or a member is down or runs an earlier release; NETDB MEMBERS shows them";

/// Records by their names. Their writers bound their number.
#[derive(Debug)]
pub(crate) struct SystemMirror<R> {
    state: Mutex<MirrorState<R>>,
    /// Held while records are read again, so that an older reading never replaces a newer one.
    reading: tokio::sync::Mutex<()>,
}

#[derive(Debug)]
struct MirrorState<R> {
    records: BTreeMap<String, Arc<R>>,
    /// The names to read again, each with the number of its last change; no name stands for all.
    stale: BTreeMap<Option<String>, u64>,
    changes: u64,
}

impl<R> Default for SystemMirror<R> {
    fn default() -> Self {
        let state = MirrorState {
            records: BTreeMap::new(),
            stale: [(None, 0)].into(),
            changes: 0,
        };
        Self {
            state: Mutex::new(state),
            reading: tokio::sync::Mutex::default(),
        }
    }
}

impl<R: SystemRecord> SystemMirror<R> {
    pub(super) fn follow(self: &Arc<Self>, node: &Handle) {
        let mirror = Arc::downgrade(self);
        node.listen_system(Box::new(move |key| {
            match (mirror.upgrade(), key.map(Self::name_of)) {
                (None, _) | (_, Some(None)) => {}
                (Some(mirror), name) => mirror.changed(name.flatten()),
            }
        }));
    }

    fn key_of(name: &str) -> Bytes {
        system_key([R::PREFIX, name].concat().as_bytes())
    }

    fn name_of(key: &[u8]) -> Option<String> {
        String::from_utf8(key.strip_prefix(&*Self::key_of(""))?.to_vec()).ok()
    }

    fn changed(&self, name: Option<String>) {
        let state = &mut *self.state.lock();
        state.changes += 1;
        let name = name.filter(|_| state.stale.len() < STALE_MAX);
        state.stale.insert(name, state.changes);
    }

    /// One record, as this node has it.
    pub(crate) async fn get(
        &self,
        node: &Handle,
        name: &str,
    ) -> Result<Option<Arc<R>>, RequestError> {
        self.refresh(node).await?;
        Ok(self.state.lock().records.get(name).cloned())
    }

    /// All records that this node has, in the order of their names.
    pub(crate) async fn all(&self, node: &Handle) -> Result<Vec<Arc<R>>, RequestError> {
        self.refresh(node).await?;
        Ok(self.state.lock().records.values().cloned().collect())
    }

    /// One record, as all reachable members together have it.
    pub(super) async fn ask_all(
        &self,
        node: &Handle,
        name: &str,
    ) -> Result<Option<R>, RequestError> {
        match node.system_data() {
            SystemData::Nowhere => Ok(None),
            _ => Self::read(node, ConsistencyLevel::All, name).await,
        }
    }

    /// The first wanted record among those of members that are ahead of this node. If none is
    /// ahead, this costs one round trip.
    pub(super) async fn search_others(
        &self,
        node: &Handle,
        is_wanted: impl Fn(&R) -> bool,
    ) -> Result<Option<R>, RequestError> {
        if node.system_data() == SystemData::Nowhere {
            return Ok(None);
        }
        let mut names = BTreeSet::new();
        for member in node.ahead_in_system().await? {
            names.extend(Self::names(|request| node.ask_owner(member, request)).await?);
        }
        for name in names {
            // All copies are merged, so a member that has missed a deletion brings nothing back.
            if let Some(record) = self.ask_all(node, &name).await?.filter(&is_wanted) {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    async fn refresh(&self, node: &Handle) -> Result<(), RequestError> {
        if self.state.lock().stale.is_empty() || node.system_data() == SystemData::Nowhere {
            return Ok(());
        }
        let _alone = self.reading.lock().await;
        // Only changes of a copy that is here are reported.
        let is_here = node.system_data() == SystemData::Here;
        let stale = self.state.lock().stale.clone();
        let names = match stale.contains_key(&None) {
            true => Self::names(|request| submit(node, node.consistency(), request)).await?,
            false => stale.keys().flatten().cloned().collect(),
        };
        let mut read = Vec::new();
        for name in names {
            tokio::task::consume_budget().await;
            let record = Self::read(node, ConsistencyLevel::One, &name).await?;
            read.extend(record.map(|record| (name, Arc::new(record))));
        }
        let mut state = self.state.lock();
        for name in stale.keys() {
            match name {
                Some(name) => drop(state.records.remove(name)),
                None => state.records.clear(),
            }
        }
        state.records.extend(read);
        state
            .stale
            .retain(|name, change| !is_here || stale.get(name) != Some(change));
        Ok(())
    }

    async fn names(ask: impl Fn(Request) -> Submitted) -> Result<Vec<String>, RequestError> {
        let (mut names, mut after) = (Vec::new(), None);
        loop {
            let request = system_names(Self::key_of(""), after, RECORDS_AT_ONCE);
            let (mut keys, next) = match ask(request).wait().await {
                Reply::Keys { keys, next } => (keys, next),
                other => return Err(failure(other)),
            };
            names.extend(keys.iter().filter_map(|key| Self::name_of(key)));
            after = next.and(keys.pop());
            if after.is_none() {
                return Ok(names);
            }
        }
    }

    async fn read(
        node: &Handle,
        read: ConsistencyLevel,
        name: &str,
    ) -> Result<Option<R>, RequestError> {
        let level = Consistency {
            read,
            ..node.consistency()
        };
        let key = Self::key_of(name);
        match submit(node, level, Request::Find { key }).wait().await {
            Reply::Value(value) => Ok(value.and_then(|value| R::from_words(&unpack(&value)?))),
            other => Err(failure(other)),
        }
    }

    /// Sets or deletes records, and waits until all reachable members have that.
    pub(crate) async fn write(
        &self,
        node: &Handle,
        durability: Durability,
        changes: &[(&str, Option<&R>)],
    ) -> Result<(), Failure> {
        let level = Consistency {
            write: ConsistencyLevel::All,
            durability,
            ..node.consistency()
        };
        for changes in changes.chunks(RECORDS_AT_ONCE) {
            if node.system_data() == SystemData::Nowhere {
                return Err(Failure::new(NOWHERE));
            }
            let mut begun = Vec::new();
            for (name, record) in changes {
                begun.push(submit(node, level, Self::request(name, *record)));
            }
            for write in begun {
                match write.wait().await {
                    // A member that has just died must not stop programs. The write stands, and
                    // the member gets it when it is back.
                    Reply::Stored(_)
                    | Reply::Deleted(_)
                    | Reply::Failed(RequestError::Unconfirmed { confirmed: 1.., .. }) => {}
                    other => return Err(failure(other).into()),
                }
            }
        }
        Ok(())
    }

    fn request(name: &str, record: Option<&R>) -> Request {
        let (key, context) = (Self::key_of(name), None);
        match record.map(|record| pack(record.words()).freeze()) {
            Some(value) => Request::Put {
                key,
                value,
                context,
            },
            None => Request::Delete { key, context },
        }
    }
}

/// Runs a request beside those of clients.
fn submit(node: &Handle, level: Consistency, request: Request) -> Submitted {
    let mut batch = node.batch();
    let submitted = batch.submit(None, level, request);
    batch.release();
    submitted
}
