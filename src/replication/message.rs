//! Messages between nodes about data.

use std::cell::Cell;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, DotSet, NodeId};
use netdb_core::consistency::{Consistency, Durability};
use netdb_core::object::Object;
use netdb_core::placement::{Founding, PartitionId, Record};
use netdb_store::exchange::{
    Closing, Delta, Digest, FullEnd, FullNext, FullRequest, FullRows, Push, RangeDelete,
};
use serde::{Deserialize, Deserializer, Serialize, de};

use crate::broadcast::BroadcastMessage;
use crate::decision::PrimaryMessage;
use crate::group::GroupMessage;
use crate::lease::LeaseMessage;
use crate::lengths::total_len;
use crate::reply::Reply;
use crate::request::Request;
use crate::waits::UNAWAITED;
use crate::write_wait::Frontier;

/// A hash of the state of one partition on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionHash {
    /// The partition.
    pub partition: PartitionId,
    /// The hash of the clock, the rows and all other state that replicas compare.
    #[serde(with = "fixed")]
    pub hash: u64,
}

/// Identifies a question that a copy asks other copies. Their answers echo the id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuestionId {
    /// The partition of the copy.
    pub partition: PartitionId,
    /// Chosen by the asker.
    pub id: u64,
    /// The actor of the asking copy. A later actor of that copy ignores the answers (as R17 for
    /// deltas).
    pub asker: ActorId,
}

/// Identifies one attempt to forward a request. A withdrawn request may come to the same owner
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForwardId {
    /// The partition of the request.
    pub partition: PartitionId,
    /// Chosen by the sender. The first id after a start is random, so that late answers to an earlier
    /// incarnation match no request.
    pub id: u64,
    /// If the sender may withdraw the request: a write runs only while this number is no lower than the
    /// sender's [`withdrawn_below`](crate::LeaseAnswer::withdrawn_below).
    pub epoch: Option<u64>,
}

