//! One node, without input and output.
//!
//! A [`Node`] is called with a client's request, a peer's message or the time, and returns
//! [`Effect`]s. A request that must wait leaves its [`Waiter`] here, and gets it back with the reply.
//! The node only passes inputs and outputs between its parts. Each part owns its state, and is built
//! from the parts before it:
//!
//! | part | its job |
//! |---|---|
//! | [`Copies`] | the partitions in their shards, the engine, the [`View`] of their other replicas, and their `leases` |
//! | [`Eviction`] | keeps the data within its limits |
//! | [`AntiEntropy`] | compares the copies with those of peers, and fetches what lost pushes have left out |
//! | `Sweeper` | removes what has expired |
//! | [`Cluster`] | the roster: joining, leaving, and moving partitions to their new owners |
//! | [`Transfers`](transfer::Transfers) | backups and restores, and [snapshots](snapshot) of one moment |
//! | [`Announcer`] | sends published messages, and names the writes that they may overtake |
//! | `IncomingRows` | merges the pushes and deltas of peers |
//! | [`Coordinator`] | runs a plain request here (`execution`, `collections`), or forwards it to an owner |
//! | [`Decisions`] | has a Raft group decide what must have one answer |
//!
//! Invariants: nothing here waits, reads a clock or opens a socket, so the runtime drives a node in
//! real time and the simulator in virtual time. A shard commits to its engine during the call; the
//! effects (sends, then replies) are executed after it returns. So a write is stored before it is
//! sent, and sent before it is answered.

#[cfg(any(test, feature = "testing"))]
#[path = "tests/support/access.rs"]
mod access;
mod announcer;
mod anti_entropy;
pub mod backup;
pub mod change;
mod cluster;
mod collections;
mod coordinator;
mod copies;
mod eviction;
mod execution;
mod incoming;
mod leases;
pub mod long_traffic;
mod node;
mod paged_change;
mod refereeing;
mod replica;
mod shard;
pub mod snapshot;
mod sweeper;
#[cfg(test)]
mod tests;
pub mod transfer;

#[cfg(any(test, feature = "testing"))]
pub use access::{settled, settled_in};
pub use announcer::Announcer;
pub use anti_entropy::{AntiEntropy, RegionLag};
pub use cluster::Cluster;
pub use cluster::member::params::{
    CancelError, JoinError, LeaveError, MemberParams, NameError, Removal, RemoveError,
};
pub use cluster::member::persisted_state::remembered;
pub use cluster::member::replacement::member_named;
pub use cluster::member::rules::ReplicasError;
pub use cluster::progress::Progress;
pub use cluster::regions::RegionError;
pub use collections::parts::{ElementsOfParts, PartsOfElements, kind_of_part};
pub use collections::streams::is_stream_element;
pub use coordinator::Coordinator;
pub use coordinator::batch::{KeyContents, ShardBatch};
pub use coordinator::read_snapshot::{ReadSnapshot, SnapshotTerms};
pub use coordinator::wait::Holder;
pub use copies::Copies;
pub use copies::bundle_parts::BundleParts;
pub use copies::databases::database_order_key;
pub use copies::durability::FsyncBatch;
pub use copies::read_ahead::Ahead;
pub use copies::stats::DataStats;
pub use eviction::Eviction;
pub use leases::{Leases, Punctuality};
pub use netdb_decisions::{Decisions, Draft, MissingSeeds, TurnLimits};
pub use netdb_replication as replication;
pub use node::{Node, NodeParams, Tuning};
pub use replication::{
    Effect, FoundingReason, Gate, GroupMember, GroupNote, GroupStatus, HandoverReason, LongWait,
    LossReason, Note, RecoverError, ReplicaSet, Requester, View, VoterChange, Waiter,
    wait_for_locks_with,
};

/// Client requests and replies. `replication` defines them, since nodes forward them to each other.
pub mod request {
    pub use netdb_replication::{
        CollectionRead, CollectionResult, CollectionWrite, Consistency, ConsistencyLevel,
        Durability, ELEMENTS_MAX, KEYS_BYTES_MAX, KeyRead, KeySummary, NAMED_MAX, NamespaceRequest,
        OrderedResult, OrderedWrite, PASSED_AT_ONCE, PutMode, Reply, Request, RequestError,
        RowLimits, ScoreCondition, Side, Stretch, check_element_row, check_value,
    };

    pub use netdb_replication::{FieldFate, FieldLife, FieldResult, FieldWrite};

    pub use netdb_replication::{
        ClaimTerms, ConsumerSummary, ConsumerWrite, GroupStart, GroupSummary, GroupWrite,
        NewStreamId, PendingEntry, STREAM_STEP_MAX, StreamEntry, StreamRead, StreamRefusal,
        StreamResult, StreamSpan, StreamStep, StreamSummary, StreamTrim, StreamWait, StreamWrite,
        TrimGoal,
    };
    pub use netdb_replication::{QueuePlace, QueueStep};
}
