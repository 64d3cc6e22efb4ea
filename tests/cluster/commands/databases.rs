//! Numbered databases: apart from each other, and the same on all nodes.

use std::assert_matches;
use std::collections::BTreeSet;

use netdb_core::object::Namespace;
use netdb_resp::Value;

use super::pubsub::Listener;
use crate::support::client::{Connection, text};
use crate::support::cuttable::Cuttable;
use crate::support::reshard::{owners, primary_first, settled_cluster};
use crate::support::{Cluster, LATER, Node, SOON, call, eventually, finish, netdb, same};

/// A client of one database.
fn client(node: &Node, database: u8) -> Connection {
    let mut client = node.connect();
    eventually("SELECT", LATER, || {
        same(
            client.call(&["SELECT", &database.to_string()])?,
            Value::ok(),
        )
    });
    client
}

fn ask(client: &mut Connection, line: &str) -> Value {
    client.call(&line.split(' ').collect::<Vec<_>>()).unwrap()
}

fn items(list: Value) -> Vec<Value> {
    match list {
        Value::Array(items) => items,
        other => panic!("{other:?}"),
    }
}

/// Writes `count` values and a set, and returns their keys.
fn fill(client: &mut Connection, prefix: &str, count: usize) -> BTreeSet<String> {
    let keys = (0..count).map(|n| format!("{prefix}{n}"));
    let pairs: Vec<String> = keys.clone().map(|key| key + " v").collect();
    assert_eq!(
        ask(client, &format!("MSET {}", pairs.join(" "))),
        Value::ok()
    );
    assert_eq!(ask(client, "SADD set a b"), Value::Integer(2));
    assert_eq!(ask(client, "EXPIRE set 1000"), Value::Integer(1));
    keys.chain(["set".to_owned()]).collect()
}

/// Checks every way to list and count the keys of a database.
#[track_caller]
fn holds(client: &mut Connection, keys: &BTreeSet<String>) {
    let sorted: Vec<String> = keys.iter().cloned().collect();
    assert_eq!(text(&ask(client, "DBSIZE")), keys.len().to_string());
    let listed: Vec<String> = items(ask(client, "KEYS *")).iter().map(text).collect();
    assert_eq!(listed, sorted);
    let (mut cursor, mut scanned) = ("0".to_owned(), Vec::new());
    loop {
        let mut page = items(ask(client, &format!("SCAN {cursor}")));
        scanned.extend(items(page.remove(1)).iter().map(text));
        cursor = text(&page[0]);
        if cursor == "0" {
            break;
        }
    }
    scanned.sort();
    assert_eq!(scanned, sorted);
    match ask(client, "RANDOMKEY") {
        Value::Null => assert!(keys.is_empty()),
        key => assert!(keys.contains(&text(&key)), "{key:?}"),
    }
}

/// Fills databases 0 to 3 with so many keys, and empties one after the other.
fn fill_and_flush(node: &Node, counts: [usize; 4]) {
    let mut all = Vec::new();
    for (database, count) in (0..).zip(counts) {
        let mut client = client(node, database);
        let keys = fill(&mut client, &format!("{database}:"), count);
        all.push((client, keys));
    }
    all.iter_mut()
        .for_each(|(client, keys)| holds(client, keys));
    for flushed in [2, 0, 3, 1] {
        assert_eq!(ask(&mut all[flushed].0, "FLUSHDB"), Value::ok());
        all[flushed].1.clear();
        all.iter_mut()
            .for_each(|(client, keys)| holds(client, keys));
    }
}

#[test]
fn small_and_large_databases_in_one_partition_stay_apart() {
    let mut cluster = Cluster::new();
    fill_and_flush(cluster.add_with(&["--partitions", "1"]), [30, 700, 300, 25]);
}

#[test]
fn owners_list_and_empty_a_database_for_other_nodes() {
    fill_and_flush(&settled_cluster(2, 1).nodes[0], [20, 30, 10, 5]);
}

