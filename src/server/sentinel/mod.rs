//! What a Redis Sentinel tells its clients, so that they find a living node.
//!
//! The *master* is the primary, which saves decisions a hop. Any other node would do as well, so nodes
//! need not agree on it. The other nodes are offered as *replicas*, although they take writes too.

mod answers;
mod interests;
mod port;
mod switches;

pub use answers::{SentinelView, followed_master};
pub use interests::SentinelInterests;
pub(crate) use port::SentinelPort;
