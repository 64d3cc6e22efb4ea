//! Deletes leave no rows, neither in memory nor on disk.
//!
//! When everything is deleted, all replicas have seen it and dead actors are closed, an engine
//! holds no row. This remains, for these reasons:
//!
//! - one clock entry per incarnation that ever wrote: it keeps deletes from being undone (R12);
//! - whether that entry is closed: late writes of its actor must stay refused;
//! - the nodes that are replicas: no actor may be closed without asking all of them (3.9).

use std::path::Path;

use netdb_core::clock::ActorNames;
use netdb_core::codec;
use netdb_store::engine::{EngineError, Loaded};
use netdb_store::{MemoryBudget, Totals};

use super::*;
use crate::DiskEngine;

/// An engine that can restart its process or lose power.
trait Disk {
    fn engine(&self) -> Arc<dyn Engine>;
    fn restart(&mut self);
    fn lose_tail(&mut self);
}

struct InMemory(Arc<Simulated>);

impl Disk for InMemory {
    fn engine(&self) -> Arc<dyn Engine> {
        self.0.clone()
    }

    fn restart(&mut self) {
        self.0.crash_keeping_tail();
    }

    fn lose_tail(&mut self) {
        self.0.crash_losing_tail();
    }
}

/// Losing the last writes is simulated by restoring a copy of the directory from the last sync.
struct OnDisk {
    open: Option<Arc<DiskEngine>>,
    dir: tempfile::TempDir,
    saved: tempfile::TempDir,
}

fn open_disk(dir: &Path) -> Result<DiskEngine, EngineError> {
    DiskEngine::open(dir, MemoryBudget::default())
}

impl OnDisk {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            open: Some(Arc::new(open_disk(&dir.path().join("data")).unwrap())),
            saved: tempfile::tempdir().unwrap(),
            dir,
        }
    }

    fn save(&mut self) {
        self.open = None;
        copy(
            &self.dir.path().join("data"),
            &self.saved.path().join("data"),
        );
        self.restart();
    }
}

impl Disk for OnDisk {
    fn engine(&self) -> Arc<dyn Engine> {
        self.open.clone().unwrap()
    }

    fn restart(&mut self) {
        self.open = None;
        let data = self.dir.path().join("data");
        self.open = Some(Arc::new(open_disk(&data).unwrap()));
    }

    fn lose_tail(&mut self) {
        self.open = None;
        let data = self.dir.path().join("data");
        std::fs::remove_dir_all(&data).unwrap();
        copy(&self.saved.path().join("data"), &data);
        self.restart();
    }
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target)
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Two replicas on engines of one kind write, crash and delete everything.
fn deleting_everything_leaves_nothing<D: Disk>(
    mut disks: [D; 2],
    mut save: impl FnMut(&mut [D; 2]),
) {
    let mut opening = 0;
    let mut open_all = |disks: &[D; 2]| -> [Partition; 2] {
        opening += 1;
        [0, 1].map(|at| {
            let actor = ActorId {
                node: NodeId(at as u64 + 1),
                incarnation: opening,
            };
            let engine = disks[at].engine();
            Partition::open(PartitionId(0), actor, engine, options()).unwrap()
        })
    };
    let key = |at: u32| Bytes::from(format!("key {at}"));
    let mut replicas = open_all(&disks);
    for at in 0..20 {
        for replica in &mut replicas {
            replica
                .writer()
                .write(key(at), put("v"), None, NOON_MS)
                .unwrap();
        }
    }
    rounds(&mut replicas, 2);
    drop(replicas);
    save(&mut disks);
    let mut replicas = open_all(&disks);
    // The first opens a hole: this write is lost, the one after it arrives.
    let [a, b] = &mut replicas;
    a.writer()
        .write(key(0), put("lost"), None, NOON_MS)
        .unwrap();
    let arrives = a
        .writer()
        .write(key(1), put("kept"), None, NOON_MS)
        .unwrap()
        .unwrap();
    let _ = b.apply_push(arrives, NOON_MS).unwrap();
    drop(replicas);
    disks[0].lose_tail();
    disks[1].restart();
    let mut replicas = open_all(&disks);
    rounds(&mut replicas, 2);
    for at in 0..20 {
        let deleted = replicas[1]
            .writer()
            .write(key(at), Write::Delete, None, NOON_MS);
        assert!(deleted.unwrap().is_some());
    }
    rounds(&mut replicas, 8);
    for replica in &replicas {
        let stats = replica.stats();
        assert_eq!((stats.rows, stats.dots_live, stats.log_rows), (0, 0, 0));
        assert_eq!((stats.holes, stats.frozen, stats.closed), (0, 0, 1));
        assert_eq!(stats.bytes + stats.log_bytes, 0);
    }
    let clock = replicas[0].clock().clone();
    drop(replicas);
    for (at, disk) in disks.iter_mut().enumerate() {
        disk.restart();
        let engine = disk.engine();
        let left = engine.reader().load(PartitionId(0)).unwrap();
        let other = NodeId(2 - at as u64);
        let expected = Loaded {
            clock: clock.clone(),
            peers: [other].into(),
            summary: Summary {
                clock: clock.hash(),
                ..Summary::default()
            },
            ..Loaded::default()
        };
        assert_eq!(left, expected);
        let rows = engine.reader().rows(PartitionId(0), None, ALL).unwrap();
        assert!(rows.is_empty());
        let left = verify(engine.reader(), PartitionId(0), options().keyspace).unwrap();
        assert_eq!(left, Totals::default(), "no index is left either");
    }
    let wrote = [(1, 1), (2, 1), (1, 2), (2, 3)].map(|(node, incarnation)| ActorId {
        node: NodeId(node),
        incarnation,
    });
    let actors: BTreeSet<ActorId> = clock.entries().map(|(actor, _)| actor).collect();
    assert_eq!(actors, wrote.into(), "one entry per opening that wrote");
}

