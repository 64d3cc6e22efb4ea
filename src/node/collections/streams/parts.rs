//! Converts between the stored elements of a stream and its [`RdbPart`]s, which have no writers.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use netdb_core::object::{StreamFields, StreamId};
use netdb_resp::rdb::{RdbGroup, RdbId, RdbPart, RdbPending};

use super::names::{self, CONSUMERS, ENTRIES, EntryName, GROUPS, HEAD, PENDING};
use super::records::{
    ConsumerRecord, EntryRecord, GroupRecord, MALFORMED, PendingRecord, StreamHead, StreamRecord,
    decoded,
};
use netdb_replication::RequestError;

/// Stands for the writers of entries that come from elsewhere.
const FOREIGN_WRITER: u64 = 0;

/// A stream whose elements become parts. In the order of their names, its head and its groups come
/// before its entries.
#[derive(Default)]
pub(crate) struct StreamParts {
    /// None until the first element has come.
    head: Option<StreamHead>,
    groups: BTreeMap<Bytes, RdbGroup>,
    records: Vec<GroupRecord>,
    entries: u64,
    last_entry: Option<StreamId>,
    has_conflicts: bool,
}

impl StreamParts {
    /// Takes the next element in the order of the names, and returns it if it is an entry.
    pub(crate) fn add(
        &mut self,
        name: &Bytes,
        value: Bytes,
    ) -> Result<Option<RdbPart>, RequestError> {
        let (kind, mut rest) = (name.get(..1).ok_or(MALFORMED)?, name.slice(1..));
        let head = self.head.get_or_insert_default();
        match kind {
            HEAD => *head = decoded(&value)?,
            GROUPS => {
                let mut record: GroupRecord = decoded(&value)?;
                record.forget(head.forgotten);
                let group = RdbGroup {
                    name: rest.clone(),
                    last: pair(record.last),
                    read: record.read,
                    ..RdbGroup::default()
                };
                self.groups.insert(rest, group);
                self.records.push(record);
            }
            CONSUMERS => {
                let ConsumerRecord { seen_ms, active_ms } = decoded(&value)?;
                match group_in(&mut self.groups, &mut rest) {
                    Some(group) => drop(group.consumers.insert(rest, (seen_ms, active_ms))),
                    None => self.has_conflicts = true,
                }
            }
            PENDING => self.add_pending(rest, decoded(&value)?)?,
            ENTRIES => {
                let EntryName { id, writer, .. } = EntryName::parse(rest).ok_or(MALFORMED)?;
                let is_late = |of: &GroupRecord| {
                    id > of.start && id <= of.last && !of.uncovered(writer, (id, id)).is_empty()
                };
                let is_twin = self.last_entry.replace(id) == Some(id);
                self.has_conflicts |= is_twin || self.records.iter().any(is_late);
                self.entries += 1;
                let words = EntryRecord::parse(value)?.fields.words().collect();
                return Ok(Some(RdbPart::Entry(pair(id), words)));
            }
            _ => {}
        }
        Ok(None)
    }

    /// Of several consumers that hold one entry, the first keeps the entry.
    fn add_pending(&mut self, mut name: Bytes, record: PendingRecord) -> Result<(), RequestError> {
        let group = group_in(&mut self.groups, &mut name);
        let EntryName { id, consumer, .. } = EntryName::parse(name).ok_or(MALFORMED)?;
        let pending = RdbPending {
            consumer,
            delivered_ms: record.delivered_ms,
            deliveries: record.deliveries,
        };
        match group.filter(|group| !group.pending.contains_key(&pair(id))) {
            Some(group) => drop(group.pending.insert(pair(id), pending)),
            None => self.has_conflicts = true,
        }
        Ok(())
    }

    /// Whether the stream has what only a split leaves, and Redis cannot hold: two entries or two
    /// consumers for one id, consumers of a deleted group, or a late entry that is not delivered yet.
    pub(crate) fn has_conflicts(&self) -> bool {
        self.has_conflicts
    }

    /// The parts that follow the entries: the state of the stream, and its groups.
    pub(crate) fn finish(self) -> Vec<RdbPart> {
        let Some(head) = self.head else {
            return Vec::new();
        };
        let added = head.added.max(self.entries);
        let state = RdbPart::Stream {
            last: pair(head.last.max(self.last_entry.unwrap_or_default())),
            deleted: pair(head.deleted),
            added,
        };
        let groups = self.groups.into_values().map(|mut group| {
            group.read = group.read.map(|read| read.min(added));
            RdbPart::Group(group.into())
        });
        [state].into_iter().chain(groups).collect()
    }
}

fn pair(id: StreamId) -> RdbId {
    (id.ms, id.number)
}

/// Passes the name and the value of each element of the stream with these parts to `put`: first the
/// head, then the entries, then the groups.
pub(crate) fn put_stream_elements(
    parts: Vec<RdbPart>,
    mut put: impl FnMut(&[u8], &[u8]),
) -> Result<(), RequestError> {
    let id = |(ms, number): RdbId| StreamId { ms, number };
    let named = |at, consumer| EntryName {
        id: id(at),
        writer: FOREIGN_WRITER,
        consumer,
    };
    // Of two groups with one name the later counts.
    let (mut entries, mut groups) = (Vec::new(), BTreeMap::new());
    for part in parts {
        match part {
            RdbPart::Entry(at, words) => entries.push((at, StreamFields::of(&words))),
            RdbPart::Group(group) => drop(groups.insert(group.name.clone(), group)),
            RdbPart::Stream {
                last,
                deleted,
                added,
            } => {
                let head = StreamHead {
                    last: id(last),
                    deleted: id(deleted),
                    added,
                    forgotten: id(last),
                    ..StreamHead::default()
                };
                put(HEAD, &head.encoded()?);
            }
            _ => {}
        }
    }
    let mut since = StreamId::MIN;
    for (at, fields) in entries {
        put(
            &named(at, Bytes::new()).entry(),
            &EntryRecord { since, fields }.encoded(),
        );
        since = id(at).next().unwrap_or(id(at));
    }
    for (key, mut group) in groups {
        let record = GroupRecord {
            start: id(group.last),
            last: id(group.last),
            read: group.read,
            ..GroupRecord::default()
        };
        put(&names::group(&key), &record.encoded()?);
        for (at, pending) in group.pending {
            let record = PendingRecord {
                delivered_ms: pending.delivered_ms,
                deliveries: pending.deliveries,
            };
            let consumer = group.consumers.entry(pending.consumer.clone());
            consumer.or_insert((record.delivered_ms, None));
            let name = named(at, pending.consumer);
            put(&name.pending(&key), &record.encoded()?);
            put(&name.held(&key), &[]);
        }
        for (name, (seen_ms, active_ms)) in group.consumers {
            put(
                &names::consumer(&key, &name),
                &ConsumerRecord { seen_ms, active_ms }.encoded()?,
            );
        }
    }
    Ok(())
}

/// The group whose name is taken from the front of an element's name.
fn group_in<'a>(
    groups: &'a mut BTreeMap<Bytes, RdbGroup>,
    name: &mut Bytes,
) -> Option<&'a mut RdbGroup> {
    let length = name.try_get_u32().ok()? as usize;
    groups.get_mut(&(length <= name.len()).then(|| name.split_to(length))?)
}
