//! `MULTI`, `WATCH` and `EXEC`.

pub(super) mod exec;
pub(super) mod exec_lock;
pub(super) mod queue;
mod remote;
pub(super) mod watch_locks;
pub(super) mod watches;
