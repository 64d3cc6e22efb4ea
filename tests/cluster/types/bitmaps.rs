//! Bitmaps on several nodes.

use std::thread;

use crate::support::{Cluster, LATER, call, eventually, same};
use netdb::resp::Value;

#[test]
fn bits_that_two_nodes_write_at_once_all_count() {
    let cluster = Cluster::start(2);
    for node in &cluster.nodes {
        for key in ["bits", "sum"] {
            eventually("a primary", LATER, || {
                same(
                    node.try_call(&["SETBIT", key, "0", "0"])?,
                    Value::Integer(0),
                )
            });
        }
    }
    thread::scope(|scope| {
        for (first, node) in cluster.nodes.iter().enumerate() {
            let mut client = node.connect();
            scope.spawn(move || {
                for bit in (first..100).step_by(2) {
                    let before = client.call(&["SETBIT", "bits", &bit.to_string(), "1"]);
                    assert_eq!(before, Ok(Value::Integer(0)));
                    client
                        .call(&["BITFIELD", "sum", "INCRBY", "u8", "0", "1"])
                        .unwrap();
                }
            });
        }
    });
    for node in &cluster.nodes {
        node.await_value("sum", Some("\x64"));
        assert_eq!(call(node, "BITOP NOT others bits"), Value::Integer(13));
        assert_eq!(call(node, "BITCOUNT others"), Value::Integer(4));
        let refused = node.try_call(&["SETBIT", "bits", "536870912", "1"]);
        assert!(format!("{refused:?}").contains("too long"), "{refused:?}");
    }
}
