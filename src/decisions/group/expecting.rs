//! Entries that count for a reply as soon as they are stored, which saves a round trip where followers
//! cannot apply them at once. In return, reads wait for them.
//!
//! The primary and its followers tell such entries by the voters in their logs, on which they agree.

use std::collections::BTreeSet;
use std::sync::Arc;

use netdb_core::placement::PartitionId;
use netdb_raft::Raft;
use netdb_replication::{DecisionBatch, EntryPayload};

use crate::context::StepContext;
use crate::leader::commits_late;

struct ExpectedEntry {
    index: u64,
    batch: Arc<DecisionBatch>,
    /// The partitions to which it writes.
    written: BTreeSet<PartitionId>,
}

/// The entries of which the copies here were told, in the order of the log.
#[derive(Default)]
pub(crate) struct ExpectedEntries(Vec<ExpectedEntry>);

impl ExpectedEntries {
    /// Tells the copies of the entries that were applied or discarded, and of new ones. Call it after
    /// applying, and before the primary hears what is stored.
    pub(crate) fn follow(
        &mut self,
        context: &mut StepContext<'_>,
        raft: Option<&Raft<EntryPayload>>,
    ) {
        let is_open = |one: &ExpectedEntry| {
            let raft = raft.filter(|raft| one.index > raft.applied());
            let batch =
                raft.and_then(|of| EntryPayload::batch_in(&of.log().get(one.index)?.content));
            batch.is_some_and(|batch| Arc::ptr_eq(batch, &one.batch))
        };
        for one in self.0.extract_if(.., |one| !is_open(one)) {
            context
                .replica()
                .settle_entry(context.call(), &one.written, &one.batch);
        }
        // A primary counts itself only for what it has applied.
        let Some(raft) = raft.filter(|raft| raft.followers().is_none()) else {
            return;
        };
        let told = self.0.last().map_or(raft.applied(), |last| last.index);
        for (index, entry) in raft.log().after(told) {
            let batch = EntryPayload::batch_in(&entry.content);
            let Some(batch) = batch.filter(|_| commits_late(raft, index)).cloned() else {
                continue;
            };
            let mut written = BTreeSet::new();
            let pushes = batch.decisions.iter().flat_map(|one| &one.pushes);
            written.extend(pushes.map(|push| push.partition));
            context
                .replica()
                .expect_entry(context.call(), &written, &batch);
            self.0.push(ExpectedEntry {
                index,
                batch,
                written,
            });
        }
    }
}
