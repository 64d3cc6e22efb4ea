//! Fields that expire, in a data directory of format 6.

use std::fs;
use std::path::Path;

use netdb::object::CollectionKind::Hash;
use netdb::object::element_row;
use netdb::store::engine::Engine;
use netdb::store::{Write, verify};
use tempfile::TempDir;

use super::arriving::{NOON_MS, PARTITION, open, options, pack, unpack};

const SAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/fields/store.tar.gz"
);

/// Writes a field that lasts, and a text and a number that expire one after the other.
fn fill() -> TempDir {
    let directory = TempDir::new().unwrap();
    let (engine, mut partition) = open(directory.path(), 1);
    let mut write = |field: &str, write| {
        let row = element_row(&Hash.collection(b"key"), field.as_bytes());
        partition.write(row, write, None, NOON_MS).unwrap();
        fs::read_to_string(directory.path().join("FORMAT")).unwrap()
    };
    for field in ["plain", "text", "5"] {
        let put = Write::Put {
            value: field.into(),
            expire_at_ms: None,
        };
        assert_eq!(write(field, put), "netdb data 4\n");
    }
    for (field, at_ms) in [("text", NOON_MS + 1), ("5", NOON_MS + 2)] {
        let expire_at_ms = Some(at_ms);
        assert_eq!(write(field, Write::End { expire_at_ms }), "netdb data 6\n");
    }
    engine.fsync().unwrap();
    engine.settle().unwrap();
    directory
}

fn check(directory: &Path) {
    let (engine, partition) = open(directory, 2);
    verify(engine.reader(), PARTITION, options().keyspace).unwrap();
    for (later_ms, count) in [(0, 3), (1, 2), (2, 1)] {
        let expiry = partition.expiry(b"key", NOON_MS + later_ms).unwrap();
        assert_eq!(
            partition.count_elements(Hash, b"key", &expiry).unwrap(),
            count
        );
    }
}

#[test]
fn the_first_field_that_expires_raises_the_format() {
    check(fill().path());
}

#[test]
fn the_sample_is_read() {
    check(unpack(SAMPLE).path());
}

/// How the sample was made.
#[test]
#[ignore = "writes a sample"]
fn record() {
    pack(fill().path(), SAMPLE);
}
