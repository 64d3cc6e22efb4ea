//! When and how often the commands on this node have used each key, for `OBJECT IDLETIME` and `FREQ`.
//!
//! A node notes only its own commands, and tells nobody until it is asked. Eviction has a coarser record
//! of its own, which the owners of a key share.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU32, AtomicUsize};
use std::time::Instant;

use netdb_core::object::Namespace;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

/// The table has so many parts, each with a lock, so that threads seldom meet.
const PARTS: usize = 64;

/// Bytes of the memory budget per remembered key. An entry takes 15 to 30 bytes.
const BUDGET_BYTES_PER_KEY: u64 = 1024;

/// The most keys in one part: they fill a table of 208 KiB, which is halved within a millisecond.
const PART_KEYS_MAX: usize = 14_336;

/// The initial LFU counter of a key in Redis, and Redis's `lfu-log-factor`.
const FREQUENCY_FIRST: u64 = 5;
const LOG_FACTOR: u64 = 10;

/// What a node knows of the uses of a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyUse {
    /// Seconds in which the key was certainly not used. If the key is remembered, these are the
    /// seconds since its last use.
    pub idle_s: u32,
    /// The number of uses, reduced by the decay during idle minutes before the last use.
    pub count: u32,
}

impl KeyUse {
    /// The uses through this node and another one together.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        let idle_s = self.idle_s.min(other.idle_s);
        let count = |of: Self| decayed(of.count, of.idle_s - idle_s);
        Self {
            idle_s,
            count: count(self).saturating_add(count(other)),
        }
    }

    /// The counter that Redis has for such uses on average: logarithmic, and one less for each idle minute.
    pub fn frequency(self) -> u8 {
        let frequency = FREQUENCY_FIRST + steps_of(self.count);
        u8::try_from(frequency.saturating_sub((self.idle_s / 60).into())).unwrap_or(u8::MAX)
    }
}

/// The fewest uses, the first write included, that raise Redis's counter by so many steps.
fn uses_for(steps: u64) -> u64 {
    1 + steps + LOG_FACTOR * steps * steps.saturating_sub(1) / 2
}

fn steps_of(count: u32) -> u64 {
    let most = (2 * u64::from(count) / LOG_FACTOR).isqrt() + 1;
    let reached = (0..=most).rfind(|steps| uses_for(*steps) <= count.into());
    reached.unwrap_or(0)
}

fn decayed(count: u32, idle_s: u32) -> u32 {
    match u64::from(idle_s / 60) {
        0 => count,
        minutes => (steps_of(count).checked_sub(minutes)).map_or(0, |steps| uses_for(steps) as u32),
    }
}

/// The uses of the keys that were used last.
#[derive(Debug)]
pub struct KeyUses {
    began: Instant,
    /// The seconds since `began`, as of the last tick: reading the clock would slow every command.
    now_s: AtomicU32,
    hasher: RandomState,
    part_keys_max: AtomicUsize,
    parts: [Mutex<UsesPart>; PARTS],
}

#[derive(Debug, Default)]
struct UsesPart {
    /// By the hash of a key, the second of its last use and its count. In a full part, one key in
    /// 300,000 shares its entry with another.
    keys: HashMap<u32, (u32, u32), SameHash>,
    /// Keys that are not here have had no use after this second.
    forgotten_s: u32,
}

/// The hasher for keys that are hashes already, by a secret seed.
#[derive(Clone, Copy, Debug, Default)]
struct SameHash(u64);

impl BuildHasher for SameHash {
    type Hasher = Self;

    fn build_hasher(&self) -> Self {
        *self
    }
}

impl std::hash::Hasher for SameHash {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        // The hash table takes the bucket from the lowest bits and the tag from the highest.
        let hash = u64::from(bytes.try_into().map_or(0, u32::from_ne_bytes));
        self.0 = hash << u32::BITS | hash;
    }
}

impl Default for KeyUses {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            now_s: AtomicU32::new(0),
            hasher: RandomState::new(),
            part_keys_max: AtomicUsize::new(PART_KEYS_MAX),
            parts: std::array::from_fn(|_| Mutex::default()),
        }
    }
}

