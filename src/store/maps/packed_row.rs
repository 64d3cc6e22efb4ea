//! A row in one allocation, if it is of the usual kind: one short value, or one sum.
//!
//! ```text
//! row = node u64 | incarnation u64 | counter u64 | timestamp u64 | form u8 | detail | value
//! ```
//!
//! These bytes never leave the process.

use bytes::{Buf, BufMut, Bytes};

use crate::clock::{ActorId, Dot, Hlc, NodeId, VersionVector};
use crate::object::{Decimal, Row, Version, VersionKind, Versions};

/// A longer value is shared with its readers. A shorter one is copied faster than a reference count
/// moves from one core to another.
const COPIED_BYTES_MAX: usize = 1024;

/// Most bytes before the value: dot, timestamp, form and a sum.
const HEADER_BYTES_MAX: usize = 4 * 8 + 1 + 16;

/// The forms. The detail is nothing, the expiry time, or the sum.
const LASTING: u8 = 0;
const EXPIRING: u8 = 1;
const SUM: u8 = 2;

/// A row as it is kept in memory.
#[derive(Clone, Debug)]
pub(crate) enum PackedRow {
    Flat(Box<[u8]>),
    Whole(Box<Row>),
}

impl PackedRow {
    pub(crate) fn new(row: &Row) -> Self {
        let mut packed = Self::Flat(Box::default());
        packed.set(row);
        packed
    }

    /// Replaces the row; in place if the new one is as long.
    pub(crate) fn set(&mut self, row: &Row) {
        match (flat(row, &mut [0; HEADER_BYTES_MAX]), self) {
            (Some([header, value]), Self::Flat(bytes))
                if bytes.len() == header.len() + value.len() =>
            {
                let (front, back) = bytes.split_at_mut(header.len());
                front.copy_from_slice(header);
                back.copy_from_slice(value);
            }
            (Some(parts), old) => *old = Self::Flat(parts.concat().into()),
            (None, old) => *old = Self::Whole(Box::new(row.clone())),
        }
    }

    pub(crate) fn unpack(&self) -> Row {
        let mut rest = match self {
            Self::Flat(bytes) => &bytes[..],
            Self::Whole(row) => return Row::clone(row),
        };
        let actor = ActorId {
            node: NodeId(rest.get_u64_ne()),
            incarnation: rest.get_u64_ne(),
        };
        let (n, hlc, form) = (rest.get_u64_ne(), Hlc(rest.get_u64_ne()), rest.get_u8());
        let sum = (form == SUM).then(|| Decimal::of_units(rest.get_i128_ne()));
        let version = Version {
            hlc,
            part: sum.map(|sum| {
                Box::new(VersionKind::Sum {
                    epoch: None,
                    sum,
                    ends_at_ms: None,
                })
            }),
            expire_at_ms: (form == EXPIRING).then(|| rest.get_u64_ne()),
            value: Bytes::copy_from_slice(rest),
        };
        Row {
            versions: Versions::one(Dot { actor, n }, version),
            residual: VersionVector::new(),
        }
    }

    /// About how many bytes its allocations take.
    pub(crate) fn bytes(&self) -> usize {
        const PER_VERSION: usize = 160;
        const PER_ENTRY: usize = 64;
        match self {
            Self::Flat(bytes) => bytes.len(),
            Self::Whole(row) => {
                size_of::<Row>()
                    + row.versions.value_bytes()
                    + row.versions.len() * PER_VERSION
                    + row.residual.len() * PER_ENTRY
            }
        }
    }
}

/// The header and the value of a row, if it has a flat form.
fn flat<'a>(row: &'a Row, header: &'a mut [u8; HEADER_BYTES_MAX]) -> Option<[&'a [u8]; 2]> {
    let (
        Dot { actor, n },
        Version {
            hlc,
            expire_at_ms,
            value,
            part,
        },
    ) = row.versions.iter().next()?;
    if row.versions.len() > 1 || !row.residual.is_empty() || value.len() > COPIED_BYTES_MAX {
        return None;
    }
    let mut free = &mut header[..];
    for word in [actor.node.0, actor.incarnation, n, hlc.0] {
        free.put_u64_ne(word);
    }
    match (part.as_deref(), expire_at_ms) {
        (None, None) => free.put_u8(LASTING),
        (None, Some(at_ms)) => {
            free.put_u8(EXPIRING);
            free.put_u64_ne(*at_ms);
        }
        (
            Some(VersionKind::Sum {
                epoch: None,
                sum,
                ends_at_ms: None,
            }),
            None,
        ) => {
            free.put_u8(SUM);
            free.put_i128_ne(sum.units());
        }
        _ => return None,
    }
    let used = HEADER_BYTES_MAX - free.len();
    Some([&header[..used], value])
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn dots() -> impl Strategy<Value = Dot> {
        any::<[u64; 3]>().prop_map(|[node, incarnation, n]| Dot {
            actor: ActorId {
                node: NodeId(node),
                incarnation,
            },
            n,
        })
    }

    fn rows() -> impl Strategy<Value = Row> {
        let sums = (prop::option::of(dots()), any::<(i128, Option<u64>)>()).prop_map(
            |(epoch, (sum, ends_at_ms))| {
                Box::new(VersionKind::Sum {
                    epoch,
                    sum: Decimal::of_units(sum),
                    ends_at_ms,
                })
            },
        );
        // With these lengths, rows of different forms are equally long.
        let lengths = prop::sample::select(&[0, 8, 16, COPIED_BYTES_MAX + 1][..]);
        let versions = (any::<(u64, Option<u64>)>(), lengths, prop::option::of(sums)).prop_map(
            |((hlc, expire_at_ms), length, part)| Version {
                hlc: Hlc(hlc),
                expire_at_ms,
                value: vec![hlc as u8; length].into(),
                part,
            },
        );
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
        fn every_row_comes_back_whatever_it_has_replaced(rows in vec(rows(), 50)) {
            let mut packed = PackedRow::new(&Row::default());
            for row in rows {
                packed.set(&row);
                prop_assert_eq!(packed.unpack(), row);
            }
        }
    }
}
