//! Collects pushes for one step of a partition.
//!
//! The pushes of a key are merged with its row in memory, and the step stores the last state of each
//! row, with the same result as one push after the other. So indexes and sums are derived once, and
//! a row that came and went is not stored at all.
//!
//! Nearly every push is one write whose coordinator knew all versions of the key that are here. It
//! replaces the row without a merge.

use std::collections::BTreeMap;

use bytes::Bytes;
use hashbrown::HashTable;
use netdb_core::clock::{Dot, VersionVector};
use netdb_core::object::{Object, Row, Versions};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::DeadActors;
use super::Rows;
use super::merge::merge;
use super::merge::{check_merged, conflicts, new_dots};
use super::sync::check::Checker;
use super::{Advance, Applied, ApplyError};
use crate::engine::Batch;
use crate::exchange::Push;
use crate::{Refusal, StoreError};

/// A row after some pushes of a step.
enum PushedRow<'a> {
    Replaced(&'a Push),
    /// The merged row with its whole context, which is stripped when the clock of the step is
    /// known.
    Merged(Row),
}

impl PushedRow<'_> {
    fn parts(&self) -> (&Versions, &VersionVector) {
        match self {
            Self::Replaced(push) => (&push.versions, &push.context),
            Self::Merged(row) => (&row.versions, &row.residual),
        }
    }
}

/// What a merged push adds to the log.
pub(super) struct MergedDots {
    pub(super) logged: Vec<(Dot, Option<Bytes>)>,
    /// The new dots whose effect the row had already.
    pub(super) included: Vec<Dot>,
    pub(super) conflicts: u64,
}

/// The pushes of a step so far.
pub(super) struct PushStep<'a, 'c> {
    copy: &'c Rows,
    dead_actors: DeadActors<'c>,
    advance: Advance<'c>,
    /// Each key with its stored row and its new row. `places` maps the hash of a key to its
    /// position in `rows`.
    rows: Vec<(&'a Bytes, Row, PushedRow<'a>)>,
    places: HashTable<(u64, usize)>,
    taken: TakenPushes<'a>,
}

pub(super) type TakenPushes<'a> = Vec<(&'a Push, Option<Box<MergedDots>>)>;

impl<'a, 'c> PushStep<'a, 'c> {
    /// A step of `copy` with room for so many pushes.
    pub(super) fn new(copy: &'c Rows, dead_actors: DeadActors<'c>, pushes: usize) -> Self {
        Self {
            copy,
            dead_actors,
            advance: Advance::new(copy.clock()),
            rows: Vec::with_capacity(pushes),
            places: HashTable::with_capacity(pushes.saturating_sub(1)),
            taken: Vec::with_capacity(pushes),
        }
    }

    /// The batch of the step, unless no push is new.
    pub(super) fn finish(self) -> Result<Option<(Batch, TakenPushes<'a>)>, ApplyError> {
        let Self {
            copy,
            advance,
            rows: pushed,
            taken,
            ..
        } = self;
        if taken.is_empty() {
            return Ok(None);
        }
        if !advance.within_limits() {
            return Err(Refusal::ClockFull.into());
        }
        let mut rows = Vec::with_capacity(pushed.len());
        let mut before = Vec::with_capacity(pushed.len());
        for (key, stored, row) in &pushed {
            let (versions, context) = row.parts();
            let row = copy.strip(versions.clone(), context, &advance);
            // During a large merge or removal, a row may be stored although reads find none.
            if row.is_some() || !stored.is_empty() || copy.is_arriving() {
                rows.push(((*key).clone(), row));
                before.push(stored);
            }
        }
        Ok(Some((copy.step(rows, &before, advance)?, taken)))
    }

