//! Whole clusters of each release that were stopped or killed under load, with their backups and
//! payloads. `tests/upgrade/record.py` describes the archives, and `contents.txt` beside them says
//! which states their journals hold.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use netdb_resp::Value;
use serde_json::Value as Json;
use tempfile::TempDir;

use super::arriving::unpack;
use super::samples::{Answer, PARTITIONS, ask, await_all, check_decisions, of_release, words};
use crate::support::{LATER, Node, call, eventually, netdb, succeeds};

/// The content of one archive.
struct Sample {
    cluster: String,
    directory: TempDir,
    expected: Json,
}

impl Sample {
    fn unpack(release: &str, cluster: &str, end: &str) -> Self {
        let archive = of_release(release, &format!("{cluster}-{end}.tar.gz"));
        let directory = unpack(archive.to_str().unwrap());
        let expected = fs::read(directory.path().join("expected.json")).unwrap();
        Self {
            cluster: format!("sample-{cluster}"),
            expected: serde_json::from_slice(&expected).unwrap(),
            directory,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn list(&self, name: &str) -> &[Json] {
        self.expected[name].as_array().expect(name)
    }

    fn answers(&self, name: &str) -> Vec<Answer> {
        self.list(name).iter().map(Answer::of).collect()
    }

    /// The nodes with their directories and options, not started yet.
    fn nodes(&self) -> Vec<Node> {
        let flags: BTreeMap<String, Vec<String>> =
            serde_json::from_value(self.expected["flags"].clone()).unwrap();
        let mut nodes: Vec<Node> = Vec::new();
        for (name, flags) in flags {
            let node = Node::new(&name, &self.cluster, &self.path("nodes"));
            let seed = nodes.first().unwrap_or(&node).seed();
            let mut node = node.seeds([seed]);
            node.more = flags;
            if self.path("password").exists() {
                let file = self.path("password").display().to_string();
                node.more.extend(["--password-file".to_owned(), file]);
            }
            fs::rename(self.path(&name), node.data()).unwrap();
            nodes.push(node);
        }
        nodes
    }

    /// A node of a new cluster that places keys as the sampled one did.
    fn empty_node(&self, name: &str) -> Node {
        let mut node = Node::new(name, name, &self.path("empty"));
        node.more = vec!["--partitions".to_owned(), PARTITIONS.to_owned()];
        if self.cluster.ends_with("pair") {
            node.more.push("--key-placement=hash".to_owned());
        }
        node.start_first();
        node
    }

    /// Waits until `node` has each write that a client of the load was acknowledged, and nothing
    /// that was never written or was reported as delivered.
    fn await_load(&self, node: &Node) {
        for check in self.list("load") {
            let [must, may] = [1, 2].map(|at| check[at].as_array().unwrap());
            let what = format!("{} {} on {}", check[0][0], check[0][1], node.name);
            eventually(&what, LATER, || {
                let answer = ask(node, &words(&check[0]))?;
                let mut found = answer.as_array().ok_or("no array")?.clone();
                let mut take = |item| {
                    let at = found.iter().position(|one| one == item);
                    at.map(|at| found.swap_remove(at))
                };
                let lost = Vec::from_iter(must.iter().filter(|item| take(*item).is_none()));
                may.iter().for_each(|item| drop(take(item)));
                let is_right = lost.is_empty() && found.is_empty();
                (is_right.then_some(())).ok_or(format!("lost {lost:?}, too many {found:?}"))
            });
        }
    }
}

/// All nodes start on their directories, have everything, decide, and leave whole directories.
fn goes_on(release: &str, cluster: &str, end: &str) {
    let sample = Sample::unpack(release, cluster, end);
    let mut nodes = sample.nodes();
    nodes.iter_mut().for_each(Node::launch);
    nodes.iter_mut().for_each(Node::await_ready);
    let alive = Vec::from_iter(nodes.iter().map(|node| format!("{} alive", node.name)));
    for node in &nodes {
        for login in sample.list("login") {
            assert_eq!(ask(node, &words(login)), Ok("OK".into()));
        }
        node.await_states(&alive.join(", "));
        await_all(node, sample.answers("data"));
        await_all(node, sample.answers("settings"));
        sample.await_load(node);
    }
    check_decisions(&nodes);
    nodes.iter().for_each(|node| node.signal("TERM"));
    for node in &mut nodes {
        assert!(node.ended().success(), "{}", node.log_tail());
        succeeds(netdb(["verify"]).arg(node.data()), LATER);
    }
}

/// The backup and the payloads each give a new cluster all data.
fn is_restored(release: &str, cluster: &str) {
    let sample = Sample::unpack(release, cluster, "stopped");
    let node = sample.empty_node("of-payloads");
    for command in sample.list("payloads") {
        assert_eq!(ask(&node, &words(command)), Ok("OK".into()), "{command}");
    }
    await_all(&node, sample.answers("data"));

    let node = sample.empty_node("of-backup");
    let has_users = sample.expected["backup has users"] == true;
    let mut restore = netdb(["restore", "--node", &node.ports.client.to_string()]);
    restore.args(has_users.then_some("--users"));
    succeeds(restore.arg(sample.path("backup")), LATER);
    if has_users {
        assert_eq!(call(&node, "AUTH app secret"), Value::ok());
        let login = sample.list("login").first();
        let password = login.map_or("any", |login| login[1].as_str().unwrap());
        assert_eq!(node.call(&["AUTH", "default", password]), Value::ok());
    }
    await_all(&node, sample.answers("data"));
}

/// A module of tests for each recorded cluster.
macro_rules! recorded {
    ($($module:ident: $release:literal, $cluster:literal;)*) => {$(
        mod $module {
            #[test]
            fn goes_on_after_a_stop() {
                super::goes_on($release, $cluster, "stopped");
            }

            #[test]
            fn goes_on_after_a_kill() {
                super::goes_on($release, $cluster, "killed");
            }

            #[test]
            fn its_backup_and_payloads_are_restored() {
                super::is_restored($release, $cluster);
            }
        }
    )*};
}

recorded! {
    lone_node_of_0_2: "186edef6", "lone";
    pair_of_0_2: "186edef6", "pair";
    full_cluster_of_0_2: "186edef6", "full";
    sharded_cluster_of_0_2: "186edef6", "sharded";
    regions_of_0_2: "186edef6", "regions";
    lone_node_of_0_1: "e69b8ac0", "lone";
    pair_of_0_1: "e69b8ac0", "pair";
    full_cluster_of_0_1: "e69b8ac0", "full";
    sharded_cluster_of_0_1: "e69b8ac0", "sharded";
    lone_node_of_the_preview: "a93a078", "lone";
}
