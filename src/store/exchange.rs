//! The messages between two replicas of one partition.
//!
//! These are values only: the caller sends them. Every causal context is sent whole, because a
//! shortened one would break convergence (PROTOCOL 15). Sets of dots are sent as runs. Messages
//! that name the same few actors many times have compact encodings: `store::compact`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Dot, DotSet, Entry, RunSet, VersionVector};
use netdb_core::object::{Row, Version, Versions};
use netdb_core::placement::PartitionId;
use serde::{Deserialize, Serialize};

use crate::compact::WireFullRows;

/// One write that is sent to the other replicas: the whole row with its whole context, from the
/// snapshot of the write (PROTOCOL 3.3, R3).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Push {
    /// The partition.
    pub partition: PartitionId,
    /// The dot of the write. Its actor is the sender.
    pub dot: Dot,
    /// The key.
    pub key: Bytes,
    /// All live versions of the key, not just the new one (N03). Only a claim in the log of decisions
    /// may [omit](Self::omitted) one.
    pub versions: Versions,
    /// Every write of the key that this state includes.
    pub context: VersionVector,
}

impl Push {
    /// The version that this write claims, if it claims exactly one.
    pub fn claimed(&self) -> Option<Dot> {
        match self.versions.get(self.dot)?.claim()? {
            (_, [only]) => Some(*only),
            _ => None,
        }
    }

    /// The claimed version, if the push leaves it out. The receiver takes it from its own row.
    pub fn omitted(&self) -> Option<Dot> {
        self.claimed().filter(|dot| !self.versions.contains(*dot))
    }
}

/// A range of row names, in the order of names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRange {
    /// The range begins after this name.
    pub after: Bytes,
    /// The range ends before this name. `None` means that it has no end.
    pub until: Option<Bytes>,
}

impl NameRange {
    /// Whether `name` is in the range.
    pub fn contains(&self, name: &[u8]) -> bool {
        name > &self.after[..] && self.until.as_ref().is_none_or(|until| name < &until[..])
    }
}

/// A range delete: one write that deletes every version in a range of names that the writer had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeDelete {
    /// The partition.
    pub partition: PartitionId,
    /// The dot of the write.
    pub dot: Dot,
    /// The range.
    pub range: NameRange,
    /// Exactly the writes that the writer had. Their versions in the range are deleted.
    pub clock: Clock,
}

/// "This is what I have": the request of anti-entropy (PROTOCOL 3.4).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// The partition.
    pub partition: PartitionId,
    /// The actor of the sender's opening. The answer repeats it (R17).
    pub asker: ActorId,
    /// The exact set of dots that the sender has.
    pub clock: Clock,
}

/// The answer to a digest: the rows of keys for which the asker lacks writes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delta {
    /// The partition.
    pub partition: PartitionId,
    /// The `asker` of the digest (R17).
    pub to: ActorId,
    /// The bases of the sender's clock, from the snapshot of the rows (R7): the part of the
    /// context that all rows share.
    pub base: VersionVector,
    /// The rows as the sender stores them. An empty row is a deleted key.
    pub rows: Vec<(Bytes, Row)>,
    /// Exactly the dots that the asker may add to its clock (R5): for each row, all dots of its key
    /// that the asker lacks (R6). A cover without a row means that a later write includes the
    /// effect of its dots.
    pub covers: Vec<Cover>,
    /// Whether there are more rows: the asker sends a new digest to get them.
    pub more: bool,
}

/// Dots that the receiver of a delta may add to its clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cover {
    /// The key that the dots wrote. `None` for void dots, whose writes no replica has.
    pub key: Option<Bytes>,
    /// The dots.
    pub dots: DotSet,
}

/// "Send me everything that differs": the asker is below the floor of the source's log, or new
/// (PROTOCOL 3.6).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullRequest {
    /// The partition.
    pub partition: PartitionId,
    /// The actor of the asker's opening. The answer repeats it (R16).
    pub asker: ActorId,
    /// The exact set of dots that the asker has.
    pub clock: Clock,
}

/// One piece of a full sync. It takes effect only with the [`FullEnd`] (N33).
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "WireFullRows<Bytes, Version, RunSet>")]
pub struct FullRows {
    /// The partition.
    pub partition: PartitionId,
    /// The `asker` of the request (R16).
    pub to: ActorId,
    /// The number of this full sync.
    pub session: u64,
    /// The number of this piece, from 0.
    pub sequence: u32,
    /// Rows that the asker may lack.
    pub rows: Vec<(Bytes, Row)>,
    /// A part of the set of *all* live dots of the source (N23).
    pub live: DotSet,
}

/// "Send me piece `sequence`."
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullNext {
    /// The partition.
    pub partition: PartitionId,
    /// The number of the full sync.
    pub session: u64,
    /// The number of the piece.
    pub sequence: u32,
}

/// The end of a full sync. Its pieces take effect only with this message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FullEnd {
    /// The partition.
    pub partition: PartitionId,
    /// The `asker` of the request (R16).
    pub to: ActorId,
    /// The number of the full sync.
    pub session: u64,
    /// The number of rows in the pieces (N22).
    pub rows_total: u64,
    /// The number of live dots in the pieces (N22).
    pub live_total: u64,
    /// The source's clock, from the same snapshot as the rows (R7).
    pub clock: Clock,
    /// Whether the source was complete: an incomplete copy at the receiver then becomes complete.
    pub vouches: bool,
}

/// A message about dead actors, which a replica sends beside its digest (PROTOCOL 3.9).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Closing {
    /// The partition.
    pub partition: PartitionId,
    /// The actor of the sender's opening.
    pub from: ActorId,
    /// A hash of the openings that the sender knows as all replicas of the partition, itself
    /// included. Zero while the sender is not sure that these are all.
    pub view: u64,
    /// The actors that the sender has frozen, and what it holds of each. This is a promise, durable
    /// before it is sent, to accept no dot of these actors that no replica has promised.
    pub frozen: BTreeMap<ActorId, Entry>,
    /// Actors that left residual contexts or holes at the sender. These go when the actors are
    /// closed.
    pub wanted: BTreeSet<ActorId>,
}
