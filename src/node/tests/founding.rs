//! How a member that has lost its disk learns which cluster it is in.

use std::sync::Arc;

use netdb_replication::Call;
use netdb_store::engine::{Engine, Memory};
use rand::SeedableRng;
use rand::rngs::SmallRng;

use super::support::{TestCluster, at, id, params, remembering};
use crate::Node;

/// Two members returned empty. One got the roster from the other, and stayed without a cluster's id.
#[test]
fn a_member_that_got_the_roster_from_an_empty_one_still_learns_the_founding() {
    let open = |place: usize| {
        let engine: Arc<dyn Engine> = match place {
            0 => remembering(Memory::new(), &[id(0), id(1), id(2)]),
            _ => Arc::new(Memory::new()),
        };
        let rng = SmallRng::seed_from_u64(place as u64);
        Node::open(&params(id(place)), &engine, rng, at(0)).unwrap()
    };
    let mut nodes = TestCluster::of((0..3).map(open), ());
    let founding = |nodes: &TestCluster, place| nodes.node(place).cluster().founding().0;
    for (from, to) in [(0, 1), (1, 2)] {
        nodes.node(to).presume_rebuilding();
        nodes.call(from, |node, now, effects| {
            let call = &mut Call::new(now, effects);
            node.cluster().tell_roster(call, id(to), false);
        });
        nodes.deliver();
    }
    assert!(nodes.node(2).cluster().phase().is_some());
    assert_eq!(founding(&nodes, 2), None);

    nodes.connect(&[0, 1, 2]);
    nodes.pass(5);
    assert_eq!(founding(&nodes, 2), founding(&nodes, 0));
}
