//! Messages published on one node reach subscribers on the others.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::thread;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use netdb_resp::{ReplyDecoder, ReplyLimits, Value, encode_request};

use crate::support::{Cluster, LATER, Node, SOON, eventually, same};

/// How long to wait for a message before another is published.
const A_MOMENT: Duration = Duration::from_millis(200);

/// A client that can receive messages at any time.
pub(super) struct Listener {
    stream: TcpStream,
    decoder: ReplyDecoder,
    input: BytesMut,
}

impl Listener {
    /// Connects to a node and subscribes by `command`.
    fn new(node: &Node, command: &[&str]) -> Self {
        Self::connect(node.ports.client, command).expect("a subscription")
    }

    fn connect(addr: SocketAddr, command: &[&str]) -> Result<Self, String> {
        let mut listener = Self::open(addr)?;
        listener.say(command)?;
        for name in &command[1..] {
            let frame = listener.next(SOON).ok_or("no answer")?;
            if frame.get(1).map(String::as_str) != Some(*name) {
                return Err(format!("{frame:?}"));
            }
        }
        Ok(listener)
    }

    /// A client that has sent nothing yet.
    pub(super) fn open(addr: SocketAddr) -> Result<Self, String> {
        let stream = TcpStream::connect(addr).map_err(|error| error.to_string())?;
        Ok(Self {
            stream,
            decoder: ReplyDecoder::new(ReplyLimits::default()),
            input: BytesMut::new(),
        })
    }

    pub(super) fn say(&mut self, command: &[&str]) -> Result<(), String> {
        let mut request = BytesMut::new();
        encode_request(command, &mut request);
        let sent = self.stream.write_all(&request);
        sent.map_err(|error| error.to_string())
    }

    /// The words of the next frame; none if it does not come in time, or the node is gone.
    pub(super) fn next(&mut self, within: Duration) -> Option<Vec<String>> {
        let deadline = Instant::now() + within;
        loop {
            if let Some(frame) = self.decoder.decode(&mut self.input).expect("a frame") {
                return Some(words(&frame));
            }
            let left = deadline.checked_duration_since(Instant::now())?;
            self.stream
                .set_read_timeout(Some(left.max(Duration::from_millis(1))))
                .expect("a time-out");
            let mut buffer = [0; 4096];
            match self.stream.read(&mut buffer) {
                Ok(0) => return None,
                Ok(read) => self.input.extend_from_slice(&buffer[..read]),
                Err(_) => {}
            }
        }
    }

    /// Checks that the next frame is `frame`.
    #[track_caller]
    pub(super) fn expect(&mut self, frame: &[&str]) {
        assert_eq!(self.next(SOON).expect("a message"), frame);
    }

    /// Publishes again and again until a message arrives: a node keeps no message for a member that it
    /// does not know yet.
    #[track_caller]
    fn await_link(&mut self, publish: impl Fn()) {
        eventually("what is published arrives", LATER, || {
            publish();
            self.next(A_MOMENT).map(drop).ok_or("nothing".to_owned())
        });
        self.forget();
    }

    /// Discards the messages that are on their way.
    fn forget(&mut self) {
        while self.next(A_MOMENT).is_some() {}
    }
}

fn words(frame: &Value) -> Vec<String> {
    match frame {
        Value::Array(items) | Value::Push(items) => items.iter().flat_map(words).collect(),
        Value::Map(pairs) => {
            let items = pairs.iter().flat_map(|(name, value)| [name, value]);
            items.flat_map(words).collect()
        }
        Value::Integer(n) => vec![n.to_string()],
        Value::Simple(word) | Value::Error(word) => vec![word.to_string()],
        item => vec![String::from_utf8_lossy(item.as_bytes().unwrap_or_default()).into()],
    }
}

fn publish(node: &Node, channel: &str, message: &str) -> Value {
    node.call(&["PUBLISH", channel, message])
}

