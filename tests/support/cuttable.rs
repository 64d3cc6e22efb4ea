//! A sharded cluster whose links can be cut.

use std::fs;
use std::path::PathBuf;

use super::reshard::await_groups;
use super::{Cluster, LATER, eventually};

/// Nodes, and the files by which their links are cut.
pub struct Cuttable {
    /// The nodes, which must keep their order.
    pub cluster: Cluster,
    /// For each node, the file with the addresses that it does not send to.
    blocked: Vec<PathBuf>,
}

impl Cuttable {
    /// `count` nodes with so many `replicas` and these further arguments, when they have settled.
    #[track_caller]
    pub fn start(count: usize, replicas: u8, more: &[&str]) -> Self {
        let mut cluster = Cluster::new();
        cluster.more = vec![format!("--replicas={replicas}"), "--network=local".into()];
        cluster
            .more
            .extend(more.iter().map(|word| (*word).to_owned()));
        let mut blocked = Vec::new();
        for n in 0..count {
            let file = cluster.directory().join(format!("blocked{n}"));
            let mut node = cluster.prepare();
            node.environment = vec![("NETDB_CHAOS_BLOCKED", file.clone())];
            node.start_first();
            cluster.nodes.push(node);
            blocked.push(file);
        }
        await_groups(&cluster.nodes, replicas);
        Self { cluster, blocked }
    }

    /// The index of a node, by its name.
    pub fn at(&self, name: &str) -> usize {
        let mut nodes = self.cluster.nodes.iter();
        nodes.position(|node| node.name == name).unwrap()
    }

    /// Cuts the links between a node and `others`, in both directions, and mends all other links.
    pub fn cut(&self, at: usize, others: &[usize]) {
        self.cut_links(&Vec::from_iter(others.iter().map(|other| (at, *other))));
    }

    /// Cuts the links between these pairs of nodes, and mends all other links.
    pub fn cut_links(&self, links: &[(usize, usize)]) {
        let address = |at: usize| self.cluster.nodes[at].ports.cluster.to_string();
        let is_cut = |one: usize, two: usize| links.contains(&(one, two));
        for (n, node) in self.cluster.nodes.iter().enumerate() {
            let peers = 0..self.blocked.len();
            let cut = peers.filter(|peer| is_cut(n, *peer) || is_cut(*peer, n));
            let lines = cut.map(address).collect::<Vec<_>>().join("\n");
            let before = fs::read_to_string(&self.blocked[n]).unwrap_or_default();
            if lines == before {
                continue;
            }
            let told = || node.log().matches("chaos: links cut").count();
            let count = told();
            fs::write(&self.blocked[n], lines).unwrap();
            eventually("the links are cut", LATER, || {
                (told() > count).then_some(()).ok_or("not yet".to_owned())
            });
        }
    }
}
