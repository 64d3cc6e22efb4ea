//! One node, composed of the modules without input and output.
//!
//! [`Data`] is everything that a node does with data: its partitions, in shards whose locks are
//! held for microseconds, and the synchroniser that keeps them equal to their replicas. [`View`] is
//! what membership reports: the replicas, and which members can be reached. Neither waits, reads a
//! clock or opens a socket: the runtime drives them in real time, the simulator in virtual time.
//!
//! The order matters: a shard commits to its engine during the call. The [`Effect`]s of the call
//! (sends, then replies) are executed after it returns.

use crate as node;
use netdb_core::clock;
use netdb_core::codec;
use netdb_core::consistency;
use netdb_core::formats;
use netdb_core::machine;
use netdb_core::object;
use netdb_core::placement;
use netdb_core::protocol;
#[cfg(test)]
use netdb_core::transcript;
use netdb_store as store;

#[cfg(any(test, feature = "testing"))]
#[path = "tests/support/access.rs"]
mod access;
mod anti_entropy;
pub mod backup;
mod cluster;
mod collections;
mod coordinator;
mod data;
mod databases;
mod durability;
mod effect;
mod lock_order;
mod primary;
mod receive;
pub mod replication;
mod shard;
mod stats;
#[cfg(test)]
mod tests;
pub mod transfer;
mod tuning;
mod view;
mod waiter;

#[cfg(any(test, feature = "testing"))]
pub use access::settled;
pub use cluster::member::{
    CancelError, JoinError, LeaveError, MemberParams, NameError, Removal, RemoveError,
};
pub use cluster::persisted_state::remembered;
pub use cluster::progress::Progress;
pub use cluster::replacement::member_named;
pub use cluster::replica_count::ReplicasError;
pub use collections::streams::is_stream_element;
pub use coordinator::batch::ShardBatch;
pub use coordinator::known_order::database_order_key;
pub use coordinator::read_ahead::Ahead;
pub use coordinator::wait::Holder;
pub use coordinator::{change, request};
pub use data::{Data, DataParams};
pub use durability::fsync::FsyncBatch;
pub use durability::write_gate::Gate;
pub use effect::{Effect, Note};
pub use primary::turns::Draft;
pub use stats::DataStats;
pub use tuning::Tuning;
pub use view::{Group, View};
pub use waiter::{Client, Waiter};
