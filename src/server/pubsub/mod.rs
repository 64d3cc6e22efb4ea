//! What clients receive without a request: published messages, keyspace events, and invalidations
//! of keys that they cache.

pub(crate) mod audience;

pub mod keyspace_events;
pub mod mailbox;
pub mod publishing;
pub mod relay;
pub(crate) mod script_trace;
pub mod subscribers;
pub(super) mod subscriptions;
pub mod tracked;
pub mod tracking;
pub(super) mod watchers;
