//! The records of a [`LogStore`] in every engine.

use netdb_store::LogStore;

use super::*;

fn put(number: u64, text: &'static str) -> (u64, Option<Bytes>) {
    (number, Some(Bytes::from(text)))
}

fn numbers(log: &LogStore, first: u64) -> Vec<u64> {
    let records = log.read_from(first).unwrap();
    records.into_iter().map(|(number, _)| number).collect()
}

#[test]
fn every_engine_keeps_records_in_order_and_apart_from_the_data() {
    let dir = tempfile::tempdir().unwrap();
    let engines: [Arc<dyn Engine>; 3] = [
        Arc::new(Memory::new()),
        Arc::new(Simulated::new()),
        Arc::new(open(dir.path()).unwrap()),
    ];
    // More than one read returns.
    let last = Piece::SCAN.rows as u64 + 10;
    let neighbour = LogStore::PLACE.0 - 1;
    for engine in engines {
        let data = batch(neighbour, &[(b"key", Some(row(1, 1)))], &[(1, 1)]);
        engine.commit(&data).unwrap();
        let log = LogStore::above(engine.clone());
        assert_eq!(log.read(0).unwrap(), None);
        let all = (0..=last).chain([u64::MAX]).map(|n| put(n, "first"));
        log.write(all.collect()).unwrap();
        log.write(vec![put(0, ""), (1, None), (2, None)]).unwrap();
        engine.fsync().unwrap();

        let engine = engine.reopen().unwrap().engine;
        let log = LogStore::above(engine.clone());
        assert_eq!(log.read(0).unwrap().unwrap(), "");
        assert_eq!(log.read(1).unwrap(), None);
        let kept: Vec<u64> = [0].into_iter().chain(3..=last).chain([u64::MAX]).collect();
        assert_eq!(numbers(&log, 0), kept);
        assert_eq!(numbers(&log, 3), kept[1..]);
        let end = log.read_from(u64::MAX).unwrap();
        assert_eq!(end, [(u64::MAX, Bytes::from("first"))]);
        log.clear().unwrap();
        assert!(numbers(&log, 0).is_empty());
        assert_eq!(rows(&*engine, neighbour).len(), 1);
    }
}

#[test]
fn a_crash_loses_records_and_data_in_the_order_of_their_commits() {
    for (lost, records, keys) in [(0, 2, 1), (1, 1, 1), (2, 1, 0), (3, 0, 0)] {
        let disk = Arc::new(Simulated::new());
        let log = LogStore::above(disk.clone());
        log.write(vec![put(1, "before")]).unwrap();
        let data = batch(0, &[(b"key", Some(row(1, 1)))], &[(1, 1)]);
        disk.commit(&data).unwrap();
        log.write(vec![put(2, "after")]).unwrap();
        disk.crash_losing(lost);
        assert_eq!(numbers(&log, 0).len(), records);
        assert_eq!(rows(&*disk, 0).len(), keys);
    }
}

#[test]
fn records_take_memory_until_they_are_removed() {
    let engine = Arc::new(Memory::new());
    let (room, log) = (engine.room().unwrap(), LogStore::above(engine));
    log.write(vec![(1, Some(vec![7; 10_000].into()))]).unwrap();
    assert!(room.bytes() >= 10_000);
    log.write(vec![(1, None)]).unwrap();
    assert_eq!(room.bytes(), 0);
}
