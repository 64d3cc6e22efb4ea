//! Maintenance of a replica: shorten the log, remove expired versions, collapse large rows.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Hlc, MAX_DRIFT_MS, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::{Name, Row, Version, shared_key_of};

use super::writer::issue::Planned;
use super::{Advance, Partition};
use crate::StoreError;
use crate::engine::Batch;
use crate::exchange::Push;

/// The most keys that one call of [`Partition::expire`] touches, so that many expiries at once do
/// not block the partition for long.
pub const EXPIRE_KEYS_MAX: usize = 1024;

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

impl Partition {
    /// Stores the clock that `peer` sent in a digest or request. It only serves to shorten the log,
    /// so it may be outdated, or too high because the peer has lost its last writes (PROTOCOL 3.5).
    pub fn note_digest(&mut self, peer: NodeId, clock: &Clock) {
        let mut clock = clock.clone();
        clock.share(&self.clock);
        let lacked = self.clock.minus(&clock).count();
        self.peers.note_clock(peer, clock, lacked);
    }

    /// For each other replica, how many writes it lacked at the last comparison. Later writes count
    /// too unless it is `reachable`, and so has been sent them.
    pub fn lags(&self, reachable: &BTreeSet<NodeId>) -> impl Iterator<Item = (NodeId, u64)> {
        self.peers.clocks().map(|(peer, clock)| {
            if reachable.contains(&peer) {
                (peer, self.peers.lacked(peer))
            } else {
                (peer, self.clock.minus(clock).count())
            }
        })
    }

    /// Merges the clock entries of earlier incarnations into one record on disk if they are in
    /// many, because opening the partition reads each record. Older versions of the program refuse
    /// the data directory afterwards.
    pub fn pack(&mut self) -> Result<(), StoreError> {
        if !self.is_scattered {
            return Ok(());
        }
        self.is_scattered = false;
        self.commit(Batch {
            pack: true,
            ..self.unchanged()
        })
    }

    /// Moves the clock entries of earlier incarnations aside, so that copying and comparing clocks
    /// costs nothing for them.
    pub(crate) fn settle(&mut self) {
        let writers = self.peers.writers();
        let living: Vec<ActorId> = writers.chain([self.actor]).collect();
        self.clock.settle(&living);
    }

    /// Sets the *other* replicas of the partition, and whether the cluster `is_single`, without any
    /// other member. While there are no other replicas, writes are neither pushed nor logged: the
    /// floor rises over their dots at once (PROTOCOL 3.5), so a later replica gets a full sync.
    pub fn meet(&mut self, replicas: &BTreeSet<NodeId>, is_single: bool) {
        self.is_alone = replicas.is_empty();
        self.earlier.is_single = is_single;
    }

    /// Drops the log rows of dots that all of `replicas`, the partition's *other* replicas, are
    /// known to have; all rows if there are no others. Returns how many (PROTOCOL 3.5).
    ///
    /// The set may be wrong or outdated: a peer's digest, compared with the floor, decides whether
    /// it gets a delta, never this set.
    pub fn collect(&mut self, replicas: &BTreeSet<NodeId>) -> usize {
        let Some(clocks) = self.peers.narrow_to(replicas) else {
            return 0;
        };
        let is_everywhere = |dot| clocks.iter().all(|clock| clock.contains(dot));
        self.ranges.forget(is_everywhere);
        self.log.drop_known(&clocks)
    }

    /// Drops the oldest log rows beyond `bytes_max`, even if a replica lacks them.
    pub fn shorten_log(&mut self, bytes_max: usize) {
        self.log.bound(usize::MAX, bytes_max);
    }

    /// Drops log rows older than the maximum age, even if a replica lacks them.
    pub fn forget(&mut self, now: Instant) {
        self.log.age(now, self.options.log_age_max);
    }

    /// Drops rows from memory if this partition uses more than its share of the budget and all
    /// partitions together exceed it. Partitions that are read or written trim themselves.
    pub fn trim(&mut self) {
        self.table.trim();
    }

