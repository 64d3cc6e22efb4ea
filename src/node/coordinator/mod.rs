//! Client requests: run here if this node owns the key, else by an owner of it. A write is
//! acknowledged when enough replicas have it.

pub(super) mod announcements;
mod answers;
pub(super) mod barrier;
pub(super) mod batch;
pub mod change;
pub(super) mod dispatch;

pub(super) mod forward;
mod group;
pub(super) mod keys;
pub(super) mod known_order;
mod notifications;
mod owner_choice;
mod pushes;
pub(super) mod quorum;
pub(super) mod range_delete;
pub(super) mod read_ahead;
mod read_parts;
mod receive_rows;
pub(super) mod route;
pub(super) mod seen;
pub(super) mod submit;
pub(super) mod unapplied;
pub(super) mod wait;
mod wait_for_writes;
mod write;

/// Client requests and replies. `replication` defines them, since nodes forward them to each other.
pub mod request {
    pub use netdb_replication::{
        CollectionRead, CollectionResult, CollectionWrite, Consistency, ConsistencyLevel,
        Durability, ELEMENTS_MAX, KEYS_BYTES_MAX, KeySummary, NamespaceRequest, OrderedResult,
        OrderedWrite, PASSED_AT_ONCE, PutMode, Reply, Request, RequestError, RowLimits,
        ScoreCondition, Side, Stretch, check_element_row, check_value,
    };

    pub use netdb_replication::{FieldFate, FieldLife, FieldResult, FieldWrite};

    pub use netdb_replication::{
        ClaimTerms, ConsumerSummary, ConsumerWrite, GroupStart, GroupSummary, GroupWrite,
        NewStreamId, PendingEntry, STREAM_STEP_MAX, StreamEntry, StreamRead, StreamRefusal,
        StreamResult, StreamSpan, StreamStep, StreamSummary, StreamTrim, StreamWait, StreamWrite,
        TrimGoal,
    };
    pub use netdb_replication::{QueuePlace, QueueStep};
}
