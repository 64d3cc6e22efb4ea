//! The log of decisions, as the group and its primary read it.

use std::sync::Arc;

use netdb_raft::Raft;
use netdb_replication::{DecisionBatch, EntryPayload};

/// The Raft of one group.
pub(crate) type GroupRaft = Raft<EntryPayload>;

/// The decisions of the entries after this one, each with the index of its entry.
pub(crate) fn batches_after(
    raft: &GroupRaft,
    index: u64,
) -> impl Iterator<Item = (u64, &Arc<DecisionBatch>)> {
    let entries = raft.log().after(index);
    entries.filter_map(|(index, entry)| Some((index, EntryPayload::batch_in(&entry.content)?)))
}
