//! Numbered databases: which namespace each has, and requests about a whole namespace.
//!
//! The order of the databases is one value in the system partition. Every request needs it, so it
//! is kept beside the shards, and dropped under the shard lock before the value changes. A member
//! that has confirmed a swap therefore begins no request in the old order.

use std::collections::BTreeMap;

use netdb_core::object::{DatabaseOrder, Namespace, value_row};
use netdb_core::placement::SYSTEM;
use netdb_replication::{CLEARED_MAX, NamespaceRequest, Reply};
use netdb_store::KeyCounts;

use super::collections::clear::some_of_all;
use super::coordinator::keys::scan;
use super::coordinator::known_order::database_order_key;
use super::coordinator::submit::{Outcome, Task};
use super::shard::Shard;
use crate::data::Data;
use crate::shards::Shards;

impl Data {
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
        let shard = self.shards.of(SYSTEM).lock();
        let read = shard
            .partition(SYSTEM)?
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
}

impl Shard {
    /// Runs a request about all keys of a namespace.
    pub(super) fn in_namespace(
        &mut self,
        task: &mut Task<'_>,
        namespace: Namespace,
        what: NamespaceRequest,
    ) -> Outcome {
        let (partition, now) = (self.partition_of(task)?, task.call.now());
        Ok(Some(match what {
            NamespaceRequest::Count => Reply::Count(partition.key_count(namespace, now.wall_ms)?),
            NamespaceRequest::Scan { from, count } => scan(partition, namespace, now, from, count)?,
            NamespaceRequest::Empty { after } => {
                return self.empty_namespace(task, namespace, after.as_deref());
            }
        }))
    }

    /// Deletes the next rows of a namespace.
    fn empty_namespace(
        &mut self,
        task: &mut Task<'_>,
        namespace: Namespace,
        after: Option<&[u8]>,
    ) -> Outcome {
        let partition = self.partition_of(task)?;
        let stats = partition.stats();
        // A range deletes only what this copy has now, so later keys of other namespaces stay.
        if after.is_none()
            && partition.share(namespace).keys == stats.keys as u64
            && !partition.is_arriving()
            && self.is_worth_a_range(task, stats.rows as u64)
        {
            return self.empty(task, None);
        }
        let (mut writes, next) = some_of_all(partition, after, CLEARED_MAX)?;
        writes.retain(|row, _| Namespace::of_row(row) == namespace);
        let next = next.map(|row| namespace.skip_from(row));
        self.write_all(task, writes, |dot| Reply::Emptied { dot, next })
    }
}

impl Shards {
    /// What this node holds of each namespace that has keys here.
    pub fn namespace_sizes(&self) -> BTreeMap<Namespace, KeyCounts> {
        let mut sums: BTreeMap<_, _> = Namespace::all()
            .map(|one| (one, KeyCounts::default()))
            .collect();
        for shard in self.all() {
            for partition in shard.lock().partitions().filter(|one| one.id() != SYSTEM) {
                for (namespace, sum) in &mut sums {
                    *sum = sum.with(partition.share(*namespace), u64::saturating_add);
                }
            }
        }
        sums.retain(|_, sum| sum.keys > 0);
        sums
    }
}
