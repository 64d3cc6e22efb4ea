//! Commands that reach other clients: pauses, the end of a wait, and shard channels.

use std::time::{Duration, Instant};

use super::transcripts::RawClient;
use crate::support::{Cluster, LATER, eventually, same};

fn clients<const N: usize>(cluster: &Cluster, nodes: [usize; N]) -> [RawClient; N] {
    nodes.map(|n| RawClient::open(cluster.nodes[n].ports.client))
}

#[test]
fn a_pause_holds_back_commands_of_one_node_until_it_ends() {
    let cluster = Cluster::start(2);
    let [mut operator, mut writer, mut batch, mut other] = clients(&cluster, [0, 0, 0, 1]);
    batch.call("MULTI");
    batch.call("SET b 1");
    assert_eq!(operator.call("CLIENT PAUSE 600000 WRITE"), "+OK");
    assert_eq!(operator.call("CLIENT PAUSE 0 WRITE"), "+OK");
    batch.send("EXEC");
    assert_eq!(writer.call("GET a\r\nSET a 1\r\nGET a"), "$-1");
    assert_eq!(other.call("SET c 1"), "+OK");
    cluster.nodes[0].await_value("c", Some("1"));
    assert_eq!(operator.call("EXISTS a b"), ":0");
    assert_eq!(operator.call("CLIENT PAUSE 600000 ALL"), "+OK");
    assert_eq!(operator.call("CLIENT UNPAUSE"), "+OK");
    assert_eq!([writer.reply(), writer.reply()], ["+OK", "$1 1"]);
    assert_eq!(batch.reply(), "*1 +OK");

    let begun = Instant::now();
    assert_eq!(operator.call("CLIENT PAUSE 50"), "+OK");
    assert_eq!(writer.call("PING"), "+PONG");
    assert!(begun.elapsed() >= Duration::from_millis(50));
}

#[test]
fn an_unblocked_client_takes_nothing() {
    let cluster = Cluster::start(1);
    let [mut operator, mut worker] = clients(&cluster, [0, 0]);
    let unblock = format!("CLIENT UNBLOCK {}", &worker.call("CLIENT ID")[1..]);
    for (how, reply) in [("TIMEOUT", "*-1"), ("ERROR", "-UNBLOCKED")] {
        assert_eq!(worker.call("BLPOP jobs 0.001"), "*-1");
        assert_eq!(operator.call(&unblock), ":0");
        worker.send("BLPOP jobs 0");
        eventually("the wait", LATER, || {
            same(operator.call(&format!("{unblock} {how}")).as_str(), ":1")
        });
        assert_eq!(worker.reply().split(' ').next(), Some(reply));
    }
    assert_eq!(operator.call("RPUSH jobs a"), ":1");
    assert!(
        operator
            .call("DEBUG OBJECT jobs")
            .contains(" encoding:listpack ")
    );
    assert_eq!(operator.call("BLPOP jobs 0"), "*2 $4 jobs $1 a");
}

#[test]
fn shard_channels_reach_other_nodes_and_have_names_of_their_own() {
    let cluster = Cluster::start(2);
    let [mut far, mut near, mut sharded, mut plain] = clients(&cluster, [0, 1, 1, 1]);
    sharded.call("SSUBSCRIBE a");
    plain.call("PSUBSCRIBE *");
    assert_eq!(near.call("PUBSUB SHARDCHANNELS"), "*1 $1 a");
    assert_eq!(near.call("PUBSUB SHARDNUMSUB a"), "*2 $1 a :1");
    assert_eq!(near.call("PUBSUB CHANNELS"), "*0");
    for command in ["SPUBLISH a 1", "PUBLISH a 2", "SPUBLISH a 3"] {
        assert_eq!(far.call(command), ":1");
    }
    assert_eq!(sharded.reply(), "*3 $8 smessage $1 a $1 1");
    assert_eq!(sharded.reply(), "*3 $8 smessage $1 a $1 3");
    assert_eq!(plain.reply(), "*4 $8 pmessage $1 * $1 a $1 2");

    assert_eq!(near.call("ACL SETUSER u on >secret +@all &a"), "+OK");
    assert_eq!(near.call("AUTH u secret"), "+OK");
    assert_eq!(near.call("SPUBLISH a 4"), ":1");
    for command in ["SPUBLISH b 4", "SSUBSCRIBE a b"] {
        assert!(near.call(command).starts_with("-NOPERM"), "{command}");
    }
}
