//! What the pending decisions add to lists and take from them.
//!
//! The referee counts a list in its copy, which lacks those decisions. A plain push is ordered after
//! them, so the length in its reply must include their changes (R57).

use std::collections::VecDeque;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::key_of;
use netdb_replication::Overlap;
use netdb_store::PartitionDraft;

/// The change of one list by one decision.
struct ListChange {
    key: Bytes,
    /// The last write of the decision, and the index of its entry.
    dot: Dot,
    index: u64,
    /// The time of the decision, in milliseconds since the Unix epoch.
    at_ms: u64,
    growth: i64,
}

/// The changes of the entries that are not applied, in their order.
#[derive(Default)]
pub(super) struct ListChanges(VecDeque<ListChange>);

impl ListChanges {
    /// Notes what a decision with the last write `dot` has made of a draft's lists. Its entry will get `index`.
    pub(super) fn add(&mut self, draft: &mut PartitionDraft, dot: Dot, index: u64) {
        let change = |(key, at_ms, growth)| ListChange {
            key,
            dot,
            index,
            at_ms,
            growth,
        };
        self.0.extend(draft.take_list_growths().map(change));
    }

    pub(super) fn forget_up_to(&mut self, applied: u64) {
        let count = self.0.partition_point(|change| change.index <= applied);
        self.0.drain(..count);
    }

    /// Corrects the length after a plain push. A plain deletion undoes the changes of its list.
    pub(super) fn meet(&mut self, overlap: &mut Overlap) {
        if self.0.is_empty() {
            return;
        }
        let key = key_of(&overlap.push().key).into_owned();
        if overlap.ends_deletion() {
            self.0.retain(|change| change.key != key);
        }
        let changes = self.0.iter().filter(|change| change.key == key);
        overlap.count_decided(changes.map(|change| (change.dot, change.at_ms, change.growth)));
    }
}
