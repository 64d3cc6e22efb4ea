//! Placement by slots, beside clusters that place by hash.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use netdb_resp::Value;

use crate::support::client::text;
use crate::support::reshard::owners;
use crate::support::{Cluster, LATER, Node, call, eventually, finish, netdb, same};

/// One node, with a number of partitions that does not divide the slots.
fn founded(more: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.more = vec!["--partitions".to_owned(), "7".to_owned()];
    cluster.add_with(more).more.truncate(2);
    cluster
}

fn by_hash() -> Cluster {
    founded(&["--key-placement", "hash"])
}

fn placement(node: &Node) -> String {
    node.status().unwrap()["key_placement"].clone()
}

fn format_of(node: &Node) -> String {
    fs::read_to_string(node.data().join("store/FORMAT")).unwrap()
}

#[track_caller]
fn transfer(command: &str, node: &Node, file: &Path) -> String {
    let client = node.ports.client.to_string();
    let output = finish(netdb([command, "--node", &client]).arg(file), "");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn keys_with_one_tag_lie_together_and_are_scanned_in_small_pages() {
    let mut cluster = founded(&[]);
    let node = &mut cluster.nodes[0];
    let mut keys = BTreeSet::new();
    for n in 0..100 {
        let tagged = format!("{{foo}}:{n}");
        assert_eq!(owners(node, &tagged).0, (12_182 * 7 / 16_384).to_string());
        keys.extend([tagged, format!("plain:{n}")]);
    }
    keys.iter().for_each(|key| node.put(key, "v"));
    node.stop();
    assert_eq!(format_of(node), "netdb data 21\n");
    for lost in ["identity", "store/KEYSPACE"] {
        fs::remove_file(node.data().join(lost)).unwrap();
    }
    node.start();
    let mut cursor = 0_u64;
    while !keys.is_empty() {
        let reply = call(node, &format!("SCAN {cursor} COUNT 5"));
        let Value::Array(reply) = reply else {
            panic!("{reply:?}")
        };
        let [next, Value::Array(page)] = &reply[..] else {
            panic!("{reply:?}")
        };
        cursor = text(next).parse().unwrap();
        assert!(cursor < 1 << 53 && page.len() <= 10, "{reply:?}");
        assert!(page.iter().all(|key| keys.remove(&text(key))), "{reply:?}");
    }
}

#[test]
fn an_older_cluster_keeps_its_placement_and_new_nodes_follow_it() {
    let mut cluster = by_hash();
    cluster.nodes[0].put("key", "value");
    assert_eq!(placement(cluster.add()), "hash");
    let mut other = cluster.prepare();
    other.more.push("--key-placement=slots".to_owned());
    let said = other.start_or_refusal().expect("a refusal");
    assert!(said.contains("key placement is"), "{said}");

    let mut early = cluster.prepare();
    let seed = &mut cluster.nodes[0];
    seed.stop();
    seed.more.push("--key-placement=slots".to_owned());
    let said = seed.start_or_refusal().expect("a refusal");
    assert!(said.contains("key placement is hash, not slots"), "{said}");
    seed.more.pop();

    // While its seed is down, a new node can only guess.
    early.start();
    assert_eq!(placement(&early), "slots");
    seed.start();
    eventually("the key", LATER, || {
        same(early.get("key")?.as_deref(), Some("value"))
    });
    assert_eq!(placement(&early), "hash");
    assert_eq!(format_of(&early), "netdb data 20\n");
}

#[test]
fn a_backup_carries_the_data_over_to_the_other_placement() {
    let (old, mut new, back) = (by_hash(), founded(&[]), by_hash());
    new.add();
    let file = |name| old.directory().join(name);
    let (from, to, long) = (&old.nodes[0], &new.nodes[0], "x".repeat(100_000));
    (0..20).for_each(|n| from.put(&format!("{{tag}}{n}"), &long));
    let writes = "SET based 40,INCRBY based 2,INCRBY bare 5,INCR ends,EXPIREAT ends 4000000000,\
                  SADD set a b,EXPIREAT set 4000000000,HSET hash f v,HINCRBY hash n 3,SET gone 1,\
                  RPUSH list a b c,ZADD scores 1 a,ZINCRBY scores 2 a,ZINCRBY scores 5 b";
    writes.split(',').for_each(|line| drop(call(from, line)));
    let assert_same = |node: &Node| {
        let reads = "DBSIZE,MGET based bare ends gone,STRLEN {tag}7,EXPIRETIME ends,\
                     EXPIRETIME set,SMEMBERS set,HGETALL hash,LRANGE list 0 -1,\
                     ZRANGE scores 0 -1 WITHSCORES";
        for line in reads.split(',') {
            eventually(line, LATER, || same(call(node, line), call(from, line)));
        }
    };
    transfer("backup", from, &file("first"));
    let said = transfer("restore", to, &file("first"));
    assert!(said.contains("placed by slots here"), "{said}");
    new.nodes.iter().for_each(assert_same);

    for node in [from, to] {
        call(node, "DEL gone");
    }
    let said = transfer("restore", to, &file("first"));
    assert!(said.contains(" 0 values taken in"), "{said}");

    // A later backup wins, and counts nothing twice.
    let count = |node| ["INCR based", "INCR bare", "INCR ends"].map(|line| call(node, line));
    count(from);
    transfer("backup", from, &file("second"));
    transfer("restore", to, &file("second"));
    assert_same(to);
    assert_eq!(count(to), count(from));

    transfer("backup", to, &file("slots"));
    assert!(
        fs::read(file("slots"))
            .unwrap()
            .starts_with(b"netdb backup\r\n\x07\0")
    );
    transfer("restore", &back.nodes[0], &file("slots"));
    assert_same(&back.nodes[0]);
}
