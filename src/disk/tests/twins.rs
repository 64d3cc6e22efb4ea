//! Long names that begin alike are read in their order, as the engine in memory reads them.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::places::PLAIN_NAME_MAX;

const PARTITION: PartitionId = PartitionId(3);

/// Short names, and names around two neighbouring stems: the stem itself, and twins of it.
fn some_name(rng: &mut SmallRng) -> Vec<u8> {
    let lengths = [
        0,
        PLAIN_NAME_MAX - 1,
        PLAIN_NAME_MAX,
        PLAIN_NAME_MAX,
        70_000,
    ];
    let mut name = vec![b'l'; *lengths.choose(rng).unwrap()];
    for _ in 0..rng.random_range(0..3) {
        name.push(*[0, b'l', b'm', 0xff].choose(rng).unwrap());
    }
    name
}

/// Writes and removes some rows with their index entries, or empties a range.
fn some_batch(rng: &mut SmallRng, stored: &BTreeMap<Bytes, Row>) -> Batch {
    let (mut changed, mut emptied) = (BTreeMap::new(), None);
    if rng.random_range(0..3) == 0 {
        let [after, last] = [(); 2].map(|()| Bytes::from(some_name(rng)));
        let within = stored
            .keys()
            .filter(|name| **name > after && **name <= last);
        changed.extend(within.map(|name| (name.clone(), None)));
        emptied = Some((after, last));
    } else {
        for _ in 0..12 {
            let new = (rng.random_range(0..4) > 0).then(|| row(rng.random_range(1..3), 1));
            changed.insert(Bytes::from(some_name(rng)), new);
        }
    }
    let mut indexes = Vec::new();
    for (name, new) in &changed {
        // One hash for all, so that the entries of that index are twins too.
        index_changes(7, name, stored.get(name), new.as_ref(), &mut indexes);
    }
    Batch {
        partition: PARTITION,
        rows: changed.into_iter().collect(),
        indexes,
        emptied,
        ..Batch::default()
    }
}

#[test]
fn every_read_agrees_with_the_engine_in_memory() {
    for seed in 0..3 {
        let (dir, rng) = (
            tempfile::tempdir().unwrap(),
            &mut SmallRng::seed_from_u64(seed),
        );
        let (disk, memory) = (open(dir.path()).unwrap(), Memory::new());
        let readers = [disk.reader(), memory.reader()];
        for step in 0..8 {
            let batch = some_batch(rng, &rows_of(memory.reader(), PARTITION.0, 1000));
            disk.commit(&batch).unwrap();
            memory.commit(&batch).unwrap();
            for _ in 0..6 {
                let (prefix, name) = (some_name(rng), some_name(rng));
                let after = (rng.random_range(0..4) > 0).then_some(&name[..]);
                let count = *[1, 2, 5, 1000].choose(rng).unwrap();
                let index = *[Index::Hash(7), Index::Expiry(2)].choose(rng).unwrap();
                let bounds = [
                    Bound::Included((index, &name[..])),
                    Bound::Excluded((index, &name[..])),
                ];
                let from = *bounds.choose(rng).unwrap();
                let piece = Piece {
                    rows: count,
                    bytes: usize::MAX,
                };
                let [found, expected] = readers.map(|reader| {
                    (
                        reader.row(PARTITION, &name).unwrap(),
                        reader.rows(PARTITION, after, piece).unwrap(),
                        reader.names(PARTITION, &prefix, after, count).unwrap(),
                        reader.indexed(PARTITION, from, Index::LAST, count).unwrap(),
                    )
                });
                // The names are too long to print.
                assert!(found == expected, "seed {seed}, step {step}");
            }
        }
    }
}

#[test]
fn a_read_of_some_names_ends_when_they_are_long() {
    let dir = tempfile::tempdir().unwrap();
    let (disk, memory) = (open(dir.path()).unwrap(), Memory::new());
    let name = |last: u8| [vec![b'l'; LONG_NAMES_BYTES_MAX / 2], vec![last]].concat();
    let names = [name(1), name(2), name(3)];
    let rows = names
        .iter()
        .map(|name| (Bytes::from(name.clone()), Some(row(1, 1))));
    let batch = Batch {
        partition: PARTITION,
        rows: rows.collect(),
        ..Batch::default()
    };
    let engines: [&dyn Engine; 2] = [&disk, &memory];
    for engine in engines {
        engine.commit(&batch).unwrap();
        let some = engine
            .reader()
            .some_names(PARTITION, b"l", None, 10)
            .unwrap();
        assert!(
            some.iter()
                .map(|name| name.to_vec())
                .eq(names[..2].iter().cloned())
        );
    }
}
