//! Subscriptions: the frames as Redis 7.0.15 sends them, and the bounds.

use std::assert_matches;

use netdb_server::pubsub::mailbox::MAILBOX_BYTES_MAX;

use super::*;

const LISTENING: &str = "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed \
                         in this context";

impl Peer {
    /// Expects exactly these bytes next; `|` stands for a line end.
    #[track_caller]
    fn next_is<'a>(&'a mut self, text: &'a str) -> impl Future<Output = ()> + 'a {
        let caller = std::panic::Location::caller();
        async move {
            let expected = text.replace('|', "\r\n");
            while self.input.len() < expected.len() {
                let read = self.stream.read_buf(&mut self.input);
                match tokio::time::timeout(WAIT_MAX, read).await {
                    Ok(Ok(1..)) => {}
                    _ => panic!("{caller}: {:?}, not {expected:?}", self.input),
                }
            }
            let got = self.input.split_to(expected.len());
            let got = String::from_utf8_lossy(&got);
            assert_eq!(got, expected, "{caller}");
        }
    }

    /// Sends a command, and expects exactly these bytes before the reply to a later `PING`.
    async fn brings(&mut self, line: &str, text: &str) {
        self.send(format!("{line}\r\nPING x\r\n").as_bytes()).await;
        self.next_is(text).await;
        let pong: &str = if self.input_after("*").await {
            "*2|$4|pong|$1|x|"
        } else {
            "$1|x|"
        };
        self.next_is(pong).await;
        assert!(self.input.is_empty(), "{line}: {:?}", self.input);
    }

    /// Whether the next input begins with `first`.
    async fn input_after(&mut self, first: &str) -> bool {
        while self.input.is_empty() {
            assert_ne!(self.stream.read_buf(&mut self.input).await.unwrap(), 0);
        }
        self.input.starts_with(first.as_bytes())
    }
}

#[tokio::test]
async fn subscriptions_of_the_old_dialect() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    for (line, frames) in [
        ("UNSUBSCRIBE", "*3|$11|unsubscribe|$-1|:0|"),
        ("PUNSUBSCRIBE", "*3|$12|punsubscribe|$-1|:0|"),
        (
            "UNSUBSCRIBE x y",
            "*3|$11|unsubscribe|$1|x|:0|*3|$11|unsubscribe|$1|y|:0|",
        ),
        (
            "SUBSCRIBE a b a",
            "*3|$9|subscribe|$1|a|:1|*3|$9|subscribe|$1|b|:2|*3|$9|subscribe|$1|a|:2|",
        ),
        (
            "PSUBSCRIBE a* ?",
            "*3|$10|psubscribe|$2|a*|:3|*3|$10|psubscribe|$1|?|:4|",
        ),
    ] {
        peer.brings(line, frames).await;
    }
    assert_eq!(other.call("PUBLISH ab hello").await, Value::Integer(1));
    peer.next_is("*4|$8|pmessage|$2|a*|$2|ab|$5|hello|").await;
    assert_eq!(other.call("PUBLISH b x").await, Value::Integer(2));
    peer.next_is("*3|$7|message|$1|b|$1|x|*4|$8|pmessage|$1|?|$1|b|$1|x|")
        .await;
    assert_eq!(other.call("PUBLISH none x").await, Value::Integer(0));
    for (line, frames) in [
        ("UNSUBSCRIBE b", "*3|$11|unsubscribe|$1|b|:3|"),
        ("UNSUBSCRIBE", "*3|$11|unsubscribe|$1|a|:2|"),
        ("PUNSUBSCRIBE zz", "*3|$12|punsubscribe|$2|zz|:2|"),
        (
            "PUNSUBSCRIBE",
            "*3|$12|punsubscribe|$1|?|:1|*3|$12|punsubscribe|$2|a*|:0|",
        ),
        ("GET none", "$-1|"),
    ] {
        peer.brings(line, frames).await;
    }
}

