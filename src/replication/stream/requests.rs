//! What can be asked of a stream.

use bytes::Bytes;
use netdb_core::object::{StreamFields, StreamId};
use serde::{Deserialize, Serialize};

use crate::lengths::total_len;
use crate::ordered::Side;

/// The most entries that one write names or hands out. Each changes up to four rows, so a step
/// blocks its shard as long as one on other collections.
pub const STREAM_STEP_MAX: usize = 128;

/// Some neighbouring ids. Entries that two primaries have given the same id count as one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamSpan {
    /// The smallest id.
    pub low: StreamId,
    /// The greatest id.
    pub high: StreamId,
    /// The end that comes first.
    pub from: Side,
    /// The most ids; any number.
    pub count: u64,
}

impl StreamSpan {
    /// The first `count` ids from `low` on.
    pub fn since(low: StreamId, count: u64) -> Self {
        Self {
            low,
            high: StreamId::MAX,
            from: Side::First,
            count,
        }
    }

    /// The first `count` ids after `id`.
    pub fn after(id: StreamId, count: u64) -> Self {
        id.next()
            .map_or(Self::since(id, 0), |low| Self::since(low, count))
    }

    /// The id at an end.
    pub fn end(from: Side) -> Self {
        Self {
            from,
            ..Self::since(StreamId::MIN, 1)
        }
    }
}

/// A read of a stream. The names in brackets are those of the result's fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamRead {
    /// The stream's figures (`summary`), if it exists.
    Summary,
    /// Some entries (`entries`).
    Entries(StreamSpan),
    /// The group with this name (`groups`).
    Group(Bytes),
    /// The groups from this name on (`groups`).
    Groups(Bytes),
    /// A group (`groups`) and its consumers (`consumers`).
    Consumers {
        /// The group.
        group: Bytes,
        /// The smallest name.
        from: Bytes,
    },
    /// Entries that were delivered and not acknowledged (`pending`).
    Pending {
        /// The group.
        group: Bytes,
        /// Only those of this consumer.
        consumer: Option<Bytes>,
        /// Their ids.
        span: StreamSpan,
        /// Only those that were last delivered at least so long ago.
        idle_ms: u64,
    },
    /// The ids of at most [`STREAM_STEP_MAX`] entries (`entries`, without fields). Of protocol 13.
    Ids(StreamSpan),
    /// Those ids that a group has not delivered, or that are pending in it (`entries`, without
    /// fields). Of protocol 13.
    Needed {
        /// The group.
        group: Bytes,
        /// At most [`STREAM_STEP_MAX`] ids.
        ids: Vec<StreamId>,
    },
}

/// The id that a new entry asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NewStreamId {
    /// One with the present time, or else the next.
    Any,
    /// The next one with this time.
    At(u64),
    /// This one.
    Exactly(StreamId),
}

/// The entries that a trim keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrimGoal {
    /// So many of the last.
    Length(u64),
    /// Those from this id on.
    Since(StreamId),
}

/// The removal of the first entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamTrim {
    /// What stays.
    pub goal: TrimGoal,
    /// Whether entries go only in batches, or all together.
    pub is_rough: bool,
    /// The most entries to remove.
    pub limit: u64,
}

/// A change of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamWrite {
    /// Add an entry (`id`), and trim (`count`).
    Add {
        /// Its id.
        id: NewStreamId,
        /// Its content.
        fields: StreamFields,
        /// Do nothing if the stream does not exist.
        if_exists: bool,
        /// The trim, which counts the new entry.
        trim: Option<StreamTrim>,
    },
    /// Remove the first entries (`count`).
    Trim(StreamTrim),
    /// Remove at most [`STREAM_STEP_MAX`] entries (`count`).
    Delete(Vec<StreamId>),
    /// Set the stream's figures.
    SetId {
        /// The last id.
        last: StreamId,
        /// The number of entries ever added.
        added: Option<u64>,
        /// The greatest id that was deleted.
        deleted: Option<StreamId>,
    },
    /// Change the group with this name.
    Group(Bytes, GroupWrite),
}

