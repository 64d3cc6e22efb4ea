//! Places on several nodes.

use crate::support::{Cluster, LATER, call, eventually, same};
use netdb_resp::Value;

#[test]
fn a_search_of_several_pages_finds_once_what_each_node_has_added() {
    let cluster = Cluster::start(2);
    // The first node's places share one score, across more than two pages.
    for (n, node) in cluster.nodes.iter().enumerate() {
        let places: Vec<_> = (0..600)
            .map(|at| format!("1.00{:03} 1 {n}:{at}", at * n))
            .collect();
        assert_eq!(
            call(node, &format!("GEOADD places {}", places.join(" "))),
            Value::Integer(600)
        );
    }
    for node in &cluster.nodes {
        eventually("all places", LATER, || {
            same(call(node, "ZCARD places"), Value::Integer(1_200))
        });
    }
    let (node, search) = (&cluster.nodes[1], "GEORADIUS places 1 1 50 km");
    assert_eq!(
        call(node, &format!("{search} DESC COUNT 2")),
        Value::bulks(["1:599", "1:598"])
    );
    assert_eq!(
        call(node, &format!("{search} STORE near")),
        Value::Integer(1_200)
    );
    assert_eq!(call(node, "ZCARD near"), Value::Integer(1_200));
}
