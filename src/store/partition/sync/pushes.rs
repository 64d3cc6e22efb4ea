//! Applies writes that other replicas push (PROTOCOL 3.3), many in one step.
//!
//! Nearly every push is one write whose coordinator knew all versions of the key that are here, so
//! it replaces the row. Consecutive pushes of this kind are applied in one step, with the same
//! result as one by one. Every other push is [merged](Partition::merge_push) with the local row on
//! its own.

use netdb_core::clock::Dot;
use netdb_core::object::Row;

use crate::exchange::Push;
use crate::partition::{Advance, Applied, Partition};
use crate::{Refusal, StoreError};

/// Most pushes in one step, each of which is compared with the others. A script brings any number.
const TOGETHER_MAX: usize = 512;

/// How a push must be applied.
enum Judged {
    /// The push is refused, or brings nothing new.
    Done(Applied),
    /// The push replaces this row.
    Replaces(Row),
    /// The push must be merged with this row.
    Joins(Row),
}

impl Partition {
    /// Applies writes of another replica in order, in as few steps as possible. Returns the result of
    /// each.
    ///
    /// Only the pushed dot and the live dots enter the clock (R2): the context is about this key,
    /// and the clock about all keys (N02). A push whose dot is known is ignored (R25), a push that
    /// names a refused dot is dropped (3.9).
    pub fn apply_pushes(
        &mut self,
        pushes: impl IntoIterator<Item = Push>,
        wall_ms: u64,
    ) -> Vec<Result<Applied, StoreError>> {
        let (mut applied, mut together) = (Vec::new(), Vec::new());
        for push in pushes {
            let mut judged = self.judge(&push);
            let goes_with = together.is_empty()
                || matches!(judged, Ok(Judged::Replaces(_))) && follows(&push, &together);
            if !goes_with {
                self.take_together(&mut together, wall_ms, &mut applied);
                judged = self.judge(&push);
            }
            match judged {
                Ok(Judged::Replaces(local)) => together.push((push, local)),
                Ok(Judged::Joins(local)) => applied.push(self.merge_push(push, local, wall_ms)),
                Ok(Judged::Done(done)) => applied.push(Ok(done)),
                Err(error) => applied.push(Err(error)),
            }
        }
        self.take_together(&mut together, wall_ms, &mut applied);
        applied
    }

    fn judge(&mut self, push: &Push) -> Result<Judged, StoreError> {
        if let Err(refusal) = self.check_push(push) {
            return Ok(Judged::Done(Applied::Refused(refusal)));
        }
        if self.is_clearing {
            return Ok(Judged::Done(Applied::Refused(Refusal::Arriving)));
        }
        if self.clock.contains(push.dot) {
            return Ok(Judged::Done(Applied::Duplicate));
        }
        let names_refused = {
            let mut dots = push.versions.dots().chain([push.dot]);
            dots.any(|dot| self.refuses(dot))
        };
        if names_refused {
            return Ok(Judged::Done(Applied::Refused(Refusal::Frozen)));
        }
        self.writers.insert(push.dot.actor.node, push.dot.actor);
        for actor in self.clock.unsettled_in(&push.context) {
            self.writers.entry(actor.node).or_insert(actor);
        }
        let local = self.row(&push.key)?;
        Ok(match self.replaces(push, &local) {
            true => Judged::Replaces(local),
            false => Judged::Joins(local),
        })
    }

    /// Whether the push is a single write, or a delete, that knew all visible versions of the row.
    /// It then replaces the row, with the same result as [`merge`](Self::merge). The clock must not
    /// contain the write yet.
    pub(crate) fn replaces(&self, push: &Push, local: &Row) -> bool {
        let is_known = |dot: Dot| {
            push.context.contains(dot) && (dot.actor != push.dot.actor || dot < push.dot)
        };
        self.options.broken().is_none()
            && !self.is_arriving()
            && local.residual.is_empty()
            && local.versions.dots().all(is_known)
            && push.versions.dots().all(|dot| dot == push.dot)
    }

    /// Applies the pushes in `together` and empties it. If they cannot be applied in one step, each
    /// is applied on its own.
    fn take_together(
        &mut self,
        together: &mut Vec<(Push, Row)>,
        wall_ms: u64,
        applied: &mut Vec<Result<Applied, StoreError>>,
    ) {
        if together.is_empty() {
            return;
        }
        let together = std::mem::take(together);
        match self.take(&together, wall_ms) {
            Ok(Applied::New) => applied.extend(together.iter().map(|_| Ok(Applied::New))),
            // Report the error once; the other pushes find the partition poisoned.
            Err(error) if self.poisoned => {
                applied.push(Err(error));
                let others = together.iter().skip(1);
                applied.extend(others.map(|_| Err(StoreError::Poisoned(self.id))));
            }
            Ok(_) | Err(_) => {
                let each = together.into_iter();
                applied.extend(each.map(|one| self.take(&[one], wall_ms)));
            }
        }
    }

    /// Applies pushes of different keys, each of which replaces the local row.
    fn take(&mut self, pushes: &[(Push, Row)], wall_ms: u64) -> Result<Applied, StoreError> {
        let mut advance = Advance::new(&self.clock);
        for (push, _) in pushes {
            advance.add(push.dot);
        }
        if !advance.within_limits() {
            return Ok(Applied::Refused(Refusal::ClockFull));
        }
        let mut rows = Vec::with_capacity(pushes.len());
        let mut before = Vec::with_capacity(pushes.len());
        for (push, local) in pushes {
            let row = self.strip(push.versions.clone(), &push.context, &advance);
            rows.push((push.key.clone(), row));
            before.push(local);
        }
        let batch = self.step(rows, &before, advance)?;
        self.commit(batch)?;
        for (push, _) in pushes {
            let is_included = |dot| dot != push.dot && push.context.contains(dot);
            self.log.note(push.dot, Some(push.key.clone()), is_included);
        }
        self.bound_log();
        self.learn(pushes.iter().map(|(push, _)| &push.versions), 0, wall_ms);
        Ok(Applied::New)
    }
}

/// Whether a push can be applied in one step with those before it: its dot must be larger, its key
/// must be another one, and the step must have room.
fn follows(push: &Push, together: &[(Push, Row)]) -> bool {
    let is_later = together.last().is_none_or(|(last, _)| last.dot < push.dot);
    is_later
        && together.len() < TOGETHER_MAX
        && together.iter().all(|(other, _)| other.key != push.key)
}
