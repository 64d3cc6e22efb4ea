//! Closes dead actors in three steps: freeze, agree, seal (PROTOCOL 3.9, R19).
//!
//! An unclean crash loses dots that other replicas may refer to. They leave holes in the clock, and
//! residual contexts that no base will ever cover. Each replica removes these by itself, and only
//! while all replicas of the partition are reachable:
//!
//! 1. *Freeze*: from now on the replica refuses every dot of the dead actor that no replica has
//!    promised to hold. The mark is durable before peers are told.
//! 2. *Agree*: each replica tells which dots of the actor it holds, durably. Anti-entropy makes
//!    them the same everywhere.
//! 3. *Seal*: when all replicas have promised the same dots, the holes are void for ever, the clock
//!    entry is closed, and contexts of the actor are dropped.
//!
//! Without the first step, a delayed message could bring the dot of a hole to one replica after
//! another replica has filled the hole (N17).
//!
//! Three kinds of actors are dead: earlier incarnations of this node, actors that the present
//! incarnation of their own node has frozen, and actors of groups that the log of decisions has
//! retired. No other node decides this, because a live actor that is frozen by mistake is cut off.
//!
//! "All replicas" is a set of *incarnations*: a replica that restarts must promise again. Every
//! member of the cluster must be reachable, and members that are no replicas must have said that
//! they hold nothing of the partition. A former replica counts until its copy is dropped, because
//! the copy may hold writes that exist nowhere else and that would be refused for ever. So while a
//! member is away, a gap in the clock and a few residual contexts stay after a crash. A member that
//! was removed for good does not count: the operator gave up its data. A replica that knows no
//! other node closes nothing. Freezing is rare and slow; besides tidiness only `earlier` needs it,
//! to take over sums.
//!
//! One case cannot be detected: all reachable replicas lost their disks, and with them the memory
//! of an unreachable one that alone holds a write, which a client's context names. Then they agree
//! without that write.

use std::collections::BTreeSet;

use netdb_core::clock::{ActorId, Clock, Dot, DotSet, Entry};

use super::earlier::Earlier;
use super::promises::Closings;
use super::promises::hash_of;
use crate::exchange::Closing;
use crate::partition::peers::KnownPeers;
use crate::partition::rows::Rows;

/// What a replica knows about the dead actors of its partition.
#[derive(Clone, Copy)]
pub struct DeadActors<'a> {
    rows: &'a Rows,
    closings: &'a Closings,
    peers: &'a KnownPeers,
    earlier: &'a Earlier,
}

impl<'a> DeadActors<'a> {
    pub(crate) fn of(
        rows: &'a Rows,
        closings: &'a Closings,
        peers: &'a KnownPeers,
        earlier: &'a Earlier,
    ) -> Self {
        Self {
            rows,
            closings,
            peers,
            earlier,
        }
    }

    /// The actors that would be closed now if they were known to be dead, or are being closed.
    pub fn actors_to_close(&self) -> BTreeSet<ActorId> {
        if !self.closings.is_complete() {
            return BTreeSet::new();
        }
        let mut actors = self.interest();
        actors.extend(self.closings.frozen());
        actors
    }

    /// What to tell about dead actors with a digest; none if there is nothing to tell.
    pub fn closing(&self) -> Option<Closing> {
        let quiet = self.closings.frozen().len() == 0 && self.interest().is_empty();
        (!quiet).then(|| self.closing_answer())
    }

    /// The reply to a peer that has sent something about dead actors.
    pub fn closing_answer(&self) -> Closing {
        Closing {
            partition: self.rows.id(),
            from: self.rows.actor(),
            view: self.closings.view(self.rows.actor()),
            frozen: self.closings.promised().collect(),
            wanted: self.wanted().collect(),
        }
    }

    /// The hash that two replicas compare to see whether they must sync: it covers the clock, the
    /// rows, and the state of dead actors.
    pub fn sync_hash(&self) -> u64 {
        let state = self.rows.clock().hash() ^ self.rows.fingerprint().rotate_left(32);
        // A replica that is incomplete, or whose rows do not match its clock, gets a hash that
        // differs from all others. That makes it compare clocks with its peers.
        let own = if self.rows.is_whole() {
            0
        } else {
            self.rows.actor().incarnation | 1
        };
        state ^ self.closing_hash() ^ own
    }

