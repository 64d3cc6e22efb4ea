//! Client-side caching: clients are told of changes to keys that they have read.

use netdb_resp::Value;

use super::pubsub::Listener;
use crate::support::reshard::{owners, settled_cluster};
use crate::support::{Node, SOON};

/// A client of `node` with RESP3 and tracking.
fn tracked(node: &Node, options: &[&str]) -> Listener {
    let mut client = Listener::open(node.ports.client).unwrap();
    client.say(&["HELLO", "3"]).unwrap();
    client.next(SOON).expect("a greeting");
    let command = [&["CLIENT", "TRACKING", "ON"], options].concat();
    answers(&mut client, &command, &["OK"]);
    client
}

/// Sends the command and checks that the next frame is `answer`.
#[track_caller]
fn answers(client: &mut Listener, command: &[&str], answer: &[&str]) {
    client.say(command).unwrap();
    client.expect(answer);
}

#[test]
fn what_any_node_writes_ends_what_was_read() {
    let cluster = settled_cluster(3, 3);
    let [one, two, _] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    for key in ["key", "other", "gone"] {
        one.put(key, "1");
        two.await_value(key, Some("1"));
    }
    one.call(&["SADD", "set", "member"]);
    let mut client = tracked(one, &[]);
    for key in ["key", "other", "gone"] {
        answers(&mut client, &["GET", key], &["1"]);
    }
    two.put("key", "2");
    client.expect(&["invalidate", "key"]);
    answers(&mut client, &["GET", "key"], &["2"]);
    one.put("key", "3");
    client.expect(&["invalidate", "key"]);
    assert_eq!(two.call(&["DEL", "gone"]), Value::Integer(1));
    client.expect(&["invalidate", "gone"]);
    answers(&mut client, &["SCARD", "set"], &["1"]);
    two.call(&["SADD", "set", "another"]);
    client.expect(&["invalidate", "set"]);
    two.call(&["SET", "other", "1", "PX", "300"]);
    client.expect(&["invalidate", "other"]);
    answers(&mut client, &["EXISTS", "other"], &["1"]);
    // The key expires.
    client.expect(&["invalidate", "other"]);

    // The primary makes these writes, and for two of the nodes they come back over a link.
    for node in &cluster.nodes {
        let (own, foreign) = (format!("{}:own", node.name), format!("{}:x", node.name));
        let mut client = tracked(node, &["BCAST", "PREFIX", &node.name, "NOLOOP"]);
        answers(&mut client, &["INCR", &own], &["1"]);
        let script = "return redis.call('INCR', KEYS[1])";
        answers(&mut client, &["EVAL", script, "1", &own], &["2"]);
        assert_eq!(node.call(&["INCR", &foreign]), Value::Integer(1));
        client.expect(&["invalidate", &foreign]);
    }
}

/// For two of the nodes the scripts run on another one.
#[test]
fn keys_that_a_script_reads_are_tracked_on_the_node_of_its_client() {
    let cluster = settled_cluster(3, 3);
    let reads = "return redis.call('GET', ARGV[1])";
    let replaces = "local old = redis.call('GET', ARGV[1]) \
                    redis.call('SET', ARGV[1], old + 1) return old";
    for (node, other) in cluster
        .nodes
        .iter()
        .zip(cluster.nodes.iter().cycle().skip(1))
    {
        let key = node.name.as_str();
        other.put(key, "1");
        let mut client = tracked(node, &[]);
        answers(&mut client, &["EVAL", reads, "0", key], &["1"]);
        answers(&mut client, &["PING"], &["PONG"]);
        other.put(key, "2");
        client.expect(&["invalidate", key]);

        // This write arrives before the node knows that the script has read the key.
        answers(&mut client, &["EVAL", replaces, "0", key], &["2"]);
        client.expect(&["invalidate", key]);

        let mut client = tracked(node, &["NOLOOP"]);
        answers(&mut client, &["EVAL", replaces, "0", key], &["3"]);
        answers(&mut client, &["PING"], &["PONG"]);
        other.put(key, "5");
        client.expect(&["invalidate", key]);
    }
}

/// A node does not see changes of keys that it does not own, so it invalidates them at once.
#[test]
fn keys_of_other_nodes_are_not_remembered() {
    let cluster = settled_cluster(3, 1);
    let [one, two, _] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    let is_far = |key: &String| owners(one, key).1 != [one.name.clone()];
    let far = (0..100).map(|n| n.to_string()).find(is_far).unwrap();
    two.put(&far, "1");
    let mut client = tracked(one, &[]);
    answers(&mut client, &["GET", &far], &["1"]);
    client.expect(&["invalidate", &far]);
}

/// rueidis does this for each value that it caches.
#[test]
fn a_client_chooses_what_it_remembers() {
    let cluster = settled_cluster(1, 1);
    let node = &cluster.nodes[0];
    node.put("chosen", "1");
    node.put("key", "1");
    let mut client = tracked(node, &["OPTIN"]);
    answers(&mut client, &["CLIENT", "CACHING", "YES"], &["OK"]);
    answers(&mut client, &["MULTI"], &["OK"]);
    for command in [["PTTL", "chosen"], ["GET", "chosen"]] {
        answers(&mut client, &command, &["QUEUED"]);
    }
    answers(&mut client, &["EXEC"], &["-1", "1"]);
    answers(&mut client, &["GET", "key"], &["1"]);
    node.put("key", "2");
    node.put("chosen", "2");
    client.expect(&["invalidate", "chosen"]);
    answers(&mut client, &["PING"], &["PONG"]);
}

#[test]
fn what_begins_so_and_what_a_client_writes_itself() {
    let cluster = settled_cluster(1, 1);
    let node = &cluster.nodes[0];
    let options = ["BCAST", "PREFIX", "user:", "NOLOOP"];
    let mut client = tracked(node, &options);
    node.put("user:1", "1");
    client.expect(&["invalidate", "user:1"]);
    answers(&mut client, &["SET", "user:2", "1"], &["OK"]);
    node.put("other", "1");
    node.put("user:3", "1");
    client.expect(&["invalidate", "user:3"]);
}

/// Clients that speak RESP2 use this.
#[test]
fn another_connection_is_told_in_place_of_the_first() {
    let cluster = settled_cluster(1, 1);
    let node = &cluster.nodes[0];
    node.put("key", "1");
    let mut listener = Listener::open(node.ports.client).unwrap();
    listener.say(&["CLIENT", "ID"]).unwrap();
    let id = listener.next(SOON).unwrap().remove(0);
    listener
        .say(&["SUBSCRIBE", "__redis__:invalidate"])
        .unwrap();
    listener.next(SOON).unwrap();
    let mut client = Listener::open(node.ports.client).unwrap();
    let command = ["CLIENT", "TRACKING", "ON", "REDIRECT", &id];
    answers(&mut client, &command, &["OK"]);
    answers(&mut client, &["CLIENT", "GETREDIR"], &[&id]);
    answers(&mut client, &["GET", "key"], &["1"]);
    node.put("key", "2");
    listener.expect(&["message", "__redis__:invalidate", "key"]);
    answers(&mut client, &["GET", "key"], &["2"]);
}
