//! Bitmaps on several nodes.

use std::thread;

use super::ordered::{ask, await_all, merge};
use crate::cluster::commands::transcripts::RawClient;
use crate::support::{Cluster, LATER, call, eventually, finish, netdb, same};
use netdb_resp::Value;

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
    }
}

#[test]
fn a_bitmap_may_be_as_large_as_in_redis() {
    let cluster = Cluster::start(3);
    cluster.await_whole();
    let mut nodes = cluster.nodes.iter().cycle();
    for (line, reply) in [
        ("SETBIT k 4294967295 1", 0),
        ("SETBIT k 9 1", 0),
        ("GETBIT k 4294967295", 1),
        ("STRLEN k", 1 << 29),
        ("BITCOUNT k", 2),
        ("BITCOUNT k 10 -1 BIT", 1),
        ("BITPOS k 1 500000000", u32::MAX.into()),
        ("SETBIT long 560000000 1", 0),
        ("EXPIREAT long 4102444800", 1),
        ("RENAMENX long renamed", 1),
        ("EXPIRETIME renamed", 4_102_444_800),
        ("SETBIT short 3 1", 0),
        ("BITOP OR both renamed short", 70_000_001),
        ("BITCOUNT both", 2),
        ("BITPOS both 1 1", 560_000_000),
        ("DEL k renamed short both", 4),
        ("DBSIZE", 0),
    ] {
        assert_eq!(
            call(nodes.next().unwrap(), line),
            Value::Integer(reply),
            "{line}"
        );
    }
    call(
        &cluster.nodes[0],
        "BITFIELD k SET u8 3 7 SET u8 4294967295 9",
    );
    let found = call(&cluster.nodes[1], "BITFIELD k GET u8 3 GET u8 4294967295");
    assert_eq!(found, Value::Array([7, 9].map(Value::Integer).into()));
}

#[test]
fn after_a_split_the_last_bitmap_and_the_last_position_win_also_in_a_backup() {
    let near = "GEOSEARCH g FROMLONLAT 3 3 BYRADIUS 9 km ASC";
    let cases = [
        [
            "SETBIT b 7 1",
            "SETBIT b 6 1",
            "SETBIT b 5 1",
            "BITFIELD_RO b GET u8 0",
            "5",
        ],
        [
            "GEOADD g 1 1 a",
            "GEOADD g 2 2 a 3 3.01 b",
            "GEOADD g 3 3 a",
            near,
            "a b",
        ],
        ["SADD s 2", "SADD s 1", "SORT s STORE s2", "SORT_RO s2", "2"],
    ];
    let (old, new) = (
        merge(&cases.map(|case| case.map(str::to_owned))),
        Cluster::start(1),
    );
    let path = old.directory().join("merged");
    for (command, cluster) in [("backup", &old), ("restore", &new)] {
        let client = cluster.nodes[0].ports.client.to_string();
        let output = finish(netdb([command, "--node", &client]).arg(&path), "");
        assert!(output.status.success(), "{output:?}");
    }
    for [.., read, expected] in cases {
        await_all(&new, read, expected);
    }
}

#[test]
fn only_changes_of_bitmaps_are_published() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    ask(node, "CONFIG SET notify-keyspace-events KA");
    let mut subscriber = RawClient::open(node.ports.client);
    subscriber.call("SUBSCRIBE __keyspace@0__:b");
    for line in [
        "SETBIT b 1 1",
        "SETBIT b 1 1",
        "BITFIELD b INCRBY u8 0 1",
        "BITOP NOT b b",
        "BITOP OR b none",
    ] {
        ask(node, line);
    }
    for event in ["setbit", "setbit", "set", "del"] {
        assert_eq!(subscriber.reply().rsplit(' ').next(), Some(event));
    }
}

/// `GETEX` has given its expiry time to the value that it returns, whatever a `SET` does beside it.
#[test]
fn getex_of_a_long_string_renews_the_value_that_it_returns() {
    let cluster = Cluster::start(3);
    cluster.await_whole();
    let [old, new] = ["a", "b"].map(|letter| letter.repeat(20_000));
    let replace = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('APPEND', KEYS[1], 'b')";
    for round in 0..60 {
        call(&cluster.nodes[0], &format!("SET k {old}"));
        call(&cluster.nodes[0], "APPEND k a");
        let mut writer = cluster.nodes[(round + 1) % 3].connect();
        let found = thread::scope(|scope| {
            scope.spawn(|| writer.call(&["EVAL", replace, "1", "k", &new]).unwrap());
            call(&cluster.nodes[round % 3], "GETEX k EX 1000")
        });
        let has_expiry = call(&cluster.nodes[0], "TTL k") != Value::Integer(-1);
        let right = if has_expiry { "b" } else { "a" }.repeat(20_001);
        assert!(found == Value::bulk(right), "round {round}: {has_expiry}");
    }
}

#[test]
fn all_commands_see_the_whole_of_a_string_with_pages() {
    let cluster = Cluster::start(3);
    cluster.await_whole();
    let mut nodes = cluster.nodes.iter().cycle();
    let mut ask = |line: &str| call(nodes.next().unwrap(), line);
    let whole = Value::bulk(format!("ab{}cd", "\0".repeat(99_998)));
    for (line, reply) in [
        ("SET k ab EX 1000", Value::ok()),
        ("SETRANGE k 100000 c", Value::Integer(100_001)),
        ("APPEND k d", Value::Integer(100_002)),
        ("STRLEN k", Value::Integer(100_002)),
        ("GETRANGE k -2 -1", Value::bulk("cd")),
        ("GETBIT k 800001", Value::Integer(1)),
        ("BITCOUNT k", Value::Integer(13)),
        ("PERSIST k", Value::Integer(1)),
        ("GETEX k EXAT 4102444800", whole.clone()),
        ("MGET k", Value::Array(vec![whole.clone()])),
        ("KEYS *", Value::bulks(["k"])),
        ("DBSIZE", Value::Integer(1)),
        ("SETNX k v", Value::Integer(0)),
        ("COPY k copy", Value::Integer(1)),
        ("SETBIT copy 0 0", Value::Integer(0)),
        ("SETBIT copy 8 1", Value::Integer(0)),
        ("SETBIT copy 8 0", Value::Integer(1)),
        ("RENAME copy k", Value::ok()),
        ("EXPIRETIME k", Value::Integer(4_102_444_800)),
        ("SETRANGE k 0 a", Value::Integer(100_002)),
        ("GETSET k v", whole),
        ("SETBIT k 400000 1", Value::Integer(0)),
        ("DEL k", Value::Integer(1)),
        ("DBSIZE", Value::Integer(0)),
    ] {
        assert!(ask(line) == reply, "{line}");
    }
    let script = "for _ = 1, 9 do redis.call('APPEND', KEYS[1], string.rep('x', 5000)) end \
                  return #redis.call('GET', KEYS[1])";
    let node = &cluster.nodes[0];
    assert_eq!(
        node.call(&["EVAL", script, "1", "k"]),
        Value::Integer(45_000)
    );
    for line in [&["INCR", "k"][..], &["LPUSH", "k", "v"]] {
        assert!(
            !matches!(node.try_call(line), Ok(Value::Integer(_))),
            "{line:?}"
        );
    }
}
