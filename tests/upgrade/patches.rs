//! Journals with patches of blocks, in data directories of formats 10 to 21. From format 16 on
//! they also have an item in pieces.

use netdb_resp::Value;

use super::arriving::pack;
use super::large::{format_of, node, start_from};
use crate::support::{Cluster, Node};

/// Each key placement with the format that its directory gets.
const PLACEMENTS: [(&str, u8); 2] = [("hash", 20), ("slots", 21)];

fn sample(name: &str) -> String {
    format!(
        "{}/tests/samples/patches/{name}.tar.gz",
        env!("CARGO_MANIFEST_DIR")
    )
}

fn long_item() -> String {
    "0123456".repeat(10_000)
}

fn check(node: &Node, format: u8) {
    assert_eq!(format_of(node), format!("netdb data {format}\n"));
    let items = (1..60).map(|n| Value::bulk(n.to_string()));
    assert_eq!(
        node.call(&["LRANGE", "jobs", "0", "-1"]),
        Value::Array(items.collect())
    );
}

#[test]
fn the_directories_open() {
    for (placement, format) in PLACEMENTS {
        let numbered = [format - 8, format - 6].map(|written| format!("{placement}-{written}"));
        for name in numbered.into_iter().chain([placement.to_owned()]) {
            let cluster = Cluster::new();
            check(&start_from(&cluster, placement, &sample(&name)), format);
        }
        for written in [format - 4, format - 2, format] {
            let (cluster, name) = (Cluster::new(), format!("{placement}-{written}"));
            let node = start_from(&cluster, placement, &sample(&name));
            check(&node, format);
            assert!(node.call(&["LPOP", "long"]) == Value::bulk(long_item()));
        }
    }
}

/// Writes the samples of the present formats.
#[test]
#[ignore = "writes samples"]
fn record() {
    for (placement, format) in PLACEMENTS {
        let cluster = Cluster::new();
        let mut node = node(&cluster, placement);
        node.start_first();
        for n in 0..60 {
            node.call(&["RPUSH", "jobs", &n.to_string()]);
        }
        node.call(&["LREM", "jobs", "1", "0"]);
        node.call(&["RPUSH", "long", &long_item()]);
        check(&node, format);
        node.kill();
        pack(&node.data(), &sample(&format!("{placement}-{format}")));
    }
}
