//! Errors of encoding and decoding payloads.

use netdb_core::codec::CodecError;

/// A payload cannot be encoded, or is authentic but invalid.
///
/// An invalid payload comes from a member of another version or from a bug. The connection or
/// datagram is dropped and counted, and nothing else changes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// A value inside the payload could not be encoded or decoded.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The value is longer than the limit.
    #[error("a {what} of {len} bytes is longer than the limit of {limit} bytes")]
    TooLong {
        /// The kind of value.
        what: &'static str,
        /// Its length in bytes.
        len: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The bytes end within a field.
    #[error("a {what} ends early")]
    Truncated {
        /// The kind of value.
        what: &'static str,
    },
    /// The payload has another version.
    #[error("a {what} of version {got} arrived, this node speaks version {known}")]
    Version {
        /// The kind of value.
        what: &'static str,
        /// The version that arrived.
        got: u8,
        /// The version of this node.
        known: u8,
    },
    /// This version does not know this kind of payload.
    #[error("a {what} of the unknown kind {kind} arrived")]
    UnknownKind {
        /// The kind of value.
        what: &'static str,
        /// The kind's number.
        kind: u8,
    },
    /// A batch has more messages than the limit.
    #[error("a batch holds more messages than the limit of {limit}")]
    TooManyMessages {
        /// The limit.
        limit: usize,
    },
    /// The reason of a refusal is not text.
    #[error("the reason of a refusal is not UTF-8")]
    NotText,
}

/// Refuses a value of the kind `what` that is longer than `limit`.
pub(super) fn check_len(what: &'static str, len: usize, limit: usize) -> Result<(), WireError> {
    if len > limit {
        return Err(WireError::TooLong { what, len, limit });
    }
    Ok(())
}
