//! The requests of clients to a node.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::object::{BitField, CollectionKind, Namespace};
use netdb_core::placement::{Keyspace, PartitionId};
use serde::{Deserialize, Serialize};

use crate::change::{Change, OnlyIf};
use crate::elements::{CollectionRead, CollectionWrite};
use crate::lengths::total_len;
use crate::reply::Reply;
use crate::stream::StreamWait;
use crate::wait_queue::{QueuePlace, QueueStep};

/// One operation on a key or a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// The key's value. Refused if the key holds a set or a hash.
    Get {
        /// The key.
        key: Bytes,
    },
    /// The key's value; nothing if the key holds a set or a hash.
    Find {
        /// The key.
        key: Bytes,
    },
    /// The key's value and its expiry time.
    Lookup {
        /// The key.
        key: Bytes,
    },
    /// Whether the key exists.
    Exists {
        /// The key.
        key: Bytes,
    },
    /// All values of the key, concurrent ones included, with their causal context.
    Inspect {
        /// The key.
        key: Bytes,
    },
    /// Give the key a value.
    Put {
        /// The key.
        key: Bytes,
        /// The key's new value.
        value: Bytes,
        /// The writer's causal context: exactly the writes in it are replaced. Without a context,
        /// everything that this node has of the key is replaced.
        context: Option<Arc<VersionVector>>,
    },
    /// Delete everything that the key holds.
    Delete {
        /// The key.
        key: Bytes,
        /// The writer's causal context: exactly the writes in it are deleted. Without a context,
        /// everything that this node has of the key is deleted.
        context: Option<Arc<VersionVector>>,
    },
    /// The number of keys in the plain namespace of a partition.
    Count {
        /// The partition.
        partition: PartitionId,
    },
    /// Keys of the plain namespace of a partition, in the order of their hashes.
    Scan {
        /// The partition.
        partition: PartitionId,
        /// The first hash.
        from: u64,
        /// Approximate number of keys to return.
        count: usize,
    },
    /// Keys of a partition that begin with a prefix, in ascending order.
    Names {
        /// The partition.
        partition: PartitionId,
        /// The prefix. Only keys of its namespace are returned.
        prefix: Bytes,
        /// Return only keys after this one.
        after: Option<Bytes>,
        /// The most keys to return.
        count: usize,
    },
    /// The clock of the copy on the node that gets the request.
    Progress {
        /// The partition.
        partition: PartitionId,
        /// Whether to count only writes that are on disk.
        on_disk: bool,
    },
    /// Change the key's value, depending on its current value. The node that runs the change
    /// decides its effect before the submission returns; then it waits only for other replicas. A
    /// change that [needs the primary](Request::needs_primary) may run on another node.
    Update {
        /// The key.
        key: Bytes,
        /// The change.
        change: Change,
    },
    /// The type, size and expiry time of the key.
    Describe {
        /// The key.
        key: Bytes,
    },
    /// A number that changes when the key is written or expires.
    Fingerprint {
        /// The key.
        key: Bytes,
    },
    /// Read the elements of a key.
    Ask {
        /// The key.
        key: Bytes,
        /// The expected type. A key of another type is refused.
        kind: CollectionKind,
        /// The question.
        ask: CollectionRead,
    },
    /// Change the elements of a key, in the same way as [`Request::Update`] changes a value.
    Alter {
        /// The key.
        key: Bytes,
        /// The expected type. A key of another type is refused.
        kind: CollectionKind,
        /// The change.
        alter: CollectionWrite,
    },
    /// Delete a part of the elements of a key, expired ones included. Used for keys with more
    /// elements than one step can delete.
    Clear {
        /// The key.
        key: Bytes,
    },
    /// Delete a part of the rows of a partition, whatever their keys.
    Empty {
        /// The partition.
        partition: PartitionId,
        /// The `next` of the [previous step](super::Reply::Emptied); none for the first step.
        after: Option<Bytes>,
    },
    /// Like `Put` with a context, for a value that may expire.
    Replace {
        /// The key.
        key: Bytes,
        /// The key's new value.
        value: Bytes,
        /// The writer's causal context: exactly the writes in it are replaced.
        context: Arc<VersionVector>,
        /// When the new value expires, in milliseconds since the Unix epoch, if it does.
        expire_at_ms: Option<u64>,
    },
    /// A request about all keys of one namespace in a partition.
    InNamespace {
        /// The partition.
        partition: PartitionId,
        /// The namespace.
        namespace: Namespace,
        /// The request.
        what: NamespaceRequest,
    },
    /// Run a script or transaction on the primary.
    Run {
        /// The keys that the program is known to use. The first key chooses the primary.
        keys: Vec<Bytes>,
        /// What to run, in a form that the primary's server understands.
        program: Bytes,
    },
    /// Wait for the elements of a key. The reply says whether one [exists](super::Reply::Exists) for this client.
    WaitQueue {
        /// The key.
        key: Bytes,
        /// The expected type.
        kind: CollectionKind,
        /// The client.
        place: QueuePlace,
        /// What the client does in the queue.
        step: QueueStep,
        /// For a stream: what the client waits for.
        wait: Option<Box<StreamWait>>,
    },
    /// Like `Get`, for a part of the value. Negative [positions](netdb_core::object::positions) count
    /// from its end.
    Slice {
        /// The key.
        key: Bytes,
        /// The position of the first byte.
        start: i64,
        /// The position of the last byte.
        end: i64,
    },
    /// Like `Get`, for the [number](super::Reply::Number) of the value's bytes.
    Length {
        /// The key.
        key: Bytes,
    },
    /// Evict a key, in order with the decisions about it. The reply says whether it was
    /// [deleted](super::Reply::Deleted).
    Evict {
        /// The key.
        key: Bytes,
        /// Whether the key stays unless it has an expiry time.
        only_expiring: bool,
    },
    /// Read several keys of one partition in one copy, at one moment.
    Each {
        /// The keys.
        keys: Vec<Bytes>,
        /// What to read of each key.
        read: KeyRead,
    },
    /// A [`Clear`](Self::Clear) before a plain write. It deletes nothing if that write can delete all
    /// elements by a range.
    ClearIfNeeded {
        /// The key.
        key: Bytes,
    },
    /// Like `Get`, for the numbers in some bit fields of the value. The reply has eight bytes for each
    /// number, the highest first.
    Bits {
        /// The key.
        key: Bytes,
        /// The fields.
        fields: Vec<BitField>,
    },
}

