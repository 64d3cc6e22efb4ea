//! What a shard remembers of the latest writes of each node, in case a write is sent again.

use std::collections::{BTreeMap, VecDeque};

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;

use crate::leases::BUSY_SILENCE;

/// Most records that a shard keeps of one node: more than the writes that clients have under way for one
/// shard.
const KEPT_MAX: usize = 1_024;

/// For each node, when its last record was added, and its records, the oldest first.
pub(crate) struct RecentWrites<T>(BTreeMap<NodeId, (Instant, VecDeque<T>)>);

impl<T> Default for RecentWrites<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> RecentWrites<T> {
    pub(super) fn add(&mut self, now: Instant, node: NodeId, record: T) {
        let (added, records) = self.0.entry(node).or_default();
        if records.len() >= KEPT_MAX {
            records.pop_front();
        }
        records.push_back(record);
        *added = now;
    }

    pub(super) fn of(&self, node: NodeId) -> Option<&VecDeque<T>> {
        Some(&self.0.get(&node)?.1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.values().flat_map(|(_, records)| records)
    }

    /// Forgets the nodes that have had no new record for longer than any request waits.
    pub(super) fn forget_old(&mut self, now: Instant) {
        self.0
            .retain(|_, (added, _)| now.since(*added) < 2 * BUSY_SILENCE);
    }
}
