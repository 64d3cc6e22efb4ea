//! Converts between the stored elements of a key and [`RdbPart`]s.
//!
//! Parts are the one form of a value outside the store: in `DUMP` and `RESTORE`, in RDB files, and in
//! imports and exports.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Score};
use netdb_replication::RequestError;
use netdb_resp::rdb::RdbPart;

use super::streams::{StreamParts, put_stream_elements};

/// Turns the elements of one collection into parts, one element at a time.
pub struct PartsOfElements {
    kind: CollectionKind,
    stream: StreamParts,
}

impl PartsOfElements {
    /// Begins a collection of this kind.
    pub fn new(kind: CollectionKind) -> Self {
        let stream = StreamParts::default();
        Self { kind, stream }
    }

    /// Takes the next element, and returns its part if that is complete. The elements of a stream
    /// must come in the order of their names.
    ///
    /// # Errors
    /// If a collection of this kind cannot have the element.
    pub fn add(
        &mut self,
        name: Bytes,
        value: Bytes,
        ends_at_ms: Option<u64>,
    ) -> Result<Option<RdbPart>, RequestError> {
        Ok(Some(match self.kind {
            CollectionKind::Hash => RdbPart::Field(name, value, ends_at_ms),
            CollectionKind::Set => RdbPart::Member(name),
            CollectionKind::List => RdbPart::Item(value),
            CollectionKind::SortedSet => {
                let score = Score::of_value(&value).ok_or(RequestError::NotAFloat)?;
                RdbPart::Scored(name, score.get())
            }
            CollectionKind::Stream => return self.stream.add(&name, value),
        }))
    }

    /// Whether the parts say all that clients can learn of the elements so far.
    pub fn is_lossless(&self) -> bool {
        !self.stream.has_conflicts()
    }

    /// The parts that follow those of the single elements.
    pub fn finish(self) -> Vec<RdbPart> {
        self.stream.finish()
    }
}

/// Turns the parts of one value into elements. A string becomes one element without a name.
#[derive(Default)]
pub struct ElementsOfParts {
    /// The parts of a stream are held, because the head comes last and must be written first.
    stream: Vec<RdbPart>,
    held_bytes: usize,
}

impl ElementsOfParts {
    /// Takes the next part. Returns the name, the value and the expiry time of its element, unless it
    /// is a part of a stream.
    ///
    /// # Errors
    /// If a score is not a number.
    pub fn add(
        &mut self,
        part: RdbPart,
    ) -> Result<Option<(Bytes, Bytes, Option<u64>)>, RequestError> {
        Ok(Some(match part {
            RdbPart::Text(value) | RdbPart::Item(value) => (Bytes::new(), value, None),
            RdbPart::Member(name) => (name, Bytes::new(), None),
            RdbPart::Field(name, value, ends_at_ms) => (name, value, ends_at_ms),
            RdbPart::Scored(name, score) => {
                let score = Score::new(score).ok_or(RequestError::NotAFloat)?;
                (name, score.to_value(), None)
            }
            RdbPart::Entry(..) | RdbPart::Stream { .. } | RdbPart::Group(_) => {
                self.held_bytes += part.weight();
                self.stream.push(part);
                return Ok(None);
            }
        }))
    }

    /// Roughly the memory of the parts that are held until the end.
    pub fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    /// Passes the name and the value of each element of a stream to `put`.
    ///
    /// # Errors
    /// If a record of the stream cannot be encoded.
    pub fn finish(self, put: impl FnMut(&[u8], &[u8])) -> Result<(), RequestError> {
        put_stream_elements(self.stream, put)
    }
}

/// The kind of the collection that has this part; none for a string.
pub fn kind_of_part(part: &RdbPart) -> Option<CollectionKind> {
    Some(match part {
        RdbPart::Text(_) => return None,
        RdbPart::Item(_) => CollectionKind::List,
        RdbPart::Member(_) => CollectionKind::Set,
        RdbPart::Scored(..) => CollectionKind::SortedSet,
        RdbPart::Field(..) => CollectionKind::Hash,
        RdbPart::Entry(..) | RdbPart::Stream { .. } | RdbPart::Group(_) => CollectionKind::Stream,
    })
}
