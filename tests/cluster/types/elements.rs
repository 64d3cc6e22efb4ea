//! Sets and hashes on whole nodes: through any node, of any size, under concurrent writes.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use netdb_resp::Value;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::client::{fields, text};
use crate::support::reshard::{owner_and_guest, settled_cluster};
use crate::support::{Connection, LATER, Node, call, eventually, same};

const WRONG_TYPE: &str = "WRONGTYPE Operation against a key holding the wrong kind of value";

/// Calls a command with many words.
#[track_caller]
fn call_with(node: &Node, command: &[&str], words: impl IntoIterator<Item = String>) -> Value {
    let words: Vec<String> = words.into_iter().collect();
    let mut all = command.to_vec();
    all.extend(words.iter().map(String::as_str));
    node.call(&all)
}

fn items(value: Value) -> Vec<Value> {
    match value {
        Value::Array(items) | Value::Set(items) => items,
        other => panic!("{other:?}"),
    }
}

fn words(value: Value) -> Vec<String> {
    items(value).iter().map(text).collect()
}

/// The elements of a reply, which must all differ.
#[track_caller]
fn distinct(value: Value) -> BTreeSet<String> {
    let words = words(value);
    let count = words.len();
    let set: BTreeSet<String> = words.into_iter().collect();
    assert_eq!(set.len(), count, "some came twice");
    set
}

/// The elements of a reply, sorted and separated by blanks.
fn sorted(value: Value) -> String {
    let all: Vec<String> = distinct(value).into_iter().collect();
    all.join(" ")
}

fn members(count: usize) -> impl Iterator<Item = String> {
    (0..count).map(|n| format!("m{n}"))
}

fn number(n: usize) -> Value {
    Value::Integer(n as i64)
}

#[test]
fn any_node_serves_any_set_and_hash() {
    let cluster = settled_cluster(3, 2);
    let nodes = &cluster.nodes;
    for (n, node) in nodes.iter().enumerate() {
        let next = &nodes[(n + 1) % 3];
        let (s, h) = (format!("s{n}"), format!("h{n}"));
        // Through one node, and then through another.
        assert_eq!(call(node, &format!("SADD {s} a b")), number(2));
        assert_eq!(call(next, &format!("SADD {s} b c")), number(1));
        assert_eq!(call(node, &format!("SREM {s} a x")), number(1));
        assert_eq!(call(node, &format!("HSET {h} f 1 g 2")), number(2));
        assert_eq!(call(next, &format!("HSET {h} g 3 i 4")), number(1));
        assert_eq!(call(next, &format!("HDEL {h} i")), number(1));
        for node in nodes {
            call(node, &format!("HINCRBY {h} f 5"));
        }
        assert_eq!(
            call(next, &format!("HINCRBYFLOAT {h} f 0.5")),
            Value::bulk("16.5")
        );
        assert_eq!(call(node, &format!("SET v{n} text")), Value::ok());
    }
    for node in nodes {
        for n in 0..3 {
            let (s, h) = (format!("s{n}"), format!("h{n}"));
            eventually("every node has all of it", LATER, || {
                let all = node.try_call(&["HGETALL", &h])?;
                same(fields(all)?, [("f", "16.5"), ("g", "3")].map(owned).into())
            });
            eventually("every node has all of it", LATER, || {
                same(sorted(node.try_call(&["SMEMBERS", &s])?), "b c".to_owned())
            });
            assert_eq!(call(node, &format!("SCARD {s}")), number(2));
            assert_eq!(call(node, &format!("HLEN {h}")), number(2));
            assert_eq!(words(call(node, &format!("HMGET {h} g x"))), ["3", ""]);
            assert_eq!(
                words(call(node, &format!("SMISMEMBER {s} a b"))),
                ["0", "1"]
            );
            assert_eq!(sorted(call(node, &format!("HKEYS {h}"))), "f g");
            assert_eq!(sorted(call(node, &format!("HVALS {h}"))), "16.5 3");
            for (line, of) in [
                (format!("GET {s}"), "a set"),
                (format!("NETDB.GET {h}"), "a hash"),
                (format!("HGET {s} f"), "a set"),
                (format!("SADD {h} a"), "a hash"),
                (format!("INCR {h}"), "a hash"),
                (format!("GETEX {h} EX 100"), "a hash"),
                (format!("GETEX {s} PERSIST"), "a set"),
                (format!("SET {s} v GET"), "a set"),
                (format!("SET {s} v NX GET"), "a set"),
                (format!("SMEMBERS v{n}"), "a value"),
                (format!("HSET v{n} f 1"), "a value"),
                (format!("SUNION s0 v{n}"), "a value"),
                (format!("SMOVE {s} v{n} b"), "a value"),
            ] {
                assert_eq!(call(node, &line), Value::error(WRONG_TYPE), "{line}: {of}");
            }
        }
    }
}