#[tokio::test]
async fn who_listens_in_the_old_dialect_may_do_little_else() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    peer.brings("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|").await;
    for (line, name) in [
        ("get k", "get"),
        ("CONFIG GET x", "config|get"),
        ("HELLO 3", "hello"),
        ("PUBLISH a x", "publish"),
        ("PUBSUB NUMPAT", "pubsub|numpat"),
        ("COMMAND", "command"),
    ] {
        let words = format!("ERR Can't execute '{name}': {LISTENING}");
        assert_eq!(peer.error(line).await, words);
    }
    for (line, words) in [
        (
            "NOPE",
            "ERR unknown command 'NOPE', with args beginning with: ",
        ),
        ("GET", "ERR wrong number of arguments for 'get' command"),
        (
            "CONFIG",
            "ERR wrong number of arguments for 'config' command",
        ),
        (
            "PING a b",
            "ERR wrong number of arguments for 'ping' command",
        ),
        (
            "SUBSCRIBE",
            "ERR wrong number of arguments for 'subscribe' command",
        ),
    ] {
        assert_eq!(peer.error(line).await, words);
    }
    assert_eq!(peer.call("PING").await, bulks(&["pong", ""]));
    peer.brings("RESET", "+RESET|").await;
    peer.brings("GET none", "$-1|").await;
    assert_eq!(
        server.node.publish(&"a".into(), &"x".into()),
        0,
        "RESET has ended the subscription"
    );
    peer.brings("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|").await;
    peer.send(b"QUIT\r\n").await;
    peer.next_is("+OK|").await;
    assert_eq!(peer.receive().await, None);
}

#[tokio::test]
async fn subscriptions_of_the_new_dialect() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    assert_matches!(peer.call("HELLO 3").await, Value::Map(_));
    for (line, frames) in [
        ("UNSUBSCRIBE", ">3|$11|unsubscribe|_|:0|"),
        (
            "SUBSCRIBE a b",
            ">3|$9|subscribe|$1|a|:1|>3|$9|subscribe|$1|b|:2|",
        ),
        ("PSUBSCRIBE a*", ">3|$10|psubscribe|$2|a*|:3|"),
        ("GET none", "_|"),
        ("PING", "+PONG|"),
        (
            "PUBLISH a me",
            ">3|$7|message|$1|a|$2|me|>4|$8|pmessage|$2|a*|$1|a|$2|me|:2|",
        ),
        ("PUBSUB NUMSUB a b c", "*6|$1|a|:1|$1|b|:1|$1|c|:0|"),
        ("PUBSUB NUMSUB", "*0|"),
        ("PUBSUB NUMPAT", ":1|"),
        ("PUBSUB CHANNELS", "*2|$1|a|$1|b|"),
        ("PUBSUB CHANNELS [b-z]", "*1|$1|b|"),
        (
            "UNSUBSCRIBE a\r\nUNSUBSCRIBE zz",
            ">3|$11|unsubscribe|$1|a|:2|>3|$11|unsubscribe|$2|zz|:2|",
        ),
    ] {
        peer.brings(line, frames).await;
    }
    assert_eq!(other.call("PUBLISH b x").await, Value::Integer(1));
    peer.next_is(">3|$7|message|$1|b|$1|x|").await;
    // In RESP2 a client with subscriptions may do little else.
    assert_matches!(peer.call("HELLO 2").await, Value::Array(_));
    assert!(peer.error("GET k").await.ends_with(LISTENING));
    assert_eq!(other.call("PUBLISH b y").await, Value::Integer(1));
    peer.next_is("*3|$7|message|$1|b|$1|y|").await;
    for (line, words) in [
        (
            "PUBSUB",
            "ERR wrong number of arguments for 'pubsub' command",
        ),
        (
            "PUBSUB NUMPAT x",
            "ERR wrong number of arguments for 'pubsub|numpat' command",
        ),
        (
            "PUBSUB FOO",
            "ERR unknown subcommand 'FOO'. Try PUBSUB HELP.",
        ),
        (
            "PUBSUB CHANNELS a b",
            "ERR unknown subcommand or wrong number of arguments for 'CHANNELS'. Try PUBSUB HELP.",
        ),
    ] {
        assert_eq!(other.error(line).await, words);
    }
}

