//! One step: all changes are collected, committed as one batch, and only then applied in memory.

use std::collections::BTreeSet;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Dot, VersionVector};
use netdb_core::object::{Row, Versions, key_of};

use super::Rows;
use super::arrival::Arrival;
use super::removing::Removing;
use crate::StoreError;
use crate::derived::Summary;
use crate::engine::{Batch, Unfinished};
use crate::injected_fault::InjectedFault;
use crate::partition::rows::advance::Advance;

/// The most residual contexts that one step strips from other rows. Nearly all rows may have one
/// after a long time without another replica. An unneeded one does no harm until it is stripped.
const STRIPPED_MAX: usize = 1024;

/// One step strips no further rows after so many bytes of values, because it holds all in memory.
const STRIPPED_BYTES_MAX: usize = 4 * 1024 * 1024;

impl Rows {
    /// Collects the changes of a step: `rows`, the clock entries of `advance`, and the rows whose
    /// residual context the new bases cover (PROTOCOL 1.1). `before` is the present state of the
    /// first rows, as far as the caller knows it.
    pub(crate) fn step(
        &self,
        rows: Vec<(Bytes, Option<Row>)>,
        before: &[&Row],
        advance: Advance<'_>,
    ) -> Result<Batch, StoreError> {
        // During a large merge or removal, the rows that callers see differ from the stored rows.
        let before = if self.is_arriving() { &[] } else { before };
        self.step_of_stored(rows, before, advance)
    }

    /// Collects the changes of a step like [`step`](Self::step). Here `before` holds the rows as
    /// they are stored.
    pub(super) fn step_of_stored(
        &self,
        mut rows: Vec<(Bytes, Option<Row>)>,
        before: &[&Row],
        advance: Advance<'_>,
    ) -> Result<Batch, StoreError> {
        if !self.table.totals().residuals.is_empty() {
            // The new bases may cover the residual contexts of rows outside the step.
            let mut keys = self.residual_up_to(advance.new_bases())?;
            for (key, _) in &rows {
                keys.remove(key);
            }
            self.strip_rows(keys, &mut rows, &advance)?;
        }
        let (totals, indexes) = self.table.derive(&self.clock, &rows, before)?;
        let clock = advance.hash();

        Ok(Batch {
            partition: self.id,

            rows,
            entries: advance.into_entries(),
            indexes,
            summary: Summary { totals, clock },
            ..Batch::default()
        })
    }

    /// Appends the stripped rows of the first keys to `rows`. Notes if some are left for a later step.
    fn strip_rows(
        &self,
        keys: BTreeSet<Bytes>,
        rows: &mut Vec<(Bytes, Option<Row>)>,
        advance: &Advance<'_>,
    ) -> Result<(), StoreError> {
        let mut bytes = 0;
        for key in keys {
            if bytes >= STRIPPED_BYTES_MAX {
                self.has_to_strip.set(true);
                break;
            }
            let row = self.row(&key)?;
            bytes += row.versions.value_bytes();
            rows.push((key, self.strip(row.versions, &row.residual, advance)));
        }
        Ok(())
    }

    /// Strips more residual contexts that the clock covers, if there are any.
    pub(crate) fn strip_some(&mut self) -> Result<(), StoreError> {
        let bases = self.table.residual_actors().map(|actor| {
            if self.clock.is_closed(actor) {
                (actor, u64::MAX)
            } else {
                (actor, self.clock.base(actor))
            }
        });
        self.has_to_strip.set(false);
        let keys = self.residual_up_to(bases)?;
        if keys.is_empty() {
            return Ok(());
        }
        let (mut rows, advance) = (Vec::new(), Advance::new(&self.clock));
        self.strip_rows(keys, &mut rows, &advance)?;
        let batch = self.step(rows, &[], advance)?;
        self.commit(batch)
    }

    /// At most [`STRIPPED_MAX`] keys with a residual entry at or below the base of its actor. Notes
    /// if there may be more.
    fn residual_up_to(
        &self,
        bases: impl Iterator<Item = (ActorId, u64)>,
    ) -> Result<BTreeSet<Bytes>, StoreError> {
        let mut keys = BTreeSet::new();
        for (actor, base) in bases {
            let room = STRIPPED_MAX - keys.len();
            let found = self.table.residual_up_to(actor, base, room)?;
            // Several actors may name the same keys, so the size of `keys` does not show whether
            // the limit was reached.
            if found.len() == room {
                self.has_to_strip.set(true);
            }
            keys.extend(found);
        }
        Ok(keys)
    }