#[test]
fn what_one_node_publishes_others_hear_in_order() {
    let cluster = Cluster::start(3);
    let [one, two, three] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    let mut by_name = Listener::new(one, &["SUBSCRIBE", "news", "other"]);
    let mut by_pattern = Listener::new(two, &["PSUBSCRIBE", "n[a-f]*"]);
    let mut here = Listener::new(three, &["SUBSCRIBE", "news"]);
    for listener in [&mut by_name, &mut by_pattern] {
        listener.await_link(|| drop(publish(three, "news", "are you there?")));
    }
    here.forget();
    by_name.forget();

    let mut connection = three.connect();
    for n in 0..500 {
        let told = connection.call(&["PUBLISH", "news", &n.to_string()]);
        assert_eq!(told, Ok(Value::Integer(3)));
        assert_eq!(publish(three, "nothing", "x"), Value::Integer(0));
    }
    for n in 0..500 {
        let n = n.to_string();
        by_name.expect(&["message", "news", &n]);
        here.expect(&["message", "news", &n]);
        by_pattern.expect(&["pmessage", "n[a-f]*", "news", &n]);
    }

    // In any direction, and up to the size of a value. A closed connection is unsubscribed.
    let large = "x".repeat(5 * 1024 * 1024);
    assert_eq!(publish(two, "other", &large), Value::Integer(1));
    by_name.expect(&["message", "other", &large]);
    assert_eq!(publish(one, "other", "y"), Value::Integer(1));
    by_name.expect(&["message", "other", "y"]);
    drop(by_name);
    eventually("nobody listens on n1", SOON, || {
        let channels = one.try_call(&["PUBSUB", "CHANNELS", "other"])?;
        (channels == Value::Array(Vec::new()))
            .then_some(())
            .ok_or(format!("{channels:?}"))
    });
    assert_eq!(publish(one, "other", "z"), Value::Integer(0));
    assert_eq!(two.call(&["PUBSUB", "NUMPAT"]), Value::Integer(1));
    assert_eq!(by_pattern.next(A_MOMENT), None);

    // A paused node is left out of the counts.
    two.signal("STOP");
    assert_eq!(publish(one, "news", "y"), Value::Integer(1));
    assert_eq!(one.call(&["PUBSUB", "NUMPAT"]), Value::Integer(0));
    two.signal("CONT");
}

/// A pipeline's reply once came while its last messages were on their way, and the next message overtook them.
#[test]
fn a_message_follows_those_that_were_answered_on_other_nodes() {
    const BURST: usize = 40;
    let cluster = Cluster::start(3);
    let mut listener = Listener::new(&cluster.nodes[0], &["SUBSCRIBE", "news"]);
    for node in &cluster.nodes {
        listener.await_link(|| drop(publish(node, "news", "are you there?")));
    }
    let open = |node: &Node| Listener::open(node.ports.client).unwrap();
    let (mut far, mut near) = (open(&cluster.nodes[1]), open(&cluster.nodes[0]));
    let (long, mut burst) = ("x".repeat(8_000), BytesMut::new());
    (0..BURST).for_each(|_| encode_request(&["PUBLISH", "news", &long], &mut burst));
    for _ in 0..150 {
        far.stream.write_all(&burst).unwrap();
        (0..BURST).for_each(|_| drop(far.next(SOON).unwrap()));
        near.say(&["PUBLISH", "news", "last"]).unwrap();
        near.expect(&["1"]);
        let heard = Vec::from_iter((0..=BURST).map(|_| listener.next(SOON).unwrap()));
        assert_eq!(
            heard.iter().position(|frame| frame[2] == "last"),
            Some(BURST)
        );
    }
}

#[test]
fn the_messages_of_a_pipeline_share_their_burst_and_keep_their_counts() {
    const CHANNELS: u64 = 10_000;
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    let (mut publisher, mut burst) = (Listener::open(node.ports.client).unwrap(), BytesMut::new());
    for channel in 0..CHANNELS {
        encode_request(&["PUBLISH", &channel.to_string(), "x"], &mut burst);
    }
    let mut listener = Listener::new(&cluster.nodes[1], &["SUBSCRIBE", "7", "5000"]);
    listener.await_link(|| drop(publish(node, "7", "are you there?")));
    let before = node.peer_messages_sent();
    publisher.stream.write_all(&burst).unwrap();
    for channel in 0..CHANNELS {
        publisher.expect(&[if matches!(channel, 7 | 5_000) {
            "1"
        } else {
            "0"
        }]);
    }
    let sent = node.peer_messages_sent() - before;
    assert!(sent < CHANNELS / 10, "{sent}");
}

