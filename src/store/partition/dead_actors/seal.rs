//! The steps by which a replica closes dead actors: promise, adopt, freeze, seal (PROTOCOL 3.9).
//! `agree` explains when and why.

use std::collections::BTreeSet;

use netdb_core::clock::{ActorId, Dot, Entry, NodeId};

use crate::StoreError;
use crate::engine::Batch;
use crate::injected_fault::InjectedFault;
use crate::partition::{Advance, Partition};

/// The most holes that are logged as void one by one when an actor is sealed. For more, the floor
/// is raised instead, and peers that lack them get a full sync: a peer may claim 2^60 holes.
const VOIDS_LOGGED_MAX: u64 = 4096;

impl Partition {
    /// Does the next possible step of closing dead actors. `replicas` are the partition's other
    /// replicas and `others` the remaining members. `settled` says that both have been the same for
    /// a while and are all reachable.
    ///
    /// Returns whether there are promises to send once they are durable: sync the engine, then call
    /// [`confirm`](Self::confirm).
    pub fn tend(
        &mut self,
        replicas: &BTreeSet<NodeId>,
        others: &BTreeSet<NodeId>,
        settled: bool,
    ) -> Result<bool, StoreError> {
        if self.is_arriving() {
            // The merge or removal in progress will change which dots of dead actors are here.
            return Ok(false);
        }
        self.closings.note_members(replicas, others, settled);
        if self.breaks(InjectedFault::IgnoreFormerReplicas) {
            self.closings.presume_others_empty();
        }
        self.settle();
        let new = self.closings.new_peers();
        self.commit_marks(Vec::new(), new)?;
        self.adopt_closed()?;
        if self.closings.is_complete() {
            self.thaw_living()?;
            self.freeze_dead()?;
            self.seal_agreed()?;
            self.look_back();
        }
        Ok(self.closings.prepare_promises(&self.clock))
    }

    /// Call this once everything that [`tend`](Self::tend) prepared is durable.
    pub fn confirm(&mut self) {
        self.closings.confirm();
    }

    /// Closes actors that a peer has closed and whose dots are all here. The replicas have agreed
    /// on them, with this replica or before it was one.
    fn adopt_closed(&mut self) -> Result<(), StoreError> {
        let mut advance = Advance::new(&self.clock);
        let differing = self.peers.clocks().map(|(_, clock)| clock);
        for clock in differing.filter(|clock| clock.hash() != self.clock.hash()) {
            let unlike = clock.entries_unlike(&self.clock);
            for (actor, theirs) in unlike.filter(|(_, entry)| entry.is_closed()) {
                let own = self.clock.entry(actor).unwrap_or_default();
                let whole = own.base() == theirs.base() && own.above().is_empty();
                if whole && !own.is_closed() {
                    advance.close(actor);
                }
            }
        }
        if advance.is_empty() {
            return Ok(());
        }
        let batch = self.step(Vec::new(), &[], advance)?;
        self.commit(batch)
    }

    /// Undoes the freezing of actors that turn out to be alive.
    fn thaw_living(&mut self) -> Result<(), StoreError> {
        let thawed = self
            .closings
            .frozen_living()
            .map(|actor| (actor, false))
            .collect();
        self.commit_marks(thawed, Vec::new())
    }

    /// Freezes dead actors that a replica wants closed, once all replicas are known to hold the
    /// same dots of them, so that only late dots are refused. If a peer has frozen an actor, this
    /// replica follows at once, because the peer already refuses dots that were not promised.
    fn freeze_dead(&mut self) -> Result<(), StoreError> {
        let view = self.closings.view(self.actor);
        if !self.closings.all(view, |_| true) {
            return Ok(());
        }
        let spreads = |actor| {
            let mut voices = self.closings.voices();
            voices.any(|voice| voice.frozen.contains_key(&actor))
        };
        let dead = self.interest().into_iter().filter(|a| self.is_dead(*a));
        let ready = dead.filter(|&actor| spreads(actor) || self.is_same_everywhere(actor));
        let frozen = ready.map(|actor| (actor, true)).collect();
        self.commit_marks(frozen, Vec::new())
    }

    /// Closes actors for which all replicas have promised the same dots.
    fn seal_agreed(&mut self) -> Result<(), StoreError> {
        let agreed = self.closings.agreed(self.actor, &self.clock);
        #[cfg(any(test, feature = "testing"))]
        let agreed = self.with_unfrozen_dead(agreed);
        for actor in agreed {
            self.seal(actor)?;
        }
        Ok(())
    }

    /// Fills the holes of a dead actor for good and drops all contexts of it.
    fn seal(&mut self, actor: ActorId) -> Result<(), StoreError> {
        let entry = self.clock.entry(actor).unwrap_or_default();
        let holes = Entry::up_to(entry.top()).minus(&entry);
        let logs = holes.count() <= VOIDS_LOGGED_MAX;
        let runs = holes.iter().filter(|_| logs);
        let voids = runs.flat_map(|(start, last)| start..=last);
        let logged = voids.map(|n| (Dot { actor, n }, None)).collect();
        let mut advance = Advance::new(&self.clock);
        advance.close(actor);
        let batch = self.step(Vec::new(), &[], advance)?;
        self.commit(batch)?;
        if !logs {
            self.log.raise_floor(actor, entry.top());
        }
        self.log_dots(logged);
        Ok(())
    }

    /// Whether an actor is dead: see `agree`. A node declares its earlier incarnations dead when
    /// its present one has frozen them. If that node is no replica any more, it cannot repeat this, so
    /// the freeze of any replica counts.
    fn is_dead(&self, actor: ActorId) -> bool {
        if actor.node == self.actor.node {
            return actor != self.actor;
        }
        if self.closings.is_retired(actor) {
            return true;
        }
        let is_of_replica = self.closings.replicas().contains(&actor.node);
        self.closings.voices().any(|voice| {
            let of_its_earlier = voice.from.node == actor.node && voice.from != actor;
            (of_its_earlier || !is_of_replica) && voice.frozen.contains_key(&actor)
        })
    }

    pub(crate) fn is_same_everywhere(&self, actor: ActorId) -> bool {
        let own = self.clock.entry(actor);
        self.closings.replicas().iter().all(|peer| {
            let known = self.peers.clock(*peer);
            known.is_some_and(|clock| clock.entry(actor) == own)
        })
    }

    fn commit_marks(
        &mut self,
        frozen: Vec<(ActorId, bool)>,
        peers: Vec<NodeId>,
    ) -> Result<(), StoreError> {
        if frozen.is_empty() && peers.is_empty() {
            return Ok(());
        }
        self.commit(Batch {
            frozen,
            peers,
            ..self.unchanged()
        })
    }
}
