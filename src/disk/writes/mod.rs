//! Batches on their way to the journal, and from there to the tables.

mod backlog;
pub(super) mod batch;
pub(super) mod changes;
mod layer;
pub(super) mod queue;
pub(super) mod synced;
