//! The replies of a node to the requests of clients.

use bytes::Bytes;
use netdb_core::clock::{Clock, Dot};
use netdb_core::object::{Object, Score, Ticket, Version};
use netdb_core::placement::PartitionId;
use serde::{Deserialize, Serialize};

use crate::change::Changed;
use crate::elements::{CollectionResult, KeySummary};
use crate::fields::{FieldLife, FieldResult};
use crate::lengths::{elements_len, total_len};
use crate::ordered::OrderedResult;
use crate::refusal::RequestError;
use crate::stream::StreamResult;

/// The most bytes of keys in one [`Reply::Keys`], approximately: a quarter of the largest message.
pub const KEYS_BYTES_MAX: usize = 1024 * 1024;

/// Approximate size of a clock entry in bytes.
const ENTRY_BYTES: usize = 32;

/// The reply to a `Request`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// To `Get` and `Find`: the last write's value, if the key has a value.
    Value(Option<Bytes>),
    /// To `Lookup`: the last write's version, if the key has a value.
    Version(Option<Version>),
    /// To `Inspect`.
    Object(Object),
    /// To `Exists`.
    Exists(bool),
    /// To `Put`: the dot of the write, stored with the requested consistency.
    Stored(Dot),
    /// To `Delete`: the dot of the deletion, if there was anything to delete.
    Deleted(Option<Dot>),
    /// To `Update`.
    Changed(Changed),
    /// To `Count`.
    Count(u64),
    /// To `Scan` and `Names`.
    Keys {
        /// Some keys, at most about [`KEYS_BYTES_MAX`] bytes.
        keys: Vec<Bytes>,
        /// Where the next page begins; none if there are no more keys. For `Scan` it is a hash, for
        /// `Names` only a sign that more keys follow.
        next: Option<u64>,
    },
    /// To `Describe`; none if the key does not exist.
    Held(Option<KeySummary>),
    /// To `Fingerprint` and `CollectionRead::Count`.
    Number(u64),
    /// To `CollectionRead::Values`, in the order of the request.
    Values(Vec<Option<Bytes>>),
    /// To `CollectionRead::Page` and `CollectionRead::Sample`.
    Elements {
        /// Some elements with their values, at most about [`KEYS_BYTES_MAX`] bytes.
        elements: Vec<(Bytes, Bytes)>,
        /// The hash where the next page begins; none if there are no more elements.
        next: Option<u64>,
    },
    /// To `Alter`.
    Altered(CollectionResult),
    /// To `Clear`: whether elements are left.
    Cleared(bool),
    /// To `Progress`: the clock of all writes in the copy.
    Progress(Clock),
    /// The request was not done, or not with the requested consistency.
    Failed(RequestError),
    /// To `Empty`.
    Emptied {
        /// The dot of the last deletion, if rows were deleted.
        dot: Option<Dot>,
        /// Where the next step begins; none if all rows are deleted.
        next: Option<Bytes>,
    },
    /// To `CollectionRead::Rank`; none if there is no such member.
    Ranked(Option<(u64, Score)>),
    /// To `CollectionWrite::Ordered`.
    Ordered(OrderedResult),
    /// To `CollectionWrite::Take`.
    Taken {
        /// The elements with their values, the outermost first.
        elements: Vec<(Bytes, Bytes)>,
        /// The names of their rows.
        rows: Vec<Bytes>,
        /// The dot of the last write, if anything was taken.
        dot: Option<Dot>,
        /// Whether the key had elements before and has none now.
        is_emptied: bool,
    },
    /// To `Run`.
    Ran {
        /// What the program has answered.
        answer: Bytes,
        /// The program's last write in each partition.
        dots: Vec<(PartitionId, Dot)>,
    },
    /// To `CollectionWrite::Fields`.
    Fields(FieldResult),
    /// To `CollectionRead::Lives`, in the order of the request.
    Lives(Vec<FieldLife>),
    /// To `CollectionRead::Stream` and `CollectionWrite::Stream`.
    Stream(Box<StreamResult>),
    /// Items that this ticket had claimed have returned to their collection, or may have.
    GivenBack(Ticket),
    /// To `Each`: the values of the first keys, as many as fit in a message. To `KeyRead::Exists`, a key
    /// that exists has an empty value.
    Each(Vec<Option<Bytes>>),
}

impl Reply {
    /// The dot of the write that the reply reports, if any. The write is in effect in any case.
    pub fn dot(&self) -> Option<Dot> {
        match self {
            Self::Stored(dot) => Some(*dot),
            Self::Deleted(dot) => *dot,
            Self::Changed(changed) => changed.dot,
            Self::Altered(altered) => altered.dot,
            Self::Fields(result) => result.dot,
            Self::Stream(result) => result.dot,
            Self::Ordered(result) => result.dot,
            Self::Emptied { dot, .. } | Self::Taken { dot, .. } => *dot,
            Self::Failed(
                RequestError::Unconfirmed { dot, .. } | RequestError::StillJoining { dot, .. },
            ) => *dot,
            _ => None,
        }
    }

    /// The last write in each partition, for the reply to a request of `partition`.
    pub fn dots(&self, partition: PartitionId) -> impl Iterator<Item = (PartitionId, Dot)> {
        let of_program = match self {
            Self::Ran { dots, .. } => dots.as_slice(),
            _ => &[],
        };
        let own = self.dot().map(|dot| (partition, dot));
        of_program.iter().copied().chain(own)
    }

    /// Approximate size of the reply in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Ran { answer, .. } => answer.len(),
            Self::Stream(result) => result.bytes(),
            Self::Value(value) => total_len(value),
            Self::Version(version) => version.as_ref().map_or(0, |v| v.value.len()),
            Self::Object(object) => object.versions.value_bytes(),
            Self::Changed(changed) => total_len(&changed.before),
            Self::Keys { keys, .. } => total_len(keys),
            Self::Lives(lives) => size_of_val(lives.as_slice()),
            Self::Values(values)
            | Self::Each(values)
            | Self::Fields(FieldResult { values, .. }) => total_len(values.iter().flatten()),
            Self::Elements { elements, .. } => elements_len(elements),
            Self::Altered(altered) => total_len(&altered.taken),
            Self::Emptied { next, .. } => total_len(next),
            Self::Progress(clock) => clock.entries().count().saturating_mul(ENTRY_BYTES),
            Self::Taken { elements, rows, .. } => elements_len(elements) + total_len(rows),
            Self::Ordered(result) => result.rest.as_ref().map_or(0, |rest| rest.bytes()),
            Self::Exists(_)
            | Self::Ranked(_)
            | Self::Stored(_)
            | Self::Deleted(_)
            | Self::Count(_)
            | Self::Held(_)
            | Self::Number(_)
            | Self::Cleared(_)
            | Self::GivenBack(_)
            | Self::Failed(_) => 0,
        }
    }
}
