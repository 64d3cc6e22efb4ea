//! netdb: one leaderless, gossip-clustered, eventually consistent key-value store.
//!
//! Every node accepts every read and every write. Membership is SWIM, and node facts spread by
//! Scuttlebutt. Writes have dotted version vectors, are pushed to their replicas at once, and are
//! reconciled by anti-entropy with digests and deltas.
//!
//! The crate has layers. Each may use only those to its right: `main → server, http, repl → runtime →
//! node → wire → replication, membership, timekeeping, backup → store, placement → object → clock →
//! machine, protocol, codec`. The layers from `node` on are pure: no I/O, no clock reads, no
//! randomness. `tests/architecture.rs` checks both rules.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

#[doc(hidden)]
pub mod backup;
pub mod client;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod codec;
pub mod config;
mod embed;
#[doc(hidden)]
pub mod formats;
#[doc(hidden)]
pub mod http;
mod lua;
#[doc(hidden)]
pub mod machine;
#[doc(hidden)]
pub mod membership;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod object;
#[doc(hidden)]
pub mod placement;
#[doc(hidden)]
pub mod protocol;
#[doc(hidden)]
pub mod rdb;
#[doc(hidden)]
pub mod repl;
#[doc(hidden)]
pub mod replication;
#[doc(hidden)]
pub mod resp;
#[doc(hidden)]
pub mod runtime;
#[doc(hidden)]
pub mod server;
#[doc(hidden)]
pub mod store;
#[doc(hidden)]
pub mod timekeeping;
#[doc(hidden)]
pub mod tls;
#[cfg(test)]
mod transcript;
#[doc(hidden)]
pub mod wire;

pub use config::Config;
pub use embed::{Hash, Key, Message, Set, Siblings, Subscription, start};
pub use node::request::RequestError;
pub use replication::{Consistency, ConsistencyLevel, Durability};
pub use runtime::{Handle, MemberView, ScanPage, StartError, Status};

/// The program on the page about embedding is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../docs/embedding.md")]
mod embedding {}
