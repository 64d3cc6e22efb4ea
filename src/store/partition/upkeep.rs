//! What a replica notes about its peers, and the upkeep that follows from it: shortening the log, and
//! closing dead actors.

use std::collections::BTreeSet;

use netdb_core::clock::{ActorId, Clock, NodeId};
use netdb_core::machine::Instant;

use super::Partition;
use super::WeightCensus;
use super::dead_actors::seal::Sealer;
use crate::Refusal;
use crate::StoreError;
use crate::exchange::Closing;
use netdb_core::clock::ACTORS_MAX;

impl Partition {
    /// Stores the clock that `peer` sent in a digest or request. It only serves to shorten the log,
    /// so it may be outdated, or too high because the peer has lost its last writes (PROTOCOL 3.5).
    pub fn note_digest(&mut self, peer: NodeId, clock: &Clock) {
        let mut clock = clock.clone();
        clock.share(self.rows.clock());
        let lacked = self.rows.clock().minus(&clock).count();
        self.peers.note_clock(peer, clock, lacked);
    }

    /// For each other replica, how many writes it lacked at the last comparison. Later writes count
    /// too unless it is `reachable`, and so has been sent them.
    pub fn lags(&self, reachable: &BTreeSet<NodeId>) -> impl Iterator<Item = (NodeId, u64)> {
        self.peers.clocks().map(|(peer, clock)| {
            if reachable.contains(&peer) {
                (peer, self.peers.lacked(peer))
            } else {
                (peer, self.rows.clock().minus(clock).count())
            }
        })
    }

    /// Sets the *other* replicas of the partition, and whether the cluster `is_single`, without any
    /// other member. While there are no other replicas, writes are neither pushed nor logged: the
    /// floor rises over their dots at once (PROTOCOL 3.5), so a later replica gets a full sync.
    pub fn meet(&mut self, replicas: &BTreeSet<NodeId>, is_single: bool) {
        self.is_alone = replicas.is_empty();
        self.earlier.is_single = is_single;
    }

    /// Drops the log rows of dots that all of `replicas`, the partition's *other* replicas, are
    /// known to have; all rows if there are no others. Returns how many (PROTOCOL 3.5).
    ///
    /// The set may be wrong or outdated: a peer's digest, compared with the floor, decides whether
    /// it gets a delta, never this set.
    pub fn collect(&mut self, replicas: &BTreeSet<NodeId>) -> usize {
        let Some(clocks) = self.peers.narrow_to(replicas) else {
            return 0;
        };
        let is_everywhere = |dot| clocks.iter().all(|clock| clock.contains(dot));
        self.ranges.forget(is_everywhere);
        self.log.drop_known(&clocks)
    }

    /// Drops the oldest log rows beyond `bytes_max`, even if a replica lacks them.
    pub fn shorten_log(&mut self, bytes_max: usize) {
        self.log.bound(usize::MAX, bytes_max);
    }

    /// Drops log rows older than the maximum age, even if a replica lacks them.
    pub fn forget(&mut self, now: Instant) {
        self.log.age(now, self.rows.options().log_age_max);
    }

    /// Whether `peer` is known to have all dots of `clock`.
    pub fn is_known_to(&self, peer: NodeId, clock: &Clock) -> bool {
        let known = self.peers.clock(peer);
        known.is_some_and(|known| known.dominates(clock))
    }

    /// Notes the incarnation through which `peer` sent a digest or request.
    pub fn note_opening(&mut self, peer: NodeId, opening: ActorId) {
        if opening.node == peer && peer != self.actor().node {
            self.closings.note_opening(opening);
            self.peers.note_writer(opening);
        }
    }

    /// Notes whether `peer` says that it holds data of the partition. "Nothing" only counts while
    /// all members are reachable, because the peer may have received data since.
    pub fn note_holding(&mut self, peer: NodeId, holds: bool) {
        self.closings.note_holding(peer, holds);
    }

    /// Notes the actors of Raft groups that write no more, and whose logged writes this copy has
    /// all applied.
    pub fn note_retired(&mut self, actors: &BTreeSet<ActorId>) {
        self.closings.note_retired(actors);
    }

    /// Stores what `peer` tells about dead actors.
    pub fn note_closing(&mut self, peer: NodeId, closing: Closing) -> Result<(), Refusal> {
        if closing.partition != self.id() {
            return Err(Refusal::WrongPartition);
        }
        if closing.frozen.len() + closing.wanted.len() > ACTORS_MAX {
            return Err(Refusal::TooManyDots);
        }
        if closing.frozen.contains_key(&self.actor()) {
            return Err(Refusal::ForgedDot);
        }
        self.note_opening(peer, closing.from);
        self.closings.hear(peer, closing);
        Ok(())
    }

    /// Notes that `peer` has the same [`sync_hash`](super::DeadActors::sync_hash): the same clock, and the same
    /// view and promises if any actor is to be closed.
    pub fn note_even(&mut self, peer: NodeId) {
        self.peers.note_clock(peer, self.rows.clock().clone(), 0);
        if self.dead_actors().closing_hash() == 0 {
            return;
        }
        let mine = self.dead_actors().closing_answer();
        self.closings.hear_same(peer, mine);
    }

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
        let Self {
            rows,
            log,
            closings,
            peers,
            earlier,
            ..
        } = self;
        Sealer::of(rows, log, closings, peers, earlier).tend(replicas, others, settled)
    }

    /// Call this once everything that [`tend`](Self::tend) prepared is durable.
    pub fn confirm(&mut self) {
        self.closings.confirm();
    }

    /// Merges the clock entries of earlier incarnations into one record on disk if they are in
    /// many, because opening the partition reads each record. Older versions of the program refuse
    /// the data directory afterwards.
    pub fn pack(&mut self) -> Result<(), StoreError> {
        self.rows.pack()
    }

    /// Drops rows from memory if this partition uses more than its share of the budget and all
    /// partitions together exceed it. Partitions that are read or written trim themselves.
    pub fn trim(&mut self) {
        self.rows.table_mut().trim();
    }

    /// Takes the result of a finished census of this opening. The next commit stores it.
    pub fn adopt_census(&mut self, census: &WeightCensus) {
        census.apply_to(&mut self.rows);
    }
}
