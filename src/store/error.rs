//! Why a partition refused or failed an operation.

use netdb_core::clock::{ACTORS_MAX, ActorId, Dot, RUNS_MAX};
use netdb_core::object::{
    ROW_NAME_BYTES_MAX, SIBLINGS_MAX, SIBLINGS_MERGED_MAX, SUMS_MAX, VALUE_BYTES_CEILING,
};
use netdb_core::placement::PartitionId;
use thiserror::Error;

use super::derived::ROW_MERGED_BYTES_MAX;
use super::engine::EngineError;

/// Why a local operation failed. Nothing was changed in memory.
#[derive(Debug, Error)]
pub enum StoreError {
    /// The engine failed. The batch is not in effect, but whether it is on disk is unknown, so
    /// the partition refuses every further change until it is opened again, with a fresh actor.
    #[error("storage engine failed: {0}")]
    Engine(#[from] EngineError),
    /// A row or an index cannot be read: the engine failed, or a record is damaged. The operation
    /// is not done and nothing was changed. Other keys are not affected.
    #[error("partition {partition} cannot be read: {source}")]
    Unreadable {
        /// The partition.
        partition: PartitionId,
        /// The error of the engine.
        source: EngineError,
    },
    /// An earlier change failed in the engine: see [`StoreError::Engine`].
    #[error(
        "partition {0} takes no writes since its storage engine failed, until that is opened again"
    )]
    Poisoned(PartitionId),
    /// This copy is incomplete: its data was damaged and set aside, or dropped, or was never here,
    /// and has not arrived from another replica yet.
    #[error("partition {0} is being fetched from other members, its copy here is incomplete")]
    Rebuilding(PartitionId),
    /// The stored data contradicts itself.
    #[error(
        "stored partition {partition} is damaged: {what}; stop the node and run netdb repair on its data directory"
    )]
    Damaged {
        /// The partition.
        partition: PartitionId,
        /// The contradiction.
        what: &'static str,
    },
    /// The actor for this opening has issued dots before (R1).
    #[error("actor {0:?} is not fresh: draw a new one for each opening of a partition")]
    ActorReused(ActorId),
    /// The key belongs to another partition.
    #[error("key belongs to partition {belongs}, not to {asked}")]
    WrongPartition {
        /// The partition of the key.
        belongs: PartitionId,
        /// The partition that was asked to write it.
        asked: PartitionId,
    },
    /// The key is too long.
    #[error("key of {0} bytes is too long: at most {ROW_NAME_BYTES_MAX}")]
    KeyTooLong(usize),
    /// The value is too long.
    #[error("value of {0} bytes is too long: at most {VALUE_BYTES_CEILING}")]
    ValueTooLong(usize),
    /// A read asks for more bytes of a string with pages than one value may have.
    #[error("a read of {length} bytes is too long: at most {limit}")]
    ReadTooLong {
        /// The bytes that were asked for.
        length: usize,
        /// The most bytes of one read.
        limit: usize,
    },
    /// The counter has no room for the sum of another actor.
    #[error(
        "counter was changed by {SUMS_MAX} different runs of nodes, which is the limit: wait until \
         all members have been up for a few seconds, or SET it to its value"
    )]
    TooManySums,
    /// The value is not a number, or the sum is out of range.
    #[error("value is not a number that can be added to")]
    NoNumber,
    /// The write did not see some versions. With the new version there would be too many.
    #[error(
        "key has {0} unresolved versions, at most {SIBLINGS_MAX}: read it with NETDB.GET, and \
         write it with NETDB.SET and the returned context"
    )]
    TooManySiblings(usize),
    /// The write did not see some versions. With them, the row would not fit a peer frame.
    #[error(
        "unresolved versions of the key take {0} bytes in all, which is too many: read it with \
         NETDB.GET, and write it with NETDB.SET and the returned context"
    )]
    RowTooLarge(usize),
    /// The context names a write of this replica that was never made.
    #[error("causal context is not from this cluster: it names a write that was never made")]
    ForeignContext,
    /// The clock has no room for another actor or hole, or the counter of this actor is at its end.
    #[error("partition clock is full: at most {ACTORS_MAX} actors and {RUNS_MAX} holes")]
    ClockFull,
}

/// Why a message from a peer was not applied. Nothing was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The message is for another partition.
    #[error("message is for another partition")]
    WrongPartition,
    /// The message answers a request of an earlier opening of this partition (R16, R17).
    #[error("answer is for an earlier opening of this partition")]
    Stale,
    /// A key in the message belongs to another partition.
    #[error("key belongs to another partition")]
    ForeignKey,
    /// A key or value is over the limit.
    #[error("key over {ROW_NAME_BYTES_MAX} bytes or value over {VALUE_BYTES_CEILING} bytes")]
    TooLong,
    /// A row has a version that its type cannot have, such as a score that is not a number.
    #[error("a version that does not fit the type of its row")]
    MisplacedVersion,
    /// One key has more versions than replicas can have made.
    #[error("more than {SIBLINGS_MERGED_MAX} versions of one key")]
    TooManySiblings,
    /// The versions of one key have more bytes than a replica keeps.
    #[error(
        "versions of one key over {ROW_MERGED_BYTES_MAX} bytes until they are rewritten as one"
    )]
    RowTooLarge,
    /// The counter of a dot is zero or out of range.
    #[error("counter of a dot is out of range")]
    BadCounter,
    /// The message names a write of this actor that was never made.
    #[error("names a write of this actor that was never made")]
    ForgedDot,
    /// The context of a push does not include the dots of the push.
    #[error("context does not include the dots of the message: {0:?}")]
    ContextMissesDot(Dot),
    /// A row is there twice or has no cover, or covers lack a row that they need (R5, R6).
    #[error("rows and covers do not match")]
    CoversMismatch,
    /// One dot is claimed for two keys.
    #[error("{0:?} is claimed for two keys")]
    DotOfTwoKeys(Dot),
    /// The message covers more dots than a replica's log can hold.
    #[error("covers more dots than a log can hold")]
    TooManyDots,
    /// The clock would exceed its limits.
    #[error("clock would exceed {ACTORS_MAX} actors or {RUNS_MAX} holes")]
    ClockFull,
    /// The message has a dot of a dead actor that the replicas did not agree on (R19).
    #[error("names a write of a dead actor that its replicas have not agreed on")]
    Frozen,
    /// This piece is not the next one of a running full sync.
    #[error("piece of a full sync that is not the next of a running one")]
    UnknownSession,
    /// The full sync is incomplete or contradicts its own clock (R16).
    #[error("full sync is incomplete or contradicts its clock")]
    Incomplete,
    /// The storage engine could not store a piece of a full sync until the other pieces arrive.
    #[error("piece of a full sync cannot be kept until the others have come")]
    Unkept,
    /// The partition is still merging another large copy of itself.
    #[error("another copy of the partition is being taken in")]
    Arriving,
    /// A claim leaves out its item, and the item has not arrived here.
    #[error("claims an item that has not arrived")]
    UnknownItem,
}
