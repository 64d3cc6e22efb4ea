//! A complete staged copy of a partition while it is merged in: see `taking_in`.

use bytes::Bytes;
use netdb_core::clock::{Clock, DotSet};
use netdb_core::object::{Object, Row, Versions};
use netdb_core::placement::PartitionId;
use serde::{Deserialize, Serialize};

use crate::engine::{EngineError, Piece, Reader};
use crate::partition::sync::restored::{RenamedActors, Restored};
use crate::partition::sync::shelf::{END, Shelf, Shelves, record_of};

/// How to merge the staged rows.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct MergePlan {
    /// The clock of the copy that the rows belong to.
    clock: Clock,
    /// The new actors of the copy's renamed dots.
    names: RenamedActors,
}

/// The progress of a merge.
#[derive(Debug)]
pub(crate) enum At {
    /// Next: stored rows after this key, which may have versions that the other copy saw replaced.
    Here(Option<Bytes>),
    /// Next: staged rows after this key, to be joined with the stored rows.
    Aside(Option<Bytes>),
    /// All rows are joined; the clock is next.
    Clock,
}

/// A complete staged copy of the partition that is being merged in.
#[derive(Debug)]
pub(crate) struct Arrival {
    shelf: Shelf,
    end: MergePlan,
    /// Live dots that came without their rows.
    live: DotSet,
    at: At,
    /// What the merge has done with the copy's versions so far.
    restored: Restored,
}

/// The result of one step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TakenIn {
    /// There was nothing to merge.
    Nothing,
    /// More steps are needed.
    Some,
    /// The copy is merged completely.
    All(Restored),
    /// All rows of a deleted range are removed.
    Removed,
}

/// The clock of the copy that a partition merges in under `number`.
pub(crate) fn arriving(
    reader: &dyn Reader,
    partition: PartitionId,
    number: u64,
) -> Result<Clock, EngineError> {
    Ok(record_of::<MergePlan>(reader, partition, END, number)?.clock)
}

impl Arrival {
    /// Begins to merge the rows on `shelf`. The plan is stored on the shelf, so that a restart can
    /// continue the merge.
    pub(crate) fn begin(
        shelf: Shelf,
        live: DotSet,
        clock: Clock,
        names: RenamedActors,
    ) -> Result<Self, EngineError> {
        let end = MergePlan { clock, names };
        shelf.record(END, &end)?;
        Ok(Self {
            shelf,
            end,
            live,
            at: At::Here(None),
            restored: Restored::default(),
        })
    }

    /// Continues a merge that an earlier incarnation began.
    pub(crate) fn again(shelves: &mut Shelves, number: u64) -> Result<Self, EngineError> {
        Ok(Self {
            end: shelves.record(END, number)?,
            live: shelves.live(number)?,
            shelf: shelves.open(number),
            at: At::Here(None),
            restored: Restored::default(),
        })
    }

    pub(crate) fn number(&self) -> u64 {
        self.shelf.number()
    }

    pub(crate) fn clock(&self) -> &Clock {
        &self.end.clock
    }

    /// The staged row of `key`.
    pub(crate) fn row(&self, key: &[u8]) -> Result<Row, EngineError> {
        let mut row = self.shelf.row(key)?.unwrap_or_default();
        self.end.names.rename_row(&mut row);
        Ok(row)
    }

    /// The join of a stored row, which is complete up to `clock`, and the staged row of its key.
    /// The result's context holds only what neither clock covers.
    pub(crate) fn join(&self, row: &Row, aside: &Row, clock: &Clock) -> Object {
        let here = row.filled(&aside.versions, |actor| clock.base(actor));
        let there = aside.filled(&Versions::new(), |_| 0);
        let mut versions = here.merge(&there).versions;
        let mut context = row.own_context();
        context.join(&there.context);
        versions.retain(|dot, _| {
            let is_live = aside.versions.contains(dot) || self.live.contains(dot);
            is_live || !self.end.clock.contains(dot)
        });
        Object { versions, context }
    }

    /// The keys to join next, and where to go on after them; none when only the clock is left.
    pub(crate) fn next_keys(
        &self,
        reader: &dyn Reader,
        partition: PartitionId,
        piece: Piece,
    ) -> Result<Option<(Vec<Bytes>, At)>, EngineError> {
        Ok(match &self.at {
            At::Here(after) => {
                let rows = reader.rows(partition, after.as_deref(), piece)?;
                let next = rows.last().map(|(key, _)| At::Here(Some(key.clone())));
                let known = |row: &Row| row.versions.dots().any(|dot| self.clock().contains(dot));
                let keys = rows.into_iter().filter(|(_, row)| known(row));
                Some((
                    keys.map(|(key, _)| key).collect(),
                    next.unwrap_or(At::Aside(None)),
                ))
            }
            At::Aside(after) => {
                let rows = self.shelf.rows(after.as_ref(), piece)?;
                let next = rows.last().map(|(key, _)| At::Aside(Some(key.clone())));
                let keys = rows.into_iter().map(|(key, _)| key);
                Some((keys.collect(), next.unwrap_or(At::Clock)))
            }
            At::Clock => None,
        })
    }

    pub(crate) fn go_on_at(&mut self, next: At) {
        self.at = next;
    }

    pub(crate) fn is_at_stored_rows(&self) -> bool {
        matches!(self.at, At::Here(_))
    }

    /// Counts what the join of one row has done with the staged versions.
    pub(crate) fn count(&mut self, aside: &Row, before: &Row, after: &Row, wall_ms: u64) {
        self.restored
            .count(&self.end.names, aside, before, after, wall_ms);
    }

    pub(crate) fn restored(&self) -> Restored {
        self.restored
    }

    pub(super) fn is_at_clock(&self) -> bool {
        matches!(self.at, At::Clock)
    }
}
