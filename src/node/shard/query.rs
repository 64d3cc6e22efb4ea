//! What a read asks about the value of a key.

use netdb_core::object::{Version, positions};
use netdb_replication::{KeySummary, Reply};
use netdb_store::{StoreError, StringReader};

/// What a read asks about an object.
#[derive(Clone, Copy)]
pub(crate) enum ReadQuery {
    Value,
    /// The bytes from one position to another.
    Slice(i64, i64),
    Length,
    Version,
    Existence,
    Object,
    Description,
}

impl ReadQuery {
    /// The reply by one copy alone. Of a string with pages, only the pages in question are read.
    pub(crate) fn ask(self, strings: StringReader<'_>, wall_ms: u64) -> Result<Reply, StoreError> {
        if matches!(self, Self::Object) {
            return strings.object().map(Reply::Object);
        }
        Ok(match (self, strings.copy.read(strings.row, wall_ms)?) {
            (Self::Slice(start, end), Some(version)) => {
                let wanted = positions(version.length(), start, end);
                Reply::Value(Some(strings.bytes(&version, wanted)?))
            }
            (Self::Value | Self::Version, Some(version)) => {
                self.answer(Some(strings.whole(version)?))
            }
            (_, version) => self.answer(version),
        })
    }

    /// The reply about the visible version of a value, which must have the bytes in question.
    pub(crate) fn answer(self, version: Option<Version>) -> Reply {
        match self {
            Self::Value => Reply::Value(version.map(|version| version.value)),
            Self::Slice(start, end) => Reply::Value(
                version
                    .map(|Version { value, .. }| value.slice(positions(value.len(), start, end))),
            ),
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
