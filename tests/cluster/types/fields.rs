//! Fields of hashes that expire, on whole nodes.

use netdb_resp::Value;

use super::ordered::{ROUNDS, ask, await_all, check_merges, joined, race};
use crate::cluster::commands::transcripts::RawClient;
use crate::support::reshard::settled_cluster;
use crate::support::{Cluster, call, finish, netdb};

/// The first millisecond of the year 2100.
const END: &str = "4102444800000";

#[test]
fn writes_that_did_not_see_each_other_merge_as_the_manual_says() {
    check_merges("Concurrent writes of fields that expire", |_| {
        let read = "EVAL return{redis.call('HGET',KEYS[1],'f'),math.ceil(redis.call('HTTL',KEYS[1],'FIELDS',1,'f')[1]/1000)*1000} 1 k";
        ("HSETEX k EX 1000 FIELDS 1 f 1", read)
    });
}

#[test]
fn one_caller_wins_and_expired_fields_go_on_every_node() {
    let cluster = settled_cluster(3, 2);
    for contested in ["HSETEX h FNX FIELDS 1 # 1", "HEXPIRE h 900 NX FIELDS 1 #"] {
        let won = race(&cluster, |_, round| {
            contested.replace('#', &round.to_string())
        });
        assert_eq!(won.iter().sum::<usize>(), ROUNDS, "{contested}");
    }
    for node in &cluster.nodes {
        ask(node, "CONFIG SET notify-keyspace-events Egh");
    }
    let node = &cluster.nodes[0];
    let mut subscriber = RawClient::open(node.ports.client);
    subscriber.call("SUBSCRIBE __keyevent@0__:hexpired");
    subscriber.call("SUBSCRIBE __keyevent@0__:del");
    ask(node, "HSETEX brief PX 900 FIELDS 1 f v");
    for event in [":hexpired $5 brief", ":del $5 brief"] {
        let message = subscriber.reply();
        assert!(message.ends_with(event), "{message}");
    }
    ask(
        node,
        &format!("HPEXPIRE h 50 FIELDS {} {}", ROUNDS - 1, joined(1..ROUNDS)),
    );
    for (read, expected) in [
        ("HLEN h", "1"),
        ("HSCAN h 0", "0 0 1"),
        ("HRANDFIELD h 5", "0"),
        ("HTTL h FIELDS 1 1", "-2"),
        ("KEYS *", "h"),
        ("DBSIZE", "1"),
    ] {
        await_all(&cluster, read, expected);
    }
}

#[test]
fn the_expiries_of_many_fields_go_wherever_their_hash_goes() {
    let mut clusters = [Cluster::start(1), Cluster::start(1)];
    let old = &mut clusters[0].nodes[0];
    let fields = joined((0..600).flat_map(|n| [n, n]));
    ask(old, "HSET h 599 first plain v");
    for (condition, reply, length) in [("FNX ", "0", "2"), ("FXX ", "0", "2"), ("", "1", "601")] {
        assert_eq!(
            ask(
                old,
                &format!("HSETEX h {condition}PXAT {END} FIELDS 600 {fields}")
            ),
            reply
        );
        assert_eq!(ask(old, "HLEN h"), length);
    }
    old.stop();
    old.start();
    let [old, new] = clusters.each_ref().map(|cluster| &cluster.nodes[0]);
    let explained = ask(old, "NETDB.EXPLAIN h");
    assert!(
        explained.contains(&format!("next_field_ends_at_ms {END}")),
        "{explained}"
    );
    assert!(ask(old, "INFO keyspace").contains("keys=1,expires=0"));

    for (key, out, back) in [
        ("exported", &["export", "--field-expiry"][..], "import"),
        ("saved", &["backup"], "restore"),
    ] {
        let path = old.data().with_file_name(key);
        assert_eq!(
            ask(old, &format!("RENAME {} {key}", ask(old, "KEYS *"))),
            "OK"
        );
        for (command, node) in [(out, old), (&[back], new)] {
            let client = node.ports.client.to_string();
            let output = finish(netdb(command).args(["--node", &client]).arg(&path), "");
            assert!(output.status.success(), "{output:?}");
        }
    }
    let dump = call(old, "DUMP saved");
    let restore = [&b"RESTORE"[..], b"restored", b"0", dump.as_bytes().unwrap()];
    assert_eq!(new.try_call_bytes(&restore), Ok(Value::ok()));
    ask(old, "COPY saved h");
    let port = new.ports.client.port();
    assert_eq!(
        ask(old, &format!("MIGRATE 127.0.0.1 {port} h 0 60000 COPY")),
        "OK"
    );
    let names = joined(0..600);
    for key in ["restored", "h", "saved", "exported"] {
        let ends = ask(new, &format!("HPEXPIRETIME {key} FIELDS 601 plain {names}"));
        assert!(
            ends == format!("-1 {}", joined([END; 600])),
            "{key}: {ends}"
        );
        assert_eq!(
            ask(new, &format!("HGETDEL {key} FIELDS 600 {names}")),
            names
        );
    }
}