#[test]
fn no_key_leads_into_another_database() {
    let cluster = Cluster::start(1);
    let [mut zero, mut one] = [0, 1].map(|database| client(&cluster.nodes[0], database));
    ask(&mut one, "SET k one");
    let stored = Namespace::try_from(1).unwrap().stored_key("k".into());
    assert_eq!(zero.call_bytes(&[b"GET", &stored]), Ok(Value::Null));
    assert_eq!(items(zero.call_bytes(&[b"KEYS", &stored]).unwrap()), []);
    zero.call_bytes(&[b"MSET", &stored, b"zero", b"\xff", b"last"])
        .unwrap();
    assert_eq!(
        items(ask(&mut zero, "KEYS *")),
        [Value::Bulk(stored), Value::bulk(&b"\xff"[..])]
    );
    assert_eq!(ask(&mut one, "GET k"), Value::bulk("one"));
}

#[test]
fn a_swap_holds_on_all_nodes_at_once_after_a_crash_and_on_new_ones() {
    let mut cluster = settled_cluster(2, 3);
    let keys = fill(&mut client(&cluster.nodes[0], 0), "k", 3);
    let mut watcher = client(&cluster.nodes[1], 5);
    ask(&mut watcher, "WATCH k0");
    assert_eq!(call(&cluster.nodes[0], "SWAPDB 0 5"), Value::ok());
    holds(&mut watcher, &keys);
    ask(&mut watcher, "MULTI");
    assert_eq!(ask(&mut watcher, "EXEC"), Value::Null);
    let others = fill(&mut client(&cluster.nodes[1], 0), "other", 1);
    assert_eq!(call(&cluster.nodes[1], "SWAPDB 5 7"), Value::ok());
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::launch);
    cluster.nodes.iter_mut().for_each(Node::await_ready);
    let info = text(&call(&cluster.nodes[0], "INFO keyspace"));
    assert!(
        info.contains("db0:keys=2,expires=1") && info.contains("db7:keys=4,expires=1"),
        "{info}"
    );
    cluster.add();
    for node in cluster.nodes.iter().rev() {
        holds(&mut client(node, 7), &keys);
        holds(&mut client(node, 0), &others);
    }
}

/// The commands wait in the socket of the paused node, and so run before it has any link again.
#[test]
fn a_node_that_wakes_has_the_swaps_users_and_scripts_that_it_has_missed() {
    let cluster = settled_cluster(3, 3);
    let (node, paused) = (&cluster.nodes[0], &cluster.nodes[2]);
    let sha = text(&node.call(&["SCRIPT", "LOAD", "return 1"]));
    for line in ["SET k v", "ACL SETUSER former on >secret +@all ~*"] {
        assert_eq!(call(node, line), Value::ok());
    }
    let exists = format!("SCRIPT EXISTS {sha}");
    let mut clients = [(); 3].map(|()| listener(paused, &["SELECT 1"]));
    paused.signal("STOP");
    assert_eq!(call(node, "SCRIPT FLUSH"), Value::ok());
    assert_eq!(call(node, "SWAPDB 0 1"), Value::ok());
    assert_eq!(call(node, "ACL DELUSER former"), Value::Integer(1));
    for (client, line) in (clients.iter_mut()).zip(["GET k", "AUTH former secret", &exists]) {
        client.say(&Vec::from_iter(line.split(' '))).unwrap();
    }
    paused.signal("CONT");
    let [value, login, is_kept] = clients.map(|mut client| client.next(LATER).expect("a reply"));
    assert_eq!(value, ["v"]);
    assert!(login[0].contains("WRONGPASS"), "{login:?}");
    assert_eq!(is_kept, ["0"]);
}

/// The write timeout ends before the link to a silent member is given up, and before that member is suspected.
fn change_shared_records_beside_a_paused_member(regions: [&str; 4]) {
    let mut cluster = Cluster::new();
    for region in regions {
        let region = format!("--region={region}");
        cluster.add_with(&[&region, "--write-timeout=1200ms", "--network=wan"]);
    }
    cluster.await_whole();
    let (node, other) = (&cluster.nodes[0], &cluster.nodes[2]);
    eventually("a primary", LATER, || {
        same(node.status()?["decisions_primary"].as_str(), "n1")
    });
    node.put("k", "v");
    let mut clients = [(); 3].map(|()| listener(node, &["PING"]));
    cluster.nodes[3].signal("STOP");
    let lines = ["SWAPDB 0 1", "ACL SETUSER new on >secret", "FCALL f 0"];
    for (client, line) in clients.iter_mut().zip(lines) {
        client.say(&Vec::from_iter(line.split(' '))).unwrap();
    }
    let replies = clients.map(|mut client| client.next(LATER).expect("a reply").concat());
    assert_eq!(replies, ["OK", "OK", "ERR Function not found"]);
    assert_eq!(text(&ask(&mut client(other, 1), "GET k")), "v");
    assert_eq!(call(other, "AUTH new secret"), Value::ok());
}

