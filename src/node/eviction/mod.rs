//! Eviction: keeps a node's data within its limits, by deleting keys or by refusing writes.
//!
//! An eviction is an ordinary delete of all that this node has of a key (R43): it has a dot, it spreads
//! like any write, and a concurrent write survives it. Every owner evicts by what it holds itself, and
//! asks nobody (R44). So it works on each side of a split, and on a node with less memory than the others.
//!
//! Clients that write make room themselves, a little before the limit. So they cannot outrun eviction,
//! and the node that knows their reads chooses the keys. Other nodes begin only at the limit.

mod hand;
mod room;
pub(crate) mod state;
mod usage;
mod victims;
