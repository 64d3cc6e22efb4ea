//! What exporters and charts for Redis read from a whole node.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use crate::support::{Cluster, LATER, Node, eventually, same};
use netdb_resp::Value;

/// The fields from which the usual exporter for Prometheus makes the series of the usual charts. All
/// are numbers.
const NUMBERS: &[&str] = &[
    "aof_enabled",
    "aof_rewrite_in_progress",
    "blocked_clients",
    "connected_clients",
    "connected_slaves",
    "evicted_keys",
    "expired_keys",
    "instantaneous_ops_per_sec",
    "keyspace_hits",
    "keyspace_misses",
    "latest_fork_usec",
    "loading",
    "maxclients",
    "maxmemory",
    "mem_clients_normal",
    "mem_fragmentation_ratio",
    "process_id",
    "pubsub_channels",
    "pubsub_patterns",
    "rdb_bgsave_in_progress",
    "rdb_changes_since_last_save",
    "rdb_last_save_time",
    "rejected_connections",
    "total_commands_processed",
    "total_connections_received",
    "total_error_replies",
    "total_net_input_bytes",
    "total_net_output_bytes",
    "total_system_memory",
    "uptime_in_seconds",
    "used_cpu_sys",
    "used_cpu_user",
    "used_memory",
    "used_memory_peak",
    "used_memory_rss",
];

fn info(node: &Node) -> BTreeMap<String, String> {
    let info = node.call(&["INFO", "ALL"]);
    let info = String::from_utf8(info.as_bytes().unwrap().to_vec()).unwrap();
    let lines = info.lines().filter_map(|line| line.split_once(':'));
    lines.map(|(n, v)| (n.to_owned(), v.to_owned())).collect()
}

#[test]
fn exporters_find_every_field_that_charts_need() {
    let cluster = Cluster::start(3);
    let node = &cluster.nodes[0];
    for n in 0..20 {
        node.put(&format!("key{n}"), "value");
    }
    assert_eq!(node.get("key1").unwrap().as_deref(), Some("value"));
    assert_eq!(node.get("nothing").unwrap(), None);
    node.call(&["SET", "soon gone", "value", "PX", "500"]);
    // Of the owners of a key, one reports that it has expired.
    eventually("an expired key", LATER, || {
        let expired = cluster
            .nodes
            .iter()
            .map(|node| info(node)["expired_keys"].clone());
        same(expired.filter(|count| count != "0").count(), 1)
    });
    let fields = info(node);
    for name in NUMBERS {
        let value = fields.get(*name).unwrap_or_else(|| panic!("no {name}"));
        assert!(value.parse::<f64>().is_ok(), "{name}: {value}");
    }
    assert_eq!(fields["role"], "master");
    assert_eq!(fields["aof_enabled"], "1");
    assert_eq!(fields["rdb_last_bgsave_status"], "ok");
    assert!(fields["db0"].starts_with("keys=2"), "{}", fields["db0"]);
    let set = &fields["cmdstat_set"];
    assert!(set.starts_with("calls=21,usec="), "{set}");
    assert!(fields.contains_key("latency_percentiles_usec_set"));
    for name in ["keyspace_hits", "keyspace_misses", "used_memory"] {
        assert_ne!(fields[name], "0", "{name}");
    }
}

#[test]
fn saved_data_is_on_disk() {
    let cluster = Cluster::start(1);
    let node = &cluster.nodes[0];
    let last_save = || match node.call(&["LASTSAVE"]) {
        Value::Integer(at) => at,
        other => panic!("{other:?}"),
    };
    let before = last_save();
    node.put("key", "value");
    thread::sleep(Duration::from_secs(1));
    assert_eq!(node.call(&["SAVE"]), Value::ok());
    assert!(last_save() > before);
    assert_eq!(
        node.call(&["BGSAVE"]),
        Value::simple("Background saving started")
    );
}
