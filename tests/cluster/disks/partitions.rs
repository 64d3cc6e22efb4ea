//! Partitions too large to transfer in one step, fetched by a joining node and restored from a
//! backup, with crashes in between.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use netdb_resp::Value;

use crate::support::reshard::await_settled;
use crate::support::{Cluster, Node, eventually, netdb, same, succeeds};

const MIB: u64 = 1024 * 1024;

/// Bytes of one value.
const VALUE_BYTES: usize = 64 * 1024;

/// Memory that a node may use beyond its budget, as docs/reference/running.md says: the usual limit, and the
/// limit while its disk is slow.
const BESIDE_BUDGET: u64 = 100 * MIB;
const BESIDE_BUDGET_SLOW: u64 = 200 * MIB;

const ONE_PARTITION: [&str; 4] = ["--partitions", "1", "--memory-budget", "64MB"];

/// Each key has a different value, and no value compresses.
fn value(key: usize) -> Vec<u8> {
    let mut state = key as u64 + 1;
    let word = |_| {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (state ^ state >> 29).to_le_bytes()
    };
    (0..VALUE_BYTES / 8).flat_map(word).collect()
}

/// Bytes that a directory takes on the disk.
fn bytes_in(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let bytes = entries.map(|entry| match entry.metadata() {
        Ok(found) if found.is_dir() => bytes_in(&entry.path()),
        found => found.map_or(0, |found| found.blocks() * 512),
    });
    bytes.sum()
}

fn await_bytes(node: &Node, bytes: u64, wait_max: Duration) {
    eventually("bytes on the disk", wait_max, || {
        let found = bytes_in(&node.data());
        (found >= bytes).then_some(()).ok_or(found.to_string())
    });
}

#[track_caller]
fn stays_within_memory(node: &Node) {
    let peak = node.peak_bytes().unwrap_or(0);
    let beside = if node.log().contains("disk does not keep up") {
        BESIDE_BUDGET_SLOW
    } else {
        BESIDE_BUDGET
    };
    // Huge pages made the peak larger by a half, and now and then too large.
    assert_eq!(node.memory("THP_enabled:").unwrap_or(0), 0);
    assert!(peak <= 64 * MIB + beside, "{} MiB", peak / MIB);
}

#[track_caller]
fn holds(node: &Node, keys: usize, wait_max: Duration) {
    eventually("all keys", wait_max, || {
        same(node.try_call(&["DBSIZE"])?, Value::Integer(keys as i64))
    });
    for key in 0..keys {
        let found = node.call(&["GET", &key.to_string()]);
        assert!(found.as_bytes() == Some(&value(key)[..]), "key {key}");
    }
}

fn joins_and_is_restored(mebibytes: u64) {
    let wait_max = Duration::from_secs(60 + mebibytes / 4);
    let keys = usize::try_from(mebibytes * MIB).unwrap() / VALUE_BYTES;
    let crashes = [1, 3, 5].map(|quarters| mebibytes * MIB * quarters / 4);

    let mut cluster = Cluster::new();
    let source = cluster.add_with(&ONE_PARTITION);
    let mut client = source.connect();
    for key in 0..keys {
        let (name, value) = (key.to_string(), value(key));
        let set: [&[u8]; 3] = [b"SET", name.as_bytes(), &value];
        eventually("a write", wait_max, || {
            same(client.call_bytes(&set)?, Value::ok())
        });
    }

    let mut joining = cluster.prepare();
    joining.more.extend(ONE_PARTITION.map(str::to_owned));
    for bytes in crashes {
        joining.launch();
        await_bytes(&joining, bytes, wait_max);
        joining.kill();
    }
    joining.launch();
    // A joining node is ready once it has fetched its share.
    eventually("the joining node is ready", wait_max, || {
        joining.ready_line().ok_or_else(|| joining.log_tail())
    });
    cluster.nodes.push(joining);
    await_settled(&cluster.nodes, wait_max);
    stays_within_memory(&cluster.nodes[1]);
    assert!(cluster.nodes[0].stop().success());
    let joined = &cluster.nodes[1];
    holds(joined, keys, wait_max);

    let file = cluster.directory().join("backup");
    let client = joined.ports.client.to_string();
    succeeds(netdb(["backup", "--node", &client]).arg(&file), wait_max);
    let mut empty = Cluster::new();
    let node = empty.add_with(&ONE_PARTITION);
    let client = node.ports.client.to_string();
    let mut restoring = netdb(["restore", "--node", &client]);
    let restoring = restoring.arg(&file).stdin(Stdio::null());
    let restoring = restoring.stdout(Stdio::null()).stderr(Stdio::null());
    let mut interrupted = restoring.spawn().unwrap();
    await_bytes(node, crashes[2], wait_max);
    node.kill();
    interrupted.wait().unwrap();
    node.start();
    succeeds(netdb(["restore", "--node", &client]).arg(&file), wait_max);
    holds(node, keys, wait_max);
    stays_within_memory(node);
    assert!(node.stop().success());
    succeeds(netdb(["verify"]).arg(node.data()), wait_max);
}

#[test]
fn a_large_partition_joins_and_is_restored() {
    joins_and_is_restored(40);
}

/// Nodes once failed to take in partitions of this size.
#[test]
#[ignore = "writes ten gigabytes"]
fn a_partition_of_more_than_a_gibibyte_joins_and_is_restored() {
    joins_and_is_restored(1_200);
}
