//! A node without data never takes itself for the cluster: founding, seeds, names and readiness.

use std::fs;

use netdb_resp::Value;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::cluster::process::http::get;
use crate::support::ports::Ports;
use crate::support::{
    Cluster, LATER, Node, SOON, call, eventually, finish, netdb, number_from_env, same,
};

/// The name that stands for all nodes, as a headless Service does.
const SERVICE: &str = "nodes.invalid";

const QUICK: [&str; 2] = ["--network=local", "--partitions=4"];

/// Nodes whose one seed is [`SERVICE`], started together.
fn pods(count: usize) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.more = QUICK.map(str::to_owned).into();
    cluster.more.push(format!("--bootstrap-expect={count}"));
    for _ in 0..count {
        let mut node = cluster.prepare().seeds([format!("{SERVICE}:1")]);
        let names = cluster.directory().to_owned();
        node.environment.push(("NETDB_CHAOS_NAMES", names));
        cluster.nodes.push(node);
    }
    publish(&cluster, 0..count);
    cluster.nodes.iter_mut().for_each(Node::launch);
    cluster
}

/// Lets [`SERVICE`] list these nodes.
fn publish(cluster: &Cluster, listed: impl IntoIterator<Item = usize>) {
    let lines = Vec::from_iter(listed.into_iter().map(|at| cluster.nodes[at].seed()));
    let draft = cluster.directory().join("draft");
    fs::write(&draft, lines.join("\n")).unwrap();
    fs::rename(draft, cluster.directory().join(SERVICE)).unwrap();
}

#[track_caller]
fn await_readyz(node: &Node, words: &str) {
    eventually(words, LATER, || {
        let (_, page) = get(node, "/readyz")?;
        page.contains(words).then_some(()).ok_or(page)
    });
}

/// Each node must answer the first decision after it is ready, with the next number.
#[track_caller]
fn count_on(cluster: &Cluster, number: &mut i64) {
    for node in &cluster.nodes {
        await_readyz(node, "ready");
        *number += 1;
        assert_eq!(call(node, "INCR number"), Value::Integer(*number));
    }
}

fn tool(node: &Node, words: &[&str]) -> String {
    let mut command = netdb(words);
    command.env("NETDB_NODE", node.ports.client.to_string());
    String::from_utf8_lossy(&finish(&mut command, "").stdout).into_owned()
}

/// Starts a node on an empty disk, and returns whether it gives a number once it has either founded a
/// cluster or said that it waits.
fn decides_without_data(node: &mut Node) -> bool {
    let before = node.log().len();
    node.lose_disk();
    node.launch();
    eventually("it founds or waits", LATER, || {
        let log = node.log().split_off(before);
        let has_chosen =
            log.contains("waits for an existing cluster") || log.contains("created a new cluster");
        has_chosen.then_some(()).ok_or(log)
    });
    matches!(call(node, "INCR number"), Value::Integer(_))
}

/// `NETDB_FOUNDING_ROUNDS` and `NETDB_FOUNDING_SEED` make it longer and different.
#[test]
fn pods_lose_disks_and_addresses_and_stay_one_cluster() {
    let mut rng = SmallRng::seed_from_u64(number_from_env("NETDB_FOUNDING_SEED", 1).into());
    let (mut cluster, mut number) = (pods(3), 0);
    count_on(&cluster, &mut number);
    let id = cluster.nodes[0].status().unwrap()["cluster_id"].clone();
    for round in 0..number_from_env("NETDB_FOUNDING_ROUNDS", 1) as usize {
        let lost = 2 - round % 3;
        cluster.nodes.rotate_left(rng.random_range(0..3));
        cluster.nodes[2].await_value("number", Some(&number.to_string()));
        for node in &mut cluster.nodes {
            node.kill();
            node.ports = Ports::free();
        }
        // The name lists only the empty nodes, so nothing but their number holds them back.
        publish(&cluster, 0..lost);
        for node in &mut cluster.nodes[..lost] {
            assert!(!decides_without_data(node), "round {round}");
            await_readyz(node, "waits for other nodes");
            let said = tool(node, &["status", "--check"]);
            assert!(said.contains("for 3 empty nodes"), "{said}");
        }
        publish(&cluster, []);
        cluster.nodes[lost..].iter_mut().for_each(Node::launch);
        cluster.nodes[2].await_ready();
        await_readyz(&cluster.nodes[2], "no primary");
        let said = tool(&cluster.nodes[2], &["status", "--check"]);
        assert!(
            said.contains("no primary") && !said.contains("joined nobody"),
            "{said}"
        );

        publish(&cluster, 0..3);
        // A node that misses nobody would look the name up later than this.
        eventually("the name is looked up again", SOON, || {
            same(cluster.nodes[2].status()?["members_alive"].as_str(), "3")
        });
        count_on(&cluster, &mut number);
        for node in &cluster.nodes {
            eventually("the id of the cluster", SOON, || {
                same(&node.status()?["cluster_id"], &id)
            });
        }
    }
}