#[test]
fn the_messages_of_a_pipeline_leave_before_its_next_command() {
    let cluster = Cluster::start(2);
    let node = &cluster.nodes[0];
    let (mut client, mut pipeline) = (Listener::open(node.ports.client).unwrap(), BytesMut::new());
    encode_request(&["PUBLISH", "news", "earlier"], &mut pipeline);
    encode_request(&["SUBSCRIBE", "news"], &mut pipeline);
    client.stream.write_all(&pipeline).unwrap();
    client.expect(&["0"]);
    client.expect(&["subscribe", "news", "1"]);
    publish(node, "news", "later");
    client.expect(&["message", "news", "later"]);
}

/// Pauses the last node until its peers have closed their links to that node.
fn pause_last_node(cluster: &Cluster) {
    let (paused, others) = cluster.nodes.split_last().unwrap();
    paused.signal("STOP");
    for node in others {
        node.await_links(1);
    }
}

/// Subscribers on the other nodes, which hear what the last node publishes.
fn listeners_of_last_node(cluster: &Cluster) -> Vec<Listener> {
    let (last, others) = cluster.nodes.split_last().unwrap();
    let listen = |node| Listener::new(node, &["SUBSCRIBE", "news"]);
    let mut listeners = Vec::from_iter(others.iter().map(listen));
    for listener in &mut listeners {
        listener.await_link(|| drop(publish(last, "news", "are you there?")));
    }
    listeners.iter_mut().for_each(Listener::forget);
    listeners
}

/// The commands wait in the sockets of the paused node.
#[test]
fn a_node_that_wakes_reaches_the_subscribers_of_all_nodes() {
    let cluster = Cluster::start(3);
    let (mut listeners, paused) = (listeners_of_last_node(&cluster), &cluster.nodes[2]);
    let [mut publisher, mut counter, mut lister] =
        [(); 3].map(|()| Listener::open(paused.ports.client).unwrap());
    pause_last_node(&cluster);
    publisher.say(&["PUBLISH", "news", "awake"]).unwrap();
    counter.say(&["PUBSUB", "NUMSUB", "news"]).unwrap();
    lister.say(&["CLIENT", "LIST", "TYPE", "pubsub"]).unwrap();
    paused.signal("CONT");
    for listener in &mut listeners {
        listener.expect(&["message", "news", "awake"]);
    }
    publisher.expect(&["2"]);
    counter.expect(&["news", "2"]);
    assert_eq!(lister.next(SOON).unwrap()[0].lines().count(), 2);
}

/// A client publishes through all nodes in turn, and leaves the last node out while `pause` holds that node.
/// The first message after the pause waits in the socket of the paused node.
fn messages_keep_their_order_across(pause: impl Fn(&Cluster)) {
    let cluster = Cluster::start(3);
    let paused = &cluster.nodes[2];
    let mut listener = Listener::new(paused, &["SUBSCRIBE", "news"]);
    let mut pool = Vec::new();
    for node in &cluster.nodes {
        listener.await_link(|| drop(publish(node, "news", "are you there?")));
        pool.push(Listener::open(node.ports.client).unwrap());
    }
    let numbers = Vec::from_iter((0..30).map(|number| number.to_string()));
    for (at, number) in numbers.iter().enumerate() {
        if at == 10 {
            pause(&cluster);
        }
        let client = &mut pool[at % if (10..20).contains(&at) { 2 } else { 3 }];
        client.say(&["PUBLISH", "news", number]).unwrap();
        if at == 20 {
            paused.signal("CONT");
        }
        client.next(SOON).expect("a reply");
    }
    for number in &numbers {
        listener.expect(&["message", "news", number]);
    }
}

#[test]
fn the_subscribers_of_a_paused_node_get_what_was_published_meanwhile() {
    messages_keep_their_order_across(pause_last_node);
}

/// The pause is too short to close a link, so the messages of each node wait in its socket.
#[test]
fn a_short_pause_of_their_node_keeps_messages_in_order() {
    messages_keep_their_order_across(|cluster| cluster.nodes[2].signal("STOP"));
}

