//! Indexes, and blocks that the journal has as patches, under checkpoints and crashes.

use netdb_core::object::CollectionKind::SortedSet;
use netdb_core::object::{Score, element_row};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::CrashingDisk;

const ID: PartitionId = PartitionId(0);

fn open_on(disk: &CrashingDisk, incarnation: u64) -> Partition {
    let actor = ActorId {
        node: NodeId(1),
        incarnation,
    };
    Partition::open(ID, actor, disk.engine(), options()).unwrap()
}

/// Gives a member a score, or removes it.
fn score(partition: &mut Partition, member: u32, score: Option<u32>) {
    let row = element_row(&SortedSet.collection(b"key"), &member.to_be_bytes());
    let write = score.map_or(Write::Delete, |score| Write::Put {
        value: Score::new(score.into()).unwrap().to_value(),
        expire_at_ms: None,
    });
    partition.writer().write(row, write, None, NOON_MS).unwrap();
}

#[test]
fn the_order_is_that_of_the_rows_wherever_a_crash_comes() {
    let (dir, rng) = (
        tempfile::tempdir().unwrap(),
        &mut SmallRng::seed_from_u64(1),
    );
    let mut disk = CrashingDisk::new(dir.path());
    for life in 1..=24 {
        let mut partition = open_on(&disk, life);
        // The short journal of a quiet life is continued.
        let writes = [2, 40, 0][life as usize % 3];
        for step in 0..=life % 8 {
            if step > 0 {
                disk.step_checkpoint();
            }
            let snapshot = disk.engine().snapshot(ID).unwrap();
            for _ in 0..writes {
                score(
                    &mut partition,
                    rng.random_range(0..200),
                    rng.random_bool(0.7).then(|| rng.random()),
                );
            }
            for reader in [&*snapshot, disk.engine().reader()] {
                verify(reader, ID, options().keyspace).unwrap();
            }
        }
        disk.crash_losing(rng.random_range(0..2) * 300);
    }
}

#[test]
fn a_queue_journals_no_whole_blocks() {
    let dir = tempfile::tempdir().unwrap();
    let disk = CrashingDisk::new(dir.path());
    let mut partition = open_on(&disk, 1);
    for n in 0..1_000 {
        score(&mut partition, n + 40, Some(n));
        score(&mut partition, n, None);
    }
    let bytes = disk.engine().space().unwrap().unwrap().buffered_bytes / 2_000;
    // With whole blocks it is more than 1,500.
    assert!(bytes < 1_200, "{bytes} bytes for each write");
}

#[test]
fn an_index_entry_that_came_and_went_leaves_no_tombstone() {
    let dir = tempfile::tempdir().unwrap();
    let engine = Arc::new(crate::DiskEngine::open(dir.path(), MemoryBudget::new(1 << 30)).unwrap());
    let actor = ActorId {
        node: NodeId(1),
        incarnation: 1,
    };
    let mut partition = Partition::open(ID, actor, engine.clone(), options()).unwrap();
    let mut write = |key: &'static str, write| {
        drop(
            partition
                .writer()
                .write(key.into(), write, None, NOON_MS)
                .unwrap(),
        )
    };
    write("old", put(""));
    engine.queue.checkpoint_now();
    for key in ["old", "job"] {
        [Write::Delete, put(""), Write::Delete]
            .into_iter()
            .for_each(|one| write(key, one));
    }
    engine.queue.checkpoint_now();
    verify(engine.reader(), ID, options().keyspace).unwrap();
    let tombstones = engine
        .queue
        .held()
        .with(|view| Ok(view.keyspaces.indexes.tables().tombstones()));
    assert_eq!(tombstones.unwrap(), 1);
}
