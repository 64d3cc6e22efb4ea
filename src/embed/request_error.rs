//! Why a request fails.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::Dot;
use netdb_node::request::{self as inner, StreamRefusal};
use netdb_store::{NoRoom, StoreError};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::convert::{Convert, displayed, enums, methods, shared};

shared!(Dot, StreamRefusal);

enums! {
    inward: true;

    /// Why a request was not done as asked, and what it has changed.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Error)]
    enum RequestError {
        /// The key is longer than the limit. Nothing was changed.
        KeyTooLong {
            /// The key's length in bytes.
            length: usize,
            /// The longest key that is accepted.
            limit: usize,
        },
        /// The value is longer than the limit. Nothing was changed.
        ValueTooLong {
            /// The value's length in bytes.
            length: usize,
            /// The longest value that is accepted.
            limit: usize,
        },
        /// The key and the element's name are too long together. Nothing was changed.
        ElementTooLong {
            /// The length of the row's name in bytes: key, element and separators.
            length: usize,
            /// The longest row name that is accepted.
            limit: usize,
        },
        /// One request names too many elements. Nothing was changed.
        TooManyElements {
            /// Number of elements in the request.
            count: usize,
            /// The most elements that are accepted.
            limit: usize,
        },
        /// The key holds a value of another type. Nothing was changed.
        WrongType,
        /// The key has too many elements to delete in one step: clear it
        /// first. Nothing was changed.
        InSteps(usize),
        /// The key's value is not a 64-bit integer. Nothing was changed.
        NotAnInteger,
        /// The key's value is not a number. Nothing was changed.
        NotAFloat,
        /// The field's value is not a 64-bit integer. Nothing was changed.
        FieldNotAnInteger,
        /// The field's value is not a number. Nothing was changed.
        FieldNotAFloat,
        /// The sum would not fit a 64-bit integer. Nothing was changed.
        Overflow,
        /// The sum would be out of the range of numbers. Nothing was changed.
        Infinite,
        /// The store refuses this write, whatever the state of the disk. Nothing was changed.
        Refused(String),
        /// Too few replicas confirmed the write in time. The write stays in effect on the replicas that
        /// have it, and still spreads to the others.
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
        NoReplicas {
            /// Reachable replicas, this node included.
            reachable: usize,
            /// All replicas, this node included.
            replicas: usize,
            /// Replicas that must have the write.
            needed: usize,
        },
        /// Too few replicas answered a read in time.
        Unanswered {
            /// Replicas that answered, this node included.
            answered: usize,
            /// Replicas that had to answer.
            needed: usize,
            /// How long the node waited.
            waited: Duration,
        },
        /// Too many requests are waiting for replicas. Nothing was changed.
        Busy {
            /// The most requests that may wait.
            limit: usize,
        },
        /// The store failed. If a read failed, nothing was changed. If a write failed, it is not in
        /// effect now, but it may take effect when the node opens its disk again: as after a timeout,
        /// the client cannot know.
        Storage(String),
        /// The node's disk has failed or is full. Nothing was changed.
        WritesStopped(Arc<str>),
        /// The data has reached a limit, and nothing can be evicted. Nothing was changed.
        OutOfMemory {
            /// Memory that the data takes, in bytes.
            bytes: u64,
            /// Memory that the data may take, in bytes.
            bytes_max: u64,
        },
        /// This node's copy of the key's partition is incomplete, and no other owner serves it. The
        /// node is fetching the damaged or lost data from other members. Nothing was changed.
        Rebuilding(u16),
        /// This node has not joined a cluster yet and has found none. Nothing was changed.
        NotJoined,
        /// No owner of the key is reachable. Nothing was changed.
        NoOwner {
            /// The key's partition.
            partition: u16,
            /// Number of owners.
            owners: usize,
        },
        /// An owner of the key was asked and did not answer. A write may or may not have been done.
        OwnerSilent {
            /// How long the node waited.
            waited: Duration,
        },
        /// The request concerns disks, but the node keeps its data in memory.
        InMemory,
        /// The node stopped while the request waited for replicas. A write stays in effect on this node
        /// and on each replica that got its push.
        Interrupted,
        /// The node is stopping. Nothing was changed.
        ShuttingDown,
        /// This node has just started and may lack decisions of other owners. Nothing was changed.
        Undecided(u16),
        /// As [`Unconfirmed`](Self::Unconfirmed), on a node that has met no member since it started.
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
        Lacking(u16),
        /// The sum of a score and an amount would not be a number. Nothing was changed.
        ScoreNotANumber,
        /// The keys of a script or transaction may have different owners. Nothing was changed.
        Apart,
        /// A script or transaction exceeds a limit on its size or time. Nothing was changed.
        TurnTooLarge,
        /// Too few owners have granted a term in time. No request fails with this since release 0.3.
        NoTerm(u16) = retired,
        /// Scripts, the removal of a large key, or this node's writes on their way to a far primary
        /// have taken too long. Nothing was changed.
        PrimaryBusy {
            /// How long the request waited.
            waited: Duration,
        },
        /// A stream refuses the request. Nothing was changed.
        Stream(StreamRefusal),
        /// The node found no primary that a majority of the voters supports. The request never
        /// takes effect.
        NoMajority {
            /// How long the request waited.
            waited: Duration,
        },
        /// This node has joined none of its seeds, where others may decide. Nothing was changed.
        NoSeed {
            /// How long the request waited.
            waited: Duration,
        },
    }
    outward {
        Self::NoTerm(partition) => RequestError::NoTerm(partition),
        Self::ReadTooLong { length, limit } => RequestError::ValueTooLong { length, limit },
    }
    inward {
        Self::NoTerm(partition) => inner::RequestError::Undecided(partition),
    }
}

displayed!(RequestError);

methods! {
    impl RequestError {
        /// Whether the cause is the state of the cluster, so that the same request may succeed soon.
        fn is_passing(&self) -> bool;

        /// The error to return when this node has met no other member since it started.
        fn while_joining(self) -> Self;
    }
}

macro_rules! caused_by {
    ($($cause:ty),+) => {$(
        impl From<$cause> for RequestError {
            fn from(cause: $cause) -> Self {
                inner::RequestError::from(cause).convert()
            }
        }
    )+};
}

caused_by!(NoRoom, StoreError, &StoreError, StreamRefusal);
