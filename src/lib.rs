//! netdb: one leaderless, gossip-clustered, eventually consistent key-value store.
//!
//! Every node accepts every read and every write. Membership is SWIM, and node facts spread by
//! Scuttlebutt. Writes have dotted version vectors, are pushed to their replicas at once, and are
//! reconciled by anti-entropy with digests and deltas.
//!
//! This crate is the API for programs. The layers below it are crates of their own, described in
//! `docs/architecture.md`.

mod embed;

#[doc(inline)]
pub use netdb_client as client;
#[doc(hidden)]
pub use netdb_client::tls;
#[doc(inline)]
pub use netdb_config as config;
#[doc(hidden)]
pub use netdb_core::{clock, codec, formats, machine, object, placement, protocol};
#[doc(hidden)]
pub use netdb_http as http;
#[doc(hidden)]
pub use netdb_node::{self as node, backup, replication};
#[doc(hidden)]
pub use netdb_repl as repl;
#[doc(hidden)]
pub use netdb_resp::{self as resp, rdb};

#[doc(hidden)]
pub mod runtime {
    pub use netdb_runtime::*;

    pub use crate::embed::{Handle, launch as start};
}

#[doc(hidden)]
pub mod server {
    pub use netdb_commands::{check_users, has_command, spelling};
    pub use netdb_server::*;

    pub use crate::embed::{serve, serve_all};
}

#[doc(hidden)]
pub mod store {
    pub use netdb_store::*;

    pub mod engine {
        pub use netdb_disk::*;
        pub use netdb_store::engine::*;
    }
}

pub use config::Config;
pub use embed::{Handle, Hash, Key, Message, Set, Siblings, Subscription, start};
pub use node::request::RequestError;
pub use replication::{Consistency, ConsistencyLevel, Durability};
pub use runtime::{MemberView, ScanPage, StartError, Status};

/// The program on the page about embedding is compiled with the tests.
#[cfg(doctest)]
#[doc = include_str!("../docs/tasks/embedding.md")]
mod embedding {}
