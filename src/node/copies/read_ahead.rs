//! Reads rows from the disk before a request takes the shard lock.
//!
//! Rows that are not in memory are read under the shard lock. On most disks that takes
//! microseconds. On disks where it takes milliseconds, all other requests of the shard would wait
//! too. There the rows are first read without the lock. So are those of a pipeline, on any disk.

use std::ops::Bound;

use bytes::Bytes;
use netdb_core::object::{
    BitField, CollectionKind, Name, VALUE_BYTES_MAX, before_hash, element_row, end_row, positions,
    value_prefix, value_row,
};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{
    CLEARED_MAX, Change, CollectionRead, CollectionWrite, ELEMENTS_MAX, NamespaceRequest,
    OrderedWrite, PeerMessage, Request, Side, Stretch,
};
use netdb_store::engine::{Index, LONG_NAMES_BYTES_MAX, Reader};
use netdb_store::{Partition, StringPages, rows_in_order};

use super::Copies;
use crate::execution::keys::KEYS_MAX;

/// What to read ahead in a partition.
#[derive(Debug)]
pub struct Ahead {
    partition: PartitionId,
    names: RowNames,
    /// Whether the rows themselves are read, or only their names.
    reads_rows: bool,
}

#[derive(Debug)]
enum RowNames {
    One(Bytes),
    /// The pages between two positions, if this value row has a string with pages.
    Pages(Bytes, i64, i64),
    /// Up to `count` rows, in the order of their keys' hashes.
    ByHash {
        from: u64,
        count: usize,
    },
    /// Up to `count` rows, in the order of their names.
    ByName {
        prefix: Bytes,
        after: Option<Bytes>,
        count: usize,
    },
    /// Up to `count` elements of a list or a sorted set, counted from one of its ends.
    ByRank {
        collection: Bytes,
        from: Side,
        skip: u64,
        count: usize,
    },
}

impl Ahead {
    fn rows(partition: PartitionId, names: RowNames) -> Self {
        Self {
            partition,
            names,
            reads_rows: true,
        }
    }
}

/// What a request reads, as far as that is known before it begins. Members that are picked at
/// random are not.
fn read_by(request: &Request, keyspace: &Keyspace) -> Vec<Ahead> {
    let partition = request.partition(keyspace);
    if let Request::Each { keys, read } = request {
        let of_key = |key: &Bytes| read_of_key(&read.of(key.clone()), partition, key);
        return keys.iter().flat_map(of_key).collect();
    }
    if let Some(key) = request.key() {
        return read_of_key(request, partition, key);
    }
    let at_most = |count: &usize| (*count).clamp(1, KEYS_MAX);
    let names = match request {
        Request::Scan { from, count, .. }
        | Request::InNamespace {
            what: NamespaceRequest::Scan { from, count },
            ..
        } => RowNames::ByHash {
            from: *from,
            count: at_most(count),
        },
        Request::Names {
            prefix,
            after,
            count,
            ..
        } => RowNames::ByName {
            prefix: value_prefix(prefix),
            after: after.as_deref().map(value_prefix),
            count: at_most(count),
        },
        _ => return Vec::new(),
    };
    vec![Ahead {
        partition,
        names,
        reads_rows: false,
    }]
}

/// The elements that a request reaches by their ranks: the end that they count from, how many it
/// passes over, and about how many it reads.
fn ranks_read_by(request: &Request) -> Option<(CollectionKind, Side, u64, u64)> {
    match request {
        Request::Ask {
            kind,
            ask:
                CollectionRead::Range {
                    stretch: Stretch::Ranks(start, stop),
                    from,
                    skip,
                    count,
                },
            ..
        } => {
            let start = u64::try_from(*start).ok()?.saturating_add(*skip);
            let end = u64::try_from(*stop).map_or(u64::MAX, |stop| stop + 1);
            Some((*kind, *from, start, end.saturating_sub(start).min(*count)))
        }
        Request::Alter { kind, alter, .. } => match alter {
            CollectionWrite::Take { side, count, .. } => Some((*kind, *side, 0, *count as u64)),
            CollectionWrite::Ordered(OrderedWrite::Push { side, .. }) => Some((*kind, *side, 0, 1)),
            CollectionWrite::Ordered(OrderedWrite::RemoveEqual {
                from, skip, count, ..
            }) => Some((*kind, *from, *skip, *count)),
            _ => None,
        },
        _ => None,
    }
}

