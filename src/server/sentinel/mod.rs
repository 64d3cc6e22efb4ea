//! What a Redis Sentinel tells its clients, so that they find a living node.
//!
//! The *master* is the primary, which saves decisions a hop. Any other node would do as well, so nodes
//! need not agree on it. There are no replicas: every node says that its role is that of a master.

mod answers;
mod port;
mod switches;

pub use answers::SentinelView;
pub use port::serve_port;
pub(crate) use switches::tell_switches;
