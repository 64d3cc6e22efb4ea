//! The clock as it will be after a step, before the step is committed.

use netdb_core::clock::{ACTORS_MAX, ActorId, Clock, Dot, Entry, RUNS_MAX};

/// A clock, and the entries that a step changes in it.
#[derive(Debug)]
pub(crate) struct Advance<'a> {
    clock: &'a Clock,
    /// The changed entries, sorted by actor; usually one.
    entries: Vec<(ActorId, Entry)>,
}

impl<'a> Advance<'a> {
    /// Starts without any change to `clock`.
    pub(crate) fn new(clock: &'a Clock) -> Self {
        Self {
            clock,
            entries: Vec::new(),
        }
    }

    /// Adds `dot`. False if the clock had it.
    pub(crate) fn add(&mut self, dot: Dot) -> bool {
        !self.clock.contains(dot) && self.entry_mut(dot.actor).add(dot.n)
    }

    /// Whether the clock has `dot` after the step.
    pub(crate) fn contains(&self, dot: Dot) -> bool {
        self.changed(dot.actor)
            .map_or_else(|| self.clock.contains(dot), |entry| entry.has(dot.n))
    }

    /// Adds all dots of `other`, and closes the actors that it has closed.
    pub(crate) fn join(&mut self, other: &Clock) {
        for (actor, entry) in other.entries_unlike(self.clock) {
            let says_nothing_new = self
                .clock
                .entry(actor)
                .is_some_and(|own| own.covers(&entry) && (own.is_closed() || !entry.is_closed()));
            if !says_nothing_new {
                self.entry_mut(actor).join(&entry);
            }
        }
    }

    /// Closes the entry of `actor` (PROTOCOL 3.9).
    pub(crate) fn close(&mut self, actor: ActorId) {
        self.entry_mut(actor).close();
    }

    /// The base of `actor` after the step.
    pub(crate) fn base(&self, actor: ActorId) -> u64 {
        self.changed(actor)
            .map_or_else(|| self.clock.base(actor), Entry::base)
    }

    /// The largest counter of `actor` after the step.
    pub(crate) fn top(&self, actor: ActorId) -> u64 {
        self.changed(actor)
            .map_or_else(|| self.clock.top(actor), Entry::top)
    }

    /// Whether the next clock covers the entry `n` of `actor` in a context: `n` is at or below the
    /// *base* (R14, N19), or the actor is closed and none of its dots can arrive any more.
    pub(crate) fn implies(&self, actor: ActorId, n: u64) -> bool {
        match self.changed(actor) {
            Some(entry) => n <= entry.base() || entry.is_closed(),
            None => n <= self.clock.base(actor) || self.clock.is_closed(actor),
        }
    }

    /// The entry of `actor`, if the step changes it.
    fn changed(&self, actor: ActorId) -> Option<&Entry> {
        let at = self.position(actor).ok()?;
        Some(&self.entries[at].1)
    }

    /// The changed entries with their new values.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (ActorId, &Entry)> {
        self.entries.iter().map(|(actor, entry)| (*actor, entry))
    }

    /// The changed entries whose base moves, with the new base. A closed actor has the maximum: all
    /// its dots are known.
    pub(crate) fn new_bases(&self) -> impl Iterator<Item = (ActorId, u64)> {
        self.entries()
            .map(|(actor, entry)| {
                if entry.is_closed() {
                    (actor, u64::MAX)
                } else {
                    (actor, entry.base())
                }
            })
            .filter(|&(actor, base)| base > self.clock.base(actor))
    }

    /// Whether the clock stays within the limits that other replicas accept.
    pub(crate) fn within_limits(&self) -> bool {
        let mut actors = self.clock.len();
        let mut runs = self.clock.runs();
        for (actor, entry) in self.entries() {
            match self.clock.entry(actor) {
                Some(before) => runs -= before.above().len(),
                None => actors += 1,
            }
            runs += entry.above().len();
        }
        actors <= ACTORS_MAX && runs <= RUNS_MAX
    }

    /// The hash of the clock after the step.
    pub(crate) fn hash(&self) -> u64 {
        self.clock.hash_with(self.entries())
    }

    /// Whether nothing changes.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    fn entry_mut(&mut self, actor: ActorId) -> &mut Entry {
        let at = self.position(actor).unwrap_or_else(|at| {
            let entry = self.clock.entry(actor).unwrap_or_default();
            self.entries.insert(at, (actor, entry));
            at
        });
        &mut self.entries[at].1
    }

    fn position(&self, actor: ActorId) -> Result<usize, usize> {
        self.entries
            .binary_search_by_key(&actor, |(known, _)| *known)
    }

    pub(crate) fn clock(&self) -> &'a Clock {
        self.clock
    }

    /// The entries that change.
    pub(crate) fn into_entries(self) -> Vec<(ActorId, Entry)> {
        self.entries
    }
}
