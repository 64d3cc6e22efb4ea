//! Ports, encrypted streams, and the bounded queues from which links are filled.

pub(crate) mod introduction;
pub(crate) mod link_faults;
pub(crate) mod links;
pub(crate) mod long_frames;
pub(crate) mod ports;
pub(crate) mod queue;
pub(crate) mod stream;
