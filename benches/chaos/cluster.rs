//! The nodes under attack, and the switch that cuts their links.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use crate::support::{Node, unique_cluster_name};

/// Environment variable with the path of a file: the addresses that a node must not send to.
const BLOCKED: &str = "NETDB_CHAOS_BLOCKED";

/// Log line of a build with the switch, when it has found the variable.
const HAS_SWITCH: &str = "links of this node can be cut";

/// Log lines that only a fault inside the node causes.
const CONFESSIONS: [&str; 4] = [
    "equal clocks, different data",
    "panicked at",
    "a task ended that must not",
    "the storage engine failed",
];

/// Few partitions, so that each has many keys and a cut holds back several deltas of it.
const PARTITIONS: &str = "16";

/// Metrics that are zero on a node that stores only its values.
const RESIDUE: [&str; 4] = ["log_rows", "clock_holes", "rows_residual", "actors_frozen"];

/// Pause between two checks of a condition.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Runs,
    Paused,
    Dead,
}

/// The nodes, their states, and the links that are cut.
pub struct Cluster {
    pub nodes: Vec<Node>,
    states: Vec<State>,
    blocked: Vec<PathBuf>,
    cut: BTreeSet<(usize, usize)>,
}

impl Cluster {
    /// Starts `count` nodes of `program` that all see each other.
    pub fn start(count: usize, program: &Path, directory: &Path) -> Result<Self, String> {
        let name = unique_cluster_name();
        let mut cluster = Self {
            nodes: Vec::new(),
            states: Vec::new(),
            blocked: Vec::new(),
            cut: BTreeSet::new(),
        };
        for i in 1..=count {
            let mut node = Node::new(&format!("n{i}"), &name, directory);
            let blocked = directory.join(format!("n{i}/blocked"));
            node.program = program.to_owned();
            node.environment = vec![(BLOCKED, blocked.clone())];
            // Each node holds all data: the checker's rules about a node are about its own copy.
            let replicas = count.min(16).to_string();
            let more = ["--network", "local", "--partitions", PARTITIONS];
            let more = more.into_iter().chain(["--replicas", &replicas]);
            node.more = more.map(str::to_owned).collect();
            let first = cluster.nodes.first().unwrap_or(&node);
            node.seeds = vec![first.seed()];
            node.start_first();
            cluster.nodes.push(node);
            cluster.states.push(State::Runs);
            cluster.blocked.push(blocked);
        }
        if !cluster
            .nodes
            .iter()
            .all(|node| node.log().contains(HAS_SWITCH))
        {
            return Err(format!(
                "{} cannot cut links: take a program that was built for tests",
                program.display()
            ));
        }
        Ok(cluster)
    }

    /// Whether a node was so far behind that it showed values which its own copy lacked.
    pub fn has_read_elsewhere(&self) -> bool {
        self.nodes
            .iter()
            .any(|node| node.log().contains("other owners answer reads"))
    }

    pub fn state(&self, node: usize) -> State {
        self.states[node]
    }

    /// The nodes in this state.
    pub fn all(&self, state: State) -> Vec<usize> {
        let all = 0..self.nodes.len();
        all.filter(|node| self.states[*node] == state).collect()
    }

    pub fn kill(&mut self, node: usize) {
        self.nodes[node].kill();
        self.states[node] = State::Dead;
    }

    /// Stops the node by SIGTERM, and waits until it has ended.
    pub fn leave(&mut self, node: usize) {
        self.nodes[node].stop();
        self.states[node] = State::Dead;
    }

    pub fn launch(&mut self, node: usize) {
        self.nodes[node].launch();
        self.states[node] = State::Runs;
    }

    pub fn pause(&mut self, node: usize) {
        self.nodes[node].signal("STOP");
        self.states[node] = State::Paused;
    }

    pub fn resume(&mut self, node: usize) {
        self.nodes[node].signal("CONT");
        self.states[node] = State::Runs;
    }

    /// Cuts exactly these links, each from the first node to the second only.
    pub fn cut(&mut self, cut: BTreeSet<(usize, usize)>) -> Result<(), String> {
        for (from, path) in self.blocked.iter().enumerate() {
            let to = cut.iter().filter(|(f, _)| *f == from);
            let lines = to.map(|(_, to)| format!("{}\n", self.nodes[*to].ports.cluster));
            // Renamed into place: a node never reads half a list.
            let fresh = path.with_extension("fresh");
            fs::write(&fresh, lines.collect::<String>())
                .and_then(|()| fs::rename(&fresh, path))
                .map_err(|error| format!("{}: {error}", path.display()))?;
        }
        self.cut = cut;
        Ok(())
    }

    pub fn is_cut(&self) -> bool {
        !self.cut.is_empty()
    }

    /// Whether some running node reports another member as not alive.
    pub fn somebody_is_missed(&self) -> bool {
        let running = self.all(State::Runs);
        running.iter().any(|node| {
            let states = self.nodes[*node].states().unwrap_or_default();
            states.split(", ").any(|state| !state.ends_with(" alive"))
        })
    }

    /// Ends all faults and waits until all nodes see each other again.
    pub fn heal(&mut self, bound: Duration) -> Result<(), String> {
        self.cut(BTreeSet::new())?;
        for node in self.all(State::Paused) {
            self.resume(node);
        }
        for node in self.all(State::Dead) {
            self.launch(node);
        }
        self.await_whole(bound)
    }

    /// Waits until every node sees every node alive.
    pub fn await_whole(&self, bound: Duration) -> Result<(), String> {
        let mut all: Vec<String> = self
            .nodes
            .iter()
            .map(|n| format!("{} alive", n.name))
            .collect();
        all.sort();
        let all = all.join(", ");
        let began = Instant::now();
        for node in &self.nodes {
            loop {
                let states = node.states();
                if states.as_ref() == Ok(&all) {
                    break;
                }
                if began.elapsed() > bound {
                    return Err(format!("after {bound:?} {} sees {states:?}", node.name));
                }
                std::thread::sleep(LOOK_AGAIN);
            }
        }
        Ok(())
    }

    /// Waits until no node stores anything but its values. Returns how long that took, or none if
    /// `bound` passed first.
    pub fn await_rest(&self, bound: Duration) -> Option<Duration> {
        let began = Instant::now();
        let is_at_rest = |node: &Node| {
            let status = node.status().unwrap_or_default();
            RESIDUE
                .iter()
                .all(|name| status.get(*name).is_some_and(|left| left == "0"))
        };
        while !self.nodes.iter().all(is_at_rest) {
            if began.elapsed() > bound {
                return None;
            }
            std::thread::sleep(LOOK_AGAIN);
        }
        Some(began.elapsed())
    }

    /// Sums of the nodes' counters, each since the node's last start.
    pub fn counters(&self, names: &[&str]) -> BTreeMap<String, u64> {
        let mut sums = BTreeMap::new();
        for status in self.nodes.iter().filter_map(|node| node.status().ok()) {
            for name in names {
                let value = status
                    .get(*name)
                    .and_then(|value| value.parse::<u64>().ok());
                *sums.entry((*name).to_owned()).or_default() += value.unwrap_or(0);
            }
        }
        sums
    }

    /// Log lines that only a bug can cause.
    pub fn confessions(&self) -> Vec<String> {
        let confessed = self.nodes.iter().flat_map(|node| {
            let log = node.log();
            let lines = log
                .lines()
                .filter(|line| CONFESSIONS.iter().any(|c| line.contains(c)));
            let lines = lines.map(|line| format!("{} said: {line}", node.name));
            lines.collect::<Vec<_>>()
        });
        confessed.collect()
    }
}
