//! A data directory of format 7 and a backup of format 3, with swapped databases and a script.

use std::process::Command;

use netdb_resp::Value;

use crate::support::client::text;
use crate::support::{Cluster, Node, call, finish, netdb};

const DIRECTORY: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/slots/data.tar.gz"
);
const BACKUP: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/slots/data.backup"
);

/// The name of the script `return 1`.
const SCRIPT: &str = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db";

fn transfer(command: &str, node: &Node) {
    let client = node.ports.client.to_string();
    let output = finish(&mut netdb([command, "--node", &client, BACKUP]), "");
    assert!(output.status.success(), "{output:?}");
}

fn node(cluster: &Cluster) -> Node {
    let mut node = Node::new("n1", "slots", cluster.directory());
    node.more = vec!["--partitions".to_owned(), "16".to_owned()];
    node
}

fn check(node: &Node) {
    let reads = [
        "LINDEX {q}jobs 1",
        "ZSCORE {q}board ann",
        "DBSIZE",
        "SELECT 3",
        "GET plain",
    ];
    assert_eq!(
        reads.map(|read| text(&call(node, read))),
        ["b", "1.5", "2", "OK", "value"]
    );
}

#[test]
fn the_directory_opens() {
    let cluster = Cluster::new();
    let mut node = node(&cluster);
    std::fs::create_dir_all(node.data()).unwrap();
    let unpacked = Command::new("tar")
        .args(["-xzf", DIRECTORY, "-C"])
        .arg(node.data())
        .status();
    assert!(unpacked.unwrap().success());
    node.start_first();
    check(&node);
    assert_eq!(node.call(&["EVALSHA", SCRIPT, "0"]), Value::Integer(1));
}

#[test]
fn the_backup_is_restored() {
    let cluster = Cluster::new();
    let mut node = node(&cluster);
    node.start_first();
    transfer("restore", &node);
    check(&node);
}
