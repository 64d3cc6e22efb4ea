//! The records of one kind in the system partition, decoded and in memory: users, scripts,
//! libraries, and the settings that all members share.
//!
//! The node reports each key before it changes, and the next reader reads those keys again. So a
//! change that this node has confirmed to another member is seen by every command that begins
//! later. A mirror reads the copy as it is: a connection waits beforehand until that copy is current.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::clock::VersionVector;
use netdb_node::request::{
    Consistency, ConsistencyLevel, Durability, Reply, Request, RequestError,
};
use netdb_runtime::{Handle, Submitted, SystemData, failure, system_key, system_names};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::mirror_index::{IndexedRecords, RecordFacts};

/// Most changed names that are remembered between two readings, beyond one for each record. With
/// more, all records are read again, which costs no more than reading the changed ones.
const STALE_MAX: usize = 1_000;

/// How long changed records may take to be read. Commands wait meanwhile; a copy here takes microseconds.
pub(super) const READ_MAX: Duration = Duration::from_secs(1);

/// Records that are read or written at once: a small part of the requests that may wait.
pub(super) const RECORDS_AT_ONCE: usize = 64;

/// Names that one request lists: they are short, and another member may have to be asked.
const NAMES_AT_ONCE: usize = 1_000;

/// The value of a key in the system partition.
pub trait SystemRecord: Sized + Send + Sync + 'static {
    /// The beginning of the keys of such records.
    const PREFIX: &'static str;

    /// The request that reads the record at `key`.
    fn request(key: Bytes) -> Request;

    /// The record in the reply to `request`, if there is one.
    fn of_reply(reply: Reply) -> Result<Option<Self>, RequestError>;

    /// The record's size and labels, for the mirror's index. They must be the same at every call.
    fn facts(&self) -> RecordFacts {
        RecordFacts::default()
    }
}

/// A record that is the plain value of its key: of concurrent writes, one holds.
pub trait ValueRecord: Sized + Send + Sync + 'static {
    /// The beginning of the keys of such records.
    const PREFIX: &'static str;

    /// The value that is stored.
    fn encode(&self) -> Bytes;

    /// The record in a value; none if this release cannot read the value.
    fn decode(value: &[u8]) -> Option<Self>;

    /// The record's size and labels, for the mirror's index.
    fn record_facts(&self) -> RecordFacts {
        RecordFacts::default()
    }
}

impl<R: ValueRecord> SystemRecord for R {
    const PREFIX: &'static str = <R as ValueRecord>::PREFIX;

    fn request(key: Bytes) -> Request {
        Request::Find { key }
    }

    fn of_reply(reply: Reply) -> Result<Option<Self>, RequestError> {
        match reply {
            Reply::Value(value) => Ok(value.and_then(|value| R::decode(&value))),
            other => Err(failure(other)),
        }
    }

    fn facts(&self) -> RecordFacts {
        self.record_facts()
    }
}

/// Records by their names.
pub(super) type Mirrored<R> = BTreeMap<Bytes, Arc<R>>;

/// The records of one kind, in memory. The code that writes them bounds their number.
#[derive(Debug)]
pub struct SystemMirror<R> {
    state: Mutex<MirrorState<R>>,
    /// Held while records are read again, so that an older reading never replaces a newer one.
    reading: tokio::sync::Mutex<()>,
    notice: Notify,
    /// How many changes the node has reported, and how many of those are in effect.
    reported: AtomicU64,
    applied: AtomicU64,
}

#[derive(Debug)]
struct MirrorState<R> {
    records: IndexedRecords<R>,
    /// The names to read again, each with the number of its last change. The key `None` stands for
    /// all names.
    stale: BTreeMap<Option<Bytes>, u64>,
    changes: u64,
}

impl<R: SystemRecord> Default for SystemMirror<R> {
    fn default() -> Self {
        Self {
            state: Mutex::new(MirrorState {
                records: IndexedRecords::new(R::facts),
                stale: [(None, 0)].into(),
                changes: 0,
            }),
            reading: tokio::sync::Mutex::default(),
            notice: Notify::new(),
            reported: AtomicU64::new(0),
            applied: AtomicU64::new(0),
        }
    }
}

