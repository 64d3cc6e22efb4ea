//! Data that replicas exchange: pushes, digests and deltas, full copies, and backups.

pub(super) mod arrival;
mod check;
pub(super) mod delta;

mod full_request;
pub(super) mod full_source;
mod merge;
pub(super) mod pushes;
pub(super) mod restore;
pub(super) mod shelf;
pub(super) mod stage;
mod taking_in;
