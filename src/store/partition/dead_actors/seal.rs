//! The steps by which a replica closes dead actors: promise, adopt, freeze, seal (PROTOCOL 3.9).
//! `agree` explains when and why.

use std::collections::BTreeSet;

use netdb_core::clock::{ActorId, Dot, Entry, NodeId};

use super::agree::DeadActors;
use super::earlier::Earlier;
use super::promises::Closings;
use crate::StoreError;
use crate::engine::Batch;
use crate::injected_fault::InjectedFault;
use crate::partition::log::DotLog;
use crate::partition::peers::KnownPeers;
use crate::partition::rows::Rows;
use crate::partition::rows::advance::Advance;

/// The most holes that are logged as void one by one when an actor is sealed. For more, the floor
/// is raised instead, and peers that lack them get a full sync: a peer may claim 2^60 holes.
const VOIDS_LOGGED_MAX: u64 = 4096;

/// Closes the dead actors of one partition.
pub(crate) struct Sealer<'a> {
    rows: &'a mut Rows,
    log: &'a mut DotLog,
    closings: &'a mut Closings,
    peers: &'a KnownPeers,
    earlier: &'a mut Earlier,
}

impl<'a> Sealer<'a> {
    pub(crate) fn of(
        rows: &'a mut Rows,
        log: &'a mut DotLog,
        closings: &'a mut Closings,
        peers: &'a KnownPeers,
        earlier: &'a mut Earlier,
    ) -> Self {
        Self {
            rows,
            log,
            closings,
            peers,
            earlier,
        }
    }

    fn known(&self) -> DeadActors<'_> {
        DeadActors::of(self.rows, self.closings, self.peers, self.earlier)
    }

    /// Does the next possible step: see [`Partition::tend`](crate::Partition::tend).
    pub(crate) fn tend(
        &mut self,
        replicas: &BTreeSet<NodeId>,
        others: &BTreeSet<NodeId>,
        settled: bool,
    ) -> Result<bool, StoreError> {
        if self.rows.is_arriving() {
            // The merge or removal in progress will change which dots of dead actors are here.
            return Ok(false);
        }
        self.closings.note_members(replicas, others, settled);
        if self.rows.breaks(InjectedFault::IgnoreFormerReplicas) {
            self.closings.presume_others_empty();
        }
        self.rows.settle(self.peers.writers());
        let new = self.closings.new_peers();
        self.commit_marks(Vec::new(), new)?;
        self.adopt_closed()?;
        if self.closings.is_complete() {
            self.thaw_living()?;
            self.freeze_dead()?;
            self.seal_agreed()?;
            (self.earlier).look_back(self.rows, self.closings.replicas(), self.peers);
        }
        Ok(self.closings.prepare_promises(self.rows.clock()))
    }

    /// Closes actors that a peer has closed and whose dots are all here. The replicas have agreed
    /// on them, with this replica or before it was one.
    fn adopt_closed(&mut self) -> Result<(), StoreError> {
        let mut advance = Advance::new(self.rows.clock());
        let differing = self.peers.clocks().map(|(_, clock)| clock);
        for clock in differing.filter(|clock| clock.hash() != self.rows.clock().hash()) {
            let unlike = clock.entries_unlike(self.rows.clock());
            for (actor, theirs) in unlike.filter(|(_, entry)| entry.is_closed()) {
                let own = self.rows.clock().entry(actor).unwrap_or_default();
                let whole = own.base() == theirs.base() && own.above().is_empty();
                if whole && !own.is_closed() {
                    advance.close(actor);
                }
            }
        }
        if advance.is_empty() {
            return Ok(());
        }
        let batch = self.rows.step(Vec::new(), &[], advance)?;
        self.closings.commit(self.rows, self.log, batch)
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
        let view = self.closings.view(self.rows.actor());
        if !self.closings.all(view, |_| true) {
            return Ok(());
        }
        let spreads = |actor| {
            let mut voices = self.closings.voices();
            voices.any(|voice| voice.frozen.contains_key(&actor))
        };
        let known = self.known();
        let dead = known.interest().into_iter().filter(|a| known.is_dead(*a));
        let ready = dead.filter(|&actor| spreads(actor) || known.is_same_everywhere(actor));
        let frozen = ready.map(|actor| (actor, true)).collect();
        self.commit_marks(frozen, Vec::new())
    }

    /// Closes actors for which all replicas have promised the same dots.
    fn seal_agreed(&mut self) -> Result<(), StoreError> {
        let agreed = self.closings.agreed(self.rows.actor(), self.rows.clock());
        #[cfg(any(test, feature = "testing"))]
        let agreed = (self.rows).with_unfrozen_dead(self.known(), self.closings, agreed);
        for actor in agreed {
            self.seal(actor)?;
        }
        Ok(())
    }

    /// Fills the holes of a dead actor for good and drops all contexts of it.
    fn seal(&mut self, actor: ActorId) -> Result<(), StoreError> {
        let entry = self.rows.clock().entry(actor).unwrap_or_default();
        let holes = Entry::up_to(entry.top()).minus(&entry);
        let logs = holes.count() <= VOIDS_LOGGED_MAX;
        let runs = holes.iter().filter(|_| logs);
        let voids = runs.flat_map(|(start, last)| start..=last);
        let logged = voids.map(|n| (Dot { actor, n }, None)).collect();
        let mut advance = Advance::new(self.rows.clock());
        advance.close(actor);
        let batch = self.rows.step(Vec::new(), &[], advance)?;
        self.closings.commit(self.rows, self.log, batch)?;
        if !logs {
            self.log.raise_floor(actor, entry.top());
        }
        self.log.insert_all(self.rows, logged);
        Ok(())
    }

    fn commit_marks(
        &mut self,
        frozen: Vec<(ActorId, bool)>,
        peers: Vec<NodeId>,
    ) -> Result<(), StoreError> {
        if frozen.is_empty() && peers.is_empty() {
            return Ok(());
        }
        let marks = Batch {
            frozen,
            peers,
            ..self.rows.unchanged()
        };
        self.closings.commit(self.rows, self.log, marks)
    }
}