impl<R: SystemRecord> SystemMirror<R> {
    /// Learns of the changes that come to this node from now on.
    pub(super) fn follow(self: &Arc<Self>, node: &Handle) {
        let mirror = Arc::downgrade(self);
        node.messages().listen_system(Box::new(move |key| {
            match (mirror.upgrade(), key.map(Self::name_of)) {
                (None, _) | (_, Some(None)) => {}
                (Some(mirror), name) => mirror.changed(name.flatten()),
            }
        }));
    }

    /// Waits for a change since the last call, and returns false if `time` has passed without one.
    /// Only one task may do so.
    pub(super) async fn next_change(&self, time: Duration) -> bool {
        let change = tokio::time::timeout(time, self.notice.notified());
        change.await.is_ok()
    }

    /// A number that grows with each change of a record. A reading that begins later has the change.
    pub(super) fn reported(&self) -> u64 {
        self.reported.load(Ordering::SeqCst)
    }

    /// Notes that the changes up to a [`reported`](Self::reported) number are in effect, or cannot be read.
    pub(super) fn note_applied(&self, reported: u64) {
        self.applied.fetch_max(reported, Ordering::SeqCst);
    }

    /// Whether a change is not in effect yet. The client that has made it may have its reply already.
    pub(super) fn is_behind(&self) -> bool {
        self.applied.load(Ordering::SeqCst) < self.reported()
    }

    /// Wakes the task in `next_change` although nothing has changed.
    pub(super) fn wake(&self) {
        self.notice.notify_one();
    }

    /// The key of the record of that name.
    pub(super) fn key_of(name: &[u8]) -> Bytes {
        system_key(&[R::PREFIX.as_bytes(), name].concat())
    }

    fn name_of(key: &[u8]) -> Option<Bytes> {
        key.strip_prefix(&*Self::key_of(b""))
            .map(Bytes::copy_from_slice)
    }

    /// Notes that the record of that name must be read again, or all records.
    pub(super) fn changed(&self, name: Option<Bytes>) {
        let state = &mut *self.state.lock();
        state.changes += 1;
        self.reported.fetch_add(1, Ordering::SeqCst);
        let stale_max = STALE_MAX + state.records.by_name().len();
        let name = name.filter(|_| state.stale.len() < stale_max);
        state.stale.insert(name, state.changes);
        self.notice.notify_one();
    }

    /// One record, as this node has it.
    pub async fn get(&self, node: &Handle, name: &str) -> Result<Option<Arc<R>>, RequestError> {
        Ok(self
            .fresh(node)
            .await?
            .by_name()
            .get(name.as_bytes())
            .cloned())
    }

    /// All records that this node has, in the order of their names.
    pub async fn all(&self, node: &Handle) -> Result<Vec<Arc<R>>, RequestError> {
        Ok(self
            .fresh(node)
            .await?
            .by_name()
            .values()
            .cloned()
            .collect())
    }

    /// The records on this node that have this `label`.
    pub async fn with_label(
        &self,
        node: &Handle,
        label: &[u8],
    ) -> Result<Vec<Arc<R>>, RequestError> {
        Ok(self.fresh(node).await?.with_label(label))
    }

    /// The bytes of all records that this node has.
    pub async fn bytes(&self, node: &Handle) -> Result<usize, RequestError> {
        Ok(self.fresh(node).await?.bytes())
    }

    /// Reads a record from the store, after a search of the mirror has not found it. A node that hears
    /// no majority may have missed the record, and so asks all reachable members.
    pub(super) async fn look_again(
        &self,
        node: &Handle,
        name: &[u8],
    ) -> Result<Option<R>, RequestError> {
        if is_nowhere(node) {
            return Ok(None);
        }
        if node.requests().confirm_system_current().await {
            return Self::read(node, ConsistencyLevel::One, name).await;
        }
        Self::read(node, ConsistencyLevel::All, name).await
    }

