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

/// Identifies a Raft group. When two groups meet, the one with the greater id replaces the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GroupId {
    /// One more than the greatest epoch that the group's founder knew.
    pub epoch: u64,
    /// A random number. The actors of the group's writes have it in place of a node's id.
    pub name: NodeId,
}

/// The state of a group. It only moves down this list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GroupFate {
    /// The group makes decisions.
    Running,
    /// Each partition has had a group of its own since this entry.
    Divided(LogPosition),
    /// The group makes no more decisions, and neither do the groups into which it was divided.
    Ended,
}

/// A request that has taken effect.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LoggedDecision {
    /// The request's id on the node that the client asked.
    pub ticket: Ticket,
    /// The request's writes, in their order. The referee shares them until they are applied.
    pub pushes: Arc<Vec<Push>>,
    /// The reply; none if it would make the entry too long for a message.
    pub reply: Option<Reply>,
}

/// Decisions that share one entry of the log.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct DecisionBatch {
    /// Plain writes that the primary had when it decided. A node stores the entry only when it has
    /// those writes too.
    pub preceding: Frontier,
    /// The decisions, in their order.
    pub decisions: Vec<LoggedDecision>,
    /// Whether the entry counts as stored only after an fsync.
    pub is_forced: bool,
    /// Whether the batch adds data, so that a node with a nearly full disk refuses it.
    pub adds: bool,
}

/// What an entry of the log says.
#[derive(Clone, Debug, PartialEq)]
pub enum EntryPayload {
    /// These decisions take effect.
    Decided(Arc<DecisionBatch>),
    /// The group makes no decisions after this entry.
    End,
    /// The group ends, and each partition goes on in a group of its own with the present voters.
    /// The list names the first primary of each, which avoids hundreds of elections at once.
    Divide(Vec<NodeId>),
    /// These actors of earlier terms or groups have left gaps in a partition's clock. No later
    /// entry has writes of these actors.
    Retired(PartitionId, BTreeSet<ActorId>),
}

/// How well a node could serve as the primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fitness {
    /// The node is no owner, or cannot store anything.
    #[default]
    Unable,
    /// The node is stopping or leaving, lacks data, or accepts only deletions.
    Reluctant,
    /// The node keeps stalling, or its copy is far behind. On a machine that is starved of processor time, all
    /// nodes stall.
    Stalling,
    /// The node is healthy.
    Fit,
}

/// A node's report on its own state in a group. The node sends it when the state changes, and while
/// it looks for a primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SelfReport {
    /// The greatest group that the node has heard of, and that group's state.
    pub latest: Option<(GroupId, GroupFate)>,
    /// The group that the node is in, and its incarnation there.
    pub seat: Option<(GroupId, u64)>,
    /// The primary that the node follows, or the node itself if it is the primary.
    pub primary: Option<NodeId>,
    /// The node's Raft term.
    pub term: u64,
    /// The end of the node's log; zero if it has none.
    pub last: LogPosition,
    /// The last entry that the node knows to be committed.
    pub committed: u64,
    /// Whether the node is the primary, and busy with work during which it may be silent for long.
    pub is_busy: bool,
    /// Whether the node would join a new group: it is in none, and its cluster has other members.
    pub is_free: bool,
    /// Whether all partitions have the same owners, by the node's roster.
    pub is_unsharded: bool,
    /// How well the node could serve as the primary.
    pub fitness: Fitness,
    /// Whether the node's process is about to end.
    pub is_stopping: bool,
    /// How many members the node can reach.
    pub reach: u32,
    /// Whether the receiver should answer with its own report.
    pub is_question: bool,
}

/// The number of a round, in which a node sends all its open requests to the primary again. The
/// numbers grow, even across restarts of the node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AskingRound {
    /// The generation of the node's process.
    pub start: u64,
    /// Counts the rounds of that process.
    pub number: u64,
}

