//! One key as the referee's order has it: a snapshot of the copy, with the changes that the snapshot lacks.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use netdb_core::clock::VersionVector;
use netdb_core::object::{
    CollectionKind, Expiry, Name, Object, Versions, behind_elements, end_row,
};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition, StoreError};
use smallvec::SmallVec;

use super::overlap::Losers;

/// The changes of one row. The row is read only if a rule needs it.
#[derive(Default)]
struct RowChanges<'a> {
    pushes: SmallVec<&'a Push, 1>,
    losers: VersionVector,
    /// Whether the snapshot lacks the row, or has only deleted versions of it.
    is_new: bool,
    /// Whether the row may differ from what the writer of its next push has seen.
    is_contested: bool,
}

impl<'a> RowChanges<'a> {
    /// A push has the whole row, so it stands for the pushes that its writer had seen.
    fn add(&mut self, push: &'a Push, is_contested: bool) {
        self.pushes
            .retain(|earlier| !push.context.contains(earlier.dot));
        self.pushes.push(push);
        self.is_contested |= is_contested;
    }
}

/// The state of a key after the writes that were added so far.
pub(super) struct KeyState<'a> {
    base: &'a Partition,
    key: &'a Bytes,
    rows: BTreeMap<Bytes, RowChanges<'a>>,
    /// Whether the key was deleted, so that all its elements are in `rows`.
    is_deleted: bool,
    /// The last counted [generation](Self::generation) of the list, and its length.
    length: Option<(Range<u64>, u64)>,
}

impl<'a> KeyState<'a> {
    pub(super) fn of(base: &'a Partition, key: &'a Bytes) -> Self {
        Self {
            base,
            key,
            rows: BTreeMap::new(),
            is_deleted: false,
            length: None,
        }
    }

