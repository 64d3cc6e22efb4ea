//! The errors of client requests.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::Dot;
use netdb_store::{NoRoom, StoreError};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::elements::NAMED_MAX;
use crate::stream::StreamRefusal;

/// Why a request was not done as asked, and what it has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum RequestError {
    /// The key is longer than the limit. Nothing was changed.
    #[error("key of {length} bytes is too long: at most {limit}")]
    KeyTooLong {
        /// The key's length in bytes.
        length: usize,
        /// The longest key that is accepted.
        limit: usize,
    },
    /// The value is longer than the limit. Nothing was changed.
    #[error("value of {length} bytes is too long: at most {limit}")]
    ValueTooLong {
        /// The value's length in bytes.
        length: usize,
        /// The longest value that is accepted.
        limit: usize,
    },
    /// The key and the element's name are too long together. Nothing was changed.
    #[error(
        "key and element of {length} bytes together are too long: at most {limit}, including their \
         separator"
    )]
    ElementTooLong {
        /// The length of the row's name in bytes: key, element and separators.
        length: usize,
        /// The longest row name that is accepted.
        limit: usize,
    },
    /// One request names too many elements. Nothing was changed.
    #[error("{count} elements are too many for one step: at most {limit}")]
    TooManyElements {
        /// Number of elements in the request.
        count: usize,
        /// The most elements that are accepted.
        limit: usize,
    },
    /// The key holds a value of another type. Nothing was changed.
    #[error("Operation against a key holding the wrong kind of value")]
    WrongType,
    /// The key has too many elements to delete in one step: [clear](super::Request::Clear) it
    /// first. Nothing was changed.
    #[error("key holds more than {0} elements, which must be deleted in steps")]
    InSteps(usize),
    /// The key's value is not a 64-bit integer. Nothing was changed.
    #[error("value is not an integer or out of range")]
    NotAnInteger,
    /// The key's value is not a number. Nothing was changed.
    #[error("value is not a valid float")]
    NotAFloat,
    /// The field's value is not a 64-bit integer. Nothing was changed.
    #[error("hash value is not an integer")]
    FieldNotAnInteger,
    /// The field's value is not a number. Nothing was changed.
    #[error("hash value is not a float")]
    FieldNotAFloat,
    /// The sum would not fit a 64-bit integer. Nothing was changed.
    #[error("increment or decrement would overflow")]
    Overflow,
    /// The sum would be out of the range of [`Decimal`](netdb_core::object::Decimal). Nothing was
    /// changed.
    #[error("increment would produce NaN or Infinity")]
    Infinite,
    /// The store refuses this write, whatever the state of the disk. Nothing was changed.
    #[error("{0}")]
    Refused(String),
    /// Too few replicas confirmed the write in time. The write stays in effect on the replicas that
    /// have it, and still spreads to the others.
    #[error(
        "write is on {confirmed} of {needed} replicas after {waited:.0?}; it is not undone and is \
         still being replicated"
    )]
    Unconfirmed {
        /// Replicas that confirmed the write, this node included.
        confirmed: usize,
        /// Replicas that had to confirm.
        needed: usize,
        /// How long the node waited.
        waited: Duration,
        /// The dot of the write.
        dot: Option<Dot>,
    },
    /// Too few replicas are reachable, and the requested consistency is strict. Nothing was
    /// changed.
    #[error("only {reachable} of {replicas} replicas can be reached and {needed} are needed")]
    NoReplicas {
        /// Reachable replicas, this node included.
        reachable: usize,
        /// All replicas, this node included.
        replicas: usize,
        /// Replicas that must have the write.
        needed: usize,
    },
    /// Too few replicas answered a read in time.
    #[error("only {answered} of {needed} replicas answered the read after {waited:.0?}")]
    Unanswered {
        /// Replicas that answered, this node included.
        answered: usize,
        /// Replicas that had to answer.
        needed: usize,
        /// How long the node waited.
        waited: Duration,
    },
    /// Too many requests are waiting for replicas. Nothing was changed.
    #[error("too many requests wait for replicas: {limit} at most; try again later")]
    Busy {
        /// The most requests that may wait.
        limit: usize,
    },
    /// The store failed. If a read failed, nothing was changed. If a write failed, it is not in
    /// effect now, but it may take effect when the node opens its disk again: as after a timeout,
    /// the client cannot know.
    #[error("storage failed: {0}")]
    Storage(String),
    /// The node's disk has failed or is full. Nothing was changed.
    #[error("writes are stopped: {0}")]
    WritesStopped(Arc<str>),
    /// The data has reached a limit, and nothing can be evicted. Nothing was changed.
    #[error(
        "command not allowed when used memory > 'maxmemory': data takes {bytes} of {bytes_max} \
         bytes; delete something, or start the node with a larger --memory-budget; if maxmemory \
         is set, raise that, or choose a maxmemory-policy"
    )]
    OutOfMemory {
        /// Memory that the data takes, in bytes.
        bytes: u64,
        /// Memory that the data may take, in bytes.
        bytes_max: u64,
    },
    /// This node's copy of the key's partition is incomplete, and no other owner serves it. The
    /// node is fetching the damaged or lost data from other members. Nothing was changed.
    #[error(
        "partition {0} is incomplete on this node and is being fetched from other members; try \
         again later, or use another node"
    )]
    Rebuilding(u16),
    /// This node has not joined a cluster yet and has found none. Nothing was changed.
    #[error("node has not joined its cluster yet; try again in a moment")]
    NotJoined,
    /// No owner of the key is reachable. Nothing was changed.
    #[error(
        "none of the {owners} owners of partition {partition} is available; try again later, or \
         use another node"
    )]
    NoOwner {
        /// The key's partition.
        partition: u16,
        /// Number of owners.
        owners: usize,
    },
    /// An owner of the key was asked and did not answer. A write may or may not have been done.
    #[error(
        "the key's owner did not answer within {waited:.0?}; a write may or may not have been applied"
    )]
    OwnerSilent {
        /// How long the node waited.
        waited: Duration,
    },
    /// The request concerns disks, but the node keeps its data in memory.
    #[error("the node keeps its data in memory only: start it without --memory")]
    InMemory,
    /// The node stopped while the request waited for replicas. A write stays in effect on this node
    /// and on each replica that got its push.
    #[error("node stopped before enough replicas answered; a write is not undone")]
    Interrupted,
    /// The node is stopping. Nothing was changed.
    #[error("node is shutting down; use another node")]
    ShuttingDown,
    /// This node may lack writes of other owners, and has not caught up in time. Nothing was changed.
    #[error("partition {0} has not been synced with its other owners yet; try again in a moment")]
    Undecided(u16),
    /// As [`Unconfirmed`](Self::Unconfirmed), on a node that has met no member since it started.
    #[error(
        "write is on {confirmed} of {needed} replicas after {waited:.0?}: this node is still \
         joining, and has reached no other member since it started; the write is not undone and is \
         still being replicated"
    )]
    StillJoining {
        /// Replicas that confirmed the write, this node included.
        confirmed: usize,
        /// Replicas that had to confirm.
        needed: usize,
        /// How long the node waited.
        waited: Duration,
        /// The dot of the write.
        dot: Option<Dot>,
    },
    /// No reachable owner has the writes that clients of this node have read. The node now forgets
    /// those writes, so a retry reads what the owners have.
    #[error(
        "no reachable owner of partition {0} has the writes that were read earlier; try again to \
         read older data"
    )]
    Lacking(u16),
    /// The sum of a score and an amount would not be a number. Nothing was changed.
    #[error("resulting score is not a number (NaN)")]
    ScoreNotANumber,
    /// The keys of a script or transaction may have different owners. Nothing was changed.
    #[error(
        "Keys in request don't hash to the same slot: this cluster is sharded, so give the keys of a script or transaction a common {{tag}}, or keep all data on every member: netdb replicas NUMBER-OF-MEMBERS"
    )]
    Apart,
    /// A script or transaction exceeds a bound of its turn. Nothing was changed.
    #[error(
        "script or transaction writes or returns too much, or takes too long: divide it, or start the nodes with a larger --client-memory; nothing was changed"
    )]
    TurnTooLarge,
    /// No node returns this error any more. It stays because stored logs of decisions encode the
    /// later variants by their position.
    #[error("partition {0} has no primary: too few of its owners answer; try again in a moment")]
    NoTerm(u16),
    /// Scripts, the removal of a large key, or this node's writes on their way to a far primary have taken too long. Nothing was changed.
    #[error(
        "the primary was busy with scripts or a deletion for {waited:.0?}; try again, or call SCRIPT KILL"
    )]
    PrimaryBusy {
        /// How long the request waited.
        waited: Duration,
    },
    /// A stream refuses the request. Nothing was changed.
    #[error(transparent)]
    Stream(#[from] StreamRefusal),
    /// The voters have had no primary in time, for lack of a majority. The request never takes
    /// effect.
    #[error(
        "no majority of the voters for this key could decide within {waited:.0?}, so the command \
         was not executed; plain reads and writes still work where an owner can be reached. Bring \
         the key's owners back (NETDB OWNERS key), or if they are gone for good, run NETDB \
         DECISIONS RECOVER"
    )]
    NoMajority {
        /// How long the request waited.
        waited: Duration,
    },
    /// This node has reached none of its seeds, whose cluster may be making decisions without it.
    /// Nothing was changed.
    #[error(
        "this node has joined nobody, and its cluster may be running elsewhere, so the command was \
         not executed (waited {waited:.0?}); plain reads and writes still work. netdb status says \
         what to do; to continue alone, run NETDB DECISIONS RECOVER"
    )]
    NoSeed {
        /// How long the request waited.
        waited: Duration,
    },
    /// A string with pages is longer than one reply may be. Nothing was changed.
    #[error(
        "{length} bytes are too long for one reply: read at most {limit} at once, with GETRANGE"
    )]
    ReadTooLong {
        /// The bytes that were asked for.
        length: usize,
        /// The most bytes of one read.
        limit: usize,
    },
}

