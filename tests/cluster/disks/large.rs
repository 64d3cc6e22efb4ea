//! Values of the largest size, long names, and requests that exceed the memory limits.

use std::io::Write;
use std::net::TcpStream;
use std::time::Duration;

use netdb_resp::Value;

use crate::support::reshard::{await_settled, settled_cluster};
use crate::support::{Cluster, LATER, Node, eventually, netdb, same, succeeds};

/// The longest value.
const LONGEST: usize = 64 * 1024 * 1024;

/// Time limit for a step with some of the longest values on a busy machine.
const SOME_TIME: Duration = Duration::from_secs(120);

/// A value of the largest size, different for each `salt`.
fn longest(salt: u8) -> Vec<u8> {
    let byte = |n: usize| (n >> 8) as u8 ^ n as u8 ^ salt;
    // The bytes repeat after this many.
    const PERIOD: usize = 1 << 16;
    Vec::from_iter((0..PERIOD).map(byte)).repeat(LONGEST / PERIOD)
}

/// Sets a key. On a busy machine too few replicas may confirm in time; the write is kept then, and
/// is repeated here.
#[track_caller]
fn set(node: &Node, key: &str, value: &[u8]) {
    eventually("a write", SOME_TIME, || {
        same(
            node.try_call_bytes(&[b"SET", key.as_bytes(), value])?,
            Value::ok(),
        )
    });
}

#[track_caller]
fn shows(node: &Node, command: &[&str], value: &[u8]) {
    eventually("the value", SOME_TIME, || {
        let found = node.try_call(command)?;
        let found = found.as_bytes().ok_or("no value")?;
        // The values are too long to print.
        (found == value)
            .then_some(())
            .ok_or(format!("{} other bytes", found.len()))
    });
}

