//! Lists and sorted sets when they are long, and what the primary costs. Run by
//! `scripts/measure.sh lists`.

#[path = "../tests/support/mod.rs"]
mod support;

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use netdb_resp::Value;
use support::reshard::{await_settled, owners};
use support::{Cluster, Connection, LATER, Node, number_from_env};

const CALLS: u32 = 2_000;
const FILLED_AT_ONCE: u32 = 500;

fn main() {
    by_length(&cluster(1).nodes[0]);
    by_age(&cluster(1).nodes[0]);
    let mut three = cluster(3);
    let first = owners(&three.nodes[0], "any").1.remove(0);
    three.nodes.sort_by_key(|node| node.name != first);
    by_node(&three.nodes[0], &three.nodes[1]);
    println!("\n| push on | `BLPOP` on | from sending the push to the item |\n|---|---|--:|");
    let names = ["the primary", "a second node", "a third node"];
    for (producer, worker) in [(1, 0), (0, 1), (1, 2)] {
        let took = waking(&three.nodes[producer], &three.nodes[worker]);
        println!("| {} | {} | {took} |", names[producer], names[worker]);
    }
}

fn cluster(count: usize) -> Cluster {
    let mut cluster = Cluster::new();
    for _ in 0..count {
        let mut node = cluster.prepare();
        node.seeds = cluster.nodes.iter().map(Node::seed).collect();
        node.program = support::measured();
        node.start_first();
        cluster.nodes.push(node);
    }
    cluster.await_whole();
    await_settled(&cluster.nodes, LATER);
    cluster
}

fn call(client: &mut Connection, line: &str) {
    let reply = client
        .call(&line.split(' ').collect::<Vec<_>>())
        .expect("a reply");
    assert!(!matches!(reply, Value::Error(_)), "{reply:?}");
}

fn median(times: impl Iterator<Item = Duration>) -> String {
    let mut times: Vec<_> = times.collect();
    times.sort();
    format!("{} µs", times[times.len() / 2].as_micros())
}

/// The median time of some commands, with a random number below `limit` for `#`.
fn timed(client: &mut Connection, commands: &str, limit: u32) -> String {
    median((0..CALLS).map(|_| {
        let commands = commands.replace('#', &rand::random_range(0..limit).to_string());
        let began = Instant::now();
        commands.split("; ").for_each(|line| call(client, line));
        began.elapsed()
    }))
}

fn by_length(node: &Node) {
    let mut client = node.connect();
    let lengths = [FILLED_AT_ONCE, number_from_env("NETDB_ITEMS", 1_000_000)];
    for (database, length) in lengths.into_iter().enumerate() {
        call(&mut client, &format!("SELECT {database}"));
        for first in (0..length).step_by(FILLED_AT_ONCE as usize) {
            let words = |word: fn(u32) -> String| {
                (first..first + FILLED_AT_ONCE)
                    .map(word)
                    .collect::<String>()
            };
            call(
                &mut client,
                &format!("RPUSH list{}", words(|n| format!(" {n}"))),
            );
            call(
                &mut client,
                &format!("ZADD board{}", words(|n| format!(" {n} {n}"))),
            );
        }
    }
    println!(
        "| commands | {} elements | {} elements |\n|---|--:|--:|",
        lengths[0], lengths[1]
    );
    for commands in [
        "LINDEX list #",
        "LRANGE list # #",
        "ZRANK board #",
        "ZCOUNT board 0 #",
        "RPUSH list #; LPOP list",
    ] {
        let [short, long] = [0, 1].map(|database| {
            call(&mut client, &format!("SELECT {database}"));
            timed(&mut client, commands, lengths[database])
        });
        println!("| `{commands}` | {short} | {long} |");
    }
}

/// A queue that many jobs have gone through, beside a new one.
fn by_age(node: &Node) {
    let (mut client, jobs) = (node.connect(), number_from_env("NETDB_JOBS", 1_000_000_u32));
    let push = format!("RPUSH used{}", " job".repeat(FILLED_AT_ONCE as usize));
    println!("\n| jobs gone through | push and pop there | on a new queue |\n|--:|--:|--:|");
    let mut done = 0;
    for goal in [jobs / 100, jobs / 10, jobs] {
        while done < goal {
            call(&mut client, &push);
            call(&mut client, &format!("LPOP used {FILLED_AT_ONCE}"));
            done += FILLED_AT_ONCE;
        }
        let [used, new] = ["used", &format!("new{done}")]
            .map(|key| timed(&mut client, &format!("RPUSH {key} #; LPOP {key}"), CALLS));
        println!("| {done} | {used} | {new} |");
    }
}

fn by_node(primary: &Node, other: &Node) {
    println!("\n| commands | on the primary | on another node |\n|---|--:|--:|");
    for commands in [
        "SET k# 1",
        "INCR k#",
        "EVAL redis.call('INCR',KEYS[1]);redis.call('INCR',KEYS[2]) 2 a# b#",
    ] {
        let [near, far] = [primary, other].map(|node| timed(&mut node.connect(), commands, CALLS));
        println!("| `{commands}` | {near} | {far} |");
    }
}

fn waking(producer: &Node, worker: &Node) -> String {
    let (mut producer, mut worker) = (producer.connect(), worker.connect());
    let (woke, waking) = mpsc::sync_channel(1);
    thread::spawn(move || {
        for _ in 0..CALLS {
            call(&mut worker, "BLPOP jobs 0");
            woke.send(Instant::now()).expect("the producer waits");
        }
    });
    median((0..CALLS).map(|_| {
        // Time for the worker to block.
        thread::sleep(Duration::from_millis(2));
        let began = Instant::now();
        call(&mut producer, "RPUSH jobs job");
        waking.recv().expect("the worker runs") - began
    }))
}
