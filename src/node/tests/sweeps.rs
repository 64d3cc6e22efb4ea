//! The pace at which expired data is removed.

use std::ops::Range;

use netdb_store::EXPIRE_KEYS_MAX;
use netdb_store::engine::Memory;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{at, id, params, remembering};
use crate::Node;
use crate::change::{Change, OnlyIf, SetExpiry};
use crate::request::{Consistency, Request};

/// A node with so many partitions, whose 10,000 keys expire at once.
fn with_expiring_keys(partitions: u16) -> Node {
    let (engine, rng) = (
        remembering(Memory::new(), &[id(0)]),
        SmallRng::seed_from_u64(1),
    );
    let mut params = params(id(0));
    params.keyspace.partitions = partitions;
    let node = Node::open(&params, &engine, rng, at(0)).unwrap();
    for key in (0..10_000).map(|n| n.to_string().into()) {
        let change = Change::Set {
            value: "v".into(),
            ends: SetExpiry::At(at(1).wall_ms),
            only_if: OnlyIf::Always,
            is_swap: false,
        };
        let request = Request::Update { key, change };
        node.submit(
            at(0),
            request,
            Consistency::default(),
            || 0_usize,
            &mut Vec::new(),
        );
    }
    node
}

/// How many rows are left when the node has handled its timer at these times.
fn rows_after(node: &Node, times: Range<u64>) -> usize {
    times.for_each(|ms| node.handle_timeout(at(ms), &mut Vec::new()));
    let mut rows = 0;
    node.inspect(|copy| rows += copy.stats().rows);
    rows
}

/// One step a second once let the keys of a busy `{tag}` pile up without bound.
#[test]
fn a_partition_gets_further_steps_until_all_expired_keys_are_gone() {
    let node = with_expiring_keys(1);
    assert_eq!(rows_after(&node, 1_000..1_005), 10_000 - EXPIRE_KEYS_MAX);
    assert_eq!(rows_after(&node, 1_005..1_200), 0);
}

/// A step in each partition once held the timer for more than a second, so that all leases ended.
#[test]
fn one_call_removes_few_keys_however_many_partitions_have_expired_ones() {
    let node = with_expiring_keys(64);
    let removed = 10_000 - rows_after(&node, 1_000..1_001);
    assert!((1..=EXPIRE_KEYS_MAX).contains(&removed), "{removed}");
    assert_eq!(rows_after(&node, 1_001..1_200), 0);
}