#[test]
fn the_messages_of_a_node_that_dies_reach_a_node_that_was_paused() {
    let mut cluster = Cluster::start(3);
    let mut listener = Listener::new(&cluster.nodes[2], &["SUBSCRIBE", "news"]);
    listener.await_link(|| drop(publish(&cluster.nodes[0], "news", "are you there?")));
    pause_last_node(&cluster);
    let numbers = Vec::from_iter((0..10).map(|number| number.to_string()));
    for (at, number) in numbers.iter().enumerate() {
        publish(&cluster.nodes[at % 2], "news", number);
    }
    cluster.nodes[0].kill();
    cluster.nodes[2].signal("CONT");
    for number in &numbers {
        listener.expect(&["message", "news", number]);
    }
}

#[test]
fn a_subscriber_is_disconnected_if_its_node_has_missed_more_than_is_kept() {
    let cluster = Cluster::start(3);
    let (steady, paused) = (&cluster.nodes[0], &cluster.nodes[2]);
    let mut listener = Listener::new(paused, &["SUBSCRIBE", "news"]);
    let mut bystander = Listener::new(&cluster.nodes[1], &["SUBSCRIBE", "news"]);
    listener.await_link(|| drop(publish(steady, "news", "are you there?")));
    bystander.forget();
    pause_last_node(&cluster);
    publish(steady, "news", "dropped");
    let megabyte = "x".repeat(1024 * 1024);
    (0..33).for_each(|_| drop(publish(steady, "other", &megabyte)));
    paused.signal("CONT");
    let last = listener.next(SOON).unwrap();
    assert!(last[0].contains("has missed messages"), "{last:?}");
    assert_eq!(listener.next(SOON), None);
    publish(steady, "news", "later");
    bystander.expect(&["message", "news", "dropped"]);
    bystander.expect(&["message", "news", "later"]);
}

