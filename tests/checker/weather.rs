//! The faults of a run with real nodes, and the times in which nodes have announced their isolation.
//!
//! An announcement excuses what the node has answered meanwhile. So a node must not make one without
//! cause, or keep it up: the faults must have cut it off from a majority.

use serde::{Deserialize, Serialize};

use super::decisions::Excuse;

/// A node serves as an isolated one a moment before its log says so.
const LOG_DELAY_US: u64 = 500_000;

/// After a fault has ended, nodes need so long to agree on a primary, and to wait for it again.
const FAILOVER_US: u64 = 2_000_000;

/// Only 2 s of silence isolate a node. A busy machine may add to them, so half must be due to faults.
const SILENCE_US: u64 = 1_000_000;

/// Silence goes on after a fault, until the links are open again. For so long after the fault an
/// isolation may still begin, and for so long it may last.
const BEGINS_WITHIN_US: u64 = 4_000_000;
const ENDS_WITHIN_US: u64 = 10_000_000;

/// What is wrong for a while. Nodes are named by their index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Trouble {
    Killed(usize),
    /// The node stops in order or leaves, and tells the others, which then need not wait for it.
    Stopped(usize),
    Paused(usize),
    /// Nothing passes from the first node to the second.
    Cut(usize, usize),
    /// The node hands its data off or fetches it, and passes requests on.
    Moving(usize),
    /// A command was so slow that nodes may have stopped waiting for the primary.
    Stall,
    /// The node has announced that it hears no majority.
    Isolated(usize),
}

/// The time of a trouble, by the clock of the history.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Spell {
    pub trouble: Trouble,
    pub from_us: u64,
    pub until_us: u64,
}

/// All troubles of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Weather {
    pub nodes: usize,
    /// How many nodes hold each key.
    pub replicas: usize,
    pub spells: Vec<Spell>,
}

impl Weather {
    /// What excuses a command that this node was asked in this time.
    pub fn excuse(&self, asked: usize, start_us: u64, end_us: u64) -> Option<Excuse> {
        let during = |from_us, until_us| {
            let spells = self.spells.iter();
            let spells = spells.filter(move |of| of.from_us <= until_us && from_us <= of.until_us);
            spells.map(|spell| spell.trouble)
        };
        let may_pass_on = self.replicas < self.nodes
            || during(start_us, end_us).any(|trouble| trouble == Trouble::Moving(asked));
        let may_serve =
            |trouble| matches!(trouble, Trouble::Isolated(node) if node == asked || may_pass_on);
        if during(start_us, end_us + LOG_DELAY_US).any(may_serve) {
            return Some(Excuse::Late);
        }
        let mut lately = during(start_us.saturating_sub(FAILOVER_US), end_us);
        lately.next().map(|_| Excuse::Failover)
    }

    /// The announcements, each with its node.
    pub fn isolations(&self) -> impl Iterator<Item = (usize, &Spell)> {
        self.spells.iter().filter_map(|spell| match spell.trouble {
            Trouble::Isolated(node) => Some((node, spell)),
            _ => None,
        })
    }

    /// The announcements that began or went on although their node could reach a majority.
    pub fn false_isolations(&self) -> Vec<String> {
        let complaint = |(node, spell): (usize, &Spell)| {
            let is_cut_off = |at_us, silence_us, within_us| {
                let peers = (0..self.nodes).filter(|peer| *peer != node);
                let lost = peers.filter(|of| self.is_lost(node, *of, at_us, silence_us, within_us));
                lost.count() >= self.replicas.div_ceil(2)
            };
            let mut later = (spell.from_us..spell.until_us).step_by(SILENCE_US as usize);
            let at_us = if is_cut_off(spell.from_us, SILENCE_US, BEGINS_WITHIN_US) {
                later.find(|at_us| !is_cut_off(*at_us, 0, ENDS_WITHIN_US))?
            } else {
                spell.from_us
            };
            Some(format!(
                "{spell:?}, but at {at_us} us it reached a majority"
            ))
        };
        self.isolations().filter_map(complaint).collect()
    }

    /// Whether faults explain that a node has not heard a peer for `silence_us`, if each has an effect
    /// for `within_us` after its end. Only the time counts in which the node was not paused.
    fn is_lost(
        &self,
        node: usize,
        peer: usize,
        at_us: u64,
        silence_us: u64,
        within_us: u64,
    ) -> bool {
        let pauses = || (self.spells.iter()).filter(|of| of.trouble == Trouble::Paused(node));
        let awake = |us: u64| {
            let paused = pauses().map(|of| of.until_us.min(us).saturating_sub(of.from_us));
            us - paused.sum::<u64>()
        };
        let has = |troubles: &[Trouble], us| {
            let mut spells = self.spells.iter();
            spells.any(|of| {
                troubles.contains(&of.trouble)
                    && (awake(of.from_us)..=awake(of.until_us) + within_us).contains(&us)
            })
        };
        let silencing = [
            Trouble::Killed(peer),
            Trouble::Stopped(peer),
            Trouble::Paused(peer),
            Trouble::Cut(node, peer),
            Trouble::Cut(peer, node),
        ];
        let now_us = awake(at_us);
        has(&[Trouble::Stopped(peer)], now_us)
            || has(&silencing, now_us) && has(&silencing, now_us.saturating_sub(silence_us))
    }
}