/// One message between peers. Any message may be lost, repeated or late.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum PeerMessage {
    /// A write that the sender has just accepted (PROTOCOL 3.3).
    Push {
        /// Chosen by the sender, echoed in [`PeerMessage::Pushed`].
        id: u64,
        /// The write.
        push: Arc<Push>,
        /// What the receiver must do with the write before it confirms.
        durability: Durability,
        /// What the primary must do about writes that overlap with this one.
        review: crate::Review,
    },
    /// Confirms that a push is applied, now or by an earlier message. Only the referee corrects the reply.
    Pushed(QuestionId, crate::Correction),
    /// Asks for the state of one key (PROTOCOL 3.7).
    Read(QuestionId, Bytes),
    /// The answer to [`PeerMessage::Read`].
    Known(QuestionId, Object),
    /// The hash of the sender's roster and of all partitions that both nodes replicate. Asks
    /// whether the receiver has the same hash.
    Root(#[serde(with = "fixed")] u64),
    /// The answer to [`PeerMessage::Root`] when the hashes are equal.
    Same(#[serde(with = "fixed")] u64),
    /// The hashes differ: the answer to [`PeerMessage::Root`] with the details of the sender.
    Hashes {
        /// The fingerprint of the sender's roster.
        #[serde(with = "fixed")]
        roster: u64,
        /// The hash of each partition that the sender should hold.
        partitions: Vec<PartitionHash>,
    },
    /// The sender's roster of cluster members, or a part of it.
    Roster {
        /// When the cluster of the sender's copies was founded; none if no copy is complete.
        founding: Option<Founding>,
        /// The fingerprint of the sender's whole roster.
        #[serde(with = "fixed")]
        fingerprint: u64,
        /// Records by member.
        records: Vec<(NodeId, Record)>,
        /// Whether the receiver should send its roster in return.
        mutual: bool,
    },
    /// A client's request for a key that the sender does not serve.
    Forward(Box<ForwardedRequest>),
    /// An owner has run a forwarded write, and now waits for the other owners. If that owner fails,
    /// another owner that has the write gives this reply.
    Ran(ForwardId, Box<Reply>),
    /// The answer to [`PeerMessage::Forward`]; no reply if the sender does not serve the partition.
    Forwarded(ForwardId, Option<Box<Reply>>),
    /// The asker does not own this partition, or is about to give it up. Asks whether the receiver
    /// has all of this clock on disk (PROTOCOL 3.11). The asker takes a new id when its roster or its
    /// copy has changed.
    HandoffQuery(QuestionId, Clock),
    /// The answer to [`PeerMessage::HandoffQuery`]: the sender has all of the asker's copy on disk,
    /// and by its own roster gets the writes of this partition.
    HandoffAck(QuestionId),
    /// The clock of the asker's copy. Asks for the writes that it lacks (PROTOCOL 3.4).
    Digest {
        /// The asker's clock.
        digest: Digest,
        /// Half of the asker's fingerprint of live dots. Equal clocks must have equal fingerprints.
        #[serde(with = "fixed_half")]
        fingerprint: u32,
        /// Whether the answerer should send its own digest in return.
        mutual: bool,
    },
    /// The sender's information about dead actors, sent with a digest (PROTOCOL 3.9).
    Closing {
        /// The information for one partition.
        closing: Closing,
        /// Whether the receiver should send its own information in return.
        mutual: bool,
    },
    /// The writes that the asker of a digest lacked.
    Delta(Delta),
    /// The asker of a digest lacked nothing.
    CaughtUp {
        /// The partition asked about.
        partition: PartitionId,
        /// The actor of the digest's sender.
        asker: ActorId,
    },
    /// The answerer no longer knows which keys the asker lacks, so the asker needs a full sync
    /// (PROTOCOL 3.5, R10).
    TooFarBehind {
        /// The partition asked about.
        partition: PartitionId,
        /// The actor of the digest's sender.
        asker: ActorId,
    },
    /// Asks for a full sync of the partition (PROTOCOL 3.6).
    FullRequest(FullRequest),
    /// A chunk of a full sync. The receiver stages it; it is not yet in effect.
    FullRows(FullRows),
    /// The last chunk is staged. Asks for the next one.
    FullNext(FullNext),
    /// The sender no longer has the session of the requested chunk. The receiver must begin again.
    FullGone {
        /// The partition.
        partition: PartitionId,
        /// The full sync's session.
        session: u64,
    },
    /// The end of a full sync: all staged rows take effect at once.
    FullEnd(FullEnd),
    /// The asker of a digest lacked nothing that the answerer can send. The asker may still lack
    /// writes: the answerer's own copy is incomplete or cannot be read.
    Unsure {
        /// The partition asked about.
        partition: PartitionId,
        /// The actor of the digest's sender.
        asker: ActorId,
        /// Whether the answerer never had more than it has now, and the asker has all of that.
        is_all: bool,
    },
    /// A published message without a number, which is delivered as it comes. This program sends
    /// [`PeerMessage::Broadcast`] instead.
    Published {
        /// The channel.
        channel: Bytes,
        /// The payload.
        payload: Bytes,
    },
    /// A range deletion by a client, sent as a push or as the answer to a digest.
    RangeDelete {
        /// Chosen by the sender, echoed in [`PeerMessage::Pushed`]; 0 if the sender does not wait.
        id: u64,
        /// The deletion.
        deletion: Arc<RangeDelete>,
        /// What the receiver must do with the deletion before it confirms.
        durability: Durability,
    },
    /// A message to or from a primary.
    Primary(Box<PrimaryMessage>),
    /// A question to the servers of all members, or an answer.
    Survey(SurveyMessage),
    /// A message about the log of decisions.
    Group(Box<GroupMessage>),
    /// A question about the writes that a member has, or its answer.
    Watermark(WatermarkMessage),
    /// A request for a read lease, or its answer.
    Lease(Box<LeaseMessage>),
    /// Asks for a [`PeerMessage::Pushed`] as soon as the receiver's copy has certain writes.
    Await(QuestionId, Arc<DotSet>),
    /// The hashes of keys that the sender's clients have read, which the receiver should not evict.
    Used(Vec<u64>),
    /// The referee has a push, and will confirm it after a decision that has to wait (PROTOCOL R57).
    Settling(QuestionId),
    /// The writes or forwarded requests of one command with several rows, which the receiver handles
    /// at one moment (PROTOCOL 3.16). Also a refusal, with the writes that the next owner must have.
    Bundle(#[serde(deserialize_with = "unnested")] Vec<PeerMessage>),
    /// A copy of the [`PeerMessage::Ran`] for this node, which the other owners get before the push.
    RanFor(NodeId, ForwardId, Box<Reply>),
    /// The sender has withdrawn this write from its owner. Asks for the [`PeerMessage::Ran`], if the
    /// receiver has a copy of it.
    Withdrawn(ForwardId),
    /// Like [`PeerMessage::Await`], but the receiver confirms only when its disk has the writes.
    AwaitOnDisk(QuestionId, Arc<DotSet>),
    /// In a bundle: the [last dots above gaps](Clock::tops_above_gaps) that the writer of the push before
    /// this part had seen (PROTOCOL R70).
    AboveGaps(Arc<DotSet>),
    /// A published message, or a question or answer about its delivery (PROTOCOL R103).
    Broadcast(BroadcastMessage),
}

/// Refuses a bundle within a bundle, because deep nesting would overflow the stack of the decoder.
fn unnested<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<PeerMessage>, D::Error> {
    thread_local!(static IS_IN_BUNDLE: Cell<bool> = const { Cell::new(false) });
    if IS_IN_BUNDLE.replace(true) {
        return Err(de::Error::custom("a bundle contains a bundle"));
    }
    let parts = Vec::deserialize(from);
    IS_IN_BUNDLE.set(false);
    parts
}

/// How a node learns which writes a member has: for the lag behind a region, and before a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatermarkMessage {
    /// Asks which writes the receiver has.
    Question {
        /// Chosen by the sender, echoed in the answer.
        id: u64,
        /// The id of an earlier question, if the sender has all writes of that question's answer.
        after: Option<u64>,
    },
    /// The question's id, and the writes that the sender has made since the answer that the
    /// question names. If it names none, all writes that the sender has.
    Answer(u64, Frontier),
}

/// A message of a survey, which is a question to all members. Only the servers can decode its
/// bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SurveyMessage {
    /// Asks the receiver's server a question.
    Question {
        /// Chosen by the sender, echoed in the answer.
        id: u64,
        /// The encoded question.
        question: Bytes,
    },
    /// Answers a question.
    Answer {
        /// The question's `id`.
        id: u64,
        /// The encoded answer; none if the sender has no server, or its server does not know the
        /// question.
        answer: Option<Bytes>,
    },
}

