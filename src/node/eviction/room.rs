//! When keys are evicted, and when writes are refused.

use std::sync::atomic::Ordering::Relaxed;

use netdb_core::eviction::DataLimits;
use netdb_core::machine::Now;
use netdb_core::object::{DATABASES, Namespace};
use netdb_replication::{Call, Effect, Note, RequestError, View};
use netdb_store::{InjectedFault, NoRoom, Partition};

use super::{DataUsage, DataWeights, Eviction, Evictor, Pressure};
use crate::collections::evicting::tombstones;
use crate::copies::Copies;
use crate::shard::Shard;

/// Most samples in one check of the limits. So many evict more keys than one burst of a client
/// adds.
const SAMPLES_MAX: usize = 32;

/// The most weight that may be written between two checks of the limits, each of which also counts
/// the keys.
const UNSEEN_BYTES_MAX: u64 = 1 << 20;

/// The dot logs may keep a quarter as much as the data for a member that is away, and at least this much.
const LOG_BYTES_MIN: u64 = 4 << 20;

impl Eviction {
    /// Replaces the limits. They hold from the next [look](Self::make_room) on.
    pub fn limit(&self, limits: DataLimits) {
        let mut evictor = self.evictor.lock();
        let applies = |database| {
            let (bytes_max, policy) = limits.of(database);
            bytes_max.is_some() || policy.order().is_some() && !self.copies.storage().is_on_disk()
        };
        let is_limited = limits.of_all().is_some() || (0..DATABASES).any(applies);
        (evictor.limits, evictor.are_limits_new, evictor.barren) = (limits, true, 0);
        self.copies.changes().weigh(is_limited);
        self.wait_at.store(0, Relaxed);
        self.look_at.store(0, Relaxed);
        self.has_work.store(is_limited, Relaxed);
        if !is_limited {
            evictor.counting = None;
            self.copies.changes().history().follow(0, 0, false, 0);
        }
    }

    /// The bytes that count towards limits: of all data, and of each namespace. None while rows of an
    /// earlier release are not counted, which happens only under a limit.
    pub fn limited_bytes(&self) -> Option<(u64, [u64; DATABASES as usize])> {
        let weights = DataWeights::of(&self.copies, |_| {});
        (weights.uncounted.is_none()).then(|| (weights.sum(), weights.of_each))
    }

    /// Fails while a namespace is at a limit, and nothing can be evicted.
    pub fn check_memory(&self, namespace: Namespace) -> Result<(), RequestError> {
        if self.written().is_none() {
            return self.copies.storage().check_memory();
        }
        if self.is_any_full.load(Relaxed)
            && let Some(room) = self.full.lock()[namespace.index()]
        {
            return Err(room.into());
        }
        Ok(())
    }

    /// Whether a client that has written must [make room](Self::make_room).
    pub fn needs_room(&self) -> bool {
        self.written() >= Some(self.look_at.load(Relaxed))
    }

    /// Evicts keys if a limit is near. The caller must hold no shard lock.
    pub fn make_room(&self, now: Now, effects: &mut Vec<Effect>) {
        self.look_at_limits(&mut Call::new(now, effects), true);
    }

    /// Evicts keys if a limit is reached, as by the writes of other nodes.
    pub(crate) fn keep_limits(&self, call: &mut Call<'_>) {
        if self.needs_room() {
            self.look_at_limits(call, false);
        }
    }

    /// Has the limits looked at again soon, if all evictions that this node has proposed are decided.
    pub(crate) fn follow_decisions(&self, call: &mut Call<'_>) {
        if self.written().is_some() && self.replies.lock().are_complete() {
            self.look_at.store(0, Relaxed);
            self.has_work.store(true, Relaxed);
            call.push(Effect::TakeIn);
        }
    }

    /// Has the limits looked at again. Returns the bytes that they leave the dot logs while a member is
    /// away: a full cache makes two dots for each write.
    pub(crate) fn keep_house_within_limits(&self, view: &View) -> Option<u64> {
        self.written()?;
        self.evictor.lock().barren = 0;
        self.look_at.store(0, Relaxed);
        let weight = || DataWeights::of(&self.copies, |_| {}).sum();
        (!view.is_whole()).then(|| LOG_BYTES_MIN.max(weight() / 4))
    }

    /// The weight of all writes so far; none without a limit.
    fn written(&self) -> Option<u64> {
        self.copies.changes().weight()
    }

