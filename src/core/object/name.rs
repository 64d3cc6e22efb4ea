//! Names of rows: the row of a key's value, and one row for each element of a collection.
//!
//! A set or hash is not one object. Every member and every field is a row of its own, so the
//! protocol applies to each of them unchanged, and a change sends one element (PROTOCOL section 8).
//! A key with elements may have one more row, which holds their expiry time.
//!
//! The row of a value has the name of its key. All other row names begin with a NUL. If a key
//! begins with a NUL itself, the name of its value row has a second NUL:
//!
//! ```text
//! value      KEY                               or 00 KEY, if KEY begins with 00
//! end        00 01 KEY' 00 01                  KEY': in KEY every 00 followed by FF
//! member     00 02 KEY' 00 01 HASH 01 MEMBER   HASH: 8 bytes, of the member
//! field      00 03 KEY' 00 01 HASH 01 FIELD
//! item       00 04 KEY' 00 01 POSITION         which begins like a hash: see `position`
//! scored     00 05 KEY' 00 01 HASH 01 MEMBER
//! of stream  00 06 KEY' 00 01 HASH 01 NAME
//! page       00 07 KEY' 00 01 GENERATION OFFSET   8 and 4 bytes: see `pages`
//! ```
//!
//! So the elements of a key lie together, in the order of their hashes. A scan can continue from a
//! hash even if elements were added or removed meanwhile, and a random hash finds a random element.
//! The common prefix of the element rows of a key is the name of their *collection*. No collection
//! name is a prefix of another.

use std::borrow::Cow;

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

const NUL: u8 = 0;
const ESCAPED: u8 = 0xff;
const END_OF_KEY: [u8; 2] = [NUL, 1];
const END: u8 = 1;
const MEMBER: u8 = 2;
const FIELD: u8 = 3;
const ITEM: u8 = 4;
const SCORED: u8 = 5;
const STREAMED: u8 = 6;
const PAGE: u8 = 7;

/// Separates the hash from the element. So a name that ends after a hash sorts before the elements
/// with that hash, and after those with smaller hashes.
const BEGIN_OF_ELEMENT: u8 = 1;

const HASH_BYTES: usize = 8;

/// Names of collections up to this length are built on the stack. Most names are shorter.
const SHORT_NAME_BYTES_MAX: usize = 64;

/// The type of a collection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum CollectionKind {
    /// Fields with values.
    Hash,
    /// Members without values.
    Set,
    /// Items in the order in which they were put.
    List,
    /// Members in the order of their scores.
    SortedSet,
    /// The entries and the consumer groups of a stream, in the order of their names.
    Stream,
}

impl CollectionKind {
    /// Every type. Concurrent writes can give a key elements of several types; then the first type
    /// in this list counts.
    pub const ALL: [Self; 5] = [
        Self::Hash,
        Self::Set,
        Self::List,
        Self::SortedSet,
        Self::Stream,
    ];

    /// Whether the elements have an order that clients see.
    pub const fn is_ordered(self) -> bool {
        matches!(self, Self::List | Self::SortedSet | Self::Stream)
    }

    /// The type of a row or a collection with this name, if it [is ordered](Self::is_ordered).
    pub const fn ordered_of(name: &[u8]) -> Option<Self> {
        match name {
            [NUL, ITEM, ..] => Some(Self::List),
            [NUL, SCORED, ..] => Some(Self::SortedSet),
            [NUL, STREAMED, ..] => Some(Self::Stream),
            _ => None,
        }
    }

    /// Whether a collection, or the row of an element, with this name is of this type.
    pub fn is_of(self, name: &[u8]) -> bool {
        name.starts_with(&[NUL, self.tag()])
    }

    /// The name of the collection of `key`.
    pub fn collection(self, key: &[u8]) -> Bytes {
        name(self.tag(), key, true)
    }

    /// Passes the name of the collection of `key` to `read`. A short one takes no allocation.
    pub fn with_collection<T>(self, key: &[u8], read: impl FnOnce(&[u8]) -> T) -> T {
        let mut short = [0; SHORT_NAME_BYTES_MAX];
        match short.get_mut(..key.len().saturating_add(4)) {
            Some(name) if !key.contains(&NUL) => {
                let (front, end) = name.split_at_mut(2 + key.len());
                front[1] = self.tag();
                front[2..].copy_from_slice(key);
                end.copy_from_slice(&END_OF_KEY);
                read(name)
            }
            _ => read(&self.collection(key)),
        }
    }

