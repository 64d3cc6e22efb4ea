//! The messages with which the owners of a partition give each other read leases.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use serde::{Deserialize, Serialize};

use crate::RepeatedWrite;

/// A message about leases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseMessage {
    /// Asks for a lease.
    Request(LeaseRequest),
    /// Answers a request for a lease.
    Answer(LeaseAnswer),
    /// The sender owns these partitions, and no majority of their owners answers it in time.
    NoMajority(BTreeSet<PartitionId>),
    /// The answer of a node with congested links. Its permit is longer by this many milliseconds, because
    /// the usual permit might end before the answer arrives.
    CongestedAnswer(LeaseAnswer, u16),
    /// The sender begins no more writes that the receiver has forwarded with an epoch below this one.
    WithdrawalConfirmed(u64),
}

impl LeaseMessage {
    /// Whether the message only renews a lease. Such a message is short, and may overtake writes.
    pub fn is_renewal(&self) -> bool {
        match self {
            Self::Request(_) => true,
            Self::Answer(answer) | Self::CongestedAnswer(answer, _) => answer
                .grant
                .as_ref()
                .is_none_or(|grant| grant.copies.is_none()),
            Self::NoMajority(_) | Self::WithdrawalConfirmed(_) => false,
        }
    }
}

/// Identifies a request. The answer echoes the id, so the asker keeps no table of requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRequestId {
    /// A random number, which changes whenever the asker may have lost writes.
    pub process: u64,
    /// When the request was sent, in microseconds of the asker's monotonic clock.
    pub sent_us: u64,
}

/// Asks an owner for a promise not to excuse the asker, and asks it to excuse the owners that leave
/// writes unconfirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRequest {
    /// Echoed in the answer.
    pub id: LeaseRequestId,
    /// The fingerprint of the asker's roster.
    pub roster: u64,
    /// The last snapshot of the receiver's clocks that the asker has got.
    pub snapshot: Option<u64>,
    /// Whether the asker has the writes of that snapshot.
    pub progress: SnapshotProgress,
    /// Whether the asker is about to stop. It has dropped its leases, and wants no more.
    pub is_stopping: bool,
    /// The owners that the receiver should excuse: they are to get no promise for a while.
    pub suspects: Vec<NodeId>,
}

/// Whether the copies of an asker have the writes that a snapshot of clocks names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotProgress {
    /// The copies have all of the writes.
    #[default]
    Reached,
    /// The asker is fetching the missing writes.
    Fetching,
    /// The missing writes have not come in time, so the asker wants a new snapshot.
    Abandoned,
}

/// The answer to a [`LeaseRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseAnswer {
    /// The id of the request.
    pub id: LeaseRequestId,
    /// The fingerprint of the sender's roster.
    pub roster: u64,
    /// Writes that the sender has forwarded to the receiver with an epoch below this are withdrawn.
    /// Other forwarded writes may begin for the length of a lease, which is their *permit*.
    pub withdrawn_below: u64,
    /// None while the two rosters differ, or while a third node may still rely on an earlier
    /// roster.
    pub grant: Option<Grant>,
}

/// An owner's answer to another owner with the same roster. Each field holds for the length of a
/// lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The snapshot of the sender's clocks that the asker's copies must reach first.
    pub snapshot: Option<u64>,
    /// If the snapshot is new: its copies, except those that the asker's copies have reached before.
    pub copies: Option<Vec<CopyState>>,
    /// If the snapshot is new: the earlier owners that the sender still waits for. A restart makes a node
    /// forget them.
    pub former_owners: OwnerSets,
    /// Whether the sender promises not to excuse the asker.
    pub is_promise: bool,
    /// Whether the sender may lack writes that it has confirmed before its start.
    pub is_recovering: bool,
    /// The asker's suspects that hold no promise of the sender, and will get none.
    pub excused: Vec<NodeId>,
}

/// What a copy must have of another owner's copy before that owner's promise counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyState {
    /// The partition.
    pub partition: PartitionId,
    /// The writes of the giver's copy.
    pub clock: Clock,
    /// The repeated writes that the giver remembers, and that the asker may not have got yet.
    pub repeated: Vec<RepeatedWrite>,
}

/// Sets of owners, each with the partitions that it has owned. With full copies all partitions have
/// the same owners, so a list for each partition would repeat each set hundreds of times.
pub type OwnerSets = BTreeMap<BTreeSet<NodeId>, BTreeSet<PartitionId>>;

/// Which owners have confirmed a write.
pub struct Confirmed<'a> {
    /// Says whether a given owner has confirmed the write.
    pub by: &'a dyn Fn(NodeId) -> bool,
    /// When the last confirmation arrived.
    pub at: Instant,
    /// Whether the missing confirmations are late.
    pub is_overdue: bool,
}
