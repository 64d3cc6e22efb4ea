//! The stored elements of a key as bytes, in netdb's own format. `DUMP` returns it for what the format
//! of Redis cannot hold. `DUMP` and `RESTORE` also hold every value in it, because it takes far less
//! memory than the value's [parts](RdbPart).
//!
//! ```text
//! FORMAT TYPE BODY CHECKSUM     1 byte, 1 byte, any number, 8 bytes: XXH3 of all before them
//!
//! of a value  the value
//! of a hash   LENGTH FIELD LENGTH VALUE ...
//! of a set    LENGTH MEMBER ...              LENGTH: 4 bytes; all numbers are little endian
//! of a list   as of a hash, with empty fields
//! of a zset   as of a hash, with scores as values: 8 bytes that sort as the numbers do
//! of a stream as of a hash, with the names and values of its elements as they are stored
//! ```
//!
//! A hash with fields that expire has a type of its own. There each value begins with 8 bytes: its
//! expiry time in milliseconds since the Unix epoch, or 0.
//!
//! The checksum detects damage, not forgery: the bytes are untrusted. No memory is allocated for
//! the lengths that they declare, and elements are read one after the other.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use netdb_core::formats::{DUMP, FormatError};
use netdb_core::object::CollectionKind;
use netdb_node::change::SetExpiry;
use netdb_node::{ElementsOfParts, PartsOfElements, kind_of_part};
use netdb_resp::rdb::{RdbError, RdbPart, RdbPayload, RdbValue, whole_payload_of};
use netdb_server::data_types::{DATA_TYPES, DataType};
use netdb_server::failure::Failure;
use netdb_server::spec::ReplyMemory;
use thiserror::Error;
use xxhash_rust::xxh3::xxh3_64;

use crate::elements::field_expiry::FIELD_END_MS_MAX;

const CHECKSUM_BYTES: usize = 8;

/// The type of a hash with fields that expire: that of a hash, with the highest bit set.
const TIMED_HASH: u8 = 0x81;

/// Why bytes are not a payload. The texts are Redis's, because clients look for them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(super) enum PayloadError {
    /// The bytes were damaged.
    #[error("DUMP payload version or checksum are wrong")]
    Damaged,
    /// The bytes have a format that this release does not read.
    #[error("DUMP payload version or checksum are wrong: it has {0}")]
    Format(#[from] FormatError),
    /// The checksum is right, but the content is not valid.
    #[error("Bad data format")]
    Malformed,
}

impl From<PayloadError> for Failure {
    fn from(error: PayloadError) -> Self {
        Self::err(error)
    }
}

/// What a client is told of a payload of Redis that cannot be read.
pub(super) fn refusal(error: RdbError) -> Failure {
    match error {
        RdbError::Refused(words) => Failure::new(words),
        RdbError::TooMuch(..) | RdbError::Unsupported(_) => {
            Failure::err(format!("{}: {error}", PayloadError::Malformed))
        }
        _ => PayloadError::Malformed.into(),
    }
}

/// A payload that is being built.
#[derive(Debug)]
pub(super) struct Dump {
    bytes: BytesMut,
    has_values: bool,
}

impl Dump {
    /// An empty payload for elements of that kind, or for a value.
    pub(super) fn of(kind: Option<CollectionKind>) -> Self {
        let data_type = DataType::of(kind);
        let tags = [DUMP.written as u8, data_type.payload_tag];
        Self {
            bytes: BytesMut::from(tags.as_slice()),
            has_values: data_type.has_values,
        }
    }

    /// An empty payload for fields with their expiry.
    pub(super) fn of_timed() -> Self {
        Self {
            bytes: BytesMut::from([DUMP.written as u8, TIMED_HASH].as_slice()),
            has_values: true,
        }
    }

    /// Adds a field with its expiry to a payload from `of_timed`.
    pub(super) fn put_timed(&mut self, field: &[u8], value: &[u8], ends: SetExpiry) {
        // A lifetime was checked at its request, and begins a little later.
        let at_ms = ends.time_ms(None, 0).unwrap_or(0).min(FIELD_END_MS_MAX);
        self.put_element(field, &[&at_ms.to_le_bytes(), value].concat());
    }

    /// Adds the value.
    pub(super) fn put_value(&mut self, value: &[u8]) {
        self.bytes.put_slice(value);
    }

    /// Adds an element.
    pub(super) fn put_element(&mut self, element: &[u8], value: &[u8]) {
        self.put_word(element);
        if self.has_values {
            self.put_word(value);
        }
    }

    fn put_word(&mut self, word: &[u8]) {
        // Every word is shorter than 4 GiB.
        let length = u32::try_from(word.len()).unwrap_or(u32::MAX);
        self.bytes.put_u32_le(length);
        self.bytes.put_slice(word);
    }

    /// The length of the finished payload.
    pub(super) fn len(&self) -> usize {
        self.bytes.len().saturating_add(CHECKSUM_BYTES)
    }

