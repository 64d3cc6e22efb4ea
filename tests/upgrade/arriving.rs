//! Work that a partition does in steps, interrupted when its node stopped: taking in another copy,
//! or removing the rows of a deleted range. The records of this work have their own formats.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_disk::DiskEngine;
use netdb_store::engine::Engine;
use netdb_store::exchange::{FullRequest, NameRange};
use netdb_store::{
    Applied, FullChunk, FullSource, MemoryBudget, Options, Partition, TakenIn, Write, verify,
};
use tempfile::TempDir;

const ARRIVING: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/f7b3508/arriving.tar.gz"
);

const REMOVING: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/4719607/removing.tar.gz"
);

pub const PARTITION: PartitionId = PartitionId(0);

const KEYS: usize = 600;

pub const NOON_MS: u64 = 43_200_000;

pub fn options() -> Options {
    Options {
        keyspace: Keyspace::by_hash(1, 0),
        stage_memory_max: 0,
        ..Options::default()
    }
}

/// Opens a directory; `opening` is a new number for each opening.
pub fn open(directory: &Path, opening: u64) -> (Arc<DiskEngine>, Partition) {
    let engine = Arc::new(DiskEngine::open(directory, MemoryBudget::new(0)).unwrap());
    engine.place_by(options().keyspace).unwrap();
    let actor = ActorId {
        node: NodeId(opening),
        incarnation: opening,
    };
    let partition = Partition::open(PARTITION, actor, engine.clone(), options()).unwrap();
    (engine, partition)
}

fn key(n: usize) -> Bytes {
    format!("key {n}").into()
}

fn put(partition: &mut Partition, n: usize) {
    let put = Write::Put {
        value: key(n),
        expire_at_ms: None,
    };
    partition
        .writer()
        .write(key(n), put, None, NOON_MS)
        .unwrap();
}

pub fn unpack(sample: &str) -> TempDir {
    let directory = TempDir::new().unwrap();
    let tar = |words: &[&str]| Command::new("tar").args(words).status().unwrap().success();
    let path = directory.path().to_str().unwrap();
    assert!(tar(&["-xzf", sample, "-C", path]));
    directory
}

/// Packs a directory that no process has open.
pub fn pack(directory: &Path, sample: &str) {
    std::fs::create_dir_all(Path::new(sample).parent().unwrap()).unwrap();
    let packed = Command::new("tar")
        .args(["-czf", sample, "-C"])
        .arg(directory)
        .arg(".")
        .status();
    assert!(packed.unwrap().success());
}

#[test]
fn what_was_being_removed_goes_on() {
    let directory = unpack(REMOVING);
    let (engine, mut partition) = open(directory.path(), 3);
    let check = || verify(engine.reader(), PARTITION, options().keyspace).unwrap();
    assert!(partition.rows().is_removing());
    let left = check().keys;
    assert!(left > 1 && left < KEYS as u64, "{left}");
    let shows =
        |partition: &Partition, n| partition.rows().read(&key(n), NOON_MS).unwrap().is_some();
    for n in 0..KEYS {
        assert_eq!(
            shows(&partition, n),
            n == KEYS - 1,
            "written after the range was deleted"
        );
    }
    while partition.take_in(NOON_MS).unwrap() != TakenIn::Nothing {}
    assert_eq!(check().keys, 1);
    assert!(shows(&partition, KEYS - 1));
}

/// How the sample `REMOVING` was made.
#[test]
#[ignore = "writes a sample"]
fn record_removing() {
    let directory = TempDir::new().unwrap();
    let (engine, mut partition) = open(directory.path(), 1);
    (0..KEYS).for_each(|n| put(&mut partition, n));
    let everything = NameRange {
        after: Bytes::new(),
        until: None,
    };
    assert!(partition.delete_range(everything).unwrap().is_some());
    put(&mut partition, KEYS - 1);
    for _ in 0..3 {
        assert_eq!(partition.take_in(NOON_MS).unwrap(), TakenIn::Some);
    }
    engine.fsync().unwrap();
    engine.settle().unwrap();
    drop((engine, partition));
    pack(directory.path(), REMOVING);
}

#[test]
fn what_was_being_taken_in_goes_on() {
    let directory = unpack(ARRIVING);
    let (engine, mut partition) = open(directory.path(), 3);
    let check = || verify(engine.reader(), PARTITION, options().keyspace).unwrap();
    assert!(partition.rows().is_arriving());
    assert!(check().keys < KEYS as u64);
    while partition.take_in(NOON_MS).unwrap() != TakenIn::Nothing {}
    assert_eq!(check().keys, KEYS as u64);
    for n in 0..KEYS {
        let found = partition.rows().read(&key(n), NOON_MS).unwrap().unwrap();
        assert_eq!(found.value, key(n));
    }
}

/// How the sample `ARRIVING` was made.
#[test]
#[ignore = "writes a sample"]
fn record() {
    let directories = [1, 2].map(|_| TempDir::new().unwrap());
    let (_source, mut one) = open(directories[0].path(), 1);
    let (engine, mut other) = open(directories[1].path(), 2);
    (0..KEYS).for_each(|n| put(&mut one, n));
    let request = FullRequest {
        partition: PARTITION,
        asker: other.actor(),
        clock: Clock::new(),
    };
    let mut source = FullSource::of(one.rows(), &request, 1).unwrap();
    for sequence in 0.. {
        match source.chunk(sequence).unwrap().unwrap() {
            FullChunk::Rows(rows) => drop(other.stage(rows).unwrap()),
            FullChunk::End(end) => {
                assert_eq!(other.apply_full(end, NOON_MS).unwrap(), Applied::Arriving);
                break;
            }
        }
    }
    for _ in 0..3 {
        assert_eq!(other.take_in(NOON_MS).unwrap(), TakenIn::Some);
    }
    engine.fsync().unwrap();
    engine.settle().unwrap();
    drop((engine, other));
    pack(directories[1].path(), ARRIVING);
}
