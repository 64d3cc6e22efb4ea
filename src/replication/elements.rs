//! Reads and writes of the elements of collections.

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::{CollectionKind, Decimal, Ticket};
use serde::{Deserialize, Serialize};

use crate::fields::FieldWrite;
use crate::lengths::{elements_len, total_len};
use crate::ordered::{OrderedWrite, Side, Stretch};
use crate::stream::{StreamRead, StreamWrite};

/// The most elements that one step of a pop, a trim or the deletion of a key removes. A full step blocks
/// the key's shard for about a millisecond.
pub const ELEMENTS_MAX: usize = 512;

/// The most elements that one request names. A request is atomic, so this covers the usual sizes of
/// batches. Each replica must still apply such a request well within a lease.
pub const NAMED_MAX: usize = 10_000;

/// Elements deleted per step if a key has too many for one step. Each step blocks the key's shard
/// for about half a millisecond.
pub const CLEARED_MAX: usize = 64;

/// How many items of a list a search skips together, or else reads one by one.
pub const PASSED_AT_ONCE: u64 = 512;

/// A read of the elements of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CollectionRead {
    /// The number of elements.
    Count,
    /// The values of these elements; refused if they are longer together than one value may be.
    Values {
        /// The elements, at most [`NAMED_MAX`].
        elements: Vec<Bytes>,
    },
    /// Elements whose hash is at least `from`, in the order of hashes. A small hash or set is
    /// returned whole, in the order in which its elements were added.
    Page {
        /// The smallest hash.
        from: u64,
        /// Approximate number of elements to return.
        count: usize,
    },
    /// Random elements, each at most once.
    Sample {
        /// The seed of the random choice.
        seed: u64,
        /// How many elements, at most [`ELEMENTS_MAX`]; fewer if there are fewer or they are long.
        count: usize,
    },
    /// Elements of a list or a sorted set in their order, as `Reply::Elements`. If the reply is
    /// full before `count` or the end of the stretch is reached, its `next` is the next `skip`.
    Range {
        /// The elements. Ranks count from the end `from`, as in `ZREVRANGE`.
        stretch: Stretch,
        /// The end of the stretch that comes first.
        from: Side,
        /// Elements of the stretch to pass over. This costs nothing.
        skip: u64,
        /// The most elements to return; any number.
        count: u64,
    },
    /// The number of elements in a stretch, as `Reply::Number`.
    CountIn(Stretch),
    /// The rank and the score of a member of a sorted set, as `Reply::Ranked`.
    Rank {
        /// The member.
        member: Bytes,
        /// The end that has rank 0.
        from: Side,
    },
    /// When these fields expire, at most [`ELEMENTS_MAX`], as `Reply::Lives`.
    Lives(Vec<Bytes>),
    /// When the next field expires, as `Reply::Number`; 0 if no field has an expiry time.
    NextEnd,
    /// Read a stream. The answer is `Reply::Stream`.
    Stream(Box<StreamRead>),
    /// Skips items of a list that cannot equal `item`. The answer is a `Reply::Number`: a rank such
    /// that no item from `skip` up to that rank equals `item`. If the answer is `skip` itself, the
    /// caller must read the next [`PASSED_AT_ONCE`] items.
    Pass {
        /// The item.
        item: Bytes,
        /// The end that has rank 0.
        from: Side,
        /// The first rank to look at.
        skip: u64,
    },
    /// Read a stream on any owner, which answers from the decisions that it has applied.
    StreamCopy(Box<StreamRead>),
    /// Like `StreamCopy`, but a reply with entries or a summary waits until the other owners have the entries.
    /// The reader may then ask any node for data that was written before them.
    StreamDelivery(Box<StreamRead>),
}

/// A change of the elements of a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CollectionWrite {
    /// Add or overwrite elements, each with its value. A member of a set has an empty value.
    Put {
        /// The elements, at most [`NAMED_MAX`].
        elements: Vec<(Bytes, Bytes)>,
        /// Which of the elements are written.
        only: PutMode,
    },
    /// Remove elements.
    Remove {
        /// The elements, at most [`NAMED_MAX`].
        elements: Vec<Bytes>,
    },
    /// Add to the value of a field, which must be a number. A missing field starts at 0. Every
    /// addition counts, also concurrent ones on several nodes.
    Add {
        /// The field.
        element: Bytes,
        /// The amount to add.
        amount: Decimal,
        /// Whether the value must be a 64-bit integer, before and after.
        whole: bool,
    },
    /// Remove random elements.
    Pop {
        /// The seed of the random choice.
        seed: u64,
        /// How many elements, at most [`ELEMENTS_MAX`]; fewer if there are fewer or they are long.
        count: usize,
    },
    /// Change a list or a sorted set. The answer is `Reply::Ordered`.
    Ordered(OrderedWrite),
    /// Take elements from an end of a list or a sorted set. The answer is `Reply::Taken`.
    Take {
        /// The end.
        side: Side,
        /// How many elements, at most [`ELEMENTS_MAX`]; fewer if there are fewer or they are long.
        count: usize,
        /// With a ticket the elements are only hidden, until the claim is [settled](Self::Settle).
        ticket: Option<Ticket>,
    },
    /// End the claims of a ticket, whatever the key holds by now. The answer is `Reply::Altered`
    /// with the number of rows that had such a claim.
    Settle {
        /// The ticket.
        ticket: Ticket,
        /// The names of the rows, at most [`ELEMENTS_MAX`], all of this key.
        rows: Vec<Bytes>,
        /// Whether the claimed elements are deleted. Otherwise they become visible again in their
        /// places.
        is_delivered: bool,
    },
    /// Change fields of a hash with their expiry times. The answer is `Reply::Fields`.
    Fields(FieldWrite),
    /// Change a stream. The answer is `Reply::Stream`.
    Stream(Box<StreamWrite>),
    /// Count claims. This changes nothing, but runs in the order of decisions, and only in a Raft
    /// group. The answer is `Reply::GivenBack` if the items may have returned to their collection,
    /// and otherwise `Reply::Altered` with the number of these rows that the ticket still claims.
    CountClaims {
        /// The ticket.
        ticket: Ticket,
        /// The wall time before the pop.
        began_ms: u64,
        /// The names of the rows, at most [`ELEMENTS_MAX`], all of this key.
        rows: Vec<Bytes>,
    },
    /// [Settle](Self::Settle) the claims of several pops as delivered.
    Delivered {
        /// The names of the rows with their tickets, at most [`ELEMENTS_MAX`], all of this key.
        claims: Vec<(Bytes, Ticket)>,
    },
}

