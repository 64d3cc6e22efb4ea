//! `netdb replicas`: the number of replicas of a running cluster changes while clients write.

use std::process::Output;

use crate::support::reshard::{Load, addresses, await_settled, lost, owners, settled_cluster};
use crate::support::{Cluster, LATER, Node, eventually, finish, netdb, same};

fn replicas(node: &Node, words: &[&str]) -> Output {
    let client = node.ports.client.to_string();
    finish(
        &mut netdb([&["replicas", "--node", &client], words].concat()),
        "",
    )
}

#[track_caller]
fn says(output: &Output, expected: &str) {
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains(expected), "{said}{errors}");
}

#[test]
fn the_number_of_replicas_changes_while_clients_write() {
    let mut cluster = settled_cluster(4, 1);
    let node = &cluster.nodes[1];
    says(&replicas(node, &[]), "Each partition has 1 replica.");
    let refused = replicas(node, &["3"]);
    assert_eq!(refused.status.code(), Some(2), "nobody said yes");
    let load = Load::begin(4, 50, 100, addresses(&cluster));
    for count in ["3", "2"] {
        let changed = replicas(node, &["--yes", count]);
        assert!(changed.status.success(), "{changed:?}");
        says(&changed, "Copies of partitions to make: ");
        says(&changed, &format!("Each partition has {count} replicas."));
        await_settled(&cluster.nodes, LATER);
    }
    let step = load.look();
    assert_eq!(step.failed, 0, "{}", step.error);
    let written = load.end();
    for node in &cluster.nodes {
        assert_eq!(lost(&mut node.connect(), &written), Vec::<String>::new());
        assert_eq!(owners(node, "key").1.len(), 2);
    }

    // Known and new nodes can start with the former number of replicas or with the present one.
    cluster.nodes[2].stop();
    cluster.nodes[2].start();
    cluster.add();
    cluster.more = vec!["--replicas".to_owned(), "2".to_owned()];
    cluster.add();
    cluster.await_whole();
    await_settled(&cluster.nodes, LATER);
    for node in &cluster.nodes {
        eventually("two owners", LATER, || same(owners(node, "key").1.len(), 2));
    }
    // Any other number is refused.
    let mut other = cluster.prepare();
    other.more = vec!["--replicas".to_owned(), "5".to_owned()];
    let said = other.start_or_refusal().expect("a refusal");
    assert!(
        said.contains("replicas") && said.contains('5') && said.contains('2'),
        "{said}"
    );
}

#[test]
fn full_copies_are_explained_and_kept_until_sharding_is_accepted() {
    let mut cluster = Cluster::new();
    let mut config = netdb_config::Config::local();
    config.cluster.name.clone_from(&cluster.name);
    (config.cluster.partitions, config.cluster.replicas) = (4, 1);
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let first = runtime.block_on(netdb_commands::start(config)).unwrap();
    first.operator().keep_full_copies();

    let seed = first.operator().status().cluster_addr.to_string();
    let mut node = cluster.prepare().seeds([seed]);
    node.more = vec!["--partitions=4".to_owned(), "--replicas=1".to_owned()];
    node.start_first();
    assert_eq!(owners(&node, "key").1.len(), 2);
    let why = "because scripts or transactions";
    eventually("the log", LATER, || same(node.log().contains(why), true));
    says(&replicas(&node, &[]), "Each partition has 2 replicas.");
    says(&replicas(&node, &[]), why);
    let while_kept = node.status().unwrap()["full_copies"].clone();

    let refused = replicas(&node, &["--yes", "1"]);
    assert_eq!(refused.status.code(), Some(1));
    says(&refused, "CROSSSLOT");
    let refused = format!("{:?}", node.try_call(&["NETDB", "REPLICAS", "1"]));
    assert!(refused.contains("1 ACCEPTSHARDING"), "{refused}");

    let accepted = replicas(&node, &["--yes", "--accept-sharding", "1"]);
    says(&accepted, "CROSSSLOT");
    says(&accepted, "Each partition has 1 replica.");
    eventually("one owner", LATER, || same(owners(&node, "key").1.len(), 1));
    assert_ne!(node.status().unwrap()["full_copies"], while_kept);
    runtime.block_on(first.lifecycle().shutdown());
}

#[test]
fn without_a_number_every_member_has_all_data_until_one_is_given() {
    let mut cluster = Cluster::new();
    cluster.more = ["--memory", "--partitions=4"].map(str::to_owned).to_vec();
    for _ in 0..5 {
        let line = cluster.add().ready_line().unwrap();
        assert!(!line.contains(';'), "{line}");
    }
    assert_eq!(cluster.nodes[4].status().unwrap()["room_advice"], "");
    let line = cluster.add_with(&["--replicas=3"]).ready_line().unwrap();
    assert!(line.contains("every member keeps all data"), "{line}");
    let node = &cluster.nodes[5];
    eventually("six owners", LATER, || same(owners(node, "key").1.len(), 6));
    let advice = "--accept-sharding 3";
    assert!(node.status().unwrap()["room_advice"].contains(advice));
    eventually("the log", LATER, || same(node.log().contains(advice), true));

    // No script has relied on the full copies, so the number is enough.
    let lowered = replicas(node, &["--yes", "3"]);
    says(&lowered, "CROSSSLOT");
    says(&lowered, "Each partition has 3 replicas.");
    let line = cluster.add().ready_line().unwrap();
    assert!(line.ends_with("a common {tag}"), "{line}");
}
