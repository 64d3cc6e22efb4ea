//! `MULTI`, `WATCH` and `EXEC`.

pub mod exec;
pub(super) mod exec_lock;
pub mod queue;
mod remote;
pub mod watches;