    /// The common prefix of the collection names of all keys that begin with `prefix`.
    pub fn prefix(self, prefix: &[u8]) -> Bytes {
        name(self.tag(), prefix, false)
    }

    const fn tag(self) -> u8 {
        match self {
            Self::Hash => FIELD,
            Self::Set => MEMBER,
            Self::List => ITEM,
            Self::SortedSet => SCORED,
            Self::Stream => STREAMED,
        }
    }
}

/// What a row holds, according to its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name<'a> {
    /// The value of a key. Also the result for names that have no other form.
    Value,
    /// The expiry time of a key's elements.
    End,
    /// A page of a long string.
    Page,
    /// A collection as a whole. No row has such a name.
    Collection(CollectionKind),
    /// A member or field.
    Element {
        /// The name of its collection.
        collection: &'a [u8],
        /// The element's hash.
        hash: u64,
        /// The member or the name of the field.
        element: &'a [u8],
    },
}

impl<'a> Name<'a> {
    /// Parses the name of a row.
    pub fn of(row: &'a [u8]) -> Self {
        let [NUL, tag, rest @ ..] = row else {
            return Self::Value;
        };
        let kind = match *tag {
            END | PAGE => None,
            MEMBER => Some(CollectionKind::Set),
            FIELD => Some(CollectionKind::Hash),
            ITEM | SCORED | STREAMED => CollectionKind::ordered_of(row),
            _ => return Self::Value,
        };
        let Some(at) = end_of_key(rest) else {
            return Self::Value;
        };
        let (collection, rest) = row.split_at(2 + at);
        match (kind, rest.split_first_chunk::<HASH_BYTES>()) {
            (None, _) if *tag == PAGE => Self::Page,
            (None, _) if rest.is_empty() => Self::End,
            (Some(kind), _) if rest.is_empty() => Self::Collection(kind),
            (Some(_), Some((hash, [BEGIN_OF_ELEMENT, element @ ..]))) => Self::Element {
                collection,
                hash: u64::from_be_bytes(*hash),
                element,
            },
            _ => Self::Value,
        }
    }

    /// The name of the collection, if `row` is the name of an element's row.
    pub fn collection_of(row: &'a [u8]) -> Option<&'a [u8]> {
        match Self::of(row) {
            Self::Element { collection, .. } => Some(collection),
            _ => None,
        }
    }
}

/// Whether `row` is the name of a field of a hash.
pub fn is_field(row: &[u8]) -> bool {
    CollectionKind::Hash.is_of(row) && Name::collection_of(row).is_some()
}

/// The name of the row of a key's value.
pub fn value_row(key: Bytes) -> Bytes {
    if key.first() != Some(&NUL) {
        return key;
    }
    value_prefix(&key)
}

/// The name of the row of a key's value, borrowed if possible. This avoids the allocation that the
/// first clone of [`Bytes`] makes.
pub fn borrowed_value_row(key: &[u8]) -> Cow<'_, [u8]> {
    match key.first() {
        Some(&NUL) => value_prefix(key).to_vec().into(),
        _ => key.into(),
    }
}

/// The common prefix of the value rows of all keys that begin with `prefix`. An empty prefix, which
/// matches all keys, gives an empty result.
pub fn value_prefix(prefix: &[u8]) -> Bytes {
    let mut name = BytesMut::with_capacity(prefix.len().saturating_add(1));
    if prefix.first() == Some(&NUL) {
        name.put_u8(NUL);
    }
    name.put_slice(prefix);
    name.freeze()
}

/// The name of the row with the expiry time of the elements of `key`.
pub fn end_row(key: &[u8]) -> Bytes {
    name(END, key, true)
}

/// The common prefix of one generation of pages of the string in a value row.
pub fn pages_prefix(row: &[u8], generation: u64) -> Bytes {
    let of_key = name(PAGE, &key_of(row), true);
    [&of_key[..], &generation.to_be_bytes()].concat().into()
}