#[tokio::test]
async fn silenced_replies_do_not_silence_messages() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    peer.send(b"CLIENT REPLY OFF\r\nSUBSCRIBE a\r\nPING\r\n")
        .await;
    peer.next_is("*3|$9|subscribe|$1|a|:1|").await;
    assert_eq!(other.call("PUBLISH a off").await, Value::Integer(1));
    peer.next_is("*3|$7|message|$1|a|$3|off|").await;
    peer.send(b"UNSUBSCRIBE\r\nCLIENT REPLY ON\r\n").await;
    peer.next_is("*3|$11|unsubscribe|$1|a|:0|+OK|").await;
    peer.send(b"CLIENT REPLY SKIP\r\nSUBSCRIBE a\r\nPING\r\n")
        .await;
    peer.next_is("*3|$9|subscribe|$1|a|:1|*2|$4|pong|$0||")
        .await;
}

#[tokio::test]
async fn others_see_who_listens() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    peer.brings("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|").await;
    peer.brings("PSUBSCRIBE b*", "*3|$10|psubscribe|$2|b*|:2|")
        .await;
    let list = other.call("CLIENT LIST TYPE pubsub").await;
    let list = String::from_utf8(list.as_bytes().unwrap().to_vec()).unwrap();
    assert!(list.contains(" flags=P db=0 sub=1 psub=1 "), "{list}");
    assert_eq!(list.lines().count(), 1);
    let list = other.call("CLIENT LIST TYPE normal").await;
    let list = String::from_utf8(list.as_bytes().unwrap().to_vec()).unwrap();
    assert!(list.contains(" flags=N db=0 sub=0 psub=0 "), "{list}");
    assert_eq!(list.lines().count(), 1);
    let info = other.call("INFO stats").await;
    let info = String::from_utf8(info.as_bytes().unwrap().to_vec()).unwrap();
    assert!(info.contains("pubsub_channels:1\r\npubsub_patterns:1\r\n"));
    let killed = other.call("CLIENT KILL TYPE pubsub").await;
    assert_eq!(killed, Value::Integer(1));
    assert_eq!(peer.receive().await, None);
    while other.call("PUBSUB CHANNELS").await != bulks(&[]) {
        tokio::task::yield_now().await;
    }
    assert_eq!(other.call("PUBSUB NUMPAT").await, Value::Integer(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_keep_the_order_of_their_publisher() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    peer.brings("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|").await;
    let count = 20_000;
    let publishing = tokio::spawn(async move {
        for n in 0..count {
            other
                .send(&request(&["PUBLISH", "a", &n.to_string()]))
                .await;
            assert_eq!(other.receive().await, Some(Value::Integer(1)));
        }
    });
    for n in 0..count {
        let message = bulks(&["message", "a", &n.to_string()]);
        assert_eq!(peer.receive().await, Some(message));
    }
    publishing.await.unwrap();
}

/// A client gets the messages between the replies to `SUBSCRIBE` and `UNSUBSCRIBE`, and no others.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_come_between_subscribing_and_unsubscribing() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let (node, done) = (server.node.clone(), CancellationToken::new());
    let is_over = done.clone();
    let _over_when_this_fails = done.clone().drop_guard();
    let publishing = tokio::task::spawn_blocking(move || {
        while !is_over.is_cancelled() {
            node.publish(&"a".into(), &"x".into());
            std::thread::sleep(Duration::from_micros(20));
        }
    });
    for _ in 0..200 {
        peer.send(&request(&["SUBSCRIBE", "a"])).await;
        assert_eq!(word(&peer.receive().await), "subscribe");
        assert_eq!(word(&peer.receive().await), "message");
        peer.send(&request(&["UNSUBSCRIBE"])).await;
        while word(&peer.receive().await) != "unsubscribe" {}
    }
    done.cancel();
    publishing.await.unwrap();
}