    /// A hash of the state of dead actors. Zero if no actor is to be closed, or if some replica is
    /// unreachable, because no actor can be closed then.
    pub(crate) fn closing_hash(&self) -> u64 {
        if !self.closings.is_complete() {
            return 0;
        }
        let interest = self.interest();
        if self.closings.frozen().len() == 0 && interest.is_empty() {
            return 0;
        }
        let view = match self.closings.view(self.rows.actor()) {
            0 => hash_of([self.rows.actor()]),
            view => view,
        };
        let promised = self.closings.promised().map(|(actor, entry)| {
            let mut clock = Clock::new();
            clock.set(actor, entry);
            clock.hash() ^ hash_of([actor])
        });
        promised
            .fold(hash_of(interest) ^ view, u64::wrapping_add)
            .max(1)
    }

    /// Dead actors that left residual contexts or holes here. Those of living actors disappear when
    /// the missing dots arrive.
    fn wanted(&self) -> impl Iterator<Item = ActorId> {
        let lives = |actor: ActorId| self.closings.opening_of(actor.node) == Some(actor);
        self.rows
            .table()
            .residual_actors()
            .chain(self.rows.clock().holed().map(|(actor, _)| actor))
            .chain(self.earlier_to_close())
            .filter(move |&actor| actor != self.rows.actor() && !lives(actor))
    }

    /// Actors that are open here and that this replica or another one wants closed, or that another
    /// one has frozen.
    pub(crate) fn interest(&self) -> BTreeSet<ActorId> {
        let heard = self.closings.voices();
        let heard = heard.flat_map(|voice| voice.wanted.iter().chain(voice.frozen.keys()));
        self.wanted()
            .chain(heard.copied())
            .filter(|&actor| !self.rows.clock().is_closed(actor) && !self.closings.is_frozen(actor))
            .collect()
    }

    /// Whether an actor is dead: see `agree`. A node declares its earlier incarnations dead when
    /// its present one has frozen them. If that node is no replica any more, it cannot repeat this, so
    /// the freeze of any replica counts.
    pub(super) fn is_dead(&self, actor: ActorId) -> bool {
        if actor.node == self.rows.actor().node {
            return actor != self.rows.actor();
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
        let own = self.rows.clock().entry(actor);
        self.closings.replicas().iter().all(|peer| {
            let known = self.peers.clock(*peer);
            known.is_some_and(|clock| clock.entry(actor) == own)
        })
    }

    /// Whether `dot` must be refused: it is a new dot of a dead actor, and not among the dots that
    /// its replicas have agreed on or are agreeing on (PROTOCOL 3.9).
    pub(crate) fn refuses(&self, dot: Dot) -> bool {
        !self.rows.clock().contains(dot)
            && self
                .agreed(dot.actor)
                .is_some_and(|entry| !entry.has(dot.n))
    }

    /// Whether a full sync must be refused: its clock has dots of a dead actor beyond those that
    /// the replicas agree on. If the source has closed an actor, the source's entry is final.
    pub(crate) fn refuses_clock(&self, source: &Clock, missing: &DotSet) -> bool {
        missing.actors().any(|(actor, runs)| {
            let agreed = self.agreed(actor);
            let beyond = |entry: Entry| {
                let mut both = entry.clone();
                both.join(&Entry::of_runs(runs));
                both != entry
            };
            !source.is_closed(actor) && agreed.is_some_and(beyond)
        })
    }

    /// The dots that may be accepted of a frozen or closed actor; none if the actor is neither.
    pub(crate) fn agreed(&self, actor: ActorId) -> Option<Entry> {
        if self.rows.clock().is_closed(actor) {
            return self.rows.clock().entry(actor);
        }
        if !self.closings.is_frozen(actor) {
            return None;
        }
        let mut agreed = Entry::default();
        for entry in self.closings.voices().filter_map(|v| v.frozen.get(&actor)) {
            agreed.join(entry);
        }
        Some(agreed)
    }

    /// The earlier incarnations of this replica that must be closed because of their sums.
    fn earlier_to_close(&self) -> impl Iterator<Item = ActorId> + '_ {
        let entries = self.earlier.has_sums.then(|| self.rows.clock().entries());
        let actors = entries.into_iter().flatten();
        let open = actors.filter(|(_, entry)| !entry.is_closed());
        open.map(|(actor, _)| actor)
            .filter(|actor| self.rows.is_earlier(*actor))
    }
}
