//! The partition clock: the exact set of dots whose effect a replica has applied.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use smallvec::SmallVec;

use super::names::{self, ActorNames};
use super::runs;
use super::settled::{Merged, PackedEntries, Settled};
use super::{ACTORS_MAX, ActorId, ClockError, Dot, DotSet, Entry, RUNS_MAX, VersionVector};
use crate::invariant;

/// The exact set of dots whose effect one replica of one partition has applied (PROTOCOL section 1;
/// a server-wide clock limited to one partition).
///
/// The hash is the sum of the entries' hashes and is updated with each change, so two clocks can be
/// compared by eight bytes.
///
/// Entries that are not expected to change can be [settled](Self::settle). This does not change the
/// meaning of the clock: two clocks with the same entries are equal, settled or not.
#[derive(Clone, Default)]
pub struct Clock {
    /// The entries that are not settled. None is empty.
    entries: BTreeMap<ActorId, Entry>,
    settled: Settled,
    /// Number of runs above a base, over all entries.
    runs: usize,
    /// Wrapping sum of the hashes of the entries.
    hash: u64,
}

impl Clock {
    /// The clock of a replica that has applied nothing.
    pub fn new() -> Self {
        Self::default()
    }

    /// Whether `dot` was applied.
    pub fn contains(&self, dot: Dot) -> bool {
        match self.entries.get(&dot.actor) {
            Some(entry) => entry.has(dot.n),
            None => dot.n <= self.settled.base(dot.actor),
        }
    }

    /// Adds `dot`. False if it was already there or is not a valid dot.
    pub fn add(&mut self, dot: Dot) -> bool {
        let mut entry = self.entry(dot.actor).unwrap_or_default();
        let is_new = entry.add(dot.n);
        if is_new {
            self.set(dot.actor, entry);
        }
        is_new
    }

    /// Adds all dots of `other`.
    pub fn join(&mut self, other: &Self) {
        let unlike: Vec<_> = other.entries_unlike(self).collect();
        for (actor, entry) in unlike {
            self.join_entry(actor, &entry);
        }
    }

    /// Adds the dots of one actor.
    pub fn join_entry(&mut self, actor: ActorId, entry: &Entry) {
        let mut own = self.entry(actor).unwrap_or_default();
        own.join(entry);
        self.set(actor, own);
    }

    /// Replaces the entry of `actor`.
    pub fn set(&mut self, actor: ActorId, entry: Entry) {
        let hash = self.hash_with([(actor, &entry)]);
        self.install(vec![(actor, entry)], hash);
    }

    /// Replaces entries, each of another actor. `hash` must be the result of
    /// [`hash_with`](Self::hash_with) for them, which the caller has computed already.
    pub fn install(&mut self, entries: Vec<(ActorId, Entry)>, hash: u64) {
        invariant!(hash == self.hash_with(entries.iter().map(|(actor, entry)| (*actor, entry))));
        let unsettled: SmallVec<_, 1> = entries.iter().map(|(actor, _)| *actor).collect();
        self.unsettle(&unsettled);
        for (actor, entry) in entries {
            let runs = entry.above().len();
            let before = if entry.is_empty() {
                self.entries.remove(&actor)
            } else {
                self.entries.insert(actor, entry)
            };
            let runs_before = before.map_or(0, |entry| entry.above().len());
            self.runs = self.runs - runs_before + runs;
        }
        self.hash = hash;
    }

    /// Moves the entries of earlier starts, which are not expected to change, to the settled list,
    /// so that copying and comparing them costs nothing. Takes the entries of `living` actors out
    /// of that list. Replicas with the same `living` actors then settle the same entries.
    pub fn settle(&mut self, living: &[ActorId]) {
        self.unsettle(living);
        let over = self.entries.extract_if(.., |actor, entry| {
            !living.contains(actor) && PackedEntries::takes(entry)
        });
        let over: Vec<_> = over.collect();
        if !over.is_empty() {
            self.settled = self.settled.with(over);
        }
    }

    /// Makes the entries of `actors` unsettled again.
    fn unsettle(&mut self, actors: &[ActorId]) {
        if self.settled.is_empty() {
            return;
        }
        let settled = |actor: &ActorId| Some((*actor, self.settled.entry(*actor)?));
        let back: Vec<_> = actors.iter().filter_map(settled).collect();
        if !back.is_empty() {
            self.settled = self.settled.without(actors);
            self.entries.extend(back);
        }
    }

