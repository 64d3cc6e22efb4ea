//! Lists and sorted sets on whole nodes: of any size, and under the writes of several nodes.

use std::thread;

use netdb_core::object::ROW_NAME_BYTES_MAX;
use netdb_resp::Value;

use crate::cluster::commands::transcripts::RawClient;
use crate::support::client::text;
use crate::support::reshard::{primary_first, settled_cluster};
use crate::support::{Cluster, Connection, LATER, Node, call, eventually, same};

/// All texts in a reply, separated by blanks.
fn flat(value: &Value) -> String {
    match value {
        Value::Array(items) => items.iter().map(flat).collect::<Vec<_>>().join(" "),
        Value::Double(score) => score.to_string(),
        Value::Error(error) => error.clone(),
        other => text(other),
    }
}

pub(super) fn ask(node: &Node, line: &str) -> String {
    flat(&call(node, line))
}

#[track_caller]
pub(super) fn await_all(cluster: &Cluster, line: &str, expected: &str) {
    for node in &cluster.nodes {
        eventually(line, LATER, || same(ask(node, line).as_str(), expected));
    }
}

pub(super) fn joined<T: ToString>(words: impl IntoIterator<Item = T>) -> String {
    let words: Vec<String> = words.into_iter().map(|word| word.to_string()).collect();
    words.join(" ")
}

/// Commands that each node runs in a race.
pub(super) const ROUNDS: usize = 10;

/// Runs `command(node, round)` on all nodes at once. Returns the last word of each reply, sorted.
pub(super) fn race(
    cluster: &Cluster,
    command: impl Fn(usize, usize) -> String + Sync,
) -> Vec<usize> {
    let run = |n: usize, mut client: Connection| {
        let replies = (0..ROUNDS).map(|round| {
            let line = command(n, round);
            flat(&client.call(&line.split(' ').collect::<Vec<_>>()).unwrap())
        });
        let last = |reply: String| reply.rsplit(' ').next().unwrap().parse().expect(&reply);
        replies.map(last).collect::<Vec<usize>>()
    };
    let mut numbers = thread::scope(|scope| {
        let clients = [0, 1, 2].map(|n| {
            let client = cluster.nodes[n].connect();
            scope.spawn(move || run(n, client))
        });
        clients.map(|client| client.join().unwrap()).concat()
    });
    numbers.sort_unstable();
    numbers
}

