//! How far the other members are behind this one.

use std::collections::BTreeMap;

use netdb_core::clock::NodeId;
use netdb_core::placement::SYSTEM;

use crate::data::Data;

impl Data {
    /// How many writes each member lacked at the last comparison with it, in all partitions that it
    /// shares with this node. Members that have not been compared since the start are missing.
    pub fn lags(&self) -> BTreeMap<NodeId, u64> {
        let view = self.view();
        let mut sums = BTreeMap::new();
        for shard in self.shards.all() {
            let shard = shard.lock();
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
