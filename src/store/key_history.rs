//! How often and how lately keys were used through any node, in four bytes for each.
//!
//! The table has room for several times the keys that exist, so it also knows evicted ones: a key that
//! comes back has its earlier uses, as in TinyLFU and in the ghost queue of S3-FIFO. It may confuse or
//! forget keys, which costs a miss at worst.
//!
//! Time passes in *epochs*, each until an eighth of the keys has been used. Uses within one epoch count
//! once, so a miss and the write that follows it are one use.
//!
//! Every owner of a key sees every write. A node reports only the first read of a key in each epoch
//! to the other owners.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use netdb_core::eviction::VictimOrder;
use netdb_core::object::Namespace;
use netdb_core::placement::PartitionId;
use parking_lot::{Mutex, RwLock};
use xxhash_rust::xxh3::xxh3_64;

/// The cells in which a key may be: half a line of the processor's cache.
const WAYS: usize = 8;

/// Cells for each key that exists.
const CELLS_PER_KEY: u64 = 4;

/// Limits the table to 64 MiB. With more keys, the table remembers those that are worth most.
const BUCKETS_MAX: u64 = 1 << 21;

/// The smallest table has 256 KiB, enough for the keys that arrive before the keys are first
/// counted.
const BUCKETS_MIN: u64 = 1 << 13;

const EPOCHS_PER_LAP: u64 = 8;
const EPOCH_MASK: u32 = (1 << 14) - 1;
const USES_MAX: u32 = 15;

/// The most uses that count under `lru`, so that a key that was hot once becomes evictable.
const LRU_USES_MAX: u32 = 4;

/// For this many epochs after its last use, a key ranks above all keys that have been idle for
/// longer. Under `lfu` the period only gives a new key the time to be used again.
const LRU_RECENT_EPOCHS: u32 = EPOCHS_PER_LAP as u32;
const LFU_RECENT_EPOCHS: u32 = 2;

/// The most reads that wait to be reported to the other owners: some milliseconds of a busy node.
/// Further reads are not reported, which costs a cache miss at worst.
const UNTOLD_MAX: usize = 16_384;

/// This many unreported reads are sent at once, without waiting for the next timeout.
const TOLD_TOGETHER: u64 = 256;

/// In the worth of a key, one use makes up for this many idle epochs.
const EPOCHS_PER_USE: u32 = 3 * EPOCHS_PER_LAP as u32;

/// Under `lfu`, a key loses one counted use for each period of this many idle epochs.
const FORGETTING_EPOCHS: u32 = 4 * EPOCHS_PER_USE;

/// Under `lru`, a key loses half of its counted uses for each period of this many idle epochs. Where
/// the newest keys are the hot ones, one late read must not give a key its old rank back.
const HALVING_EPOCHS: u32 = EPOCHS_PER_USE / 2;

/// 14 bits of a key's hash, the epoch of its last use, and the number of its uses. Zero is empty.
#[derive(Clone, Copy)]
struct HistoryCell(u32);

impl HistoryCell {
    fn new(hash: u64, epoch: u32, uses: u32) -> Self {
        Self(((hash >> 50) as u32) << 18 | (epoch & EPOCH_MASK) << 4 | uses)
    }

    fn is_of(self, hash: u64) -> bool {
        self.0 != 0 && self.0 >> 18 == (hash >> 50) as u32
    }

    fn uses(self) -> u32 {
        self.0 & USES_MAX
    }

    fn age(self, epoch: u32) -> u32 {
        epoch.wrapping_sub(self.0 >> 4) & EPOCH_MASK
    }

    fn worth(self, epoch: u32, order: VictimOrder) -> u32 {
        let (uses_max, recent_epochs) = match order {
            _ if self.0 == 0 => return 0,
            VictimOrder::Lru => (LRU_USES_MAX, LRU_RECENT_EPOCHS),
            VictimOrder::Lfu => (USES_MAX, LFU_RECENT_EPOCHS),
            VictimOrder::Lrm | VictimOrder::Random | VictimOrder::Ttl => (0, 0),
        };
        let uses = if self.age(epoch) < recent_epochs {
            uses_max
        } else {
            self.uses().min(uses_max)
        };
        uses * EPOCHS_PER_USE + EPOCH_MASK - self.age(epoch)
    }
}

