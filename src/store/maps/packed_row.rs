//! A key and its row in one allocation, if the row is of the usual kind: one version with a short value.
//!
//! ```text
//! length u16 | key | the row as a `RowCodec` encodes it
//! ```
//!
//! A key without a row ends after the key.

use bytes::Bytes;
use netdb_core::object::{Row, Version};

use super::row_codec::EncodedRow;
use super::{PackedKey, RowCodec};

/// A longer key or value is shared with its readers. A shorter one is copied faster than a reference
/// count moves from one core to another.
const COPIED_BYTES_MAX: usize = 1024;

/// Up to this length, bytes that are kept get memory of their own, so that a few bytes do not keep a
/// whole network buffer alive. Longer ones are most of their buffer anyway.
const DETACHED_BYTES_MAX: usize = 16 * 1024;

/// Bytes of the key's length.
const LENGTH_BYTES: usize = size_of::<u16>();

/// A key as it is kept in memory, and its row if it has one.
#[derive(Clone, Debug)]
pub(crate) enum PackedRow {
    Flat(Box<[u8]>),
    Whole(Box<(PackedKey, Option<Row>)>),
}

/// A vacant row: it has no key and allocates nothing.
impl Default for PackedRow {
    fn default() -> Self {
        Self::Flat(Box::default())
    }
}

impl PackedRow {
    /// A key without a row.
    pub(crate) fn absent(key: &[u8]) -> Self {
        Self::new(key, None, &mut RowCodec::default())
    }

    pub(crate) fn new(key: &[u8], row: Option<&Row>, codec: &mut RowCodec) -> Self {
        Self::of(key, row, flat(key, row, codec))
    }

    fn of(key: &[u8], row: Option<&Row>, encoded: Option<EncodedRow<'_>>) -> Self {
        match encoded {
            Some([header, value]) => {
                let length = (key.len() as u16).to_ne_bytes();
                Self::Flat([&length[..], key, header, value].concat().into())
            }
            None => Self::Whole(Box::new((PackedKey::new(key), row.map(detached_row)))),
        }
    }

    /// Whether this is the [default](Self::default).
    pub(super) fn is_vacant(&self) -> bool {
        matches!(self, Self::Flat(bytes) if bytes.is_empty())
    }

    /// Reads the first, the middle and the last byte: all cache lines of a short row.
    pub(super) fn touch(&self) {
        if let Self::Flat(bytes) = self {
            let read = [bytes.first(), bytes.get(bytes.len() / 2), bytes.last()];
            std::hint::black_box(read.map(|byte| byte.copied().unwrap_or(0)));
        }
    }

    pub(crate) fn key(&self) -> &[u8] {
        match self {
            Self::Flat(bytes) => key_and_rest(bytes).0,
            Self::Whole(whole) => &whole.0,
        }
    }

    pub(crate) fn has_row(&self) -> bool {
        match self {
            Self::Flat(bytes) => !key_and_rest(bytes).1.is_empty(),
            Self::Whole(whole) => whole.1.is_some(),
        }
    }

    /// Whether a version may have this value. Every version may have the empty one.
    pub(crate) fn may_have(&self, value: &[u8]) -> bool {
        match self {
            Self::Flat(bytes) => bytes.ends_with(value) && self.has_row(),
            Self::Whole(whole) => (whole.1.iter().flat_map(|row| row.versions.iter()))
                .any(|(_, one)| one.value.ends_with(value)),
        }
    }

    /// Replaces the row; in place if the new one is as long.
    pub(crate) fn set(&mut self, row: Option<&Row>, codec: &mut RowCodec) {
        let start = LENGTH_BYTES + self.key().len();
        match (flat(self.key(), row, codec), &mut *self) {
            (Some([header, value]), Self::Flat(bytes))
                if bytes.len() == start + header.len() + value.len() =>
            {
                let (front, back) = bytes[start..].split_at_mut(header.len());
                front.copy_from_slice(header);
                back.copy_from_slice(value);
            }
            (None, Self::Whole(whole)) => whole.1 = row.map(detached_row),
            (encoded, _) => *self = Self::of(self.key(), row, encoded),
        }
    }

    /// The row, by the codec that has packed it.
    pub(crate) fn unpack(&self, codec: &RowCodec) -> Option<Row> {
        match self {
            Self::Flat(bytes) => self.has_row().then(|| codec.decode(key_and_rest(bytes).1)),
            Self::Whole(whole) => whole.1.clone(),
        }
    }

    /// About how many bytes its allocations take.
    pub(crate) fn bytes(&self) -> usize {
        const PER_VERSION: usize = 160;
        const PER_ENTRY: usize = 64;
        let of_row = |row: &Row| {
            row.versions.value_bytes()
                + row.versions.len() * PER_VERSION
                + row.residual.len() * PER_ENTRY
        };
        match self {
            Self::Flat(bytes) => bytes.len(),
            Self::Whole(whole) => {
                size_of_val(&**whole) + whole.0.len() + whole.1.as_ref().map_or(0, of_row)
            }
        }
    }
}

