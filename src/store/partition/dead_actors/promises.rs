//! The state of closing dead actors: promises of this replica, and messages of its peers.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{ActorId, Entry, NodeId};
use xxhash_rust::xxh3::xxh3_64;

use crate::engine::Batch;
use crate::exchange::Closing;

/// What a replica knows about the closing of dead actors.
#[derive(Debug, Default)]
pub(crate) struct Closings {
    /// The frozen actors. Durable.
    pub(crate) frozen: BTreeMap<ActorId, Promise>,
    /// All other nodes that ever were replicas, as far as is known. Durable.
    pub(crate) peers: BTreeSet<NodeId>,
    /// Actors of groups that the log of decisions has last called dead.
    pub(super) retired: BTreeSet<ActorId>,
    /// The other replicas according to membership.
    pub(super) replicas: BTreeSet<NodeId>,
    /// The other members, which may still hold copies.
    pub(super) others: BTreeSet<NodeId>,
    /// Those of `others` that have said, since `settled` is true, that they hold nothing.
    pub(super) empty: BTreeSet<NodeId>,
    /// Whether membership says that these are all members and that all are reachable.
    pub(super) settled: bool,
    /// The last known incarnation of each peer. A late message of an earlier one does no harm: the
    /// present one sends again.
    pub(crate) openings: BTreeMap<NodeId, ActorId>,
    /// The last message of each peer.
    pub(super) heard: BTreeMap<NodeId, Closing>,
}

/// Which dots of a frozen actor this replica promises to hold.
#[derive(Debug, Default)]
pub(crate) struct Promise {
    /// To be sent once it is durable.
    pub(super) pending: Option<Entry>,
    /// Durable, and sent to peers.
    pub(super) made: Option<Entry>,
}

/// What is known of the counter sums that earlier incarnations of this replica have left.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Earlier {
    /// The cluster has no other member.
    pub(crate) is_single: bool,
    /// A counter has such sums.
    pub(crate) has_sums: bool,
    /// All earlier incarnations are closed everywhere, unknown ones included.
    pub(super) is_over: bool,
}

impl Closings {
    pub(crate) fn new(frozen: BTreeSet<ActorId>, peers: BTreeSet<NodeId>) -> Self {
        let unmade = frozen.into_iter().map(|actor| (actor, Promise::default()));
        Self {
            frozen: unmade.collect(),
            peers,
            ..Self::default()
        }
    }

    pub(crate) fn is_frozen(&self, actor: ActorId) -> bool {
        self.frozen.contains_key(&actor)
    }

    /// Updates the state from a committed batch.
    pub(crate) fn install(&mut self, batch: &Batch) {
        for &(actor, is_frozen) in &batch.frozen {
            match is_frozen {
                true => self.frozen.entry(actor).or_default(),
                false => &mut self.frozen.remove(&actor).unwrap_or_default(),
            };
        }
        self.peers.extend(batch.peers.iter().copied());
    }

    /// A hash of all replicas with their present incarnations; zero while they may not be all.
    pub(super) fn view(&self, me: ActorId) -> u64 {
        if !self.is_complete() {
            return 0;
        }
        let mut openings = vec![me];
        for peer in &self.replicas {
            match self.openings.get(peer) {
                Some(opening) => openings.push(*opening),
                None => return 0,
            }
        }
        openings.sort_unstable();
        hash_of(openings.into_iter()).max(1)
    }

    /// Whether all nodes that hold a copy are reachable. Their incarnations may still be unknown.
    ///
    /// Never true for a replica that knows no other node: it may really be alone, or may have lost
    /// its disk and be cut off from the nodes that remember.
    pub(super) fn is_complete(&self) -> bool {
        let knows_others = [&self.replicas, &self.others, &self.peers];
        let knows_others = knows_others.iter().any(|nodes| !nodes.is_empty());
        self.settled && knows_others && self.others.is_subset(&self.empty)
    }

    /// The last messages of the present incarnations of the other replicas.
    pub(super) fn voices(&self) -> impl Iterator<Item = &Closing> + '_ {
        self.replicas.iter().filter_map(|peer| {
            let closing = self.heard.get(peer)?;
            (self.openings.get(peer) == Some(&closing.from)).then_some(closing)
        })
    }

    /// Whether `holds` is true for all other replicas, and all have the same view as this one.
    pub(super) fn all(&self, view: u64, holds: impl Fn(&Closing) -> bool) -> bool {
        let agreeing = self.voices().filter(|voice| voice.view == view);
        view != 0 && agreeing.filter(|voice| holds(voice)).count() == self.replicas.len()
    }
}

pub(super) fn hash_of(actors: impl Iterator<Item = ActorId>) -> u64 {
    let words = actors.flat_map(|actor| [actor.node.0, actor.incarnation]);
    let bytes: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    xxh3_64(&bytes)
}
