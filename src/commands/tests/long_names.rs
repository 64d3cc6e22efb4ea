//! Keys, members and fields of megabytes, and values that an operator has allowed to be longer.

use netdb_core::object::VALUE_BYTES_MAX;

use super::*;

/// Names of a megabyte that differ only at their end, in ascending order. Together they are more
/// than one read takes.
fn megabytes() -> Vec<String> {
    let name = |n| format!("{}{n}", "x".repeat(1024 * 1024));
    (0..6).map(name).collect()
}

async fn ask(peer: &mut Peer, words: &[&str]) -> Value {
    peer.send(&request(words)).await;
    peer.receive().await.expect("a reply")
}

/// Whether a reply is an array of these names. They are too long to print.
fn lists(reply: &Value, names: &[String]) -> bool {
    let bulks = names.iter().map(|name| Value::bulk(name.clone()));
    *reply == Value::Array(bulks.collect())
}

#[tokio::test]
async fn long_members_keep_their_order() {
    let server = Server::with_defaults().await;
    let peer = &mut server.connect().await;
    // With its score, the second is the first whose length does not fit two bytes.
    let mut members = [65_526, 65_527, 65_528]
        .map(|length| "x".repeat(length))
        .to_vec();
    members.extend(megabytes().into_iter().take(3));
    for at in [4, 0, 5, 2, 1, 3] {
        assert_eq!(
            ask(peer, &["ZADD", "z", "1", &members[at]]).await,
            Value::Integer(1)
        );
    }
    assert!(lists(&peer.call("ZRANGE z 0 -1").await, &members));
    assert_eq!(
        ask(peer, &["ZRANK", "z", &members[4]]).await,
        Value::Integer(4)
    );
    assert_eq!(
        ask(peer, &["ZREM", "z", &members[0]]).await,
        Value::Integer(1)
    );
    let Value::Bulk(dump) = peer.call("DUMP z").await else {
        panic!("no payload");
    };
    let (words, mut restore): ([&[u8]; 4], _) =
        ([b"RESTORE", b"copy", b"0", &dump], BytesMut::new());
    encode_request(&words, &mut restore);
    peer.send(&restore).await;
    assert_eq!(peer.receive().await, Some(Value::ok()));
    assert!(lists(&peer.call("ZRANGE copy 0 -1").await, &members[1..]));
}

#[tokio::test]
async fn members_that_fill_several_reads_are_all_found_and_deleted() {
    let server = Server::with_defaults().await;
    let (peer, members) = (&mut server.connect().await, megabytes());
    for key in ["deleted", "flushed"] {
        let words = ["SADD", key]
            .into_iter()
            .chain(members.iter().map(String::as_str));
        assert_eq!(
            ask(peer, &words.collect::<Vec<_>>()).await,
            Value::Integer(6)
        );
    }
    let Value::Array(mut found) = peer.call("SMEMBERS deleted").await else {
        panic!("no members");
    };
    found.sort_by_key(|member| member.as_bytes().and_then(|bytes| bytes.last().copied()));
    assert!(lists(&Value::Array(found), &members));
    assert_eq!(peer.call("DEL deleted").await, Value::Integer(1));
    assert_eq!(peer.call("SCARD deleted").await, Value::Integer(0));
    assert_eq!(peer.call("FLUSHALL").await, Value::ok());
    assert_eq!(peer.call("SCARD flushed").await, Value::Integer(0));
}

#[tokio::test]
async fn keys_fields_groups_and_consumers_may_be_long() {
    let server = Server::with_defaults().await;
    let peer = &mut server.connect().await;
    let [key, name] = ["k", "n"].map(|letter| letter.repeat(70_000));
    assert_eq!(ask(peer, &["SET", &key, "v"]).await, Value::ok());
    assert!(lists(
        &peer.call("KEYS k*").await,
        std::slice::from_ref(&key)
    ));
    assert_eq!(ask(peer, &["DEL", &key]).await, Value::Integer(1));
    assert_eq!(
        ask(peer, &["HSET", &key, &name, "v"]).await,
        Value::Integer(1)
    );
    assert_eq!(ask(peer, &["HGET", &key, &name]).await, Value::bulk("v"));
    peer.call("XADD s 1-1 field value").await;
    assert_eq!(
        ask(peer, &["XGROUP", "CREATE", "s", &name, "0"]).await,
        Value::ok()
    );
    ask(
        peer,
        &["XREADGROUP", "GROUP", &name, &key, "STREAMS", "s", ">"],
    )
    .await;
    assert_eq!(
        ask(peer, &["XACK", "s", &name, "1-1"]).await,
        Value::Integer(1)
    );
}

#[tokio::test]
async fn an_operator_allows_longer_values() {
    let server = Server::with_defaults().await;
    let peer = &mut server.connect().await;
    let lengthen = format!("SETRANGE key {VALUE_BYTES_MAX} x");
    let length = Value::Integer(VALUE_BYTES_MAX as i64 + 1);
    assert_eq!(peer.call(&lengthen).await, length);
    let read = "EVAL return(#redis.call('GET','key')) 0";
    assert!(peer.error(read).await.contains("too long"));
    assert_eq!(
        peer.call("CONFIG SET proto-max-bulk-len 73mb").await,
        Value::ok()
    );
    assert_eq!(peer.call(read).await, length);
    let beyond = format!("SETRANGE key {} x", 513 * 1024 * 1024);
    assert!(peer.error(&beyond).await.contains("too long"));
}

#[tokio::test]
async fn a_job_stays_if_its_script_cannot_put_it_elsewhere() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    peer.call("RPUSH jobs job").await;
    let script = "redis.call('xadd','s','*','j',redis.call('lpop','jobs'):rep(1e3):rep(6e3))";
    peer.error(&format!("EVAL {script} 0")).await;
    assert_eq!(peer.call("LPOP jobs").await, Value::bulk("job"));
}
