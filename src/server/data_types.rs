//! The types of values, one row each: what commands that work on every type must know of it.
//!
//! A new type has a [`CollectionKind`], a row here, and its commands under `commands`.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Score};
use netdb_node::request::{CollectionWrite, OrderedWrite, Side};
use netdb_resp::Value;

/// One type of value.
#[derive(Debug)]
pub struct DataType {
    /// Redis's name, which `TYPE` returns.
    pub name: &'static str,
    /// The kind of its elements; none for strings, to which the fields about elements do not apply.
    pub kind: Option<CollectionKind>,
    /// Whether each element has a value.
    pub has_values: bool,
    /// The value of an element in a reply.
    pub show: fn(Bytes) -> Value,
    /// The byte for this type in the payload of `DUMP`.
    pub payload_tag: u8,
    /// How Redis stores many elements, for `OBJECT ENCODING`.
    pub encoding: &'static str,
    /// Most elements that Redis stores in one block, a `listpack`, if they are short.
    pub packed_max: u64,
    /// The command that returns elements, for people who must copy them in steps.
    pub scan: &'static str,
    /// The command that adds elements.
    pub put: &'static str,
    /// The class of its keyspace events, as in `pubsub::keyspace_events`.
    pub event_class: u16,
    /// The keyspace event of a change to elements. Commands of several steps publish their own.
    pub event: fn(&CollectionWrite) -> &'static str,
}

/// Whether a member, or a field with its value, is short enough for a `listpack` of Redis.
pub fn fits_listpack(name: &[u8], value: &[u8]) -> bool {
    const PACKED_ELEMENT_BYTES_MAX: usize = 64;
    name.len().max(value.len()) <= PACKED_ELEMENT_BYTES_MAX
}

/// Every type.
pub static DATA_TYPES: [DataType; 6] = [
    DataType {
        name: "string",
        kind: None,
        has_values: false,
        show: Value::Bulk,
        payload_tag: 0,
        encoding: "raw",
        packed_max: 0,
        scan: "GET",
        put: "SET",
        event_class: 1 << 1,
        event: |_| "set",
    },
    DataType {
        name: "hash",
        kind: Some(CollectionKind::Hash),
        has_values: true,
        show: Value::Bulk,
        payload_tag: 1,
        encoding: "hashtable",
        packed_max: 512,
        scan: "HSCAN",
        put: "HSET",
        event_class: 1 << 4,
        event: |write| match write {
            CollectionWrite::Remove { .. } | CollectionWrite::Pop { .. } => "hdel",
            CollectionWrite::Add { whole: true, .. } => "hincrby",
            CollectionWrite::Add { whole: false, .. } => "hincrbyfloat",
            _ => "hset",
        },
    },
    DataType {
        name: "set",
        kind: Some(CollectionKind::Set),
        has_values: false,
        show: Value::Bulk,
        payload_tag: 2,
        encoding: "hashtable",
        packed_max: 128,
        scan: "SSCAN",
        put: "SADD",
        event_class: 1 << 3,
        event: |write| match write {
            CollectionWrite::Remove { .. } => "srem",
            CollectionWrite::Pop { .. } => "spop",
            _ => "sadd",
        },
    },
    DataType {
        name: "list",
        kind: Some(CollectionKind::List),
        has_values: true,
        show: Value::Bulk,
        payload_tag: 3,
        encoding: "quicklist",
        packed_max: 4_092,
        scan: "LRANGE",
        put: "RPUSH",
        event_class: 1 << 2,
        event: |write| match write {
            CollectionWrite::Ordered(OrderedWrite::Push { side, .. }) => push_event(*side),
            _ => "lset",
        },
    },
    DataType {
        name: "zset",
        kind: Some(CollectionKind::SortedSet),
        has_values: true,
        show: shown_score,
        payload_tag: 4,
        encoding: "skiplist",
        packed_max: 128,
        scan: "ZSCAN",
        put: "ZADD",
        event_class: 1 << 5,
        event: |write| match write {
            CollectionWrite::Remove { .. } => "zrem",
            CollectionWrite::Ordered(OrderedWrite::Increase { .. }) => "zincr",
            _ => "zadd",
        },
    },
    DataType {
        name: "stream",
        kind: Some(CollectionKind::Stream),
        has_values: true,
        show: Value::Bulk,
        payload_tag: 5,
        encoding: "stream",
        packed_max: 0,
        scan: "XRANGE",
        put: "XADD",
        event_class: 1 << 7,
        event: |_| "xadd",
    },
];

/// The value of a member of a sorted set in a reply.
pub fn shown_score(value: Bytes) -> Value {
    Score::of_value(&value).map_or(Value::Null, |score| Value::Double(score.get()))
}

/// The keyspace event of a push to a list.
pub fn push_event(side: Side) -> &'static str {
    match side {
        Side::First => "lpush",
        Side::Last => "rpush",
    }
}

/// The keyspace event of a pop from a list or a sorted set.
pub fn pop_event(kind: CollectionKind, side: Side) -> &'static str {
    match (kind, side) {
        (CollectionKind::List, Side::First) => "lpop",
        (CollectionKind::List, Side::Last) => "rpop",
        (_, Side::First) => "zpopmin",
        (_, Side::Last) => "zpopmax",
    }
}

impl DataType {
    /// The type with elements of that kind; strings for none.
    pub fn of(kind: Option<CollectionKind>) -> &'static Self {
        let mut types = DATA_TYPES.iter();
        types.find(|one| one.kind == kind).unwrap_or(&DATA_TYPES[0])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_elements_has_its_row() {
        for kind in CollectionKind::ALL {
            assert_eq!(DataType::of(Some(kind)).kind, Some(kind));
        }
        for (n, one) in DATA_TYPES.iter().enumerate() {
            let same = |other: &&DataType| {
                let same_tag = other.payload_tag == one.payload_tag;
                same_tag || other.name == one.name || other.event_class == one.event_class
            };
            assert_eq!(DATA_TYPES.iter().filter(same).count(), 1, "row {n}");
        }
    }
}
