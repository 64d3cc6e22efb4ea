//! Applies writes that other replicas push (PROTOCOL 3.3), many in one step.
//!
//! The pushes of a key are merged with its row in memory, and the step stores the last state of each
//! row, with the same result as one push after the other. So indexes and sums are derived once, and
//! a row that came and went is not stored at all.
//!
//! Nearly every push is one write whose coordinator knew all versions of the key that are here. It
//! replaces the row without a merge.

use std::borrow::Borrow;
use std::collections::BTreeMap;

use bytes::Bytes;
use hashbrown::HashTable;
use netdb_core::clock::{Dot, VersionVector};
use netdb_core::object::{Object, Row, Versions};
use smallvec::SmallVec;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::merge::{check_merged, conflicts, new_dots};
use crate::engine::Batch;
use crate::exchange::Push;
use crate::partition::{Advance, Applied, ApplyError, Partition};
use crate::{Refusal, StoreError};

/// The most pushes in one step, because a step holds each row in memory twice.
const TOGETHER_MAX: usize = 1024;

/// Who has made the pushes of a step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum PushOrigin {
    Peer,
    Group,
    /// The partition's own draft. Its pushes have the next dots of this replica, so none may be
    /// left out.
    OwnDraft,
}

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
pub(crate) struct MergedDots {
    logged: Vec<(Dot, Option<Bytes>)>,
    /// The new dots whose effect the row had already.
    included: Vec<Dot>,
    conflicts: u64,
}

/// The pushes of a step so far.
struct PushStep<'a, 'c> {
    advance: Advance<'c>,
    /// Each key with its stored row and its new row. `places` maps the hash of a key to its
    /// position in `rows`.
    rows: Vec<(&'a Bytes, Row, PushedRow<'a>)>,
    places: HashTable<(u64, usize)>,
    taken: TakenPushes<'a>,
}

type TakenPushes<'a> = Vec<(&'a Push, Option<Box<MergedDots>>)>;

impl Partition {
    /// Applies writes of another replica in order, in as few steps as possible. Returns the result of
    /// each.
    ///
    /// Only the pushed dot and the live dots enter the clock (R2): the context is about this key,
    /// and the clock about all keys (N02). A push whose dot is known is ignored (R25), a push that
    /// names a refused dot is dropped (3.9).
    pub fn apply_pushes(
        &mut self,
        pushes: impl IntoIterator<Item = impl Borrow<Push>>,
        wall_ms: u64,
    ) -> Vec<Result<Applied, StoreError>> {
        let given = SmallVec::<[_; 4]>::from_iter(pushes);
        let pushes: SmallVec<[&Push; 4]> = given.iter().map(Borrow::borrow).collect();
        let mut applied = Vec::with_capacity(pushes.len());
        for together in pushes.chunks(TOGETHER_MAX) {
            self.apply_together(together, wall_ms, &mut applied);
        }
        applied
    }

    /// Applies pushes in one step, or one by one if that step fails.
    fn apply_together(
        &mut self,
        pushes: &[&Push],
        wall_ms: u64,
        applied: &mut Vec<Result<Applied, StoreError>>,
    ) {
        let first = applied.len();
        let Err(error) = self.take(pushes, wall_ms, applied) else {
            return;
        };
        applied.truncate(first);
        match error {
            ApplyError::Refused(refusal) if pushes.len() == 1 => {
                applied.push(Ok(Applied::Refused(refusal)));
            }
            // Report the error once; the other pushes find the partition poisoned.
            ApplyError::Store(error)
                if pushes.len() == 1 || self.committer.check(self.id).is_err() =>
            {
                applied.push(Err(error));
                let others = pushes.iter().skip(1);
                applied.extend(others.map(|_| Err(StoreError::Poisoned(self.id))));
            }
            _ => (pushes.chunks(1)).for_each(|one| self.apply_together(one, wall_ms, applied)),
        }
    }