    /// The finished payload.
    pub(super) fn seal(mut self) -> Bytes {
        self.bytes.put_u64_le(xxh3_64(&self.bytes));
        self.bytes.freeze()
    }
}

/// A payload whose format and checksum are right.
#[derive(Debug)]
pub(super) struct Payload {
    /// The kind of its elements; none if it has a value.
    pub(super) kind: Option<CollectionKind>,
    /// Whether its values [begin with their expiry](split_timed).
    pub(super) is_timed: bool,
    pub(super) body: Bytes,
}

impl Payload {
    pub(super) fn open(bytes: &Bytes) -> Result<Self, PayloadError> {
        let Some((content, checksum)) = bytes.split_last_chunk::<CHECKSUM_BYTES>() else {
            return Err(PayloadError::Damaged);
        };
        if xxh3_64(content) != u64::from_le_bytes(*checksum) {
            return Err(PayloadError::Damaged);
        }
        let [format, tag, body @ ..] = content else {
            return Err(PayloadError::Damaged);
        };
        DUMP.check(u64::from(*format))?;
        let mut types = DATA_TYPES.iter();
        let data_type = types.find(|one| one.payload_tag == *tag);
        let is_timed = *tag == TIMED_HASH;
        let kind = if is_timed {
            Some(CollectionKind::Hash)
        } else {
            data_type.ok_or(PayloadError::Malformed)?.kind
        };
        if kind.is_some() && body.is_empty() {
            return Err(PayloadError::Malformed);
        }
        Ok(Self {
            kind,
            is_timed,
            body: bytes.slice_ref(body),
        })
    }

    /// Converts a payload of Redis. The converted data counts towards the client's `memory`.
    pub(super) fn of_redis(
        mut foreign: RdbPayload<'_>,
        memory: &ReplyMemory,
    ) -> Result<Self, Failure> {
        let is_timed = foreign.has_field_expiry();
        let (mut dump, mut elements) = (is_timed.then(Dump::of_timed), ElementsOfParts::default());
        while let Some(parts) = foreign.next_parts().map_err(refusal)? {
            for part in parts {
                let kind = kind_of_part(&part);
                let own = dump.get_or_insert_with(|| Dump::of(kind));
                let element = elements.add(part).map_err(|_| PayloadError::Malformed)?;
                memory.resize(elements.held_bytes() + own.len())?;
                match element {
                    None => {}
                    Some((_, value, _)) if kind.is_none() => own.put_value(&value),
                    Some((name, value, _)) if !is_timed => own.put_element(&name, &value),
                    Some((name, value, ends_at_ms)) => {
                        let ends = |at_ms: u64| SetExpiry::At(at_ms.max(1));
                        own.put_timed(&name, &value, ends_at_ms.map_or(SetExpiry::Never, ends));
                    }
                }
            }
        }
        let mut dump = dump.ok_or(PayloadError::Malformed)?;
        elements.finish(|name, value| dump.put_element(name, value))?;
        Ok(Self::open(&dump.seal())?)
    }

    /// The payload in the format of Redis; none if that format cannot hold the whole value.
    pub(super) fn for_redis(&self) -> Option<Bytes> {
        let mut whole = RdbValue::default();
        whole.extend(self.parts()?).ok()?;
        whole_payload_of(&whole)
    }

    fn parts(&self) -> Option<Vec<RdbPart>> {
        let Some(kind) = self.kind else {
            return Some(vec![RdbPart::Text(self.value())]);
        };
        let mut elements = Vec::from_iter(self.elements().map_while(Result::ok));
        if kind == CollectionKind::Stream {
            elements.sort_unstable();
        }
        let (mut converter, mut parts) = (PartsOfElements::new(kind), Vec::new());
        for (name, mut value) in elements {
            let mut ends_at_ms = None;
            if self.is_timed {
                let ends;
                (value, ends) = split_timed(value).ok()?;
                if let SetExpiry::At(at_ms) = ends {
                    ends_at_ms = Some(at_ms);
                }
            }
            let [name, value] = [name, value].map(|word| self.body.slice_ref(word));
            parts.extend(converter.add(name, value, ends_at_ms).ok()?);
        }
        converter.is_lossless().then(|| {
            parts.extend(converter.finish());
            parts
        })
    }

    /// The body of the payload, which is the value if `kind` is `None`.
    pub(super) fn value(&self) -> Bytes {
        self.body.clone()
    }

    /// The elements with their values, up to the first malformed one.
    pub(super) fn elements(&self) -> impl Iterator<Item = Result<(&[u8], &[u8]), PayloadError>> {
        let (mut rest, has_values) = (&self.body[..], DataType::of(self.kind).has_values);
        std::iter::from_fn(move || {
            let mut input = Some(std::mem::take(&mut rest)).filter(|rest| !rest.is_empty())?;
            let mut next = || {
                let element = word(&mut input)?;
                let value = if has_values { word(&mut input)? } else { &[] };
                rest = input;
                Ok((element, value))
            };
            Some(next())
        })
    }
}

