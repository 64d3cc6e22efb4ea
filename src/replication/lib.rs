//! What the parts of a node share: the [`Request`]s of clients, the [`PeerMessage`]s between nodes,
//! the [`View`] of the cluster, the [`Effect`]s of a call, and the rules by which the replicas of a
//! partition reach the same state.
//!
//! A write is applied on the node that receives it, and pushed at once to every reachable replica
//! ([`PeerMessage::Push`]); [`QuorumTracker`] counts the confirmations. A push may be dropped
//! anywhere: pushes give speed, anti-entropy gives safety. Once per interval [`Synchronizer`]
//! compares one hash with a peer, then one hash per partition, then the clocks of the partitions
//! that differ, and only then fetches the missing writes. The receiver's clock is the cursor of
//! that exchange, so it can stop anywhere and continue with any peer (PROTOCOL sections 3.3 to
//! 3.6). [`Pacer`] limits the rate.
//!
//! The crate also has the messages and log entries of decisions, the messages about leases, the
//! [`Referee`] of overlapping writes, the one way to wait until a copy has certain writes
//! ([`WriteWait`]), the [`Outbox`] of published messages, and the order in which a node takes its locks.
//!
//! Not here, on purpose: a queue of hints for unreachable replicas (anti-entropy replaces it),
//! retransmission of writes for which no client waits, and failure detection.

mod broadcast;
mod change;
mod decision;
mod early;
mod effect;
mod elements;
mod entry_form;
mod fields;
mod group;
mod group_status;
mod lease;
mod lengths;
mod lock_order;
mod message;
mod ordered;
mod pacer;
mod referee;
mod refusal;
mod reply;
mod request;
mod review;
mod row_limits;
mod storage;
mod stream;
mod sync;
mod view;
mod waiter;
mod write_gate;
mod write_wait;

mod wait_queue;
mod waits;

pub use broadcast::{
    BroadcastMessage, Burst, BurstMessages, Inboxes, NewBurst, Outbox, ReadyBurst, Transmission,
};
pub use change::{Change, Changed, Deadline, ExpiryCondition, Lifetime, OnlyIf, SetExpiry};
pub use decision::{CLAIM_OVERDUE_AFTER, PrimaryMessage, TURN_MAX};
pub use elements::{
    CLEARED_MAX, CollectionRead, CollectionResult, CollectionWrite, ELEMENTS_MAX, KeySummary,
    NAMED_MAX, PASSED_AT_ONCE, PutMode,
};
pub use fields::{FieldFate, FieldLife, FieldResult, FieldWrite};
pub use group::{
    AskingRound, DecisionBatch, EntryPayload, Fitness, GroupFate, GroupId, GroupMessage,
    LoggedDecision, PartitionMessage, ProposalResult, Reminder, SelfReport, SentProposal,
    SentProposals, WithinGroup,
};
pub use lease::{
    Confirmed, CopyState, Grant, LeaseAnswer, LeaseMessage, LeaseRequest, LeaseRequestId,
    OwnerSets, SnapshotProgress,
};
pub use message::{
    FirstRun, ForwardId, ForwardedRequest, PartitionHash, PeerMessage, QuestionId, SurveyMessage,
    WatermarkMessage,
};
pub use netdb_core::consistency::{Consistency, ConsistencyLevel, Durability};
pub use ordered::{OrderedResult, OrderedWrite, ScoreCondition, Side, Stretch};
pub use pacer::Pacer;
pub use referee::{Arrival, Conflicts, Overlap, Referee, Reservation, WaitingWriter};
pub use refusal::{RequestError, check_elements};
pub use reply::{KEYS_BYTES_MAX, Reply};
pub use request::{KeyRead, NamespaceRequest, Request};
pub use review::{Correction, RepeatedWrite, Review, sets_expiry};
pub use row_limits::check_step_names;
pub use row_limits::{RowLimits, WritePolicy, check_element_row, check_value};
pub use stream::{
    ClaimTerms, ConsumerSummary, ConsumerWrite, GroupStart, GroupSummary, GroupWrite, NewStreamId,
    PendingEntry, STREAM_STEP_MAX, StreamEntry, StreamRead, StreamRefusal, StreamResult,
    StreamSpan, StreamStep, StreamSummary, StreamTrim, StreamWait, StreamWrite, TrimGoal,
};
pub use sync::{FetchTotals, Input, Output, Pull, SyncParams, Synchronizer};

pub use early::EarlyRows;
pub use effect::{Asker, BundleRun, Call, Effect, Note, ReplyTo, bundled};
pub use group_status::{
    FoundingReason, GroupMember, GroupNote, GroupStatus, HandoverReason, LossReason, RecoverError,
    VoterChange,
};
pub use lock_order::{LongWait, Ordered, OrderedGuard, Rank, wait_for_locks_with};
pub use storage::NodeStorage;
pub use view::{Primaries, ReplicaSet, View};
pub use wait_queue::{QUEUE_WAIT, QueuePlace, QueueStep};
pub use waiter::{Requester, Waiter};
pub use waits::{LATE_AFTER, RESENDING_TRIPS, SLOWEST_BYTES_PER_SECOND, UNAWAITED};
pub use waits::{QuorumGoal, QuorumResult, QuorumTracker, QuorumWait, Within, extra_time};
pub use write_gate::Gate;
pub use write_wait::{BACKLOG_WAIT, Frontier, Lacks, WriteWait};
