//! A string with pages, in data directories and backups.

use std::fs;
use std::process::Command;

use netdb_resp::Value;

use crate::support::{Cluster, Node, SOON, call, netdb, succeeds};

const SAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/samples/pages");

/// Each sample with the offset of its string's end. `data` has the formats 15 and 11, and `growing` 19 and
/// 11. `equal` has 21 and 15, in which that offset belongs to another page.
const ENDS: [(&str, u32); 3] = [("data", 5_000_000), ("growing", END), ("equal", END)];
const END: u32 = 5_003_000;

fn node(cluster: &Cluster) -> Node {
    let mut node = Node::new("n1", "pages", cluster.directory());
    node.more = ["--partitions", "8"].map(str::to_owned).to_vec();
    node
}

fn fill(node: &Node) {
    call(node, "SET k begin");
    call(node, &format!("SETRANGE k {END} end"));
    call(node, "EXPIREAT k 4102444800");
}

fn check(node: &Node, end: u32) {
    assert_eq!(call(node, "GETRANGE k 0 5"), Value::bulk("begin\0"));
    call(node, "APPEND k s");
    let tail = call(node, &format!("GETRANGE k {} -1", end - 1));
    assert_eq!(tail, Value::bulk("\0ends"));
    assert_eq!(call(node, "EXPIRETIME k"), Value::Integer(4_102_444_800));
    assert_eq!(call(node, "DBSIZE"), Value::Integer(1));
}

fn transfer(command: &str, node: &Node, file: &str) {
    let client = node.ports.client.to_string();
    succeeds(&mut netdb([command, "--node", &client, file]), SOON);
}

#[test]
fn the_samples_are_read() {
    for (name, end) in ENDS {
        read_sample(name, end);
    }
}

fn read_sample(name: &str, end: u32) {
    let cluster = Cluster::new();
    let mut opened = node(&cluster);
    fs::create_dir_all(opened.data()).unwrap();
    let mut tar = Command::new("tar");
    tar.args(["-xzf", &format!("{SAMPLES}/{name}.tar.gz"), "-C"]);
    succeeds(tar.arg(opened.data()), SOON);
    opened.start_first();
    check(&opened, end);

    // With another placement of keys, the restore gives all rows new dots.
    for placement in ["slots", "hash"] {
        let cluster = Cluster::new();
        let mut restored = node(&cluster);
        (restored.more).extend(["--key-placement", placement].map(str::to_owned));
        restored.start_first();
        transfer("restore", &restored, &format!("{SAMPLES}/{name}.backup"));
        check(&restored, end);
    }
}

#[test]
fn only_a_backup_with_pages_gets_a_format_that_earlier_releases_refuse() {
    let cluster = Cluster::start(1);
    let format_now = |name| {
        let file = cluster.directory().join(name);
        transfer("backup", &cluster.nodes[0], file.to_str().unwrap());
        let bytes = fs::read(file).unwrap();
        bytes[bytes.iter().position(|byte| *byte == b'\n').unwrap() + 1]
    };
    assert_eq!(format_now("before"), 7);
    fill(&cluster.nodes[0]);
    assert_eq!(format_now("after"), 15);
}

#[test]
#[ignore = "writes the samples"]
fn record() {
    let cluster = Cluster::new();
    let mut node = node(&cluster);
    node.start_first();
    fill(&node);
    fs::create_dir_all(SAMPLES).unwrap();
    transfer("backup", &node, &format!("{SAMPLES}/equal.backup"));
    node.stop();
    let mut tar = Command::new("tar");
    tar.args([
        "--owner=0",
        "--group=0",
        "-Sczf",
        &format!("{SAMPLES}/equal.tar.gz"),
        "-C",
    ]);
    succeeds(tar.arg(node.data()).arg("."), SOON);
}