#[test]
fn a_paused_member_makes_no_swap_or_change_of_a_user_fail() {
    change_shared_records_beside_a_paused_member(["eu", "eu", "eu", "eu"]);
    change_shared_records_beside_a_paused_member(["eu", "eu", "ap", "us"]);
}

/// A primary that has just stalled gets no lease, but a majority still confirms what it has.
#[test]
fn a_primary_without_a_lease_asks_no_paused_member_for_a_function() {
    let cluster = primary_first(settled_cluster(5, 5));
    let [primary, writer, paused] = [0, 1, 2].map(|at| &cluster.nodes[at]);
    let mut caller = listener(primary, &["EXISTS k"]);
    paused.signal("STOP");
    primary.signal("STOP");
    writer.put("k", "v");
    caller.say(&["FCALL", "f", "0"]).unwrap();
    primary.signal("CONT");
    let reply = caller.next(LATER).expect("a reply");
    assert_eq!(reply, ["ERR Function not found"]);
}

/// The primary of a partition keeps the lease of its keys, and has to fetch each library from a third member.
#[test]
fn a_primary_that_has_missed_a_library_runs_the_new_one() {
    let nodes = Cuttable::start(4, 3, &[]);
    let names = owners(&nodes.cluster.nodes[0], "key").1;
    let [primary, caller, third] = [0, 1, 2].map(|at| nodes.at(&names[at]));
    let loader = (0..4)
        .find(|at| ![primary, caller, third].contains(at))
        .unwrap();
    let load = |answer: i64| {
        let source =
            format!("#!lua name=l\nredis.register_function('f', function() return {answer} end)");
        let loaded = nodes.cluster.nodes[loader].call(&["FUNCTION", "LOAD", "REPLACE", &source]);
        assert_eq!(text(&loaded), "l");
        assert_eq!(
            call(&nodes.cluster.nodes[caller], "FCALL f 1 key"),
            Value::Integer(answer)
        );
    };
    load(0);
    nodes.cut(primary, &[loader]);
    (1..30).for_each(load);
}

#[test]
fn swaps_on_two_nodes_at_once_end_in_one_order() {
    let cluster = settled_cluster(2, 3);
    cluster.nodes[0].put("k", "v");
    std::thread::scope(|scope| {
        for (node, swap) in cluster.nodes.iter().zip(["SWAPDB 0 1", "SWAPDB 0 2"]) {
            let mut client = client(node, 1);
            scope.spawn(move || assert_eq!(ask(&mut client, swap), Value::ok()));
        }
    });
    let [one, two] = [0, 1].map(|at| text(&call(&cluster.nodes[at], "INFO keyspace")));
    assert_eq!(one, two);
    assert!(
        one.contains("db1:keys=1") != one.contains("db2:keys=1"),
        "{one}"
    );
}

#[test]
fn of_two_moves_to_one_database_one_succeeds() {
    let cluster = settled_cluster(2, 3);
    let mut moved = std::thread::scope(|scope| {
        let moves = [1, 2].map(|database| {
            let mut client = client(&cluster.nodes[usize::from(database) - 1], database);
            ask(&mut client, "SET k v");
            scope.spawn(move || ["MOVE k 3", "EXISTS k"].map(|line| text(&ask(&mut client, line))))
        });
        moves.map(|one| one.join().unwrap())
    });
    moved.sort();
    assert_eq!(moved, [["0", "1"], ["1", "0"]]);
}

fn listener(node: &Node, lines: &[&str]) -> Listener {
    let mut listener = Listener::open(node.ports.client).unwrap();
    for line in lines {
        listener.say(&line.split(' ').collect::<Vec<_>>()).unwrap();
        listener.next(SOON).expect("a reply");
    }
    listener
}

