//! Drafts: private copies of a partition, whose writes take effect later or never.
//!
//! A draft is a partition of its own above a snapshot, so every request runs on it unchanged. It
//! issues the dots that come next, and the original applies its pushes if they are to take effect.
//! Otherwise these dots never leave it (R21). A draft that *is ahead* writes as an actor of the group
//! that decides, any other as its original (`adoption`).
//!
//! Time is frozen in a draft. Its writes get timestamps of that time, in the draft and in the
//! original, however far the hybrid clock has advanced: the timestamp of an element decides whether
//! the element expires with its key.

pub(super) mod adoption;
pub(super) mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot, Hlc, VersionVector};
use netdb_core::object::{CollectionKind, borrowed_value_row, end_row, shared_key_of};

use super::Drafted;
use super::rows::removing::Removing;
use crate::engine::Overlay;
use crate::exchange::Push;
use crate::{KnownRow, Partition, StoreError, VisibleKey, Write};

/// About how many bytes a push takes besides its row's name and value.
const PUSH_BYTES: usize = 256;

impl Partition {
    /// A draft of the partition as it is now, with a random `salt`. There is one draft at a time,
    /// and only if the partition [allows it](Self::allows_draft).
    pub fn draft(&mut self, salt: u64) -> Result<Box<Self>, StoreError> {
        self.check_readable()?;
        let snapshot = Arc::new(Overlay::above(self.engine.clone(), salt, None));
        self.committer.preserve_for(&snapshot);
        let mut draft = self.above(&snapshot);
        draft.drafted = Some(Drafted {
            salt,
            begun_after: self.clock.base(self.actor),
            is_ahead: false,
            is_of_only_copy: self.is_only_copy(),
            snapshot,
            writes: Vec::new(),
            bytes: 0,
            pushes: Vec::new(),
            list_lengths: BTreeMap::new(),
        });
        Ok(draft)
    }

    /// A partition with the present state of this one, which reads through `overlay`.
    pub(in crate::partition) fn above(&self, overlay: &Arc<Overlay>) -> Box<Self> {
        for (collection, gone_before_ms) in self.table.take_uncounted() {
            // After an error the copy counts for itself, and reports that error.
            let _ = self.expired_rows(&collection, gone_before_ms);
        }
        let (clock, table) = (self.clock.clone(), self.table.draft(overlay.clone()));
        let mut copy = Box::new(Self::of_table(
            self.id,
            self.actor,
            overlay.clone(),
            self.options,
            clock,
            table,
        ));
        copy.hlc = self.hlc.clone();
        copy.earlier = self.earlier;
        copy.removing = self.removing.as_ref().map(Removing::for_draft);
        copy
    }

    /// Applies decisions that the original lacks to this new draft, which from now on writes as
    /// `actor`.
    pub fn go_ahead(
        &mut self,
        actor: ActorId,
        pending: &[&Push],
        wall_ms: u64,
    ) -> Result<(), StoreError> {
        for applied in self.apply_pushes(pending.iter().copied(), wall_ms) {
            let _ = applied?;
        }
        self.actor = actor;
        if let Some(drafted) = &mut self.drafted {
            drafted.is_ahead = true;
        }
        Ok(())
    }

    /// Whether this is a draft that writes as the actor of a Raft group.
    pub(crate) fn is_ahead(&self) -> bool {
        (self.drafted.as_ref()).is_some_and(|drafted| drafted.is_ahead)
    }

    /// The pushes of a draft since the last call.
    pub fn take_drafted(&mut self) -> Vec<Push> {
        let Some(drafted) = &mut self.drafted else {
            return Vec::new();
        };
        drafted.writes.clear();
        drafted.bytes = 0;
        std::mem::take(&mut drafted.pushes)
    }

    /// When and by how many items the writes since the last call have grown each list, in a draft that is ahead.
    pub fn take_list_growths(&mut self) -> impl Iterator<Item = (Bytes, u64, i64)> {
        let lengths = (self.drafted.as_mut()).map(|of| std::mem::take(&mut of.list_lengths));
        (lengths.into_iter().flatten()).filter_map(|(key, (before, wall_ms))| {
            // Redis would refuse a push to a key of another type, so a push counts as earlier than such a write.
            let shown = self.shown(&key, wall_ms).ok()?;
            if shown.is_some_and(|shown| shown != VisibleKey::Elements(CollectionKind::List)) {
                return None;
            }
            let after = self.list_length(&key, wall_ms).ok()?;
            Some((key, wall_ms, after.checked_signed_diff(before)?))
        })
    }