fn owned((field, value): (&str, &str)) -> (String, String) {
    (field.to_owned(), value.to_owned())
}

#[test]
fn sets_of_several_owners_are_compared_and_combined() {
    let cluster = settled_cluster(3, 2);
    let [one, two, three] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    call(one, "SADD odd 1 3 5 7 9");
    call(two, "SADD prime 2 3 5 7");
    call(three, "SADD small 1 2 3 4 5");
    for node in &cluster.nodes {
        assert_eq!(sorted(call(node, "SINTER odd prime small")), "3 5");
        assert_eq!(
            sorted(call(node, "SUNION odd prime small")),
            "1 2 3 4 5 7 9"
        );
        assert_eq!(sorted(call(node, "SDIFF small odd prime none")), "4");
        assert_eq!(call(node, "SINTERCARD 2 odd prime"), number(3));
        assert_eq!(call(node, "SINTERCARD 2 odd prime LIMIT 2"), number(2));
    }
    assert_eq!(call(one, "SUNIONSTORE to odd prime"), number(6));
    assert_eq!(sorted(call(two, "SMEMBERS to")), "1 2 3 5 7 9");
    assert_eq!(call(two, "SDIFFSTORE to to odd"), number(1));
    assert_eq!(sorted(call(three, "SMEMBERS to")), "2");
    assert_eq!(call(three, "SMOVE prime to 7"), number(1));
    assert_eq!(sorted(call(one, "SMEMBERS prime")), "2 3 5");
    assert_eq!(sorted(call(two, "SMEMBERS to")), "2 7");
    assert_eq!(call(two, "SMOVE prime to 7"), number(0));
    assert_eq!(call(one, "SINTERSTORE to odd none"), number(0));
    for node in &cluster.nodes {
        eventually("it is gone", LATER, || {
            same(node.try_call(&["EXISTS", "to"])?, number(0))
        });
    }
}

#[test]
fn what_has_thousands_of_elements_is_whole() {
    const COUNT: usize = 12_000;
    const PART: usize = 2_000;
    let cluster = settled_cluster(3, 2);
    let nodes = &cluster.nodes;
    for (n, part) in members(COUNT).collect::<Vec<_>>().chunks(PART).enumerate() {
        let node = &nodes[n % 3];
        let added = call_with(node, &["SADD", "set"], part.iter().cloned());
        assert_eq!(added, number(PART));
        let pairs = part
            .iter()
            .flat_map(|field| [field.clone(), "v".repeat(100)]);
        let set = call_with(node, &["HSET", "hash"], pairs);
        assert_eq!(set, number(PART));
    }
    let all: BTreeSet<String> = members(COUNT).collect();
    for node in nodes {
        eventually("every node has all", LATER, || {
            same(node.try_call(&["SCARD", "set"])?, number(COUNT))
        });
        assert_eq!(distinct(call(node, "SMEMBERS set")), all);
        assert_eq!(distinct(call(node, "HKEYS hash")), all);
        let fields = fields(call(node, "HGETALL hash")).expect("a map");
        assert_eq!(fields.len(), COUNT);
        let values = call_with(node, &["HMGET", "hash"], members(PART + 1_000));
        let values = words(values);
        assert!(values.len() == PART + 1_000 && values.iter().all(|value| value.len() == 100));
        let there = call_with(node, &["SMISMEMBER", "set"], members(COUNT + 5));
        let there = words(there).into_iter().filter(|there| there == "1");
        assert_eq!(there.count(), COUNT);
        for count in [10, 1_000] {
            let some = distinct(call(node, &format!("SRANDMEMBER set {count}")));
            assert!(some.len() == count && some.is_subset(&all));
            let some = words(call(node, &format!("HRANDFIELD hash -{count}")));
            assert!(some.len() == count && some.iter().all(|field| all.contains(field)));
        }
    }
    let [one, two, three] = &nodes[..] else {
        panic!("three nodes");
    };
    // The result replaces as many elements, deleted in steps; then it is also a source.
    assert_eq!(call(one, "SUNIONSTORE hash set"), number(COUNT));
    assert_eq!(call(two, "SUNIONSTORE hash hash set"), number(COUNT));
    assert_eq!(call(two, "SINTERCARD 2 hash set"), number(COUNT));
    assert_eq!(
        call_with(two, &["SREM", "hash"], members(PART)),
        number(PART)
    );
    assert_eq!(
        distinct(call(one, "SDIFF set hash")),
        members(PART).collect()
    );
    assert_eq!(call(three, "SDIFFSTORE hash set set"), number(0));
    assert_eq!(call(one, "EXISTS hash"), number(0));
    // Every element is taken. If links break on a busy machine, a reply has only what was taken in
    // time, and another owner may be primary for a moment: `queue` checks that each is taken once.
    let mut taken = BTreeSet::new();
    let counts = [(5_000, one), (1, two), (6_000, three), (5_000, one)];
    for (count, node) in counts.into_iter().cycle() {
        let some = distinct(call(node, &format!("SPOP set {count}")));
        assert!(some.len() <= count);
        if some.is_empty() {
            break;
        }
        taken.extend(some);
    }
    assert_eq!(taken, all);
    eventually("nothing is left anywhere", LATER, || {
        same(two.try_call(&["EXISTS", "set"])?, number(0))
    });
}

