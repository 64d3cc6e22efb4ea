//! Fields that expire, in a data directory of format 6, and with a function in a backup of format 3.

use std::path::Path;

use netdb_core::object::CollectionKind::Hash;
use netdb_core::object::element_row;
use netdb_resp::Value;
use netdb_store::engine::Engine;
use netdb_store::{Write, verify};
use tempfile::TempDir;

use super::arriving::{NOON_MS, PARTITION, open, options, unpack};
use crate::support::{Cluster, Node, call, finish, netdb};

const SAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/fields/store.tar.gz"
);

const BACKUP: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/fields/data.backup"
);

/// Writes a field that lasts, and a text and a number that expire one after the other.
fn fill() -> TempDir {
    let directory = TempDir::new().unwrap();
    let (engine, mut partition) = open(directory.path(), 1);
    let mut write = |field: &str, write| {
        let row = element_row(&Hash.collection(b"key"), field.as_bytes());
        partition.writer().write(row, write, None, NOON_MS).unwrap();
    };
    for field in ["plain", "text", "5"] {
        let put = Write::Put {
            value: field.into(),
            expire_at_ms: None,
        };
        write(field, put);
    }
    for (field, at_ms) in [("text", NOON_MS + 1), ("5", NOON_MS + 2)] {
        let expire_at_ms = Some(at_ms);
        write(field, Write::End { expire_at_ms });
    }
    engine.fsync().unwrap();
    engine.settle().unwrap();
    directory
}

fn check(directory: &Path) {
    let (engine, partition) = open(directory, 2);
    verify(engine.reader(), PARTITION, options().keyspace).unwrap();
    for (later_ms, count) in [(0, 3), (1, 2), (2, 1)] {
        let expiry = partition.keys().expiry(b"key", NOON_MS + later_ms).unwrap();
        assert_eq!(
            partition
                .keys()
                .count_elements(Hash, b"key", &expiry)
                .unwrap(),
            count
        );
    }
}

#[test]
fn fields_that_expire_are_read_after_a_restart() {
    check(fill().path());
}

#[test]
fn the_sample_is_read() {
    check(unpack(SAMPLE).path());
}

fn transfer(command: &str, node: &Node) {
    let client = node.ports.client.to_string();
    let output = finish(&mut netdb([command, "--node", &client, BACKUP]), "");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn the_backup_brings_the_field_and_the_function() {
    let cluster = Cluster::start(1);
    transfer("restore", &cluster.nodes[0]);
    assert_eq!(
        call(&cluster.nodes[0], "FCALL ends 1 h"),
        Value::Integer(4_102_444_800)
    );
}

#[test]
#[ignore = "writes a sample"]
fn record_backup() {
    let cluster = Cluster::start(1);
    let library = "#!lua name=sample\nredis.register_function('ends', function(keys) \
                   return redis.call('HEXPIRETIME', keys[1], 'FIELDS', 1, 'f')[1] end)";
    cluster.nodes[0].call(&["FUNCTION", "LOAD", library]);
    call(&cluster.nodes[0], "HSETEX h EXAT 4102444800 FIELDS 1 f v");
    transfer("backup", &cluster.nodes[0]);
}
