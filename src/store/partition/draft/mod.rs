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

mod adoption;
pub(super) mod snapshot;

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot};
use netdb_core::object::{borrowed_value_row, end_row, key_of, shared_key_of};

use crate::engine::Overlay;
use crate::exchange::Push;
use crate::partition::{DraftTerms, Partition};
use crate::{StoreError, Write};

/// About how many bytes a push takes besides its row's name and value.
const PUSH_BYTES: usize = 256;

/// A private copy of a partition, and the writes that were made to it.
pub struct PartitionDraft {
    copy: Partition,
    snapshot: Arc<Overlay>,
    /// The last counter that the original's actor had issued when the draft was made.
    begun_after: u64,
    /// The draft's writes, each with its row name and its time, in case they must be repeated.
    writes: Vec<(Bytes, Write, u64)>,
    bytes: usize,
    /// The pushes of the draft's writes.
    pushes: Vec<Push>,
}

impl PartitionDraft {
    /// A draft of `original` as it is now, with a random `salt`. There is one draft at a time, and only
    /// if the original [allows it](crate::Rows::allows_draft).
    pub fn of(original: &mut Partition, salt: u64) -> Result<Box<Self>, StoreError> {
        original.rows.check_readable()?;
        let snapshot = Arc::new(Overlay::above(original.rows.engine().clone(), salt, None));
        original.rows.committer_mut().preserve_for(&snapshot);
        let terms = DraftTerms {
            salt,
            is_ahead: false,
            is_of_only_copy: original.is_only_copy(),
        };
        Ok(Box::new(Self {
            copy: original.above(&snapshot, Some(terms)),
            snapshot,
            begun_after: original.clock().base(original.actor()),
            writes: Vec::new(),
            bytes: 0,
            pushes: Vec::new(),
        }))
    }

    /// The partition with the draft's writes.
    pub fn copy(&self) -> &Partition {
        &self.copy
    }

    /// The partition, for writes whose pushes the caller keeps. The draft cannot repeat such writes.
    pub fn copy_mut(&mut self) -> &mut Partition {
        &mut self.copy
    }

    /// Applies decisions that the original lacks to this new draft, which from now on writes as
    /// `actor`.
    pub fn go_ahead(
        &mut self,
        actor: ActorId,
        pending: &[&Push],
        wall_ms: u64,
    ) -> Result<(), StoreError> {
        for applied in self.copy.apply_pushes(pending.iter().copied(), wall_ms) {
            let _ = applied?;
        }
        self.copy.rows.write_as(actor);
        if let Some(terms) = &mut self.copy.draft {
            terms.is_ahead = true;
        }
        Ok(())
    }

    /// The pushes of the draft since the last call.
    pub fn take_pushes(&mut self) -> Vec<Push> {
        self.writes.clear();
        self.bytes = 0;
        mem::take(&mut self.pushes)
    }

    /// Whether the original has had no plain write since this draft was made.
    pub fn is_up_to_date(&self) -> bool {
        !self.snapshot.has_any_changed_below(|_| true)
    }

    /// Whether the original has had a plain write of `key` since this draft was made.
    pub fn has_missed(&self, key: &Bytes) -> bool {
        self.snapshot
            .has_any_changed_below(|row| shared_key_of(row) == *key)
    }

    /// The keys of which the original has had a plain write since this draft was made.
    pub fn missed_keys(&self) -> impl Iterator<Item = Bytes> {
        let rows = self.snapshot.changed_below().into_iter();
        rows.map(|row| shared_key_of(&row))
    }

    /// The keys that both this draft and a plain write in the original have written.
    pub fn contested_keys(&self) -> BTreeSet<Bytes> {
        let missed = BTreeSet::from_iter(self.missed_keys());
        let written = self.writes.iter().take_while(|_| !missed.is_empty());
        written
            .filter_map(|(row, ..)| missed.get(&*key_of(row)).cloned())
            .collect()
    }