    /// Adds a push to a step, unless the merged row is refused.
    pub(super) fn add(&mut self, push: &'a Push, is_last: bool) -> Result<Applied, StoreError> {
        let hash = xxh3_64_with_seed(&push.key, self.copy.actor().incarnation);
        let place = (self.places).find(hash, |(_, at)| *self.rows[*at].0 == push.key);
        let place = place.map(|(_, at)| *at);
        let stored = match place {
            Some(_) => Row::default(),
            None => self.copy.row(&push.key)?,
        };
        let (versions, context) = place.map_or((&stored.versions, &stored.residual), |at| {
            self.rows[at].2.parts()
        });
        let (row, dots) = if replaces(self.copy, push, versions, context) {
            self.advance.add(push.dot);
            (PushedRow::Replaced(push), None)
        } else {
            let (versions, residual) = (versions.clone(), context.clone());
            match self.merge_push(push, &Row { versions, residual }) {
                Ok((merged, dots)) => (PushedRow::Merged(merged), Some(Box::new(dots))),
                Err(refusal) => return Ok(Applied::Refused(refusal)),
            }
        };
        if let Some(at) = place {
            self.rows[at].2 = row;
        } else {
            // Most steps have one push, and so need no table.
            if !is_last {
                (self.places).insert_unique(hash, (hash, self.rows.len()), |(hash, _)| *hash);
            }
            self.rows.push((&push.key, stored, row));
        }
        self.taken.push((push, dots));
        Ok(Applied::New)
    }

    /// The result of a push that is refused, or brings nothing new.
    pub(super) fn turn_away(&self, push: &Push) -> Option<Applied> {
        let mut dots = push.versions.dots().chain([push.dot]);
        if let Err(refusal) = Checker::of(self.copy).check_push(push) {
            Some(Applied::Refused(refusal))
        } else if self.copy.is_clearing() {
            Some(Applied::Refused(Refusal::Arriving))
        } else if self.advance.contains(push.dot) {
            Some(Applied::Duplicate)
        } else {
            (dots.any(|dot| self.dead_actors.refuses(dot)))
                .then_some(Applied::Refused(Refusal::Frozen))
        }
    }

    /// Merges a push with a row, and adds its dots to the clock of the step.
    fn merge_push(&mut self, push: &Push, row: &Row) -> Result<(Row, MergedDots), Refusal> {
        let mut remote = Object {
            versions: push.versions.clone(),
            context: push.context.clone(),
        };
        if let Some(dot) = push.omitted() {
            match row.versions.get(dot) {
                Some(item) => remote.versions.insert(dot, item.clone()),
                // The item was deleted here, so the merge would drop it anyway.
                None if self.advance.contains(dot) || row.known(dot.actor) >= dot.n => {}
                // The context would delete the item. Anti-entropy brings the whole row instead.
                None => return Err(Refusal::UnknownItem),
            }
        }
        let merged = merge(self.copy, row, &remote);
        check_merged(&self.advance, [&merged])?;
        let dots = push.versions.dots().chain([push.dot]);
        let dots = BTreeMap::from_iter(dots.map(|dot| (dot, Some(push.key.clone()))));
        #[cfg(any(test, feature = "testing"))]
        let dots = self.copy.with_claimed_context(dots, &push.context);
        let logged = new_dots(&mut self.advance, dots);
        // A copy that is being merged in may have brought the dots themselves.
        let was_known = |dot: &Dot| !self.copy.is_arriving() && row.known(dot.actor) >= dot.n;
        let of_key = logged.iter().filter(|(_, key)| key.is_some());
        let dots = MergedDots {
            included: of_key.map(|(dot, _)| *dot).filter(was_known).collect(),
            conflicts: conflicts(&row.versions, &push.versions),
            logged,
        };
        let (versions, residual) = (merged.versions, merged.context);
        Ok((Row { versions, residual }, dots))
    }
}

/// Whether the push knew all of a row with these versions and this context, and brings only its own
/// write. It then replaces the row, with the same result as [`merge`]. The clock must
/// not contain the write yet.
pub(super) fn replaces(
    rows: &Rows,
    push: &Push,
    versions: &Versions,
    context: &VersionVector,
) -> bool {
    let is_known =
        |dot: Dot| push.context.contains(dot) && (dot.actor != push.dot.actor || dot < push.dot);
    rows.options().broken().is_none()
        && !rows.is_arriving()
        && push.omitted().is_none()
        && (context.is_empty() || push.context.dominates(context) && !context.contains(push.dot))
        && versions.dots().all(is_known)
        && (push.versions.iter())
            .all(|(dot, kept)| dot == push.dot || versions.get(dot) == Some(kept))
}
