//! Detects pushed writes that are concurrent with other writes of their row.

use netdb_core::clock::Dot;
use netdb_core::object::{Name, Row};

use super::History;
use crate::exchange::Push;

impl History<'_> {
    /// Whether a row has a version that is concurrent with another version, or with a recent deletion.
    pub fn has_contested_version(&self, row: &[u8]) -> bool {
        match self.rows.versions(row).map_or(0, |versions| versions.len()) {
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
            !self.rows.clock().contains(push.dot)
                && self.rows.clock().base_vector().iter().any(has_unseen)
        });
        let names = collection.and_then(|of| self.rows.row_names(of, Some(of), count).ok());
        let rows = names
            .iter()
            .flatten()
            .filter_map(|name| self.rows.row(name).ok());
        Vec::from_iter(rows.filter(|row| {
            row.known(push.dot.actor) < push.dot.n
                && row.versions.dots().any(|dot| !push.context.contains(dot))
        }))
    }

    /// The rows that concurrent writes keep in the range which `push` is about to complete. Returns no row
    /// if the collection has more than `count` left.
    pub fn kept_in_range(&self, push: &Push, count: usize) -> Vec<Row> {
        let left = Name::collection_of(&push.key).and_then(|of| self.rows.survivors_of(of));
        let left = left
            .filter(|left| left.count() <= count as u64 && !self.rows.clock().contains(push.dot));
        let Some((left, range)) = left.zip(self.rows.removed_range()) else {
            return Vec::new();
        };
        let names = left.names(Some(&range.after), count);
        let rows = names.iter().filter_map(|name| self.rows.row(name).ok());
        rows.filter(|row| row.known(push.dot.actor) < push.dot.n)
            .collect()
    }
}