/// Several clients ask without a break, so that the stall meets a question whose answers are lost with the links.
#[test]
fn a_stall_during_a_command_leaves_no_subscriber_out() {
    let cluster = Cluster::start(3);
    let (_listeners, paused) = (listeners_of_last_node(&cluster), &cluster.nodes[2]);
    let mut askers = Vec::from_iter((0..4).map(|_| paused.connect()));
    let (asked, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    thread::scope(|scope| {
        for asker in &mut askers {
            scope.spawn(|| {
                while !is_over.load(Relaxed) {
                    let count = asker.call(&["PUBSUB", "NUMSUB", "news"]).unwrap();
                    asked.fetch_add(1, Relaxed);
                    assert_eq!(words(&count), ["news", "2"]);
                }
            });
        }
        eventually("the clients ask", LATER, || {
            same(asked.load(Relaxed) >= 4, true)
        });
        pause_last_node(&cluster);
        is_over.store(true, Relaxed);
        paused.signal("CONT");
    });
}

/// Each stall is too short for the others to give the node up, and once held up every `PUBLISH`.
#[test]
fn publishing_does_not_wait_for_a_node_that_keeps_stalling() {
    const STALL: Duration = Duration::from_millis(400);
    let cluster = Cluster::start(3);
    let (steady, stalling) = (&cluster.nodes[0], &cluster.nodes[2]);
    let mut listener = Listener::new(stalling, &["SUBSCRIBE", "news"]);
    listener.await_link(|| drop(publish(steady, "news", "are you there?")));
    let mut publisher = Listener::open(steady.ports.client).unwrap();
    let mut publish_in_stall = || {
        stalling.signal("STOP");
        publisher.say(&["PUBLISH", "news", "hello"]).unwrap();
        let early = publisher.next(STALL);
        stalling.signal("CONT");
        listener.expect(&["message", "news", "hello"]);
        listener.forget();
        match early {
            Some(count) if count == ["0"] => Ok(()),
            Some(count) => Err(format!("the node has answered: {count:?}")),
            None => Err(format!("waited for {:?}", publisher.next(SOON))),
        }
    };
    // A single early reply may come from a link that has just been replaced.
    eventually("replies come during five stalls in a row", LATER, || {
        (0..5).try_for_each(|_| publish_in_stall())
    });
}

#[test]
fn who_listened_at_a_node_that_died_listens_again() {
    let mut cluster = Cluster::start(3);
    let mut lost = Listener::new(&cluster.nodes[0], &["SUBSCRIBE", "news"]);
    let mut kept = Listener::new(&cluster.nodes[1], &["SUBSCRIBE", "news"]);
    for listener in [&mut lost, &mut kept] {
        listener.await_link(|| drop(publish(&cluster.nodes[2], "news", "are you there?")));
    }
    lost.forget();

    cluster.nodes[0].kill();
    assert_eq!(lost.next(SOON), None, "the connection is gone");
    publish(&cluster.nodes[2], "news", "missed");
    kept.expect(&["message", "news", "missed"]);

    cluster.nodes[0].start();
    let mut again = Listener::new(&cluster.nodes[0], &["SUBSCRIBE", "news"]);
    again.await_link(|| drop(publish(&cluster.nodes[2], "news", "are you back?")));
    kept.forget();
    publish(&cluster.nodes[2], "news", "hello");
    for listener in [&mut again, &mut kept] {
        listener.expect(&["message", "news", "hello"]);
    }
    // Also messages that are published on the restarted node.
    kept.await_link(|| drop(publish(&cluster.nodes[0], "news", "do you hear me?")));
}

/// The events of Redis 7.0.15 for each command, except `expired`.
const EVENTS: &[(&str, &[(&str, &str)])] = &[
    ("SET k v", &[("set", "k")]),
    ("SET k v EX 100", &[("set", "k"), ("expire", "k")]),
    ("SET k v NX", &[]),
    ("SET k v KEEPTTL", &[("set", "k")]),
    ("GETSET k w", &[("set", "k")]),
    ("SETNX k x", &[]),
    ("SETEX k 10 v", &[("set", "k"), ("expire", "k")]),
    ("APPEND k x", &[("append", "k")]),
    ("SETRANGE k 1 zz", &[("setrange", "k")]),
    ("EXPIRE k 100", &[("expire", "k")]),
    ("EXPIRE k 100 NX", &[]),
    ("PERSIST k", &[("persist", "k")]),
    ("PERSIST k", &[]),
    ("GETEX k EX 10", &[("expire", "k")]),
    ("GETEX k PERSIST", &[("persist", "k")]),
    ("GETEX k", &[]),
    ("RENAME k k2", &[("rename_from", "k"), ("rename_to", "k2")]),
    ("RENAME k2 k2", &[]),
    (
        "RENAMENX k2 o",
        &[("rename_from", "k2"), ("rename_to", "o")],
    ),
    ("COPY o oo", &[("copy_to", "oo")]),
    ("COPY o oo", &[]),
    ("COPY o oo REPLACE", &[("copy_to", "oo")]),
    ("MSET a 1 b 2", &[("set", "a"), ("set", "b")]),
    ("MSETNX c 1 d 2", &[("set", "c"), ("set", "d")]),
    ("MSETNX c 1 e 2", &[]),
    ("DEL a b zz", &[("del", "a"), ("del", "b")]),
    ("UNLINK c", &[("del", "c")]),
    ("GETDEL d", &[("del", "d")]),
    ("GETDEL d", &[]),
    ("EXPIRE oo -1", &[("del", "oo")]),
    ("GETEX o PXAT 1", &[("del", "o")]),
    ("SET a 2 GET", &[("set", "a")]),
    ("SADD s m n", &[("sadd", "s")]),
    ("SADD s m", &[]),
    ("SREM s x", &[]),
    ("SREM s m", &[("srem", "s")]),
    ("SMOVE s t n", &[("srem", "s"), ("del", "s"), ("sadd", "t")]),
    ("SMOVE t t n", &[]),
    ("SADD s n", &[("sadd", "s")]),
    ("SMOVE s t n", &[("srem", "s"), ("del", "s")]),
    ("SADD s m n", &[("sadd", "s")]),
    ("SPOP s 0", &[]),
    ("SPOP s", &[("spop", "s")]),
    ("SPOP s 5", &[("spop", "s"), ("del", "s")]),
    ("SUNIONSTORE u t none", &[("sunionstore", "u")]),
    ("SINTERSTORE u t u", &[("sinterstore", "u")]),
    ("SDIFFSTORE v t none", &[("sdiffstore", "v")]),
    ("SINTERSTORE u t none", &[("del", "u")]),
    ("SINTERSTORE u t none", &[]),
    ("SREM v n", &[("srem", "v"), ("del", "v")]),
    ("HSET h f 1 g 2", &[("hset", "h")]),
    ("HSET h f 1", &[("hset", "h")]),
    ("HSETNX h f 1", &[]),
    ("HSETNX h i 1", &[("hset", "h")]),
    ("HMSET h i 1", &[("hset", "h")]),
    ("HINCRBY h f 1", &[("hincrby", "h")]),
    ("HINCRBYFLOAT h f 0.5", &[("hincrbyfloat", "h")]),
    ("HINCRBY h f 1", &[]),
    ("HDEL h f x", &[("hdel", "h")]),
    ("HDEL h x", &[]),
    ("HDEL h g i", &[("hdel", "h"), ("del", "h")]),
    ("HSET t f 1", &[]),
    ("DEL t", &[("del", "t")]),
    ("FLUSHALL", &[]),
];

#[test]
fn what_clients_of_one_node_change_is_heard_on_another() {
    let cluster = Cluster::start(3);
    let [one, two, three] = &cluster.nodes[..] else {
        panic!("three nodes");
    };
    let mut listener = Listener::new(two, &["PSUBSCRIBE", "__keyevent@0__:*"]);
    let set = ["CONFIG", "SET", "notify-keyspace-events", "EA"];
    assert_eq!(one.call(&set), Value::ok());
    listener.await_link(|| drop(one.call(&["SET", "k", "v"])));
    one.call(&["DEL", "k"]);
    listener.expect(&["pmessage", "__keyevent@0__:*", "__keyevent@0__:del", "k"]);
    for (command, events) in EVENTS {
        let words: Vec<&str> = command.split(' ').collect();
        one.call(&words);
        for (event, key) in *events {
            let channel = format!("__keyevent@0__:{event}");
            listener.expect(&["pmessage", "__keyevent@0__:*", &channel, key]);
        }
    }
    // The setting holds on the other nodes too.
    three.call(&["SET", "elsewhere", "v"]);
    listener.expect(&[
        "pmessage",
        "__keyevent@0__:*",
        "__keyevent@0__:set",
        "elsewhere",
    ]);
    assert_eq!(publish(one, "__keyevent@0__:end", "x"), Value::Integer(1));
    listener.expect(&["pmessage", "__keyevent@0__:*", "__keyevent@0__:end", "x"]);
}

/// Each expired key is reported once, whatever its type and whoever wrote it. The setting comes from
/// one node's flag and from one connection, and the last node joins after both.
#[test]
fn keys_that_end_are_told_of_once() {
    let mut cluster = Cluster::start(1);
    let told = cluster.nodes[0].call(&["CONFIG", "SET", "notify-keyspace-events", "E"]);
    assert_eq!(told, Value::ok());
    cluster.add_with(&["--notify-keyspace-events", "x"]);
    cluster.add();
    cluster.await_whole();
    for node in &cluster.nodes {
        eventually("all nodes publish the same", LATER, || {
            let shown = node.try_call(&["CONFIG", "GET", "notify-keyspace-events"])?;
            same(
                words(&shown).concat(),
                "notify-keyspace-eventsxE".to_owned(),
            )
        });
    }
    let mut listener = Listener::new(&cluster.nodes[2], &["SUBSCRIBE", "__keyevent@0__:expired"]);
    for node in &cluster.nodes[..2] {
        listener.await_link(|| drop(publish(node, "__keyevent@0__:expired", "x")));
    }
    let mut expected = Vec::new();
    for (n, node) in cluster.nodes.iter().enumerate() {
        let commands: [&[&str]; 3] = [&["SET", "v"], &["SADD", "m"], &["HINCRBY", "f", "2"]];
        for (kind, words) in ["value", "set", "hash"].iter().zip(commands) {
            let key = format!("{kind}:{n}");
            let mut command = vec![words[0], &key];
            command.extend(&words[1..]);
            node.call(&command);
            assert_eq!(node.call(&["PEXPIRE", &key, "50"]), Value::Integer(1));
            expected.push(key);
        }
    }
    let mut ended: Vec<String> = expected
        .iter()
        .map(|_| listener.next(LATER).expect("a key ends").swap_remove(2))
        .collect();
    ended.sort();
    expected.sort();
    assert_eq!(ended, expected);
    publish(&cluster.nodes[0], "__keyevent@0__:expired", "no more");
    listener.expect(&["message", "__keyevent@0__:expired", "no more"]);
    assert_eq!(cluster.nodes[1].call(&["DBSIZE"]), Value::Integer(0));
}
