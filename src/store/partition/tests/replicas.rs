//! Replicas of one partition as values in one thread, for the tests of the store and of engines.
#![allow(missing_docs, clippy::missing_panics_doc)]

use std::cell::Cell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use netdb_core::clock::{NodeId, VersionVector};
use netdb_core::object::{Row, Versions};
use netdb_core::placement::Keyspace;

use super::*;
use crate::engine::{Piece, Reader, Simulated};
use crate::exchange::{
    Delta, Digest, FullEnd, FullRequest, FullRows, NameRange, Push, RangeDelete,
};
use crate::{InjectedFault, Refusal};

/// The wall clock of tests that do not depend on it, in milliseconds.
pub const NOON_MS: u64 = 43_200_000;

/// More rows and bytes than any test writes.
pub const ALL: Piece = Piece {
    rows: usize::MAX,
    bytes: usize::MAX,
};

/// A replica, its disk, and the number of times that it was opened.
pub struct Replica {
    pub node: NodeId,
    pub disk: Arc<Simulated>,
    pub openings: u64,
    pub options: Options,
    pub partition: Partition,
}

thread_local! {
    /// The rule that replicas of this thread break; none outside of `mutations`.
    pub static BROKEN: Cell<Option<InjectedFault>> = const { Cell::new(None) };
}

pub fn options() -> Options {
    Options {
        mutation: BROKEN.get(),
        keyspace: Keyspace::by_hash(1, 7),
        ..Options::default()
    }
}

pub fn replica(node: u64) -> Replica {
    replica_with(node, options())
}

pub fn replica_with(node: u64, options: Options) -> Replica {
    replica_on(node, options, Simulated::new())
}

pub fn replica_on(node: u64, options: Options, disk: Simulated) -> Replica {
    let disk = Arc::new(disk);
    let node = NodeId(node);
    Replica {
        node,
        partition: open(node, 1, &disk, options),
        disk,
        openings: 1,
        options,
    }
}

pub fn open(node: NodeId, opening: u64, disk: &Arc<Simulated>, options: Options) -> Partition {
    let actor = ActorId {
        node,
        incarnation: opening,
    };
    Partition::open(PartitionId(0), actor, disk.clone(), options).unwrap()
}

/// Three replicas: the A, B and C of the stories.
pub fn abc() -> (Replica, Replica, Replica) {
    (replica(1), replica(2), replica(3))
}

impl Replica {
    /// Restarts from the data on disk, with a fresh actor.
    pub fn reopen(&mut self) {
        self.openings += 1;
        self.partition = open(self.node, self.openings, &self.disk, self.options);
    }

    /// Drops the copy, whether another replica has it or not.
    pub fn drop_copy(&mut self) {
        self.openings += 1;
        let actor = ActorId {
            node: self.node,
            incarnation: self.openings,
        };
        self.partition = self.partition.dropped(actor).unwrap();
    }

    /// Loses power: batches that were not synced are lost.
    pub fn lose_tail(&mut self) {
        self.disk.crash_losing_tail();
        self.reopen();
    }

    pub fn fsync(&self) {
        self.disk.fsync().unwrap();
    }

    pub fn put(&mut self, key: &'static str, value: &'static str) -> Push {
        self.put_with(key, value, None)
    }

    pub fn put_with(
        &mut self,
        key: &'static str,
        value: &'static str,
        context: Option<&VersionVector>,
    ) -> Push {
        self.write(key, put(value), context).unwrap()
    }

    pub fn delete(&mut self, key: &'static str) -> Option<Push> {
        self.write(key, Write::Delete, None)
    }

    pub fn write(
        &mut self,
        key: &'static str,
        op: Write,
        context: Option<&VersionVector>,
    ) -> Option<Push> {
        let key = Bytes::from_static(key.as_bytes());
        self.partition
            .writer()
            .write(key, op, context, NOON_MS)
            .unwrap()
    }