/// The name of the page that begins at an offset of its string. No string is as long as 4 GiB.
pub fn page_row(prefix: &[u8], start: usize) -> Bytes {
    [prefix, &(start as u32).to_be_bytes()].concat().into()
}

/// The common prefix of the tombstones of a value row. It is that of the generation 0, which no string has.
pub fn tombstones_prefix(row: &[u8]) -> Bytes {
    pages_prefix(row, 0)
}

/// The name of the row which says that the pages of a generation are still to be deleted.
pub fn tombstone_row(row: &[u8], generation: u64) -> Bytes {
    [&tombstones_prefix(row)[..], &generation.to_be_bytes()]
        .concat()
        .into()
}

/// The name of the row of an element of `collection`.
pub fn element_row(collection: &[u8], element: &[u8]) -> Bytes {
    let mut row = place(collection, xxh3_64(element), element.len());
    row.put_u8(BEGIN_OF_ELEMENT);
    row.put_slice(element);
    row.freeze()
}

/// The length of the name that [`element_row`] returns.
pub fn element_row_bytes(collection: &[u8], element: &[u8]) -> usize {
    collection.len() + HASH_BYTES + 1 + element.len()
}

/// A bound in the order of names: elements of `collection` with a hash of at least `hash` follow
/// it, all other elements precede it.
pub fn before_hash(collection: &[u8], hash: u64) -> Bytes {
    place(collection, hash, 0).freeze()
}

/// A bound in the order of names: after all elements of a collection and before all later rows.
pub fn behind_elements(collection: &[u8]) -> Bytes {
    let mut behind = BytesMut::from(collection);
    behind.put_bytes(u8::MAX, HASH_BYTES + 1);
    behind.freeze()
}

/// A name that sorts after all expiry rows and element rows.
pub const BEHIND_OTHERS: &[u8] = &[NUL, ESCAPED];

/// A name that sorts after all expiry rows, and before all element rows.
pub const BEHIND_ENDS: &[u8] = &[NUL, END + 1];

/// The key of a row or collection.
pub fn key_of(row: &[u8]) -> Cow<'_, [u8]> {
    let Some((&NUL, rest)) = row.split_first() else {
        return Cow::Borrowed(row);
    };
    if rest.first() == Some(&NUL) {
        return Cow::Borrowed(rest);
    }
    match (Name::of(row), rest.split_first()) {
        (Name::Value, _) | (_, None) => Cow::Borrowed(row),
        (_, Some((_, rest))) => unescaped(rest),
    }
}

/// As [`key_of`], but shares the bytes of `row` if the key is a part of them.
pub fn shared_key_of(row: &Bytes) -> Bytes {
    match key_of(row) {
        Cow::Borrowed(key) => row.slice_ref(key),
        Cow::Owned(key) => key.into(),
    }
}

fn name(tag: u8, key: &[u8], is_whole: bool) -> Bytes {
    // A vector without spare room becomes `Bytes` without a further allocation.
    let end: &[u8] = if is_whole { &END_OF_KEY } else { &[] };
    if !key.contains(&NUL) {
        return [&[NUL, tag], key, end].concat().into();
    }
    let parts: Vec<_> = key.split(|byte| *byte == NUL).collect();
    [&[NUL, tag], &parts.join(&[NUL, ESCAPED][..])[..], end]
        .concat()
        .into()
}

fn place(collection: &[u8], hash: u64, more: usize) -> BytesMut {
    let length = collection.len().saturating_add(HASH_BYTES + 1);
    let mut place = BytesMut::with_capacity(length.saturating_add(more));
    place.put_slice(collection);
    place.put_u64(hash);
    place
}

/// The offset of the first byte after an escaped key.
fn end_of_key(escaped: &[u8]) -> Option<usize> {
    let mut at = 0_usize;
    loop {
        at = at.checked_add(escaped.get(at..)?.iter().position(|byte| *byte == NUL)?)?;
        let after = at.checked_add(2)?;
        match escaped.get(at..after)? {
            end if end == END_OF_KEY => return Some(after),
            [_, ESCAPED] => at = after,
            _ => return None,
        }
    }
}

