//! The one report of a node. `INFO`, `NETDB STATUS` and the metrics are views of it, and the web UI
//! shows the replies of those commands.

use std::cell::OnceCell;
use std::collections::BTreeMap;

use netdb_core::clock::NodeId;

use crate::{
    CommandLatency, DecisionsView, Handle, MemberView, RebalanceView, RegionsView, Status,
};

/// What a node says about itself and its cluster. No other node is asked.
///
/// The parts whose cost grows with the cluster are gathered when they are first read, because clients
/// send `INFO` with each new connection.
pub struct Report {
    node: Handle,
    status: Status,
    numbers: BTreeMap<&'static str, u64>,
    members: OnceCell<Vec<MemberView>>,
    latencies: OnceCell<Vec<CommandLatency>>,
    rebalance: OnceCell<RebalanceView>,
    decisions: OnceCell<DecisionsView>,
    regions: OnceCell<RegionsView>,
}

impl Report {
    /// The report of this moment.
    pub fn of(node: &Handle) -> Self {
        let status = node.operator().status();
        let mut numbers = BTreeMap::from_iter(node.hooks().client_counters());
        numbers.extend(status.counters.iter().copied());
        Self {
            node: node.clone(),
            status,
            numbers,
            members: OnceCell::new(),
            latencies: OnceCell::new(),
            rebalance: OnceCell::new(),
            decisions: OnceCell::new(),
            regions: OnceCell::new(),
        }
    }

    /// The node's identity, and the state of its data, disk and clock.
    pub fn status(&self) -> &Status {
        &self.status
    }

    /// What the node and its server count, by name.
    pub fn numbers(&self) -> &BTreeMap<&'static str, u64> {
        &self.numbers
    }

    /// One of the [numbers](Self::numbers); 0 if nothing counts it.
    pub fn number(&self, name: &str) -> u64 {
        self.numbers.get(name).copied().unwrap_or(0)
    }

    /// Every member, ordered by name.
    pub fn members(&self) -> &[MemberView] {
        self.members.get_or_init(|| self.node.operator().members())
    }

    /// How many writes each member lacked at the last comparison with it, if there was one.
    pub fn lags(&self) -> BTreeMap<NodeId, u64> {
        self.node.operator().lags()
    }

    /// The bytes that count towards `maxmemory`, and those of each database, if they are known.
    pub fn limited_bytes(&self) -> Option<(u64, Vec<u64>)> {
        self.node.operator().limited_bytes()
    }

    /// How long the clients of this node have waited for each command.
    pub fn latencies(&self) -> &[CommandLatency] {
        self.latencies.get_or_init(|| self.node.hooks().latencies())
    }

    /// The progress of the present change of members.
    pub fn rebalance(&self) -> &RebalanceView {
        (self.rebalance).get_or_init(|| self.node.operator().rebalance())
    }

    /// The groups that decide, as this node knows them.
    pub fn decisions(&self) -> &DecisionsView {
        (self.decisions).get_or_init(|| self.node.operator().decisions())
    }

    /// The regions, as this node knows them.
    pub fn regions(&self) -> &RegionsView {
        self.regions.get_or_init(|| self.node.operator().regions())
    }
}