    /// Whether the original has had no plain write since this draft was made.
    pub fn is_up_to_date(&self) -> bool {
        (self.drafted.as_ref()).is_some_and(|of| !of.snapshot.has_any_changed_below(|_| true))
    }

    /// Whether the original has had a plain write of `key` since this draft was made.
    pub fn has_missed(&self, key: &Bytes) -> bool {
        let is_meant = |row: &Bytes| shared_key_of(row) == *key;
        (self.drafted.as_ref()).is_some_and(|of| of.snapshot.has_any_changed_below(is_meant))
    }

    /// The keys of which the original has had a plain write since this draft was made.
    pub fn missed_keys(&self) -> Vec<Bytes> {
        let rows = self
            .drafted
            .iter()
            .flat_map(|of| of.snapshot.changed_below());
        rows.map(|row| shared_key_of(&row)).collect()
    }

    /// Whether a draft of this partition exists.
    pub fn has_draft(&self) -> bool {
        self.committer.has_draft()
    }

    /// The time at which a draft that is frozen at `wall_ms` treats `key`. The result is later than
    /// `wall_ms` only if a write has already found the key expired at a later time, because an
    /// element with an earlier timestamp would count as expired.
    pub fn time_in_draft(&self, key: &[u8], wall_ms: u64) -> u64 {
        let has_later_writes = self.hlc.last_at(u64::MAX).wall_ms() > wall_ms;
        let expiry = has_later_writes.then(|| self.expiry(key, 0).ok()).flatten();
        wall_ms.max(expiry.unwrap_or_default().gone_before_ms)
    }

    /// The time at which a write at `wall_ms` decides what has expired: that of its own timestamp,
    /// so the new version is later than every version that the write treats as expired.
    pub fn judged_at(&self, wall_ms: u64) -> u64 {
        match self.drafted {
            Some(_) => wall_ms,
            None => self.last_timestamp(wall_ms).wall_ms(),
        }
    }

    /// The first time from `wall_ms` on that is later than the timestamps of all writes here.
    pub fn time_after_writes(&self, wall_ms: u64) -> u64 {
        self.last_timestamp(wall_ms).wall_ms() + 1
    }

    /// The timestamp of the latest write here, or the first one of `wall_ms` if that is later.
    pub fn last_timestamp(&self, wall_ms: u64) -> Hlc {
        Hlc::at(wall_ms).max(self.hlc.last_at(wall_ms))
    }

    /// Writes to a draft, and notes the writes in case they must be repeated.
    /// Returns the last dot.
    pub fn write_draft(
        &mut self,
        writes: Vec<(Bytes, Write)>,
        wall_ms: u64,
    ) -> Result<Option<Dot>, StoreError> {
        let mut pushes = self.write_as_of(&writes, wall_ms)?;
        let last = pushes.last().map(|push| push.dot);
        if let Some(drafted) = self.drafted.as_mut().filter(|_| last.is_some()) {
            let bytes = |(row, write): &(Bytes, Write)| PUSH_BYTES + row.len() + write.bytes();
            drafted.bytes += writes.iter().map(bytes).sum::<usize>();
            let timed = writes.into_iter().map(|(row, write)| (row, write, wall_ms));
            drafted.writes.extend(timed);
            if drafted.pushes.is_empty() {
                drafted.pushes = pushes
            } else {
                drafted.pushes.append(&mut pushes)
            }
        }
        Ok(last)
    }

    /// Removes the versions of a row that `losers` covers, and leaves the others.
    pub fn remove_versions(
        &mut self,
        row: Bytes,
        losers: &VersionVector,
        wall_ms: u64,
    ) -> Result<Vec<Push>, StoreError> {
        if !self
            .row(&row)?
            .versions
            .dots()
            .any(|dot| losers.contains(dot))
        {
            return Ok(Vec::new());
        }
        let known = KnownRow::with_context(Some(losers));
        Ok((self.write_knowing(row, Write::Delete, known, wall_ms)?).into_vec())
    }

    /// Whether this is a draft.
    pub fn is_draft(&self) -> bool {
        self.drafted.is_some()
    }

    /// The number of writes to this draft, and about how many bytes they take in a message.
    pub fn drafted_size(&self) -> (usize, usize) {
        let drafted = self.drafted.as_ref();
        drafted.map_or((0, 0), |drafted| (drafted.writes.len(), drafted.bytes))
    }

