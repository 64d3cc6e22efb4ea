//! A whole stream as clients know it, without its writers: the form in which it goes to a Redis and back.

use std::collections::BTreeMap;

use bytes::{Buf, Bytes};
use netdb_core::object::{StreamFields, StreamId};

use super::names::{self, CONSUMERS, ENTRIES, EntryName, GROUPS, HEAD, PENDING};
use super::records::{
    ConsumerRecord, EntryRecord, GroupRecord, PendingRecord, StreamHead, StreamRecord, decoded,
};
use netdb_replication::RequestError;

/// Stands for the writers of entries that come from elsewhere.
const FOREIGN_WRITER: u64 = 0;

/// A stream.
#[derive(Debug, Default)]
pub struct StreamImage {
    /// Its entries.
    pub entries: BTreeMap<StreamId, StreamFields>,
    /// The greatest id so far.
    pub last: StreamId,
    /// The greatest id that `XDEL` has deleted.
    pub deleted: StreamId,
    /// The number of entries so far.
    pub added: u64,
    /// Its groups by name.
    pub groups: BTreeMap<Bytes, GroupImage>,
}

/// A consumer group.
#[derive(Debug, Default)]
pub struct GroupImage {
    /// The last id that it has delivered.
    pub last: StreamId,
    /// How many entries it has read, if that is known.
    pub read: Option<u64>,
    /// When each consumer was last seen, and when it last got an entry.
    pub consumers: BTreeMap<Bytes, (u64, Option<u64>)>,
    /// The consumer of each pending entry, the time of its last delivery, and how many there were.
    pub pending: BTreeMap<StreamId, (Bytes, u64, u64)>,
}

impl StreamImage {
    /// The stream with these elements, which it sorts. None if they have what only a split leaves: two
    /// entries or two consumers for one id, or a late entry that a group has yet to deliver.
    pub fn of(elements: &mut [(Bytes, Bytes)]) -> Option<Self> {
        elements.sort_unstable();
        let (mut image, mut head, mut groups) =
            (Self::default(), StreamHead::default(), Vec::new());
        for (name, value) in &*elements {
            let (kind, mut rest) = (name.get(..1)?, name.slice(1..));
            match kind {
                HEAD => head = decoded(value).ok()?,
                GROUPS => {
                    let mut record: GroupRecord = decoded(value).ok()?;
                    record.forget(head.forgotten);
                    image.groups.insert(
                        rest,
                        GroupImage {
                            last: record.last,
                            read: record.read,
                            ..GroupImage::default()
                        },
                    );
                    groups.push(record);
                }
                CONSUMERS => {
                    let ConsumerRecord { seen_ms, active_ms } = decoded(value).ok()?;
                    group_in(&mut image.groups, &mut rest)?
                        .consumers
                        .insert(rest, (seen_ms, active_ms));
                }
                PENDING => {
                    let PendingRecord {
                        delivered_ms,
                        deliveries,
                    } = decoded(value).ok()?;
                    let (group, name) = (
                        group_in(&mut image.groups, &mut rest)?,
                        EntryName::parse(rest)?,
                    );
                    let twin = group
                        .pending
                        .insert(name.id, (name.consumer, delivered_ms, deliveries));
                    twin.is_none().then_some(())?;
                }
                ENTRIES => {
                    let EntryName { id, writer, .. } = EntryName::parse(rest)?;
                    let is_late = |of: &GroupRecord| {
                        id > of.start && id <= of.last && !of.uncovered(writer, (id, id)).is_empty()
                    };
                    let twin = image
                        .entries
                        .insert(id, EntryRecord::parse(value.clone()).ok()?.fields);
                    (twin.is_none() && !groups.iter().any(is_late)).then_some(())?;
                    head.last = head.last.max(id);
                }
                _ => {}
            }
        }
        (image.last, image.deleted, image.added) = (head.last, head.deleted, head.added);
        Some(image)
    }

    /// Passes the name and the value of each of its elements to `put`.
    pub fn put_elements(self, mut put: impl FnMut(&[u8], &[u8])) -> Result<(), RequestError> {
        let Self {
            last,
            deleted,
            added,
            ..
        } = self;
        let head = StreamHead {
            last,
            deleted,
            added,
            forgotten: last,
            ..StreamHead::default()
        };
        put(HEAD, &head.encoded()?);
        let named = |id, consumer| EntryName {
            id,
            writer: FOREIGN_WRITER,
            consumer,
        };
        let mut since = StreamId::MIN;
        for (id, fields) in self.entries {
            put(
                &named(id, Bytes::new()).entry(),
                &EntryRecord { since, fields }.encoded(),
            );
            since = id.next().unwrap_or(id);
        }
        for (
            group,
            GroupImage {
                last,
                read,
                mut consumers,
                pending,
            },
        ) in self.groups
        {
            let record = GroupRecord {
                start: last,
                last,
                read,
                ..GroupRecord::default()
            };
            put(&names::group(&group), &record.encoded()?);
            for (id, (consumer, delivered_ms, deliveries)) in pending {
                consumers
                    .entry(consumer.clone())
                    .or_insert((delivered_ms, None));
                let name = named(id, consumer);
                put(
                    &name.pending(&group),
                    &PendingRecord {
                        delivered_ms,
                        deliveries,
                    }
                    .encoded()?,
                );
                put(&name.held(&group), &[]);
            }
            for (name, (seen_ms, active_ms)) in consumers {
                put(
                    &names::consumer(&group, &name),
                    &ConsumerRecord { seen_ms, active_ms }.encoded()?,
                );
            }
        }
        Ok(())
    }
}

/// The group whose name is taken from the front of an element's name.
fn group_in<'a>(
    groups: &'a mut BTreeMap<Bytes, GroupImage>,
    name: &mut Bytes,
) -> Option<&'a mut GroupImage> {
    let length = name.try_get_u32().ok()? as usize;
    groups.get_mut(&(length <= name.len()).then(|| name.split_to(length))?)
}