    pub fn token(&self, key: &str) -> VersionVector {
        self.partition
            .rows()
            .object(key.as_bytes())
            .unwrap()
            .context
    }

    pub fn push(&mut self, push: &Push) -> Applied {
        self.partition.apply_push(push.clone(), NOON_MS).unwrap()
    }

    /// Applies a push that must be new.
    pub fn take(&mut self, push: &Push) {
        assert_eq!(self.push(push), Applied::New);
    }

    /// Applies a delta that must be new.
    pub fn take_delta(&mut self, delta: Delta) {
        assert_eq!(self.apply(delta), Applied::New);
    }

    pub fn delta_for(&self, digest: &Digest) -> Delta {
        match self.partition.history().delta(digest) {
            DeltaAnswer::Delta(delta) => delta,
            other => panic!("expected a delta, got {other:?}"),
        }
    }

    pub fn apply(&mut self, delta: Delta) -> Applied {
        self.partition.apply_delta(delta, NOON_MS).unwrap()
    }

    /// Sends one digest to `source` and applies the reply. None if there was nothing to apply.
    pub fn ask(&mut self, source: &Replica) -> Option<Applied> {
        match source.partition.history().delta(&self.partition.digest()) {
            DeltaAnswer::Nothing | DeltaAnswer::Unsure => None,
            DeltaAnswer::Delta(delta) => Some(self.apply(delta)),
            DeltaAnswer::Range(deletion) => Some(self.apply_range(deletion)),
            DeltaAnswer::Full => Some(self.pull_full(source)),
        }
    }

    /// Syncs from `source`, by deltas or a full sync, until it has nothing new.
    pub fn pull(&mut self, source: &Replica) {
        self.finish();
        for _ in 0..10_000 {
            let Some(applied) = self.ask(source) else {
                return;
            };
            assert_eq!(applied, Applied::New);
        }
        panic!("sync does not come to an end");
    }

    /// Syncs from `source` until it has nothing new, or until new dots of dead actors are refused.
    pub fn pull_permitted(&mut self, source: &Replica) {
        self.finish();
        for _ in 0..10_000 {
            let Some(applied) = self.ask(source) else {
                return;
            };
            if applied == Applied::Refused(Refusal::Frozen) {
                return;
            }
            assert_eq!(applied, Applied::New);
        }
        panic!("sync does not come to an end");
    }

    /// Applies a deleted range, which a source sends if it is the first missing write.
    pub fn apply_range(&mut self, deletion: RangeDelete) -> Applied {
        match self.partition.apply_range(deletion).unwrap() {
            RangeApplied::Refused(refusal) => Applied::Refused(refusal),
            RangeApplied::Removing => {
                self.finish();
                Applied::New
            }
            other => panic!("{other:?}"),
        }
    }

    pub fn pull_full(&mut self, source: &Replica) -> Applied {
        let (pieces, end) = full(source, &self.full_request(), session());
        for piece in pieces {
            self.partition.stage(piece).unwrap();
        }
        let applied = self.partition.apply_full(end, NOON_MS).unwrap();
        match applied {
            Applied::Arriving => {
                self.take_in();
                Applied::New
            }
            applied => applied,
        }
    }

    /// Completes all pending work of this replica.
    pub fn finish(&mut self) {
        while self.partition.rows().has_arrivals() {
            self.partition.take_in(NOON_MS).unwrap();
        }
    }

    /// Merges a staged copy step by step.
    pub fn take_in(&mut self) -> Restored {
        loop {
            match self.partition.take_in(NOON_MS).unwrap() {
                TakenIn::All(restored) => return restored,
                TakenIn::Some => {}
                TakenIn::Nothing | TakenIn::Removed => panic!("nothing arrives"),
            }
        }
    }

    pub fn tend(&mut self, nodes: &[NodeId], settled: bool) {
        self.tend_beside(nodes, &[], settled);
    }