#[test]
fn observers_see_the_database_and_the_key_of_the_client() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut three = client(node, 3);
    call(node, "CONFIG SET notify-keyspace-events EA");
    call(node, "SWAPDB 3 4");
    let mut events = listener(node, &["PSUBSCRIBE *"]);
    let mut cache = listener(
        node,
        &["HELLO 3", "SELECT 3", "CLIENT TRACKING ON", "EXISTS k"],
    );
    let mut monitor = listener(node, &["MONITOR"]);
    for line in ["SET k v", "MOVE k 4", "SELECT 4", "PEXPIRE k 300"] {
        ask(&mut three, line);
    }
    for event in [
        "3__:set",
        "3__:move_from",
        "4__:move_to",
        "4__:expire",
        "4__:expired",
    ] {
        events.expect(&["pmessage", "*", &format!("__keyevent@{event}"), "k"]);
    }
    cache.expect(&["invalidate", "k"]);
    call(node, "SWAPDB 3 4");
    assert_eq!(cache.next(SOON).unwrap()[0], "invalidate");
    assert!(monitor.next(SOON).unwrap()[0].contains(" [3 127."));
    assert!(text(&ask(&mut three, "CLIENT INFO")).contains(" db=4 "));
    ask(&mut three, "RESET");
    assert!(text(&ask(&mut three, "CLIENT INFO")).contains(" db=0 "));
}

#[test]
fn own_commands_and_urls_follow_the_database() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let url = format!("redis://{}/2", node.ports.client);
    let output = finish(&mut netdb(["repl", &url]), "set k v\n");
    assert!(output.status.success(), "{output:?}");
    let mut two = client(node, 2);
    assert_eq!(items(ask(&mut two, "NETDB KEYS k")), [Value::bulk("k")]);
    assert!(items(ask(&mut two, "NETDB.EXPLAIN k")).contains(&Value::bulk("string")));
    let context = text(&items(ask(&mut two, "NETDB.GET k"))[3]);
    let replace = format!("NETDB.SET k w CONTEXT {context}");
    assert_matches!(call(node, &replace), Value::Error(_));
    assert_eq!(ask(&mut two, &replace), Value::ok());
    assert_eq!(ask(&mut two, "GET k"), Value::bulk("w"));
}

#[test]
fn a_script_begins_in_the_database_of_its_client_and_leaves_it_there() {
    let cluster = settled_cluster(2, 3);
    let script =
        "redis.call('SET', 'k', 'one') redis.call('SELECT', 2) return redis.call('GET', 'k')";
    for node in &cluster.nodes {
        let mut one = client(node, 1);
        assert_eq!(one.call(&["EVAL", script, "0"]), Ok(Value::Null));
        assert_eq!(ask(&mut one, "GETDEL k"), Value::bulk("one"));
        assert!(text(&ask(&mut one, "CLIENT INFO")).contains(" db=1 "));
    }
}

#[test]
fn lists_and_sorted_sets_move_and_are_named_without_a_prefix() {
    let cluster = Cluster::start(1);
    let [mut one, mut two] = [1, 2].map(|database| client(&cluster.nodes[0], database));
    for line in [
        "RPUSH l a b",
        "ZADD z 1 a 2 b",
        "MOVE l 2",
        "COPY z z DB 2",
        "FLUSHDB",
    ] {
        ask(&mut one, line);
    }
    holds(&mut one, &BTreeSet::new());
    holds(&mut two, &["l", "z"].map(str::to_owned).into());
    assert_eq!(items(ask(&mut two, "LMPOP 1 l LEFT"))[0], Value::bulk("l"));
    assert_eq!(ask(&mut two, "ZRANK z b"), Value::Integer(1));
}

#[test]
fn a_transaction_has_the_databases_of_its_own_node_on_the_primary() {
    let mut cluster = crate::support::Cluster::start(1);
    cluster.add_with(&["--databases", "128"]);
    cluster.await_whole();
    let (primary, node) = (&cluster.nodes[0], &cluster.nodes[1]);
    for line in ["MULTI", "SELECT 127", "INCR k", "EXEC"] {
        call(node, line);
    }
    assert_eq!(call(node, "GET k"), Value::bulk("1"));
    assert_eq!(call(primary, "GET k"), Value::Null);
    assert_eq!(call(node, "SWAPDB 0 127"), Value::ok());
    assert_eq!(call(primary, "GET k"), Value::bulk("1"));
}
