//! The primary of one partition, which decides what must have one answer while there is no group
//! (`consensus`): on a node alone, in a sharded cluster, and beside members of release e69b8ac0.
//! Drafts, claims and wait queues serve the group too.
//!
//! Routing (`coordinator`) chooses whom a node asks. Whoever is asked decides only under a term
//! (`election`), and its decision counts only if enough owners still hold to that term
//! (`decisions`). Requests wait in one queue until their partitions have a term and are free
//! (`schedule`). A script or transaction holds its partitions for a *turn*, and works on drafts of
//! them without any lock (`turns`). A popped item is only claimed until its client has it (`claims`),
//! and clients that wait for items have places in *wait queues* (`wait_queues`).
//!
//! The rules, and what they prevent, are in docs/primary.md.

mod claims;
mod decisions;
pub(super) mod draft;
mod election;
mod receipts;
mod schedule;
pub(super) mod state;
pub(super) mod turn_limits;
pub(super) mod turns;
pub(super) mod wait_queues;