/// The long list is copied in several requests.
#[test]
fn an_item_that_is_pushed_beside_a_replacement_is_replaced_or_stands_at_its_end() {
    let cluster = primary_first(settled_cluster(3, 3));
    let (primary, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    let mut clients = [other, primary].map(|node| RawClient::open(node.ports.client));
    for items in [joined(1..3), joined(1..1_200)] {
        for replace in ["RENAME new k", "SORT new STORE k", "COPY new k REPLACE"].repeat(4) {
            for (push, pushed_later) in [
                ("RPUSH k x", format!("{items} x")),
                ("LPUSH k x", format!("x {items}")),
            ] {
                for line in ["DEL k new", &format!("RPUSH new {items}"), "RPUSH k old"] {
                    ask(primary, line);
                }
                clients[0].send(push);
                clients[1].call(replace);
                clients[0].reply();
                let list = ask(other, "LRANGE k 0 -1");
                assert!(
                    list == items || list == pushed_later,
                    "{push}, {replace}: {list}"
                );
            }
        }
    }
}

#[test]
fn what_all_nodes_add_is_taken_once() {
    let all: Vec<usize> = (0..3 * ROUNDS).collect();
    let cluster = settled_cluster(3, 2);
    for (add, takes) in [
        ("RPUSH k #", ["LPOP k", "BRPOP none k 9", "LMPOP 1 k LEFT"]),
        ("LPUSH k #", ["RPOP k 1", "RPOPLPUSH k {k}2", "BLPOP k 9"]),
        ("ZADD k # #", ["ZPOPMIN k", "BZPOPMAX k 9", "ZMPOP 1 k MIN"]),
    ] {
        race(&cluster, |n, round| {
            add.replace('#', &(n * ROUNDS + round).to_string())
        });
        assert_eq!(race(&cluster, |n, _| takes[n].to_owned()), all, "{takes:?}");
        await_all(&cluster, "EXISTS k", "0");
    }
    ask(&cluster.nodes[0], &format!("RPUSH l {}", joined(0..ROUNDS)));
    for contested in ["ZADD z NX 1", "ZADD z GT CH 2", "ZREM z", "LREM l 1"] {
        let counts = race(&cluster, |_, round| format!("{contested} {round}"));
        assert_eq!(counts.iter().sum::<usize>(), ROUNDS, "{contested}");
    }
    ask(&cluster.nodes[0], "ZADD z -1 a");
    assert_eq!(race(&cluster, |_, _| "ZINCRBY z 1 a".to_owned()), all);
}

#[test]
fn writes_that_did_not_see_each_other_merge_as_the_manual_says() {
    check_merges("Concurrent writes of lists and sorted sets", |write| {
        if write.starts_with('Z') {
            ("ZADD k 1 a 2 b", "ZRANGE k 0 -1 WITHSCORES")
        } else {
            ("RPUSH k a b c", "LRANGE k 0 -1")
        }
    });
}

/// Runs a table of the manual. `around` gives the write before a row's first one, and the read.
pub(super) fn check_merges(title: &str, around: fn(&str) -> (&'static str, &'static str)) {
    let manual = include_str!("../../../docs/reference/concurrent-writes.md");
    let section = manual.split("\n## ").find(|text| text.starts_with(title));
    let rows = section
        .unwrap()
        .lines()
        .filter(|row| row.starts_with("| `"));
    // Each row gets a key of its own: the write before, those of both nodes, a read and its reply.
    let case = |(n, row): (usize, &str)| {
        let cells: Vec<&str> = row.split('`').collect();
        let (before, read) = around(cells[1]);
        [before, cells[1], cells[3], read, cells[5]].map(|line| line.replace('k', &format!("k{n}")))
    };
    let cases: Vec<[String; 5]> = rows.enumerate().map(case).collect();
    assert!(cases.len() > 5);
    merge(&cases);
}

/// Each case has a write before, those of two nodes that do not reach each other, a read and its reply.
pub(super) fn merge(cases: &[[String; 5]]) -> Cluster {
    let write = |node: &Node, column: usize| {
        eventually("the node decides", LATER, || {
            same(ask(node, "LPOP none"), String::new())
        });
        for line in cases.iter().map(|case| &case[column]) {
            eventually(line, LATER, || match call(node, line) {
                Value::Error(error) if error.starts_with("NOTREADY") => Err(error),
                Value::Error(error) => panic!("{line}: {error}"),
                _ => Ok(()),
            });
        }
    };
    let mut cluster = settled_cluster(2, 2);
    write(&cluster.nodes[0], 0);
    cluster.nodes[1].stop();
    write(&cluster.nodes[0], 1);
    cluster.nodes[0].stop();
    cluster.nodes[1].start();
    write(&cluster.nodes[1], 2);
    cluster.nodes[0].start();
    for [.., read, expected] in cases {
        await_all(&cluster, read, expected);
    }
    cluster
}

#[test]
fn more_elements_than_one_request_holds_stay_whole_and_in_order() {
    let cluster = settled_cluster(2, 1);
    let scored = joined((0..1_300).flat_map(|n| [n, n]));
    for (node, add, range, kind) in [
        (
            &cluster.nodes[0],
            format!("LPUSH a {}", joined((0..1_300).rev())),
            "LRANGE",
            "list",
        ),
        (
            &cluster.nodes[1],
            format!("ZADD a {scored}"),
            "ZRANGE",
            "zset",
        ),
    ] {
        assert_eq!(ask(node, &add), "1300");
        assert_eq!(ask(node, "RENAME a b"), "OK");
        assert_eq!(ask(node, "EXISTS a"), "0");
        let dump = call(node, "DUMP b");
        let restore = [b"RESTORE", kind.as_bytes(), b"0", dump.as_bytes().unwrap()];
        assert_eq!(node.try_call_bytes(&restore), Ok(Value::ok()));
        await_all(&cluster, &format!("{range} {kind} 0 -1"), &joined(0..1_300));
        assert!(ask(node, "MEMORY USAGE b").parse::<u64>().unwrap() > 13_000);
        let explained = ask(node, "NETDB.EXPLAIN b");
        assert!(
            explained.contains(kind) && explained.contains("1300"),
            "{explained}"
        );
    }
    for (line, expected) in [
        ("OBJECT ENCODING zset", "skiplist"),
        ("LPOS list 700 RANK -1", "700"),
        ("SORT list DESC LIMIT 1 2", "1298 1297"),
        ("LPOP list 600", &joined(0..600)),
        ("LTRIM list 600 -99", "OK"),
        ("LRANGE list 0 -1", "1200 1201"),
        ("ZINTERCARD 2 zset b", "1300"),
        ("ZUNIONSTORE zset 2 zset zset", "1300"),
        ("ZREMRANGEBYRANK zset 1 -2", "1298"),
        ("ZPOPMAX zset 600", "1299 2598 0 0"),
    ] {
        assert_eq!(ask(&cluster.nodes[0], line), expected, "{line}");
    }
}

#[test]
fn a_search_of_a_long_list_finds_every_item_also_one_that_its_script_has_written() {
    let cluster = settled_cluster(2, 2);
    let node = &cluster.nodes[0];
    let items = joined((0..12_000).map(|n| n % 5_000));
    assert_eq!(ask(node, &format!("RPUSH l {items}")), "12000");
    let script = "redis.call('LSET','l',7000,'new');return(redis.call('LREM','l',0,'new'))";
    assert_eq!(node.call(&["EVAL", script, "0"]), Value::Integer(1));
    for (line, expected) in [
        ("LPOS l 1999 COUNT 0", "1999 6999 11998"),
        ("LPOS l 1 RANK -2 COUNT 0", "5001 1"),
        ("LPOS l 4000 COUNT 0 MAXLEN 8999", "4000"),
        ("LPOS l 2000 COUNT 0", "2000"),
        ("LINSERT l AFTER 4999 x", "12000"),
        ("LPOS l x", "5000"),
        ("LINSERT l AFTER 99999 x", "-1"),
        ("LREM l -2 900", "2"),
        ("LPOS l 900 COUNT 0", "900"),
    ] {
        assert_eq!(ask(node, line), expected, "{line}");
    }
}

#[test]
fn items_that_fill_several_replies_are_all_returned() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let items = ["a", "b", "c", "d", "e"].map(|letter| letter.repeat(600_000));
    assert_eq!(ask(node, &format!("RPUSH l {}", joined(&items))), "5");
    assert!(ask(node, "LRANGE l 1 -1") == joined(&items[1..]));
    assert_eq!(ask(node, &format!("LPOS l {}", items[4])), "4");
    assert!(ask(node, "LPOP l 4") == joined(&items[..4]));
}

