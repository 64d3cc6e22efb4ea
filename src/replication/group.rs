//! The entries of the log of decisions, and the messages of the group that keeps it.

use std::collections::BTreeSet;
use std::sync::Arc;

use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::consistency::Consistency;
use netdb_core::object::Ticket;
use netdb_core::placement::PartitionId;
use netdb_raft::{Content, LogPosition, RaftMessage, Weighed};
use netdb_store::exchange::Push;
use serde::{Deserialize, Serialize};

use crate::refusal::RequestError;
use crate::reply::Reply;
use crate::request::Request;
use crate::write_wait::Frontier;

/// About how many bytes a clock or the dots of one partition take.
const DOTS_BYTES: usize = 128;

/// Names a group. Of two that meet, the greater goes on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupId {
    /// One more than that of any group which its founder knew.
    pub epoch: u64,
    /// A random number. It stands for the node in the actors of the group's writes.
    pub name: NodeId,
}

/// What has become of a group. News only moves it down this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GroupFate {
    /// It decides.
    Running,
    /// It has released the partitions to groups of their own, with this entry.
    Divided(LogPosition),
    /// It decides no more, and neither do the groups into which it was divided.
    Ended,
}

/// A request that has taken effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LoggedDecision {
    /// The request's name on the node that was asked.
    pub ticket: Ticket,
    /// Its writes, in their order.
    pub pushes: Vec<Push>,
    /// None if it would make the entry too long for a message.
    pub reply: Option<Reply>,
}

/// Decisions that share one entry of the log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DecisionBatch {
    /// Plain writes that the primary had. A node stores the entry only when it has them too.
    pub preceding: Frontier,
    /// The decisions, in their order.
    pub decisions: Vec<LoggedDecision>,
    /// Whether the entry counts as stored only after an fsync.
    pub is_forced: bool,
    /// Whether it adds data, so that a nearly full disk refuses it.
    pub adds: bool,
}

/// What an entry of the log says.
#[derive(Clone, Debug, PartialEq)]
pub enum EntryPayload {
    /// These decisions take effect.
    Decided(Arc<DecisionBatch>),
    /// The group decides nothing after this.
    End,
    /// The same, and each partition goes on in a group of its own, with the present voters. These are
    /// their first primaries, which spares hundreds of elections at once.
    Divide(Vec<NodeId>),
    /// These actors of earlier terms or groups have left gaps in a partition. No later entry has them.
    Retired(PartitionId, BTreeSet<ActorId>),
}

/// How well a node could serve as the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fitness {
    /// It is no owner, or stores nothing.
    #[default]
    Unable,
    /// It stops or leaves, lacks data, or takes only deletions.
    Reluctant,
    /// It keeps stalling. On a machine that is starved of processor time, all nodes do.
    Stalling,
    /// Nothing speaks against it.
    Fit,
}

/// What a node says of itself. It does so when that changes, and while it looks for a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelfReport {
    /// The greatest group that it has heard of, and what has become of that.
    pub latest: Option<(GroupId, GroupFate)>,
    /// The group that it is in, and its incarnation there.
    pub seat: Option<(GroupId, u64)>,
    /// The primary that it follows or is.
    pub primary: Option<NodeId>,
    /// Its term.
    pub term: u64,
    /// The end of its log; zero if it has none.
    pub last: LogPosition,
    /// The last entry that it knows to be committed.
    pub committed: u64,
    /// Whether it is the primary, and may be silent for long.
    pub is_busy: bool,
    /// Whether it would enter a new group: it is in none, and has other members.
    pub is_free: bool,
    /// Whether all partitions have the same owners, by its roster.
    pub is_unsharded: bool,
    /// How well it could lead.
    pub fitness: Fitness,
    /// Whether its process is about to end.
    pub is_stopping: bool,
    /// How many members it reaches.
    pub reach: u32,
    /// Whether it asks for the receiver's standing.
    pub is_question: bool,
}

/// A node sends all its open requests anew in each round. Rounds grow, also across its starts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AskingRound {
    /// The generation of its process.
    pub start: u64,
    /// Counts the rounds of that process.
    pub number: u64,
}

/// A client's request on its way to the primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SentProposal {
    /// The number of its ticket.
    pub number: u64,
    /// If it may have been appended before: no entry up to this one has it.
    pub since: Option<u64>,
    /// Requests of one lane keep their order even if one has to wait. Zero is no lane.
    pub lane: u64,
    /// The consistency of the request.
    pub consistency: Consistency,
    /// The request.
    pub request: Request,
}

/// Requests for the primary of a term.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SentProposals {
    /// The term.
    pub term: u64,
    /// The round of the sender.
    pub round: AskingRound,
    /// The last number that it has sent in this round, or zero. Without that one, these are dropped.
    pub after: u64,
    /// Whether the sender does not get the log in time, and so needs whole replies.
    pub is_behind: bool,
    /// With regions: these requests and later ones must see these writes.
    pub own_writes: Frontier,
    /// The requests, with rising numbers.
    pub proposals: Vec<SentProposal>,
}

/// What has become of a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProposalResult {
    /// It has taken effect, and its reply is in the log.
    InLog,
    /// It has taken effect with this reply.
    Replied(Box<Reply>),
    /// It has failed, in any round.
    Refused(Box<RequestError>),
    /// What this round sent was not appended: the next primary is to be asked.
    Returned,
    /// The log no longer reaches back to where it may be.
    Unknown,
    /// In a group of one: no turn is in its way any more, so it runs on the copy itself.
    #[serde(skip)]
    RunAlone,
}