    /// Whether a version may expire between these times. Before the first expiry, the answer takes no read.
    pub fn may_expire_between(&self, from_ms: u64, until_ms: u64) -> bool {
        !self
            .table
            .ending(from_ms, until_ms, 1)
            .is_ok_and(|rows| rows.is_empty())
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
        self.sweep_from_ms.0 = std::mem::take(&mut self.sweep_from_ms.1);
        let keys = self.expired(&removal)?;
        if keys.is_empty() {
            return Ok(0);
        }
        let count = keys.len();
        let advance = Advance::new(&self.clock);
        let mut rows = Vec::with_capacity(count);
        let (mut unread, mut staying) = (None, 0);
        for key in keys {
            let row = match self.row(&key) {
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
            self.expire_siblings(&mut versions, is_over);
            versions.retain(|_, version| !is_over(version));
            if versions.len() < count {
                rows.push((key, self.strip(versions, &context, &advance)));
            }
        }
        // The sums of a counter keep the expiry time that they were written with. Counters whose
        // expiry was extended since must not fill every step, nor must keys that may not be deleted.
        // So the sweep skips them, and starts over when it reaches the end of the index.
        let (from_ms, passes) = (self.sweep_from(&removal), staying * 2 > count);
        if (passes || self.sweep_from_ms.0 > 0)
            && let Some(last_ms) = self.table.nth_end(from_ms, until_ms, EXPIRE_KEYS_MAX)?
        {
            self.sweep_from_ms.1 = if passes {
                last_ms.max(from_ms + 1)
            } else {
                from_ms
            };
        }
        if !rows.is_empty() {
            let is_gone = |row: &Option<Row>| row.as_ref().is_none_or(|r| r.versions.is_empty());
            let gone = rows.iter().filter(|(_, row)| is_gone(row));
            let gone: Vec<Bytes> = gone.map(|(key, _)| key.clone()).collect();
            let batch = self.step(rows, &[], advance)?;
            self.commit(batch)?;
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
        if self.is_rebuilding() {
            return Ok(Vec::new());
        }
        for key in self.expired(&removal)? {
            let local = self.row(&key)?;
            let versions = &local.versions;
            if versions.ended_counter(removal.until_ms()) && removal.deletes(versions.last_hlc()) {
                deletes.push(Planned::replacing(key, local, None, None));
            }
        }
        self.issue(deletes)
    }

    /// Keys whose elements expired [`MAX_DRIFT_MS`] or more ago but still have rows, of elements or
    /// of the expiry itself; at most [`EXPIRE_KEYS_MAX`].
    pub fn ended_collections(&self, removal: &ExpirySweep) -> Result<Vec<Bytes>, StoreError> {
        if self.is_rebuilding() {
            return Ok(Vec::new());
        }
        let mut keys = Vec::new();
        let ended = self.expired(removal)?.into_iter();
        for end in ended.filter(|row| Name::of(row) == Name::End) {
            if removal.deletes(self.row(&end)?.versions.last_hlc()) {
                keys.push(shared_key_of(&end));
            }
        }
        Ok(keys)
    }

    /// Notes a key that may have expired elements beside newer ones.
    pub fn note_renewed(&mut self, key: &[u8]) {
        if !self.is_draft() && self.renewed.len() < EXPIRE_KEYS_MAX && !self.renewed.contains(key) {
            self.renewed.insert(Bytes::copy_from_slice(key));
        }
    }

    /// Takes the keys that were [noted](Self::note_renewed).
    pub fn take_renewed(&mut self) -> BTreeSet<Bytes> {
        std::mem::take(&mut self.renewed)
    }

    /// The rows of at most [`EXPIRE_KEYS_MAX`] versions that may have to be removed. A version
    /// expires after it is written, so older expiries need not be read.
    fn expired(&self, removal: &ExpirySweep) -> Result<BTreeSet<Bytes>, StoreError> {
        let (from_ms, until_ms) = (self.sweep_from(removal), removal.until_ms());
        self.table.ending(from_ms, until_ms, EXPIRE_KEYS_MAX)
    }

    /// Notifies the listeners of the keys that have expired between these times. Keys beyond the
    /// first [`EXPIRE_KEYS_MAX`] are reported when they are removed.
    pub fn report_expired(&mut self, from_ms: u64, until_ms: u64) -> Result<(), StoreError> {
        let rows = self.table.ending(from_ms, until_ms, EXPIRE_KEYS_MAX)?;
        self.committer
            .changes()
            .rows(rows.iter().map(|row| &row[..]));
        if !rows.is_empty()
            && self
                .table
                .nth_end(from_ms, until_ms, EXPIRE_KEYS_MAX)?
                .is_some()
        {
            return Ok(());
        }
        if self.reported_ms.end != from_ms {
            self.reported_ms.start = from_ms;
        }
        self.reported_ms.end = until_ms + 1;
        Ok(())
    }

    /// Whether the listeners have [heard](Self::report_expired) of all that this sweep may remove.
    pub fn has_reported(&self, removal: &ExpirySweep) -> bool {
        let earlier = || {
            self.table
                .ending(0, self.reported_ms.start.saturating_sub(1), 1)
        };
        self.reported_ms.contains(&removal.until_ms())
            && earlier().is_ok_and(|rows| rows.is_empty())
    }

    fn sweep_from(&self, removal: &ExpirySweep) -> u64 {
        self.sweep_from_ms.0.max(removal.written_since_ms)
    }

    /// Rewrites rows whose versions together do not fit into one message, at most `keys_max`. Each
    /// becomes one ordinary write with the value, timestamp and expiry of the last write (PROTOCOL
    /// 3.1). Returns the pushes for the other replicas.
    ///
    /// Concurrent writes of values near the size limit make such a row. Until it is collapsed,
    /// deltas leave it out, and no full sync can be served.
    pub fn collapse(&mut self, keys_max: usize) -> Result<Vec<Push>, StoreError> {
        let keys = self.table.oversized(keys_max)?;
        let mut values = Vec::with_capacity(keys.len());
        for key in keys {
            let local = self.row(&key)?;
            let mut winner = local.versions.released().value_at(0);
            if let Some(winner) = winner
                .as_mut()
                .filter(|_| local.versions.name_an_addition())
            {
                winner.added = local.versions.added();
            }
            values.push(Planned::replacing(key, local, winner, None));
        }
        self.issue(values)
    }
}
