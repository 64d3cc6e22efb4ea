//! Keeps replicas equal, besides the pushes of writes: digests, deltas, full syncs, and the
//! recovery of data that a disk has lost.

mod compare;
mod damaged;
mod dead_actors;
mod full_sync;
mod install;
pub(super) mod install_timer;
mod lag;
pub(super) mod lost_writes;
mod pull;
pub(super) mod watermarks;
