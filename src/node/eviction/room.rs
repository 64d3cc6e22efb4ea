//! When keys are evicted, and when writes are refused.

use std::sync::atomic::Ordering::Relaxed;

use netdb_core::eviction::DataLimits;
use netdb_core::machine::Now;
use netdb_core::object::{DATABASES, Namespace};
use netdb_replication::{Call, Effect, RequestError, View};
use netdb_store::{InjectedFault, NoRoom, Partition};

use super::victims::evict;
use super::{DataUsage, Eviction, Evictor, Pressure};
use crate::copies::Copies;

/// Most samples in one look. They evict more keys than one burst of a client adds.
const SAMPLES_MAX: usize = 32;

/// After victims that freed nothing, up to so many times the needed keys are chosen: nearly all that
/// one sample offers.
const SURPLUS_MAX: usize = 64;

/// The weight of writes after which a node looks at the latest, to count its keys.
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
        (evictor.limits, evictor.barren) = (limits, 0);
        self.copies.changes().weigh(is_limited);
        self.wait_at.store(0, Relaxed);
        self.look_at.store(0, Relaxed);
        self.has_work.store(is_limited, Relaxed);
        if !is_limited {
            evictor.counting = None;
            self.copies.changes().history().follow((0, 0), 0);
        }
    }

    /// The bytes that count towards the limit of all data, and by namespace those that count towards the
    /// limits of databases. None without a limit.
    pub fn limited_bytes(&self) -> Option<(u64, [u64; DATABASES as usize])> {
        self.written()?;
        let usage = self.evictor.lock().measure(&self.copies);
        Some((usage.weight, usage.weights))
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

    /// Has the limits looked at again. Returns the bytes that they leave the dot logs while a member is
    /// away: a full cache makes two dots for each write.
    pub(crate) fn keep_house_within_limits(&self, view: &View) -> Option<u64> {
        self.written()?;
        let mut evictor = self.evictor.lock();
        evictor.barren = 0;
        self.look_at.store(0, Relaxed);
        (!view.is_whole()).then(|| LOG_BYTES_MIN.max(evictor.measure(&self.copies).weight / 4))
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
        let (mut usage, mut samples) = (evictor.measure(&self.copies), 0);
        while may_delete
            && samples < SAMPLES_MAX
            && evictor.relieve(call, &self.copies, &usage, is_client, &mut samples)
        {
            self.copies.storage().note_commit();
            usage = evictor.measure(&self.copies);
        }
        let has_work = samples >= SAMPLES_MAX || usage.is_partial;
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
            slack = slack.min(one.mark(can_evict).saturating_sub(bytes));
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
    /// Evicts for the first limit that is near. Returns false if none is, or nothing can go.
    fn relieve(
        &mut self,
        call: &mut Call<'_>,
        copies: &Copies,
        usage: &DataUsage,
        is_client: bool,
        samples: &mut usize,
    ) -> bool {
        let (view, evictable) = (copies.view(), usage.evictable() & !self.barren);
        // Overwrites count as growth, so a look may find half a step of room, and the next one less.
        let is_near = |one: &&Pressure| {
            one.namespaces & evictable != 0
                && one.room.bytes + one.step() / 2 >= one.mark(is_client)
        };
        if let Some(key) = self.unfinished.take() {
            let id = copies.keyspace().partition_of(&key);
            *samples += SAMPLES_MAX / 8;
            self.unfinished = evict(&mut copies.shard_of(id).lock(), call, &view, id, [&key]);
            return true;
        }
        let Some(one) = usage.pressures.iter().find(is_near) else {
            return false;
        };
        let namespaces = one.namespaces & evictable;
        let mut excess = one.room.bytes + one.step() + 1 - one.mark(is_client);
        let key_bytes = (one.room.bytes / usage.keys(namespaces).max(1)).max(1);
        call.effects()
            .reserve((excess.min(one.step()) / key_bytes) as usize * (view.members.len() + 2));
        let mut surplus = 1;
        while excess > 0 && *samples < SAMPLES_MAX && self.unfinished.is_none() {
            *samples += 1;
            let count = (excess.div_ceil(key_bytes) as usize).saturating_mul(surplus);
            let (excess_before, fruitless_before) = (excess, self.hand.fruitless);
            let victims = self
                .hand
                .choose(copies, usage, namespaces, count, call.now().wall_ms);
            for keys in victims.chunk_by(|one, other| one.0 == other.0) {
                let (id, mut shard) = (keys[0].0, copies.shard_of(keys[0].0).lock());
                let before = shard.partition(id).map_or(0, Partition::weight);
                self.unfinished =
                    evict(&mut shard, call, &view, id, keys.iter().map(|(_, key)| key));
                if let freed @ 1.. =
                    before.saturating_sub(shard.partition(id).map_or(0, Partition::weight))
                {
                    (excess, self.hand.fruitless) = (excess.saturating_sub(freed), 0);
                }
                if excess == 0 || self.unfinished.is_some() {
                    break;
                }
            }
            if excess == excess_before && !victims.is_empty() && surplus < SURPLUS_MAX {
                // Nodes rank keys alike, so a peer may just have evicted these. Others are still there.
                (surplus, self.hand.fruitless) = (surplus * 4, fruitless_before);
            } else if self.hand.fruitless > u32::from(copies.keyspace().partitions) {
                (self.barren, self.hand.fruitless) = (self.barren | namespaces, 0);
                break;
            }
        }
        true
    }
}
