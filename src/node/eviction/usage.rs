//! How near a node's data is to each of its limits.

use netdb_core::eviction::{EvictionPolicy, VictimOrder};
use netdb_core::object::{DATABASES, Namespace};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_store::{KeyCounts, NoRoom, Partition};

use super::{DataUsage, DataWeights, Evictor, Pressure};
use crate::copies::Copies;

/// Keys go in steps of a hundredth of their limit, but of no more bytes than this: enough to share the
/// cost of a commit and of a frame, and done within a millisecond.
const STEP_BYTES_MAX: u64 = 64 * 1024;

/// Clients make room a fiftieth before a limit, but no more bytes than this: the bursts of many clients.
const LEAD_BYTES_MAX: u64 = 512 * 1024;

/// Pieces of rows that one look counts in a partition without weights: some milliseconds.
const COUNTED_PIECES_MAX: usize = 8;

impl Pressure {
    pub(super) fn step(&self) -> u64 {
        (self.room.bytes_max / 100).min(STEP_BYTES_MAX)
    }

    /// The usage at which eviction begins: a little below the limit for a client that writes, and
    /// at the limit otherwise.
    pub(super) fn mark(&self, is_client: bool) -> u64 {
        self.room.bytes_max - u64::from(is_client) * (self.room.bytes_max / 50).min(LEAD_BYTES_MAX)
    }

    /// The bytes that stay when the open proposals are decided.
    pub(super) fn staying(&self) -> u64 {
        self.room.bytes.saturating_sub(self.leaving)
    }

    /// The bytes of a copy in the measure of this limit. Only their differences mean something.
    pub(super) fn bytes_of(&self, copy: &Partition) -> u64 {
        if self.is_of_memory {
            copy.keys().footprint()
        } else {
            copy.keys().weights().sum()
        }
    }
}

impl DataWeights {
    /// Adds up the weights of all copies, and calls `also` with each copy.
    pub(super) fn of(copies: &Copies, mut also: impl FnMut(&Partition)) -> Self {
        let (mut of_each, mut uncounted) = ([0_u64; DATABASES as usize], None);
        for shard in copies.shards() {
            for copy in shard.lock().partitions().filter(|copy| copy.id() != SYSTEM) {
                also(copy);
                if !copy.keys().weights().is_counted() {
                    uncounted = Some(copy.id());
                    continue;
                }
                for (namespace, weight) in copy.keys().weights().iter() {
                    of_each[namespace.index()] = of_each[namespace.index()].saturating_add(weight);
                }
            }
        }
        Self { of_each, uncounted }
    }

    pub(super) fn sum(&self) -> u64 {
        self.of_each.iter().copied().fold(0, u64::saturating_add)
    }
}

impl DataUsage {
    fn those(&self, holds: impl Fn(EvictionPolicy, KeyCounts) -> bool) -> u128 {
        Namespace::all()
            .filter(|one| holds(self.policies[one.index()], self.counts[one.index()]))
            .map(Namespace::bit)
            .sum()
    }

    /// The namespaces with keys that may be evicted.
    pub(super) fn evictable(&self) -> u128 {
        self.those(|policy, counts| match policy {
            EvictionPolicy::NoEviction => false,
            EvictionPolicy::AllKeys(_) => counts.keys > 0,
            EvictionPolicy::Volatile(_) => counts.ending > 0,
        })
    }

    pub(super) fn keys(&self, namespaces: u128) -> u64 {
        Namespace::among(namespaces)
            .map(|one| self.counts[one.index()].keys)
            .sum()
    }
}

impl Evictor {
    pub(super) fn measure(&self, copies: &Copies) -> DataUsage {
        let order = copies.database_order(|| ());
        let mut counts = [KeyCounts::default(); DATABASES as usize];
        let weights = DataWeights::of(copies, |copy| {
            for (namespace, share) in copy.keys().shares() {
                let sum = &mut counts[namespace.index()];
                *sum = sum.with(share, u64::saturating_add);
            }
        });
        let mut usage = DataUsage {
            pressures: Vec::new(),
            policies: [EvictionPolicy::default(); DATABASES as usize],
            counts,
            weights,
        };
        let mut limited = Vec::new();
        for database in 0..DATABASES {
            let (namespace, (bytes_max, policy)) =
                (order.namespace(database), self.limits.of(database));
            usage.policies[namespace.index()] = policy;
            limited.extend(bytes_max.map(|bytes_max| (namespace, bytes_max)));
        }
        let pressure = |namespaces, bytes: u64, bytes_max| {
            let key_bytes = (bytes / usage.keys(namespaces).max(1)).max(1);
            Pressure {
                namespaces,
                room: NoRoom { bytes, bytes_max },
                bytes_ceiling: u64::MAX,
                is_of_memory: false,
                key_bytes,
                leaving: key_bytes.saturating_mul(self.proposals.count_in(namespaces)),
            }
        };
        let own = limited
            .into_iter()
            .map(|(one, most)| pressure(one.bit(), usage.weights.of_each[one.index()], most));
        let all = self
            .limits
            .of_all()
            .map(|most| pressure(u128::MAX, usage.weights.sum(), most));
        let memory = copies.storage().room().map(|room| Pressure {
            bytes_ceiling: room.bytes_max().saturating_add(room.bytes_max() / 2),
            is_of_memory: true,
            ..pressure(u128::MAX, room.bytes(), room.bytes_max())
        });
        usage.pressures = own.chain(all).chain(memory).collect();
        let [lru, lfu, lrm] = [VictimOrder::Lru, VictimOrder::Lfu, VictimOrder::Lrm]
            .map(|order| usage.those(|policy, _| policy.order() == Some(order)));
        let (read, written) = (lru | lfu, lru | lfu | lrm);
        copies
            .changes()
            .history()
            .follow(written, read, lfu != 0, usage.keys(written));
        usage
    }

    /// Counts some rows of the partitions without weights, beginning with this one. Returns false if the
    /// rows cannot be read now; the count then begins again at a later look.
    pub(super) fn count_on(&mut self, copies: &Copies, id: PartitionId) -> bool {
        let begin = || {
            copies
                .shard_of(id)
                .lock()
                .partition(id)?
                .keys()
                .census()
                .ok()
        };
        let Some(mut census) = self.counting.take().or_else(begin) else {
            return false;
        };
        for _ in 0..COUNTED_PIECES_MAX {
            match census.step() {
                Ok(false) => {}
                Ok(true) => {
                    let mut shard = copies.shard_of(census.partition()).lock();
                    if let Some(copy) = shard.partitions.get_mut(&census.partition()) {
                        copy.adopt_census(&census);
                    }
                    return true;
                }
                Err(_) => return false,
            }
        }
        self.counting = Some(census);
        true
    }
}