/// The first half shows that the name alone is a guard. The second is the canary: without both
/// guards, the same check finds a number given twice.
#[test]
fn without_a_number_only_a_name_that_lists_the_others_holds_a_node_back() {
    let mut cluster = pods(2);
    count_on(&cluster, &mut 0);
    cluster.nodes[1].signal("STOP");
    cluster.nodes[0].more.pop();
    for (listed, decides) in [(0..2, false), (0..1, true)] {
        cluster.nodes[0].kill();
        publish(&cluster, listed);
        assert_eq!(decides_without_data(&mut cluster.nodes[0]), decides);
    }
}

#[test]
fn an_operator_ends_the_wait_and_a_node_with_data_does_not_wait() {
    let mut cluster = Cluster::new();
    let mut node = cluster.prepare();
    node.seeds.clear();
    node.more.push("--bootstrap-expect=3".to_owned());
    node.launch();
    await_readyz(&node, "waits for other nodes");
    tool(&node, &["decisions", "--recover", "--yes"]);
    assert_eq!(call(&node, "INCR number"), Value::Integer(1));
    node.stop();
    node.start();
    assert_eq!(call(&node, "INCR number"), Value::Integer(2));
}

/// The first node, which has no seed, starts on an empty disk and gets `command` before the other calls it.
fn first_node_lost(command: &str) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.more = QUICK.map(str::to_owned).into();
    cluster.add();
    cluster.add().put("old", "value");
    let [first, second] = &mut cluster.nodes[..] else {
        unreachable!()
    };
    eventually("an established cluster", SOON, || {
        same(second.status()?["cluster_state"].as_str(), "established")
    });
    second.stop();
    first.kill();
    first.lose_disk();
    first.more.push("--write-timeout=1s".to_owned());
    first.start();
    assert!(!matches!(call(first, command), Value::Error(_)));
    second.launch();
    cluster
}

#[test]
fn a_first_node_without_seeds_rejoins_the_cluster_that_calls_it() {
    let cluster = first_node_lost("GET old");
    cluster.nodes[0].await_value("old", Some("value"));
    cluster.await_whole();
}

#[test]
fn a_first_node_that_a_client_has_written_to_stops_deciding_until_it_is_merged() {
    let cluster = first_node_lost("SET new value");
    let (first, caller) = (&cluster.nodes[0], cluster.nodes[1].seed());
    await_readyz(first, "another cluster");
    let refused = format!("{:?}", call(first, "SET lock mine NX"));
    assert!(refused.contains("NOQUORUM"), "{refused}");
    let said = tool(first, &["status", "--check"]);
    assert!(said.contains(&format!("netdb merge {caller}")), "{said}");
    tool(first, &["merge", "--yes", &caller]);
    first.await_value("old", Some("value"));
    cluster.nodes[1].await_value("new", Some("value"));
    await_readyz(first, "ready");
}

/// A node once learned which cluster it is in only after it had answered its first datagrams.
#[test]
fn two_established_clusters_stay_apart_when_their_nodes_restart() {
    let mut cluster = first_node_lost("SET new value");
    for at in [0, 1, 0, 1, 0] {
        await_readyz(&cluster.nodes[0], "another cluster");
        cluster.nodes[at].kill();
        cluster.nodes[at].launch();
    }
    await_readyz(&cluster.nodes[0], "another cluster");
    assert_eq!(cluster.nodes[0].get("old"), Ok(None));
}

#[test]
fn a_user_that_a_client_has_made_counts_as_a_write() {
    let cluster = first_node_lost("ACL SETUSER worker on");
    await_readyz(&cluster.nodes[0], "another cluster");
    let refused = format!("{:?}", call(&cluster.nodes[0], "INCR number"));
    assert!(refused.contains("NOQUORUM"), "{refused}");
    assert_ne!(call(&cluster.nodes[0], "ACL GETUSER worker"), Value::Null);
}