impl RequestError {
    /// Whether the cause is the state of the cluster, so that the same request may succeed soon.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::Unconfirmed { .. }
                | Self::StillJoining { .. }
                | Self::OwnerSilent { .. }
                | Self::NoReplicas { .. }
                | Self::NoMajority { .. }
                | Self::NoSeed { .. }
                | Self::NoOwner { .. }
                | Self::NoTerm(_)
                | Self::Rebuilding(_)
                | Self::Undecided(_)
                | Self::Lacking(_)
                | Self::Busy { .. }
                | Self::PrimaryBusy { .. }
        )
    }

    /// Whether a name or a value was too long.
    pub fn is_about_length(&self) -> bool {
        matches!(
            self,
            Self::KeyTooLong { .. } | Self::ElementTooLong { .. } | Self::ValueTooLong { .. }
        )
    }

    /// The error to return when this node has met no other member since it started.
    pub fn while_joining(self) -> Self {
        match self {
            Self::Unconfirmed {
                confirmed,
                needed,
                waited,
                dot,
            } => Self::StillJoining {
                confirmed,
                needed,
                waited,
                dot,
            },
            other => other,
        }
    }
}

impl From<NoRoom> for RequestError {
    fn from(NoRoom { bytes, bytes_max }: NoRoom) -> Self {
        Self::OutOfMemory { bytes, bytes_max }
    }
}

impl From<StoreError> for RequestError {
    fn from(error: StoreError) -> Self {
        Self::from(&error)
    }
}

impl From<&StoreError> for RequestError {
    fn from(error: &StoreError) -> Self {
        match error {
            StoreError::Rebuilding(id) => Self::Rebuilding(id.0),
            &StoreError::ReadTooLong { length, limit } => Self::ReadTooLong { length, limit },
            StoreError::TooManySiblings(_)
            | StoreError::RowTooLarge(_)
            | StoreError::TooManySums
            | StoreError::NoNumber
            | StoreError::ForeignContext => Self::Refused(error.to_string()),
            error => Self::Storage(error.to_string()),
        }
    }
}

/// Refuses a request that names too many elements for one step.
pub fn check_elements(count: usize) -> Result<(), RequestError> {
    let limit = NAMED_MAX;
    if count > limit {
        Err(RequestError::TooManyElements { count, limit })
    } else {
        Ok(())
    }
}
