//! A stream with a group in a backup: its rows are those of a data directory and of messages.

use std::path::Path;

use crate::support::client::text;
use crate::support::{Cluster, Node, call, finish, netdb};

const SAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/tests/samples/ordered/stream.backup"
);

fn transfer(command: &str, node: &Node, file: &Path) {
    let client = node.ports.client.to_string();
    let output = finish(netdb([command, "--node", &client]).arg(file), "");
    assert!(output.status.success(), "{output:?}");
}

fn filled() -> Cluster {
    let cluster = Cluster::start(1);
    for write in [
        "XADD s 1 f a",
        "XADD s 2 f b",
        "XADD s 3 f c",
        "XDEL s 3",
        "XGROUP CREATE s g 0",
        "XREADGROUP GROUP g ann COUNT 1 STREAMS s >",
    ] {
        call(&cluster.nodes[0], write);
    }
    cluster
}

#[test]
fn the_sample_and_a_new_backup_bring_a_stream_that_goes_on_after_a_restart() {
    let original = filled();
    let new = original.directory().join("stream.backup");
    transfer("backup", &original.nodes[0], &new);
    let commands = [
        "XINFO STREAM s",
        "XINFO GROUPS s",
        "XPENDING s g",
        "XREADGROUP GROUP g ann STREAMS s s > 0",
    ];
    let expected = commands.map(|line| call(&original.nodes[0], line));
    for file in [Path::new(SAMPLE), &new] {
        let mut cluster = Cluster::start(1);
        let node = &mut cluster.nodes[0];
        transfer("restore", node, file);
        node.stop();
        node.start();
        assert_eq!(commands.map(|line| call(node, line)), expected);
        assert_eq!(text(&call(node, "XADD s 3-* f d")), "3-1");
    }
}

/// How the sample was made.
#[test]
#[ignore = "writes a sample"]
fn record() {
    transfer("backup", &filled().nodes[0], Path::new(SAMPLE));
}