    /// All entries without holes, as bytes. Entries with holes are in [`holed`](Self::holed).
    pub fn pack(&self) -> PackedEntries {
        PackedEntries::of(self.entries())
    }

    /// The clock with the packed entries.
    ///
    /// # Errors
    /// The bytes are not valid entries.
    pub fn unpack(packed: &PackedEntries) -> Result<Self, ClockError> {
        let settled = Settled::try_from(packed)?;
        Ok(Self {
            hash: settled.hash(),
            settled,
            ..Self::default()
        })
    }

    /// The entry of `actor`; none if no dot of it was applied.
    pub fn entry(&self, actor: ActorId) -> Option<Entry> {
        let entry = self.entries.get(&actor).cloned();
        entry.or_else(|| self.settled.entry(actor))
    }

    /// The counter up to which no dot of `actor` is missing.
    pub fn base(&self, actor: ActorId) -> u64 {
        let entry = self.entries.get(&actor);
        entry.map_or_else(|| self.settled.base(actor), Entry::base)
    }

    /// The largest counter of `actor` that was applied.
    pub fn top(&self, actor: ActorId) -> u64 {
        let entry = self.entries.get(&actor);
        entry.map_or_else(|| self.settled.base(actor), Entry::top)
    }

    /// Whether the dots of `actor` are final: the actor is dead, and no dot above its base will
    /// ever be accepted (PROTOCOL 3.9).
    pub fn is_closed(&self, actor: ActorId) -> bool {
        let entry = self.entries.get(&actor);
        entry.map_or_else(|| self.settled.is_closed(actor), Entry::is_closed)
    }

    /// The context that holds for *every* key: the bases (PROTOCOL R14: not the maxima).
    pub fn base_vector(&self) -> VersionVector {
        let bases = self.entries.iter();
        let bases = bases.map(|(actor, entry)| (*actor, entry.base()));
        VersionVector::of_clock(self.settled.clone(), bases)
    }

    /// The dots that this clock has and `other` does not.
    pub fn minus(&self, other: &Self) -> DotSet {
        let mut missing = DotSet::new();
        for (actor, entry) in self.entries_unlike(other) {
            let theirs = other.entry(actor).unwrap_or_default();
            if theirs != entry {
                missing.insert_runs(actor, &entry.minus(&theirs));
            }
        }
        missing
    }

    /// All dots of this clock.
    pub fn dots(&self) -> DotSet {
        self.minus(&Self::new())
    }

    /// Whether this clock has all dots of `other`.
    pub fn dominates(&self, other: &Self) -> bool {
        other.entries_unlike(self).all(|(actor, theirs)| {
            self.entry(actor)
                .is_some_and(|entry| entry == theirs || entry.covers(&theirs))
        })
    }

    /// Whether this clock has all of `dots`.
    pub fn covers(&self, dots: &DotSet) -> bool {
        dots.actors().all(|(actor, runs)| {
            self.entry(actor)
                .is_some_and(|entry| runs::difference(runs.iter(), entry.runs()).is_empty())
        })
    }

    /// A canonical hash: equal for equal clocks, whatever their history. O(1).
    pub fn hash(&self) -> u64 {
        self.hash
    }