#[test]
fn a_move_that_the_target_refuses_leaves_the_item() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    ask(node, "RPUSH l a b");
    let refused = ask(
        node,
        &format!("RPOPLPUSH l {}", "k".repeat(ROW_NAME_BYTES_MAX)),
    );
    assert!(refused.starts_with("ERR"), "{refused}");
    assert_eq!(ask(node, "LRANGE l 0 -1"), "a b");
}

#[test]
fn a_user_needs_the_right_to_every_key_of_a_command() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    assert_eq!(
        ask(node, "ACL SETUSER u on nopass +@list +@sortedset ~own"),
        "OK"
    );
    for line in [
        "BLPOP own KEY 0",
        "BZMPOP 0 2 own KEY MIN",
        "ZUNIONSTORE KEY 1 own",
        "ZUNIONSTORE own 2 own KEY",
        "SORT own GET store STORE KEY",
        "SORT own BY KEY",
        "SORT_RO own GET KEY",
    ] {
        let tried = |key| ask(node, &format!("ACL DRYRUN u {}", line.replace("KEY", key)));
        assert_eq!(tried("own"), "OK", "{line}");
        assert!(tried("other*").contains("no permissions"), "{line}");
    }
}

#[test]
fn a_search_of_a_long_list_passes_over_no_match() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let mut items = Vec::from_iter((0..24_000).map(|n| n.to_string()));
    for (at, item) in [(9_000, "ax"), (9_001, "x"), (23_999, "x")] {
        items[at] = item.to_owned();
    }
    call(node, &format!("RPUSH l {}", items.join(" ")));
    let script = "redis.call('lset','l',8999,'y')return(redis.call('lpos','l','y'))";
    for (line, found) in [
        ("LPOS l x", 9_001),
        ("LPOS l x RANK 2", 23_999),
        ("LPOS l x RANK -2", 9_001),
        ("LPOS l 0 RANK -1", 0),
        (&format!("EVAL {script} 1 l"), 8_999),
        ("LREM l 0 x", 2),
        ("LREM l 0 x", 0),
    ] {
        assert_eq!(call(node, line), Value::Integer(found), "{line}");
    }
    assert_eq!(call(node, "LPOS l ax MAXLEN 9000"), Value::Null);
}
