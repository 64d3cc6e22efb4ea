//! The referee puts the overlapping writes of a partition in one order (PROTOCOL 3.14).
//!
//! Every plain write passes the referee before it is answered, so the order of arrival there can be the
//! order of the writes. The referee is the primary or, in a region without voters, the first owner in
//! that region.
//!
//! A copy merges all writes, and so does not show that order. For a key with concurrent writes, the referee
//! therefore works out the [state of the key](key_state) just before each write. The [rules] compare the
//! write with that state. They correct the writer's reply, and name the versions that must be removed so
//! that all copies end in that state.

mod key_state;
mod overlap;
mod rules;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::ops::{Range, RangeInclusive};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use netdb_core::clock::{Dot, NodeId};
use netdb_core::object::{key_of, shared_key_of};
use netdb_store::exchange::Push;
use netdb_store::{InjectedFault, Partition, PartitionSnapshot};
use parking_lot::Mutex;

use self::key_state::KeyState;
use self::overlap::Losers;
pub use self::overlap::{Arrival, Overlap, WaitingWriter};
use self::rules::Rules;
use crate::view::View;

/// The keys that a running decision may write. Plain writes of these keys are ordered after that decision.
#[derive(Clone)]
pub enum Reservation {
    /// The keys that a script or transaction names, or that an earlier attempt of it has written.
    Keys(Arc<[Bytes]>),
    /// All keys of the partition.
    All,
}

/// A change that a key has in the referee's order, and not yet in the copy.
enum PendingChange {
    /// These writes of a decision.
    Decided(Arc<Vec<Push>>, Range<usize>),
    /// The removal of losers, with the last write of the decision that removes them, once there is one.
    Removal(Losers, Option<Dot>),
}

impl PendingChange {
    fn last_write(&self) -> Option<Dot> {
        match self {
            Self::Decided(pushes, range) => Some(pushes[range.clone()].last()?.dot),
            Self::Removal(_, last) => *last,
        }
    }
}

/// The writes of one key that are in the copy, and have no verdict yet.
struct Queue {
    /// The copy before the first of the writes. The mutex only lets the keys of a batch share it.
    base: Arc<Mutex<PartitionSnapshot>>,
    overlaps: Vec<Overlap>,
}

/// The conflicts that one decision is to settle.
pub struct Conflicts {
    /// The writes, which are confirmed when that decision is visible.
    pub overlaps: Vec<Overlap>,
    /// The number of the last change that the referee had noted when it gave up these conflicts.
    pub last_change: u64,
}

/// The referee's state of one partition. It is locked together with the copy.
#[derive(Default)]
pub struct Referee {
    /// The changes by their key and their number.
    changes: BTreeMap<(Bytes, u64), PendingChange>,
    last_change: u64,
    queues: BTreeMap<Bytes, Queue>,
    /// The writes that wait until a decision removes the losers of their key.
    conflicts: Vec<Overlap>,
    reservation: Option<Reservation>,
    /// Alive while the primary that has made the decisions is in office.
    term: Option<Weak<()>>,
    /// The last write of each member that has asked for a review.
    reviewed: BTreeMap<NodeId, Dot>,
}

impl Referee {
    /// Whether a write of `key` needs a verdict even if its writer had all that the copy has.
    pub fn is_ahead(&self, key: &Bytes) -> bool {
        self.is_reserved(key) || !self.changes.is_empty() && self.changes_of(key).next().is_some()
    }

    fn is_reserved(&self, key: &[u8]) -> bool {
        self.reservation.as_ref().is_some_and(|of| match of {
            Reservation::Keys(keys) => keys.iter().any(|reserved| reserved == key),
            Reservation::All => true,
        })
    }

    fn changes_of(&self, key: &Bytes) -> impl Iterator<Item = &PendingChange> {
        self.changes.range(all_of(key)).map(|(_, change)| change)
    }