/// What a request reads of the rows of its key.
fn read_of_key(request: &Request, partition: PartitionId, key: &Bytes) -> Vec<Ahead> {
    let row = |name| Ahead::rows(partition, RowNames::One(name));
    let elements_of = |kind: &CollectionKind, elements: &mut dyn Iterator<Item = &Bytes>| {
        let collection = kind.collection(key);
        let rows = elements.map(|element| row(element_row(&collection, element)));
        // The number is limited, because each row name repeats the key, which may be long.
        rows.take(LONG_NAMES_BYTES_MAX / collection.len()).collect()
    };
    let page_of = |kind: CollectionKind, from: u64, count: usize| {
        let collection = kind.collection(key);
        let names = RowNames::ByName {
            after: Some(before_hash(&collection, from)),
            prefix: collection,
            count: count.min(ELEMENTS_MAX),
        };
        Ahead::rows(partition, names)
    };
    let mut reads: Vec<_> = match request {
        Request::Ask { kind, ask, .. } => match ask {
            CollectionRead::Values { elements } | CollectionRead::Lives(elements) => {
                elements_of(kind, &mut elements.iter())
            }
            CollectionRead::Page { from, count } => vec![page_of(*kind, *from, *count)],
            CollectionRead::Rank { member, .. } => elements_of(kind, &mut [member].into_iter()),
            _ => Vec::new(),
        },
        Request::Alter { kind, alter, .. } => match alter {
            CollectionWrite::Put { elements, .. } => {
                elements_of(kind, &mut elements.iter().map(|(element, _)| element))
            }
            CollectionWrite::Remove { elements } => elements_of(kind, &mut elements.iter()),
            CollectionWrite::Fields(write) => elements_of(kind, &mut write.names()),
            CollectionWrite::Add { element, .. }
            | CollectionWrite::Ordered(OrderedWrite::Increase {
                member: element, ..
            }) => elements_of(kind, &mut [element].into_iter()),
            CollectionWrite::Ordered(OrderedWrite::Score { members, .. }) => {
                elements_of(kind, &mut members.iter().map(|(member, _)| member))
            }
            CollectionWrite::Settle { rows, .. } | CollectionWrite::CountClaims { rows, .. } => {
                rows.iter().cloned().map(row).collect()
            }
            CollectionWrite::Delivered { claims } => {
                claims.iter().map(|(name, _)| row(name.clone())).collect()
            }
            CollectionWrite::Pop { .. }
            | CollectionWrite::Ordered(_)
            | CollectionWrite::Stream(_)
            | CollectionWrite::Take { .. } => Vec::new(),
        },
        Request::Delete { .. } | Request::Clear { .. } | Request::ClearIfNeeded { .. } => {
            (CollectionKind::ALL.map(|kind| page_of(kind, 0, CLEARED_MAX))).into()
        }
        _ => Vec::new(),
    };
    if let Some((kind, from, skip, count)) = ranks_read_by(request) {
        let names = RowNames::ByRank {
            collection: kind.collection(key),
            from,
            skip,
            count: count.min(ELEMENTS_MAX as u64) as usize,
        };
        reads.push(Ahead::rows(partition, names));
    }
    reads.push(row(value_row(key.clone())));
    if let Some((start, end)) = positions_read_by(request) {
        let names = RowNames::Pages(value_row(key.clone()), start, end);
        reads.push(Ahead::rows(partition, names));
    }
    if matches!(request, Request::Ask { .. } | Request::Alter { .. }) {
        reads.push(row(end_row(key)));
    }
    reads
}

/// The first and the last byte of a string that a request reads. A page is read when it is deleted.
fn positions_read_by(request: &Request) -> Option<(i64, i64)> {
    let signed = |offset: usize| i64::try_from(offset).unwrap_or(i64::MAX);
    let of_field = |field: &BitField| (signed(field.first_byte()), signed(field.reach()));
    Some(match request {
        Request::Slice { start, end, .. } => (*start, *end),
        Request::Bits { fields, .. } => of_field(fields.first()?),
        Request::Update { change, .. } => match change {
            Change::Append { .. } => (-1, -1),
            Change::Overwrite { offset, bytes } => {
                (signed(*offset), signed(offset.saturating_add(bytes.len())))
            }
            Change::Bits(steps) => of_field(&steps.first()?.field),
            Change::Set { .. } | Change::Take => (0, -1),
            Change::Add { .. } | Change::End { .. } | Change::EndAfter { .. } | Change::Persist => {
                return None;
            }
        },
        Request::Length { .. } => return None,
        Request::Put { .. } | Request::Delete { .. } => (0, -1),
        _ => request.is_of_value().then_some((0, -1))?,
    })
}

