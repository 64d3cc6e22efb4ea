//! What elements take in an engine in memory, by the engine's own count.

use netdb_core::clock::ActorId;
use netdb_core::object::{CollectionKind, element_row};

use super::*;
use crate::engine::{Engine, Memory};

const COUNT: u64 = 5_000;

/// The bytes for each of [`COUNT`] elements of 16 bytes, which are written one by one and then deleted.
fn bytes_of_each(name: impl Fn(&Partition, u64) -> Bytes) -> u64 {
    let (engine, node) = (Arc::new(Memory::new()), NodeId(1));
    let actor = ActorId {
        node,
        incarnation: 1,
    };
    let mut copy = Partition::open(PartitionId(0), actor, engine.clone(), options()).unwrap();
    let (room, mut names) = (engine.room().unwrap(), Vec::new());
    for n in 0..COUNT {
        let name = name(&copy, n);
        let write = put("sixteen bytes...");
        copy.writer()
            .write(name.clone(), write, None, NOON_MS + n)
            .unwrap();
        names.push(name);
    }
    let each = room.bytes() / COUNT;
    verify(engine.reader(), PartitionId(0), options().keyspace).unwrap();
    for name in names {
        let deletion = copy
            .writer()
            .write(name, Write::Delete, None, NOON_MS + COUNT);
        assert!(deletion.unwrap().is_some());
    }
    assert!(room.bytes() < 1_000, "{} bytes are left", room.bytes());
    each
}

/// Redis takes 18 bytes for such an item, and 40 for such a field. A dot and its time may add 24.
#[test]
fn a_short_element_takes_at_most_twice_what_it_takes_in_redis() {
    let item = bytes_of_each(|copy, n| {
        let position = copy.position_stamp().behind(None, NOON_MS + n, 0);
        let list = CollectionKind::List.collection(b"list");
        [&list[..], &position].concat().into()
    });
    let field = bytes_of_each(|_, n| {
        let hash = CollectionKind::Hash.collection(format!("hash:{:012}", n / 8).as_bytes());
        element_row(&hash, format!("field{}", n % 8).as_bytes())
    });
    assert!(item <= 2 * 18 + 24, "{item} bytes for an item");
    assert!(field <= 2 * 40 + 24, "{field} bytes for a field");
}