fn word(frame: &Option<Value>) -> String {
    match frame {
        Some(Value::Array(items)) => String::from_utf8_lossy(items[0].as_bytes().unwrap()).into(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_subscriber_that_does_not_read_is_dropped() {
    let server = Server::with_defaults().await;
    let mut slow = server.connect().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    for subscriber in [&mut slow, &mut peer] {
        subscriber
            .brings("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|")
            .await;
    }
    let payload = "x".repeat(1024 * 1024);
    // The messages in the mailbox, in the output and in the sockets.
    let enough = MAILBOX_BYTES_MAX / payload.len() + 64;
    let mut told = Value::Integer(2);
    for _ in 0..enough {
        other.send(&request(&["PUBLISH", "a", &payload])).await;
        told = other.receive().await.unwrap();
        let message = bulks(&["message", "a", &payload]);
        assert_eq!(peer.receive().await, Some(message));
        if told == Value::Integer(1) {
            break;
        }
    }
    assert_eq!(told, Value::Integer(1));
    while other.call("PUBSUB NUMSUB a").await != numsub("a", 1) {
        tokio::task::yield_now().await;
    }
    let info = other.call("INFO stats").await;
    let info = String::from_utf8(info.as_bytes().unwrap().to_vec()).unwrap();
    assert!(info.contains("slow_subscribers_dropped:1\r\n"), "{info}");
}

/// A slow subscriber that reads again learns why it was dropped.
#[tokio::test]
async fn a_subscriber_that_was_too_slow_is_told_so() {
    let server = Server::start(ServerLimits {
        memory_bytes_max: 40_000_000,
        ..ServerLimits::default()
    })
    .await;
    let mut slow = server.connect().await;
    let mut other = server.connect().await;
    slow.brings("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|").await;
    let payload = "x".repeat(1_000_000);
    let publish = request(&["PUBLISH", "a", &payload]);
    let mut told = Value::Integer(1);
    while told == Value::Integer(1) {
        other.send(&publish).await;
        told = other.receive().await.unwrap();
    }
    assert_eq!(told, Value::Integer(0));
    assert_eq!(other.call("SET k v").await, Value::ok());
    let message = bulks(&["message", "a", &payload]);
    let last = loop {
        match slow.receive().await {
            Some(frame) if frame == message => {}
            last => break last,
        }
    };
    let Some(Value::Error(reason)) = last else {
        panic!("{last:?}");
    };
    assert!(reason.contains("read faster"), "{reason}");
    assert_eq!(slow.receive().await, None);
}

/// It is longer than all the memory for messages, and comes between two short ones.
#[tokio::test]
async fn a_long_message_reaches_subscribers_that_read() {
    let server = Server::start(ServerLimits {
        memory_bytes_max: 30_000_000,
        ..ServerLimits::default()
    })
    .await;
    let channel = "c".repeat(100_000);
    let mut subscribers = [server.connect().await, server.connect().await];
    for subscriber in &mut subscribers {
        subscriber.send(&request(&["SUBSCRIBE", &channel])).await;
        assert_eq!(word(&subscriber.receive().await), "subscribe");
    }
    let mut other = server.connect().await;
    let payloads = ["first", &"x".repeat(20_000_000), "last"];
    for payload in payloads {
        other.send(&request(&["PUBLISH", &channel, payload])).await;
        assert_eq!(other.receive().await, Some(Value::Integer(2)));
    }
    for subscriber in &mut subscribers {
        subscriber.send(&request(&["PING"])).await;
        for payload in payloads {
            assert!(subscriber.receive().await == Some(bulks(&["message", &channel, payload])));
        }
        assert_eq!(word(&subscriber.receive().await), "pong");
    }
}

#[tokio::test]
async fn invalidations_are_redirected_to_a_client_of_the_new_dialect() {
    let server = Server::with_defaults().await;
    let (mut target, mut reader) = (server.connect().await, server.connect().await);
    target.call("HELLO 3").await;
    let Value::Integer(id) = target.call("CLIENT ID").await else {
        panic!("no id");
    };
    for nobody in ["-1", "0"] {
        let reply = reader
            .call(&format!("CLIENT TRACKING ON REDIRECT {nobody}"))
            .await;
        assert!(format!("{reply:?}").contains("does not exist"), "{reply:?}");
    }
    let track = format!("CLIENT TRACKING ON REDIRECT {id}");
    assert_eq!(reader.call(&track).await, Value::ok());
    for line in ["PING", "SUBSCRIBE __redis__:invalidate"] {
        target.call(line).await;
        reader.call("GET k").await;
        reader.call("SET k 1").await;
        target.next_is(">2|$10|invalidate|*1|$1|k|").await;
    }
}

#[tokio::test]
async fn a_key_that_a_script_has_read_is_tracked() {
    let server = Server::with_defaults().await;
    let (mut cache, mut other) = (server.connect().await, server.connect().await);
    for line in [
        "HELLO 3",
        "CLIENT TRACKING ON",
        "EVAL return(redis.call('get',KEYS[1])) 1 k",
    ] {
        cache.call(line).await;
    }
    other.call("SET k 1").await;
    cache.next_is(">2|$10|invalidate|*1|$1|k|").await;
}

#[tokio::test]
async fn only_the_keys_that_a_script_reads_are_tracked() {
    let server = Server::with_defaults().await;
    let (mut cache, mut other) = (server.connect().await, server.connect().await);
    cache.call("HELLO 3").await;
    cache.call("CLIENT TRACKING ON").await;
    for command in ["EVAL", "EVAL_RO"] {
        let line = format!("{command} return(redis.call('get','read')) 1 declared");
        cache.call(&line).await;
        other.call("SET declared 1").await;
        other.call("SET read 1").await;
        cache.next_is(">2|$10|invalidate|*1|$4|read|").await;
        cache.brings("PING", "+PONG|").await;
    }
}

#[tokio::test]
async fn a_write_of_many_elements_is_broadcast_once() {
    let server = Server::with_defaults().await;
    let (mut cache, mut other) = (server.connect().await, server.connect().await);
    cache.call("HELLO 3").await;
    assert_eq!(cache.call("CLIENT TRACKING ON BCAST").await, Value::ok());
    assert_eq!(other.call("SADD s a b c d").await, Value::Integer(4));
    cache.next_is(">2|$10|invalidate|*1|$1|s|").await;
    cache.brings("PING", "+PONG|").await;
}

#[tokio::test]
async fn the_removal_of_an_expired_key_is_not_broadcast_again() {
    let server = Server::with_defaults().await;
    let (mut cache, mut other) = (server.connect().await, server.connect().await);
    cache.call("HELLO 3").await;
    cache.call("CLIENT TRACKING ON BCAST PREFIX k").await;
    other.call("SUBSCRIBE __keyevent@0__:expired").await;
    cache.call("CONFIG SET notify-keyspace-events Ex").await;
    cache.call("SET k 1 PX 500").await;
    for _write_and_expiry in 0..2 {
        cache.next_is(">2|$10|invalidate|*1|$1|k|").await;
    }
    // This event follows the removal.
    assert_eq!(word(&other.receive().await), "message");
    cache.brings("PING", "+PONG|").await;
}

fn numsub(channel: &'static str, count: i64) -> Value {
    Value::Array(vec![Value::bulk(channel), Value::Integer(count)])
}

#[tokio::test]
async fn what_is_too_long_is_refused() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    for (line, words) in [
        (
            [
                "PUBLISH",
                &"c".repeat(65_537),
                &"x".repeat(64 * 1024 * 1024),
            ],
            "ERR message of 67174401",
        ),
        (
            ["PSUBSCRIBE", "a*", &"p".repeat(16_385)],
            "ERR pattern of 16385",
        ),
    ] {
        peer.send(&request(&line)).await;
        match peer.receive().await {
            Some(Value::Error(text)) => assert!(text.starts_with(words), "{text}"),
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(peer.call("PUBSUB NUMPAT").await, Value::Integer(0));
    assert_eq!(peer.call("PUBSUB CHANNELS").await, bulks(&[]));
}

#[tokio::test]
async fn changes_are_told_when_that_is_wanted() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    peer.brings("PSUBSCRIBE __key*", "*3|$10|psubscribe|$6|__key*|:1|")
        .await;
    let setting = "CONFIG GET notify-keyspace-events";
    assert_eq!(other.call(setting).await, events(""));
    assert_eq!(other.call("SET silent v").await, Value::ok());
    for (letters, shown) in [("KEA", "AKE"), ("g$K", "g$K"), ("EA", "AE")] {
        let set = format!("CONFIG SET notify-keyspace-events {letters}");
        assert_eq!(other.call(&set).await, Value::ok());
        assert_eq!(other.call(setting).await, events(shown));
    }
    let refused =
        "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') - ";
    for (words, why) in [
        ("Q", "Invalid event class character. Use 'Ag$lshzxeKEtmdn'."),
        ("K notify-keyspace-events E", "duplicate parameter"),
    ] {
        let set = format!("CONFIG SET notify-keyspace-events {words}");
        assert_eq!(other.error(&set).await, format!("{refused}{why}"));
    }
    assert_eq!(other.call(setting).await, events("AE"));

    for (line, answer, told) in [
        ("SET a 1", Value::ok(), vec![("set", "a")]),
        (
            "SET b 1 EX 10",
            Value::ok(),
            vec![("set", "b"), ("expire", "b")],
        ),
        (
            "MSET a 1 c 2",
            Value::ok(),
            vec![("set", "a"), ("set", "c")],
        ),
        (
            "RENAME c d",
            Value::ok(),
            vec![("rename_from", "c"), ("rename_to", "d")],
        ),
        ("COPY d e", Value::Integer(1), vec![("copy_to", "e")]),
        (
            "DEL a none d",
            Value::Integer(2),
            vec![("del", "a"), ("del", "d")],
        ),
        ("GET e", Value::bulk("2"), vec![]),
        ("FLUSHALL", Value::ok(), vec![]),
        ("UNLINK none", Value::Integer(0), vec![]),
    ] {
        assert_eq!(other.call(line).await, answer, "{line}");
        for (event, key) in told {
            let channel = format!("__keyevent@0__:{event}");
            let message = bulks(&["pmessage", "__key*", &channel, key]);
            assert_eq!(peer.receive().await, Some(message), "{line}");
        }
        peer.brings("PING y", "*2|$4|pong|$1|y|").await;
    }
    assert_eq!(
        other.call("CONFIG SET notify-keyspace-events KA").await,
        Value::ok()
    );
    assert_eq!(other.call("SET a 1").await, Value::ok());
    let message = bulks(&["pmessage", "__key*", "__keyspace@0__:a", "set"]);
    assert_eq!(peer.receive().await, Some(message));
}

#[tokio::test]
async fn new_and_missed_keys_have_events() {
    let server = Server::with_defaults().await;
    let (mut peer, mut other) = (server.connect().await, server.connect().await);
    peer.call("PSUBSCRIBE __key*").await;
    other.call("CONFIG SET notify-keyspace-events E$mn").await;
    for (line, told) in [
        ("GET a", &[("keymiss", "a")][..]),
        ("SET a 1 XX", &[]),
        ("SET a 1", &[("new", "a"), ("set", "a")]),
        ("INCR a", &[("incrby", "a")]),
        ("MGET a b", &[("keymiss", "b")]),
        ("LPUSHX l x", &[]),
        ("HSET h f v", &[("new", "h")]),
        ("HGET h other", &[]),
        ("RENAME h g", &[("new", "g")]),
        (
            "EVAL return(redis.call('llen','l')) 1 b",
            &[("keymiss", "l")],
        ),
    ] {
        other.call(line).await;
        for (event, key) in told {
            let message = bulks(&[
                "pmessage",
                "__key*",
                &format!("__keyevent@0__:{event}"),
                key,
            ]);
            assert_eq!(peer.receive().await, Some(message), "{line}");
        }
    }
    peer.brings("PING y", "*2|$4|pong|$1|y|").await;
}

#[tokio::test]
async fn the_keys_of_one_command_are_broadcast_together() {
    let server = Server::with_defaults().await;
    let (mut cache, mut other) = (server.connect().await, server.connect().await);
    cache.call("HELLO 3").await;
    cache.call("CLIENT TRACKING ON BCAST").await;
    other.call("MSET a 1 b 2 c 3").await;
    cache.next_is(">2|$10|invalidate|*3|$1|a|$1|b|$1|c|").await;
}

/// An event is published only after its write has succeeded, and events stay in order.
#[tokio::test]
async fn events_wait_for_their_answers_and_keep_their_order() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let mut other = server.connect().await;
    peer.brings(
        "SUBSCRIBE __keyevent@0__:set",
        "*3|$9|subscribe|$18|__keyevent@0__:set|:1|",
    )
    .await;
    let set = "CONFIG SET notify-keyspace-events E$";
    assert_eq!(other.call(set).await, Value::ok());
    other
        .send(b"SET late1 v\r\nSET soon v\r\nSET late2 v\r\n")
        .await;
    server.late.wait_for(2).await;
    peer.brings("PING y", "*2|$4|pong|$1|y|").await;
    server.late.answer(2).await;
    for key in ["late1", "soon", "late2"] {
        assert_eq!(other.receive().await, Some(Value::ok()));
        let message = bulks(&["message", "__keyevent@0__:set", key]);
        assert_eq!(peer.receive().await, Some(message));
    }
}

fn events(letters: &'static str) -> Value {
    Value::Array(vec![
        Value::bulk("notify-keyspace-events"),
        Value::bulk(letters),
    ])
}

/// Commands were let through by their names, which subcommands may have too.
#[tokio::test]
async fn a_subscriber_cannot_run_a_subcommand_that_is_called_reset() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    peer.call("SUBSCRIBE a").await;
    for container in ["slowlog", "latency"] {
        assert_eq!(
            peer.error(&format!("{container} reset")).await,
            format!("ERR Can't execute '{container}|reset': {LISTENING}")
        );
    }
    assert_eq!(peer.call("RESET").await, Value::simple("RESET"));
}

#[tokio::test]
async fn a_message_waits_for_the_write_before_it_while_its_pipeline_goes_on() {
    let server = Server::with_defaults().await;
    let (mut peer, mut listener) = (server.connect().await, server.connect().await);
    listener
        .brings("SUBSCRIBE a", "*3|$9|subscribe|$1|a|:1|")
        .await;
    let pairs = "SET late 1\r\nPUBLISH a 1\r\nSET late 2\r\nPUBLISH a 2\r\n";
    let unanswered = "CLIENT REPLY SKIP\r\nPUBLISH a 3\r\n";
    let script = "EVAL \"return redis.call('PUBLISH', 'a', 4)\" 0\r\n";
    for (last, message) in [(unanswered, "3"), (script, "4")] {
        peer.send([pairs, last].concat().as_bytes()).await;
        server.late.wait_for(2).await;
        listener.brings("PING", "*2|$4|pong|$0||").await;
        server.late.answer_all(2).await;
        for message in ["1", "2", message] {
            assert_eq!(
                listener.receive().await,
                Some(bulks(&["message", "a", message]))
            );
        }
        peer.next_is("+OK|:1|+OK|:1|").await;
    }
}

/// The subscribers would look for the refused write in vain.
#[tokio::test]
async fn a_stopping_node_publishes_no_message_that_follows_a_refused_write() {
    let server = Server::with_defaults().await;
    let (mut peer, mut other) = (server.connect().await, server.connect().await);
    peer.send(b"WAIT 1 0\r\nSET job 1\r\nPUBLISH news job\r\n")
        .await;
    monitoring::await_blocked(&mut other, 1).await;
    server.node.lifecycle().stopping().cancel();
    peer.receive().await;
    for command in ["SET", "PUBLISH"] {
        let reply = peer.receive().await;
        let is_refused = matches!(&reply, Some(Value::Error(text)) if text.starts_with("SHUTDOWN"));
        assert!(is_refused, "{command}: {reply:?}");
    }
}
