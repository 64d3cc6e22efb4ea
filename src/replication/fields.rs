//! Changes of hash fields that involve the fields' own expiry times.

use bytes::Bytes;
use netdb_core::clock::Dot;
use serde::{Deserialize, Serialize};

use crate::change::{ExpiryCondition, Lifetime, OnlyIf, SetExpiry};
use crate::lengths::total_len;

/// A change of at most [`NAMED_MAX`](super::NAMED_MAX) fields of a hash, one after the other.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FieldWrite {
    /// Give fields values and expiry times: all of them or none.
    Set {
        /// Each field with its value and its expiry.
        fields: Vec<(Bytes, Bytes, SetExpiry)>,
        /// What must hold for every field.
        only_if: OnlyIf,
    },
    /// Set or remove the expiry time of those fields that exist.
    End {
        /// The fields.
        fields: Vec<Bytes>,
        /// In milliseconds since the Unix epoch; none removes the expiry time. A time in the past
        /// deletes the fields.
        at_ms: Option<u64>,
        /// What must hold for a field to get a time.
        only_if: ExpiryCondition,
        /// Whether the reply must contain the values of the fields.
        reads: bool,
    },
    /// Let those fields that exist expire when a time has passed since this write.
    EndAfter {
        /// The fields.
        fields: Vec<Bytes>,
        /// How long the fields stay.
        lifetime: Lifetime,
        /// What must hold for a field to get a time.
        only_if: ExpiryCondition,
        /// Whether the reply must contain the values of the fields.
        reads: bool,
    },
}

impl FieldWrite {
    /// Whether the write needs the primary, because it depends on the present fields. A new expiry
    /// time does: it writes the value again, and a replica that lags would bring back an older
    /// value.
    pub fn needs_primary(&self) -> bool {
        match self {
            Self::Set { fields, only_if } => {
                *only_if != OnlyIf::Always
                    || fields.iter().any(|(.., ends)| *ends == SetExpiry::Kept)
            }
            Self::End { .. } | Self::EndAfter { .. } => true,
        }
    }

    /// The names of the fields.
    pub fn names(&self) -> impl Iterator<Item = &Bytes> {
        let (set, ended) = match self {
            Self::Set { fields, .. } => (&fields[..], &[][..]),
            Self::End { fields, .. } | Self::EndAfter { fields, .. } => (&[][..], &fields[..]),
        };
        set.iter().map(|(name, ..)| name).chain(ended)
    }

    /// Approximate size of the write in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Set { fields, .. } => fields
                .iter()
                .map(|(name, value, _)| name.len() + value.len())
                .sum(),
            Self::End { fields, .. } | Self::EndAfter { fields, .. } => total_len(fields),
        }
    }
}

/// What a [`FieldWrite`] did to one field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FieldFate {
    /// There is no such field.
    Missing,
    /// The condition did not hold, or there was no expiry time to remove.
    Unchanged,
    /// The field was written.
    Written,
    /// The new expiry time has passed, so the field was deleted.
    Deleted,
}

/// The result of a [`FieldWrite`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldResult {
    /// One for each field, in the order of the request.
    pub fates: Vec<FieldFate>,
    /// The values before the change, if they were asked for.
    pub values: Vec<Option<Bytes>>,
    /// The dot of the last write, if anything was written.
    pub dot: Option<Dot>,
    /// Whether fields were deleted and none is left.
    pub is_emptied: bool,
}

/// When a field expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FieldLife {
    /// There is no such field.
    Missing,
    /// The field has no expiry time of its own, and expires only with its key.
    Endless,
    /// At this time, in milliseconds since the Unix epoch.
    Until(u64),
}
