//! What the machine provides: memory, file descriptors, clocks, threads.

pub(crate) mod background;
pub(super) mod boot;
mod cgroup;
pub(super) mod clock;
pub(super) mod descriptors;
pub(super) mod limiter;
pub(super) mod memory;
pub(super) mod pace;
pub(super) mod striped;
pub(super) mod tasks;
