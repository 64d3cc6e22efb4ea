//! Exact sets of dots.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{ACTORS_MAX, ActorId, ClockError, Dot, RUNS_MAX, RunSet, VersionVector};

/// A set of dots, as runs per actor. Used for the content of a delta and for live dots.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "BTreeMap<ActorId, RunSet>")]
pub struct DotSet(BTreeMap<ActorId, RunSet>);

impl DotSet {
    /// The empty set.
    pub const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// The dot `last` and all earlier dots of its actor.
    pub fn up_to(last: Dot) -> Self {
        let (mut dots, mut runs) = (Self::new(), RunSet::new());
        runs.insert_run(1, last.n);
        dots.insert_runs(last.actor, &runs);
        dots
    }

    /// Keeps only the dots of the actors for which `is_kept` is true.
    #[must_use]
    pub fn of_actors(mut self, is_kept: impl Fn(ActorId) -> bool) -> Self {
        self.0.retain(|actor, _| is_kept(*actor));
        self
    }

    /// Keeps only the dots that `floor` does not include.
    #[must_use]
    pub fn above(mut self, floor: &VersionVector) -> Self {
        self.0.retain(|actor, runs| {
            runs.remove_to(floor.get(*actor));
            !runs.is_empty()
        });
        self
    }

    /// Adds `dot`. False if it was already there or is not a valid dot.
    pub fn insert(&mut self, dot: Dot) -> bool {
        let runs = self.0.entry(dot.actor).or_default();
        let added = runs.insert(dot.n);
        if runs.is_empty() {
            self.0.remove(&dot.actor);
        }
        added
    }

    /// Adds all of `runs` as dots of `actor`.
    pub fn insert_runs(&mut self, actor: ActorId, runs: &RunSet) {
        if !runs.is_empty() {
            let own = self.0.entry(actor).or_default();
            for (start, last) in runs.iter() {
                own.insert_run(start, last);
            }
        }
    }

    /// Adds all dots of `other`.
    pub fn join(&mut self, other: &Self) {
        for (actor, runs) in other.actors() {
            self.insert_runs(actor, runs);
        }
    }

    /// Whether the set contains `dot`.
    pub fn contains(&self, dot: Dot) -> bool {
        self.0
            .get(&dot.actor)
            .is_some_and(|runs| runs.contains(dot.n))
    }

    /// Whether some dot is in both sets.
    pub fn intersects(&self, other: &Self) -> bool {
        let mut theirs = other.runs().peekable();
        self.runs().any(|(actor, first, last)| {
            while (theirs.next_if(|&(of, _, end)| (of, end) < (actor, first))).is_some() {}
            (theirs.peek()).is_some_and(|&(of, start, _)| of == actor && start <= last)
        })
    }

    /// The actors, each with its counters; no set of counters is empty.
    pub fn actors(&self) -> impl ExactSizeIterator<Item = (ActorId, &RunSet)> {
        self.0.iter().map(|(&actor, runs)| (actor, runs))
    }

    /// The runs as (actor, first, last), ascending.
    pub fn runs(&self) -> impl Iterator<Item = (ActorId, u64, u64)> {
        self.actors()
            .flat_map(|(actor, runs)| runs.iter().map(move |(start, last)| (actor, start, last)))
    }

    /// The dots one by one, ascending. Only for sets with a small [`count`](Self::count): a few
    /// bytes can encode 2^60 dots.
    pub fn dots(&self) -> impl Iterator<Item = Dot> {
        self.runs()
            .flat_map(|(actor, start, last)| (start..=last).map(move |n| Dot { actor, n }))
    }

    /// Number of dots; `u64::MAX` if there are more.
    pub fn count(&self) -> u64 {
        self.0
            .values()
            .fold(0, |sum: u64, runs| sum.saturating_add(runs.count()))
    }

    /// Number of runs.
    pub fn len(&self) -> usize {
        self.0.values().map(RunSet::len).sum()
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl FromIterator<Dot> for DotSet {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut set = Self::new();
        for dot in dots {
            set.insert(dot);
        }
        set
    }
}

impl TryFrom<BTreeMap<ActorId, RunSet>> for DotSet {
    type Error = ClockError;

    fn try_from(actors: BTreeMap<ActorId, RunSet>) -> Result<Self, ClockError> {
        if actors.len() > ACTORS_MAX {
            return Err(ClockError::Actors);
        }
        if actors.values().any(RunSet::is_empty) {
            return Err(ClockError::Empty);
        }
        let set = Self(actors);
        if set.len() > RUNS_MAX {
            return Err(ClockError::Runs);
        }
        Ok(set)
    }
}
