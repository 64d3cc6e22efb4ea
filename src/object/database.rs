//! How the keys of the numbered databases lie in one store.
//!
//! The keys of a database are in one *namespace*. Those of the first namespace are stored as they
//! are, the others behind a prefix that clients cannot use:
//!
//! ```text
//! namespace 0        KEY
//! namespace 1 to 15  PREFIX NUMBER KEY        NUMBER: one byte
//! ```
//!
//! Each database has the namespace of its own number, until `SWAPDB` exchanges two.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The number of databases, as in a Redis with default settings.
pub const DATABASES: u8 = 16;

/// No text begins with the first byte, and the others are arbitrary, so no key that a client has
/// stored earlier begins like this. There is no NUL, which row names escape, and no brace, which
/// would begin a hash tag.
const PREFIX: &[u8; 8] = b"\xfd\x9c\x16\xe3\xb7\x04\xd9\x88";

/// The stored keys of one database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
pub struct Namespace(u8);

impl Namespace {
    /// The namespace without a prefix.
    pub const PLAIN: Self = Self(0);

    /// All namespaces, in the order of their numbers.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..DATABASES).map(Self)
    }

    /// The namespace of a stored key.
    pub fn of(stored: &[u8]) -> Self {
        split(stored).0
    }

    /// The key under which a client's key is stored.
    pub fn stored_key(self, key: Bytes) -> Bytes {
        match self {
            Self::PLAIN => key,
            Self(number) => [&PREFIX[..], &[number], &key].concat().into(),
        }
    }
}

impl TryFrom<u8> for Namespace {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        let known = (number < DATABASES).then_some(Self(number));
        known.ok_or("no such namespace")
    }
}

impl From<Namespace> for u8 {
    fn from(namespace: Namespace) -> Self {
        namespace.0
    }
}

/// A stored key as its client names it.
pub fn user_key(stored: &[u8]) -> &[u8] {
    split(stored).1
}

fn split(stored: &[u8]) -> (Namespace, &[u8]) {
    match stored.split_first_chunk() {
        Some((PREFIX, [number @ 1..DATABASES, key @ ..])) => (Namespace(*number), key),
        _ => (Namespace::PLAIN, stored),
    }
}
