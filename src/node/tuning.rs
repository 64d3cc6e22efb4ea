//! The settings of a node's data that may change while it runs. Safety depends on none of them.

use std::num::NonZeroU64;
use std::time::Duration;

use netdb_core::machine::Now;
use netdb_core::object::{VALUE_BYTES_CEILING, VALUE_BYTES_MAX};
use netdb_core::placement::SYSTEM;
use netdb_replication::{Consistency, RESENDING_TRIPS, RowLimits};

use crate::data::Data;
use crate::shards::Shards;

/// The present values of these settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuning {
    /// The levels of requests that do not choose their own.
    pub consistency: Consistency,
    /// How long a request waits for replicas.
    pub timeout: Duration,
    /// The time between two rounds of anti-entropy.
    pub sync_interval: Duration,
    /// Most bytes per second that this node fetches to catch up.
    pub sync_rate: NonZeroU64,
    /// How long a member may be unreachable before it is removed.
    pub evict_after: Duration,
}

impl Data {
    /// How long the names and values of new rows may be now.
    pub fn row_limits(&self) -> RowLimits {
        self.shards.of(SYSTEM).lock().row_limits()
    }

    /// Uses these settings from now on.
    pub fn tune(&self, now: Now, tuning: &Tuning) {
        self.storage.set_durability(tuning.consistency.durability);
        self.set_timeout(tuning.timeout);
        self.anti_entropy
            .lock()
            .set_interval(now, tuning.sync_interval);
        self.primary.lock().timeout = tuning.timeout;
        self.pacer.lock().set_rate(tuning.sync_rate);
        self.local_member.lock().params.evict_after = tuning.evict_after;
    }

    /// Lets requests wait for other nodes so much longer than the setting says.
    pub fn allow_extra_time(&self, extra: Duration) {
        let timeout = self.primary.lock().timeout;
        self.set_timeout(timeout + extra);
    }

    /// Sets how long requests wait for other nodes, also those that wait already.
    fn set_timeout(&self, timeout: Duration) {
        let timeout = timeout + self.view().longest_round_trip() * RESENDING_TRIPS;
        for shard in self.shards.all() {
            let mut shard = shard.lock();
            shard.writes.set_timeout(timeout);
            shard.reads.set_timeout(timeout);
            shard.forwards.set_timeout(timeout);
        }
    }
}

impl Shards {
    /// Allows values of this length from now on, as far as it lies between the usual limit and the
    /// ceiling. Other nodes' writes are taken in any case.
    pub fn allow_values(&self, bytes: usize) {
        for shard in self.all() {
            shard.lock().policy.value_bytes_max = bytes.clamp(VALUE_BYTES_MAX, VALUE_BYTES_CEILING);
        }
    }
}