    fn add_change(&mut self, key: Bytes, change: PendingChange) {
        self.last_change += 1;
        self.changes.insert((key, self.last_change), change);
    }

    /// Keeps the state of `copy` for the verdicts on the next writes of these keys. Call this before the
    /// copy applies those writes.
    pub fn expect(&mut self, copy: &mut Partition, keys: impl Iterator<Item = Bytes>) {
        self.forget_ended_term();
        let mut base = None;
        for key in keys {
            if !self.queues.contains_key(&key)
                && let Some(base) = base
                    .get_or_insert_with(|| {
                        PartitionSnapshot::of(copy).map(Mutex::new).map(Arc::new)
                    })
                    .clone()
            {
                let overlaps = Vec::new();
                self.queues.insert(key, Queue { base, overlaps });
            }
        }
    }

    /// Notes that a member has asked for a review of its write with this dot.
    pub fn note_reviewed(&mut self, dot: Dot) {
        let last = self.reviewed.entry(dot.actor.node).or_insert(dot);
        if last.actor != dot.actor || last.n < dot.n {
            *last = dot;
        }
    }

    /// Queues a write that the copy has applied. Returns the write if its key was not
    /// [expected](Self::expect), so that the write needs no verdict.
    pub fn enqueue(&mut self, overlap: Overlap) -> Option<Overlap> {
        let queue = self.queues.get_mut(&*key_of(&overlap.push().key));
        let Some(queue) = queue else {
            return Some(overlap);
        };
        queue.overlaps.push(overlap);
        None
    }

    /// Gives verdicts on the queued writes of all keys that are not reserved. Returns the writes that need
    /// no decision. Where decisions are far, the caller must remove their losers by plain writes.
    pub fn judge(&mut self, view: &View, wall_ms: u64) -> Vec<Overlap> {
        let mut judged = Vec::new();
        for (key, mut queue) in mem::take(&mut self.queues) {
            if queue.overlaps.is_empty() {
                continue;
            }
            if self.is_reserved(&key) {
                self.queues.insert(key, queue);
                continue;
            }
            self.give_verdicts(view, &key, &mut queue, wall_ms);
            // A verdict may rely on a removal, so its write must not be answered while losers still show.
            let mut must_wait =
                (self.changes_of(&key)).any(|of| matches!(of, PendingChange::Removal(..)));
            for overlap in queue.overlaps {
                if overlap.has_losers() && view.decides_nearby(overlap.push().partition) {
                    self.add_change(
                        key.clone(),
                        PendingChange::Removal(overlap.losers().clone(), None),
                    );
                    must_wait = true;
                }
                if must_wait {
                    self.conflicts.push(overlap);
                } else {
                    judged.push(overlap);
                }
            }
        }
        judged
    }

    /// A write gets no verdict if the store fails. It then merges, as after a failover.
    fn give_verdicts(&self, view: &View, key: &Bytes, queue: &mut Queue, wall_ms: u64) {
        let verdicts = queue.base.lock().read(|base| {
            let mut state = KeyState::of(base, key);
            for change in self.changes_of(key) {
                match change {
                    PendingChange::Decided(pushes, range) => {
                        state.add_decided(&pushes[range.clone()])
                    }
                    PendingChange::Removal(losers, _) => state.remove(losers),
                }
            }
            let mut rules = Rules::new(state, view, &self.reviewed, wall_ms);
            let verdicts = queue.overlaps.iter().map_while(|of| rules.judge(of).ok());
            Vec::from_iter(verdicts)
        });
        for (overlap, verdict) in queue.overlaps.iter_mut().zip(verdicts.unwrap_or_default()) {
            overlap.set_verdict(verdict);
        }
    }

    /// Whether writes of `key` wait for the running decision, and so will be ordered after it.
    pub fn has_queued(&self, key: &[u8]) -> bool {
        self.queues.contains_key(key)
    }

    /// Whether writes wait for a decision that removes losers.
    pub fn has_conflicts(&self) -> bool {
        !self.conflicts.is_empty()
    }

