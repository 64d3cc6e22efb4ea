//! Writes files. Values get the plain encodings: Redis packs them when it loads them.

use std::collections::BTreeMap;

use bytes::{BufMut, Bytes};

use super::format::{self as tag, CRC, RdbChecksum};
use super::packed::Listpack;
use super::parts::{RdbGroup, RdbId, RdbPart, RdbValue};
use super::streams::SAME_FIELDS;

/// The weight of the entries in one block of a stream, which Redis keeps as it is: near its own.
const BLOCK_WEIGHT: usize = 16 * 1024;

/// A file that is being written.
pub struct RdbWriter {
    bytes: Vec<u8>,
    checksum: RdbChecksum,
    has_field_expiry: bool,
}

impl RdbWriter {
    /// A file for Redis 7.0 and Valkey, or with the expiries of fields one for Redis 7.4.
    pub fn new(has_field_expiry: bool) -> Self {
        let version = if has_field_expiry {
            tag::VERSION_REDIS_7_4
        } else {
            tag::VERSION_REDIS_7
        };
        Self {
            bytes: format!("REDIS{version:04}").into_bytes(),
            checksum: CRC.digest(),
            has_field_expiry,
        }
    }

    /// Adds a library of functions.
    pub fn library(&mut self, source: &[u8]) {
        self.bytes.push(tag::LIBRARY);
        put_string(&mut self.bytes, source);
    }

    /// Begins a database.
    pub fn database(&mut self, number: u64) {
        self.bytes.push(tag::DATABASE);
        put_length(&mut self.bytes, number);
    }

    /// Adds a key, if it has a value. Returns the number of fields whose expiry was left out.
    pub fn key(&mut self, key: &[u8], value: &RdbValue) -> usize {
        let Some(first) = value.parts().first() else {
            return 0;
        };
        if let Some(end) = value.ends_at_ms() {
            self.bytes.push(tag::EXPIRY_MS);
            self.bytes.put_u64_le(end);
        }
        let (tag, left_out) = match field_ends(value.parts()).count() {
            1.. if self.has_field_expiry => (tag::HASH_EXPIRY, 0),
            count => (type_of(first), count),
        };
        self.bytes.push(tag);
        put_string(&mut self.bytes, key);
        put_value(&mut self.bytes, tag, value.parts());
        left_out
    }

    /// The bytes since the last call.
    pub fn take(&mut self) -> Vec<u8> {
        self.checksum.update(&self.bytes);
        std::mem::take(&mut self.bytes)
    }

    /// The last bytes.
    pub fn finish(mut self) -> Vec<u8> {
        self.bytes.push(tag::END);
        let mut bytes = self.take();
        bytes.put_u64_le(self.checksum.finalize());
        bytes
    }
}

pub(super) fn type_of(part: &RdbPart) -> u8 {
    match part {
        RdbPart::Text(_) => tag::STRING,
        RdbPart::Item(_) => tag::LIST,
        RdbPart::Member(_) => tag::SET,
        RdbPart::Scored(..) => tag::ZSET,
        RdbPart::Field(..) => tag::HASH,
        RdbPart::Entry(..) | RdbPart::Stream { .. } | RdbPart::Group(_) => tag::STREAM_COUNTED,
    }
}

fn field_ends(parts: &[RdbPart]) -> impl Iterator<Item = u64> {
    parts.iter().filter_map(|part| match part {
        RdbPart::Field(.., end) => *end,
        _ => None,
    })
}

pub(super) fn put_value(out: &mut Vec<u8>, tag: u8, parts: &[RdbPart]) {
    let first_end = field_ends(parts).min().filter(|_| tag == tag::HASH_EXPIRY);
    if let Some(end) = first_end {
        out.put_u64_le(end);
    }
    let (mut length, mut first) = (0, (0, 0));
    match tag {
        tag::STRING => {}
        tag::STREAM | tag::STREAM_COUNTED | tag::STREAM_ACTIVE => {
            (length, first) = put_entries(out, parts)
        }
        _ => put_length(out, parts.len() as u64),
    }
    for part in parts {
        match part {
            RdbPart::Text(word) | RdbPart::Item(word) | RdbPart::Member(word) => {
                put_string(out, word)
            }
            RdbPart::Scored(member, score) => {
                put_string(out, member);
                match *score {
                    _ if tag == tag::ZSET => out.put_f64_le(*score),
                    f64::INFINITY => out.put_u8(254),
                    f64::NEG_INFINITY => out.put_u8(255),
                    _ => put_string(out, format!("{score:?}").as_bytes()),
                }
            }
            RdbPart::Field(name, value, end) => {
                if let Some(first) = first_end {
                    put_length(out, end.map_or(0, |end| end - first + 1));
                }
                put_string(out, name);
                put_string(out, value);
            }
            RdbPart::Entry(..) => {}
            RdbPart::Stream {
                last,
                deleted,
                added,
            } => {
                put_length(out, length);
                put_id(out, *last);
                if tag >= tag::STREAM_COUNTED {
                    put_id(out, first);
                    put_id(out, *deleted);
                    put_length(out, length.max(*added));
                }
                put_length(out, parts.len() as u64 - length - 1);
            }
            RdbPart::Group(group) => put_group(out, group, tag),
        }
    }
}

