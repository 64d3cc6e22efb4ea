//! What can be asked of a stream.

use bytes::Bytes;
use netdb_core::object::{StreamFields, StreamId};
use serde::{Deserialize, Serialize};

use crate::lengths::total_len;
use crate::ordered::Side;

/// The most entries that one write names. Each entry changes up to four rows, so a step
/// blocks its shard about as long as a step on other collections.
pub const STREAM_STEP_MAX: usize = 128;

/// A range of ids. Entries to which two primaries have given the same id count as one.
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

    /// The first or the last id of the stream.
    pub fn end(from: Side) -> Self {
        Self {
            from,
            ..Self::since(StreamId::MIN, 1)
        }
    }
}

/// A read of a stream. The names in brackets are the fields of the result that each read fills.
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
        /// Only the entries of this consumer.
        consumer: Option<Bytes>,
        /// The range of ids.
        span: StreamSpan,
        /// Only the entries that were last delivered at least so long ago.
        idle_ms: u64,
    },
    /// The ids of at most [`STREAM_STEP_MAX`] entries (`entries`, without fields).
    Ids(StreamSpan),
    /// Which of these ids a group has not delivered yet, or has pending (`entries`, without
    /// fields).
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
    /// `*`: an id with the present time, or else the next id after the stream's last.
    Any,
    /// `MS-*`: the next id with this time.
    At(u64),
    /// Exactly this id.
    Exactly(StreamId),
}

/// The entries that a trim keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrimGoal {
    /// `MAXLEN`: this many of the last entries.
    Length(u64),
    /// `MINID`: the entries from this id on.
    Since(StreamId),
}

/// The removal of the first entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamTrim {
    /// Which entries stay.
    pub goal: TrimGoal,
    /// `~`: whether the trim may be approximate, and remove entries only in batches.
    pub is_rough: bool,
    /// The most entries to remove.
    pub limit: u64,
}

/// A change of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StreamWrite {
    /// Add an entry (`id`), and trim (`count`).
    Add {
        /// The id that the entry asks for.
        id: NewStreamId,
        /// The entry's fields and values.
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
    /// Change the consumer group with this name.
    Group(Bytes, GroupWrite),
}

/// Where a group begins to deliver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStart {
    /// After this id; none for the stream's last.
    pub after: Option<StreamId>,
    /// How many entries were added to the stream up to that id, if that is known.
    pub read: Option<u64>,
}

/// A change of a consumer group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupWrite {
    /// Create the group.
    Create {
        /// Where the group begins to deliver.
        start: GroupStart,
        /// Whether a missing stream is created.
        makes_stream: bool,
    },
    /// Let the group deliver from another id on.
    Move(GroupStart),
    /// Remove the group (`count`).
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
    /// Only the entries that were last delivered at least so long ago.
    pub idle_ms: u64,
    /// The new time of the entries' last delivery, if it is not now.
    pub delivered_ms: Option<u64>,
    /// The new count of the entries' deliveries, if the client gives one.
    pub deliveries: Option<u64>,
    /// Whether entries that are not pending are taken too.
    pub is_forced: bool,
    /// Whether only ids are returned, which counts as no delivery.
    pub is_brief: bool,
    /// The group delivers after this id from now on, unless it is further already.
    pub last: StreamId,
}

/// What a consumer does. The result's `entries` has what the consumer gets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConsumerWrite {
    /// Only create the consumer.
    Create,
    /// Take entries that the group has not delivered.
    Deliver {
        /// The most entries; any number.
        count: u64,
        /// Whether the entries are pending until they are acknowledged.
        needs_ack: bool,
    },
    /// Get the consumer's own pending entries again.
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
        /// Which of the entries are taken over, and how.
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
    /// Whether the write counts as adding data, so that a full node refuses it. Reads and
    /// acknowledgements of consumers do not count, so that streams can still shrink.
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

    /// Whether the write may give its client entries.
    pub fn hands_out(&self) -> bool {
        matches!(self, Self::Group(_, GroupWrite::Consumer(..)))
    }

    /// About how many rows the write changes if it finds all that it asks for. A pending entry has
    /// two rows.
    pub fn rows_expected(&self) -> usize {
        let rows = match self {
            Self::Group(_, GroupWrite::Consumer(_, write)) => u64::saturating_mul(
                2,
                match write {
                    ConsumerWrite::Deliver { count, .. } => *count,
                    ConsumerWrite::Repeat(span) | ConsumerWrite::Search { span, .. } => span.count,
                    ConsumerWrite::Create | ConsumerWrite::Claim(..) => 1,
                },
            ),
            Self::Trim(trim) => trim.limit,
            _ => 1,
        };
        usize::try_from(rows).unwrap_or(usize::MAX)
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