/// A deletion that a replica does not confirm in time is still carried out to the end.
#[test]
fn a_replica_that_hangs_does_not_end_a_long_deletion() {
    const COUNT: usize = 6_000;
    let cluster = settled_cluster(2, 2);
    let [one, two] = &cluster.nodes[..] else {
        panic!("two nodes");
    };
    assert_eq!(
        call_with(one, &["SADD", "set"], members(COUNT)),
        number(COUNT)
    );
    for n in 0..COUNT / 10 {
        assert_eq!(
            one.call(&["SET", &format!("key {n}"), "value"]),
            Value::ok()
        );
    }
    let send = |signal| {
        let pid = Pid::from_raw(two.pid().try_into().unwrap()).unwrap();
        kill_process(pid, signal).unwrap();
    };
    send(Signal::STOP);
    for (command, done) in [
        (["DEL", "set"], number(1)),
        (["FLUSHALL", "SYNC"], Value::ok()),
    ] {
        let said = one.call(&command);
        let is_late = matches!(&said, Value::Error(error) if error.starts_with("TIMEOUT "));
        assert!(is_late || said == done, "{said:?}");
    }
    assert_eq!(call(one, "DBSIZE"), number(0));
    send(Signal::CONT);
    for key in ["set", "key 0"] {
        eventually("the replica has deleted it, too", LATER, || {
            same(two.try_call(&["EXISTS", key])?, number(0))
        });
    }
}

#[test]
fn long_elements_are_answered_in_parts() {
    const COUNT: usize = 40;
    let cluster = settled_cluster(3, 2);
    let value = "v".repeat(200_000);
    let pairs = || (0..COUNT).flat_map(|n| [format!("{n:030000}"), value.clone()]);
    for (n, node) in cluster.nodes.iter().enumerate() {
        let key = format!("long{n}");
        assert_eq!(call_with(node, &["HSET", &key], pairs()), number(COUNT));
    }
    for node in &cluster.nodes {
        for key in ["long0", "long1", "long2"] {
            let all = fields(call(node, &format!("HGETALL {key}"))).expect("a map");
            assert!(all.len() == COUNT && all.values().all(|found| *found == value));
            let some = words(call(node, &format!("HRANDFIELD {key} {COUNT}")));
            assert_eq!(some.len(), COUNT);
            let names = (0..COUNT).map(|n| format!("{n:030000}"));
            let many = words(call_with(node, &["HMGET", key], names));
            assert!(many.len() == COUNT && many.iter().all(|found| *found == value));
        }
        let long = "x".repeat(32 * 1024);
        node.call(&["SADD", "s", &long]);
        assert_eq!(node.call(&["SISMEMBER", "s", &long]), number(1));
    }
}