/// A bit for each namespace. A reader needs only one bit, so the halves may change apart.
#[derive(Debug, Default)]
struct SharedNamespaces([AtomicU64; 2]);

impl SharedNamespaces {
    fn get(&self) -> u128 {
        u128::from(self.0[1].load(Relaxed)) << 64 | u128::from(self.0[0].load(Relaxed))
    }

    fn set(&self, bits: u128) {
        self.0[0].store(bits as u64, Relaxed);
        self.0[1].store((bits >> 64) as u64, Relaxed);
    }
}

/// The uses of keys. While nothing can be evicted, it takes no memory and notes nothing.
#[derive(Debug, Default)]
pub struct KeyHistory {
    /// The namespaces whose writes count, and those whose reads do.
    written: SharedNamespaces,
    read: SharedNamespaces,
    /// Whether any namespace has an `lfu` policy.
    has_lfu: AtomicBool,
    buckets: RwLock<Vec<[AtomicU32; WAYS]>>,
    epoch: AtomicU32,
    /// How many keys were used in this epoch, and the count at which the epoch ends.
    used: AtomicU64,
    used_max: AtomicU64,
    /// The hashes of the keys whose reads the other owners have not been told of.
    untold: Mutex<Vec<(PartitionId, u64)>>,
}

impl KeyHistory {
    /// Sets the namespaces whose writes and whose reads are recorded, as bitmaps, and sizes the
    /// table for `keys` keys.
    pub fn follow(&self, written: u128, read: u128, has_lfu: bool, keys: u64) {
        self.has_lfu.store(has_lfu, Relaxed);
        self.written.set(written);
        self.read.set(read);
        self.used_max.store(keys / EPOCHS_PER_LAP, Relaxed);
        let needed =
            (keys.saturating_mul(CELLS_PER_KEY) / WAYS as u64).clamp(BUCKETS_MIN, BUCKETS_MAX);
        if written == 0 {
            *self.buckets.write() = Vec::new();
        } else if self.buckets.read().len() < needed as usize {
            // The lowest bits of a hash choose its bucket, so repeating the old buckets keeps every
            // key findable in the larger table.
            let mut buckets = self.buckets.write();
            let copies = buckets
                .iter()
                .cycle()
                .map(|old| old.each_ref().map(|cell| cell.load(Relaxed).into()));
            let all = copies.chain(std::iter::repeat_with(Default::default));
            *buckets = all.take(needed.next_power_of_two() as usize).collect();
        }
    }

    /// Notes that a client of this node has read a stored key, or has missed it.
    pub fn note_read(&self, key: &[u8], partition: impl FnOnce() -> PartitionId) {
        if let Some(hash) = hash_among(self.read.get(), key).filter(|hash| self.note(*hash)) {
            let (read, mut untold) = ((partition(), hash), self.untold.lock());
            if untold.len() < UNTOLD_MAX {
                untold.push(read);
            }
        }
    }

    pub(crate) fn note_write(&self, key: &[u8]) {
        if let Some(hash) = hash_among(self.written.get(), key) {
            self.note(hash);
        }
    }

    /// Notes reads that another node has [told](Self::take_untold).
    pub fn note_told(&self, hashes: &[u64]) {
        for hash in hashes.iter().take(UNTOLD_MAX) {
            self.note(*hash);
        }
    }

    /// Takes the reads to report to the other owners. Unless `takes_all` is set, takes nothing
    /// until enough reads for a message have gathered.
    pub fn take_untold(&self, takes_all: bool) -> Vec<(PartitionId, u64)> {
        if self.read.get() == 0 {
            return Vec::new();
        }
        // With few keys, an epoch ends after few reads, so reads are reported sooner.
        let enough = TOLD_TOGETHER.min(self.used_max.load(Relaxed));
        let mut untold = self.untold.lock();
        if takes_all || untold.len() as u64 >= enough {
            std::mem::take(&mut untold)
        } else {
            Vec::new()
        }
    }