    /// The hash that the clock will have with the entries in `changed`, each of another actor.
    pub fn hash_with<'a>(&self, changed: impl IntoIterator<Item = (ActorId, &'a Entry)>) -> u64 {
        changed.into_iter().fold(self.hash, |hash, (actor, entry)| {
            let before = match self.entries.get(&actor) {
                Some(own) => own.hash(actor),
                None => self.settled.entry(actor).map_or(0, |own| own.hash(actor)),
            };
            hash.wrapping_sub(before).wrapping_add(entry.hash(actor))
        })
    }

    /// All entries in the order of actors; none is empty.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = (ActorId, Entry)> + '_ {
        let entries = self.entries.iter();
        let entries = entries.map(|(actor, entry)| (*actor, entry.clone()));
        Merged::new(self.settled.entries(), entries, self.len())
    }

    /// All entries that differ from those in `other`, and possibly some equal ones. If both clocks
    /// have the same settled list, only the unsettled entries are visited.
    pub fn entries_unlike<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (ActorId, Entry)> + 'a {
        let entries = self.entries.iter();
        let entries = entries.map(|(actor, entry)| (*actor, entry.clone()));
        let settled = self.settled.unlike(&other.settled);
        entries.chain(settled)
    }

    /// The entries of `context` that are above this clock's base for their actor, and possibly some
    /// others. If both have the same settled list, only the unsettled entries are visited.
    pub fn exceeded_by<'a>(
        &'a self,
        context: &'a VersionVector,
    ) -> impl Iterator<Item = (ActorId, u64)> + 'a {
        context.above(&self.settled, |actor| self.base(actor))
    }

    /// The actors that are settled in this clock but not in `context`. The result is empty, at no
    /// cost, if both have the same settled list.
    pub fn unsettled_in<'a>(
        &'a self,
        context: &'a VersionVector,
    ) -> impl Iterator<Item = ActorId> + 'a {
        context.unsettled_of(&self.settled)
    }

    /// The entries that have holes.
    pub fn holed(&self) -> impl Iterator<Item = (ActorId, &Entry)> + '_ {
        // Nearly always there are no holes, and the entries need not be visited.
        let entries = (self.runs > 0).then_some(&self.entries);
        let entries = entries.into_iter().flatten();
        let holed = entries.filter(|(_, entry)| !entry.above().is_empty());
        holed.map(|(actor, entry)| (*actor, entry))
    }

    /// The last dot of each entry that has holes; none if no entry has. A context leaves these dots out.
    pub fn tops_above_gaps(&self) -> Option<DotSet> {
        let tops = self.holed().map(|(actor, entry)| Dot {
            actor,
            n: entry.top(),
        });
        (self.runs > 0).then(|| tops.collect())
    }

    /// Number of actors.
    pub fn len(&self) -> usize {
        self.entries.len() + self.settled.len()
    }

    /// Number of actors that may write again, according to the last [`settle`](Self::settle).
    pub fn unsettled(&self) -> usize {
        self.entries.len()
    }

    /// Number of closed actors.
    pub fn closed(&self) -> usize {
        let entries = self.entries.values();
        entries.filter(|entry| entry.is_closed()).count() + self.settled.closed()
    }

    /// Number of runs above the bases. Each is behind a hole that sync has yet to close.
    pub fn runs(&self) -> usize {
        self.runs
    }

    /// Whether nothing was applied.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.settled.is_empty()
    }

    /// Shares the settled entries of `other` if they are equal, so that they are in memory only
    /// once.
    pub fn share(&mut self, other: &Self) {
        if self.settled.is(&other.settled) {
            self.settled = other.settled.clone();
        }
    }

    /// Adds a list of settled entries to a clock without one.
    fn over(mut self, settled: Settled) -> Result<Self, ClockError> {
        if self.entries.keys().any(|actor| settled.base(*actor) > 0) {
            return Err(ClockError::Order);
        }
        self.hash = self.hash.wrapping_add(settled.hash());
        self.settled = settled;
        Ok(self)
    }
}

impl PartialEq for Clock {
    fn eq(&self, other: &Self) -> bool {
        let same_settled = self.settled.is(&other.settled);
        self.hash == other.hash
            && self.len() == other.len()
            && if same_settled {
                self.entries == other.entries
            } else {
                self.entries().eq(other.entries())
            }
    }
}

impl Eq for Clock {}

impl fmt::Debug for Clock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.entries()).finish()
    }
}

impl Serialize for Clock {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if ActorNames::have_lists() {
            (names::written_list(&self.settled), &self.entries).serialize(serializer)
        } else {
            serializer.collect_map(self.entries())
        }
    }
}

impl<'de> Deserialize<'de> for Clock {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (list, entries) = if ActorNames::have_lists() {
            Deserialize::deserialize(deserializer)?
        } else {
            (None, BTreeMap::deserialize(deserializer)?)
        };
        let read = || Self::try_from(entries)?.over(names::list(list)?);
        read().map_err(de::Error::custom)
    }
}

impl TryFrom<BTreeMap<ActorId, Entry>> for Clock {
    type Error = ClockError;

    fn try_from(entries: BTreeMap<ActorId, Entry>) -> Result<Self, ClockError> {
        if entries.len() > ACTORS_MAX {
            return Err(ClockError::Actors);
        }
        if entries.values().any(Entry::is_empty) {
            return Err(ClockError::Empty);
        }
        let runs = entries.values().map(|entry| entry.above().len()).sum();
        if runs > RUNS_MAX {
            return Err(ClockError::Runs);
        }
        let hash = entries
            .iter()
            .map(|(&actor, entry)| entry.hash(actor))
            .fold(0, u64::wrapping_add);
        Ok(Self {
            entries,
            settled: Settled::new(),
            runs,
            hash,
        })
    }
}

impl FromIterator<Dot> for Clock {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut clock = Self::new();
        for dot in dots {
            clock.add(dot);
        }
        clock
    }
}
