//! Writes that a node acknowledges right after its start survive the loss of its disk.

use crate::support::client::text;
use crate::support::reshard::owner_fields;
use crate::support::{Cluster, Connection, LATER, Node, SOON, eventually, finish, netdb, same};
use netdb_resp::Value;

/// Writes `count` keys, each one until it is acknowledged.
fn write(connection: &mut Connection, count: usize) {
    for n in 0..count {
        eventually("an acknowledged write", LATER, || {
            let reply = connection.call(&["SET", &format!("early {n}"), "value"])?;
            same(reply, Value::ok())
        });
    }
}

#[test]
fn what_is_acknowledged_right_after_a_start_is_on_another_node() {
    let mut cluster = Cluster::start(3);
    for round in 0..3 {
        let node = &mut cluster.nodes[2];
        node.kill();
        node.launch();
        // As soon as the port takes connections, long before the node is ready.
        let client = node.ports.client;
        let mut connection = eventually("its client port", SOON, || Connection::open(client));
        write(&mut connection, 25);
        node.kill();
        node.lose_disk();
        // A majority has each write: the lost node and at least one other, which tells the third.
        let has = |other: &Node, n: usize| {
            other.get(&format!("early {n}")) == Ok(Some("value".to_owned()))
        };
        for n in 0..25 {
            let mut others = cluster.nodes[..2].iter();
            assert!(others.any(|other| has(other, n)), "{n} in round {round}");
        }
        for other in &cluster.nodes[..2] {
            other.await_value("early 24", Some("value"));
        }
        assert_eq!(cluster.nodes[0].call(&["FLUSHALL"]), Value::ok());
        cluster.nodes[2].start();
    }
}

/// Clients wait for `loading:0` before they send anything.
#[test]
fn a_node_says_that_it_is_loading_until_it_takes_requests() {
    let mut cluster = Cluster::new();
    // The seed of the second node is the first node, which never starts.
    let [_, mut node] = [cluster.prepare(), cluster.prepare()];
    node.launch();
    let client = node.ports.client;
    let mut connection = eventually("its client port", SOON, || Connection::open(client));
    eventually("loading:0", LATER, || {
        let info = text(&connection.call(&["INFO", "persistence"])?);
        // `async_loading` is another field.
        let has_loaded = info.lines().any(|line| line == "loading:0");
        has_loaded.then_some(()).ok_or(info)
    });
    let reply = connection.call(&["GET", "key"]);
    assert_eq!(reply, Ok(Value::Null));
}

fn remove(node: &Node, words: &[&str]) -> std::process::Output {
    let client = node.ports.client.to_string();
    let arguments = [&["remove", "--node", &client], words].concat();
    finish(&mut netdb(arguments), "")
}

/// The second node fetches forty megabytes at one megabyte a second, so it is still joining when
/// the first node is lost.
#[test]
fn a_lost_founder_is_removed_and_the_others_go_on_with_what_they_have() {
    let mut cluster = Cluster::new();
    cluster.add_with(&["--partitions", "1"]);
    let large = "x".repeat(1_000_000);
    for n in 0..40 {
        cluster.nodes[0].put(&format!("large {n}"), &large);
    }
    let mut second = cluster.prepare();
    let slow = ["--partitions", "1", "--sync-rate", "1MB"];
    second.more.extend(slow.map(str::to_owned));
    second.launch();
    // The roster names the second node some time before writes go there.
    eventually("the second node gets writes", SOON, || {
        let owners = owner_fields(&cluster.nodes[0], "late");
        let reachable = owners.1.iter().filter(|owner| owner["reachable"] == "1");
        same(reachable.count(), 2)
    });
    cluster.nodes[0].put("late", "value");
    cluster.nodes[0].kill();
    cluster.nodes[0].lose_disk();

    let refused = eventually("the founder has failed", LATER, || {
        let output = remove(&second, &["n1"]);
        let words = String::from_utf8_lossy(&output.stderr).into_owned();
        if words.contains("alive") {
            Err(words)
        } else {
            Ok(words)
        }
    });
    assert!(refused.contains("--accept-loss"), "{refused}");
    let removed = remove(&second, &["n1", "--accept-loss"]);
    assert!(removed.status.success(), "{removed:?}");
    second.await_value("late", Some("value"));
    second.put("new", "value");
}