    /// Records a use of the key with this hash. Returns whether it is the key's first use in this
    /// epoch.
    fn note(&self, hash: u64) -> bool {
        let epoch = self.epoch.load(Relaxed);
        let buckets = self.buckets.read();
        let cells = cells_of(&buckets, hash);
        let own = cells.clone().find(|(_, cell)| cell.is_of(hash));
        let uses = match own {
            Some((_, cell)) if cell.age(epoch) == 0 => return false,
            Some((_, cell)) if self.has_lfu.load(Relaxed) => cell
                .uses()
                .saturating_sub(cell.age(epoch) / FORGETTING_EPOCHS),
            Some((_, cell)) => cell.uses().unbounded_shr(cell.age(epoch) / HALVING_EPOCHS),
            None => 0,
        };
        if let Some((place, _)) =
            own.or_else(|| cells.min_by_key(|(_, cell)| cell.worth(epoch, VictimOrder::Lfu)))
        {
            place.store(
                HistoryCell::new(hash, epoch, USES_MAX.min(uses + 1)).0,
                Relaxed,
            );
        }
        if self.used.fetch_add(1, Relaxed) >= self.used_max.load(Relaxed) {
            self.used.store(0, Relaxed);
            self.epoch.fetch_add(1, Relaxed);
        }
        true
    }

    /// Reads the cells of keys that are about to be compared, so that the misses of the processor's cache overlap.
    pub fn warm<'a>(&self, keys: impl Iterator<Item = &'a [u8]>) {
        let (hashes, buckets) = (Vec::from_iter(keys.map(xxh3_64)), self.buckets.read());
        for hash in hashes {
            std::hint::black_box(cells_of(&buckets, hash).next());
        }
    }

    /// How much it is worth to keep a key, compared with others.
    pub fn worth(&self, key: &[u8], order: VictimOrder) -> u64 {
        let (hash, buckets) = (xxh3_64(key), self.buckets.read());
        let own = cells_of(&buckets, hash).find(|(_, cell)| cell.is_of(hash));
        own.map_or(0, |(_, cell)| {
            cell.worth(self.epoch.load(Relaxed), order).into()
        })
    }
}

/// The hash of a key, if the key is in one of these namespaces.
fn hash_among(namespaces: u128, key: &[u8]) -> Option<u64> {
    (namespaces != 0 && namespaces & Namespace::of(key).bit() != 0).then(|| xxh3_64(key))
}

fn cells_of(
    buckets: &[[AtomicU32; WAYS]],
    hash: u64,
) -> impl Iterator<Item = (&AtomicU32, HistoryCell)> + Clone {
    let bucket = buckets.get(hash as usize & buckets.len().wrapping_sub(1));
    bucket
        .into_iter()
        .flatten()
        .map(|place| (place, HistoryCell(place.load(Relaxed))))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Under `lru` a key that was hot long ago once got its old rank back by one read.
    #[test]
    fn only_lfu_remembers_uses_of_long_ago() {
        for (order, is_kept) in [(VictimOrder::Lru, false), (VictimOrder::Lfu, true)] {
            let history = KeyHistory::default();
            history.follow(u128::MAX, u128::MAX, order == VictimOrder::Lfu, 1_000);
            let pass = |epochs| history.epoch.fetch_add(epochs, Relaxed);
            for _ in 0..8 {
                history.note_write(b"once hot");
                pass(1);
            }
            pass(4 * HALVING_EPOCHS);
            history.note_write(b"once hot");
            pass(1);
            history.note_write(b"new");
            pass(LRU_RECENT_EPOCHS);
            let [old, new] = [&b"once hot"[..], b"new"].map(|key| history.worth(key, order));
            assert_eq!(old > new, is_kept, "{order:?}");
        }
    }
}
