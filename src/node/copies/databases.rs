//! Numbered databases: which namespace each has.
//!
//! The order of the databases is one value in the system partition. Every request needs it, so it
//! is kept beside the shards, and dropped under the shard lock before the value changes. A member
//! that has confirmed a swap therefore begins no request in the old order.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use netdb_core::machine::Instant;
use netdb_core::object::{DatabaseOrder, Namespace, SharedOrder, value_row};
use netdb_core::placement::{SYSTEM, SYSTEM_KEY};
use netdb_store::{Changes, KeyCounts};

use super::Copies;

impl Copies {
    /// Whether a command that has arrived then may rely on the order, and on the rest of the system
    /// partition. While the gate drops writes, the copy cannot become current, and is used as it is.
    pub fn is_system_current(&self, arrived: Instant) -> bool {
        self.leases().is_current(Some(SYSTEM), arrived) || self.gate().has_missed()
    }

    /// Whether the system partition is current by a lease, and not merely used as it is.
    pub fn has_system_lease(&self, now: Instant) -> bool {
        self.leases().has_lease(SYSTEM, now)
    }

    /// The order of the databases. `release` must give up any shard lock that the caller holds; it
    /// is called only if the order has to be read again.
    pub fn database_order(&self, release: impl FnOnce()) -> DatabaseOrder {
        self.databases.current.get().unwrap_or_else(|| {
            release();
            self.read_database_order(None).unwrap_or_default()
        })
    }

    /// Reads the order; none if there has been no swap. An order that was `heard` from another
    /// member holds until this copy has one.
    pub fn read_database_order(&self, heard: Option<DatabaseOrder>) -> Option<DatabaseOrder> {
        let shard = self.shard_of(SYSTEM).lock();
        let read = shard
            .partition(SYSTEM)?
            .keys()
            .value_so_far(&value_row(database_order_key()));
        let is_read = read.is_ok();
        let stored = read
            .ok()
            .flatten()
            .and_then(|text| DatabaseOrder::parse(&text));
        let order = stored.or(heard).or(self.databases.last.get());
        self.databases.last.set(order);
        self.databases
            .current
            .set(is_read.then(|| order.unwrap_or_default()));
        order
    }

    /// What this node holds of each namespace that has keys here.
    pub fn namespace_sizes(&self) -> BTreeMap<Namespace, KeyCounts> {
        let mut sums = BTreeMap::<Namespace, KeyCounts>::new();
        for shard in self.each_shard() {
            for partition in shard.partitions().filter(|one| one.id() != SYSTEM) {
                for (namespace, share) in partition.keys().shares() {
                    let sum = sums.entry(namespace).or_default();
                    *sum = sum.with(share, u64::saturating_add);
                }
            }
        }
        sums.retain(|_, sum| sum.keys > 0);
        sums
    }
}

/// The key of the order. It has no value before the first swap.
pub fn database_order_key() -> Bytes {
    [SYSTEM_KEY, b"databases"].concat().into()
}

/// What a node knows of the order. It is set only under the lock of the system partition.
#[derive(Debug, Default)]
pub(crate) struct KnownOrder {
    /// The cached order; `None` if the stored value may have changed.
    current: SharedOrder,
    /// The value that was read last, here or at another member. It holds while this copy has none.
    last: SharedOrder,
}

impl KnownOrder {
    /// Follows the changes of the `system` partition. To `clients`, a swap changes any key.
    pub(crate) fn following(system: &Changes, clients: &Arc<Changes>) -> Arc<Self> {
        let known = Arc::<Self>::default();
        let (order, clients, own) = (known.clone(), clients.clone(), database_order_key());
        system.listen_too(Box::new(move |key| {
            order.current.set(None);
            if key == Some(&own) {
                clients.all();
            }
        }));
        system.want(true);
        known
    }
}