/// Which elements of a [put](CollectionWrite::Put) are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PutMode {
    /// All elements are written.
    All,
    /// Only the elements that do not exist yet are written.
    Absent,
    /// All elements are written, and everything else that the key holds is deleted.
    These,
}

impl CollectionRead {
    /// Approximate size of the read in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Values { elements } | Self::Lives(elements) => total_len(elements),
            Self::Range { stretch, .. } | Self::CountIn(stretch) => stretch.bytes(),
            Self::Rank { member, .. } => member.len(),
            Self::Stream(read) | Self::StreamCopy(read) | Self::StreamDelivery(read) => {
                read.bytes()
            }
            Self::Pass { item, .. } => item.len(),
            Self::Count | Self::NextEnd | Self::Page { .. } | Self::Sample { .. } => 0,
        }
    }
}

impl CollectionWrite {
    /// Whether the write may add data to the store.
    pub fn adds(&self) -> bool {
        match self {
            Self::Ordered(write) => write.adds(),
            Self::Stream(write) => write.adds(),
            Self::Fields(write) => matches!(write, FieldWrite::Set { .. }),
            _ => matches!(self, Self::Put { .. } | Self::Add { .. }),
        }
    }

    /// Whether the write needs the primary: it depends on the elements and cannot be merged.
    pub fn needs_primary(&self) -> bool {
        match self {
            Self::Put { only, .. } => *only == PutMode::Absent,
            Self::Ordered(write) => write.needs_primary(),
            Self::Fields(write) => write.needs_primary(),
            Self::Pop { .. } | Self::Take { .. } | Self::Stream(_) => true,
            Self::Settle { .. } | Self::Delivered { .. } | Self::CountClaims { .. } => true,
            Self::Remove { .. } | Self::Add { .. } => false,
        }
    }

    /// Whether the write replaces everything that the key holds.
    pub fn replaces(&self) -> bool {
        matches!(
            self,
            Self::Put {
                only: PutMode::These,
                ..
            }
        )
    }

    /// Approximate number of rows that the write changes.
    pub fn rows(&self) -> usize {
        match self {
            Self::Put { elements, .. } => elements.len(),
            Self::Remove { elements } => elements.len(),
            Self::Stream(_) | Self::Add { .. } => 1,
            Self::Pop { count, .. } | Self::Take { count, .. } => *count,
            Self::Ordered(write) => write.rows(),
            Self::Fields(write) => write.names().count(),
            Self::Settle { rows, .. } | Self::CountClaims { rows, .. } => rows.len(),
            Self::Delivered { claims } => claims.len(),
        }
    }

    /// Approximate size of the write in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put { elements, .. } => elements_len(elements),
            Self::Remove { elements } => total_len(elements),
            Self::Add { element, .. } => element.len(),
            Self::Pop { .. } | Self::Take { .. } => 0,
            Self::Ordered(write) => write.bytes(),
            Self::Stream(write) => write.bytes(),
            Self::Fields(write) => write.bytes(),
            Self::Delivered { claims } => claims.iter().map(|(row, _)| row.len()).sum(),
            Self::Settle { rows, .. } | Self::CountClaims { rows, .. } => total_len(rows),
        }
    }
}

/// The result of a [`CollectionWrite`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CollectionResult {
    /// Number of elements that were added or removed.
    pub count: u64,
    /// Which of the first 64 elements of a put were added, a bit for each from the lowest. It is not
    /// sent to other nodes.
    #[serde(skip)]
    pub added: u64,
    /// The elements that were removed at random.
    pub taken: Vec<Bytes>,
    /// The new number, after an addition.
    pub sum: Option<Decimal>,
    /// Whether anything was written.
    pub done: bool,
    /// The dot of the last write, if anything was written.
    pub dot: Option<Dot>,
    /// Whether the key had elements before and has none now.
    pub is_emptied: bool,
}

impl CollectionResult {
    /// The result of a write that has added or removed `count` elements, and done nothing else.
    pub fn counted(count: u64) -> Self {
        Self {
            count,
            done: count > 0,
            ..Self::default()
        }
    }
}

/// Type, size and expiry time of a key, without its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySummary {
    /// The type of the collection; none if the key holds a value.
    pub kind: Option<CollectionKind>,
    /// The number of elements, or the value's length in bytes.
    pub size: u64,
    /// When the key expires, in milliseconds since the Unix epoch, if it does.
    pub ends_at_ms: Option<u64>,
}