/// Returns the number of entries, and the first id.
fn put_entries(out: &mut Vec<u8>, parts: &[RdbPart]) -> (u64, RdbId) {
    let (mut entries, mut weight) = (Vec::new(), 0);
    for part in parts {
        if let RdbPart::Entry(id, words) = part {
            entries.push((weight / BLOCK_WEIGHT, *id, words));
            weight += part.weight();
        }
    }
    let blocks = entries.chunk_by(|a, b| a.0 == b.0);
    put_length(out, blocks.clone().count() as u64);
    for block in blocks {
        let (_, base, first) = block[0];
        let fields = first.iter().step_by(2);
        let mut pack = Listpack::default();
        [block.len(), 0, fields.len()]
            .into_iter()
            .for_each(|count| pack.number(count as u64));
        fields.clone().for_each(|field| pack.text(field));
        pack.number(0);
        for (_, id, words) in block {
            let is_same = words.iter().step_by(2).eq(fields.clone());
            let pairs = words.len() as u64 / 2;
            pack.number(if is_same { SAME_FIELDS } else { 0 });
            pack.number(id.0.wrapping_sub(base.0));
            pack.number(id.1.wrapping_sub(base.1));
            // An entry ends with the number of its words, for reading backwards.
            if is_same {
                words
                    .iter()
                    .skip(1)
                    .step_by(2)
                    .for_each(|value| pack.text(value));
                pack.number(3 + pairs);
            } else {
                pack.number(pairs);
                words.iter().for_each(|word| pack.text(word));
                pack.number(4 + 2 * pairs);
            }
        }
        put_string(out, &raw(base));
        put_string(out, &pack.finish());
    }
    (
        entries.len() as u64,
        entries.first().map_or((0, 0), |entry| entry.1),
    )
}

fn put_group(out: &mut Vec<u8>, group: &RdbGroup, tag: u8) {
    put_string(out, &group.name);
    put_id(out, group.last);
    put_length(out, group.read.unwrap_or(u64::MAX));
    let mut owned: BTreeMap<&Bytes, Vec<RdbId>> = group
        .consumers
        .keys()
        .map(|name| (name, Vec::new()))
        .collect();
    put_length(out, group.pending.len() as u64);
    for (id, pending) in &group.pending {
        out.put_slice(&raw(*id));
        out.put_u64_le(pending.delivered_ms);
        put_length(out, pending.deliveries);
        owned.entry(&pending.consumer).or_default().push(*id);
    }
    put_length(out, owned.len() as u64);
    for (name, ids) in owned {
        put_string(out, name);
        let (seen_ms, active_ms) = *group.consumers.get(name).unwrap_or(&(0, Some(0)));
        out.put_u64_le(seen_ms);
        if tag >= tag::STREAM_ACTIVE {
            out.put_u64_le(active_ms.unwrap_or(u64::MAX));
        }
        put_length(out, ids.len() as u64);
        out.extend(ids.into_iter().flat_map(raw));
    }
}

fn raw(id: RdbId) -> [u8; 16] {
    (u128::from(id.0) << 64 | u128::from(id.1)).to_be_bytes()
}

fn put_id(out: &mut Vec<u8>, id: RdbId) {
    put_length(out, id.0);
    put_length(out, id.1);
}

fn put_length(out: &mut Vec<u8>, length: u64) {
    match length {
        ..0x40 => out.put_u8(length as u8),
        0x40..0x4000 => out.put_u16(0x4000 | length as u16),
        0x4000..0x1_0000_0000 => out.put_uint(0x80 << 32 | length, 5),
        _ => {
            out.put_u8(0x81);
            out.put_u64(length);
        }
    }
}

pub(super) fn put_string(out: &mut Vec<u8>, string: &[u8]) {
    put_length(out, string.len() as u64);
    out.put_slice(string);
}
