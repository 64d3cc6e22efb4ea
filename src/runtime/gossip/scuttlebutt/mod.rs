//! Scuttlebutt (van Renesse et al. 2008) by chitchat, at an idle cost that does not grow with the
//! cluster.
//!
//! Chitchat keeps the facts with their versions, and computes and applies the deltas. Left alone,
//! it would send a digest of all nodes twelve times a second. So this module decides when a
//! handshake takes place, and about which members:
//!
//! - Members are divided into 64 groups. A node sends a random member a *summary*, one checksum
//!   for each group. If the receiver has the same, nothing follows.
//! - Otherwise the receiver starts chitchat's handshake about the groups that differ.
//! - A node that has news sends summaries more often and to more members, for a moment.
//! - Only the start of each node that membership names is gossiped, so restarts add nothing.
//!
//! There is no socket, clock or random source here. Functions wait only for chitchat's task.

mod digest;
mod handshake;
mod rounds;
mod states;

pub(super) use rounds::{FactsPeer, ROUND, Scuttlebutt};

#[cfg(test)]
mod tests;
