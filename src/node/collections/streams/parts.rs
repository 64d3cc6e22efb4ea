//! A whole stream as clients know it, without its writers: the form in which it goes to a Redis and back.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use netdb_core::object::{StreamFields, StreamId};
use netdb_resp::rdb::{RdbGroup, RdbId, RdbPart, RdbPending};

use super::names::{self, CONSUMERS, ENTRIES, EntryName, GROUPS, HEAD, PENDING};
use super::records::{
    ConsumerRecord, EntryRecord, GroupRecord, PendingRecord, StreamHead, StreamRecord, decoded,
};
use netdb_replication::RequestError;

/// Stands for the writers of entries that come from elsewhere.
const FOREIGN_WRITER: u64 = 0;

/// The parts of the stream with these elements. None if they have what only a split leaves: two
/// entries or two consumers for one id, or a late entry that a group has yet to deliver.
pub fn stream_parts(mut elements: Vec<(Bytes, Bytes)>) -> Option<Vec<RdbPart>> {
    elements.sort_unstable();
    let pair = |id: StreamId| (id.ms, id.number);
    let (mut head, mut records) = (StreamHead::default(), Vec::new());
    let (mut entries, mut groups) = (BTreeMap::new(), BTreeMap::new());
    for (name, value) in elements {
        let (kind, mut rest) = (name.get(..1)?, name.slice(1..));
        match kind {
            HEAD => head = decoded(&value).ok()?,
            GROUPS => {
                let mut record: GroupRecord = decoded(&value).ok()?;
                record.forget(head.forgotten);
                let group = RdbGroup {
                    name: rest.clone(),
                    last: pair(record.last),
                    read: record.read,
                    ..RdbGroup::default()
                };
                groups.insert(rest, group);
                records.push(record);
            }
            CONSUMERS => {
                let ConsumerRecord { seen_ms, active_ms } = decoded(&value).ok()?;
                group_in(&mut groups, &mut rest)?
                    .consumers
                    .insert(rest, (seen_ms, active_ms));
            }
            PENDING => {
                let PendingRecord {
                    delivered_ms,
                    deliveries,
                } = decoded(&value).ok()?;
                let group = group_in(&mut groups, &mut rest)?;
                let EntryName { id, consumer, .. } = EntryName::parse(rest)?;
                let twin = group.pending.insert(
                    pair(id),
                    RdbPending {
                        consumer,
                        delivered_ms,
                        deliveries,
                    },
                );
                twin.is_none().then_some(())?;
            }
            ENTRIES => {
                let EntryName { id, writer, .. } = EntryName::parse(rest)?;
                let is_late = |of: &GroupRecord| {
                    id > of.start && id <= of.last && !of.uncovered(writer, (id, id)).is_empty()
                };
                let words = EntryRecord::parse(value).ok()?.fields.words().collect();
                let twin = entries.insert(id, RdbPart::Entry(pair(id), words));
                (twin.is_none() && !records.iter().any(is_late)).then_some(())?;
                head.last = head.last.max(id);
            }
            _ => {}
        }
    }
    let state = RdbPart::Stream {
        last: pair(head.last),
        deleted: pair(head.deleted),
        added: head.added,
    };
    let groups = groups
        .into_values()
        .map(|group| RdbPart::Group(group.into()));
    Some(entries.into_values().chain([state]).chain(groups).collect())
}

/// Passes the name and the value of each element of the stream with these parts to `put`: first the
/// head, then the entries, then the groups.
pub fn put_stream_elements(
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