/// The value and the expiry of a field in a payload that has both.
pub(super) fn split_timed(value: &[u8]) -> Result<(&[u8], SetExpiry), PayloadError> {
    let (at_ms, value) = value.split_first_chunk().ok_or(PayloadError::Malformed)?;
    match u64::from_le_bytes(*at_ms) {
        0 => Ok((value, SetExpiry::Never)),
        at_ms @ ..=FIELD_END_MS_MAX => Ok((value, SetExpiry::At(at_ms))),
        _ => Err(PayloadError::Malformed),
    }
}

/// Takes a length, and that many bytes, from the front of `input`.
fn word<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], PayloadError> {
    let length = input.try_get_u32_le().ok();
    length
        .and_then(|length| input.split_off(..length as usize))
        .ok_or(PayloadError::Malformed)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const HASH: u8 = 1;
    const SET: u8 = 2;

    /// Bytes with the right version and checksum around them.
    fn sealed(kind: u8, body: &[u8]) -> Bytes {
        let mut bytes = BytesMut::new();
        bytes.put_slice(&[DUMP.written as u8, kind]);
        bytes.put_slice(body);
        bytes.put_u64_le(xxh3_64(&bytes));
        bytes.freeze()
    }

    type Read = Vec<(Vec<u8>, Vec<u8>)>;

    fn all(payload: &Payload) -> Result<Read, PayloadError> {
        let owned = |(e, v): (&[u8], &[u8])| (e.to_vec(), v.to_vec());
        payload
            .elements()
            .map(|element| element.map(owned))
            .collect()
    }

    #[test]
    fn what_declares_more_than_it_has_is_malformed() {
        for body in [
            &[][..],
            &[1],
            &[1, 0, 0, 0],
            &[u8::MAX; 4],
            &[1, 0, 0, 0, b'a', 0],
        ] {
            for kind in [HASH, SET] {
                let read = Payload::open(&sealed(kind, body)).and_then(|payload| all(&payload));
                assert_eq!(read, Err(PayloadError::Malformed), "{kind} {body:?}");
            }
        }
        let odd = Payload::open(&sealed(HASH, &[1, 0, 0, 0, b'a'])).unwrap();
        assert_eq!(all(&odd), Err(PayloadError::Malformed));
        let unknown = Payload::open(&sealed(u8::MAX, b"value"));
        assert_eq!(unknown.unwrap_err(), PayloadError::Malformed);
    }

    proptest! {
        #[test]
        fn what_was_dumped_is_what_is_read(
            elements in vec((vec(any::<u8>(), 0..20), vec(any::<u8>(), 0..20)), 1..50),
            value in vec(any::<u8>(), 0..100),
        ) {
            for kind in CollectionKind::ALL {
                let mut dump = Dump::of(Some(kind));
                for (element, value) in &elements {
                    dump.put_element(element, value);
                }
                let length = dump.len();
                let bytes = dump.seal();
                prop_assert_eq!(bytes.len(), length);
                let read = all(&Payload::open(&bytes).unwrap()).unwrap();
                let of_kind = elements.iter().cloned().map(|(element, value)| match kind {
                    CollectionKind::Set => (element, Vec::new()),
                    _ => (element, value),
                });
                prop_assert_eq!(read, of_kind.collect::<Vec<_>>());
            }
            let mut dump = Dump::of(None);
            dump.put_value(&value);
            let payload = Payload::open(&dump.seal()).unwrap();
            prop_assert!(payload.kind.is_none());
            prop_assert_eq!(payload.value(), Bytes::from(value));
        }

        #[test]
        fn any_bytes_are_refused(bytes in vec(any::<u8>(), 0..200)) {
            let opened = Payload::open(&Bytes::from(bytes));
            prop_assert_eq!(opened.unwrap_err(), PayloadError::Damaged);
        }

        #[test]
        fn what_was_changed_anywhere_is_refused(
            value in vec(any::<u8>(), 0..50),
            at in any::<prop::sample::Index>(),
            flip in 1..=u8::MAX,
            cut in any::<prop::sample::Index>(),
        ) {
            let mut dump = Dump::of(None);
            dump.put_value(&value);
            let whole = dump.seal().to_vec();
            let mut changed = whole.clone();
            changed[at.index(whole.len())] ^= flip;
            let short = whole[..cut.index(whole.len())].to_vec();
            for bytes in [changed, short] {
                let opened = Payload::open(&Bytes::from(bytes));
                prop_assert_eq!(opened.unwrap_err(), PayloadError::Damaged);
            }
        }

        #[test]
        fn what_somebody_made_up_ends_and_gives_no_more_than_it_has(
            kind in 0..6u8,
            body in vec(0..6u8, 0..200),
        ) {
            let bytes = sealed(kind, &body);
            if let Ok(payload) = Payload::open(&bytes) {
                let read = payload.elements().map_while(Result::ok);
                let given: usize = read.map(|(element, value)| element.len() + value.len() + 4).sum();
                prop_assert!(given <= body.len());
            }
        }
    }
}