impl KeyUses {
    /// Remembers no more keys than suit this memory budget.
    pub(crate) fn fit(&self, budget_bytes: u64) {
        let keys = (budget_bytes / BUDGET_BYTES_PER_KEY / PARTS as u64).min(PART_KEYS_MAX as u64);
        self.part_keys_max.store(keys.max(1) as usize, Relaxed);
    }

    /// Advances the time. To be called at least once a second.
    pub(crate) fn tick(&self) {
        let now_s = u32::try_from(self.began.elapsed().as_secs()).unwrap_or(u32::MAX);
        self.now_s.fetch_max(now_s, Relaxed);
    }

    pub(crate) fn note(&self, namespace: Namespace, key: &[u8]) {
        let (hash, mut part) = self.part_of(namespace, key);
        let now_s = self.now_s.load(Relaxed);
        if let Some((at_s, count)) = part.keys.get_mut(&hash) {
            *count = decayed(*count, now_s.saturating_sub(*at_s)).saturating_add(1);
            *at_s = now_s;
            return;
        }
        if part.keys.len() >= self.part_keys_max.load(Relaxed) {
            part.forget_older_half();
        }
        part.keys.insert(hash, (now_s, 1));
    }

    pub(crate) fn of(&self, namespace: Namespace, key: &[u8]) -> KeyUse {
        let (hash, part) = self.part_of(namespace, key);
        let (at_s, count) = (part.keys.get(&hash).copied()).unwrap_or((part.forgotten_s, 0));
        let idle_s = self.now_s.load(Relaxed).saturating_sub(at_s);
        KeyUse { idle_s, count }
    }

    fn part_of(&self, namespace: Namespace, key: &[u8]) -> (u32, MutexGuard<'_, UsesPart>) {
        let hash = self.hasher.hash_one((u8::from(namespace), key));
        (
            hash as u32,
            self.parts[(hash >> 32) as usize % PARTS].lock(),
        )
    }
}

impl UsesPart {
    /// Forgets the less recently used half of the keys. Among keys that were last used in the same
    /// second, the seldom used ones go first.
    fn forget_older_half(&mut self) {
        // Removing keys one by one would leave tombstones, for which the hash table would grow.
        let mut all = Vec::from_iter(self.keys.drain());
        let middle = all.len() / 2;
        let (_, (_, (at_s, _)), newer) = all.select_nth_unstable_by_key(middle, |(_, uses)| *uses);
        self.forgotten_s = self.forgotten_s.max(*at_s);
        self.keys.extend(newer.iter().copied());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The figures are those in `redis.conf` for the factor 10, within their scatter.
    #[test]
    fn the_frequency_is_that_of_redis_and_falls_by_the_minute() {
        let frequency = |count, idle_s| KeyUse { idle_s, count }.frequency();
        let counts = [1, 2, 100, 1_000, 100_000, 1_000_000];
        assert_eq!(
            counts.map(|count| frequency(count, 0)),
            [5, 6, 9, 19, 146, 255]
        );
        assert_eq!(
            [59, 60, 6_000].map(|idle_s| frequency(1_000, idle_s)),
            [19, 18, 0]
        );
    }

    #[test]
    fn a_forgotten_key_is_never_reported_as_idle_for_too_long() {
        let uses = KeyUses::default();
        uses.fit(BUDGET_BYTES_PER_KEY * 1_024);
        for second in 0..5_000_u32 {
            uses.now_s.store(second, Relaxed);
            uses.note(Namespace::PLAIN, &second.to_be_bytes());
        }
        let of = |second: u32| uses.of(Namespace::PLAIN, &second.to_be_bytes());
        assert!((0..5_000).all(|second| of(second).idle_s <= 4_999 - second));
        assert!((4_994..5_000).all(|second| of(second).idle_s == 4_999 - second));
        assert!((0..5_000).filter(|second| of(*second).count > 0).count() <= 1_024);
    }
}
