//! Data of a later release is refused, and nothing is changed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::formats::{DIRECTORY, RECORD};
use netdb_store::{Options, Partition, Write};
use xxhash_rust::xxh3::xxh3_64;

use super::places::{clock_place, mark_place, partition_place, row_place};
use super::records::seal_record;
use super::*;

const PARTITION: PartitionId = PartitionId(0);

const ACTOR: ActorId = ActorId {
    node: NodeId(1),
    incarnation: 1,
};

fn placed() -> Keys {
    Keys {
        partitions: 1,
        ..Keys::default()
    }
}

fn how() -> Repair {
    Repair {
        keyspace: Some(placed()),
        // This setting does not apply to data of a later release.
        accept_loss: true,
        now_s: 0,
        incarnation: 1,
    }
}

fn filled(dir: &Path) -> Arc<DiskEngine> {
    let engine = Arc::new(DiskEngine::open(dir, MemoryBudget::new(0)).unwrap());
    engine.place_by(placed()).unwrap();
    let options = Options {
        keyspace: placed(),
        ..Options::default()
    };
    let mut partition = Partition::open(PARTITION, ACTOR, engine.clone(), options).unwrap();
    let put = Write::Put {
        value: Bytes::from_static(b"value"),
        expire_at_ms: None,
    };
    partition
        .writer()
        .write(Bytes::from_static(b"a"), put, None, 1)
        .unwrap();
    engine.put_metadata(b"a note").unwrap();
    engine.fsync().unwrap();
    engine
}

/// A record as a later release may write it: only its first byte and its checksum are as today.
fn next_record(place: &[u8]) -> Vec<u8> {
    let next = u8::try_from(RECORD.newest + 1).unwrap();
    let mut record = vec![next, 1, 2, 3];
    let checksum = crc32c::crc32c_append(crc32c::crc32c(place), &record);
    record.extend_from_slice(&checksum.to_le_bytes());
    record
}

/// A hash of each file except the lock. The files of the database are optional, because an opening
/// changes them, though not what they store.
fn content(dir: &Path, with_database: bool) -> BTreeMap<String, u64> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        if path.is_dir() && (with_database || name != "fjall") {
            let below = content(&path, with_database).into_iter();
            all.extend(below.map(|(below, hash)| (format!("{name}/{below}"), hash)));
        } else if path.is_file() && name != "LOCK" {
            all.insert(name, xxh3_64(&fs::read(&path).unwrap()));
        }
    }
    all
}

#[track_caller]
fn refused(what: &str, done: Result<(), EngineError>) {
    let error = done.expect_err(what);
    let said = error.to_string();
    assert!(
        error.is_format() && said.contains("too new"),
        "{what}: {said}"
    );
}

/// Checks that everything that reads or repairs a directory refuses this one.
#[track_caller]
fn check_all_refuse(what: &str, dir: &Path, with_database: bool) {
    let before = content(dir, with_database);
    let opened = open_or_repair(dir, MemoryBudget::new(0), placed(), &how());
    refused(what, opened.map(drop));
    let scratch = tempfile::tempdir().unwrap();
    let scratch = scratch.path().join("scratch");
    refused(
        what,
        examine(dir, &scratch, Some(placed()), &mut |_, _, _| {}).map(drop),
    );
    refused(what, repair(dir, &how(), &mut |_, _, _| {}).map(drop));
    assert_eq!(content(dir, with_database), before, "{what}");
}

#[test]
fn a_directory_of_the_next_format_is_left_as_it_is() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path();
    drop(filled(dir));
    let next = format!("netdb data {}\n", DIRECTORY.newest + 1);
    fs::write(dir.join("FORMAT"), next).unwrap();
    // The files of an interrupted repair belong to the later release, too.
    fs::create_dir(dir.join("rebuilding")).unwrap();
    check_all_refuse("FORMAT", dir, true);
    // A later release may name its database differently.
    fs::rename(dir.join("fjall"), dir.join("database")).unwrap();
    check_all_refuse("FORMAT without a database", dir, true);
}

#[test]
fn a_file_of_the_next_format_is_left_as_it_is() {
    for (name, place) in [
        ("SYNCED", "synced"),
        ("KEYSPACE", "keyspace"),
        ("REPLICAS", "replicas"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        drop(filled(dir.path()));
        fs::write(dir.path().join(name), next_record(place.as_bytes())).unwrap();
        check_all_refuse(name, dir.path(), false);
    }
    let dir = tempfile::tempdir().unwrap();
    let engine = filled(dir.path());
    fs::write(dir.path().join("ROSTER"), next_record(b"roster")).unwrap();
    refused("ROSTER", engine.metadata().map(drop));
}

#[test]
fn a_record_that_is_unknown_is_no_damage() {
    let (sum, clock) = (partition_place(PARTITION), clock_place(PARTITION, ACTOR));
    let mark = mark_place(PARTITION, places::Mark::Rebuilding);
    let unknown_mark = [&mark[..2], &[99]].concat();
    type In = fn(&view::Keyspaces) -> &crate::tables::TableTree;
    let planted: [(&str, In, &[u8], Vec<u8>); 5] = [
        ("sum", |all| &all.sums, &sum, next_record(&sum)),
        ("clock", |all| &all.clock, &clock, next_record(&clock)),
        ("mark", |all| &all.marks, &mark, next_record(&mark)),
        (
            "kind of mark",
            |all| &all.marks,
            &unknown_mark,
            seal_record(&unknown_mark, &()).unwrap(),
        ),
        (
            "value",
            |all| &all.clock,
            &clock,
            seal_record(&clock, &"something else").unwrap(),
        ),
    ];
    for (what, keyspace, place, record) in planted {
        let dir = tempfile::tempdir().unwrap();
        let engine = filled(dir.path());
        engine.queue.plant(keyspace, place, &record);
        drop(engine);
        check_all_refuse(what, dir.path(), false);
    }
}

/// Rows are read on request, so a node starts. A repair must not touch intact rows.
#[test]
fn a_row_of_the_next_format_is_an_error_and_stays() {
    let dir = tempfile::tempdir().unwrap();
    let engine = filled(dir.path());
    let place = row_place(PARTITION, b"a");
    (engine.queue).plant(|all| &all.rows, &place, &next_record(&place));
    refused("row", engine.reader().row(PARTITION, b"a").map(drop));
    drop(engine);
    refused(
        "row",
        repair(dir.path(), &how(), &mut |_, _, _| {}).map(drop),
    );
    assert!(!dir.path().join("quarantine").exists());
}
