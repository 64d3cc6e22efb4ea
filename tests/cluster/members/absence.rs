//! What the other nodes keep for a member that is away, and what a node serves while the others are away.

use std::sync::{Arc, Weak};
use std::thread;

use netdb_resp::Value;

use crate::support::client::{Connection, fields, text};
use crate::support::cuttable::Cuttable;
use crate::support::reshard::{await_group, primary_first, settled_cluster};
use crate::support::{Cluster, LATER, Node, call, eventually, same};

/// An eighth of the budget.
const SHARE: usize = 4_000_000;
const KEY_BYTES: usize = 20_000;
const WRITES: usize = 2 * SHARE / KEY_BYTES;

fn words_of(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

fn logged_keys(node: &Node) -> usize {
    node.status().unwrap()["log_rows"].parse().unwrap()
}

#[test]
fn the_logs_keep_to_their_share_and_the_member_still_catches_up() {
    let mut cluster = Cluster::new();
    for more in [&[][..], &["--dot-log-bytes=1GB"], &[]] {
        cluster.add_with(&[&["--memory-budget=32MB", "--partitions=4"], more].concat());
    }
    await_group(&cluster.nodes);
    let [bounded, chosen, absent] = &mut cluster.nodes[..] else {
        unreachable!();
    };
    absent.stop();

    let keys = Vec::from_iter((0..WRITES).map(|number| format!("{number:0KEY_BYTES$} 1")));
    // Each `MSET` is one decision.
    for pairs in keys.chunks(WRITES / 10) {
        call(bounded, &format!("MSET {}", pairs.join(" ")));
    }
    eventually("short logs", LATER, || {
        let decisions = fields(call(bounded, "NETDB DECISIONS"))?;
        let sizes = [
            logged_keys(bounded) * KEY_BYTES,
            decisions["log_bytes"].parse().unwrap(),
        ];
        // The log of decisions is cut between entries.
        same(sizes.iter().find(|bytes| **bytes > SHARE * 3 / 2), None)
    });
    assert!(logged_keys(chosen) >= WRITES);

    chosen.stop();
    absent.start();
    eventually("a whole copy", LATER, || {
        same(&absent.status()?["keys"], &WRITES.to_string())
    });
}

/// The commands wait in the socket of the paused primary, and must not undo later writes when it wakes.
#[test]
fn writes_that_wait_for_the_primary_go_on_when_their_node_is_isolated() {
    let cluster = primary_first(settled_cluster(3, 3));
    let [primary, node, other] = &cluster.nodes[..] else {
        unreachable!("three nodes");
    };
    node.put("session", "old");
    let commands = [
        ("EXPIRE session 1000", Value::Integer(1)),
        ("MSET one old two old", Value::ok()),
        ("PFADD visitors old", Value::Integer(1)),
    ];
    for paused in [primary, other] {
        paused.signal("STOP");
    }
    thread::scope(|scope| {
        for (line, reply) in commands {
            let mut client = node.connect();
            let words = Vec::from_iter(line.split(' '));
            scope.spawn(move || assert_eq!(client.call(&words), Ok(reply), "{line}"));
        }
    });
    for key in ["session", "one"] {
        node.put(key, "new");
    }
    for paused in [primary, other] {
        paused.signal("CONT");
    }
    await_group(&cluster.nodes);
    assert_eq!(call(node, "INCR decisions"), Value::Integer(1));
    for node in &cluster.nodes {
        for key in ["session", "one"] {
            node.await_value(key, Some("new"));
        }
    }
}

#[test]
fn a_pipeline_of_plain_writes_and_reads_goes_on_when_its_node_is_isolated() {
    let net = Cuttable::start(3, 3, &[]);
    let primary = net.at(&await_group(&net.cluster.nodes));
    let [asked, other] = [1, 2].map(|next| (primary + next) % 3);
    let node = &net.cluster.nodes[asked];
    let (lines, replies): (Vec<_>, Vec<_>) = [
        ("EXPIRE session 1000", Value::Integer(1)),
        ("GET session", Value::bulk("v")),
        ("EXPIRE session 2000", Value::Integer(1)),
        ("GETEX session EX 3000", Value::bulk("v")),
        ("MSET one 1 two 2", Value::ok()),
        ("SET one 3", Value::ok()),
        ("PFADD visitors a", Value::Integer(1)),
    ]
    .into_iter()
    .unzip();
    let commands = Vec::from_iter(lines.into_iter().map(words_of));
    let mut client = node.connect();
    node.put("session", "v");
    // The node keeps its lease until the second cut, and so coalesces the calls behind the first one.
    net.cut(asked, &[primary]);
    thread::scope(|scope| {
        scope.spawn(move || assert_eq!(client.call_all(&commands), Ok(replies)));
        net.cut(asked, &[primary, other]);
    });
}

/// Behind an `EXPIRE` or `MSET`, plain writes go to the primary too: one by one, or as a coalesced program.
#[test]
fn pipelines_of_plain_writes_that_are_under_way_go_on_when_their_node_is_isolated() {
    let cluster = primary_first(settled_cluster(3, 3));
    let [primary, node, other] = &cluster.nodes[..] else {
        unreachable!("three nodes");
    };
    node.put("session", "v");
    let rounds = [
        "EXPIRE session 1000 -> 1; SET a # -> OK; HSET h # v -> 1; SADD s # -> 1; SREM s # -> 1",
        "EXPIRE session 1000 -> 1; GET session -> v; MSET b # e# v -> OK; SET f v -> OK; DEL e# f -> 2",
        "MSET c # d # -> OK",
        "ZADD z CH # member -> 1",
    ];
    let run = |mut client: Connection, round: &str, running: Weak<()>| {
        for number in (1..).take_while(|_| running.strong_count() > 0) {
            let rounds = (0..200).map(|at| round.replace('#', &format!("{number}{at:03}")));
            let lines = Vec::from_iter(rounds).join("; ");
            let calls = lines.split("; ").filter_map(|call| call.split_once(" -> "));
            let commands = Vec::from_iter(calls.clone().map(|(line, _)| words_of(line)));
            for ((line, expected), reply) in calls.zip(client.call_all(&commands).unwrap()) {
                assert_eq!(text(&reply), expected, "{line}");
            }
        }
    };
    thread::scope(|scope| {
        let running = Arc::new(());
        for round in rounds {
            let (client, running) = (node.connect(), Arc::downgrade(&running));
            scope.spawn(move || run(client, round, running));
        }
        eventually("all pipelines have begun", LATER, || {
            same(call(node, "EXISTS a b c z"), Value::Integer(4))
        });
        for paused in [primary, other] {
            paused.signal("STOP");
        }
        eventually("an isolated node", LATER, || {
            same(node.log().contains("cannot reach a majority"), true)
        });
    });
}

/// The primary may have run these commands, so an error must not say that nothing was changed.
#[test]
fn a_write_that_an_isolated_node_cannot_repeat_has_an_unknown_result() {
    let net = Cuttable::start(3, 3, &[]);
    let primary = net.at(&await_group(&net.cluster.nodes));
    let [asked, other] = [1, 2].map(|next| (primary + next) % 3);
    let node = &net.cluster.nodes[asked];
    node.put("key", "v");
    let clients = [
        ("write=quorum", "MOVE key 1"),
        ("write=strict-quorum", "EXPIRE key 1000"),
        ("write=strict-quorum", "MSET one 1 two 2"),
    ]
    .map(|(level, line)| {
        let mut client = node.connect();
        let chosen = client.call(&["NETDB", "CONSISTENCY", level]);
        assert!(
            !matches!(chosen, Ok(Value::Error(_)) | Err(_)),
            "{chosen:?}"
        );
        (client, Vec::from_iter(line.split(' ')))
    });
    // The node keeps its lease until the second cut, and so sends all commands to the primary.
    net.cut(asked, &[primary]);
    thread::scope(|scope| {
        for (mut client, words) in clients {
            scope.spawn(move || {
                let reply = text(&client.call(&words).unwrap());
                assert!(reply.contains("TIMEOUT"), "{words:?}: {reply}");
            });
        }
        net.cut(asked, &[primary, other]);
    });
}
