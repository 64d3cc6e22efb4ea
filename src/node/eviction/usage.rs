//! How near a node's data is to each of its limits.

use netdb_core::eviction::{EvictionPolicy, VictimOrder};
use netdb_core::object::{DATABASES, Namespace};
use netdb_core::placement::SYSTEM;
use netdb_store::{KeyCounts, NoRoom, Partition};

use super::{DataUsage, Evictor, Pressure};
use crate::copies::Copies;

/// Keys go in steps of a hundredth of their limit, but of no more bytes than this: enough to share the
/// cost of a commit and of a frame, and done within a millisecond.
const STEP_BYTES_MAX: u64 = 64 * 1024;

/// Clients make room a fiftieth before a limit, but no more bytes than this: the bursts of many clients.
const LEAD_BYTES_MAX: u64 = 512 * 1024;

/// Pieces of rows that one look counts for the limits of databases: some milliseconds.
const COUNTED_PIECES_MAX: usize = 8;

impl Pressure {
    pub(super) fn step(&self) -> u64 {
        (self.room.bytes_max / 100).min(STEP_BYTES_MAX)
    }

    /// The bytes from which on keys are evicted by clients, or else by the node.
    pub(super) fn mark(&self, is_client: bool) -> u64 {
        self.room.bytes_max - u64::from(is_client) * (self.room.bytes_max / 50).min(LEAD_BYTES_MAX)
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
    pub(super) fn measure(&mut self, copies: &Copies) -> DataUsage {
        let (order, mut usage) = (copies.database_order(|| ()), DataUsage::default());
        let mut limited = Vec::new();
        for database in 0..DATABASES {
            let (namespace, (bytes_max, policy)) =
                (order.namespace(database), self.limits.of(database));
            usage.policies[namespace.index()] = policy;
            limited.extend(bytes_max.map(|bytes_max| (namespace, bytes_max)));
        }
        let mut pieces = 0;
        for shard in copies.shards() {
            self.count_on(&mut pieces);
            for copy in shard.lock().partitions().filter(|copy| copy.id() != SYSTEM) {
                usage.weight += copy.weight();
                for (namespace, share) in copy.shares() {
                    let sum = &mut usage.counts[namespace.index()];
                    *sum = sum.with(share, u64::saturating_add);
                }
                if limited.is_empty() {
                    continue;
                }
                match self.weights_of(copy) {
                    Some(own) => {
                        for (sum, own) in usage.weights.iter_mut().zip(own) {
                            *sum += own;
                        }
                    }
                    None => usage.is_partial = true,
                }
            }
        }
        let pressure = |namespaces, bytes, bytes_max| Pressure {
            namespaces,
            room: NoRoom { bytes, bytes_max },
            bytes_ceiling: u64::MAX,
        };
        let own = limited
            .into_iter()
            .map(|(one, most)| pressure(one.bit(), usage.weights[one.index()], most));
        let all = self
            .limits
            .of_all()
            .map(|most| pressure(u128::MAX, usage.weight, most));
        let memory = copies.storage().room().map(|room| Pressure {
            bytes_ceiling: room.bytes_max().saturating_add(room.bytes_max() / 2),
            ..pressure(u128::MAX, room.bytes(), room.bytes_max())
        });
        usage.pressures = own.chain(all).chain(memory).collect();
        let read = usage
            .those(|policy, _| matches!(policy.order(), Some(VictimOrder::Lru | VictimOrder::Lfu)));
        let written = read | usage.those(|policy, _| policy.order() == Some(VictimOrder::Lrm));
        copies
            .changes()
            .history()
            .follow((written, read), usage.keys(written));
        usage
    }

    /// None until the partition is counted. One that cannot be read is tried again.
    fn weights_of(&mut self, copy: &Partition) -> Option<[u64; DATABASES as usize]> {
        let known = self
            .counted
            .get(&copy.id())
            .and_then(|census| copy.weights(census));
        if known.is_some() || self.counting.is_some() {
            return known;
        }
        let census = copy.census().ok()?;
        if !census.is_done() {
            self.counting = Some((copy.id(), census));
            return None;
        }
        let weights = copy.weights(&census);
        self.counted.insert(copy.id(), census);
        weights
    }

    fn count_on(&mut self, pieces: &mut usize) {
        while let Some((id, mut census)) = self.counting.take_if(|_| *pieces < COUNTED_PIECES_MAX) {
            *pieces += 1;
            match census.step() {
                Ok(true) => drop(self.counted.insert(id, census)),
                Ok(false) => self.counting = Some((id, census)),
                Err(_) => {}
            }
        }
    }
}
