//! The names of the elements of a stream.
//!
//! ```text
//! head       00
//! group      01 GROUP
//! consumer   02 GROUP' CONSUMER               NAME': its length in 4 bytes, then the name
//! pending    03 GROUP' ID WRITER CONSUMER     ID: 16 bytes, WRITER: 8
//! held       04 GROUP' CONSUMER' ID WRITER    the same by consumer, without a value
//! entry      05 ID WRITER
//! ```
//!
//! The two elements of a pending entry are always written together, so they merge alike.

use bytes::{Buf, Bytes};
use netdb_core::object::{StreamFields, StreamId};

use super::records::{
    ConsumerRecord, EntryRecord, GroupRecord, PendingRecord, StreamHead, decoded,
};

pub(super) const HEAD: &[u8] = &[0];
pub(super) const GROUPS: &[u8] = &[1];
pub(super) const CONSUMERS: &[u8] = &[2];
pub(super) const PENDING: &[u8] = &[3];
const HELD: &[u8] = &[4];
pub(super) const ENTRIES: &[u8] = &[5];

/// What follows the prefix in the name of an entry, or of a pending or held one.
#[derive(Clone, Debug)]
pub(super) struct EntryName {
    pub(super) id: StreamId,
    pub(super) writer: u64,
    /// Empty except in the name of a pending entry.
    pub(super) consumer: Bytes,
}

impl EntryName {
    pub(super) fn parse(mut rest: Bytes) -> Option<Self> {
        Some(Self {
            id: StreamId::take(&mut rest)?,
            writer: rest.try_get_u64().ok()?,
            consumer: rest,
        })
    }

    pub(super) fn held_by(&self, consumer: &Bytes) -> Self {
        Self {
            consumer: consumer.clone(),
            ..*self
        }
    }

    pub(super) fn entry(&self) -> Vec<u8> {
        self.between(ENTRIES, &[])
    }

    pub(super) fn pending(&self, group: &[u8]) -> Vec<u8> {
        self.between(&pending_of(group), &self.consumer)
    }

    pub(super) fn held(&self, group: &[u8]) -> Vec<u8> {
        self.between(&held_by(group, &self.consumer), &[])
    }

    fn between(&self, prefix: &[u8], suffix: &[u8]) -> Vec<u8> {
        [
            prefix,
            &self.id.to_bytes(),
            &self.writer.to_be_bytes(),
            suffix,
        ]
        .concat()
    }
}

pub(super) fn group(name: &[u8]) -> Vec<u8> {
    [GROUPS, name].concat()
}

pub(super) fn consumer(group: &[u8], name: &[u8]) -> Vec<u8> {
    [&consumers_of(group), name].concat()
}

pub(super) fn consumers_of(group: &[u8]) -> Vec<u8> {
    within(CONSUMERS, group)
}

pub(super) fn pending_of(group: &[u8]) -> Vec<u8> {
    within(PENDING, group)
}

pub(super) fn held_in(group: &[u8]) -> Vec<u8> {
    within(HELD, group)
}

pub(super) fn held_by(group: &[u8], consumer: &[u8]) -> Vec<u8> {
    within(&held_in(group), consumer)
}

fn within(prefix: &[u8], name: &[u8]) -> Vec<u8> {
    [prefix, &(name.len() as u32).to_be_bytes(), name].concat()
}

/// The id in the name of an entry.
pub(super) fn id_of_entry(name: &[u8]) -> Option<StreamId> {
    StreamId::take(&mut name.strip_prefix(ENTRIES)?)
}

/// The first name behind all that begin with `prefix`.
pub(super) fn behind(prefix: &[u8]) -> Vec<u8> {
    let mut name = prefix.to_vec();
    while name.pop_if(|last| *last == u8::MAX).is_some() {}
    if let Some(last) = name.last_mut() {
        *last += 1;
    }
    name
}

/// Whether a stream can have this element.
pub fn is_stream_element(name: &[u8], value: &[u8]) -> bool {
    fn skip_name(mut rest: &[u8]) -> Option<&[u8]> {
        let length = rest.try_get_u32().ok()?;
        rest.get(length as usize..)
    }
    let parse = |rest: &[u8]| EntryName::parse(Bytes::copy_from_slice(rest));
    let is_bare =
        |rest| parse(rest).is_some_and(|name| name.consumer.is_empty() && name.id > StreamId::MIN);
    match name.split_at_checked(1) {
        Some((HEAD, [])) => decoded::<StreamHead>(value).is_ok(),
        Some((GROUPS, _)) => decoded::<GroupRecord>(value).is_ok(),
        Some((CONSUMERS, rest)) => {
            skip_name(rest).is_some() && decoded::<ConsumerRecord>(value).is_ok()
        }
        Some((PENDING, rest)) => {
            skip_name(rest).and_then(parse).is_some() && decoded::<PendingRecord>(value).is_ok()
        }
        Some((HELD, rest)) => {
            skip_name(rest).and_then(skip_name).is_some_and(is_bare) && value.is_empty()
        }
        Some((ENTRIES, rest)) => {
            let entry = EntryRecord::parse(Bytes::copy_from_slice(value));
            is_bare(rest)
                && entry.is_ok_and(|entry| {
                    entry.fields.0.len() <= StreamFields::BYTES_MAX && entry.fields.are_pairs()
                })
        }
        _ => false,
    }
}
