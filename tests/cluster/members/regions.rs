//! Real nodes get regions, and the operator's commands and reports know of them.

use std::assert_matches;

use netdb_resp::Value;

use crate::support::catching_up::torn_reads_after_a_pause;
use crate::support::client::fields;
use crate::support::{Cluster, LATER, Node, call, eventually, finish, netdb, same};

fn await_status(node: &Node, field: &str, value: &str) {
    eventually(field, LATER, || {
        same(node.status()?.get(field).map(String::as_str), Some(value))
    });
}

fn level_of_writes(node: &Node) -> Result<String, String> {
    Ok(fields(call(node, "NETDB CONSISTENCY"))?["write"].clone())
}

#[test]
fn a_running_cluster_gets_regions_and_moves_its_home() {
    let mut cluster = Cluster::start(3);
    assert_eq!(call(&cluster.nodes[0], "INCR n"), Value::Integer(1));
    for (node, region) in cluster.nodes.iter_mut().zip(["eu", "US", "ap"]) {
        assert_matches!(call(node, "NETDB REGIONS HOME eu"), Value::Error(_));
        node.stop();
        node.more.push(format!("--region={region}"));
        node.start();
    }
    let node = &cluster.nodes[0];
    await_status(node, "region", "eu");
    for (home, primary) in [("us", "n2"), ("ap", "n3")] {
        let address = node.ports.client.to_string();
        let output = finish(
            &mut netdb(["regions", "--node", &address, "--home", home]),
            "",
        );
        assert!(output.status.success(), "{output:?}");
        await_status(node, "decisions_primary", primary);
    }
    assert_eq!(call(node, "INCR n"), Value::Integer(2));
    assert_eq!(level_of_writes(node).unwrap(), "quorum");
    assert!(format!("{:?}", call(node, "NETDB REGIONS HOME mars")).contains("ap, eu, us"));
}

#[test]
fn a_new_cluster_writes_locally_and_a_client_can_wait_for_the_others() {
    let mut cluster = Cluster::new();
    cluster.add_with(&["--region=eu"]);
    cluster.add_with(&["--region=us"]);
    cluster.add_with(&["--region=ap", "--write=quorum"]);
    cluster.await_whole();
    let [eu, us, ap] = &cluster.nodes[..] else {
        panic!("three nodes")
    };
    eventually("the default", LATER, || {
        same(level_of_writes(us)?.as_str(), "local-quorum")
    });
    await_status(ap, "regions_home", "eu");
    assert_eq!(level_of_writes(ap).unwrap(), "quorum");
    call(us, "XADD log 1-1 f v");
    eu.signal("STOP");
    us.put("key", "value");
    assert_eq!(call(us, "NETDB.WAIT 1 0"), Value::Integer(1));
    await_status(us, "regions_absent", "eu");
    ap.signal("STOP");
    eventually("a read without a primary", LATER, || {
        same(call(us, "XLEN log"), Value::Integer(1))
    });
    ap.signal("CONT");
    eu.signal("CONT");
    assert_eq!(call(us, "NETDB.WAIT 2 0"), Value::Integer(2));
    eu.await_value("key", Some("value"));
}

/// A node that had woken once showed the keys that it had fetched already beside those that it had not.
#[test]
fn an_mget_in_a_region_sees_no_part_of_an_mset_while_a_node_catches_up() {
    let mut cluster = Cluster::new();
    for region in ["eu", "us", "us", "us"] {
        cluster.add_with(&[&format!("--region={region}")]);
    }
    cluster.await_whole();
    let [_, writer, _, late] = &cluster.nodes[..] else {
        panic!("four nodes")
    };
    for node in [writer, late] {
        await_status(node, "regions_home", "eu");
        await_status(node, "decisions_primary", "n1");
    }
    assert_eq!(torn_reads_after_a_pause(writer, late, "key:", 320), []);
}