/// Both replicas run `tend`, exchange closing messages, sync and collect.
fn rounds(replicas: &mut [Partition; 2], count: usize) {
    for _ in 0..count {
        for at in [0, 1] {
            let other = [NodeId(2 - at as u64)].into();
            if replicas[at].tend(&other, &BTreeSet::new(), true).unwrap() {
                replicas[at].fsync().unwrap();
                replicas[at].confirm();
            }
        }
        for (from, to) in [(0, 1), (1, 0)] {
            let (digest, closing) = (
                replicas[to].digest(),
                replicas[to].dead_actors().closing_answer(),
            );
            let node = NodeId(to as u64 + 1);
            let source = &mut replicas[from];
            source.note_opening(node, digest.asker);
            source.note_digest(node, &digest.clock);
            source.note_closing(node, closing).unwrap();
            match replicas[from].history().delta(&digest) {
                DeltaAnswer::Nothing | DeltaAnswer::Unsure => {}
                DeltaAnswer::Delta(delta) => {
                    let _ = replicas[to].apply_delta(delta, NOON_MS).unwrap();
                }
                DeltaAnswer::Full => pull_full(replicas, from, to),
                DeltaAnswer::Range(_) => unreachable!("nobody deletes ranges here"),
            }
        }
        for at in [0, 1] {
            replicas[at].collect(&[NodeId(2 - at as u64)].into());
        }
    }
}

fn pull_full(replicas: &mut [Partition; 2], from: usize, to: usize) {
    let request = FullRequest {
        partition: PartitionId(0),
        asker: replicas[to].actor(),
        clock: replicas[to].clock().clone(),
    };
    let mut source = FullSource::of(replicas[from].rows(), &request, session()).unwrap();
    for sequence in 0.. {
        match source.chunk(sequence).unwrap().unwrap() {
            FullChunk::Rows(rows) => drop(replicas[to].stage(rows).unwrap()),
            FullChunk::End(end) => {
                let _ = replicas[to].apply_full(end, NOON_MS).unwrap();
                return;
            }
        }
    }
}

#[test]
fn deletes_leave_nothing_on_the_simulated_disk() {
    let disks = [(); 2].map(|()| InMemory(Arc::new(Simulated::new())));
    deleting_everything_leaves_nothing(disks, |disks| {
        disks.iter().for_each(|disk| disk.0.fsync().unwrap());
    });
}

#[test]
fn deletes_leave_nothing_on_disk() {
    let disks = [OnDisk::new(), OnDisk::new()];
    deleting_everything_leaves_nothing(disks, |disks| disks.iter_mut().for_each(OnDisk::save));
}

/// The size of a push, and the clock entries that may still change, do not grow with the number of
/// restarts.
#[test]
fn a_write_costs_the_same_after_many_starts() {
    let (mut a, mut b, _) = abc();
    let mut names = ActorNames::default();
    let mut length = |push: &Push| names.within(|| codec::encode(push).unwrap().len());
    let mut lengths = Vec::new();
    for _ in 0..60 {
        for _ in 0..2 {
            let push = a.put("k", "v");
            b.take(&push);
            lengths.push(length(&push));
        }
        b.tend(&[a.node, b.node], false);
        for replica in [&a, &b] {
            assert_eq!(replica.partition.clock().unsettled(), 1);
        }
        a.reopen();
    }
    // The first write after a start also sends its actor and the longer list of actors.
    let of_others = |lengths: &[usize]| lengths[1];
    let lengths: Vec<usize> = lengths.chunks(2).map(of_others).collect();
    assert_eq!(lengths[2], lengths[59], "{lengths:?}");
    heal(&mut [&mut a, &mut b]);
    assert_eq!(a.partition.clock().len(), 60);
}