    /// Whether this partition has kept the snapshot of `draft` intact, so that the draft has seen
    /// one consistent state.
    pub fn backs(&self, draft: &Self) -> bool {
        draft
            .drafted
            .as_ref()
            .is_some_and(|Drafted { snapshot, .. }| self.committer.has_preserved(snapshot))
    }

    /// Tells the draft of this partition, if there is one, that a plain write deletes all elements of
    /// `key`. An element that the draft adds may depend on the deleted ones, although it has another row.
    pub fn note_deletion(&self, key: &[u8]) {
        if let Some(snapshot) = self.committer.snapshot() {
            snapshot.note_changed_below(Bytes::copy_from_slice(&borrowed_value_row(key)));
        }
    }

    /// Whether the original has meanwhile written a row that this draft has written too, or has deleted
    /// the key of such a row. A new expiry counts only if the draft has removed the key: otherwise
    /// the expiry is simply the later write.
    pub fn is_overtaken(&self) -> bool {
        let Some(drafted) = self.drafted.as_ref().filter(|_| !self.is_up_to_date()) else {
            return false;
        };
        let has_changed = |row: &[u8]| drafted.snapshot.has_changed_below(row);
        drafted.writes.iter().any(|(row, _, wall_ms)| {
            let key = shared_key_of(row);
            has_changed(row)
                || has_changed(&borrowed_value_row(&key))
                || has_changed(&end_row(&key)) && !matches!(self.shown(&key, *wall_ms), Ok(Some(_)))
        })
    }

    /// Whether something that `draft` has written to has expired here between the draft's time and
    /// `until_ms`. Replicas may have removed it by the time that the writes reach them.
    pub fn has_expired_under(&self, draft: &Self, until_ms: u64) -> Result<bool, StoreError> {
        let Some(drafted) = &draft.drafted else {
            return Ok(false);
        };
        let since_ms = drafted.writes.iter().map(|(.., wall_ms)| *wall_ms).min();
        let Some(since_ms) = since_ms.filter(|since_ms| *since_ms < until_ms) else {
            return Ok(false);
        };
        let written = || drafted.writes.iter().map(|(row, ..)| row);
        let keys: BTreeSet<Bytes> = written().map(shared_key_of).collect();
        let ends: Vec<Bytes> = keys.iter().map(|key| end_row(key)).collect();
        let expired = self.table.ending(since_ms + 1, until_ms, usize::MAX)?;
        Ok(written().chain(&ends).any(|row| expired.contains(row))
            || ends
                .iter()
                .any(|end| drafted.snapshot.has_changed_below(end)))
    }

    /// Repeats the writes of an outdated `draft` in this one, in as few steps as possible.
    pub fn repeat(&mut self, mut draft: Box<Self>) -> Result<Vec<Push>, StoreError> {
        let writes = draft.drafted.take().map(|drafted| drafted.writes);
        drop(draft);
        let (mut pushes, mut step, mut rows) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut step_ms = 0;
        for (row, write, wall_ms) in writes.unwrap_or_default() {
            // A step has one time, and writes each row once.
            if wall_ms != step_ms || rows.contains(&row) {
                pushes.extend(self.write_as_of(&step, step_ms)?);
                step.clear();
                rows.clear();
                step_ms = wall_ms;
            }
            rows.insert(row.clone());
            step.push((row, write));
        }
        pushes.extend(self.write_as_of(&step, step_ms)?);
        Ok(pushes)
    }

    /// Writes with timestamps of `wall_ms`, or just after the versions that are replaced.
    fn write_as_of(
        &mut self,
        writes: &[(Bytes, Write)],
        wall_ms: u64,
    ) -> Result<Vec<Push>, StoreError> {
        let items = writes
            .iter()
            .filter(|(row, _)| CollectionKind::List.is_of(row));
        for key in items.map(|(row, _)| shared_key_of(row)) {
            let is_uncounted = |of: &Drafted| of.is_ahead && !of.list_lengths.contains_key(&key);
            if self.drafted.as_ref().is_some_and(is_uncounted)
                && let length = self.list_length(&key, wall_ms)?
                && let Some(drafted) = &mut self.drafted
            {
                drafted.list_lengths.insert(key, (length, wall_ms));
            }
        }
        let mut running = std::mem::take(&mut self.hlc);
        let pushes = self.write_step(writes.iter().cloned(), wall_ms, Some(&mut running));
        if self.hlc.last_at(u64::MAX) < running.last_at(u64::MAX) {
            self.hlc = running;
        }
        pushes
    }
}