/// The values travel through every node: by pushes, by sync after a node was away, and from disk.
#[test]
fn the_longest_values_are_on_all_nodes() {
    let mut cluster = settled_cluster(3, 3);
    let (first, second) = (longest(1), longest(2));
    set(&cluster.nodes[0], "first", &first);
    for node in &cluster.nodes {
        shows(node, &["GET", "first"], &first);
    }
    let field: [&[u8]; 4] = [b"HSET", b"hash", b"field", &second];
    eventually("a field", SOME_TIME, || {
        match cluster.nodes[1].try_call_bytes(&field)? {
            Value::Integer(_) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    for node in &cluster.nodes {
        shows(node, &["HGET", "hash", "field"], &second);
    }
    let lengthen = ["SETRANGE", "first", "537000000", "x"];
    let Value::Error(refused) = cluster.nodes[1].call(&lengthen) else {
        panic!("a value longer than the longest");
    };
    assert!(refused.contains("too long"), "{refused}");

    cluster.nodes[2].kill();
    set(&cluster.nodes[0], "first", &second);
    set(&cluster.nodes[0], "third", &first);
    cluster.nodes[2].start();
    shows(&cluster.nodes[2], &["GET", "third"], &first);
    shows(&cluster.nodes[2], &["GET", "first"], &second);
    shows(&cluster.nodes[2], &["HGET", "hash", "field"], &second);
}

/// Through a node that holds none of the values, and into a node that joins.
#[test]
fn the_longest_values_are_forwarded_and_handed_over() {
    let mut cluster = settled_cluster(2, 1);
    let value = longest(3);
    let keys: Vec<String> = (0..4).map(|n| format!("key{n}")).collect();
    for key in &keys {
        set(&cluster.nodes[0], key, &value);
        shows(&cluster.nodes[1], &["GET", key], &value);
    }
    cluster.add();
    await_settled(&cluster.nodes, SOME_TIME);
    for key in &keys {
        shows(&cluster.nodes[2], &["GET", key], &value);
    }
}

/// Through a backup, a dump, and a restore.
#[test]
fn the_longest_values_are_backed_up_and_restored() {
    let cluster = Cluster::start(1);
    let value = longest(4);
    let node = &cluster.nodes[0];
    set(node, "key", &value);
    let dump = node.call(&["DUMP", "key"]);
    let dump = dump.as_bytes().unwrap();
    let restore: [&[u8]; 4] = [b"RESTORE", b"copy", b"0", dump];
    assert_eq!(node.try_call_bytes(&restore), Ok(Value::ok()));
    shows(node, &["GET", "copy"], &value);

    let file = cluster.directory().join("backup");
    let file = file.to_str().unwrap();
    let client = node.ports.client.to_string();
    succeeds(&mut netdb(["backup", "--node", &client, file]), SOME_TIME);
    let empty = Cluster::start(1);
    let client = empty.nodes[0].ports.client.to_string();
    let restore = ["restore", "--node", &client, file];
    succeeds(&mut netdb(restore), SOME_TIME);
    shows(&empty.nodes[0], &["GET", "key"], &value);
    shows(&empty.nodes[0], &["GET", "copy"], &value);
}

/// Queues move a job from a list to a sorted set, where it is a member. One of more than 32 KiB
/// used to be refused there, and was lost.
#[test]
fn jobs_of_a_megabyte_survive_a_restart_and_reach_a_new_node() {
    const RESERVE: &str = "return redis.call('ZADD', KEYS[2], 1, redis.call('LPOP', KEYS[1]))";
    let mut cluster = settled_cluster(2, 3);
    let jobs = ["a", "b", "c"].map(|end| "x".repeat(1_000_000) + end);
    for (job, node) in jobs.iter().rev().zip(cluster.nodes.iter().cycle()) {
        node.call(&["RPUSH", "{q}waiting", job]);
        let reserve = ["EVAL", RESERVE, "2", "{q}waiting", "{q}running"];
        eventually("a reserved job", LATER, || {
            node.try_call(&reserve)?;
            same(node.try_call(&["LLEN", "{q}waiting"])?, Value::Integer(0))
        });
    }
    for node in &mut cluster.nodes {
        assert!(node.stop().success());
        node.start();
    }
    cluster.add();
    cluster.await_whole();
    await_settled(&cluster.nodes, SOME_TIME);
    let all = Value::Array(jobs.map(Value::bulk).to_vec());
    for node in &cluster.nodes {
        eventually("all jobs", LATER, || {
            let found = node.try_call(&["ZRANGE", "{q}running", "0", "-1"])?;
            same(found == all, true)
        });
    }
}

/// A node without a disk refuses values that do not fit its memory, until there is room.
#[test]
fn a_node_in_memory_refuses_what_does_not_fit() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--memory", "--memory-budget", "32MB"]);
    let mut connection = node.connect();
    let value = "x".repeat(1_000_000);
    let mut set = |n: usize| connection.call(&["SET", &format!("key{n}"), &value]);
    let is_stored = |reply: Result<Value, String>| reply == Ok(Value::ok());
    let stored = (0..100).take_while(|n| is_stored(set(*n))).count();
    assert!((30..=32).contains(&stored), "{stored}");
    let Ok(Value::Error(refused)) = set(stored) else {
        panic!("more than there is room for");
    };
    let expected = "OOM command not allowed when used memory > 'maxmemory': ";
    assert!(refused.starts_with(expected), "{refused}");
    assert_eq!(node.get("key0"), Ok(Some(value.clone())));
    assert_eq!(node.call(&["DEL", "key0", "key1"]), Value::Integer(2));
    assert_eq!(set(stored), Ok(Value::ok()));
}

/// Clients that ask for more than the memory allows get an error, and other clients are served.
#[test]
fn clients_that_want_too_much_together_are_refused() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--client-memory", "160MB"]);
    let value = longest(5);
    set(node, "key", &value);
    let mut reader = node.connect();
    // These clients send requests and do not read the replies.
    let greedy: Vec<TcpStream> = (0..16)
        .map(|_| TcpStream::connect(node.ports.client).unwrap())
        .collect();
    for mut stream in &greedy {
        stream.write_all(b"GET key\r\n").unwrap();
    }
    eventually("an early end", LATER, || {
        match reader.call(&["GET", "none"])? {
            Value::Error(refused) if refused.starts_with("OOM ") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    assert_eq!(reader.call(&["PING"]), Ok(Value::simple("PONG")));
    drop(greedy);
    eventually("room", LATER, || {
        same(
            reader.call(&["STRLEN", "key"])?,
            Value::Integer(LONGEST as i64),
        )
    });
}

#[test]
fn an_operator_bounds_how_long_values_are() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--argument-max", "1MB"]);
    set(node, "key", "x".repeat(1_000_000).as_bytes());
    let mut connection = node.connect();
    let refused = connection.call(&["SET", "key", &"x".repeat(1_000_001)]);
    let expected = "ERR argument of 1000001 bytes is too long: at most 1000000 (--argument-max)";
    assert_eq!(refused, Ok(Value::error(expected)));
    let length = connection.call(&["STRLEN", "key"]);
    assert_eq!(length, Ok(Value::Integer(1_000_000)));
}