/// The pages between two positions that are not in memory; none if the value row itself is not.
fn missing_pages(copy: &Partition, row: &[u8], start: i64, end: i64) -> Option<Vec<Bytes>> {
    let shown = copy
        .rows()
        .is_at_hand(row)
        .then(|| copy.rows().read(row, 0))?;
    let Some(head) = shown.ok().flatten().and_then(|version| version.head()) else {
        return Some(Vec::new());
    };
    let (pages, bytes) = (
        StringPages::of(copy.rows(), row, head),
        positions(head.length as usize, start, end),
    );
    // A request that names more bytes is refused, or deletes only the first pages.
    let bytes = bytes.start..bytes.end.min(bytes.start + VALUE_BYTES_MAX);
    let names = head.pages_of(bytes).map(|page| pages.row(page.start));
    Some(names.filter(|name| !copy.rows().is_at_hand(name)).collect())
}

impl Copies {
    /// Reads rows into memory, or into the engine's cache. Blocks. The request itself will see any
    /// error.
    pub fn read_ahead(&self, reads: &[Ahead]) {
        let engine = self.storage.engine();
        for read in reads {
            // A collection has an entry in the index, and no row.
            let has_row = |name: &Bytes| !matches!(Name::of(name), Name::Collection(_));
            let names = match &read.names {
                RowNames::Pages(row, start, end) => self
                    .with_copy(read.partition, |copy| {
                        missing_pages(copy, row, *start, *end)
                    })
                    .flatten()
                    .unwrap_or_default(),
                _ => names_of(engine.reader(), read),
            };
            for name in names
                .into_iter()
                .filter(has_row)
                .filter(|_| read.reads_rows)
            {
                self.fetch_row(read.partition, name);
            }
        }
    }
}

/// The names of the rows to read. What goes wrong is left to the request.
fn names_of(reader: &dyn Reader, read: &Ahead) -> Vec<Bytes> {
    let partition = read.partition;
    let names = match &read.names {
        RowNames::One(name) => Ok(vec![name.clone()]),
        // Only the copy knows which pages a string has.
        RowNames::Pages(..) => Ok(Vec::new()),
        RowNames::ByHash { from, count } => {
            let from = Bound::Included((Index::Hash(*from), &b""[..]));
            let found = reader.indexed(partition, from, Index::Hash(u64::MAX), *count);
            found.map(|found| found.into_iter().map(|(_, name)| name).collect())
        }
        RowNames::ByName {
            prefix,
            after,
            count,
        } => reader.some_names(partition, prefix, after.as_deref(), *count),
        RowNames::ByRank {
            collection,
            from,
            skip,
            count,
        } => rows_in_order(
            reader,
            partition,
            collection,
            *from == Side::Last,
            *skip,
            *count,
        ),
    };
    names.unwrap_or_default()
}

impl Copies {
    /// What `request` reads, without the rows that are in memory.
    pub fn missing_for(&self, request: &Request) -> Vec<Ahead> {
        self.missing(read_by(request, &self.keyspace()))
    }

    /// What these messages of peers read, without the rows that are in memory.
    pub fn missing_for_all(&self, messages: &[PeerMessage]) -> Vec<Ahead> {
        let mut reads = Vec::new();
        for message in messages.iter().flat_map(PeerMessage::parts) {
            match message {
                PeerMessage::Push { push, .. } => {
                    reads.push(Ahead::rows(push.partition, RowNames::One(push.key.clone())));
                }
                PeerMessage::Read(question, key) => {
                    reads.push(Ahead::rows(question.partition, RowNames::One(key.clone())));
                }
                PeerMessage::Forward(forward) => {
                    reads.extend(read_by(&forward.request, &self.keyspace()))
                }
                _ => {}
            }
        }
        self.missing(reads)
    }

    fn missing(&self, mut reads: Vec<Ahead>) -> Vec<Ahead> {
        reads.retain_mut(|read| {
            self.copy_is(read.partition, |partition| match &read.names {
                RowNames::One(name) => !partition.rows().is_at_hand(name),
                RowNames::Pages(row, start, end) => {
                    missing_pages(partition, row, *start, *end).is_none_or(|of| !of.is_empty())
                }
                _ => {
                    read.reads_rows |= partition.keys().lists_by_rows();
                    true
                }
            })
        });
        reads
    }

    /// Brings the value of a key into memory. Blocks. If the disk was asked, returns the bytes of
    /// the value, or 0 without one.
    pub fn prefetch(&self, key: Bytes) -> Option<usize> {
        self.fetch_row(self.keyspace().partition_of(&key), value_row(key))
    }

    /// Brings any row into memory, like [`prefetch`](Self::prefetch). The shard is not locked while
    /// the disk is read.
    fn fetch_row(&self, id: PartitionId, name: Bytes) -> Option<usize> {
        let fetch = self.with_copy(id, |copy| copy.rows().begin_fetch(name))??;
        // An error is left to the request that needs the row.
        let row = fetch.read().ok()?;
        self.with_copy(id, |copy| copy.rows().end_fetch(&fetch, row.as_ref()))?;
        Some(row.map_or(0, |row| row.versions.value_bytes()))
    }
}
