//! A node sends the bytes that Redis 7.2 sends, and the same keyspace events.
//!
//! A transcript begins on an empty server. It has a line with `> ` and an inline command, then a
//! line with the reply, whose line ends are blanks. Each event follows there as `| event key`.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};

use crate::support::{Cluster, LATER};

const TRANSCRIPTS: &[&str] = &[
    include_str!("redis-7.2/bitmaps.txt"),
    include_str!("redis-7.2/geo.txt"),
    include_str!("redis-7.2/lists.txt"),
    include_str!("redis-7.2/sorted-sets.txt"),
    include_str!("redis-7.2/server.txt"),
    include_str!("redis-7.2/sort.txt"),
    include_str!("redis-7.2/streams.txt"),
];

/// Of commands that came after Redis 7.2.
const LATER_TRANSCRIPTS: &[&str] = &[include_str!("redis-8.8/fields.txt")];

/// Transcripts of commands after Redis 7.2 that also have the events of strings and streams.
const LATEST_TRANSCRIPTS: &[&str] = &[
    include_str!("redis-8.8/strings.txt"),
    include_str!("redis-8.8/streams.txt"),
];

/// A connection that does not decode replies: the two nulls of RESP2 would become one.
pub(crate) struct RawClient(BufReader<TcpStream>);

impl RawClient {
    pub(crate) fn open(addr: SocketAddr) -> Self {
        let stream = TcpStream::connect(addr).unwrap();
        stream.set_read_timeout(Some(LATER)).unwrap();
        Self(BufReader::new(stream))
    }

    pub(crate) fn call(&mut self, command: &str) -> String {
        self.send(command);
        self.reply()
    }

    pub(crate) fn send(&mut self, command: &str) {
        let line = format!("{command}\r\n");
        self.0.get_mut().write_all(line.as_bytes()).unwrap();
    }

    pub(crate) fn reply(&mut self) -> String {
        self.frame().join(" ").trim_end().to_owned()
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        line.trim_end().to_owned()
    }

    fn frame(&mut self) -> Vec<String> {
        let head = self.line();
        let mut lines = vec![head.clone()];
        let parts = match (&head[..1], head[1..].parse::<usize>()) {
            ("$", Ok(_)) => return vec![head, self.line()],
            ("*" | "~", Ok(count)) => count,
            ("%", Ok(count)) => 2 * count,
            _ => 0,
        };
        for _ in 0..parts {
            lines.extend(self.frame());
        }
        lines
    }
}

/// `classes` are those of the events in the transcripts.
fn follow(addr: SocketAddr, transcripts: &[&str], classes: &str) {
    let (mut operator, mut subscriber) = (RawClient::open(addr), RawClient::open(addr));
    assert_eq!(
        operator.call(&format!("CONFIG SET notify-keyspace-events E{classes}")),
        "+OK"
    );
    subscriber.call("PSUBSCRIBE *");
    // Messages arrive in order, so one of our own marks the end of a command's events.
    let mut events = || {
        operator.call("PUBLISH end here");
        let events = std::iter::from_fn(|| {
            let message = subscriber.frame();
            let (_, event) = message[6].split_once(':')?;
            Some(format!(" | {event} {}", message[8]))
        });
        events.collect::<String>()
    };
    let mut wrong = Vec::new();
    for transcript in transcripts {
        let (mut client, mut lines) = (RawClient::open(addr), transcript.lines());
        assert_eq!(client.call("FLUSHALL"), "+OK");
        events();
        while let (Some(command), Some(expected)) = (lines.next(), lines.next()) {
            let answer = client.call(command.strip_prefix("> ").expect("a command")) + &events();
            if answer != expected && !command.starts_with("> HELLO") {
                wrong.push(format!("{command}: {answer}, not {expected}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn one_node_answers_as_redis_does() {
    let cluster = Cluster::start(1);
    follow(cluster.nodes[0].ports.client, TRANSCRIPTS, "glzt");
    follow(cluster.nodes[0].ports.client, LATER_TRANSCRIPTS, "gh");
    follow(cluster.nodes[0].ports.client, LATEST_TRANSCRIPTS, "g$t");
}

/// Checks the transcripts themselves against the Redis at `NETDB_REDIS=HOST:PORT`, and empties it.
#[test]
#[ignore = "needs a Redis 7.2"]
fn redis_answers_as_the_transcripts_say() {
    let addr = std::env::var("NETDB_REDIS").expect("NETDB_REDIS is set");
    follow(addr.parse().expect("an address"), TRANSCRIPTS, "glzt");
}

#[test]
#[ignore = "needs a Redis 8.8"]
fn a_later_redis_answers_as_its_transcripts_say() {
    let addr = std::env::var("NETDB_REDIS").expect("NETDB_REDIS is set");
    follow(addr.parse().expect("an address"), LATER_TRANSCRIPTS, "gh");
    follow(addr.parse().expect("an address"), LATEST_TRANSCRIPTS, "g$t");
}
