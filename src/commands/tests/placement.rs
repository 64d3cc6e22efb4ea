//! Placement and its changes on a real node.

use super::*;

async fn fields(peer: &mut Peer, line: &str) -> Vec<(Value, Value)> {
    let value = peer.call(line).await;
    value.into_pairs().unwrap_or_else(|| panic!("{line}"))
}

#[tokio::test]
async fn a_node_alone_shows_where_its_keys_are() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    peer.call("SET four value").await;
    for protocol in [Protocol::Resp2, Protocol::Resp3] {
        peer.call(&format!("HELLO {}", protocol.number())).await;
        let placed = fields(&mut peer, "NETDB PLACEMENT").await;
        assert_eq!(field(&placed, "partitions"), &Value::Integer(16));
        let owners = fields(&mut peer, "NETDB OWNERS four").await;
        let explained = fields(&mut peer, "NETDB.EXPLAIN four").await;
        assert_eq!(field(&owners, "partition"), field(&explained, "partition"));
        assert_eq!(field(&owners, "owners"), field(&explained, "owners"));
        assert_eq!(field(&explained, "type"), &Value::bulk("string"));
        let hash = format!("{:016x}", server.node.operator().owners(b"four").hash);
        assert_eq!(field(&explained, "hash"), &Value::bulk(hash));
        let Value::Array(replicas) = field(&explained, "replicas") else {
            panic!("replicas");
        };
        let replica = replicas[0].clone().into_pairs().unwrap();
        assert_eq!(field(&replica, "name"), &Value::bulk("one"));
        assert_eq!(field(&replica, "error"), &Value::Null);
        let other = fields(&mut peer, "NETDB.EXPLAIN other").await;
        assert_eq!(field(&other, "type"), &Value::bulk("none"));

        let moving = fields(&mut peer, "NETDB REBALANCE").await;
        assert_eq!(field(&moving, "to_move"), &Value::Integer(0));
        let replicas = fields(&mut peer, "NETDB REPLICAS").await;
        assert_eq!(field(&replicas, "count"), &Value::Integer(3));
        let plan = fields(&mut peer, "NETDB PLAN REPLICAS 2").await;
        assert_eq!(field(&plan, "copies"), &Value::Integer(0));
        let plan = fields(&mut peer, "NETDB PLAN JOIN a ZONE z WEIGHT 50").await;
        assert_eq!(field(&plan, "copies"), &Value::Integer(16));
    }
    let refusal = peer.error("NETDB PLAN LEAVE nobody").await;
    assert!(refusal.starts_with("ERR nobody: "), "{refusal}");
    for out_of_range in ["0", "17", "-1", "300"] {
        for command in ["REPLICAS", "PLAN REPLICAS"] {
            let refusal = peer.error(&format!("NETDB {command} {out_of_range}")).await;
            assert_eq!(refusal, "ERR a partition has 1 to 16 replicas");
        }
    }
    let refusal = peer.error("NETDB REPLICAS 3 now").await;
    assert_eq!(refusal, "ERR syntax error");
    assert_eq!(peer.call("NETDB REPLICAS 2").await, Value::ok());
}

#[tokio::test]
async fn leaving_and_removing_are_refused_in_words() {
    let server = Server::with_defaults().await;
    let mut peer = server.connect().await;
    let refusal = peer.error("NETDB LEAVE").await;
    assert!(
        refusal.starts_with("ERR this node is the last"),
        "{refusal}"
    );
    assert_eq!(peer.error("NETDB LEAVE NOW").await, "ERR syntax error");
    assert_eq!(peer.error("NETDB LEAVE FORCE x").await, "ERR syntax error");
    let refusal = peer.error("NETDB LEAVE CANCEL").await;
    assert_eq!(refusal, "ERR this node is not leaving");
    let second = server.second_node().await;
    let refusal = peer.error("NETDB REMOVE two").await;
    assert!(refusal.contains("is alive"), "{refusal}");
    second.lifecycle().shutdown().await;
    assert_eq!(peer.call("NETDB REMOVE two").await, Value::ok());
    let wrong = peer.error("NETDB REMOVE founder now").await;
    assert_eq!(wrong, "ERR syntax error");
    let refusal = peer.error("NETDB REMOVE three").await;
    assert_eq!(refusal, "ERR there is no such member");
    let refusal = peer.error("NETDB REMOVE three ACCEPTLOSS").await;
    assert_eq!(refusal, "ERR there is no such member");
    let refusal = peer.error("NETDB REMOVE one").await;
    assert!(refusal.contains("netdb leave"), "{refusal}");
    let Value::Array(help) = peer.call("NETDB HELP").await else {
        panic!("help");
    };
    let line = "PLAN [JOIN name [REGION region] [ZONE zone] [WEIGHT weight] [JOIN name [REGION region] [ZONE zone] [WEIGHT weight] ...]] [LEAVE name [LEAVE name ...]] [REPLICAS count]";
    assert!(help.contains(&Value::simple(line)), "{help:?}");
    assert_eq!(peer.call("NETDB LEAVE FORCE").await, Value::ok());
}
