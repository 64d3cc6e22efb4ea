//! The pace at which expired data is removed.

use netdb_store::engine::Memory;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{at, id, params, remembering};
use crate::Node;
use crate::change::{Change, OnlyIf, SetExpiry};
use crate::request::{Consistency, Request};

/// One step a second once let the keys of a busy `{tag}` pile up without bound.
#[test]
fn a_partition_gets_further_steps_until_all_expired_keys_are_gone() {
    let (engine, rng) = (
        remembering(Memory::new(), &[id(0)]),
        SmallRng::seed_from_u64(1),
    );
    let node = Node::open(&params(id(0)), &engine, rng, at(0)).unwrap();
    let effects = &mut Vec::new();
    for key in (0..10_000).map(|n| n.to_string().into()) {
        let change = Change::Set {
            value: "v".into(),
            ends: SetExpiry::At(at(1).wall_ms),
            only_if: OnlyIf::Always,
            is_swap: false,
        };
        node.submit(
            at(0),
            Request::Update { key, change },
            Consistency::default(),
            || 0_usize,
            effects,
        );
    }
    let left = [1_000..1_005, 1_005..1_200].map(|times| {
        times.for_each(|ms| node.handle_timeout(at(ms), effects));
        let mut rows = 0;
        node.inspect(|copy| rows += copy.stats().rows);
        rows
    });
    assert_eq!(left, [10_000 - netdb_store::EXPIRE_KEYS_MAX, 0]);
}
