//! Detects pushed writes that are concurrent with other writes of their row.

use netdb_core::clock::Dot;
use netdb_core::object::{Name, Row};

use crate::exchange::Push;
use crate::{InjectedFault, Partition};

/// How an arriving push relates to the other writes of its row. The referee orders writes by the
/// arrival of their pushes, even if a delta has brought a write earlier.
pub enum PushArrival {
    /// The write is ordered already: its push came before, or a later write includes it.
    Ordered,
    /// The writer had seen all writes of the row.
    Alone,
    /// The row has writes that are concurrent with the push: neither writer had seen the other's
    /// write.
    Overlapping(Row),
}

impl Partition {
    /// Notes the arrival of a push that is about to be applied. As a rule that takes no read.
    pub fn note_arrival(&mut self, push: &Push) -> PushArrival {
        let is_known = self.clock.contains(push.dot);
        if is_known {
            let mut frontier = Vec::from_iter(self.log.frontier(&push.key));
            if !self.log.set_awaits_push(push.dot, false)
                || !frontier.contains(&push.dot)
                || self.options.breaks(InjectedFault::SkipFetchedWrites)
            {
                return PushArrival::Ordered;
            }
            frontier.retain(|dot| *dot != push.dot && push.context.contains(*dot));
            self.log.include(frontier);
        }
        let has_unseen = self.log.has_unseen_by(push) || self.ranges.has_unseen_by(push);
        match has_unseen.then(|| self.row(&push.key)) {
            Some(Ok(row)) if is_known || row.known(push.dot.actor) < push.dot.n => {
                PushArrival::Overlapping(row)
            }
            _ => PushArrival::Alone,
        }
    }

    /// Whether a row has a version that is concurrent with another version, or with a recent deletion.
    pub fn has_contested_version(&self, row: &[u8]) -> bool {
        match self.versions(row).map_or(0, |versions| versions.len()) {
            0 => false,
            1 => self.log.frontier(row).count() > 1,
            _ => true,
        }
    }

    /// Among the first `count` rows of a push's collection, those whose writers had not seen that push and
    /// that have a version which the push has not seen. Call this before the push is applied.
    pub fn concurrent_elements(&self, push: &Push, count: usize) -> Vec<Row> {
        let has_unseen = |(actor, n): (_, u64)| !push.context.contains(Dot { actor, n });
        let collection = Name::collection_of(&push.key).filter(|_| {
            !self.clock.contains(push.dot) && self.clock.base_vector().iter().any(has_unseen)
        });
        let names = collection.and_then(|of| self.row_names(of, Some(of), count).ok());
        let rows = names
            .iter()
            .flatten()
            .filter_map(|name| self.row(name).ok());
        Vec::from_iter(rows.filter(|row| {
            row.known(push.dot.actor) < push.dot.n
                && row.versions.dots().any(|dot| !push.context.contains(dot))
        }))
    }

    /// The rows that concurrent writes keep in the range which `push` is about to complete. Returns no row
    /// if the collection has more than `count` left.
    pub fn kept_in_range(&self, push: &Push, count: usize) -> Vec<Row> {
        let left = Name::collection_of(&push.key).and_then(|of| self.survivors_of(of));
        let left =
            left.filter(|left| left.count() <= count as u64 && !self.clock.contains(push.dot));
        let Some((left, range)) = left.zip(self.removed_range()) else {
            return Vec::new();
        };
        let names = left.names(Some(&range.after), count);
        let rows = names.iter().filter_map(|name| self.row(name).ok());
        rows.filter(|row| row.known(push.dot.actor) < push.dot.n)
            .collect()
    }
}
