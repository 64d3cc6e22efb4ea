//! What the primary of a group needs besides the log.
//!
//! The primary runs a script or transaction in a *turn*, on a `draft` of its partitions and without
//! any lock. A popped item is only claimed until its client has it (`claims`, `returns`), and clients
//! that wait for items have places in *wait queues* (`wait_queues`). A node that was given `seeds` may
//! not be as alone as it seems.
//!
//! The rules, and what they prevent, are in docs/reference/primary.md.

mod claims;
mod decisions;
pub(super) mod draft;

pub(super) mod returns;

pub(super) mod seeds;
pub(super) mod state;
pub(super) mod turn_limits;
pub(super) mod turns;
pub(super) mod wait_queues;