/// Where a group begins to deliver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStart {
    /// After this id; none for the stream's last.
    pub after: Option<StreamId>,
    /// How many entries were added up to there, if that is known.
    pub read: Option<u64>,
}

/// A change of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupWrite {
    /// Create it.
    Create {
        /// Where it begins.
        start: GroupStart,
        /// Whether a missing stream is created.
        makes_stream: bool,
    },
    /// Let it go on from another place.
    Move(GroupStart),
    /// Remove it (`count`).
    Destroy,
    /// Acknowledge at most [`STREAM_STEP_MAX`] entries (`count`).
    Acknowledge(Vec<StreamId>),
    /// Remove a consumer (`has_changed_consumers`) and its pending entries (`count`).
    Dismiss(Bytes),
    /// Act for the consumer with this name, and create it if need be (`has_changed_consumers`).
    Consumer(Bytes, ConsumerWrite),
}

/// Which pending entries a consumer takes over, and how.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClaimTerms {
    /// Only those that were last delivered at least so long ago.
    pub idle_ms: u64,
    /// The new time of their delivery, if it is not now.
    pub delivered_ms: Option<u64>,
    /// The new number of their deliveries.
    pub deliveries: Option<u64>,
    /// Whether entries that are not pending are taken too.
    pub is_forced: bool,
    /// Whether only ids are returned, which counts as no delivery.
    pub is_brief: bool,
    /// The group goes on after this id, unless it is further.
    pub last: StreamId,
}

/// What a consumer does. It gets `entries`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConsumerWrite {
    /// Nothing more.
    Create,
    /// Take entries that the group has not delivered.
    Deliver {
        /// The most entries; any number.
        count: u64,
        /// Whether they are pending until they are acknowledged.
        needs_ack: bool,
    },
    /// Get its own pending entries again.
    Repeat(StreamSpan),
    /// Take over at most [`STREAM_STEP_MAX`] entries.
    Claim(Vec<StreamId>, ClaimTerms),
    /// Take over the pending entries of a span, and drop those that are `gone`. The next search
    /// begins at `id`.
    Search {
        /// The entries.
        span: StreamSpan,
        /// The most entries to look at.
        attempts: u64,
        /// Which of them are taken.
        terms: ClaimTerms,
    },
}

/// A read or a write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamStep {
    /// A read.
    Read(StreamRead),
    /// A write.
    Write(StreamWrite),
}

/// What a blocked reader waits for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum StreamWait {
    /// An entry after this id.
    After(StreamId),
    /// An entry that this group has not delivered, or the end of the group.
    Group(Bytes),
}

impl StreamRead {
    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Summary | Self::Entries(_) | Self::Ids(_) => 0,
            Self::Needed { group, ids } => group.len() + size_of_val(ids.as_slice()),
            Self::Group(name) | Self::Groups(name) => name.len(),
            Self::Consumers { group, from } => group.len() + from.len(),
            Self::Pending {
                group, consumer, ..
            } => group.len() + total_len(consumer),
        }
    }
}

impl StreamWrite {
    /// Whether a node without room refuses it. Consumers go on there, so that streams can shrink.
    pub fn adds(&self) -> bool {
        matches!(
            self,
            Self::Add { .. }
                | Self::Group(
                    _,
                    GroupWrite::Create { .. } | GroupWrite::Consumer(_, ConsumerWrite::Create)
                )
        )
    }

    /// Whether its client may get entries.
    pub fn hands_out(&self) -> bool {
        matches!(self, Self::Group(_, GroupWrite::Consumer(..)))
    }

    /// Approximate size in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Add { fields, .. } => fields.0.len(),
            Self::Group(group, GroupWrite::Consumer(name, _) | GroupWrite::Dismiss(name)) => {
                group.len() + name.len()
            }
            Self::Group(group, _) => group.len(),
            Self::Trim(_) | Self::Delete(_) | Self::SetId { .. } => 0,
        }
    }
}
