//! The last writes here, which other replicas may still lack.

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, DotSet, Entry, NodeId};
use netdb_core::object::value_row;

use crate::partition::Partition;

/// How many of the last writes of each actor may still be on their way to other replicas. Fewer
/// writes happen within the second after which replicas compare their data.
const UNSPREAD_MAX: u64 = 256;

impl Partition {
    /// All dots of the actors of which other replicas may still lack writes.
    pub fn of_recent_writers(&self) -> DotSet {
        let unlogged: Vec<ActorId> = match self.log.unspread() {
            Some(actors) => actors.iter().copied().collect(),
            None => self.log.floor().iter().map(|(actor, _)| actor).collect(),
        };
        // All replicas had the writes of an actor before it was closed.
        let unlogged = (unlogged.into_iter()).filter(|actor| !self.clock.is_closed(*actor));
        let mut dots = DotSet::new();
        for actor in self.log.actors().chain(unlogged) {
            let entry = self.clock.entry(actor).unwrap_or_default();
            dots.insert_runs(actor, &entry.minus(&Entry::default()));
        }
        dots
    }

    /// The dots that `peer` may lack and whose keys are unknown, as all are after a start.
    pub fn unlogged_for(&self, peer: NodeId) -> DotSet {
        let (mut dots, unknown) = (DotSet::new(), Clock::new());
        let lacking = self.clock.minus(self.known.get(&peer).unwrap_or(&unknown));
        for (actor, runs) in lacking.actors() {
            let floor = self.log.floor().get(actor);
            if runs.iter().next().is_some_and(|(start, _)| start <= floor) {
                dots.insert_runs(actor, runs);
            }
        }
        dots
    }

    /// The dots of the last writes of `key` that other replicas may still lack. The log does not
    /// map a key to the rows of its elements. So for a key without a value, in a partition that has
    /// collections, the last writes of all keys are added.
    pub fn unspread(&self, key: &Bytes) -> DotSet {
        if self.log.len() == 0 {
            return DotSet::new();
        }
        let row = value_row(key.clone());
        let has_value = || self.versions(&row).is_ok_and(|found| !found.is_empty());
        let is_more = self.has_collections() && !has_value();
        let others = is_more.then(|| self.log.newest(UNSPREAD_MAX));
        let own = self.log.dots_of(&row);
        own.chain(others.into_iter().flatten()).collect()
    }
}
