//! How the files of commands write their rows of the table.
//!
//! A family has a `BASE` with what its commands have in common; a command adds what is its own.

pub(super) use crate::server::spec::access::{
    CREATE, DELETE, INSERT, INSPECT, OVERWRITE, READ_AND_WRITE, READ_VALUE, REMOVE, TAKE, UPDATE,
};
use crate::server::spec::{Arg, CommandFlags};

/// Flags by their names, as a constant: `flags!(WRITE | FAST)`.
macro_rules! flags {
    ($($name:ident)|*) => {
        crate::server::spec::CommandFlags::empty()
            $(.union(crate::server::spec::CommandFlags::$name))*
    };
}
pub(super) use flags;

/// Flags of commands on data.
pub(super) const READ: CommandFlags = flags!(READONLY);
pub(super) const READ_FAST: CommandFlags = flags!(READONLY | FAST);
pub(super) const WRITE: CommandFlags = flags!(WRITE);
pub(super) const WRITE_FAST: CommandFlags = flags!(WRITE | FAST);
pub(super) const ADD: CommandFlags = flags!(WRITE | DENYOOM);
pub(super) const ADD_FAST: CommandFlags = flags!(WRITE | DENYOOM | FAST);
pub(super) const WRITE_BLOCKING: CommandFlags = flags!(WRITE | BLOCKING);
pub(super) const WRITE_BLOCKING_FAST: CommandFlags = flags!(WRITE | BLOCKING | FAST);
pub(super) const ADD_BLOCKING: CommandFlags = flags!(WRITE | DENYOOM | BLOCKING);

/// The first argument of most commands.
pub(super) const KEY: Arg = Arg::new("key", "key");

/// Flags of other commands.
pub(super) const ANY_TIME: CommandFlags = flags!(LOADING | STALE);
pub(super) const ANY_TIME_FAST: CommandFlags = flags!(LOADING | STALE | FAST);
pub(super) const CONNECTION: CommandFlags = flags!(NOSCRIPT | LOADING | STALE);
pub(super) const ADMIN: CommandFlags = flags!(ADMIN | NOSCRIPT | LOADING | STALE);
