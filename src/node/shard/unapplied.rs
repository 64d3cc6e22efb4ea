//! Entries of the log that this node has stored and not applied, and the reads that wait for them.
//!
//! Among more than three voters a decision is answered when a majority has *stored* it. So a copy
//! gives its part of a read of several replicas only when it knows the fate of the entries that it
//! had stored when the read came. Reads of one replica never look here.
//!
//! A waiting read has taken its row at once, and gets only the writes of these entries in addition.
//! So it does not see what its connection writes next.

use std::collections::BTreeMap;
use std::sync::Arc;

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::Object;
use netdb_core::placement::PartitionId;
use netdb_replication::{DecisionBatch, ReplyTo, UNAPPLIED_WAIT};
use netdb_store::Partition;
use netdb_store::exchange::Push;

/// Most parts of reads that wait in one shard: as many as reads may wait for replicas there.
pub(crate) const HELD_PARTS_MAX: usize = 16_384;

/// What a copy adds to a read of several replicas.
pub(crate) enum ReadPart {
    /// Its row, for the read with this id on this node.
    Own(u64, Object),
    /// Its row, for a peer's read with this id, which that actor has begun.
    Peer(NodeId, (u64, ActorId), Object),
    /// Its clock.
    Clock(ReplyTo),
}

/// The entries for which a read has to wait.
pub(crate) struct AwaitedEntries {
    /// The partition, and the number of the last of them.
    last: (PartitionId, u64),
    /// What each would make of the row that is read.
    rows: Vec<Push>,
}

impl AwaitedEntries {
    pub(crate) fn partition(&self) -> PartitionId {
        self.last.0
    }

    /// A row with the writes of those entries that the copy has applied.
    pub(crate) fn added_to(self, row: Object, copy: &Partition) -> Object {
        let applied = (self.rows.into_iter()).filter(|push| copy.clock().contains(push.dot));
        applied.fold(row, |row, push| {
            let (versions, context) = (push.versions, push.context);
            row.merge(&Object { versions, context })
        })
    }
}

/// The entries that write to the partitions of one shard.
#[derive(Default)]
pub(crate) struct UnappliedEntries {
    /// By partition and in the order of their arrival, each with the end of the wait for it.
    entries: BTreeMap<(PartitionId, u64), (Arc<DecisionBatch>, Instant)>,
    next_number: u64,
    held: Vec<(AwaitedEntries, ReadPart)>,
}

impl UnappliedEntries {
    pub(crate) fn add(&mut self, now: Instant, id: PartitionId, batch: &Arc<DecisionBatch>) {
        self.next_number += 1;
        let entry = (batch.clone(), now + UNAPPLIED_WAIT);
        self.entries.insert((id, self.next_number), entry);
    }

    /// The entry was applied or discarded.
    pub(crate) fn remove(&mut self, batch: &Arc<DecisionBatch>) {
        self.entries.retain(|_, (of, _)| !Arc::ptr_eq(of, batch));
    }

    /// Gives up the entries whose time is over. No later read waits for them either.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.entries.retain(|_, (_, until)| now < *until);
    }

    /// When the next entry is given up.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.entries.values().map(|(_, until)| *until).min()
    }

    /// The entries that write to a partition, if there are any.
    pub(crate) fn of_partition(&self, id: PartitionId) -> Option<AwaitedEntries> {
        let (last, _) = self.entries.range((id, 0)..=(id, u64::MAX)).next_back()?;
        let (last, rows) = (*last, Vec::new());
        Some(AwaitedEntries { last, rows })
    }

    /// The entries with a write of this row that the copy lacks, if there are any.
    pub(crate) fn of_row(&self, copy: &Partition, name: &[u8]) -> Option<AwaitedEntries> {
        let id = copy.id();
        let (mut last, mut rows) = (None, Vec::new());
        for (key, (batch, _)) in self.entries.range((id, 0)..=(id, u64::MAX)) {
            // A push has the whole row, so the last one stands for those before it.
            let mut pushes = batch.decisions.iter().flat_map(|one| &one.pushes);
            let push = pushes.rfind(|push| push.partition == id && push.key[..] == *name);
            if let Some(push) = push.filter(|push| !copy.clock().contains(push.dot)) {
                last = Some(*key);
                rows.push(push.clone());
            }
        }
        Some(AwaitedEntries { last: last?, rows })
    }

    pub(crate) fn is_full(&self) -> bool {
        self.held.len() >= HELD_PARTS_MAX
    }

    /// Lets a part wait. Without room it is never given, and the read needs that of another owner.
    pub(crate) fn hold(&mut self, awaited: AwaitedEntries, part: ReadPart) {
        if !self.is_full() {
            self.held.push((awaited, part));
        }
    }

    /// Takes the parts that wait for no entry any more. Later entries do not delay them.
    pub(crate) fn take_free(&mut self) -> Vec<(AwaitedEntries, ReadPart)> {
        let entries = &self.entries;
        let free = self.held.extract_if(.., |(awaited, _)| {
            let mut open = entries.range((awaited.partition(), 0)..=awaited.last);
            open.next().is_none()
        });
        free.collect()
    }
}
