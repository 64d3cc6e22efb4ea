//! The messages by which one owner becomes the primary of a partition without a group, and spreads
//! what it decides. Only the folder `terms` acts on them, and they go when that goes.

use std::sync::Arc;

use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::consistency::Durability;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_store::exchange::Push;
use serde::{Deserialize, Serialize};

use super::reply::Reply;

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
