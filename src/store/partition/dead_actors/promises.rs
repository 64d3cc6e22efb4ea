//! The state of closing dead actors: promises of this replica, and messages of its peers.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{ActorId, Clock, Entry, NodeId};
use xxhash_rust::xxh3::xxh3_64;

use crate::StoreError;
use crate::engine::Batch;
use crate::exchange::Closing;
use crate::partition::log::DotLog;
use crate::partition::rows::Rows;

/// What a replica knows about the closing of dead actors.
#[derive(Debug, Default)]
pub(crate) struct Closings {
    /// The frozen actors. Durable.
    frozen: BTreeMap<ActorId, Promise>,
    /// All other nodes that ever were replicas, as far as is known. Durable.
    peers: BTreeSet<NodeId>,
    /// The actors of Raft groups that the log of decisions has retired.
    retired: BTreeSet<ActorId>,
    replicas: BTreeSet<NodeId>,
    /// The other members, which may still hold copies.
    others: BTreeSet<NodeId>,
    /// The members in `others` that have reported holding no data since `settled` became true.
    empty: BTreeSet<NodeId>,
    /// Whether the replicas and the other members have been the same for a while, and all are
    /// reachable.
    settled: bool,
    /// The last known incarnation of each peer. A late message of an earlier one does no harm: the
    /// present one sends again.
    openings: BTreeMap<NodeId, ActorId>,
    /// The last message of each peer.
    heard: BTreeMap<NodeId, Closing>,
}

/// Which dots of a frozen actor this replica promises to hold.
#[derive(Debug, Default)]
struct Promise {
    /// The promise that is sent once its dots are durable.
    pending: Option<Entry>,
    /// The promise that is durable and is sent to peers.
    made: Option<Entry>,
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

    /// Commits a batch that may close, freeze or thaw actors, or add peers. A closed actor is frozen no longer.
    pub(crate) fn commit(
        &mut self,
        rows: &mut Rows,
        log: &mut DotLog,
        mut batch: Batch,
    ) -> Result<(), StoreError> {
        let closed = batch.entries.iter().filter(|(_, entry)| entry.is_closed());
        let closed = Vec::from_iter(closed.map(|(actor, _)| *actor));
        let thawed = closed.iter().filter(|actor| self.is_frozen(**actor));
        batch.frozen.extend(thawed.map(|actor| (*actor, false)));
        rows.commit_but_keep_rows(&mut batch)?;
        if !closed.is_empty() {
            // Dots that were void to other replicas may have taken effect here.
            log.forget_included();
        }
        for &(actor, is_frozen) in &batch.frozen {
            if is_frozen {
                self.frozen.entry(actor).or_default();
            } else {
                self.frozen.remove(&actor);
            }
        }
        self.peers.extend(batch.peers);
        Ok(())
    }

