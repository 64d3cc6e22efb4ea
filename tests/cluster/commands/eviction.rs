//! Limits of data, and what goes when they are reached.

use netdb_resp::Value;

use crate::support::client::text;
use crate::support::{Cluster, LATER, Node, SOON, call, eventually, same};

/// Sends a command for each number, which replaces `#`; `$` is a kilobyte. Returns the errors.
fn repeat(node: &Node, count: usize, line: &str) -> Vec<Value> {
    let line = line.replace('$', &"x".repeat(1_000));
    let words = |n: usize| {
        line.replace('#', &n.to_string())
            .split(' ')
            .map(str::to_owned)
            .collect()
    };
    let (commands, mut client) = (Vec::from_iter((0..count).map(words)), node.connect());
    let replies = commands
        .chunks(20)
        .flat_map(|some| client.call_all(some).unwrap());
    replies
        .filter(|reply| matches!(reply, Value::Error(_)))
        .collect()
}

fn keys(node: &Node, pattern: &str) -> Vec<String> {
    let Value::Array(keys) = node.call(&["KEYS", pattern]) else {
        panic!("no keys")
    };
    let mut keys = Vec::from_iter(keys.iter().map(text));
    keys.sort();
    keys
}

#[test]
fn each_policy_keeps_the_limit_and_spares_what_it_should() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    for order in ["lru", "lfu", "lrm", "random", "ttl"] {
        for which in ["volatile", "allkeys"]
            .into_iter()
            .take(if order == "ttl" { 1 } else { 2 })
        {
            call(node, "FLUSHALL");
            assert_eq!(
                call(
                    node,
                    &format!("CONFIG SET maxmemory 110k maxmemory-policy {which}-{order}")
                ),
                Value::ok()
            );
            assert_eq!(
                repeat(node, 20, &format!("SET lasting{which}{order}# $")),
                []
            );
            assert_eq!(repeat(node, 500, "SET k# $ EX 1000"), []);
            assert!(
                (80..=100).contains(&keys(node, "*").len()),
                "{which}-{order}"
            );
            assert_eq!(
                keys(node, "lasting*").len() == 20,
                which == "volatile",
                "{order}"
            );
        }
    }
    for policy in ["volatile-lru", "noeviction"] {
        node.call(&["CONFIG", "SET", "maxmemory-policy", policy]);
        assert!(format!("{:?}", repeat(node, 200, "SET k# $")).contains("OOM"));
        assert_eq!(repeat(node, 200, "DEL k#"), []);
        node.put("room", "again");
    }
}

#[test]
fn under_lfu_keys_that_are_read_outlast_a_scan_and_collections_go_whole() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--maxmemory", "300kB", "--maxmemory-policy", "allkeys-lfu"]);
    repeat(node, 20, "SET hot# $");
    for write in [
        "HSET h# a $ b $",
        "RPUSH l# $ $",
        "SADD s# a$ b$",
        "ZADD z# 1 a$ 2 b$",
        "XADD x# * a $",
        "XGROUP CREATE g# $ 0 MKSTREAM",
    ] {
        for round in 0..10 {
            repeat(node, 20, "GET hot#");
            assert_eq!(
                repeat(node, 30, &write.replace('#', &format!("{round}:#"))),
                []
            );
        }
        for key in keys(node, "h[0-9]*") {
            assert_eq!(node.call(&["HLEN", &key]), Value::Integer(2));
        }
    }
    assert_eq!(repeat(node, 600, "SET once# $"), []);
    assert_eq!(keys(node, "hot*").len(), 20);
    call(node, "CONFIG SET maxmemory-policy allkeys-lru");
    assert_eq!(repeat(node, 3_000, "SET later# $"), []);
    assert_eq!(keys(node, "*:*"), [""; 0]);
}

/// `lru` once ranked keys by the number of their uses.
#[test]
fn under_lru_new_keys_outlive_those_that_were_popular_before() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--maxmemory", "1200kB", "--maxmemory-policy", "allkeys-lru"]);
    repeat(node, 1_000, "SET old# $");
    for _ in 0..4 {
        repeat(node, 1_000, "GET old#");
    }
    assert_eq!(repeat(node, 40, "SET session# $"), []);
    assert_eq!(repeat(node, 500, "SET page# $"), []);
    assert_eq!(keys(node, "session*").len(), 40);
}

