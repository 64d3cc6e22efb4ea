//! What clients for Redis Cluster are told of the members.

use netdb_resp::Value;

use crate::support::client::text;
use crate::support::{Cluster, LATER, Node, call, eventually, same};

/// The ports in `CLUSTER SLOTS`, the master's first.
fn ports(node: &Node) -> Vec<u16> {
    let items = |value: &Value| match value {
        Value::Array(items) => items.clone(),
        other => panic!("{other:?}"),
    };
    let range = items(&items(&call(node, "CLUSTER SLOTS"))[0]);
    assert_eq!(range[..2], [Value::Integer(0), Value::Integer(16_383)]);
    range[2..]
        .iter()
        .map(|member| text(&items(member)[1]).parse().unwrap())
        .collect()
}

#[test]
fn all_nodes_name_one_master_and_the_next_when_it_dies() {
    let mut cluster = Cluster::start(3);
    for node in &cluster.nodes {
        let disabled = Value::error("ERR This instance has cluster support disabled");
        assert_eq!(call(node, "CLUSTER SLOTS"), disabled);
        call(node, "CONFIG SET cluster-enabled yes");
        eventually("three members", LATER, || same(ports(node).len(), 3));
    }
    let all = ports(&cluster.nodes[0]);
    for node in &cluster.nodes {
        assert_eq!(ports(node), all);
        let (id, lines) = (
            text(&call(node, "CLUSTER MYID")),
            text(&call(node, "CLUSTER NODES")),
        );
        let own = lines.lines().find(|line| line.contains("myself")).unwrap();
        assert!(
            own.starts_with(&format!("{id} {}@", node.ports.client)),
            "{own}"
        );
        assert_eq!(
            own.ends_with(" 0-16383"),
            node.ports.client.port() == all[0]
        );
        assert!(text(&call(node, "CLUSTER INFO")).contains("cluster_known_nodes:3"));
    }
    cluster
        .nodes
        .retain(|node| node.ports.client.port() != all[0]);
    for node in &cluster.nodes {
        eventually("the next master", LATER, || {
            same(&ports(node)[..], &all[1..])
        });
    }
}
