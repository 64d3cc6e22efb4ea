//! The scenarios to explore: replicas, possible events, and how often each may happen.

use netdb_core::placement::Keyspace;
use netdb_store::Options;

use super::ghost::{Key, Node};
use super::mutation::Mutation;

/// How often each event may still happen in a schedule. Deliveries are not limited: a sent message
/// may arrive at any time, any number of times, or never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    /// Writes, deletes included.
    pub writes: u8,
    /// Reads whose context a client keeps and may pass back later.
    pub reads: u8,
    /// Digests sent and left in flight.
    pub asks: u8,
    /// Deltas computed at once for a peer's digest and left in flight.
    pub pulls: u8,
    /// Full syncs left in flight piece by piece.
    pub fulls: u8,
    /// Syncs of a disk.
    pub fsyncs: u8,
    /// Power losses: unsynced data is lost, and the replica opens under a fresh actor.
    pub crashes: u8,
    /// Restarts that lose only memory.
    pub restarts: u8,
    /// Losses of a disk.
    pub wipes: u8,
    /// Truncations of a dot log.
    pub truncations: u8,
}

/// An event that an exploration must meet; otherwise it explored less than it claims.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    /// A key with two live versions.
    Siblings,
    /// A clock with a gap.
    Hole,
    /// A row with a residual context.
    Residual,
    /// A dot whose log row is gone.
    BelowFloor,
    /// An incomplete full sync.
    Staged,
    /// An answer for an earlier opening.
    Stale,
}

impl Witness {
    pub fn name(self) -> &'static str {
        match self {
            Self::Siblings => "siblings",
            Self::Hole => "hole in a clock",
            Self::Residual => "residual context",
            Self::BelowFloor => "dot below the floor",
            Self::Staged => "half a full sync",
            Self::Stale => "stale answer",
        }
    }
}

/// One exploration.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub name: &'static str,
    pub nodes: Node,
    pub keys: Key,
    pub budget: Budget,
    /// Whether clients write with a context that they have just read at another replica.
    pub fresh_contexts: bool,
    /// Whether anti-entropy also happens in one step: digest, answer, delivery.
    pub direct_sync: bool,
    /// Whether a replica that answers a digest also drops log rows that all are known to have.
    pub collect: bool,
    /// Whether a delta or a piece of a full sync carries one key instead of all.
    pub chunked: bool,
    /// The most rows of a dot log.
    pub log_rows_max: usize,
    /// The mistake that is made on purpose, if any.
    pub mutation: Option<Mutation>,
    /// Events that the exploration must meet.
    pub witnesses: &'static [Witness],
}

impl Scenario {
    /// A scenario in which only deliveries happen.
    pub const fn new(name: &'static str, nodes: Node, keys: Key) -> Self {
        Self {
            name,
            nodes,
            keys,
            budget: Budget {
                writes: 0,
                reads: 0,
                asks: 0,
                pulls: 0,
                fulls: 0,
                fsyncs: 0,
                crashes: 0,
                restarts: 0,
                wipes: 0,
                truncations: 0,
            },
            fresh_contexts: false,
            direct_sync: false,
            collect: false,
            chunked: false,
            log_rows_max: 1024,
            mutation: None,
            witnesses: &[],
        }
    }

    /// One partition holds all keys.
    pub fn options(&self) -> Options {
        Options {
            keyspace: Keyspace::by_hash(1, 0),
            log_rows_max: self.log_rows_max,
            delta_bytes: if self.chunked { 1 } else { 1 << 20 },
            stage_memory_max: 1 << 20,
            ..Options::default()
        }
    }
}
