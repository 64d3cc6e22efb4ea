//! What a primary needs, whether a group has elected it (`consensus`) or it decides without one.
//!
//! Every primary runs a script or transaction in a *turn*, on a `draft` of its partitions and without
//! any lock. A popped item is only claimed until its client has it (`claims`, `returns`), and clients
//! that wait for items have places in *wait queues* (`wait_queues`).
//!
//! A node that is alone needs no log. Its requests wait in one queue until their partitions are free
//! (`schedule`), a turn holds its partitions (`turns`), and a decision is one commit (`decisions`).
//! One that was given `seeds` may not be as alone as it seems.
//! The same queue serves several members that have no group yet, under the rules of `terms`.
//!
//! The rules, and what they prevent, are in docs/reference/primary.md.

mod claims;
mod decisions;
pub(super) mod draft;
pub(super) mod job;
pub(super) mod returns;
mod schedule;
pub(super) mod seeds;
pub(super) mod state;
pub(super) mod turn_limits;
pub(super) mod turns;
pub(super) mod wait_queues;
