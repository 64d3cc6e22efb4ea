//! What the other nodes keep for a member that is away.

use crate::support::client::fields;
use crate::support::reshard::await_group;
use crate::support::{Cluster, LATER, Node, call, eventually, same};

/// An eighth of the budget.
const SHARE: usize = 4_000_000;
const KEY_BYTES: usize = 20_000;
const WRITES: usize = 2 * SHARE / KEY_BYTES;

fn logged_keys(node: &Node) -> usize {
    node.status().unwrap()["log_rows"].parse().unwrap()
}

#[test]
fn the_logs_keep_to_their_share_and_the_member_still_catches_up() {
    let mut cluster = Cluster::new();
    for more in [&[][..], &["--dot-log-bytes=1GB"], &[]] {
        cluster.add_with(&[&["--memory-budget=32MB", "--partitions=4"], more].concat());
    }
    await_group(&cluster.nodes);
    let [bounded, chosen, absent] = &mut cluster.nodes[..] else {
        unreachable!();
    };
    absent.stop();

    let keys = Vec::from_iter((0..WRITES).map(|number| format!("{number:0KEY_BYTES$} 1")));
    // Each `MSET` is one decision.
    for pairs in keys.chunks(WRITES / 10) {
        call(bounded, &format!("MSET {}", pairs.join(" ")));
    }
    eventually("short logs", LATER, || {
        let decisions = fields(call(bounded, "NETDB DECISIONS"))?;
        let sizes = [
            logged_keys(bounded) * KEY_BYTES,
            decisions["log_bytes"].parse().unwrap(),
        ];
        // The log of decisions is cut between entries.
        same(sizes.iter().find(|bytes| **bytes > SHARE * 3 / 2), None)
    });
    assert!(logged_keys(chosen) >= WRITES);

    chosen.stop();
    absent.start();
    eventually("a whole copy", LATER, || {
        same(&absent.status()?["keys"], &WRITES.to_string())
    });
}