    /// A batch that changes neither rows nor clock, to be filled with marks.
    pub fn unchanged(&self) -> Batch {
        Batch {
            partition: self.id,
            summary: Summary {
                totals: self.table.totals().clone(),
                clock: self.clock.hash(),
            },
            ..Batch::default()
        }
    }

    /// Commits rows and clock entries as one batch (R13), then applies them in memory. The caller
    /// then logs the new dots with their keys (R9). A batch that may close an actor must be committed
    /// through the [closings](crate::partition::dead_actors::promises::Closings::commit).
    ///
    /// On an error nothing changes in memory, and the partition refuses changes until it is opened
    /// again: the batch may still be on disk, and issuing its dot a second time would be N01
    /// without a crash.
    pub(crate) fn commit(&mut self, mut batch: Batch) -> Result<(), StoreError> {
        self.commit_but_keep_rows(&mut batch)
    }

    /// Commits a batch but leaves its rows in it, for a caller that still needs them. The rest of
    /// the batch is used up.
    pub(crate) fn commit_but_keep_rows(&mut self, batch: &mut Batch) -> Result<(), StoreError> {
        self.announce(batch, true)?;
        let committed = self.engine.commit(batch);
        committed.inspect_err(|_| self.committer.poison())?;
        self.install(batch);
        Ok(())
    }

    /// Completes a batch that is about to be committed, and notifies the draft and the listeners.
    /// `is_plain` is false for a batch of decisions, whose effect the draft has already.
    pub(crate) fn announce(&mut self, batch: &mut Batch, is_plain: bool) -> Result<(), StoreError> {
        let arrival = self.arrival.as_ref().map(Arrival::number);
        let removing = self.removing.as_ref().and_then(Removing::number);
        batch.unfinished = if self.is_clearing {
            Some(Unfinished::Clearing)
        } else {
            (arrival.map(Unfinished::Arrival)).or(removing.map(Unfinished::Range))
        };
        self.committer
            .announce(batch, is_plain, |overlay, batch, is_news| {
                self.table.preserve(&self.clock, overlay, batch, is_news)
            })?;
        #[cfg(any(test, feature = "testing"))]
        self.commit_clock_before(batch);
        Ok(())
    }

    /// Applies a committed batch in memory.
    pub(crate) fn install(&mut self, batch: &mut Batch) {
        self.recovery.install(batch);
        for (name, row) in &batch.rows {
            let hides_elements = |row: &Row| row.versions.expiry_at(0).gone_before_ms > 0;
            if row.as_ref().is_some_and(hides_elements) {
                self.note_renewed(&key_of(name));
            }
        }
        if let Some(removing) = &mut self.removing {
            removing.follow(batch);
        }

        let entries = std::mem::take(&mut batch.entries);
        self.clock.install(entries, batch.summary.clock);
        self.table.install(batch);
        if self.arrival.is_none() {
            self.table.expect(None);
        }
        #[cfg(any(test, feature = "testing"))]
        self.prune_dead_actors();
    }

    /// The row to store after the step that leads to `advance` (PROTOCOL 1.1). It keeps only the
    /// context entries that are above the *base* of the clock (R14, N19), not live, and not of a
    /// closed actor (3.9). None if nothing is left to store.
    pub(crate) fn strip(
        &self,
        versions: Versions,
        context: &VersionVector,
        advance: &Advance<'_>,
    ) -> Option<Row> {
        let is_residual = |&(actor, n): &(ActorId, u64)| {
            let is_implied = if self.breaks(InjectedFault::StripUpToMaximum) {
                n <= advance.top(actor)
            } else {
                advance.implies(actor, n)
            };
            !is_implied && !versions.contains(Dot { actor, n })
        };
        let residual = if context.is_empty() {
            VersionVector::new()
        } else {
            (self.clock.exceeded_by(context).filter(is_residual)).collect()
        };
        let row = Row { versions, residual };
        (!row.is_empty()).then_some(row)
    }
}