/// What [`Request::Each`] reads of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRead {
    /// See [`Request::Find`].
    Find,
    /// See [`Request::Exists`].
    Exists,
}

impl KeyRead {
    /// The request for one key.
    pub fn of(self, key: Bytes) -> Request {
        match self {
            Self::Find => Request::Find { key },
            Self::Exists => Request::Exists { key },
        }
    }

    /// The part of a [`Reply::Each`] for the reply to the request for one key.
    pub fn found(reply: Reply) -> Option<Bytes> {
        match reply {
            Reply::Value(value) => value,
            reply => (reply == Reply::Exists(true)).then(Bytes::new),
        }
    }

    /// The reply for one key, from its part of a [`Reply::Each`].
    pub fn reply(self, found: Option<Bytes>) -> Reply {
        match self {
            Self::Find => Reply::Value(found),
            Self::Exists => Reply::Exists(found.is_some()),
        }
    }
}

/// What [`Request::InNamespace`] asks for. Each gets the reply of the [`Request`] of the same name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NamespaceRequest {
    /// See [`Request::Count`].
    Count,
    /// See [`Request::Scan`].
    Scan {
        /// The first hash.
        from: u64,
        /// Approximate number of keys to return.
        count: usize,
    },
    /// See [`Request::Empty`].
    Empty {
        /// Where the previous step ended.
        after: Option<Bytes>,
    },
}

impl NamespaceRequest {
    /// The request to a partition, in its shortest form.
    pub fn at(self, partition: PartitionId, namespace: Namespace) -> Request {
        match (namespace, self) {
            (Namespace::PLAIN, Self::Count) => Request::Count { partition },
            (Namespace::PLAIN, Self::Scan { from, count }) => Request::Scan {
                partition,
                from,
                count,
            },
            (_, what) => Request::InNamespace {
                partition,
                namespace,
                what,
            },
        }
    }
}

/// The key of a request that has exactly one key. A macro, so that it serves shared and mutable
/// borrows.
macro_rules! only_key {
    ($request:expr) => {
        match $request {
            Request::Get { key }
            | Request::Slice { key, .. }
            | Request::Bits { key, .. }
            | Request::Length { key }
            | Request::Find { key }
            | Request::Lookup { key }
            | Request::Exists { key }
            | Request::Inspect { key }
            | Request::Put { key, .. }
            | Request::Replace { key, .. }
            | Request::Delete { key, .. }
            | Request::Update { key, .. }
            | Request::Describe { key }
            | Request::Fingerprint { key }
            | Request::Ask { key, .. }
            | Request::Alter { key, .. }
            | Request::WaitQueue { key, .. }
            | Request::Evict { key, .. }
            | Request::Clear { key }
            | Request::ClearIfNeeded { key } => Some(key),
            Request::Count { .. }
            | Request::Scan { .. }
            | Request::Names { .. }
            | Request::Progress { .. }
            | Request::InNamespace { .. }
            | Request::Empty { .. }
            | Request::Each { .. }
            | Request::Run { .. } => None,
        }
    };
}

