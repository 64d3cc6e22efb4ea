//! Which writes are on the disk, and what a node does when the disk accepts none.

pub(super) mod confirmations;
mod engine_reopen;
pub(super) mod fsync;