    fn look_at_limits(&self, call: &mut Call<'_>, is_client: bool) {
        let is_urgent = self.written() >= Some(self.wait_at.load(Relaxed));
        let Some(mut evictor) = self
            .evictor
            .try_lock()
            .or_else(|| is_urgent.then(|| self.evictor.lock()))
        else {
            return;
        };
        // Another thread may have made room meanwhile.
        let Some(written) = self.written().filter(|_| self.needs_room()) else {
            return;
        };
        let may_delete = self.copies.gate().why_refused(true).is_none()
            && (!self.copies.breaks(InjectedFault::EvictOnlyWhole)
                || self.copies.view().is_whole());
        for key in evictor
            .proposals
            .take_replies(&self.copies, call.now().mono)
        {
            // Nearly all keys are gone as a whole, which is quick to see.
            let id = self.copies.keyspace().partition_of(&key);
            let has_rows = |copy: &Partition| {
                copy.keys().has_rows_of_elements(&key).unwrap_or(false)
                    || tombstones(copy.keys(), &key).is_ok_and(|rows| !rows.is_empty())
            };
            if self.copies.copy_is(id, has_rows) {
                evictor.unfinished.push(key);
            }
        }
        let (mut usage, mut samples) = (evictor.measure(&self.copies), 0);
        let uncounted = usage.weights.uncounted;
        let is_counting = uncounted.is_some_and(|id| evictor.count_on(&self.copies, id));
        // The log has the warning before the first key goes.
        let has_warned = evictor.warn_of_new_limits(call, &usage);
        while may_delete
            && !has_warned
            && samples < SAMPLES_MAX
            && evictor.relieve(call, &self.copies, &usage, is_client, &mut samples)
        {
            self.copies.storage().note_commit();
            usage = evictor.measure(&self.copies);
        }
        let has_work = samples >= SAMPLES_MAX || is_counting || has_warned;
        if has_warned {
            call.push(Effect::TakeIn);
        }
        let (mut full, mut slack, mut left) =
            ([None; DATABASES as usize], UNSEEN_BYTES_MAX, u64::MAX);
        for one in &usage.pressures {
            let NoRoom { bytes, bytes_max } = one.room;
            let can_evict = one.namespaces & usage.evictable() & !evictor.barren != 0;
            let refused_from = if can_evict {
                one.bytes_ceiling
            } else {
                bytes_max
            };
            if bytes >= refused_from {
                for its in Namespace::among(one.namespaces) {
                    full[its.index()] = Some(one.room);
                }
            }
            slack = slack.min(one.mark(can_evict).saturating_sub(one.staying()));
            left = left.min(bytes_max.saturating_sub(bytes));
        }
        *self.full.lock() = full;
        self.is_any_full
            .store(full.iter().any(Option::is_some), Relaxed);
        self.wait_at.store(written.saturating_add(left), Relaxed);
        self.has_work.store(has_work, Relaxed);
        self.look_at
            .store(if has_work { 0 } else { written + slack }, Relaxed);
    }
}

impl Evictor {
    /// Tells the operator of new limits that the data is above. Returns whether there are any.
    fn warn_of_new_limits(&mut self, call: &mut Call<'_>, usage: &DataUsage) -> bool {
        let mut has_warned = false;
        for one in usage.pressures.iter().filter(|_| self.are_limits_new) {
            if one.room.bytes >= one.room.bytes_max {
                let (room, evicts) = (one.room, one.namespaces & usage.evictable() != 0);
                call.note(Note::AboveLimit { room, evicts });
                has_warned = true;
            }
        }
        self.are_limits_new &= !has_warned && usage.weights.uncounted.is_some();
        has_warned
    }

    /// Evicts for the first limit that is near. Returns false if none is, or nothing can go now.
    fn relieve(
        &mut self,
        call: &mut Call<'_>,
        copies: &Copies,
        usage: &DataUsage,
        is_client: bool,
        samples: &mut usize,
    ) -> bool {
        if let Some(key) = self.unfinished.pop() {
            *samples += SAMPLES_MAX / 8;
            if Self::go_on_with(copies, call, &key) {
                self.unfinished.push(key);
            }
            return true;
        }
        let evictable = usage.evictable() & !self.barren;
        // Eviction begins half a step before the mark. Overwrites count as growth, so checks would
        // otherwise come ever more often as the room shrinks.
        let is_near = |one: &&Pressure| {
            one.namespaces & evictable != 0 && one.staying() + one.step() / 2 >= one.mark(is_client)
        };
        let Some(one) = usage.pressures.iter().find(is_near) else {
            return false;
        };
        let namespaces = one.namespaces & evictable;
        let mut excess = one.staying() + one.step() + 1 - one.mark(is_client);
        let excess_at_first = excess;
        let messages = copies.view().members.len() + 2;
        call.effects()
            .reserve((excess.min(one.step()) / one.key_bytes) as usize * messages);
        while excess > 0 && *samples < SAMPLES_MAX && self.unfinished.is_empty() {
            *samples += 1;
            let count = excess.div_ceil(one.key_bytes) as usize;
            let victims = self
                .hand
                .choose(copies, usage, namespaces, count, call.now().wall_ms);
            let excess_before = excess;
            for keys in victims.chunk_by(|one, other| one.0 == other.0) {
                let (id, shard) = (keys[0].0, &mut *copies.shard_of(keys[0].0).lock());
                let bytes =
                    |shard: &Shard| shard.partition(id).map_or(0, |copy| one.bytes_of(copy));
                let (before, proposed) = (bytes(shard), self.proposals.len());
                let keys = keys.iter().map(|(_, key)| key);
                // Keys that a peer has just evicted count too: the hand has still found something.
                if self.evict(copies, usage, shard, call, id, keys).is_ok() {
                    self.hand.fruitless = 0;
                }
                let freed = before.wrapping_sub(bytes(shard)).cast_signed().max(0);
                let leaving = (self.proposals.len() - proposed) as u64 * one.key_bytes;
                excess = excess.saturating_sub(freed.cast_unsigned() + leaving);
                if excess == 0 || !self.unfinished.is_empty() {
                    break;
                }
            }
            if self.hand.fruitless > u32::from(copies.keyspace().partitions) {
                (self.barren, self.hand.fruitless) = (self.barren | namespaces, 0);
                break;
            }
            // The victims wait for the primary. Its replies bring the next look.
            if excess == excess_before && !victims.is_empty() && self.proposals.len() > 0 {
                return excess < excess_at_first;
            }
        }
        true
    }
}
