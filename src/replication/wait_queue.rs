//! Requests of clients that wait for the elements of a key.

use std::time::Duration;

use netdb_core::clock::NodeId;
use serde::{Deserialize, Serialize};

/// How long the primary keeps a client's question before it answers that there is nothing yet. A
/// place thus costs one message each way per second.
pub const QUEUE_WAIT: Duration = Duration::from_secs(1);

/// A client's place in a wait queue. The smaller one is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QueuePlace {
    /// When it began to wait, in microseconds of the time on which the members agree.
    pub since_us: u64,
    /// Its node.
    pub node: NodeId,
    /// Its number there.
    pub client: u64,
}

/// What a client does in a wait queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueStep {
    /// Takes its place, and asks whether an element is there for it.
    Look,
    /// The same, but "no" comes only after [`QUEUE_WAIT`].
    Wait,
    /// Gives its place up.
    Leave,
}
