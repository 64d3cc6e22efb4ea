//! One node, composed of the modules without input and output.
//!
//! [`Data`] is everything that a node does with data. [`View`] is what membership reports: the owners
//! of each partition, and which members can be reached. The node is called with a client's request, a
//! peer's message (`receive`) or the time, and returns [`Effect`]s. A request that must wait leaves
//! its [`Waiter`] here, and gets it back with the reply.
//!
//! The partitions lie in shards, whose locks are held for microseconds (`shard`, `lock_order`). A
//! request goes one of three ways (`coordinator`):
//!
//! - Any owner runs a read, or a write that merges with others. It commits the write, pushes it to
//!   the replicas, and answers when enough of them have confirmed it (`durability`). Sets, hashes,
//!   lists and streams are many rows of one key (`collections`).
//! - What must have one answer, such as a conditional write, a pop or a script, is decided by the
//!   primary of a Raft group (`consensus`). A node that is alone is a group of one. A script runs in a
//!   *turn*.
//! - A node that cannot run the request forwards it to an owner that can.
//!
//! Pushes may be lost, so replicas compare their clocks and fetch what they lack (`anti_entropy`).
//! Whoever needs a write before it has arrived waits for it, with a deadline
//! ([`Data::wait_for_writes`]). When members come and go, partitions move to their new owners
//! (`cluster`). Backups and restores go partition by partition ([`transfer`]).
//!
//! Invariants: nothing here waits, reads a clock or opens a socket, so the runtime drives a node in
//! real time and the simulator in virtual time. A shard commits to its engine during the call; the
//! effects (sends, then replies) are executed after it returns. So a write is stored before it is
//! sent, and sent before it is answered.

#[cfg(any(test, feature = "testing"))]
#[path = "tests/support/access.rs"]
mod access;
mod anti_entropy;
pub mod backup;
mod cluster;
mod collections;
mod consensus;
mod coordinator;
mod data;
mod databases;
mod durability;

mod eviction;
#[cfg(any(test, feature = "testing"))]
#[path = "tests/support/faults.rs"]
mod faults;

pub mod long_traffic;
mod opening;
mod primary;
mod receive;

mod schedule;
mod shard;
mod shards;
mod stats;

#[cfg(test)]
mod tests;
pub mod transfer;
mod tuning;

#[cfg(any(test, feature = "testing"))]
pub use access::{settled, settled_in};
pub use anti_entropy::watermarks::RegionLag;
pub use cluster::member::{
    CancelError, JoinError, LeaveError, MemberParams, NameError, Removal, RemoveError,
};
pub use cluster::persisted_state::remembered;
pub use cluster::progress::Progress;
pub use cluster::regions::RegionError;
pub use cluster::replacement::member_named;
pub use cluster::replica_count::ReplicasError;
pub use collections::streams::{GroupImage, StreamImage, is_stream_element};
pub use coordinator::barrier::Barrier;
pub use coordinator::batch::ShardBatch;
pub use coordinator::known_order::database_order_key;
pub use coordinator::read_ahead::Ahead;
pub use coordinator::wait::Holder;
pub use coordinator::{change, request};
pub use data::{Data, DataParams};
pub use durability::fsync::FsyncBatch;
pub use netdb_replication as replication;
pub use primary::draft::Draft;
pub use primary::seeds::MissingSeeds;
pub use primary::turn_limits::TurnLimits;
pub use replication::Gate;
pub use replication::{Effect, Note};
pub use replication::{
    FoundingReason, GroupMember, GroupNote, GroupStatus, HandoverReason, LossReason, RecoverError,
    VoterChange,
};
pub use replication::{Group, View};
pub use replication::{LongWait, wait_for_locks_with};
pub use replication::{Requester, Waiter};
pub use shards::Shards;
pub use stats::DataStats;
pub use tuning::Tuning;
