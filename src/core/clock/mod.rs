//! Causality: actors, dots, version vectors, the partition clock and the hybrid clock.
//!
//! Every write has a [`Dot`]: it is the `n`-th write of one [`ActorId`]. A replica's [`Clock`] is
//! the exact set of dots that it has applied: per actor a contiguous base and the runs above it, so
//! a lost message leaves a visible gap. The writes of one key that a reader saw are a
//! [`VersionVector`]. No gaps are needed there, because an actor never forgets its own writes of a
//! key (PROTOCOL section 2, prefix closure). An [`Hlc`] orders concurrent writes.
//!
//! Invariants: every set is always in normal form (equal sets are equal values with equal hashes,
//! whatever their history). Set operations work on runs, never on single dots, so a peer that
//! claims 2^60 dots costs as much as one that claims two. Data that arrives by serde is in normal
//! form and within [`ACTORS_MAX`] and [`RUNS_MAX`], or it is refused.
//!
//! There is no pruning, on purpose. An entry lives for ever, because forgetting an actor would
//! bring deleted data back (PROTOCOL R12, N12). Entries of earlier starts are
//! [settled](Clock::settle) and cost next to nothing.

mod dots;
mod dotted;
mod entry;
mod hlc;
mod id;
mod lists;
mod names;
mod runs;
mod settled;
mod vector;

#[cfg(test)]
mod tests;

use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

pub use dots::DotSet;
pub use dotted::Clock;
pub use entry::Entry;
pub use hlc::{Hlc, HybridClock, MAX_DRIFT_MS};
pub use id::{ActorId, Dot, NodeId};
pub use names::{ActorNames, NAMES_MAX};
pub use runs::RunSet;
pub use settled::PackedEntries;
pub use vector::VersionVector;

/// The most actors in one clock, set or vector.
///
/// There is one actor for each start of a node that wrote to the partition: 262,144 are a start
/// every ten minutes for five years. This bounds the memory that one digest takes (about 16 MiB).
pub const ACTORS_MAX: usize = 262_144;

/// The most runs in one clock or set, over all its actors.
///
/// A run follows a hole that sync has not closed yet. More runs than this mean that the peer is
/// broken or hostile. A delta fills the lowest holes first, so the limit does not block sync.
pub const RUNS_MAX: usize = 65_536;

/// The largest counter of a dot. One below the maximum, so that every counter has a successor.
pub const COUNTER_MAX: u64 = u64::MAX - 1;

/// The hash of some numbers, the same on all machines.
fn hash_of<const N: usize>(numbers: [u64; N]) -> u64 {
    xxh3_64(numbers.map(u64::to_le_bytes).as_flattened())
}

/// Why a set of dots from outside is not valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ClockError {
    /// A counter of zero or beyond [`COUNTER_MAX`].
    #[error("counter outside of 1..={COUNTER_MAX}")]
    Counter,
    /// More runs than allowed.
    #[error("more than {RUNS_MAX} runs")]
    Runs,
    /// More actors than allowed.
    #[error("more than {ACTORS_MAX} actors")]
    Actors,
    /// An actor without dots, which normal form does not allow.
    #[error("actor without dots")]
    Empty,
    /// Actors that are not in ascending order.
    #[error("actors are not in ascending order")]
    Order,
    /// An index for which the stream has no list of entries.
    #[error("no list of entries has place {0}")]
    NoList(u32),
}
