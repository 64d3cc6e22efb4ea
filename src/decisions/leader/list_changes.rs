//! What the pending decisions add to lists and take from them.
//!
//! The referee counts a list in its copy, which lacks those decisions. A plain push is ordered after
//! them, so the length in its reply must include their changes (R57).

use std::collections::VecDeque;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::{CollectionKind, key_of};
use netdb_replication::{Overlap, Request};
use netdb_store::Partition;

/// The change of one list by one step of a draft.
struct ListChange {
    key: Bytes,
    /// The last write of the step, and the index of its entry.
    dot: Dot,
    index: u64,
    growth: i64,
}

/// The changes of the entries that are not applied, in their order.
#[derive(Default)]
pub(super) struct ListChanges(VecDeque<ListChange>);

/// A list, and its length in a draft before a decision.
pub(super) struct ListBefore(Bytes, u64);

impl ListBefore {
    /// The list that a request writes, if it writes one.
    pub(super) fn of(request: &Request, draft: &Partition, wall_ms: u64) -> Option<Self> {
        match request {
            Request::Alter {
                key,
                kind: CollectionKind::List,
                ..
            } => Some(Self(key.clone(), draft.list_length(key, wall_ms).ok()?)),
            _ => None,
        }
    }
}

impl ListChanges {
    /// Notes what a decision with the last write `dot` has made of a list. Its entry will get `index`.
    pub(super) fn add(
        &mut self,
        before: ListBefore,
        draft: &Partition,
        wall_ms: u64,
        dot: Dot,
        index: u64,
    ) {
        let ListBefore(key, length) = before;
        let after = draft.list_length(&key, wall_ms).ok();
        if let Some(growth) = after.and_then(|after| after.checked_signed_diff(length)) {
            self.0.push_back(ListChange {
                key,
                dot,
                index,
                growth,
            });
        }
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
        if overlap.emptied_collection().is_some() {
            self.0.retain(|change| change.key != key);
        }
        let changes = self.0.iter().filter(|change| change.key == key);
        overlap.count_decided(changes.map(|change| (change.dot, change.growth)));
    }
}