    /// Applies pushes in one step. After an error, the caller must discard the results that were
    /// added to `applied`.
    fn take(
        &mut self,
        pushes: &[&Push],
        wall_ms: u64,
        applied: &mut Vec<Result<Applied, StoreError>>,
    ) -> Result<(), ApplyError> {
        if let Some((mut batch, taken)) =
            self.prepare(pushes, PushOrigin::Peer, &mut |one| applied.push(Ok(one)))?
        {
            self.commit_but_keep_rows(&mut batch)?;
            self.note_taken(taken, wall_ms);
        }
        Ok(())
    }

    /// The batch of one step, unless no push is new. `tell` gets the result of each.
    pub(crate) fn prepare<'a>(
        &self,
        pushes: &[&'a Push],
        origin: PushOrigin,
        tell: &mut dyn FnMut(Applied),
    ) -> Result<Option<(Batch, TakenPushes<'a>)>, ApplyError> {
        self.warm(pushes.iter().take(TOGETHER_MAX).map(|push| &push.key[..]));
        let mut step = PushStep {
            advance: Advance::new(&self.clock),
            rows: Vec::with_capacity(pushes.len()),
            places: HashTable::with_capacity(pushes.len().saturating_sub(1)),
            taken: Vec::with_capacity(pushes.len()),
        };
        for (n, push) in (1..).zip(pushes) {
            let turned_away =
                (origin != PushOrigin::OwnDraft).then(|| self.turn_away(push, &step.advance));
            tell(match turned_away.flatten() {
                Some(done) => done,
                None => self.add_push(&mut step, push, n == pushes.len())?,
            });
        }
        let PushStep {
            advance,
            rows: pushed,
            taken,
            ..
        } = step;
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
            let row = self.strip(versions.clone(), context, &advance);
            // During a large merge or removal, a row may be stored although reads find none.
            if row.is_some() || !stored.is_empty() || self.is_arriving() {
                rows.push(((*key).clone(), row));
                before.push(stored);
            }
        }
        Ok(Some((self.step(rows, &before, advance)?, taken)))
    }

    pub(crate) fn note_taken(&mut self, taken: TakenPushes<'_>, wall_ms: u64) {
        let mut writer = None;
        for (push, merged) in taken {
            if writer.replace(push.dot.actor) != Some(push.dot.actor) {
                self.peers.note_writer(push.dot.actor);
            }
            self.note_pushed(push, merged, wall_ms);
        }
        self.bound_log();
    }

    /// Adds a push to a step, unless the merged row is refused.
    fn add_push<'a>(
        &self,
        step: &mut PushStep<'a, '_>,
        push: &'a Push,
        is_last: bool,
    ) -> Result<Applied, StoreError> {
        let hash = xxh3_64_with_seed(&push.key, self.actor.incarnation);
        let place = (step.places).find(hash, |(_, at)| *step.rows[*at].0 == push.key);
        let place = place.map(|(_, at)| *at);
        let stored = match place {
            Some(_) => Row::default(),
            None => self.row(&push.key)?,
        };
        let (versions, context) = place.map_or((&stored.versions, &stored.residual), |at| {
            step.rows[at].2.parts()
        });
        let (row, dots) = if self.replaces(push, versions, context) {
            step.advance.add(push.dot);
            (PushedRow::Replaced(push), None)
        } else {
            let (versions, residual) = (versions.clone(), context.clone());
            match self.merge_push(push, &Row { versions, residual }, &mut step.advance) {
                Ok((merged, dots)) => (PushedRow::Merged(merged), Some(Box::new(dots))),
                Err(refusal) => return Ok(Applied::Refused(refusal)),
            }
        };
        if let Some(at) = place {
            step.rows[at].2 = row;
        } else {
            // Most steps have one push, and so need no table.
            if !is_last {
                (step.places).insert_unique(hash, (hash, step.rows.len()), |(hash, _)| *hash);
            }
            step.rows.push((&push.key, stored, row));
        }
        step.taken.push((push, dots));
        Ok(Applied::New)
    }

    /// The result of a push that is refused, or brings nothing new.
    fn turn_away(&self, push: &Push, advance: &Advance<'_>) -> Option<Applied> {
        let mut dots = push.versions.dots().chain([push.dot]);
        if let Err(refusal) = self.check_push(push) {
            Some(Applied::Refused(refusal))
        } else if self.is_clearing {
            Some(Applied::Refused(Refusal::Arriving))
        } else if advance.contains(push.dot) {
            Some(Applied::Duplicate)
        } else {
            (dots.any(|dot| self.refuses(dot))).then_some(Applied::Refused(Refusal::Frozen))
        }
    }

    /// Whether the push knew all of a row with these versions and this context, and brings only its own
    /// write. It then replaces the row, with the same result as [`merge`](Self::merge). The clock must
    /// not contain the write yet.
    pub(crate) fn replaces(
        &self,
        push: &Push,
        versions: &Versions,
        context: &VersionVector,
    ) -> bool {
        let is_known = |dot: Dot| {
            push.context.contains(dot) && (dot.actor != push.dot.actor || dot < push.dot)
        };
        self.options.broken().is_none()
            && !self.is_arriving()
            && push.omitted().is_none()
            && (context.is_empty()
                || push.context.dominates(context) && !context.contains(push.dot))
            && versions.dots().all(is_known)
            && (push.versions.iter())
                .all(|(dot, kept)| dot == push.dot || versions.get(dot) == Some(kept))
    }

    /// Merges a push with a row, and adds its dots to the clock of the step.
    fn merge_push(
        &self,
        push: &Push,
        row: &Row,
        advance: &mut Advance<'_>,
    ) -> Result<(Row, MergedDots), Refusal> {
        let mut remote = Object {
            versions: push.versions.clone(),
            context: push.context.clone(),
        };
        if let Some(dot) = push.omitted() {
            match row.versions.get(dot) {
                Some(item) => remote.versions.insert(dot, item.clone()),
                // The item was deleted here, so the merge would drop it anyway.
                None if advance.contains(dot) || row.known(dot.actor) >= dot.n => {}
                // The context would delete the item. Anti-entropy brings the whole row instead.
                None => return Err(Refusal::UnknownItem),
            }
        }
        let merged = self.merge(row, &remote);
        check_merged(advance, [&merged])?;
        let dots = push.versions.dots().chain([push.dot]);
        let dots = BTreeMap::from_iter(dots.map(|dot| (dot, Some(push.key.clone()))));
        #[cfg(any(test, feature = "testing"))]
        let dots = self.with_claimed_context(dots, &push.context);
        let logged = new_dots(advance, dots);
        // A copy that is being merged in may have brought the dots themselves.
        let was_known = |dot: &Dot| !self.is_arriving() && row.known(dot.actor) >= dot.n;
        let of_key = logged.iter().filter(|(_, key)| key.is_some());
        let dots = MergedDots {
            included: of_key.map(|(dot, _)| *dot).filter(was_known).collect(),
            conflicts: conflicts(&row.versions, &push.versions),
            logged,
        };
        let (versions, residual) = (merged.versions, merged.context);
        Ok((Row { versions, residual }, dots))
    }

    /// Notes a committed push in memory: its writers, its dots in the log (R9), and its time.
    fn note_pushed(&mut self, push: &Push, merged: Option<Box<MergedDots>>, wall_ms: u64) {
        for actor in self.clock.unsettled_in(&push.context) {
            self.peers.guess_writer(actor);
        }
        let is_included = |dot| dot != push.dot && push.context.contains(dot);
        let Some(mut merged) = merged else {
            if self.is_alone && push.dot.actor == self.actor {
                self.log.raise_floor(self.actor, push.dot.n)
            } else {
                self.log.note(push.dot, &push.key, is_included)
            }
            return self.learn([&push.versions], 0, wall_ms);
        };
        let news = merged.logged.iter().map(|(dot, _)| *dot);
        let others = self.log.frontier(&push.key).chain(news);
        merged
            .included
            .extend(others.filter(|dot| is_included(*dot)));
        self.log_dots(merged.logged);
        self.log.include(merged.included);
        self.learn([&push.versions], merged.conflicts, wall_ms);
    }
}
