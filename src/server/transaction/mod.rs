//! `MULTI`, `WATCH` and `EXEC`.

mod detached;
pub mod exec;
pub(super) mod exec_lock;
pub mod queue;
mod remote;
pub mod watches;
