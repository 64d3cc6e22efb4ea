//! What a read asks about the value of a key.

use netdb_core::object::{BitField, Version, positions};
use netdb_replication::{KeySummary, Reply};
use netdb_store::{StoreError, StringReader};

/// What a read asks about an object.
pub(crate) enum ReadQuery {
    Value,
    /// The bytes from one position to another.
    Slice(i64, i64),
    Bits(Vec<BitField>),
    Length,
    Version,
    Existence,
    Object,
    Description,
}

impl ReadQuery {
    /// The reply by one copy alone. Of a string with pages, only the pages in question are read.
    pub(crate) fn ask(&self, strings: StringReader<'_>, wall_ms: u64) -> Result<Reply, StoreError> {
        if matches!(self, Self::Object) {
            return strings.object().map(Reply::Object);
        }
        Ok(match (self, strings.copy.read(strings.row, wall_ms)?) {
            (&Self::Slice(start, end), Some(version)) => {
                let wanted = positions(version.length(), start, end);
                Reply::Value(Some(strings.bytes(&version, wanted)?))
            }
            (Self::Bits(fields), Some(version)) => {
                let (mut numbers, length) =
                    (Vec::with_capacity(fields.len() * 8), version.length());
                for field in fields {
                    let wanted = field.first_byte().min(length)..field.reach().min(length);
                    let number = field
                        .in_first_byte()
                        .read(&strings.bytes(&version, wanted)?);
                    numbers.extend(number.to_be_bytes());
                }
                Reply::Value(Some(numbers.into()))
            }
            (Self::Value | Self::Version, Some(version)) => {
                self.answer(Some(strings.whole(version)?))
            }
            (_, version) => self.answer(version),
        })
    }

    /// The reply about the visible version of a value, which must have the bytes in question.
    pub(crate) fn answer(&self, version: Option<Version>) -> Reply {
        match self {
            Self::Value => Reply::Value(version.map(|version| version.value)),
            &Self::Slice(start, end) => Reply::Value(
                version
                    .map(|Version { value, .. }| value.slice(positions(value.len(), start, end))),
            ),
            Self::Bits(fields) => Reply::Value(version.map(|Version { value, .. }| {
                let numbers = fields.iter().map(|field| field.read(&value));
                numbers.flat_map(i64::to_be_bytes).collect()
            })),
            Self::Length => Reply::Number(version.map_or(0, |version| version.length() as u64)),
            Self::Version | Self::Object => Reply::Version(version),
            Self::Existence => Reply::Exists(version.is_some()),
            Self::Description => Reply::Held(version.map(|version| KeySummary {
                kind: None,
                size: version.length() as u64,
                ends_at_ms: version.expire_at_ms,
            })),
        }
    }
}
