//! The referee compares each push of a batch with the other writes of its row (PROTOCOL 3.14).

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Row, shared_key_of};
use netdb_replication::{ELEMENTS_MAX, Overlap, Review, RowState, View};
use netdb_store::exchange::Push;
use netdb_store::{Partition, PushArrival};

use super::push_batch::ReceivedPush;

/// What the pushes of a batch have found in a copy, before any of them was applied.
pub(crate) struct Arrivals {
    /// The pushes that were not alone, by their index, the last one first.
    found: Vec<(usize, PushArrival)>,
    /// For each row with overlapping writes, what the last compared push has left.
    left: BTreeMap<Bytes, RowState>,
    /// By the row of a deletion's last push, the concurrent elements that get no push of that deletion.
    kept: BTreeMap<Bytes, Vec<Row>>,
}

impl Arrivals {
    /// `is_current` tells whether the copy has all acknowledged writes.
    pub(crate) fn note(
        copy: &mut Partition,
        pushes: &[ReceivedPush],
        is_current: impl Fn() -> bool,
    ) -> Self {
        let (mut found, left, mut kept) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
        let reviewed = (pushes.iter().enumerate()).filter(|(_, one)| one.review != Review::None);
        for (at, ReceivedPush { push, review, .. }) in reviewed.rev() {
            if *review == Review::DeletionEnd {
                copy.note_deletion(&shared_key_of(&push.key));
                let rows = concurrent_rows(copy, push, &is_current);
                kept.extend((!rows.is_empty()).then(|| (push.key.clone(), rows)));
            }
            match copy.note_arrival(push) {
                PushArrival::Alone => {}
                arrival => found.push((at, arrival)),
            }
        }
        Self { found, left, kept }
    }

    /// Takes what the push with this index has found. The indexes must ascend.
    pub(crate) fn take(&mut self, at: usize) -> PushArrival {
        let found = self.found.pop_if(|(of, _)| *of == at);
        found.map_or(PushArrival::Alone, |(_, arrival)| arrival)
    }

    /// Compares a push with the writes of its row that came before it, in the copy and in the batch.
    pub(crate) fn compare(
        &mut self,
        overlap: &mut Overlap,
        arrival: &PushArrival,
        view: &View,
        copy: &Partition,
        wall_ms: u64,
    ) {
        for row in self.kept.remove(&overlap.push().key).unwrap_or_default() {
            overlap.meet_concurrent_element(view, &row.versions);
        }
        let push = overlap.push();
        let (before, deletes) = (self.left.get(&push.key).copied(), push.versions.is_empty());
        if matches!(arrival, PushArrival::Alone) && before.is_none() {
            return;
        }
        overlap.note_generation(copy);
        // The row may have versions that an earlier push of the batch removes. Those versions are
        // harmless for a push that removes all, and for an `EXPIRE` of a deleted value. A second such
        // `EXPIRE` replaces the version of the first one, so the referee must remove the second one too.
        let rewrites_deleted = overlap.is_rewrite() && matches!(before, Some(RowState::Empty));
        if let PushArrival::Overlapping(row) = arrival
            && (before.is_none() || deletes || rewrites_deleted)
        {
            overlap.meet(view, &row.versions, wall_ms);
        }
        if let Some(before) = before {
            overlap.follow(before);
        }
        overlap.meet_value(|key| matches!(copy.keys().value_of(&key, wall_ms), Ok(Some(_))));
        if let Some(state) = overlap.leaves() {
            self.left.insert(overlap.push().key.clone(), state);
        }
    }
}

/// The rows whose writers may have counted the elements of the deletion that `push` ends.
///
/// The version of a field or of a set's member tells whether its writer has found it present. Items and
/// scores do not, so they are ordered before the deletion only if that cannot have been acknowledged yet.
fn concurrent_rows(copy: &Partition, push: &Push, is_current: impl Fn() -> bool) -> Vec<Row> {
    let is_ordered = CollectionKind::List.is_of(&push.key)
        || CollectionKind::SortedSet.is_of(&push.key) && copy.rows().is_removing();
    if !is_ordered {
        copy.history().kept_in_range(push, ELEMENTS_MAX)
    } else if is_current() {
        // The rows of the deletion itself are still there.
        copy.history().concurrent_elements(push, 2 * ELEMENTS_MAX)
    } else {
        Vec::new()
    }
}
