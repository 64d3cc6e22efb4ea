//! Removes the versions that have expired, and tells the listeners of them.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use netdb_core::clock::{Hlc, MAX_DRIFT_MS};
use netdb_core::object::{Name, Row, Version, shared_key_of};

use super::Writer;
use super::issue::Planned;
use crate::StoreError;
use crate::exchange::Push;
use crate::partition::options::EXPIRE_KEYS_MAX;
use crate::partition::rows::advance::Advance;

/// Which versions are removed because they have expired.
///
/// Clients no longer see an expired version, removed or not. If a wrong clock of the node is
/// corrected, a version that was only hidden becomes visible again. A removed one stays lost: no
/// replica's clock shows that it is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpirySweep {
    /// The current time, in milliseconds since the Unix epoch.
    pub wall_ms: u64,
    /// Remove only versions written at this time or later; `u64::MAX` removes none. Older versions
    /// may have got their expiry from a clock that disagrees with the present one.
    pub written_since_ms: u64,
    /// Delete counters and collections only if their expiry was written at this time or later. A deletion
    /// spreads, and an unreachable replica may have renewed the older keys.
    pub deletes_since_ms: u64,
}

impl ExpirySweep {
    /// Versions that expire up to this time are removed. Allows for clock drift between members.
    fn until_ms(&self) -> u64 {
        self.wall_ms.saturating_sub(MAX_DRIFT_MS)
    }

    fn takes(&self, written: Option<Hlc>) -> bool {
        written.is_some_and(|hlc| hlc.wall_ms() >= self.written_since_ms)
    }

    fn deletes(&self, written: Option<Hlc>) -> bool {
        self.takes(written.filter(|hlc| hlc.wall_ms() >= self.deletes_since_ms))
    }
}

/// How far the sweeps of a partition have come.
#[derive(Default)]
pub(crate) struct SweepProgress {
    /// The expiry time from which the current step reads the index.
    from_ms: u64,
    /// The expiry time from which the next step reads the index.
    next_from_ms: u64,
    /// The listeners have heard of all keys that expired at these times.
    reported_ms: Range<u64>,
}

/// Finds and removes what has expired in one partition.
pub struct Expirer<'a> {
    writer: Writer<'a>,
    progress: &'a mut SweepProgress,
}

impl<'a> Expirer<'a> {
    pub(crate) fn of(writer: Writer<'a>, progress: &'a mut SweepProgress) -> Self {
        Self { writer, progress }
    }

    /// Removes versions that expired [`MAX_DRIFT_MS`] or more ago, of at most [`EXPIRE_KEYS_MAX`]
    /// keys. Returns how many keys it touched, and adds keys without any version left to `ended`.
    ///
    /// Only the expired versions are removed, without a dot, and they stay in the context (R22).
    /// This depends on the version alone, so every replica does the same. A sibling that was never
    /// overwritten becomes visible.
    pub fn expire(
        &mut self,
        removal: impl Into<ExpirySweep>,
        ended: &mut Vec<Bytes>,
    ) -> Result<usize, StoreError> {
        let removal = removal.into();
        let until_ms = removal.until_ms();
        self.progress.from_ms = std::mem::take(&mut self.progress.next_from_ms);
        let keys = self.expired(&removal)?;
        if keys.is_empty() {
            return Ok(0);
        }
        let count = keys.len();
        let advance = Advance::new(self.writer.rows.clock());
        let mut rows = Vec::with_capacity(count);
        let (mut unread, mut staying) = (None, 0);
        for key in keys {
            let row = match self.writer.rows.row(&key) {
                Ok(row) => row,
                // One unreadable row must not keep other rows from being removed.
                Err(error) => {
                    unread = Some(error);
                    continue;
                }
            };
            let is_prolonged = row.versions.sums() > 0 && !row.versions.ended_counter(until_ms);
            staying += usize::from(is_prolonged || !removal.deletes(row.versions.last_hlc()));
            let context = row.own_context();
            let count = row.versions.len();
            let mut versions = row.versions;
            let is_over =
                |version: &Version| version.expired(until_ms) && removal.takes(Some(version.hlc));
            #[cfg(any(test, feature = "testing"))]
            self.writer.rows.expire_siblings(&mut versions, is_over);
            versions.retain(|_, version| !is_over(version));
            if versions.len() < count {
                rows.push((key, self.writer.rows.strip(versions, &context, &advance)));
            }
        }
        // The sums of a counter keep the expiry time that they were written with. Counters whose
        // expiry was extended since must not fill every step, nor must keys that may not be deleted.
        // So the sweep skips them, and starts over when it reaches the end of the index.
        let (from_ms, passes) = (self.sweep_from(&removal), staying * 2 > count);
        if (passes || self.progress.from_ms > 0)
            && let Some(last_ms) =
                self.writer
                    .rows
                    .table()
                    .nth_end(from_ms, until_ms, EXPIRE_KEYS_MAX)?
        {
            self.progress.next_from_ms = if passes {
                last_ms.max(from_ms + 1)
            } else {
                from_ms
            };
        }
        if !rows.is_empty() {
            let is_gone = |row: &Option<Row>| row.as_ref().is_none_or(|r| r.versions.is_empty());
            let gone = rows.iter().filter(|(_, row)| is_gone(row));
            let gone: Vec<Bytes> = gone.map(|(key, _)| key.clone()).collect();
            let batch = self.writer.rows.step(rows, &[], advance)?;
            self.writer.rows.commit(batch)?;
            ended.extend(gone);
        }
        unread.map_or(Ok(count), Err)
    }