/// Nodes with equal ranks choose the same victims. The second once took that for a cache with nothing
/// to evict. That takes more data than the nodes keep in memory.
#[test]
fn a_cache_that_all_nodes_fill_refuses_nothing() {
    let mut cluster = Cluster::new();
    for _ in 0..3 {
        cluster.add_with(&["--memory-budget", "32MB"]);
    }
    cluster.await_whole();
    let limit = "CONFIG SET maxmemory 20mb maxmemory-policy allkeys-lru";
    assert_eq!(call(&cluster.nodes[0], limit), Value::ok());
    std::thread::scope(|scope| {
        for (at, node) in cluster.nodes.iter().enumerate() {
            let (mut client, value) = (node.connect(), "x".repeat(100_000));
            scope.spawn(move || {
                for n in 0..300 {
                    let set = ["SET", &format!("k{at}:{n}"), &value].map(str::to_owned);
                    assert_eq!(client.call_all(&[set.to_vec()]).unwrap(), [Value::ok()]);
                }
            });
        }
    });
}

#[test]
fn the_limit_of_one_database_is_set_without_touching_the_others() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let shows = |name: &'static str, value: &'static str| {
        assert_eq!(
            node.call(&["CONFIG", "GET", name]),
            Value::bulks([name, value])
        );
    };
    for limit in ["0:noeviction", "2:5MB:allkeys-lfu", "2:1MB:allkeys-lru"] {
        assert_eq!(
            node.call(&["CONFIG", "SET", "database-limit", limit]),
            Value::ok()
        );
    }
    for wrong in ["", "2", "99:1MB", "1:1MB:oldest"] {
        let reply = node.call(&["CONFIG", "SET", "database-limit", wrong]);
        assert!(matches!(reply, Value::Error(_)), "{wrong}: {reply:?}");
    }
    shows("database-limits", "0:0:noeviction,2:1000000:allkeys-lru");
    let lost = || node.log().matches("has lost its own limit").count();
    assert_eq!(lost(), 0);
    call(node, "CONFIG SET database-limits 2:2MB:allkeys-lru");
    shows("database-limits", "2:2000000:allkeys-lru");
    eventually("the log names the exemption", SOON, || same(lost(), 1));
}

/// Such a limit was once answered with `OK` and not set.
#[test]
fn a_limit_may_equal_the_memory_budget() {
    let mut cluster = Cluster::new();
    let node = cluster.add_with(&["--memory-budget", "32MB"]);
    let limit = || call(node, "CONFIG GET maxmemory");
    assert_eq!(limit(), Value::bulks(["maxmemory", "0"]));
    assert_eq!(call(node, "CONFIG SET maxmemory 32000000"), Value::ok());
    assert_eq!(limit(), Value::bulks(["maxmemory", "32000000"]));
    eventually("the data is weighed", SOON, || {
        let memory = text(&call(node, "INFO memory"));
        same(memory.contains("maxmemory_used"), true)
    });
}

#[test]
fn a_policy_alone_evicts_in_memory_and_not_on_disk() {
    for storage in [&["--memory"][..], &[]] {
        let (mut cluster, policy) = (
            Cluster::new(),
            [
                "--memory-budget",
                "32MB",
                "--maxmemory-policy",
                "allkeys-lfu",
            ],
        );
        let node = cluster.add_with(&[storage, &policy].concat());
        assert_eq!(
            repeat(node, 1_500, &format!("SET k# {}", "$".repeat(40))),
            []
        );
        assert_eq!(keys(node, "*").len() == 1_500, storage.is_empty());
    }
}

#[test]
fn one_database_evicts_beside_another_without_a_majority() {
    let mut cluster = Cluster::start(3);
    let nodes = &mut cluster.nodes;
    repeat(&nodes[0], 300, "SET job# $");
    assert_eq!(call(&nodes[0], "SWAPDB 0 1"), Value::ok());
    assert_eq!(
        call(&nodes[0], "CONFIG SET database-limits 0:110k:allkeys-lru"),
        Value::ok()
    );
    let evicts =
        |node: &Node| text(&call(node, "INFO memory")).contains("maxmemory_policy:allkeys-lru");
    eventually("all know the limit", SOON, || {
        same(nodes.iter().all(evicts), true)
    });
    nodes[..2]
        .iter_mut()
        .for_each(|node| assert!(node.stop().success()));
    assert_eq!(repeat(&nodes[2], 1_000, "SET k# $"), []);
    let kept = keys(&nodes[2], "*");
    assert!((80..=100).contains(&kept.len()), "{kept:?}");
    nodes[..2].iter_mut().for_each(Node::start);
    for node in nodes {
        eventually("equal replicas", LATER, || {
            same((&keys(node, "*"), evicts(node)), (&kept, true))
        });
        call(node, "SELECT 1");
        assert_eq!((keys(node, "*").len(), evicts(node)), (300, false));
    }
}