    /// A hash of all replicas with their present incarnations; zero while a replica or its
    /// incarnation may be unknown.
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
        hash_of(openings).max(1)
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
    pub(super) fn voices(&self) -> impl Iterator<Item = &Closing> {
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

    /// The other replicas according to membership.
    pub(super) fn replicas(&self) -> &BTreeSet<NodeId> {
        &self.replicas
    }

    pub(crate) fn frozen(&self) -> impl ExactSizeIterator<Item = ActorId> {
        self.frozen.keys().copied()
    }

    /// The frozen actors that have turned out to be present incarnations.
    pub(super) fn frozen_living(&self) -> impl Iterator<Item = ActorId> {
        self.openings
            .values()
            .copied()
            .filter(|actor| self.is_frozen(*actor))
    }

    pub(super) fn is_retired(&self, actor: ActorId) -> bool {
        self.retired.contains(&actor)
    }

    pub(crate) fn has_peers(&self) -> bool {
        !self.peers.is_empty()
    }

    /// The replicas that are not among the durable peers yet.
    pub(super) fn new_peers(&self) -> Vec<NodeId> {
        self.replicas.difference(&self.peers).copied().collect()
    }

    pub(crate) fn opening_of(&self, peer: NodeId) -> Option<ActorId> {
        self.openings.get(&peer).copied()
    }

    pub(crate) fn note_opening(&mut self, opening: ActorId) {
        self.openings.insert(opening.node, opening);
    }

    pub(crate) fn note_retired(&mut self, actors: &BTreeSet<ActorId>) {
        self.retired.clone_from(actors);
    }

    pub(crate) fn note_holding(&mut self, peer: NodeId, holds: bool) {
        if holds {
            self.empty.remove(&peer);
        } else if self.settled {
            self.empty.insert(peer);
        }
    }

    /// Stores the current membership, and forgets what former replicas have sent.
    pub(super) fn note_members(
        &mut self,
        replicas: &BTreeSet<NodeId>,
        others: &BTreeSet<NodeId>,
        settled: bool,
    ) {
        self.replicas.clone_from(replicas);
        self.others.clone_from(others);
        self.settled = settled;
        if !settled {
            self.empty.clear();
        }
        self.heard.retain(|peer, _| replicas.contains(peer));
        self.openings.retain(|peer, _| replicas.contains(peer));
    }

    /// An injected fault: no other member is asked whether it holds a copy.
    pub(super) fn presume_others_empty(&mut self) {
        self.empty.clone_from(&self.others);
    }

    /// Keeps a message of the present incarnation of `peer`.
    pub(crate) fn hear(&mut self, peer: NodeId, closing: Closing) {
        if self.opening_of(peer) == Some(closing.from) {
            self.heard.insert(peer, closing);
        }
    }

    /// Notes that `peer` has the view and the promises of this replica's message.
    pub(crate) fn hear_same(&mut self, peer: NodeId, mine: Closing) {
        let Some(from) = self.opening_of(peer) else {
            return;
        };
        let before = self.heard.remove(&peer);
        let wanted = before.filter(|before| before.from == from);
        let wanted = wanted.map(|before| before.wanted).unwrap_or_default();
        self.heard.insert(
            peer,
            Closing {
                from,
                wanted,
                ..mine
            },
        );
    }

    /// The promises that are durable.
    pub(super) fn promised(&self) -> impl Iterator<Item = (ActorId, Entry)> {
        self.frozen
            .iter()
            .filter_map(|(actor, promise)| Some((*actor, promise.made.clone()?)))
    }

    /// Prepares to promise the dots that `clock` has of frozen actors. Returns whether any promise is new.
    pub(super) fn prepare_promises(&mut self, clock: &Clock) -> bool {
        let mut any = false;
        for (&actor, promise) in &mut self.frozen {
            let entry = clock.entry(actor).unwrap_or_default();
            if promise.made.as_ref() != Some(&entry) {
                promise.pending = Some(entry);
                any = true;
            }
        }
        any
    }

    /// Makes the prepared promises, whose dots are durable now.
    pub(crate) fn confirm(&mut self) {
        for promise in self.frozen.values_mut() {
            if let Some(entry) = promise.pending.take() {
                promise.made = Some(entry);
            }
        }
    }

    /// The actors of which all replicas have promised exactly the dots in `clock`.
    pub(super) fn agreed(&self, me: ActorId, clock: &Clock) -> Vec<ActorId> {
        let view = self.view(me);
        let agreed = self.frozen.iter().filter(|(actor, promise)| {
            let own = clock.entry(**actor).unwrap_or_default();
            let promised = |voice: &Closing| voice.frozen.get(actor) == Some(&own);
            promise.made.as_ref() == Some(&own) && self.all(view, promised)
        });
        agreed.map(|(actor, _)| *actor).collect()
    }
}

pub(super) fn hash_of(actors: impl IntoIterator<Item = ActorId>) -> u64 {
    let words = actors
        .into_iter()
        .flat_map(|actor| [actor.node.0, actor.incarnation]);
    let bytes: Vec<u8> = words.flat_map(u64::to_le_bytes).collect();
    xxh3_64(&bytes)
}
