//! Statistics of a node's data.

use std::collections::BTreeMap;

use netdb_core::clock::NodeId;
use netdb_core::placement::SYSTEM;

use super::Copies;

/// Sums over all partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataStats {
    /// Keys, including those that have expired and are not removed yet.
    pub keys: u64,
    /// Live versions with an expiry.
    pub ending: u64,
    /// Live versions; more than `keys` means siblings.
    pub dots_live: u64,
    /// Rows kept only for their causal context.
    pub rows_residual: u64,
    /// Gaps in clocks: writes that are on their way, or were lost with a disk.
    pub holes: u64,
    /// Entries of clocks that may still change: in the end, one per partition and node that writes.
    pub clock_entries: u64,
    /// Entries of clocks left by earlier incarnations of nodes.
    pub clock_entries_settled: u64,
    /// Dead actors that are being closed (PROTOCOL 3.9).
    pub frozen: u64,
    /// Dots that came with two different values. Anything but zero is a bug.
    pub dot_conflicts: u64,
    /// Rows of the dot logs.
    pub log_rows: u64,
    /// Bytes of keys and values.
    pub bytes: u64,
    /// Approximate memory that the cached rows take, in bytes.
    pub cached_bytes: u64,
    /// Reads of the storage engine that failed.
    pub unread: u64,
    /// Partitions that this node owns.
    pub owned: u64,
    /// Owned partitions that must be compared with another replica, because data here was damaged
    /// or this node became an owner before it had a copy.
    pub rebuilding: u64,
    /// Partitions that no reachable member can serve completely.
    pub unserved: u64,
    /// Partitions of which not all owners can be reached.
    pub degraded: u64,
    /// Writes that this node once had and its disk lost: only other replicas still had them.
    pub own_writes_lost: u64,
    /// Writes that wait for replicas.
    pub waiting: u64,
    /// Partitions being fetched or waiting to be.
    pub sync_backlog: u64,
    /// Approximate bytes of keys and values that syncs have fetched since the start.
    pub fetched_bytes: u64,
}

impl DataStats {
    /// Live versions per thousand keys; a thousand if there are none. A leak of metadata would show
    /// here first.
    pub fn dots_per_1000_keys(&self) -> u64 {
        match self.keys {
            0 => 1_000 + self.dots_live,
            keys => self.dots_live.saturating_mul(1_000) / keys,
        }
    }
}

impl Copies {
    /// Sums over all partitions, without the figures of anti-entropy.
    pub(crate) fn stats(&self) -> DataStats {
        let view = self.view();
        let mut sums = DataStats::default();
        for id in self.keyspace().all() {
            let group = view.group(id);
            sums.unserved += u64::from(group.within_reach() == 0);
            sums.degraded += u64::from(group.within_reach() < group.size());
        }
        for shard in self.each_shard() {
            sums.waiting += (shard.quorums.len() + shard.forwards.len()) as u64;
            // What the cluster keeps for itself is no data of clients.
            for partition in shard.partitions().filter(|one| one.id() != SYSTEM) {
                let stats = partition.stats();
                sums.keys += stats.keys as u64;
                sums.ending += stats.ending as u64;
                sums.dots_live += stats.dots_live as u64;
                sums.holes += stats.holes as u64;
                sums.clock_entries += (stats.actors - stats.settled) as u64;
                sums.clock_entries_settled += stats.settled as u64;
                sums.frozen += stats.frozen as u64;
                sums.dot_conflicts += stats.dot_conflicts;
                sums.rows_residual += stats.residual_rows as u64;
                sums.log_rows += stats.log_rows as u64;
                sums.bytes += stats.bytes as u64;
                sums.cached_bytes += stats.cached_bytes as u64;
                sums.unread += stats.unread;
                let group = view.group(partition.id());
                let is_rebuilding = stats.rebuilding && group.is_owner;
                sums.rebuilding += u64::from(is_rebuilding);
                sums.unserved += u64::from(is_rebuilding && group.reachable_owners.is_empty());
                sums.owned += u64::from(group.is_owner);
                sums.own_writes_lost += stats.writes_lost;
            }
        }
        sums
    }

    /// Number of keys, including those that have expired and are not removed yet.
    pub fn key_count(&self) -> u64 {
        self.stats().keys
    }

    /// Whether a field of any hash has an expiry time.
    pub fn has_expiring_fields(&self) -> bool {
        self.any(|copy| copy.keys().has_expiring_fields().unwrap_or(false))
    }

    /// How many writes each member lacked at the last comparison with it, in all partitions that it
    /// shares with this node. Members that have not been compared since the start are missing.
    pub fn lags(&self) -> BTreeMap<NodeId, u64> {
        let view = self.view();
        let mut sums = BTreeMap::new();
        for shard in self.each_shard() {
            // What the cluster keeps for itself is no data of clients.
            for partition in shard.partitions().filter(|one| one.id() != SYSTEM) {
                for (peer, lacks) in partition.lags(&view.reachable) {
                    let sum: &mut u64 = sums.entry(peer).or_default();
                    *sum = sum.saturating_add(lacks);
                }
            }
        }
        sums
    }
}