    pub fn tend_beside(&mut self, nodes: &[NodeId], others: &[NodeId], settled: bool) {
        let replicas = nodes.iter().copied().filter(|node| *node != self.node);
        let replicas: BTreeSet<NodeId> = replicas.collect();
        let others = others.iter().copied().collect();
        if self.partition.tend(&replicas, &others, settled).unwrap() {
            self.fsync();
            self.partition.confirm();
        }
    }

    pub fn full_request(&self) -> FullRequest {
        FullRequest {
            partition: PartitionId(0),
            asker: self.partition.actor(),
            clock: self.partition.clock().clone(),
        }
    }

    /// All live values of `key`, sorted.
    pub fn values(&self, key: &str) -> Vec<String> {
        let object = self.partition.rows().object(key.as_bytes()).unwrap();
        let mut values: Vec<String> = object
            .versions
            .iter()
            .map(|(_, version)| String::from_utf8_lossy(&version.value).into_owned())
            .collect();
        values.sort();
        values
    }

    /// Clock and live versions, to compare replicas. Residual contexts may differ if they name dots
    /// that were lost in a crash, until the actor is sealed.
    pub fn live(&self) -> (Clock, Vec<(Bytes, Versions)>) {
        let (_, rows) = self.state();
        let live = rows
            .into_iter()
            .filter(|(_, row)| !row.versions.is_empty())
            .map(|(key, row)| (key, row.versions))
            .collect();
        (self.partition.clock().clone(), live)
    }

    /// Clock and rows. Checks that the cache agrees with the disk.
    pub fn state(&self) -> (Clock, Vec<(Bytes, Row)>) {
        let rows = self.disk.rows(PartitionId(0), None, ALL).unwrap();
        for (key, cached) in self.partition.rows.table().cached() {
            let stored = rows.iter().find(|(name, _)| *name == key);
            assert_eq!(cached.as_ref(), stored.map(|(_, row)| row), "{key:?}");
        }
        (self.partition.clock().clone(), rows)
    }
}

/// The range of all names.
pub fn everything() -> NameRange {
    NameRange {
        after: Bytes::new(),
        until: None,
    }
}

pub fn put(value: &'static str) -> Write {
    Write::Put {
        value: Bytes::from_static(value.as_bytes()),
        expire_at_ms: None,
    }
}

/// A new session number for a full sync.
pub fn session() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

/// All pieces of a full sync, and its end.
pub fn full(source: &Replica, request: &FullRequest, session: u64) -> (Vec<FullRows>, FullEnd) {
    let mut source = FullSource::of(source.partition.rows(), request, session).unwrap();
    let mut pieces = Vec::new();
    for sequence in 0.. {
        match source.chunk(sequence).unwrap().unwrap() {
            FullChunk::Rows(rows) => pieces.push(rows),
            FullChunk::End(end) => {
                assert_eq!(source.chunk(sequence + 1).unwrap(), None);
                return (pieces, end);
            }
        }
    }
    unreachable!()
}

/// Syncs every replica from every other one until all are equal; then they hold the same rows.
pub fn heal(replicas: &mut [&mut Replica]) {
    let count = replicas.len();
    replicas.iter_mut().for_each(|replica| replica.finish());
    for _ in 0..count {
        for to in 0..count {
            for from in 0..count {
                if from < to {
                    let (sources, askers) = replicas.split_at_mut(to);
                    askers[0].pull(sources[from]);
                } else if from > to {
                    let (askers, sources) = replicas.split_at_mut(from);
                    askers[to].pull(sources[0]);
                }
            }
        }
    }
    for pair in replicas.windows(2) {
        assert_eq!(pair[0].live(), pair[1].live(), "replicas have diverged");
        let fingerprints = [
            pair[0].partition.rows().fingerprint(),
            pair[1].partition.rows().fingerprint(),
        ];
        assert_eq!(fingerprints[0], fingerprints[1]);
        assert_eq!(
            pair[0].partition.clock().hash(),
            pair[1].partition.clock().hash()
        );
    }
}