impl Request {
    /// The partition that the request concerns.
    pub fn partition(&self, keyspace: &Keyspace) -> PartitionId {
        match self {
            Self::Count { partition }
            | Self::Scan { partition, .. }
            | Self::Names { partition, .. }
            | Self::Progress { partition, .. }
            | Self::InNamespace { partition, .. }
            | Self::Empty { partition, .. } => *partition,
            _ => self
                .key()
                .map(|key| keyspace.partition_of(key))
                .unwrap_or_default(),
        }
    }

    /// The key that the request concerns, or the first of several.
    pub fn key(&self) -> Option<&Bytes> {
        self.keys().first()
    }

    /// All keys that the request names.
    pub fn keys(&self) -> &[Bytes] {
        match self {
            Self::Run { keys, .. } | Self::Each { keys, .. } => keys,
            other => only_key!(other).map_or(&[], std::slice::from_ref),
        }
    }

    /// Replaces a client's key by the key under which `namespace` stores it.
    pub fn enter(&mut self, namespace: Namespace) {
        match self {
            Self::Run { keys, .. } | Self::Each { keys, .. } => {
                keys.iter_mut().for_each(|key| namespace.enter(key))
            }
            other => only_key!(other)
                .into_iter()
                .for_each(|key| namespace.enter(key)),
        }
    }

    /// Approximate size of the request in bytes.
    pub fn bytes(&self) -> usize {
        let value = match self {
            Self::Run { program, .. } => program.len(),
            Self::Put { value, .. } | Self::Replace { value, .. } => value.len(),
            Self::Update { change, .. } => change.bytes(),
            Self::Bits { fields, .. } => size_of_val(fields.as_slice()),
            Self::Ask { ask, .. } => ask.bytes(),
            Self::Alter { alter, .. } => alter.bytes(),
            Self::Names { prefix, after, .. } => prefix.len() + total_len(after),
            Self::InNamespace {
                what: NamespaceRequest::Empty { after },
                ..
            }
            | Self::Empty { after, .. } => total_len(after),
            _ => 0,
        };
        total_len(self.keys()).saturating_add(value)
    }

    /// Approximate number of rows that the request writes.
    pub fn rows(&self) -> usize {
        match self {
            Self::Alter { alter, .. } => alter.rows(),
            _ => 1,
        }
    }

    /// Whether the request reads only a value. Then the answers of several replicas can be merged.
    pub fn is_of_value(&self) -> bool {
        matches!(
            self,
            Self::Get { .. }
                | Self::Slice { .. }
                | Self::Bits { .. }
                | Self::Length { .. }
                | Self::Find { .. }
                | Self::Lookup { .. }
                | Self::Inspect { .. }
        )
    }

    /// The request that deletes some elements of the same key, for a deletion that takes [several
    /// steps](super::RequestError::InSteps).
    pub fn clearing(&self) -> Self {
        let key = self.key().cloned().unwrap_or_default();
        let is_for_plain_write = match self {
            Self::Update { change, .. } => {
                matches!(change, Change::Set { .. } | Change::End { .. }) && !self.needs_primary()
            }
            other => matches!(other, Self::Put { .. } | Self::Delete { .. }),
        };
        if is_for_plain_write {
            Self::ClearIfNeeded { key }
        } else {
            Self::Clear { key }
        }
    }

    /// Whether the request may have to delete elements first.
    pub fn may_clear(&self) -> bool {
        match self {
            Self::Put { .. } | Self::Replace { .. } | Self::Delete { .. } | Self::Update { .. } => {
                true
            }
            Self::Alter { alter, .. } => alter.replaces(),
            _ => false,
        }
    }

    /// Whether the request deletes the elements of its key, if the key has any.
    pub fn clears(&self) -> bool {
        match self {
            Self::Update {
                change: Change::Set {
                    only_if, is_swap, ..
                },
                ..
            } => *only_if != OnlyIf::Absent && !is_swap,
            Self::Update { change, .. } => matches!(change, Change::End { at_ms: 0, .. }),
            _ => self.may_clear(),
        }
    }

    /// Whether the request may add data to the store.
    pub fn adds(&self) -> bool {
        match self {
            Self::Put { .. } | Self::Replace { .. } => true,
            Self::Update { change, .. } => change.adds(),
            Self::Alter { alter, .. } => alter.adds(),
            _ => false,
        }
    }

    /// Whether the request may change data.
    pub fn is_write(&self) -> bool {
        matches!(
            self,
            Self::Put { .. }
                | Self::Replace { .. }
                | Self::Delete { .. }
                | Self::Update { .. }
                | Self::Alter { .. }
                | Self::Clear { .. }
                | Self::ClearIfNeeded { .. }
                | Self::Evict { .. }
                | Self::Run { .. }
                | Self::Empty { .. }
                | Self::InNamespace {
                    what: NamespaceRequest::Empty { .. },
                    ..
                }
        )
    }
}
