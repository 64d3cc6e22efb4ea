//! A client deletes many keys with one request: a hash, or everything in a partition.
//!
//! The history records one operation per key, as if each key had been deleted separately.

use std::ops::Range;

use netdb_core::clock::{Clock, Dot};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_node::replication::Durability;
use netdb_node::request::{Consistency, Request};
use netdb_store::Partition;

use crate::clients::ghost::Dots;
use crate::clients::{Coordinator, key_bytes, partition_of, row_bytes};
use crate::plan::{FIELDS, Kind, NUMBERS, Operation};
use crate::world::World;
use crate::world::replicas::object_of;

impl World {
    pub fn delete_many(&mut self, node: usize, durability: Durability, everything: bool) {
        if self.nodes[node].process.is_none() || self.nodes[node].leaving {
            return;
        }
        let keys = if everything {
            self.keys_of_a_partition()
        } else {
            FIELDS.collect()
        };
        let Some(&key) = keys.first() else {
            return;
        };
        let first = self.history.records.len();
        for key in keys {
            let operation = Operation {
                node,
                key,
                kind: Kind::Delete,
                durability,
                reading: 0,
            };
            self.history.begin(operation, self.now);
        }
        let ops = first..self.history.records.len();
        self.removals.insert(first, ops);
        let request = if everything {
            Request::Empty {
                partition: partition_of(key),
                after: None,
            }
        } else {
            Request::Delete {
                key: key_bytes(key),
                context: None,
            }
        };
        let consistency = Consistency {
            durability,
            ..Consistency::default()
        };
        let before = self.coordinator(node, key);
        self.ask_for((first, &before), node, request, consistency);
    }

    /// The partition that clients empty: not that of the cluster itself, and it must not contain a
    /// number, because every addition to a number has to count.
    pub fn emptied_partition(&self) -> Option<PartitionId> {
        let has_number = |id| NUMBERS.into_iter().any(|number| partition_of(number) == id);
        let mut registers = self.plan.profile.registers().map(partition_of);
        registers.find(|id| *id != SYSTEM && !has_number(*id))
    }

    /// The keys that clients write in the emptied partition.
    fn keys_of_a_partition(&self) -> Vec<u8> {
        let id = self.emptied_partition();
        let registers = self.plan.profile.registers();
        registers
            .filter(|key| Some(partition_of(*key)) == id)
            .collect()
    }

    /// The keys of the removal whose first key is `key`, with their state in this copy.
    pub fn removed_at(
        &self,
        partition: &Partition,
        clock: &Clock,
        key: u8,
    ) -> Vec<(u8, bool, Dots)> {
        let key_of = |op: usize| self.history.records[op].operation.key;
        let mut removals = self.removals.values();
        let Some(ops) = removals.find(|ops| key_of(ops.start) == key) else {
            return Vec::new();
        };
        let mut keys: Vec<u8> = ops.clone().map(key_of).collect();
        keys.sort_by_key(|key| row_bytes(*key));
        let at = |key| {
            let is_there = !object_of(partition, &row_bytes(key)).is_empty();
            (key, is_there, self.ghost.knowledge(clock, key))
        };
        keys.into_iter().map(at).collect()
    }

    /// A node executed or refused the deletion of these keys.
    pub fn note_removed(&mut self, ops: Range<usize>, node: usize, before: &Coordinator) {
        let key = self.history.records[ops.start].operation.key;
        let after = self.coordinator(node, key);
        let records = &mut self.history.records[ops.clone()];
        for record in records.iter_mut().filter(|record| record.dot.is_none()) {
            record.served = Some(after.own.actor);
        }
        if after.own.n == before.own.n {
            return;
        }
        let there = before.removed.iter().filter(|(_, is_there, _)| *is_there);
        let there: Vec<_> = there.cloned().collect();
        let is_range = after.is_removing && !before.is_removing;
        let issued = if is_range { 1 } else { there.len() as u64 };
        let may_run = ops.clone().all(|op| self.may_run(op, ops.start));
        if after.own.n != before.own.n + issued || !may_run {
            let what = format!("{:?}, and before {:?}", after.own, before.own);
            return self.fail("one_write_issues_one_dot", what);
        }
        self.see_accepted(node, &key_bytes(key));
        if is_range {
            self.met.insert("range that was deleted as one write");
            let keys = before.removed.iter();
            let keys = keys.map(|(key, _, known)| (*key, known.clone()));
            self.ghost.ranges.insert(after.own, keys.collect());
            for op in ops {
                self.history.records[op].dot = Some(after.own);
            }
            return;
        }
        if there.len() > 1 {
            self.met.insert("several keys that were deleted together");
        }
        for (n, (key, _, known)) in (before.own.n + 1..).zip(there) {
            let dot = Dot { n, ..after.own };
            let mut ops = ops.clone();
            let op = ops.find(|op| self.history.records[*op].operation.key == key);
            self.history.records[op.expect("one for each key")].dot = Some(dot);
            if !self.ghost.issue(dot, key, None, known, None) {
                self.fail("no_dot_is_issued_twice", format!("{dot:?}"));
            }
        }
    }
}