/// The bytes in an allocation of their own, unless they are long: see [`DETACHED_BYTES_MAX`].
pub(crate) fn detached(bytes: &Bytes) -> Bytes {
    if bytes.len() > DETACHED_BYTES_MAX {
        bytes.clone()
    } else {
        Bytes::copy_from_slice(bytes)
    }
}

fn detached_row(row: &Row) -> Row {
    let versions = row.versions.iter().map(|(dot, version)| {
        let (value, part) = (detached(&version.value), version.part.clone());
        (
            dot,
            Version {
                value,
                part,
                ..*version
            },
        )
    });
    Row {
        versions: versions.collect(),
        residual: row.residual.clone(),
    }
}

fn key_and_rest(flat: &[u8]) -> (&[u8], &[u8]) {
    match flat.split_first_chunk() {
        Some((length, rest)) => rest.split_at(u16::from_ne_bytes(*length).into()),
        None => (&[], &[]),
    }
}

/// The header and the value of a row, if it has a flat form.
fn flat<'a>(key: &[u8], row: Option<&'a Row>, codec: &'a mut RowCodec) -> Option<EncodedRow<'a>> {
    match row {
        _ if key.len() > COPIED_BYTES_MAX => None,
        Some(row) => codec.encode(row, COPIED_BYTES_MAX),
        None => Some([&[], &[]]),
    }
}

#[cfg(test)]
mod tests {
    use netdb_core::clock::{ActorId, Dot, Hlc, NodeId};
    use netdb_core::object::{Decimal, VersionKind, Versions};
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn dots() -> impl Strategy<Value = Dot> {
        (0..3_u64, 0..9_u64, any::<u64>()).prop_map(|(node, incarnation, n)| Dot {
            actor: ActorId {
                node: NodeId(node),
                incarnation,
            },
            n,
        })
    }

    fn rows() -> impl Strategy<Value = Row> {
        let numbers = prop_oneof![
            any::<i128>().prop_map(Decimal::of_units),
            any::<i64>().prop_map(Decimal::from)
        ];
        let sums = (prop::option::of(dots()), numbers, any::<Option<u64>>()).prop_map(
            |(epoch, sum, ends_at_ms)| {
                Box::new(VersionKind::Sum {
                    epoch,
                    sum,
                    ends_at_ms,
                })
            },
        );
        // With these lengths, rows with different headers are often equally long.
        let lengths = prop::sample::select(&[0, 1, 10, COPIED_BYTES_MAX + 1][..]);
        let versions = (
            any::<(u64, Option<u64>, Option<u64>)>(),
            lengths,
            prop::option::of(sums),
        )
            .prop_map(|((hlc, expire_at_ms, added), length, part)| Version {
                hlc: Hlc(hlc),
                expire_at_ms,
                value: vec![hlc as u8; length].into(),
                part,
                added: added.map(Hlc),
            });
        (
            vec((dots(), versions), 0..3),
            prop::option::weighted(0.2, dots()),
        )
            .prop_map(|(versions, known)| Row {
                versions: versions.into_iter().collect(),
                residual: known.iter().map(|dot| (dot.actor, dot.n)).collect(),
            })
    }

    proptest! {
        #[test]
        fn every_row_comes_back_whatever_it_has_replaced(
            length in prop::sample::select(&[0, 30, COPIED_BYTES_MAX, 70_000][..]),
            rows in vec(prop::option::weighted(0.9, rows()), 50),
        ) {
            let key = vec![7; length];
            let (mut packed, mut codec) = (PackedRow::absent(&key), RowCodec::default());
            for row in rows {
                packed.set(row.as_ref(), &mut codec);
                prop_assert!(packed.key() == key);
                prop_assert!(packed.has_row() == row.is_some() && !packed.is_vacant());
                prop_assert_eq!(packed.unpack(&codec), row);
            }
        }
    }

    #[test]
    fn a_small_count_takes_two_bytes_beside_its_dot_and_time() {
        let header_bytes = |part| {
            let version = Version {
                hlc: Hlc(1),
                expire_at_ms: None,
                value: Bytes::new(),
                part,
                added: None,
            };
            let row = Row {
                versions: Versions::one(Dot::default(), version),
                ..Row::default()
            };
            RowCodec::default().encode(&row, 0).unwrap()[0].len()
        };
        let count = VersionKind::Sum {
            epoch: None,
            sum: 63.into(),
            ends_at_ms: None,
        };
        assert_eq!(header_bytes(Some(count.into())), header_bytes(None) + 2);
    }

    #[test]
    fn a_row_does_not_keep_the_buffer_of_its_value() {
        let buffer = Bytes::from(vec![1; 4 * DETACHED_BYTES_MAX]);
        for length in [1, COPIED_BYTES_MAX + 1, DETACHED_BYTES_MAX] {
            let version = Version {
                hlc: Hlc(1),
                expire_at_ms: None,
                value: buffer.slice(..length),
                part: None,
                added: None,
            };
            let row = Row {
                versions: Versions::one(Dot::default(), version),
                ..Row::default()
            };
            let _packed = PackedRow::new(b"key", Some(&row), &mut RowCodec::default());
            drop(row);
            assert!(buffer.is_unique(), "{length}");
        }
    }
}
