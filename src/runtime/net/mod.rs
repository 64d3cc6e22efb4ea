//! Streams between nodes: dialled, accepted, and filled from bounded queues.

pub(super) mod accept;
pub(super) mod client_ports;
mod dial;
pub(super) mod flush;
pub(super) mod introduction;
pub(super) mod limiter;
pub(super) mod link_faults;
pub(super) mod links;
pub(super) mod long_frames;
mod outgoing;
pub(super) mod peers;
pub(super) mod ports;
pub(super) mod queue;
pub(super) mod stream;
