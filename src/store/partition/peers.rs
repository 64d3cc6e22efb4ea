//! What a replica has heard of the others. None of it is stored, and all of it may be outdated.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{ActorId, Clock, NodeId};

#[derive(Default)]
pub(crate) struct KnownPeers {
    /// The last clock that each peer sent, and how many writes it lacked then.
    clocks: BTreeMap<NodeId, (Clock, u64)>,
    /// The last known actor of each node. The entries of earlier ones [settle](Clock::settle).
    writers: BTreeMap<NodeId, ActorId>,
}

impl KnownPeers {
    pub(crate) fn note_clock(&mut self, peer: NodeId, clock: Clock, lacked: u64) {
        self.clocks.insert(peer, (clock, lacked));
    }

    pub(crate) fn lacked(&self, peer: NodeId) -> u64 {
        self.clocks.get(&peer).map_or(0, |(_, lacked)| *lacked)
    }

    pub(crate) fn clock(&self, peer: NodeId) -> Option<&Clock> {
        Some(&self.clocks.get(&peer)?.0)
    }

    pub(crate) fn clocks(&self) -> impl Iterator<Item = (NodeId, &Clock)> {
        self.clocks.iter().map(|(peer, (clock, _))| (*peer, clock))
    }

    /// Forgets the clocks of peers that are not in `replicas`. Returns the remaining clocks, if
    /// every replica has sent one.
    pub(crate) fn narrow_to(&mut self, replicas: &BTreeSet<NodeId>) -> Option<Vec<&Clock>> {
        self.clocks.retain(|peer, _| replicas.contains(peer));
        (self.clocks.len() == replicas.len())
            .then(|| self.clocks.values().map(|(clock, _)| clock).collect())
    }

    /// Notes that `actor` is the current actor of its node.
    pub(crate) fn note_writer(&mut self, actor: ActorId) {
        self.writers.insert(actor.node, actor);
    }

    /// Assumes that `actor` is the current actor of its node, unless one is known.
    pub(crate) fn guess_writer(&mut self, actor: ActorId) {
        self.writers.entry(actor.node).or_insert(actor);
    }

    pub(crate) fn writers(&self) -> impl Iterator<Item = ActorId> {
        self.writers.values().copied()
    }
}