    /// Deletes counters that expired [`MAX_DRIFT_MS`] or more ago, at most [`EXPIRE_KEYS_MAX`].
    /// Returns the pushes for the other replicas.
    ///
    /// The parts of a counter ([`VersionKind`](netdb_core::object::VersionKind)) do not expire by
    /// themselves: replicas may have different parts, and so different expiry times.
    pub fn end_counters(
        &mut self,
        removal: impl Into<ExpirySweep>,
    ) -> Result<Vec<Push>, StoreError> {
        let removal = removal.into();
        let mut deletes = Vec::new();
        if self.writer.rows.is_rebuilding() {
            return Ok(Vec::new());
        }
        for key in self.expired(&removal)? {
            let local = self.writer.rows.row(&key)?;
            let versions = &local.versions;
            if versions.ended_counter(removal.until_ms()) && removal.deletes(versions.last_hlc()) {
                deletes.push(Planned::replacing(key, local, None, None));
            }
        }
        self.writer.issue(deletes, removal.wall_ms)
    }

    /// Keys whose elements expired [`MAX_DRIFT_MS`] or more ago but still have rows, of elements or
    /// of the expiry itself; at most [`EXPIRE_KEYS_MAX`].
    pub fn ended_collections(&self, removal: &ExpirySweep) -> Result<Vec<Bytes>, StoreError> {
        if self.writer.rows.is_rebuilding() {
            return Ok(Vec::new());
        }
        let mut keys = Vec::new();
        let ended = self.expired(removal)?.into_iter();
        for end in ended.filter(|row| Name::of(row) == Name::End) {
            if removal.deletes(self.writer.rows.row(&end)?.versions.last_hlc()) {
                keys.push(shared_key_of(&end));
            }
        }
        Ok(keys)
    }

    /// Notes a key that may have expired elements beside newer ones.
    pub fn note_renewed(&mut self, key: &[u8]) {
        self.writer.rows.note_renewed(key);
    }

    /// Takes the keys that were [noted](Self::note_renewed), also by commits.
    pub fn take_renewed(&mut self) -> BTreeSet<Bytes> {
        self.writer.rows.take_renewed()
    }

    /// The rows of at most [`EXPIRE_KEYS_MAX`] versions that may have to be removed. A version
    /// expires after it is written, so older expiries need not be read.
    fn expired(&self, removal: &ExpirySweep) -> Result<BTreeSet<Bytes>, StoreError> {
        let (from_ms, until_ms) = (self.sweep_from(removal), removal.until_ms());
        self.writer
            .rows
            .table()
            .ending(from_ms, until_ms, EXPIRE_KEYS_MAX)
    }

    /// Notifies the listeners of the keys that have expired between these times. Keys beyond the
    /// first [`EXPIRE_KEYS_MAX`] are reported when they are removed.
    pub fn report_expired(&mut self, from_ms: u64, until_ms: u64) -> Result<(), StoreError> {
        let rows = self
            .writer
            .rows
            .table()
            .ending(from_ms, until_ms, EXPIRE_KEYS_MAX)?;
        self.writer
            .rows
            .committer()
            .changes()
            .rows(rows.iter().map(|row| &row[..]));
        if !rows.is_empty()
            && self
                .writer
                .rows
                .table()
                .nth_end(from_ms, until_ms, EXPIRE_KEYS_MAX)?
                .is_some()
        {
            return Ok(());
        }
        if self.progress.reported_ms.end != from_ms {
            self.progress.reported_ms.start = from_ms;
        }
        self.progress.reported_ms.end = until_ms + 1;
        Ok(())
    }

    /// Whether the listeners have [heard](Self::report_expired) of all that this sweep may remove.
    pub fn has_reported(&self, removal: &ExpirySweep) -> bool {
        let earlier = || {
            self.writer
                .rows
                .table()
                .ending(0, self.progress.reported_ms.start.saturating_sub(1), 1)
        };
        self.progress.reported_ms.contains(&removal.until_ms())
            && earlier().is_ok_and(|rows| rows.is_empty())
    }

    fn sweep_from(&self, removal: &ExpirySweep) -> u64 {
        self.progress.from_ms.max(removal.written_since_ms)
    }
}
