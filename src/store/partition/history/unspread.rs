//! The last writes here, which other replicas may still lack.

use super::History;
use bytes::Bytes;
use netdb_core::clock::{ActorId, DotSet, Entry, RunSet};
use netdb_core::object::value_row;

/// How many of the last writes of each actor may still be on their way to other replicas. Fewer
/// writes happen within the second after which replicas compare their data.
const UNSPREAD_MAX: u64 = 256;

impl History<'_> {
    /// All dots of the actors of which other replicas may still lack writes.
    pub fn of_recent_writers(&self) -> DotSet {
        let mut dots = DotSet::new();
        for actor in self.log.actors().chain(self.unlogged_writers()) {
            let entry = self.rows.clock().entry(actor).unwrap_or_default();
            dots.insert_runs(actor, &entry.minus(&Entry::default()));
        }
        dots
    }

    /// The actors of which a replica may lack writes that the log does not have, as after a start.
    fn unlogged_writers(&self) -> Vec<ActorId> {
        // All replicas had the writes of an actor before it was closed.
        let is_open = |actor: &ActorId| !self.rows.clock().is_closed(*actor);
        let all = || self.log.floor().iter().map(|(actor, _)| actor);
        match self.log.unspread() {
            Some(actors) => actors.iter().copied().filter(is_open).collect(),
            None => all().filter(is_open).collect(),
        }
    }

    /// The dots that a replica may lack and whose keys the log does not know.
    fn unlogged(&self) -> DotSet {
        let mut dots = DotSet::new();
        for actor in self.unlogged_writers() {
            let entry = self.rows.clock().entry(actor).unwrap_or_default();
            let (floor, mut runs) = (self.log.floor().get(actor), RunSet::default());
            for (start, last) in entry.runs().take_while(|(start, _)| *start <= floor) {
                runs.insert_run(start, last.min(floor));
            }
            dots.insert_runs(actor, &runs);
        }
        dots
    }

    /// The dots of the last writes of `key` that other replicas may still lack, and of all writes whose key
    /// is unknown. The log does not map a key to the rows of its elements, so the last writes of all keys are
    /// searched for those.
    pub fn unspread(&self, key: &Bytes) -> DotSet {
        let mut dots = self.unlogged();
        if self.log.len() == 0 {
            return dots;
        }
        let row = value_row(key.clone());
        let has_value = || {
            self.rows
                .versions(&row)
                .is_ok_and(|found| !found.is_empty())
        };
        let is_more =
            (self.rows.table().totals().collections > 0 || self.log.has_elements()) && !has_value();
        let others = is_more.then(|| self.log.newest_of(key, UNSPREAD_MAX));
        let own = self.log.dots_of(&row);
        dots.join(&own.chain(others.into_iter().flatten()).collect());
        dots
    }
}
