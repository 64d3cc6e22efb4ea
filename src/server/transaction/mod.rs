//! `MULTI`, `WATCH` and `EXEC`.

pub mod exec;
pub(super) mod exec_lock;
pub mod queue;
mod remote;
pub(super) mod watch_locks;
pub mod watches;
