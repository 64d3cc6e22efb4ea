//! A data directory whose totals have format 6, and whose sets and hashes lack the mix of their elements.

use netdb_resp::Value;

use super::large::{node, start_from};
use crate::support::client::text;
use crate::support::{Cluster, LATER, Node, call, eventually, finish, netdb, same};

/// It has the keys that [`fill`] writes.
const SAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/weights/slots.tar.gz"
);

/// `count` words, in each of which its number replaces `#`.
fn numbered(count: usize, word: &str) -> String {
    Vec::from_iter((0..count).map(|n| word.replace('#', &n.to_string()))).join(" ")
}

fn fill(node: &Node) {
    for (key, count) in [("job", 9), ("session", 9), ("large", 520)] {
        let (long, short) = ("x".repeat(200), numbered(count, "f# v"));
        call(node, &format!("HSET {key} data {long} {short}"));
    }
    call(node, &format!("SADD tags {}", numbered(200, "t#")));
}

fn counted(node: &Node) -> Result<u64, String> {
    let info = text(&call(node, "INFO memory"));
    let bytes = |line: &str| line.strip_prefix("maxmemory_used:")?.parse().ok();
    info.lines().find_map(bytes).ok_or(info.clone())
}

#[test]
fn earlier_weights_are_counted_again_and_follow_every_change() {
    let (old, new) = (Cluster::new(), Cluster::new());
    let mut nodes = [start_from(&old, "slots", SAMPLE), node(&new, "slots")];
    nodes[1].start_first();
    fill(&nodes[1]);
    for line in [
        "CONFIG SET maxmemory 1gb",
        "HSET job one more",
        "HDEL job data",
        "HDEL large f0",
        &format!("HDEL large {}", numbered(20, "f#")),
        "SREM tags t0",
        "DEL tags",
    ] {
        assert_eq!(call(&nodes[0], line), call(&nodes[1], line));
        eventually(line, LATER, || {
            same(counted(&nodes[0])?, counted(&nodes[1])?)
        });
    }
    let sampled = &mut nodes[0];
    assert!(sampled.stop().success());
    let verified = finish(netdb(["verify"]).arg(sampled.data()), "");
    assert!(verified.status.success(), "{verified:?}");
    sampled.start();
    assert_eq!(call(sampled, "DEL job session large"), Value::Integer(3));
    eventually("nothing counts", LATER, || same(counted(sampled), Ok(0)));
}
