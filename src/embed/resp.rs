//! The replies that a [`Client`](crate::client::Client) gets.

use bytes::Bytes;
use netdb_resp as inner;

use super::convert::{Convert, enums, methods};

enums! {
    inward: true;

    /// One reply. Types that RESP2 lacks are encoded there as the nearest RESP2 type.
    #[derive(Clone, Debug, PartialEq)]
    enum Value {
        /// A short text without line breaks, such as `OK`.
        Simple(String),
        /// An error: a code in capitals, a space, and a description.
        Error(String),
        /// An integer.
        Integer(i64),
        /// Any bytes.
        Bulk(Bytes),
        /// No value: a missing key. Both nulls of RESP2 (bulk and array) are decoded to this one.
        Null,
        /// True or false; 1 or 0 in RESP2.
        Boolean(bool),
        /// A floating point number; a bulk in RESP2.
        Double(f64),
        /// An integer of any size, as decimal digits; a bulk in RESP2.
        BigNumber(String),
        /// Text with a three-letter format, such as `txt` or `mkd`; a bulk in RESP2.
        Verbatim {
            /// The format.
            format: [u8; 3],
            /// The text.
            text: Bytes,
        },
        /// Values in order.
        Array(Vec<Value>),
        /// Values without an order; an array in RESP2.
        Set(Vec<Value>),
        /// A message without a request; an array in RESP2.
        Push(Vec<Value>),
        /// Pairs; in RESP2 an array that alternates keys and values.
        Map(Vec<(Value, Value)>),
    }
}

methods! {
    impl Value {
        /// `+OK`.
        fn ok() -> Self;

        /// Whether this is one of the two nulls.
        fn is_null(&self) -> bool;

        /// The pairs of a map, or of the array that RESP2 uses instead (an even number of elements,
        /// alternating keys and values). With it, a client reads both dialects in the same way.
        fn into_pairs(self) -> Option<Vec<(Value, Value)>>;
    }
}

impl Value {
    /// A simple string.
    pub fn simple(text: impl Into<String>) -> Self {
        Self::Simple(text.into())
    }

    /// A bulk string.
    pub fn bulk(bytes: impl Into<Bytes>) -> Self {
        Self::Bulk(bytes.into())
    }

    /// Anything that can be displayed, as a bulk string.
    pub fn text(value: impl ToString) -> Self {
        Self::bulk(value.to_string())
    }

    /// An error; `text` begins with its code.
    pub fn error(text: impl Into<String>) -> Self {
        Self::Error(text.into())
    }

    /// The bytes of a bulk, simple or verbatim string.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Simple(text) => Some(text.as_bytes()),
            Self::Bulk(bytes) | Self::Verbatim { text: bytes, .. } => Some(bytes),
            _ => None,
        }
    }
}