/// The elements that a scan finds, and how often; each page is read on the next node.
fn scanned(nodes: &[Node], command: &str, key: &str, step: usize) -> BTreeMap<String, usize> {
    let mut found = BTreeMap::new();
    let mut cursor = "0".to_owned();
    for node in nodes.iter().cycle() {
        let page = items(node.call(&[command, key, &cursor, "COUNT", "37"]));
        let [next, Value::Array(page)] = &page[..] else {
            panic!("{page:?}");
        };
        for element in page.iter().step_by(step) {
            *found.entry(text(element)).or_default() += 1;
        }
        cursor = text(next);
        if cursor == "0" {
            break;
        }
        // Clients that read numbers as floating-point values can use the cursor too.
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53, "{cursor}");
    }
    found
}

#[test]
fn a_scan_finds_what_stays_once_while_others_write() {
    const STAY: usize = 1_000;
    let cluster = settled_cluster(3, 2);
    let nodes = &cluster.nodes;
    assert_eq!(
        call_with(&nodes[0], &["SADD", "s"], members(STAY)),
        number(STAY)
    );
    let pairs = members(STAY).flat_map(|field| [field, "1".to_owned()]);
    assert_eq!(call_with(&nodes[1], &["HSET", "h"], pairs), number(STAY));
    let is_over = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..3)
        .map(|me| {
            let (addr, is_over) = (nodes[me].ports.client, Arc::clone(&is_over));
            thread::spawn(move || {
                let mut connection = Connection::open(addr).unwrap();
                let mut rounds = 0;
                while !is_over.load(Ordering::Relaxed) {
                    let name = format!("{me} {rounds}");
                    let writes = [
                        vec!["SADD", "s", &name, "m7"],
                        vec!["HSET", "h", &name, "2", "m7", "3"],
                        vec!["SREM", "s", &name],
                        vec!["HDEL", "h", &name],
                    ];
                    for write in &writes {
                        let done = connection.call(write).expect("an answer");
                        assert_matches!(done, Value::Integer(_));
                    }
                    rounds += 1;
                }
                rounds
            })
        })
        .collect();
    for _ in 0..10 {
        for (command, key, step) in [("SSCAN", "s", 1), ("HSCAN", "h", 2)] {
            let found = scanned(nodes, command, key, step);
            assert!(found.values().all(|times| *times == 1), "{found:?}");
            for name in members(STAY) {
                assert!(found.contains_key(&name), "{command} has missed {name}");
            }
        }
    }
    is_over.store(true, Ordering::Relaxed);
    for writer in writers {
        assert!(writer.join().unwrap() > 0);
    }
    let found = scanned(nodes, "SSCAN", "s", 1);
    assert_eq!(found.len(), STAY, "and nothing else once it is over");
    assert_eq!(call(&nodes[2], "HSCAN s 0"), Value::error(WRONG_TYPE));
}

#[test]
fn clients_of_one_node_take_each_member_once() {
    const COUNT: usize = 600;
    let cluster = settled_cluster(3, 2);
    let node = &cluster.nodes[0];
    assert_eq!(
        call_with(node, &["SADD", "jobs"], members(COUNT)),
        number(COUNT)
    );
    let addr = node.ports.client;
    let clients: Vec<_> = (0..4)
        .map(|me| {
            thread::spawn(move || {
                let mut connection = Connection::open(addr).unwrap();
                let mut taken = Vec::new();
                loop {
                    let (command, is_one) = match me % 2 {
                        0 => (vec!["SPOP", "jobs"], true),
                        _ => (vec!["SPOP", "jobs", "7"], false),
                    };
                    let some = match connection.call(&command).unwrap() {
                        Value::Null if is_one => Vec::new(),
                        one @ Value::Bulk(_) if is_one => vec![text(&one)],
                        some => words(some),
                    };
                    if some.is_empty() {
                        return taken;
                    }
                    taken.extend(some);
                }
            })
        })
        .collect();
    let taken: Vec<String> = (clients.into_iter())
        .flat_map(|client| client.join().unwrap())
        .collect();
    assert_eq!(taken.len(), COUNT);
    assert_eq!(
        taken.into_iter().collect::<BTreeSet<_>>(),
        members(COUNT).collect()
    );
    assert_eq!(call(node, "EXISTS jobs"), number(0));
}