fn unescaped(escaped: &[u8]) -> Cow<'_, [u8]> {
    let first = escaped
        .split(|byte| *byte == NUL)
        .next()
        .unwrap_or_default();
    if escaped[first.len()..].starts_with(&END_OF_KEY) {
        return Cow::Borrowed(first);
    }
    let mut key = Vec::with_capacity(escaped.len());
    let mut bytes = escaped.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte == NUL && bytes.next() != Some(ESCAPED) {
            break;
        }
        key.push(byte);
    }
    Cow::Owned(key)
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    /// Random bytes, mostly those that have a meaning in names.
    fn bytes() -> impl Strategy<Value = Vec<u8>> {
        let byte = prop_oneof![Just(0), Just(1), Just(2), Just(3), Just(0xff), any::<u8>()];
        vec(byte, 0..12)
    }

    fn row(kind: CollectionKind, key: &[u8], element: &[u8]) -> Bytes {
        element_row(&kind.collection(key), element)
    }

    proptest! {
        #[test]
        fn a_name_says_whose_it_is(key in bytes(), element in bytes()) {
            let value = value_row(Bytes::from(key.clone()));
            prop_assert_eq!(Name::of(&value), Name::Value);
            prop_assert_eq!(&*borrowed_value_row(&key), &value[..]);
            prop_assert_eq!(&key_of(&value)[..], &key);
            let end = end_row(&key);
            prop_assert_eq!(Name::of(&end), Name::End);
            prop_assert_eq!(&key_of(&end)[..], &key);
            let page = page_row(&pages_prefix(&value, xxh3_64(&element)), element.len());
            prop_assert_eq!(Name::of(&page), Name::Page);
            prop_assert_eq!(&key_of(&page)[..], &key);
            for kind in CollectionKind::ALL {
                let collection = kind.collection(&key);
                prop_assert_eq!(Name::of(&collection), Name::Collection(kind));
                for long in [key.clone(), key.repeat(6)] {
                    let name = kind.with_collection(&long, Bytes::copy_from_slice);
                    prop_assert_eq!(name, kind.collection(&long));
                }
                prop_assert_eq!(&key_of(&collection)[..], &key);
                let row = element_row(&collection, &element);
                let hash = xxh3_64(&element);
                let name = Name::Element { collection: &collection, hash, element: &element };
                prop_assert_eq!(Name::of(&row), name);
                prop_assert_eq!(&key_of(&row)[..], &key);
                prop_assert!(before_hash(&collection, hash) < row);
                prop_assert!(hash == u64::MAX || before_hash(&collection, hash + 1) > row);
            }
        }

        #[test]
        fn no_two_rows_have_one_name(
            (key, element) in (bytes(), bytes()),
            (other, another) in (bytes(), bytes()),
        ) {
            let rows = |key: &[u8], element: &[u8]| {
                let value = value_row(Bytes::copy_from_slice(key));
                [value, end_row(key), row(CollectionKind::Set, key, element), row(CollectionKind::Hash, key, element)]
            };
            let (these, those) = (rows(&key, &element), rows(&other, &another));
            for (n, this) in these.iter().enumerate() {
                for (m, that) in those.iter().enumerate() {
                    let same = n == m && key == other && (n < 2 || element == another);
                    prop_assert_eq!(this == that, same);
                }
            }
        }

        #[test]
        fn collections_have_the_order_of_their_keys(key in bytes(), other in bytes()) {
            for kind in CollectionKind::ALL {
                let order = kind.collection(&key).cmp(&kind.collection(&other));
                prop_assert_eq!(order, key.cmp(&other));
                let is_within = kind.collection(&key).starts_with(&kind.prefix(&other));
                prop_assert_eq!(is_within, key.starts_with(&other));
            }
            let values = [&key, &other].map(|key| value_row(Bytes::from(key.clone())));
            prop_assert_eq!(values[0].cmp(&values[1]), key.cmp(&other));
        }

        #[test]
        fn whatever_bytes_are_a_name(row in bytes()) {
            let _ = (Name::of(&row), key_of(&row));
        }
    }
}
