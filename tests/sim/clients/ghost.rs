//! The true history, kept outside the nodes: which write each dot names, what the write replaced
//! and what its coordinator knew (PROTOCOL section 2).

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::{ActorId, Clock, Dot, VersionVector};

use crate::clients::history::Value;

pub type Dots = BTreeSet<Dot>;

/// One write, as recorded when its coordinator accepted it.
#[derive(Clone, Debug)]
pub struct Issue {
    pub key: u8,
    /// The value of a put; a delete has none.
    pub value: Option<Value>,
    /// Every dot of the key that the write replaced.
    pub past: Dots,
    /// Every dot of the key that the coordinator's object included after the write, also its own.
    pub whole: Dots,
}

/// The writes of a run.
#[derive(Debug, Default)]
pub struct Ghost {
    pub issued: BTreeMap<Dot, Issue>,
    /// Range deletes: the dots that each replaced, by key.
    pub ranges: BTreeMap<Dot, BTreeMap<u8, Dots>>,
    /// Writes whose last copy was destroyed. When their actor is closed, their dots become void:
    /// sealed holes without an effect (PROTOCOL 3.9, S10).
    pub destroyed: Dots,
    /// Writes that the primary of a group has decided, and that no copy has had. They may never be
    /// committed.
    pub drafted: Dots,
    /// Actors that some replica has closed.
    closed: BTreeSet<ActorId>,
}

impl Ghost {
    /// The dots of `key` whose effect is in a replica with this clock (S8).
    pub fn knowledge(&self, clock: &Clock, key: u8) -> Dots {
        let mut known = Dots::new();
        for (dot, issue) in &self.issued {
            if issue.key == key
                && !known.contains(dot)
                && clock.contains(*dot)
                && !self.is_void(*dot)
            {
                known.extend(issue.whole.iter().copied());
            }
        }
        for (dot, keys) in &self.ranges {
            if let Some(past) = keys.get(&key)
                && clock.contains(*dot)
                && !self.is_void(*dot)
            {
                known.extend(past.iter().copied().chain([*dot]));
            }
        }
        known
    }

    /// The dots of all writes that have taken effect.
    pub fn dots(&self) -> impl Iterator<Item = Dot> + '_ {
        let all = self.issued.keys().chain(self.ranges.keys()).copied();
        all.filter(|dot| !self.drafted.contains(dot))
    }

    /// A key that the write `dot` changed.
    pub fn key_of(&self, dot: Dot) -> Option<u8> {
        let issue = self.issued.get(&dot).map(|issue| issue.key);
        issue.or_else(|| self.ranges.get(&dot)?.keys().next().copied())
    }

    /// The dots that the write `dot` replaced.
    pub fn past(&self, dot: Dot) -> impl Iterator<Item = Dot> + '_ {
        let issue = self.issued.get(&dot).into_iter();
        let ranges = self.ranges.get(&dot).into_iter();
        let ranges = ranges.flat_map(|keys| keys.values().flatten().copied());
        issue
            .flat_map(|issue| issue.past.iter().copied())
            .chain(ranges)
    }

    /// The dots of `key` that the causal context of a client's read includes (S4).
    pub fn included(&self, context: &VersionVector, key: u8) -> Dots {
        let of_key = self.issued.iter().filter(|(_, issue)| issue.key == key);
        let ranges = self
            .ranges
            .iter()
            .filter(|(_, keys)| keys.contains_key(&key));
        let dots = of_key.map(|(dot, _)| *dot);
        let dots = dots.chain(ranges.map(|(dot, _)| *dot));
        dots.filter(|dot| context.contains(*dot) && !self.is_void(*dot))
            .collect()
    }

    fn is_void(&self, dot: Dot) -> bool {
        self.destroyed.contains(&dot) && self.closed.contains(&dot.actor)
    }

    /// The versions that must be live at a replica that knows these dots of a key: the puts that no
    /// known write replaced (S3).
    pub fn maximal(&self, known: &Dots) -> BTreeMap<Dot, Value> {
        let replaced: Dots = (known.iter()).flat_map(|dot| self.past(*dot)).collect();
        (known.difference(&replaced))
            .filter_map(|dot| Some((*dot, self.issued.get(dot)?.value?)))
            .collect()
    }

    /// A disk that was given up is back and has this dot. Returns whether the write counted as
    /// destroyed until now.
    pub fn revive(&mut self, dot: Dot) -> bool {
        !self.closed.contains(&dot.actor) && self.destroyed.remove(&dot)
    }

    /// Updates the record from the replicas' clocks. A destroyed write that a late message brought
    /// back is not destroyed, unless its actor is closed and the dot is void.
    pub fn look(&mut self, clocks: &[&Clock]) {
        let entries = clocks.iter().flat_map(|clock| clock.entries());
        let closed = entries.filter(|(_, entry)| entry.is_closed());
        self.closed.extend(closed.map(|(actor, _)| actor));
        self.destroyed.retain(|dot| {
            let found = clocks.iter().any(|clock| clock.contains(*dot));
            self.closed.contains(&dot.actor) || !found
        });
    }

    /// Records that a coordinator issued `dot` for `key`. The coordinator knew `known`; the write
    /// replaces `seen`, or everything known if that is `None`. False if the dot was already used.
    pub fn issue(
        &mut self,
        dot: Dot,
        key: u8,
        value: Option<Value>,
        known: Dots,
        seen: Option<Dots>,
    ) -> bool {
        let past = seen.unwrap_or_else(|| known.clone());
        let mut whole = known;
        whole.extend(past.iter().copied());
        whole.insert(dot);
        let issue = Issue {
            key,
            value,
            past,
            whole,
        };
        self.issued.insert(dot, issue).is_none()
    }

    /// The values that write `dot` replaced.
    pub fn replaced(&self, dot: Dot) -> BTreeSet<Value> {
        self.past(dot)
            .filter_map(|dot| self.issued.get(&dot)?.value)
            .collect()
    }

    /// The values that any write replaced.
    pub fn replaced_by_any(&self) -> BTreeSet<Value> {
        self.dots().flat_map(|dot| self.replaced(dot)).collect()
    }
}