    /// The writes that wait for a running decision, or for the removal of losers.
    pub fn waiting(&self) -> impl Iterator<Item = &Overlap> {
        let queued = self.queues.values().flat_map(|queue| &queue.overlaps);
        queued.chain(&self.conflicts)
    }

    /// The primary takes a draft of `copy`. Returns the conflicts, which that draft must settle before any
    /// decision runs on it. The primary keeps `term` for as long as it is in office.
    pub fn begin_decision(
        &mut self,
        copy: &Partition,
        term: &Arc<()>,
        reservation: Option<Reservation>,
    ) -> Conflicts {
        self.forget_ended_term();
        self.term.get_or_insert_with(|| Arc::downgrade(term));
        self.reservation = reservation.filter(|_| !copy.breaks(InjectedFault::JudgeBesideDecision));
        Conflicts {
            overlaps: mem::take(&mut self.conflicts),
            last_change: self.last_change,
        }
    }

    /// Extends a reservation to all keys, because a script may have used keys that it has not named. Returns
    /// whether the reservation has lacked one of the `contested` keys, whose writes then come before the script.
    pub fn reserve_all(&mut self, contested: &BTreeSet<Bytes>) -> bool {
        let has_lacked =
            self.reservation.is_some() && !contested.iter().all(|key| self.is_reserved(key));
        self.reservation = self.reservation.take().and(Some(Reservation::All));
        has_lacked
    }

    /// The losers of `conflicts` are gone in a copy that has the decided write with this dot.
    pub fn note_settled(&mut self, conflicts: &Conflicts, last_write: Dot) {
        for ((_, number), change) in &mut self.changes {
            if let PendingChange::Removal(_, last @ None) = change
                && *number <= conflicts.last_change
            {
                *last = Some(last_write);
            }
        }
    }

    /// Ends the reservation, and notes the writes that the decision has made to `copy`'s partition. The
    /// queued writes can then be [judged](Self::judge).
    pub fn end_decision(&mut self, copy: &Partition, pushes: Option<&Arc<Vec<Push>>>) {
        self.reservation = None;
        if let Some(pushes) = pushes {
            // The writes of one partition stand together, in the order of the partitions.
            let mut start = pushes.partition_point(|push| push.partition < copy.id());
            let end = pushes.partition_point(|push| push.partition <= copy.id());
            for run in
                pushes[start..end].chunk_by(|one, next| key_of(&one.key) == key_of(&next.key))
            {
                let range = start..start + run.len();
                start = range.end;
                self.add_change(
                    shared_key_of(&run[0].key),
                    PendingChange::Decided(pushes.clone(), range),
                );
            }
        }
    }

    /// Drops the changes that `copy` has now. The base of a queue may be older, and still needs them.
    pub fn forget_applied(&mut self, copy: &Partition) {
        let is_applied = |dot: Dot| copy.clock().base(dot.actor) >= dot.n;
        self.changes.retain(|(key, _), change| {
            !change.last_write().is_some_and(is_applied) || self.queues.contains_key(key)
        });
    }

    /// This node is not the primary. Returns all waiting writes, which are to be confirmed as they are.
    pub fn resign(&mut self) -> Vec<Overlap> {
        let Self {
            queues,
            mut conflicts,
            reviewed,
            ..
        } = mem::take(self);
        self.reviewed = reviewed;
        conflicts.extend(queues.into_values().flat_map(|queue| queue.overlaps));
        conflicts
    }

    /// The decisions of a primary that has left its office may never be committed.
    fn forget_ended_term(&mut self) {
        if self.term.take_if(|term| term.strong_count() == 0).is_some() {
            self.reservation = None;
            (self.changes).retain(|_, change| change.last_write().is_none());
        }
    }
}

fn all_of(key: &Bytes) -> RangeInclusive<(Bytes, u64)> {
    (key.clone(), 0)..=(key.clone(), u64::MAX)
}