impl SurveyMessage {
    /// The length of the question or answer.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Question { question, .. } => question.len(),
            Self::Answer { answer, .. } => total_len(answer),
        }
    }
}

impl From<LeaseMessage> for PeerMessage {
    fn from(message: LeaseMessage) -> Self {
        Self::Lease(Box::new(message))
    }
}

impl From<PrimaryMessage> for PeerMessage {
    fn from(message: PrimaryMessage) -> Self {
        Self::Primary(Box::new(message))
    }
}

/// A client's request on its way to an owner of its key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ForwardedRequest {
    /// Echoed in the answers.
    pub id: ForwardId,
    /// Writes that the owner must have before it runs the request.
    pub after: DotSet,
    /// The consistency of the request.
    pub consistency: Consistency,
    /// The client's request.
    pub request: Request,
    /// Set if the request is a write that was withdrawn from a failed owner.
    pub first_run: Option<FirstRun>,
}

/// What the sender of a withdrawn write knows of its run on the failed owner.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FirstRun {
    /// The run began before this time or never, in milliseconds since the Unix epoch.
    pub before_ms: u64,
    /// The reply that the owner has reported.
    pub reply: Option<Reply>,
}

impl PeerMessage {
    /// The messages in a bundle, or else this message alone.
    pub fn parts(&self) -> &[Self] {
        match self {
            Self::Bundle(parts) => parts,
            message => std::slice::from_ref(message),
        }
    }

    /// Whether the message has pushes for which no client waits.
    pub fn is_unawaited(&self) -> bool {
        matches!(self.parts(), [Self::Push { id: UNAWAITED, .. }, ..])
    }

    /// Whether the message can add data to the receiver's store. A range deletion only removes
    /// data.
    pub fn is_kept(&self) -> bool {
        matches!(
            self,
            Self::Push { .. } | Self::Delta(_) | Self::FullRows(_) | Self::FullEnd(_)
        )
    }
}

/// Encodes hashes with a fixed length. All bits of a hash are in use, so it takes eight bytes,
/// where the variable-length encoding would take nine.
mod fixed {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(hash: &u64, serializer: S) -> Result<S::Ok, S::Error> {
        hash.to_le_bytes().serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
        <[u8; 8]>::deserialize(from).map(u64::from_le_bytes)
    }
}

/// Encodes half of a hash with a fixed length of four bytes.
mod fixed_half {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(super) fn serialize<S: Serializer>(half: &u32, serializer: S) -> Result<S::Ok, S::Error> {
        half.to_le_bytes().serialize(serializer)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        <[u8; 4]>::deserialize(from).map(u32::from_le_bytes)
    }
}