    /// The first wanted record among those of members that are ahead of this node. If none is
    /// ahead, this costs one round trip, and with a lease nothing.
    pub(super) async fn search_others(
        &self,
        node: &Handle,
        is_wanted: impl Fn(&R) -> bool,
    ) -> Result<Option<R>, RequestError> {
        if is_nowhere(node) || node.requests().confirm_system_current().await {
            return Ok(None);
        }
        let ahead = node.requests().ahead_in_system().await?;
        for name in Self::names_on(node, &ahead).await? {
            // All copies are merged, so a member that has missed a deletion brings nothing back.
            if let Some(record) = self.look_again(node, &name).await?.filter(&is_wanted) {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// All records as the last reading found them.
    pub(super) fn as_last_read(&self) -> Mirrored<R> {
        self.state.lock().records.by_name().clone()
    }

    /// All records in this node's copy. This waits for no other reader, and leaves the mirror as it is.
    pub(super) async fn read_copy(node: &Handle) -> Result<Mirrored<R>, RequestError> {
        Self::read_own(node, &Self::own_names(node).await?).await
    }

    /// Adds what reachable members have and this node's copy still lacks. If none is ahead, this
    /// costs one round trip. Returns false if a change came in between, which leaves the mirror as it is.
    pub(super) async fn ask_others(
        &self,
        node: &Handle,
        merge: fn(&R, &R) -> R,
    ) -> Result<bool, RequestError> {
        let ahead = node.requests().ahead_in_system().await?;
        if ahead.is_empty() {
            // The copy may have caught up only just now.
            return self.read_stale(node).await.map(|()| true);
        }
        let before = self.state.lock().changes;
        let mut names = Self::names_on(node, &ahead).await?;
        names.extend(Self::own_names(node).await?);
        let names = Vec::from_iter(names);
        let mut records = Self::read_own(node, &names).await?;
        for member in ahead {
            let ask = |name: &Bytes| {
                node.requests()
                    .ask_owner(member, R::request(Self::key_of(name)))
            };
            for (name, theirs) in Self::gather(&names, ask).await? {
                let merged = records.get(&name).map(|own| Arc::new(merge(own, &theirs)));
                records.insert(name, merged.unwrap_or(theirs));
            }
        }
        let _alone = self.reading.lock().await;
        let is_here = is_here(node);
        let mut state = self.state.lock();
        if state.changes != before {
            return Ok(false);
        }
        state.records.clear();
        state.records.extend(records);
        state.stale.retain(|_, _| !is_here);
        Ok(true)
    }

    /// The records, once those that have changed are read again.
    async fn fresh(
        &self,
        node: &Handle,
    ) -> Result<MappedMutexGuard<'_, IndexedRecords<R>>, RequestError> {
        if !self.state.lock().stale.is_empty() && !is_nowhere(node) {
            self.read_stale(node).await?;
        }
        Ok(MutexGuard::map(self.state.lock(), |state| {
            &mut state.records
        }))
    }

    /// Reads the records again that have changed.
    pub(super) async fn read_stale(&self, node: &Handle) -> Result<(), RequestError> {
        let _alone = self.reading.lock().await;
        let is_here = is_here(node);
        let stale = self.state.lock().stale.clone();
        let names = if stale.contains_key(&None) {
            Self::own_names(node).await?
        } else {
            stale.keys().flatten().cloned().collect()
        };
        let mut read = Vec::new();
        for names in names.chunks(RECORDS_AT_ONCE) {
            // Other tasks get the thread as often as if each record had been waited for.
            for _ in names {
                tokio::task::consume_budget().await;
            }
            read.extend(Self::read_own(node, names).await?);
        }
        let mut state = self.state.lock();
        for name in stale.keys() {
            match name {
                Some(name) => state.records.remove(name),
                None => state.records.clear(),
            }
        }
        state.records.extend(read);
        // Without a local copy, changes are not reported, so each reading counts as a change and
        // the names stay stale.
        state.changes += u64::from(!is_here);
        state
            .stale
            .retain(|name, change| !is_here || stale.get(name) != Some(change));
        Ok(())
    }

    /// The names in this node's copy.
    async fn own_names(node: &Handle) -> Result<Vec<Bytes>, RequestError> {
        Self::names(|request| submit_unleased(node, ConsistencyLevel::One, request)).await
    }

    /// The names that any of these members has.
    async fn names_on(node: &Handle, members: &[NodeId]) -> Result<BTreeSet<Bytes>, RequestError> {
        let mut names = BTreeSet::new();
        for member in members {
            names.extend(Self::names(|request| node.requests().ask_owner(*member, request)).await?);
        }
        Ok(names)
    }

    async fn names(ask: impl Fn(Request) -> Submitted) -> Result<Vec<Bytes>, RequestError> {
        let (mut names, mut after) = (Vec::new(), None);
        loop {
            let request = system_names(Self::key_of(b""), after, NAMES_AT_ONCE);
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

    /// One record, read at the consistency `level`.
    pub(super) async fn read(
        node: &Handle,
        level: ConsistencyLevel,
        name: &[u8],
    ) -> Result<Option<R>, RequestError> {
        R::of_reply(Self::ask(node, level, name).wait().await)
    }

    async fn read_own(node: &Handle, names: &[Bytes]) -> Result<Mirrored<R>, RequestError> {
        Self::gather(names, |name| Self::ask(node, ConsistencyLevel::One, name)).await
    }

    /// Asks for these records, [many at once](RECORDS_AT_ONCE), and returns those that exist.
    async fn gather(
        names: &[Bytes],
        ask: impl Fn(&Bytes) -> Submitted,
    ) -> Result<Mirrored<R>, RequestError> {
        let mut read = BTreeMap::new();
        for names in names.chunks(RECORDS_AT_ONCE) {
            let asked: Vec<_> = names.iter().map(&ask).collect();
            for (name, asked) in names.iter().zip(asked) {
                if let Some(record) = R::of_reply(asked.wait().await)? {
                    read.insert(name.clone(), Arc::new(record));
                }
            }
        }
        Ok(read)
    }

    /// Begins to set or to delete a record for the whole cluster. With a `context`, only those versions
    /// are replaced.
    pub(super) fn write(
        node: &Handle,
        durability: Durability,
        name: &[u8],
        value: Option<Bytes>,
        context: Option<Arc<VersionVector>>,
    ) -> impl Future<Output = Result<(), RequestError>> + use<R> {
        let key = Self::key_of(name);
        let request = match value {
            Some(value) => Request::Put {
                key,
                value,
                context,
            },
            None => Request::Delete { key, context },
        };
        node.requests().write_system(durability, request)
    }

    fn ask(node: &Handle, read: ConsistencyLevel, name: &[u8]) -> Submitted {
        submit_unleased(node, read, R::request(Self::key_of(name)))
    }
}

/// Begins a read that needs no lease. Each node reads the records once a minute, which must not end its
/// idleness.
fn submit_unleased(node: &Handle, read: ConsistencyLevel, request: Request) -> Submitted {
    let level = Consistency {
        read,
        write: ConsistencyLevel::One,
        ..node.settings().consistency()
    };
    node.requests().submit_at(level, request)
}

/// Whether the cluster keeps no records that this node could reach, as before it has joined.
pub(super) fn is_nowhere(node: &Handle) -> bool {
    node.requests().system_data() == SystemData::Nowhere
}

/// Whether this node has a copy of the records. Only changes of such a copy are reported.
pub(super) fn is_here(node: &Handle) -> bool {
    node.requests().system_data() == SystemData::Here
}

/// Parses one word of a record.
pub(super) fn parsed<T: std::str::FromStr>(word: &[u8]) -> Option<T> {
    str::from_utf8(word).ok()?.parse().ok()
}
