//! Batches on their way into the database, and to the disk.

mod backlog;
pub(super) mod batch;
pub(super) mod forcing;
pub(super) mod pending;
pub(super) mod queue;
mod retired;
pub(super) mod synced;
