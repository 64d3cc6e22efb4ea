//! The types of values, one row each: what commands that work on every type must know of it.
//!
//! A new type has a [`CollectionKind`], a row here, and its commands in a file of `commands/types`.

use crate::node::request::CollectionWrite;
use crate::object::CollectionKind;

/// One type of value.
#[derive(Debug)]
pub(super) struct DataType {
    /// Redis's name, which `TYPE` returns.
    pub(super) name: &'static str,
    /// The kind of its elements; none for strings, to which the fields about elements do not apply.
    pub(super) kind: Option<CollectionKind>,
    /// Whether each element has a value.
    pub(super) has_values: bool,
    /// The byte for this type in the payload of `DUMP`.
    pub(super) payload_tag: u8,
    /// How Redis stores many elements, for `OBJECT ENCODING`.
    pub(super) encoding: &'static str,
    /// Most elements that Redis stores in one block, a `listpack`, if they are short.
    pub(super) packed_max: u64,
    /// The commands that return and add elements, for people who must copy them in steps.
    pub(super) scan: &'static str,
    pub(super) put: &'static str,
    /// The class of its keyspace events, as in `pubsub::keyspace_events`.
    pub(super) event_class: u16,
    /// The keyspace event of a change to elements.
    pub(super) event: fn(&CollectionWrite) -> &'static str,
}

pub(super) static DATA_TYPES: [DataType; 3] = [
    DataType {
        name: "string",
        kind: None,
        has_values: false,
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
        payload_tag: 1,
        encoding: "hashtable",
        packed_max: 128,
        scan: "HSCAN",
        put: "HSET",
        event_class: 1 << 4,
        event: |write| match write {
            CollectionWrite::Put { .. } => "hset",
            CollectionWrite::Add { whole: true, .. } => "hincrby",
            CollectionWrite::Add { whole: false, .. } => "hincrbyfloat",
            _ => "hdel",
        },
    },
    DataType {
        name: "set",
        kind: Some(CollectionKind::Set),
        has_values: false,
        payload_tag: 2,
        encoding: "hashtable",
        packed_max: 0,
        scan: "SSCAN",
        put: "SADD",
        event_class: 1 << 3,
        event: |write| match write {
            CollectionWrite::Put { .. } | CollectionWrite::Add { .. } => "sadd",
            CollectionWrite::Pop { .. } => "spop",
            _ => "srem",
        },
    },
];

impl DataType {
    /// The type with elements of that kind; strings for none.
    pub(super) fn of(kind: Option<CollectionKind>) -> &'static Self {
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
