//! Members that lose their disks, and members that leave for good and join again without data.
//!
//! Each change begins in a cluster that has recovered from all earlier faults. A write may be
//! acknowledged by a single node that is cut off, and no store can keep it if that disk goes next.

use std::time::{Duration, Instant};

use netdb_resp::Value;

use crate::HEAL_WAIT;
use crate::checker::weather::Trouble;
use crate::checker::{History, Kind, Operation};
use crate::cluster::{Cluster, State, until};
use crate::support::Node;
use crate::support::client::{fields, text};

/// So many keys cover all partitions of the cluster.
const PROBES: usize = 200;

/// How long a node waits for the writes of a token before it is asked again, in milliseconds.
const AFTER_WAIT_MS: &str = "500";

/// A time in which other owners may have served a node's clients, and after which it has a new copy.
pub struct Absence {
    pub node: usize,
    pub from: Instant,
    pub until: Option<Instant>,
}

impl Cluster {
    /// The node is killed, and starts again without data.
    pub fn lose_disk(&mut self, node: usize) -> Result<(), String> {
        self.recover()?;
        self.await_spread(node)?;
        self.begin_absence(node);
        self.kill(node);
        self.start_empty(node)
    }

    /// The node begins to leave. Until it [joins again](Self::rejoin), only cuts hit it.
    pub fn begin_leaving(&mut self, node: usize) -> Result<(), String> {
        self.recover()?;
        self.begin_absence(node);
        self.states[node] = State::Leaving;
        self.diary.begin(Trouble::Stopped(node));
        match self.nodes[node].try_call(&["NETDB", "LEAVE"])? {
            Value::Error(error) => {
                Err(format!("{} does not leave: {error}", self.nodes[node].name))
            }
            _ => Ok(()),
        }
    }

    /// Waits until the node has left, and starts it as a new member. All faults must have ended.
    pub fn rejoin(&mut self, node: usize) -> Result<(), String> {
        let leaver = &mut self.nodes[node];
        until(HEAL_WAIT, || match leaver.try_call(&["PING"]) {
            Ok(_) => Err(format!("{} has not left", leaver.name)),
            Err(_) => Ok(()),
        })?;
        leaver.ended();
        self.diary.note_exit(node);
        self.start_empty(node)
    }

    /// Ends the absences of the nodes that have their data again.
    pub fn note_returns(&mut self) {
        for absence in &mut self.absences {
            if absence.until.is_none() && is_settled(&self.nodes[absence.node]).is_ok() {
                absence.until = Some(Instant::now());
            }
        }
    }

    /// Waits until no member has anything to fetch or to give up.
    pub fn await_settled(&self) -> Result<(), String> {
        until(HEAL_WAIT, || self.nodes.iter().try_for_each(is_settled))
    }

    fn recover(&mut self) -> Result<(), String> {
        self.heal(HEAL_WAIT)?;
        self.await_settled()?;
        self.note_returns();
        Ok(())
    }

    fn begin_absence(&mut self, node: usize) {
        let (from, until) = (Instant::now(), None);
        self.absences.push(Absence { node, from, until });
    }

    /// Waits until the others have all that a node has now.
    fn await_spread(&self, node: usize) -> Result<(), String> {
        let keys = Vec::from_iter((0..PROBES).map(|number| format!("probe:{number}")));
        let probe = Vec::from_iter(
            ["EXISTS"]
                .into_iter()
                .chain(keys.iter().map(String::as_str)),
        );
        let token = until(HEAL_WAIT, || {
            succeed(&self.nodes[node], &probe)?;
            succeed(&self.nodes[node], &["NETDB.TOKEN"])
        })?;
        let after = ["NETDB.AFTER", &text(&token), AFTER_WAIT_MS];
        (self.nodes.iter()).try_for_each(|one| until(HEAL_WAIT, || succeed(one, &after)).map(drop))
    }

    fn start_empty(&mut self, node: usize) -> Result<(), String> {
        // A node whose only seed is itself would found another cluster.
        let others = (0..self.nodes.len()).filter(|other| *other != node);
        let seeds = others.map(|other| self.nodes[other].seed()).collect();
        self.await_others(node)?;
        let empty = &mut self.nodes[node];
        empty.seeds = seeds;
        empty.lose_disk();
        if let Some(refusal) = empty.start_or_refusal() {
            return Err(format!("{} does not start again: {refusal}", empty.name));
        }
        self.states[node] = State::Runs;
        self.diary.note_launch(node);
        self.await_whole(HEAL_WAIT)
    }

    /// Waits until all nodes but one answer: some may just have been started.
    fn await_others(&self, node: usize) -> Result<(), String> {
        let mut others = (0..self.nodes.len()).filter(|other| *other != node);
        others.try_for_each(|at| until(HEAL_WAIT, || succeed(&self.nodes[at], &["PING"])).map(drop))
    }

    /// Tells the checker which copy has served each operation. A node that has lost its data counts
    /// as another node. If the copy is unknown, a write covers no other for certain, and a read
    /// shows nothing about its node.
    pub fn name_copies(&self, history: &mut History, began: Instant) {
        let is_sharded = !history.about.local_reads;
        history.operations.retain_mut(|operation| {
            let copy = self.copy_of(operation, began).filter(|_| !is_sharded);
            let is_kept = copy.is_some() || is_sharded || operation.kind != Kind::Get;
            match copy {
                Some(number) => operation.node += &format!(".{number}"),
                None if operation.kind == Kind::Get => operation.node = "a reader".to_owned(),
                None => {
                    operation.node = "a writer".to_owned();
                    operation.replaced = Some(Vec::new());
                }
            }
            is_kept
        });
    }

    /// How many absences of its node were over before an operation; none if it overlaps one.
    fn copy_of(&self, operation: &Operation, began: Instant) -> Option<usize> {
        let at = |us| began + Duration::from_micros(us);
        let (start, end) = (at(operation.start_us), at(operation.end_us));
        let mut begun = (self.absences.iter())
            .filter(|one| self.nodes[one.node].name == operation.node && one.from <= end);
        begun.try_fold(0, |count, one| (one.until? < start).then_some(count + 1))
    }
}

fn succeed(node: &Node, command: &[&str]) -> Result<Value, String> {
    match node.try_call(command)? {
        Value::Error(error) => Err(format!("{} answers {} with {error}", node.name, command[0])),
        reply => Ok(reply),
    }
}

fn is_settled(node: &Node) -> Result<(), String> {
    let rebalance = fields(succeed(node, &["NETDB", "REBALANCE"])?)?;
    let found = ["phase", "to_fetch", "is_settled"].map(|name| rebalance[name].as_str());
    match found {
        ["active", "0", "1"] => Ok(()),
        _ => Err(format!("{} is not settled: {found:?}", node.name)),
    }
}
