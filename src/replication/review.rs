//! What a writer and the [referee](crate::Referee) tell each other about a plain write.

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::VersionKind;
use netdb_store::exchange::Push;
use serde::{Deserialize, Serialize};

/// What the referee does about the writes that overlap with a plain write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Review {
    /// Nothing: the writes merge.
    None,
    /// The write is ordered after the overlapping writes.
    Write,
    /// The removal of an element that the client has named is ordered last, and removes all
    /// versions of the element.
    Removal,
    /// The deletion of a key is ordered last, and removes all elements of the key.
    Deletion,
    /// The write is ordered before the overlapping writes, because it has only repeated the value
    /// that they replace.
    Rewrite,
    /// A `Write` that a failed owner may have made too, before this time in milliseconds since the Unix
    /// epoch. Every owner remembers it as a [`RepeatedWrite`].
    Repeat(u64),
    /// The last push of a `Deletion`. It also removes the value or the elements that other writes have given
    /// the key meanwhile.
    DeletionEnd,
    /// A `Write` whose value must replace those of overlapping writes, whatever their timestamps: the first
    /// writer has counted the element as new, or the command writes other elements too.
    InOrder,
    /// The last push of a write to a list. The referee tells the length of the list after it, in which
    /// overlapping pushes count by their arrival.
    Length,
}

/// How the referee corrects the reply to a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Correction {
    /// The writer's reply stands.
    #[default]
    None,
    /// The length of the list after the write. For other writes, 1 if the row had a value before the
    /// write, and 0 if not.
    Count(u64),
    /// An earlier write has given the key another type, so the write has no effect.
    WrongType,
    /// The length of the list on a referee that lacks writes, which may be writes of this list. The length
    /// holds if the writes that the writer has not seen can explain why the writer has counted fewer items.
    LengthIfExplained {
        /// The length after the write.
        length: u64,
        /// At most how many writes of the list the writer has not seen.
        unseen: u32,
    },
}

/// The second run of a forwarded write, by which owners recognise the first run (PROTOCOL R61).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RepeatedWrite {
    /// The name of the row.
    pub row: Bytes,
    /// The dot of the second run.
    pub dot: Dot,
    /// The hash of the value that both runs have written.
    pub value_hash: u64,
    /// The first run began before this time, in milliseconds since the Unix epoch.
    pub before_ms: u64,
}

/// Whether a push gives a collection an expiry time.
pub fn sets_expiry(push: &Push) -> bool {
    let own = push.versions.get(push.dot);
    matches!(
        own.and_then(|own| own.part.as_deref()),
        Some(VersionKind::End {
            ends_at_ms: Some(_),
            ..
        })
    )
}
