//! The messages by which one owner becomes the primary of a partition, and spreads what it decides.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, DotSet, NodeId};
use netdb_core::consistency::{Consistency, Durability};
use netdb_core::object::{CollectionKind, Ticket};
use netdb_core::placement::PartitionId;
use netdb_store::exchange::Push;
use serde::{Deserialize, Serialize};

use super::change::Change;
use super::elements::{CollectionRead, CollectionWrite};
use super::reply::Reply;
use super::request::Request;

/// The longest turn of a script or transaction on the primary: longer than a script may run, so it
/// ends only turns that hang.
pub const TURN_MAX: Duration = Duration::from_secs(70);

/// The right of one owner to decide for a partition. A greater term replaces a smaller one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Term {
    /// One more than the greatest number that the voters knew.
    pub number: u64,
    /// The primary.
    pub node: NodeId,
    /// Names the election. Terms are not stored, so number and node may recur after a restart.
    pub election: u64,
}

/// The writes of one decision and its reply, from which the next primary answers a retry.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Receipt {
    /// The partition of the request.
    pub partition: PartitionId,
    /// The request's id and its reply; none if no node will ask again, or the reply is long.
    pub answer: Option<(Ticket, Reply)>,
    /// The writes, in their order.
    pub pushes: Vec<Push>,
}

impl Receipt {
    /// About how many bytes it takes.
    pub fn bytes(&self) -> usize {
        let push = |push: &Push| size_of::<Push>() + push.key.len() + push.versions.value_bytes();
        let reply = self.answer.as_ref().map_or(0, |(_, reply)| reply.bytes());
        size_of::<Self>() + reply + self.pushes.iter().map(push).sum::<usize>()
    }
}

/// An owner's vote for a term, with the state that the new primary must merge first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Grant {
    /// The clock of the owner's copy.
    pub clock: Clock,
    /// The last term under which the owner has made or accepted a decision.
    pub decided: Option<Term>,
    /// The last receipts of that term.
    pub receipts: Vec<Arc<Receipt>>,
}

/// A decision on its way to a replica, which confirms it like a push.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Decided {
    /// The id for the confirmation.
    pub id: u64,
    /// The primary's actor in the partition of the request.
    pub actor: ActorId,
    /// The terms that the receiver must have granted; none for a receiver that is no owner.
    pub terms: Vec<(PartitionId, Term)>,
    /// What was decided.
    pub receipt: Arc<Receipt>,
    /// What the receiver must do with the writes before it confirms.
    pub durability: Durability,
}

/// One step of the election for a partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Ballot {
    /// The sender wants to become the primary in the election with this name. If the receiver is
    /// the primary, it finishes its decisions before it answers.
    PreVote(u64),
    /// The answer to [`PreVote`](Self::PreVote).
    Yielded {
        /// The name of the election.
        election: u64,
        /// The number of the last term that the sender has granted.
        number: u64,
    },
    /// Asks for a vote.
    Request(Term),
    /// The vote.
    Granted(Term, Grant),
    /// The sender refuses this term, or a decision under it.
    Refused(Term),
}

/// A message to or from a primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PrimaryMessage {
    /// A client's request for the primary. It is answered like any forwarded request.
    Decide {
        /// The request's partition.
        partition: PartitionId,
        /// Names the request on the sender, whichever primary it asks.
        id: u64,
        /// The consistency of the request.
        consistency: Consistency,
        /// The request.
        request: Request,
        /// Whether an earlier primary was asked and has not answered.
        is_retry: bool,
    },
    /// A step of an election.
    Ballot(PartitionId, Ballot),
    /// A decision.
    Decided(Decided),
    /// Writes that the primary had when it handed out an item: reads through the receiver must
    /// include them from now on.
    Preceding(Vec<(PartitionId, DotSet)>),
    /// Asks whether the receiver is still handing over the items in these rows.
    Overdue(Ticket, Vec<Bytes>),
    /// The answer to [`Overdue`](Self::Overdue) if it is not.
    Abandoned(Ticket, Vec<Bytes>),
    /// No member is too old, not even one that the receiver cannot ask because it is down.
    InUse,
}

impl PrimaryMessage {
    /// About how many bytes of keys and values it has.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Decide { request, .. } => request.bytes(),
            Self::Decided(decided) => decided.receipt.bytes(),
            Self::Ballot(_, Ballot::Granted(_, grant)) => {
                grant.receipts.iter().map(|receipt| receipt.bytes()).sum()
            }
            Self::Overdue(_, rows) | Self::Abandoned(_, rows) => rows.iter().map(Bytes::len).sum(),
            Self::Ballot(..) | Self::Preceding(_) | Self::InUse => 0,
        }
    }
}

impl Request {
    /// Whether the request needs the primary: one owner of the key, the same for all clients as
    /// long as that owner is reachable and serves the partition.
    pub fn needs_primary(&self) -> bool {
        match self {
            Self::Run { .. } | Self::WaitQueue { .. } => true,
            Self::Ask { ask, .. } => matches!(ask, CollectionRead::Stream(_)),
            Self::Update { change, .. } => change.needs_primary(),
            // Programs take the answer of `ZREM` as the right to run a job.
            Self::Alter {
                kind: CollectionKind::SortedSet,
                alter: CollectionWrite::Remove { .. },
                ..
            } => true,
            Self::Alter { alter, .. } => alter.needs_primary(),
            _ => false,
        }
    }

    /// Whether it adds to a number, and is answered with the sum.
    pub fn counts(&self) -> bool {
        matches!(
            self,
            Self::Update {
                change: Change::Add { .. },
                ..
            } | Self::Alter {
                alter: CollectionWrite::Add { .. },
                ..
            }
        )
    }

    /// Whether its client may get an item of a queue, or an entry of a stream.
    pub fn hands_out(&self) -> bool {
        match self {
            Self::Run { .. } => true,
            Self::Ask { ask, .. } => matches!(ask, CollectionRead::Stream(_)),
            Self::Alter {
                alter: CollectionWrite::Stream(write),
                ..
            } => write.hands_out(),
            Self::Alter { alter, .. } => matches!(
                alter,
                CollectionWrite::Take { .. } | CollectionWrite::Pop { .. }
            ),
            _ => false,
        }
    }

    /// Whether it can run again although a lost primary may have run it: a claim that reaches no
    /// client leaves its item.
    pub fn may_repeat(&self) -> bool {
        !self.is_write()
            || matches!(
                self,
                Self::Alter {
                    alter: CollectionWrite::Take {
                        ticket: Some(_),
                        ..
                    } | CollectionWrite::Settle { .. },
                    ..
                }
            )
    }
}