    pub(super) fn key(&self) -> &'a Bytes {
        self.key
    }

    pub(super) fn base(&self) -> &'a Partition {
        self.base
    }

    fn changes(&mut self, row: &Bytes) -> &mut RowChanges<'a> {
        let is_new = self.is_gone(row);
        let unchanged = || RowChanges {
            is_new,
            ..RowChanges::default()
        };
        self.rows.entry(row.clone()).or_insert_with(unchanged)
    }

    /// Whether a row without changes has gone with its key.
    fn is_gone(&self, row: &[u8]) -> bool {
        self.is_deleted && Name::collection_of(row).is_some()
    }

    /// Adds the writes of a decision.
    pub(super) fn add_decided(&mut self, pushes: &'a [Push]) {
        let base = self.base;
        for push in pushes.iter().filter(|of| !base.clock().contains(of.dot)) {
            if !(CollectionKind::List.is_of(&push.key)
                && base.breaks(InjectedFault::CountListInCopy))
            {
                self.changes(&push.key).add(push, true);
            }
        }
    }

    /// Adds a plain write.
    pub(super) fn add(&mut self, push: &'a Push, is_contested: bool) {
        // A plain write puts an item at a position that no other write has.
        let is_new = CollectionKind::List.is_of(&push.key)
            && !is_contested
            && !self.base.clock().contains(push.dot);
        let item = push.versions.get(push.dot).filter(|_| is_new);
        let changes = self.changes(&push.key);
        changes.is_new |= item.is_some();
        changes.add(push, is_contested);
        self.length = (self.length.take().zip(item))
            .filter(|((generation, _), item)| generation.contains(&item.hlc.wall_ms()))
            .map(|((generation, length), _)| (generation, length + 1));
    }

    /// Removes versions that have lost.
    pub(super) fn remove(&mut self, losers: &Losers) {
        if self.base.breaks(InjectedFault::CountLosers) {
            return;
        }
        for (row, dots) in losers {
            let changes = self.changes(row);
            changes.losers.join(dots);
            changes.is_contested = true;
            self.length = None;
        }
    }

    /// Removes all elements but those of the `kept` rows and of the rows with changes. A range may have
    /// deleted them without pushes.
    pub(super) fn delete(&mut self, kept: &[Bytes]) {
        for row in kept {
            self.changes(row);
        }
        (self.is_deleted, self.length) = (true, None);
    }

    pub(super) fn has_changes(&self, row: &[u8]) -> bool {
        self.rows.contains_key(row)
    }

    /// Whether a change of a push's row has seen that push.
    pub(super) fn has_change_after(&self, push: &Push) -> bool {
        let mut changes = self
            .rows
            .get(&push.key)
            .into_iter()
            .flat_map(|of| &of.pushes);
        changes.any(|change| change.context.contains(push.dot))
    }

    /// Whether a row may differ from what a writer has seen that had all of the snapshot.
    pub(super) fn is_contested(&self, row: &[u8]) -> bool {
        self.rows.get(row).is_some_and(|of| of.is_contested)
    }

    /// The versions and the causal context of a row.
    pub(super) fn row(&self, name: &[u8]) -> Result<Object, StoreError> {
        let changes = self.rows.get(name);
        let mut object = if changes.map_or_else(|| self.is_gone(name), |of| of.is_new) {
            Object::default()
        } else {
            self.base.rows().object(name)?
        };
        if let Some(changes) = changes {
            for push in &changes.pushes {
                object = object.merge(&Object {
                    versions: push.versions.clone(),
                    context: push.context.clone(),
                });
            }
            object
                .versions
                .retain(|dot, _| !changes.losers.contains(dot));
        }
        Ok(object)
    }

    /// The rows of one kind of elements that have changes.
    pub(super) fn changed_rows(&self, kind: CollectionKind) -> impl Iterator<Item = &Bytes> {
        let collection = kind.collection(self.key);
        let behind = behind_elements(&collection);
        self.rows.range(collection..behind).map(|(row, _)| row)
    }

    /// How many rows of the list have changes that the writer of `push` has not seen.
    pub(super) fn count_unseen_items(&self, push: &Push) -> usize {
        let is_unseen = |change: &&Push| !push.context.contains(change.dot);
        (self.changed_rows(CollectionKind::List))
            .filter(|row| self.rows[*row].pushes.iter().any(is_unseen))
            .count()
    }

    /// The next `count` rows of one kind of elements in the snapshot, unless a deletion has removed them.
    pub(super) fn stored_rows(
        &self,
        kind: CollectionKind,
        after: Option<&Bytes>,
        count: usize,
    ) -> Result<Vec<Bytes>, StoreError> {
        if self.is_deleted || self.base.keys().elements(kind, self.key)?.rows == 0 {
            return Ok(Vec::new());
        }
        let collection = kind.collection(self.key);
        let after = after.unwrap_or(&collection);
        self.base.rows().row_names(&collection, Some(after), count)
    }

    /// The expiry of the elements at a time.
    pub(super) fn expiry(&self, wall_ms: u64) -> Result<Expiry, StoreError> {
        Ok(self.row(&end_row(self.key))?.versions.expiry_at(wall_ms))
    }

    /// The times between the two expiries of the key that enclose `written_ms`. An element of that time
    /// has shared the key only with elements of these times (R91). Empty if the key has begun anew since.
    pub(super) fn generation(&self, written_ms: u64) -> Result<Range<u64>, StoreError> {
        let expiry = self.expiry(written_ms)?;
        Ok(if written_ms < expiry.gone_before_ms {
            0..0
        } else {
            expiry.gone_before_ms..expiry.ends_at_ms.unwrap_or(u64::MAX)
        })
    }

    /// How many rows of one kind have versions that `counts`. The snapshot has `stored` such rows.
    fn count(
        &self,
        kind: CollectionKind,
        stored: u64,
        counts: impl Fn(&Versions) -> bool,
    ) -> Result<u64, StoreError> {
        let (mut added, mut replaced) = (0, 0);
        for row in self.changed_rows(kind) {
            added += u64::from(counts(&self.row(row)?.versions));
            if !self.is_deleted && !self.rows[row].is_new {
                replaced += u64::from(counts(&self.base.rows().versions(row)?));
            }
        }
        let unchanged = if self.is_deleted {
            0
        } else {
            stored.saturating_sub(replaced)
        };
        Ok(unchanged + added)
    }

    /// Whether the key has any rows of elements, expired ones included.
    pub(super) fn has_elements(&self) -> Result<bool, StoreError> {
        for kind in CollectionKind::ALL {
            let stored = self.base.keys().elements(kind, self.key)?.rows;
            let has_unchanged = !self.is_deleted && stored > self.rows.len() as u64;
            if has_unchanged || self.count(kind, stored, |versions| !versions.is_empty())? > 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The length of the list in the generation of an item that was written at `written_ms`.
    pub(super) fn length(&mut self, written_ms: u64, wall_ms: u64) -> Result<u64, StoreError> {
        if let Some((generation, length)) = &self.length
            && generation.contains(&written_ms)
        {
            return Ok(*length);
        }
        let since = |ms| {
            let (kind, expiry) = (CollectionKind::List, Expiry::before(ms));
            let stored = self.base.keys().count_elements(kind, self.key, &expiry)?;
            self.count(kind, stored, |versions| {
                (versions.ordered_value()).is_some_and(|item| !expiry.is_over(item.hlc))
            })
        };
        let generation = self.generation(written_ms)?;
        let has_ended = generation.end <= self.base.judged_at(wall_ms);
        let later = if has_ended { since(generation.end)? } else { 0 };
        let length = since(generation.start)?.saturating_sub(later);
        self.length = Some((generation, length));
        Ok(length)
    }
}