/// Asks the primary whether it works on the requests of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reminder {
    /// The round.
    pub round: AskingRound,
    /// The first number that has no result.
    pub oldest: u64,
    /// The last number that was sent.
    pub last: u64,
}

/// A message within one group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum WithinGroup {
    /// A step of Raft.
    Raft {
        /// The step.
        message: RaftMessage<EntryPayload>,
        /// From the primary: it may be silent for long, because of a large script or entry.
        is_busy: bool,
        /// From a candidate: its primary can be reached, but does not answer.
        insists: bool,
    },
    /// A snapshot of Raft, with the clocks that the receiver's copies must reach first.
    Snapshot(RaftMessage<EntryPayload>, Vec<(PartitionId, Clock)>),
    /// The primary of this term asks for the clocks of the receiver's copies.
    Gather(u64),
    /// The answer.
    Clocks(u64, Vec<(PartitionId, Clock)>),
    /// Requests.
    Ask(SentProposals),
    /// What has become of requests, each with its number and the round in which it came.
    Results(Vec<(u64, AskingRound, ProposalResult)>),
    /// Requests have had no result for a while.
    Remind(Reminder),
    /// The answer: whether all have arrived, and whether the oldest is still in work.
    Reminded(Reminder, bool, bool),
    /// The receiver has sent rows that are ahead of the log here: which committed entries has it
    /// after this one?
    Fetch(u64),
    /// The answer: the decisions of the entries up to this one.
    Fetched(u64, Vec<Arc<DecisionBatch>>),
    /// The answer if it can give none.
    Unfetchable,
    /// The sender's copies are torn.
    Compare,
    /// The answer of a node whose copies are not: their clocks.
    Compared(Vec<(PartitionId, Clock)>),
    /// An operator asks the primary of this term to hand over.
    HandOver(u64),
}

/// A message about the log of decisions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum GroupMessage {
    /// What the sender says of itself.
    Standing(SelfReport),
    /// A message for the nodes of this group only.
    Within(GroupId, WithinGroup),
    /// One of these two, about the group of a partition.
    OfPartition {
        /// The partition.
        partition: PartitionId,
        /// The group that was divided.
        parent: GroupId,
        /// What the sender says.
        message: PartitionMessage,
    },
    /// An operator has given up the voters that cannot be reached, in the groups of all partitions.
    Recover,
}

/// A message about the group of one partition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PartitionMessage {
    /// As [`GroupMessage::Standing`].
    Standing(SelfReport),
    /// As [`GroupMessage::Within`].
    Within(GroupId, WithinGroup),
}

impl LoggedDecision {
    /// About how many bytes it takes in memory.
    pub fn bytes(&self) -> usize {
        let push = |push: &Push| size_of::<Push>() + push.key.len() + push.versions.value_bytes();
        let reply = self.reply.as_ref().map_or(0, Reply::bytes);
        size_of::<Self>() + reply + self.pushes.iter().map(push).sum::<usize>()
    }
}

impl DecisionBatch {
    /// The writes of all decisions, in their order.
    pub fn pushes(&self) -> impl Iterator<Item = &Push> + Clone {
        self.decisions.iter().flat_map(|one| &one.pushes)
    }

    fn bytes(&self) -> usize {
        let decisions = self.decisions.iter().map(LoggedDecision::bytes);
        self.preceding.len() * DOTS_BYTES + decisions.sum::<usize>()
    }
}

impl EntryPayload {
    /// The decisions of an entry, if it has any.
    pub fn batch_in(content: &Content<Self>) -> Option<&Arc<DecisionBatch>> {
        match content {
            Content::Data(Self::Decided(batch)) => Some(batch),
            _ => None,
        }
    }
}

impl Weighed for EntryPayload {
    fn bytes(&self) -> usize {
        let Self::Decided(batch) = self else { return 0 };
        batch.bytes()
    }
}

impl GroupMessage {
    /// What it says within a group, and the name of that.
    pub fn within(&self) -> Option<(GroupId, &WithinGroup)> {
        match self {
            Self::Within(id, message)
            | Self::OfPartition {
                message: PartitionMessage::Within(id, message),
                ..
            } => Some((*id, message)),
            _ => None,
        }
    }

    /// About how many bytes of keys, values and clocks it has.
    pub fn bytes(&self) -> usize {
        let Some((_, message)) = self.within() else {
            return 0;
        };
        match message {
            WithinGroup::Raft {
                message: RaftMessage::Append(append),
                ..
            } => append
                .entries
                .iter()
                .map(|entry| match &entry.content {
                    Content::Data(payload) => payload.bytes(),
                    Content::Opening | Content::Voters(_) => 0,
                })
                .sum(),
            WithinGroup::Snapshot(_, clocks)
            | WithinGroup::Clocks(_, clocks)
            | WithinGroup::Compared(clocks) => clocks.len() * DOTS_BYTES,
            WithinGroup::Fetched(_, batches) => batches.iter().map(|batch| batch.bytes()).sum(),
            WithinGroup::Ask(asked) => asked
                .proposals
                .iter()
                .map(|proposal| size_of::<SentProposal>() + proposal.request.bytes())
                .sum(),
            WithinGroup::Results(results) => results
                .iter()
                .map(|(.., result)| match result {
                    ProposalResult::Replied(reply) => reply.bytes(),
                    _ => 0,
                })
                .sum(),
            _ => 0,
        }
    }
}
