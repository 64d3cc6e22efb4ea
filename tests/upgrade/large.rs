//! Long names and the order of fields, in data directories of formats 8 and 9 and in backups of
//! formats 4 and 5.

use std::fs;
use std::path::Path;
use std::process::Command;

use netdb_resp::Value;

use super::arriving::unpack;
use crate::support::{Cluster, Node, finish, netdb};

/// Each key placement with the format that its directory gets, and that of a new backup.
const PLACEMENTS: [(&str, u8, u8); 2] = [("hash", 20, 6), ("slots", 21, 7)];

/// A directory, with a backup of it inside.
fn sample(placement: &str) -> String {
    let root = env!("CARGO_MANIFEST_DIR");
    format!("{root}/tests/samples/large/{placement}.tar.gz")
}

pub fn node(cluster: &Cluster, placement: &str) -> Node {
    let mut node = Node::new("n1", "large", cluster.directory());
    let more = ["--partitions", "4", "--key-placement", placement];
    node.more = more.map(str::to_owned).to_vec();
    node
}

/// Starts a node on the directory in an archive.
pub fn start_from(cluster: &Cluster, placement: &str, archive: &str) -> Node {
    let mut node = node(cluster, placement);
    fs::create_dir_all(node.data()).unwrap();
    let unpacked = Command::new("tar")
        .args(["-xzf", archive, "-C"])
        .arg(node.data())
        .status();
    assert!(unpacked.unwrap().success());
    node.start_first();
    node
}

fn transfer(command: &str, node: &Node, file: &Path) {
    let client = node.ports.client.to_string();
    let output = finish(netdb([command, "--node", &client]).arg(file), "");
    assert!(output.status.success(), "{output:?}");
}

fn long(end: &str) -> String {
    "x".repeat(70_000) + end
}

pub fn format_of(node: &Node) -> String {
    fs::read_to_string(node.data().join("store/FORMAT")).unwrap()
}

fn check(node: &Node, format: u8) {
    assert_eq!(format_of(node), format!("netdb data {format}\n"));
    assert_eq!(node.call(&["GET", &long("key")]), Value::bulk("value"));
    let members = node.call(&["ZRANGE", "jobs", "0", "-1"]);
    // They are too long to print.
    assert!(members == Value::bulks([long("a"), long("b")]));
    let fields = Value::bulks(["z", "y", "x"]);
    assert_eq!(node.call(&["HKEYS", "hash"]), fields);
}

#[test]
fn the_directories_open() {
    for (placement, format, _) in PLACEMENTS {
        let cluster = Cluster::new();
        check(&start_from(&cluster, placement, &sample(placement)), format);
    }
}

#[test]
fn a_backup_with_long_names_is_restored_and_taken_again() {
    for (placement, of_directory, of_backup) in PLACEMENTS {
        let (cluster, sample) = (Cluster::new(), unpack(&sample(placement)));
        let mut node = node(&cluster, placement);
        node.start_first();
        transfer("restore", &node, &sample.path().join("backup"));
        check(&node, of_directory);
        let file = sample.path().join("new");
        transfer("backup", &node, &file);
        let begin = [&b"netdb backup\r\n"[..], &[of_backup, 0]].concat();
        assert!(fs::read(file).unwrap().starts_with(&begin));
    }
}