#[test]
fn each_answer_has_its_type_in_both_dialects() {
    let cluster = settled_cluster(3, 2);
    let addr = cluster.nodes[0].ports.client;
    let mut connections = [(); 2].map(|()| Connection::open(addr).unwrap());
    connections[1].call(&["HELLO", "3"]).unwrap();
    // Keys with different owners: replies from other nodes have the same types.
    for n in 0..6 {
        let (s, h) = (format!("s{n}"), format!("h{n}"));
        connections[0].call(&["SADD", &s, "m"]).unwrap();
        connections[0].call(&["HSET", &h, "f", "1"]).unwrap();
        let (m, f, v) = (Value::bulk("m"), Value::bulk("f"), Value::bulk("1"));
        let array = |items: &[&Value]| Value::Array(items.iter().map(|v| (*v).clone()).collect());
        let set = |items: &[&Value]| Value::Set(items.iter().map(|v| (*v).clone()).collect());
        let pair = array(&[&f, &v]);
        let map = Value::Map(vec![(f.clone(), v.clone())]);
        let page = |item: Value| Value::Array(vec![Value::bulk("0"), item]);
        for (line, old, new) in [
            (format!("HGETALL {h}"), pair.clone(), map),
            (format!("HGETALL none{n}"), array(&[]), Value::Map(vec![])),
            (format!("HKEYS {h}"), array(&[&f]), array(&[&f])),
            (format!("HVALS {h}"), array(&[&v]), array(&[&v])),
            (format!("SMEMBERS {s}"), array(&[&m]), set(&[&m])),
            (format!("SMEMBERS none{n}"), array(&[]), set(&[])),
            (format!("SUNION {s} s0"), array(&[&m]), set(&[&m])),
            (format!("SINTER {s} s0"), array(&[&m]), set(&[&m])),
            (format!("SDIFF {s} none"), array(&[&m]), set(&[&m])),
            (format!("SRANDMEMBER {s}"), m.clone(), m.clone()),
            (format!("SRANDMEMBER {s} 2"), array(&[&m]), array(&[&m])),
            (format!("SPOP {s} 0"), array(&[]), set(&[])),
            (format!("SISMEMBER {s} m"), number(1), number(1)),
            (format!("HRANDFIELD {h} 2"), array(&[&f]), array(&[&f])),
            (
                format!("HRANDFIELD {h} -2 WITHVALUES"),
                array(&[&f, &v, &f, &v]),
                array(&[&pair, &pair]),
            ),
            (
                format!("HSCAN {h} 0"),
                page(pair.clone()),
                page(pair.clone()),
            ),
            (
                format!("SSCAN {s} 0"),
                page(array(&[&m])),
                page(array(&[&m])),
            ),
            (format!("HINCRBYFLOAT {h} f 0"), v.clone(), v.clone()),
            (format!("HGET {h} none"), Value::Null, Value::Null),
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            for (connection, expected) in connections.iter_mut().zip([old, new]) {
                assert_eq!(connection.call(&words), Ok(expected), "{line}");
            }
        }
    }
}