    /// The time at which the draft, which is frozen at `wall_ms`, treats `key`. The result is later than
    /// `wall_ms` only if a write has already found the key expired at a later time, because an
    /// element with an earlier timestamp would count as expired.
    pub fn time_for(&self, key: &[u8], wall_ms: u64) -> u64 {
        let has_later_writes = self.copy.hlc.last_at(u64::MAX).wall_ms() > wall_ms;
        let expiry = has_later_writes.then(|| self.copy.keys().expiry(key, 0).ok());
        wall_ms.max(expiry.flatten().unwrap_or_default().gone_before_ms)
    }

    /// Writes to the draft, and notes the writes in case they must be repeated. Returns the last dot.
    pub fn write(
        &mut self,
        writes: Vec<(Bytes, Write)>,
        wall_ms: u64,
    ) -> Result<Option<Dot>, StoreError> {
        let mut pushes = self.write_as_of(&writes, wall_ms)?;
        let Some(last) = pushes.last().map(|push| push.dot) else {
            return Ok(None);
        };
        let bytes = |(row, write): &(Bytes, Write)| PUSH_BYTES + row.len() + write.bytes();
        self.bytes += writes.iter().map(bytes).sum::<usize>();
        let timed = writes.into_iter().map(|(row, write)| (row, write, wall_ms));
        self.writes.extend(timed);
        if self.pushes.is_empty() {
            self.pushes = pushes
        } else {
            self.pushes.append(&mut pushes)
        }
        Ok(Some(last))
    }

    /// The number of writes to this draft, and about how many bytes they take in a message.
    pub fn size(&self) -> (usize, usize) {
        (self.writes.len(), self.bytes)
    }

    /// Whether `original` has kept the snapshot of this draft intact, so that the draft has seen one
    /// consistent state.
    pub fn is_backed_by(&self, original: &Partition) -> bool {
        original.rows.committer().has_preserved(&self.snapshot)
    }

    /// Whether the original has meanwhile written a row that this draft has written too, or has deleted
    /// the key of such a row. A new expiry counts only if the draft has removed the key: otherwise
    /// the expiry is simply the later write. Keys whose writes `will_follow` the draft do not count.
    pub fn is_overtaken(&self, will_follow: impl Fn(&[u8]) -> bool) -> bool {
        let has_changed = |row: &[u8]| self.snapshot.has_changed_below(row);
        let is_overtaken = |(row, _, wall_ms): &(Bytes, Write, u64)| {
            let key = shared_key_of(row);
            let is_removed = || !matches!(self.copy.keys().shown(&key, *wall_ms), Ok(Some(_)));
            let has_met = has_changed(row)
                || has_changed(&borrowed_value_row(&key))
                || has_changed(&end_row(&key)) && is_removed();
            has_met && !will_follow(&key)
        };
        !self.is_up_to_date() && self.writes.iter().any(is_overtaken)
    }

    /// Whether something that this draft has written to has expired in `original` between the draft's
    /// time and `until_ms`. Replicas may have removed it by the time that the writes reach them.
    pub fn has_expired_in(&self, original: &Partition, until_ms: u64) -> Result<bool, StoreError> {
        let since_ms = self.writes.iter().map(|(.., wall_ms)| *wall_ms).min();
        let Some(since_ms) = since_ms.filter(|since_ms| *since_ms < until_ms) else {
            return Ok(false);
        };
        let written = || self.writes.iter().map(|(row, ..)| row);
        let keys: BTreeSet<Bytes> = written().map(shared_key_of).collect();
        let ends: Vec<Bytes> = keys.iter().map(|key| end_row(key)).collect();
        let expired = original
            .rows
            .table()
            .ending(since_ms + 1, until_ms, usize::MAX)?;
        Ok(written().chain(&ends).any(|row| expired.contains(row))
            || ends.iter().any(|end| self.snapshot.has_changed_below(end)))
    }

    /// Repeats the writes of an `outdated` draft in this one, in as few steps as possible.
    pub fn repeat(&mut self, mut outdated: Box<Self>) -> Result<Vec<Push>, StoreError> {
        let writes = mem::take(&mut outdated.writes);
        drop(outdated);
        let (mut pushes, mut step, mut rows) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut step_ms = 0;
        for (row, write, wall_ms) in writes {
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
        (self.copy.writer()).write_as_of(writes.iter().cloned(), wall_ms)
    }
}
