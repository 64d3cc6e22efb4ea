//! Small hashes and sets show their elements in the order in which they were added, as in Redis.

use super::members::two_servers;
use super::*;

async fn run(peer: &mut Peer, lines: &[&str]) {
    for line in lines {
        let reply = peer.call(line).await;
        assert!(!matches!(reply, Value::Error(_)), "{line}: {reply:?}");
    }
}

async fn check(peer: &mut Peer, line: &str, words: &str) {
    let words: Vec<_> = words.split(' ').collect();
    assert_eq!(peer.call(line).await, bulks(&words), "{line}");
}

#[tokio::test]
async fn a_field_keeps_its_place_until_it_is_deleted() {
    let server = Server::with_defaults().await;
    let peer = &mut server.connect().await;
    let adding = ["HSET h z 1 y 2 x 3 z 4", "HINCRBY h w 5", "HSETNX h v 6"];
    run(peer, &adding).await;
    run(peer, &["HSETEX h EX 99 FIELDS 2 u 7 t 8"]).await;
    let all = "z 4 y 2 x 3 w 5 v 6 u 7 t 8";
    check(peer, "HGETALL h", all).await;
    let page = Value::Array(vec![Value::bulk("0"), peer.call("HGETALL h").await]);
    assert_eq!(peer.call("HSCAN h 0 COUNT 2").await, page);
    for change in [
        "HSET h y text",
        "HINCRBY h w 1",
        "HINCRBY h z 1",
        "HEXPIRE h 99 FIELDS 3 w y z",
        "HSETEX h EX 99 FIELDS 1 x 0",
        "HPERSIST h FIELDS 1 u",
    ] {
        run(peer, &[change]).await;
        check(peer, "HKEYS h", "z y x w v u t").await;
    }
    run(peer, &["HDEL h z", "HSET h s 1 z 1 v 1"]).await;
    check(peer, "HKEYS h", "y x w v u t s z").await;
    let copying = ["HSET a x 1 y 2", "HSET b y 1 x 2", "COPY a b REPLACE"];
    run(peer, &copying).await;
    run(peer, &["RENAME b c", "COPY h d"]).await;
    check(peer, "HKEYS c", "x y").await;
    check(peer, "HKEYS d", "y x w v u t s z").await;
}

/// BullMQ pages through the children of a job in this way.
#[tokio::test]
async fn a_small_hash_with_a_long_field_is_scanned_in_pages() {
    let server = Server::with_defaults().await;
    let peer = &mut server.connect().await;
    run(peer, &[&format!("HSET h a 1 b 2 {} 3", "c".repeat(65))]).await;
    let (mut cursor, mut lengths) = ("0".to_owned(), Vec::new());
    while lengths.is_empty() || cursor != "0" {
        let reply = peer
            .call(&format!("HSCAN h {cursor} COUNT 2 NOVALUES"))
            .await;
        let Value::Array(parts) = &reply else {
            panic!("{reply:?}");
        };
        let [Value::Bulk(next), Value::Array(fields)] = &parts[..] else {
            panic!("{reply:?}");
        };
        cursor = String::from_utf8_lossy(next).into_owned();
        lengths.push(fields.len());
    }
    assert_eq!(lengths, [2, 1]);
}

#[tokio::test]
async fn an_expired_field_that_is_added_again_comes_last() {
    let server = Server::with_defaults().await;
    let peer = &mut server.connect().await;
    run(peer, &["HSET h a 1 b 1 c 1", "HPEXPIRE h 1 FIELDS 2 a b"]).await;
    run(peer, &["HSET k a 1 b 1 c 1", "PEXPIRE k 1"]).await;
    while peer.call("HLEN h").await != Value::Integer(1) {}
    while peer.call("EXISTS k").await != Value::Integer(0) {}
    run(peer, &["HINCRBY h b 1", "HSET h a 1"]).await;
    run(peer, &["HSET k c 1", "HINCRBY k b 1", "HSET k a 1"]).await;
    check(peer, "HKEYS h", "c b a").await;
    check(peer, "HKEYS k", "c b a").await;
}

#[tokio::test]
async fn pipelines_and_scripts_add_in_order_on_every_node() {
    let [one, two] = two_servers().await;
    for (key, writer, reader) in [("a", &one, &two), ("b", &two, &one)] {
        let (writer, reader) = (&mut writer.connect().await, &mut reader.connect().await);
        let script = "EVAL \"for n=ARGV[1],ARGV[1]-9,-1 do redis.call('hset',KEYS[1],n,0) \
                      redis.call('hincrby',KEYS[1],512,1) end \
                      return redis.call('hkeys',KEYS[1])[513-ARGV[1]]==ARGV[1]\" 1";
        let line = |n: usize| match n % 64 {
            0 => format!("{script} {key} {n}\n"),
            1..=54 => format!("HSET {key} {n} 0\n"),
            _ => String::new(),
        };
        let lines: String = (1..=512).rev().map(line).collect();
        let replies = ":1\r\n".repeat(lines.lines().count());
        writer.expect(&lines, &replies).await;
        let names: Vec<_> = (1..=512).rev().map(|n| n.to_string()).collect();
        check(reader, &format!("HKEYS {key}"), &names.join(" ")).await;
    }
}

#[tokio::test]
async fn a_small_set_is_in_the_order_of_its_additions_or_of_its_numbers() {
    let server = Server::with_defaults().await;
    let peer = &mut server.connect().await;
    let adding = ["SADD s z 10 x", "SADD s 2 z", "SADD n 10 -3 2"];
    run(peer, &adding).await;
    check(peer, "SMEMBERS s", "z 10 x 2").await;
    check(peer, "SMEMBERS n", "-3 2 10").await;
    let page = Value::Array(vec![Value::bulk("0"), bulks(&["-3", "2", "10"])]);
    assert_eq!(peer.call("SSCAN n 0").await, page);
}

#[tokio::test]
async fn a_hash_that_is_migrated_keeps_its_order() {
    let (one, two) = (Server::with_defaults().await, Server::with_defaults().await);
    let migrate = format!("MIGRATE 127.0.0.1 {} h 0 9000", two.addr.port());
    run(&mut one.connect().await, &["HSET h z 1 a 2 m 3", &migrate]).await;
    check(&mut two.connect().await, "HKEYS h", "z a m").await;
}