/// A quorum read sees every acknowledged write, on any node, even if that node's own copy is
/// behind.
#[test]
fn elements_are_read_at_the_strength_that_was_asked_for() {
    let mut cluster = settled_cluster(3, 3);
    let mut writer = cluster.nodes[0].connect();
    let mut reader = cluster.nodes[2].connect();
    let quorum = reader.call(&["NETDB", "CONSISTENCY", "read=quorum"]);
    assert_matches!(quorum, Ok(Value::Map(_) | Value::Array(_)));
    for n in 0..10 {
        cluster.nodes[2].signal("STOP");
        let member = format!("member{n}");
        eventually("a write without the third", LATER, || {
            writer.call(&["HSET", "hash", &member, "v"])?;
            same(writer.call(&["SADD", "set", &member])?, Value::Integer(1)).or_else(|_| {
                same(
                    writer.call(&["SISMEMBER", "set", &member])?,
                    Value::Integer(1),
                )
            })
        });
        let new = format!("set{n}");
        eventually("a set without the third", LATER, || {
            writer.call(&["SADD", &new, "member"])?;
            same(writer.call(&["EXPIRE", &new, "1000"])?, Value::Integer(1))
        });
        cluster.nodes[2].signal("CONT");
        let yes = Ok(Value::Integer(1));
        match n % 3 {
            0 => assert_eq!(reader.call(&["EXISTS", &new]), yes),
            1 => assert_eq!(
                reader.call(&["TYPE", &new]),
                Ok(Value::Simple("set".into()))
            ),
            _ => {
                let left = reader.call(&["TTL", &new]);
                assert_matches!(left, Ok(Value::Integer(900..=1000)));
            }
        }
        assert_eq!(reader.call(&["SISMEMBER", "set", &member]), yes);
        assert_eq!(reader.call(&["HEXISTS", "hash", &member]), yes);
        assert_eq!(reader.call(&["SCARD", "set"]), Ok(Value::Integer(n + 1)));
    }
    // A majority of all three replicas, of which one is left.
    let strict = reader.call(&["NETDB", "CONSISTENCY", "read=strict-quorum"]);
    assert!(strict.is_ok());
    cluster.nodes[0].kill();
    cluster.nodes[1].kill();
    eventually("too few replicas", LATER, || {
        match reader.call(&["SCARD", "set"])? {
            Value::Error(refused) if refused.starts_with("NOQUORUM ") => Ok(()),
            other => Err(format!("{other:?}")),
        }
    });
    let reads = "HGETALL hash,SMEMBERS set,SUNION set,SINTER set,OBJECT ENCODING set,KEYS *,SCAN 0,DBSIZE,RANDOMKEY";
    for read in reads.split(',') {
        let reply = reader.call(&Vec::from_iter(read.split(' ')));
        assert_matches!(&reply, Ok(Value::Error(line)) if line.starts_with("NOQUORUM "),
            "{read}: {reply:?}");
    }
}

/// One client sends `writes` of each round again and again. Meanwhile every reply to `read`, through any node,
/// must be right.
#[track_caller]
fn check_reads_beside(
    nodes: &[Node],
    rounds: usize,
    writes: impl Fn(usize) -> Vec<String> + Sync,
    read: &str,
    is_right: impl Fn(&Value) -> bool,
) {
    let words = |command: &String| Vec::from_iter(command.split(' ').map(str::to_owned));
    let mut writer = nodes[1].connect();
    let mut write = |round| {
        writer
            .call_all(&Vec::from_iter(writes(round).iter().map(words)))
            .unwrap()
    };
    write(0);
    let (mut readers, read) = (
        Vec::from_iter(nodes.iter().map(Node::connect)),
        Vec::from_iter(read.split(' ')),
    );
    thread::scope(|scope| {
        let writing = scope.spawn(move || (1..rounds).for_each(|round| drop(write(round))));
        while !writing.is_finished() {
            for reader in &mut readers {
                assert!(
                    is_right(&reader.call(&read).unwrap()),
                    "{read:?} shows a part of a write"
                );
            }
        }
    });
}

#[test]
fn no_read_shows_a_part_of_a_command() {
    let cluster = settled_cluster(3, 3);
    let nodes = &cluster.nodes[..];
    let deletion = |_| {
        vec![
            "MSET a 1 b 1 c 1 d 1 e 1 f 1".into(),
            "DEL a b c d e f".into(),
        ]
    };
    let is_whole = |count: &Value| matches!(count, Value::Integer(0 | 6));
    check_reads_beside(nodes, 300, deletion, "EXISTS f e d c b a", is_whole);

    let members = Vec::from_iter((0..2_000).map(|member| member.to_string())).join(" ");
    let batch = |round: usize| vec![format!("{} set {members}", ["SADD", "SREM"][round % 2])];
    check_reads_beside(nodes, 6, batch, "SCARD set", |count| {
        matches!(count, Value::Integer(0 | 2_000))
    });

    let pairs = (0..11_000).flat_map(|field| [field.to_string(), "0".into()]);
    call_with(&nodes[0], &["HSET", "hash"], pairs);
    let update = |round| vec![format!("HSET hash 1 {round} 2 {round} 3 {round} 4 {round}")];
    check_reads_beside(nodes, 300, update, "HGETALL hash", |reply| {
        let all = fields(reply.clone()).unwrap();
        ["2", "3", "4"].iter().all(|field| all[*field] == all["1"])
    });
}