/// A client's request on its way to the primary.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SentProposal {
    /// The number of the request's ticket.
    pub number: u64,
    /// Set if an earlier attempt may have reached the log: an index up to which no entry has the
    /// request.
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
    /// The term of the primary that the requests are meant for.
    pub term: u64,
    /// The round of the sender.
    pub round: AskingRound,
    /// The last number that the sender has sent earlier in this round, or zero. A primary that has
    /// missed that request drops these, so that requests keep their order.
    pub after: u64,
    /// Whether the sender does not get the log in time, and so needs whole replies.
    pub is_behind: bool,
    /// With regions: the writes that these requests and later ones must see.
    pub own_writes: Frontier,
    /// The requests, with rising numbers.
    pub proposals: Vec<SentProposal>,
}

/// What has become of a request.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum ProposalResult {
    /// The request has taken effect, and its reply is in the log.
    InLog,
    /// The request has taken effect with this reply.
    Replied(Box<Reply>),
    /// The request has failed, and no round will make it take effect.
    Refused(Box<RequestError>),
    /// This round's attempt was not appended to the log. The sender should ask the next primary.
    Returned,
    /// The request may or may not have taken effect: the entries that could have it are compacted.
    Unknown,
    /// In a group of one: no script or transaction runs any more, so the request can run directly
    /// on the node's copy.
    #[serde(skip)]
    RunAlone,
}

/// Asks the primary whether it works on the requests of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reminder {
    /// The round.
    pub round: AskingRound,
    /// The number of the oldest request without a result.
    pub oldest: u64,
    /// The number of the last request that was sent.
    pub last: u64,
}

/// A message within one group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum WithinGroup {
    /// A message of Raft.
    Raft {
        /// The message.
        message: RaftMessage<EntryPayload>,
        /// Set by a primary that may be silent for long, because of a large script or entry.
        is_busy: bool,
        /// Set by a candidate whose primary can be reached, but does not answer.
        insists: bool,
    },
    /// A snapshot of Raft, with the clocks that the receiver's copies must reach first.
    Snapshot(RaftMessage<EntryPayload>, Vec<(PartitionId, Clock)>),
    /// The primary of this term asks for the clocks of the receiver's copies.
    Gather(u64),
    /// The answer to `Gather`: the term, and the clocks.
    Clocks(u64, Vec<(PartitionId, Clock)>),
    /// Requests for the primary.
    Ask(SentProposals),
    /// The results of requests, each with the request's number and the round in which it came.
    Results(Vec<(u64, AskingRound, ProposalResult)>),
    /// Asks the primary about requests that have had no result for a while.
    Remind(Reminder),
    /// The answer to `Remind`: whether all requests have arrived, and whether the primary still
    /// works on the oldest.
    Reminded(Reminder, bool, bool),
    /// Asks for the committed entries after this index, because the receiver has sent rows that are
    /// ahead of the sender's log.
    Fetch(u64),
    /// The answer to `Fetch`: the decisions of the entries up to this index.
    Fetched(u64, Vec<Arc<DecisionBatch>>),
    /// The answer to `Fetch` if the sender has no such entries.
    Unfetchable,
    /// Asks for the clocks of the receiver's copies, because the sender's copies are torn.
    Compare,
    /// The answer to `Compare` from a node whose copies are not torn: their clocks.
    Compared(Vec<(PartitionId, Clock)>),
    /// An operator asks the primary of this term to hand over.
    HandOver(u64),
    /// An outsider's push to a list has had no answer for a while.
    Unanswered,
}

/// A message about the log of decisions.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum GroupMessage {
    /// The sender's report on its own state.
    Standing(SelfReport),
    /// A message for the nodes of this group only.
    Within(GroupId, WithinGroup),
    /// A report or message for the group of one partition.
    OfPartition {
        /// The partition.
        partition: PartitionId,
        /// The group that was divided into the groups of the partitions.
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
    /// About how many bytes the decision takes in memory.
    pub fn bytes(&self) -> usize {
        let push = |push: &Push| size_of::<Push>() + push.key.len() + push.versions.value_bytes();
        let reply = self.reply.as_ref().map_or(0, Reply::bytes);
        size_of::<Self>() + reply + self.pushes.iter().map(push).sum::<usize>()
    }
}

impl DecisionBatch {
    /// The writes of all decisions, in their order.
    pub fn pushes(&self) -> impl Iterator<Item = &Push> + Clone {
        self.decisions.iter().flat_map(|one| &*one.pushes)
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
    /// The group's id and the inner message, if this is a message within a group.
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

    /// About how many bytes of keys, values and clocks the message has.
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
