//! Reads the database: its current state, or a snapshot.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use lsm_tree::Slice;
use netdb_core::clock::{ActorId, Clock, Entry, PackedEntries};
use netdb_core::placement::PartitionId;
use netdb_store::engine::EngineError;

use super::gaps::Gaps;
use super::pieces::{LongReads, PiecedPartitions};
use super::places::{
    PARTITION_BYTES, actor_of, end_of, mark_of, partition_of, partition_place, pieces_prefix,
};
use super::records::open_record;
use super::walk::{ScanSource, Walk};
use super::writes::changes::RecentChanges;
use crate::tables::{KEYSPACES, TableTree};

/// The keyspaces of the database.
pub(super) struct Keyspaces {
    pub(super) rows: TableTree,
    pub(super) indexes: TableTree,
    pub(super) clock: TableTree,
    pub(super) marks: TableTree,
    pub(super) sums: TableTree,
}

impl Keyspaces {
    pub(super) fn all(&self) -> [&TableTree; KEYSPACES] {
        [
            &self.rows,
            &self.indexes,
            &self.clock,
            &self.marks,
            &self.sums,
        ]
    }

    pub(super) fn of([rows, indexes, clock, marks, sums]: [TableTree; KEYSPACES]) -> Self {
        Self {
            rows,
            indexes,
            clock,
            marks,
            sums,
        }
    }
}

/// The current state of the database, or a snapshot.
pub(super) struct DatabaseView {
    pub(super) keyspaces: Keyspaces,
    /// Committed records that are not in the tables yet.
    pub(super) changes: RecentChanges,
    /// Ranges that are known to be empty. A snapshot has its own set, because it still has records
    /// that were deleted later.
    pub(super) gaps: Arc<Gaps>,
    pub(super) pieced: PiecedPartitions,
    pub(super) long_reads: LongReads,
    /// The directory that an operator can repair; `None` for a temporary copy.
    pub(super) dir: Option<Arc<Path>>,
}

impl DatabaseView {
    /// The current state of a database.
    pub(super) fn new(keyspaces: Keyspaces) -> Self {
        Self {
            keyspaces,
            changes: RecentChanges::default(),
            gaps: Arc::default(),
            pieced: PiecedPartitions::default(),
            long_reads: LongReads::default(),
            dir: None,
        }
    }

    /// A partition as it is now, without later changes.
    pub(super) fn snapshot(&self, partition: PartitionId) -> Self {
        // The changes are copied before the tables, so that changes that a checkpoint drops in
        // between are found in the tables.
        let rows = partition_place(partition);
        let changes = self.changes.snapshot([&pieces_prefix(&rows), &rows]);
        let keyspaces = Keyspaces::of(self.keyspaces.all().map(TableTree::snapshot));
        Self {
            changes,
            dir: self.dir.clone(),
            ..Self::new(keyspaces)
        }
    }

    /// Adds the directory and the advice to repair it to an error about damage.
    pub(super) fn told<T>(&self, read: Result<T, EngineError>) -> Result<T, EngineError> {
        read.map_err(|error| match &self.dir {
            Some(dir) if error.is_damage() => EngineError::Unreadable {
                dir: dir.display().to_string(),
                what: error.to_string(),
            },
            _ => error,
        })
    }

    /// The record at `place`.
    pub(super) fn get(
        &self,
        keyspace: &TableTree,
        place: &[u8],
    ) -> Result<Option<Slice>, EngineError> {
        if let Some(record) = self.changes.get(keyspace.id(), place) {
            return Ok(record);
        }
        keyspace.tables().get(place)
    }

    /// The records from `from` to before `end`, in order.
    pub(super) fn range<'a>(
        &'a self,
        keyspace: &'a TableTree,
        from: Vec<u8>,
        end: Option<Vec<u8>>,
    ) -> Walk<'a> {
        Walk::new(
            ScanSource {
                view: self,
                keyspace,
            },
            from,
            end,
        )
    }

    /// Whether another replica of the partition is known or waited for.
    pub(super) fn has_another(&self, partition: PartitionId) -> Result<bool, EngineError> {
        for item in self.of(&self.keyspaces.marks, partition) {
            if mark_of(&item?.0)?.is_of_another() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// All records of a partition in one keyspace.
    pub(super) fn of<'a>(&'a self, keyspace: &'a TableTree, partition: PartitionId) -> Walk<'a> {
        let first = partition_place(partition);
        self.range(keyspace, first.clone(), end_of(first))
    }

    /// The records of all partitions in a keyspace that has few.
    pub(super) fn all_records(
        &self,
        keyspace: &TableTree,
    ) -> Result<Vec<(Slice, Slice)>, EngineError> {
        let mut partitions = BTreeSet::from_iter(self.changes.changed_partitions(keyspace.id()));
        for item in keyspace.tables().records(&[], None) {
            partitions.extend(partition_of(&item?.0));
        }
        let each = partitions.into_iter();
        each.flat_map(|id| self.of(keyspace, id)).collect()
    }

    /// The clock of a partition, and its entries with a record of their own. These replace the same
    /// entries in the packed record, which comes first.
    pub(super) fn read_clock(
        &self,
        partition: PartitionId,
    ) -> Result<(Clock, Vec<(ActorId, Entry)>), EngineError> {
        let (mut clock, mut apart) = (Clock::new(), Vec::new());
        for item in self.of(&self.keyspaces.clock, partition) {
            let (place, record) = item?;
            if place.len() == PARTITION_BYTES {
                let packed = open_record::<PackedEntries>(&place, &record)?;
                clock =
                    Clock::unpack(&packed).map_err(|_| EngineError::Damaged("packed entries"))?;
                continue;
            }
            let (actor, entry) = (actor_of(&place)?, open_record::<Entry>(&place, &record)?);
            clock.set(actor, entry.clone());
            apart.push((actor, entry));
        }
        Ok((clock, apart))
    }
}
