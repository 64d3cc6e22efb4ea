//! Shared code of the commands on lists and sorted sets.

pub(super) mod arguments;
pub(super) mod pops;
pub(super) mod requests;