/// One of the nodes has no copy, and reads a snapshot on an owner.
#[test]
fn long_reads_see_one_moment_through_a_node_without_a_copy() {
    let cluster = settled_cluster(3, 2);
    let nodes = &cluster.nodes[..];
    let pairs = (0..3_000).flat_map(|member| [member.to_string(), member.to_string()]);
    call_with(&nodes[0], &["ZADD", "ranks"], pairs);
    let swap =
        |round: usize| vec![["ZADD ranks -1 a 1e9 b", "ZADD ranks 1e9 a -1 b"][round % 2].into()];
    let is_whole = |reply: &Value| {
        let members = items(reply.clone());
        members.len() == 3_002 && members.first() != members.last()
    };
    check_reads_beside(nodes, 300, swap, "ZRANGE ranks 0 -1", is_whole);
}

/// The values of the first read fit into no single reply of the owner, and the keys of the second into no
/// single request.
#[test]
fn an_mget_of_any_size_sees_one_moment_through_a_node_without_a_copy() {
    let cluster = settled_cluster(3, 2);
    let (owner, guest) = owner_and_guest(&cluster, "{tag}");
    owner.put("{tag}long", &"x".repeat(1 << 20));
    owner.put("{tag}short", "x");
    // At `write=one` no owner takes a snapshot, so only the last value may exceed the size of a reply.
    for (key, count, padding, level) in [
        ("{tag}long", 66, 0, "write=quorum"),
        ("{tag}short", 20_000, 0, "write=quorum"),
        ("{tag}long", 63, 600_000, "write=one"),
    ] {
        let (mut reader, mut writer) = (guest.connect(), owner.connect());
        reader.call(&["NETDB", "CONSISTENCY", level]).unwrap();
        let words = [
            &["MGET", "{tag}first"][..],
            &vec![key; count],
            &["{tag}last"],
        ]
        .concat();
        let mut write = |round: usize| {
            let round = format!("{round}{}", " ".repeat(padding));
            let words = ["MSET", "{tag}first", &round, "{tag}last", &round];
            assert_eq!(writer.call(&words), Ok(Value::ok()));
        };
        write(0);
        let values = thread::scope(|scope| {
            let reading = scope.spawn(|| reader.call(&words));
            (1..).take_while(|_| !reading.is_finished()).for_each(write);
            items(reading.join().unwrap().unwrap())
        });
        assert_eq!(values.len(), count + 2);
        assert!(values.first() == values.last(), "{count} keys at {level}");
    }
}

/// Each stall takes the snapshot from the reader, which once went on without a snapshot after the fourth. The
/// long stall also closes the links, and leaves the reader no owner to ask.
#[test]
fn long_reads_see_one_moment_of_an_owner_that_keeps_stalling() {
    let cluster = settled_cluster(3, 1);
    let (owner, guest) = owner_and_guest(&cluster, "ranks");
    let pairs = (0..20_000).flat_map(|member| ["0".to_owned(), member.to_string()]);
    call_with(owner, &["ZADD", "ranks"], pairs);
    call(owner, "ZADD ranks -1 first 1 last");
    let read = |mut reader: Connection| {
        match reader.call(&["ZRANGE", "ranks", "0", "-1", "WITHSCORES"])? {
            Value::Error(error) => return Err(error.to_string()),
            reply => {
                let scores = fields(reply)?;
                assert_eq!(scores["first"], format!("-{}", scores["last"]));
            }
        }
        Ok(())
    };
    for stalls_ms in [&[800; 6][..], &[2_400]] {
        let (reader, mut writer) = (guest.connect(), owner.connect());
        thread::scope(|scope| {
            // The only owner is away, so this read may fail.
            let reading = scope.spawn(|| drop(read(reader)));
            scope.spawn(move || {
                for round in (2..).take_while(|_| !reading.is_finished()) {
                    let (low, high) = (format!("-{round}"), format!("{round}"));
                    let widen = ["ZADD", "ranks", &low, "first", &high, "last"];
                    writer.call(&widen).expect("a reply");
                }
            });
            for stall_ms in stalls_ms {
                thread::sleep(Duration::from_millis(20));
                owner.signal("STOP");
                thread::sleep(Duration::from_millis(*stall_ms));
                owner.signal("CONT");
            }
        });
        eventually("a read from the running owner", LATER, || {
            read(guest.connect())
        });
    }
}
