//! Latency of PING and GET while other clients run long commands on the same node. Run by
//! `scripts/measure.sh beside`.

#[path = "../tests/support/mod.rs"]
mod support;

use std::thread;
use std::time::{Duration, Instant};

use netdb_resp::Value;
use support::client::Connection;
use support::{Node, unique_cluster_name};
use tempfile::TempDir;

/// Number of clients that run the same command at the same time.
const CLIENTS: usize = 4;

/// Short commands are repeated for at least this time.
const LEAST: Duration = Duration::from_secs(3);

/// Number of elements in the sets, and of keys or members in one command.
const MANY: usize = 200_000;

/// Number of members of the largest set.
const MILLION: usize = 1_000_000;

/// A command that runs beside the measured client.
struct Load {
    name: &'static str,
    clients: usize,
    /// The command of a client, by the client's number and the number of earlier repetitions.
    command: fn(usize, usize) -> Vec<String>,
    /// Whether the command can be repeated and takes as long each time.
    repeats: bool,
}

const LOADS: &[Load] = &[
    load("`SET` of one key", |client, round| {
        words(
            "SET",
            [
                format!("one:{client}:{}", round % 1_000),
                "value".to_owned(),
            ],
        )
    }),
    load("`EXISTS` of 200,000 keys", |_, _| {
        words("EXISTS", numbered("key", 0, MANY))
    }),
    load("`MSET` of 100,000 keys", |client, _| {
        let keys = numbered("key", client * MANY, MANY / 2);
        words("MSET", keys.flat_map(|key| [key, "value".to_owned()]))
    }),
    load("`SADD` of 200,000 members", |client, round| {
        let key = [format!("set:{client}:{round}")].into_iter();
        words("SADD", key.chain(numbered("member", 0, MANY)))
    }),
    load("`SMEMBERS` of 200,000", |client, _| {
        words("SMEMBERS", [format!("set:{client}:0")])
    }),
    load("`LCS` of 4,000 bytes each", |_, _| {
        words("LCS", ["text:0", "text:1", "LEN"].map(str::to_owned))
    }),
    Load {
        name: "`DEL` of a set of 200,000",
        clients: CLIENTS,
        command: |client, _| words("DEL", [format!("set:{client}:0")]),
        repeats: false,
    },
];

/// Commands for a node that holds no other data.
const LARGEST: &[Load] = &[
    once("`SADD` of 1,000,000 members", |_, _| {
        let key = ["large".to_owned()].into_iter();
        words("SADD", key.chain(numbered("member", 0, MILLION)))
    }),
    once("`DEL` of a set of 1,000,000", |_, _| {
        words("DEL", ["large".to_owned()])
    }),
    Load {
        clients: 2,
        ..once("`MSET` of 250,000 keys", |client, _| {
            let keys = numbered("key", client * MILLION / 4, MILLION / 4);
            words("MSET", keys.flat_map(|key| [key, "value".to_owned()]))
        })
    },
    once("`FLUSHALL` of 500,000 keys", |_, _| words("FLUSHALL", [])),
];

const fn load(name: &'static str, command: fn(usize, usize) -> Vec<String>) -> Load {
    Load {
        name,
        clients: CLIENTS,
        command,
        repeats: true,
    }
}

/// A command that one client runs once.
const fn once(name: &'static str, command: fn(usize, usize) -> Vec<String>) -> Load {
    Load {
        name,
        clients: 1,
        command,
        repeats: false,
    }
}

fn words(command: &str, arguments: impl IntoIterator<Item = String>) -> Vec<String> {
    [command.to_owned()].into_iter().chain(arguments).collect()
}

fn numbered(what: &'static str, from: usize, count: usize) -> impl Iterator<Item = String> {
    (from..from + count).map(move |n| format!("{what}:{n}"))
}

fn main() {
    println!("| beside | it took | `PING`: p50 | p99 | longest | `GET`: p50 | p99 | longest |");
    println!("|---|--:|--:|--:|--:|--:|--:|--:|");
    for (name, loads) in [("usual", LOADS), ("largest", LARGEST)] {
        let directory = TempDir::new().expect("directory");
        let mut node = Node::new(name, &unique_cluster_name(), directory.path());
        node.start_first();
        node.put("measured", "value");
        for n in 0..2_u32 {
            // Texts with much in common, so that `LCS` finds no shortcut.
            let text = (1..=4_000_u32).map(|i| char::from(b'a' + (i * i % (7 + n) * i % 26) as u8));
            node.put(&format!("text:{n}"), &text.collect::<String>());
        }
        if name == "usual" {
            row("nothing", 0, None, measure(&node, || thread::sleep(LEAST)));
        }
        for load in loads {
            measure_beside(&node, load);
        }
    }
}

fn measure_beside(node: &Node, load: &Load) {
    let addr = node.ports.client;
    let mut longest = None;
    let took = measure(node, || {
        longest = thread::scope(|scope| {
            let clients = (0..load.clients).map(|client| {
                let mut connection = Connection::open(addr).expect("a connection");
                scope.spawn(move || work(load, client, &mut connection))
            });
            let clients: Vec<_> = clients.collect();
            let took = clients.into_iter().map(|client| client.join());
            took.map(|took| took.expect("a client")).max()
        });
    });
    row(load.name, load.clients, longest, took);
}

/// Runs the client's commands; returns the duration of the longest.
fn work(load: &Load, client: usize, connection: &mut Connection) -> Duration {
    let begun = Instant::now();
    let mut longest = Duration::ZERO;
    for round in 0.. {
        let command = (load.command)(client, round);
        let command: Vec<&str> = command.iter().map(String::as_str).collect();
        let sent = Instant::now();
        let answer = connection.call(&command).expect("an answer");
        assert!(!matches!(answer, Value::Error(_)), "{answer:?}");
        longest = longest.max(sent.elapsed());
        if !load.repeats || begun.elapsed() >= LEAST {
            break;
        }
    }
    longest
}

/// Durations of PINGs and GETs, sent one after the other until `others` has ended.
fn measure(node: &Node, others: impl FnOnce() + Send) -> [Vec<Duration>; 2] {
    let mut connection = node.connect();
    let mut took = [Vec::new(), Vec::new()];
    thread::scope(|scope| {
        let others = scope.spawn(others);
        while !others.is_finished() {
            for (command, took) in [&["PING"][..], &["GET", "measured"]].iter().zip(&mut took) {
                let begun = Instant::now();
                connection.call(command).expect("an answer");
                took.push(begun.elapsed());
            }
            thread::sleep(Duration::from_micros(500));
        }
    });
    took.iter_mut().for_each(|took| took.sort_unstable());
    took
}

fn row(what: &str, clients: usize, command: Option<Duration>, took: [Vec<Duration>; 2]) {
    let ms = |time: &Duration| match time.as_secs_f64() {
        long if long >= 1.0 => format!("{long:.1} s"),
        short => format!("{:.1} ms", short * 1_000.0),
    };
    let cells = took.iter().flat_map(|took| {
        let at = |share: usize| ms(&took[(took.len() * share / 100).min(took.len() - 1)]);
        [at(50), at(99), at(100)]
    });
    let command = command.map_or_else(String::new, |command| ms(&command));
    let cells: Vec<String> = [command].into_iter().chain(cells).collect();
    let clients = match clients {
        0 => String::new(),
        1 => ", one client".to_owned(),
        clients => format!(", {clients} clients"),
    };
    println!("| {what}{clients} | {} |", cells.join(" | "));
}
