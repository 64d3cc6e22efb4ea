//! Requests a full sync, for a replica that is new or below the floor of a log (PROTOCOL 3.6, R16).
//!
//! The pieces are staged; nothing takes effect before the end has come and everything is there
//! (N22, N33). Then all rows take effect in one batch, or step by step as an
//! [`Arrival`](super::rows::arrival::Arrival) if they are too many.

use std::collections::BTreeMap;

use bytes::Bytes;
use netdb_core::clock::{Clock, DotSet};
use netdb_core::object::{Object, Row, Versions};

use super::Rows;
use super::TakenIn;
use super::merge::merge;
use super::merge::{SharedContext, check_merged, conflicts};
use super::sync::check::Checker;
use super::sync::restored::{RenamedActors, Restored};
use super::sync::stage::Stage;
use super::{Advance, Applied, Partition};
use crate::engine::Batch;
use crate::exchange::{FullEnd, FullNext, FullRows};
use crate::injected_fault::InjectedFault;
use crate::{Refusal, StoreError};

impl Partition {
    /// Stages a piece of a full sync, and returns which piece to ask for next. The first piece of
    /// another sync replaces a running one. A piece that was staged before is ignored.
    pub fn stage(&mut self, piece: FullRows) -> Result<FullNext, Refusal> {
        Checker::of(&self.rows).check_address(
            piece.partition,
            piece.to,
            &[InjectedFault::AcceptStaleFullSync],
        )?;
        if self.rows.is_arriving() {
            return Err(Refusal::Arriving);
        }
        for (key, row) in &piece.rows {
            Checker::of(&self.rows).check_row(key, row)?;
        }
        Checker::of(&self.rows).check_live(&piece.live)?;
        #[cfg(any(test, feature = "testing"))]
        self.apply_before_end(&piece.rows);
        let running = self.stage.as_ref();
        if piece.sequence == 0 && running.is_none_or(|stage| stage.session() != piece.session) {
            self.stage = Some(Stage::of(piece.session));
        }
        let mut stage = self.stage.take().ok_or(Refusal::UnknownSession)?;
        let taken = stage.take(piece, self.rows.aside());
        if !matches!(taken, Err(Refusal::Unkept | Refusal::CoversMismatch)) {
            self.stage = Some(stage);
        }
        taken?;
        self.staged().ok_or(Refusal::UnknownSession)
    }

    /// The piece that a running full sync waits for, to ask for it again if it does not come.
    pub fn staged(&self) -> Option<FullNext> {
        self.stage.as_ref().map(|stage| FullNext {
            partition: self.id(),
            session: stage.session(),
            sequence: stage.next(),
        })
    }

    /// Drops the staged pieces of a full sync whose source has fallen silent.
    pub fn unstage(&mut self) {
        self.stage = None;
    }

    /// Applies a staged full sync (R16).
    ///
    /// Staged rows are merged as in a delta. Local versions that the source's clock contains but
    /// its live dots do not were overwritten or deleted there, so they are removed here. The clock
    /// joins the source's whole clock with its closed actors, and the floor rises over the new
    /// dots. A sync with a refused dot is refused, unless its source has closed the actor (3.9).
    pub fn apply_full(&mut self, end: FullEnd, wall_ms: u64) -> Result<Applied, StoreError> {
        if let Err(refusal) = self.check_end(&end) {
            return Ok(Applied::Refused(refusal));
        }
        let mut stage = match self.stage.take() {
            Some(stage) => stage,
            None if self.breaks(InjectedFault::FullSyncWithoutRows) => Stage::default(),
            None => return Ok(Applied::Refused(Refusal::UnknownSession)),
        };
        let missing = end.clock.minus(self.rows.clock());
        if self.dead_actors().refuses_clock(&end.clock, &missing) {
            return Ok(Applied::Refused(Refusal::Frozen));
        }
        match stage.take_shelf() {
            // Pushes have brought all writes meanwhile, so a merge would read every row in vain.
            Some(_) if is_covering(&self.rows, &end.clock) => Ok(Applied::Duplicate),
            Some((shelf, live)) => {
                self.rows
                    .begin_arrival(shelf, live, end.clock, RenamedActors::default())
            }
            None => self
                .take_whole(&stage, &RenamedActors::default(), &end.clock, wall_ms)
                .map(|(applied, _)| applied),
        }
    }

    /// Merges all rows of another copy, and counts what happened to them. `clock` is its whole
    /// clock.
    pub(crate) fn take_whole(
        &mut self,
        stage: &Stage,
        names: &RenamedActors,
        clock: &Clock,
        wall_ms: u64,
    ) -> Result<(Applied, Restored), StoreError> {
        let mut restored = Restored::default();
        let missing = clock.minus(self.rows.clock());
        let mut advance = Advance::new(self.rows.clock());
        advance.join(clock);
        let (merged, conflicts) = merge_stage(&self.rows, stage, clock, &advance)?;
        if let Err(refusal) = check_merged(&advance, merged.values()) {
            return Ok((Applied::Refused(refusal), restored));
        }
        let (mut rows, none) = (Vec::new(), Row::default());
        for (key, object) in merged {
            let before = self.rows.row(&key)?;
            let row = self.rows.strip(object.versions, &object.context, &advance);
            let (aside, after) = (stage.rows().get(&key), row.as_ref().unwrap_or(&none));
            restored.count(names, aside.unwrap_or(&none), &before, after, wall_ms);
            // During a large merge or removal, the stored row may differ from the row that reads
            // return.
            if *after != before || self.rows.is_arriving() {
                rows.push((key, row));
            }
        }
        if rows.is_empty() && advance.is_empty() {
            return Ok((Applied::Duplicate, restored));
        }
        let batch = self.rows.step(rows, &[], advance)?;
        self.commit_joined(batch, &missing)?;
        let versions = stage.rows().values().map(|row| &row.versions);
        self.learn(versions, conflicts, wall_ms);
        Ok((Applied::New, restored))
    }

    /// Checks that the sync is complete and does not contradict itself.
    fn check_end(&mut self, end: &FullEnd) -> Result<(), Refusal> {
        Checker::of(&self.rows).check_address(
            end.partition,
            end.to,
            &[InjectedFault::AcceptStaleFullSync],
        )?;
        Checker::of(&self.rows).check_clock(&end.clock)?;
        if self.breaks(InjectedFault::FullSyncWithoutRows) {
            return Ok(());
        }
        let stage = self.stage.as_ref().ok_or(Refusal::UnknownSession)?;
        if stage.session() != end.session {
            return Err(Refusal::UnknownSession);
        }
        let limited = self.breaks(InjectedFault::LiveSetOfDigestOnly);
        if !limited && !stage.is_whole((end.rows_total, end.live_total), &end.clock) {
            self.stage = None;
            return Err(Refusal::Incomplete);
        }
        Ok(())
    }

    /// Does the next step of a large change: merges staged rows, or removes rows that are no longer needed.
    ///
    /// # Errors
    /// The engine failed. The next incarnation continues.
    pub fn take_in(&mut self, wall_ms: u64) -> Result<TakenIn, StoreError> {
        let Some((batch, arrival)) = self.rows.end_arrival()? else {
            return self.rows.take_in(&mut self.hlc, wall_ms);
        };
        self.commit_joined(batch, &arrival.clock().minus(self.rows.clock()))?;
        Ok(TakenIn::All(arrival.restored()))
    }

    /// Commits a batch that joins the clock of another copy. The keys of the `missing` dots that this
    /// adds are unknown, so the log cannot have them.
    fn commit_joined(&mut self, batch: Batch, missing: &DotSet) -> Result<(), StoreError> {
        self.closings.commit(&mut self.rows, &mut self.log, batch)?;
        self.log.raise_floor_over(missing);
        Ok(())
    }
}

/// Whether `rows` are whole, and another copy with this clock can add nothing to them.
fn is_covering(rows: &Rows, clock: &Clock) -> bool {
    let mut advance = Advance::new(rows.clock());
    advance.join(clock);
    advance.is_empty() && rows.is_whole()
}

/// The merged rows that the sync changes, and the number of dot conflicts.
fn merge_stage(
    rows: &Rows,
    stage: &Stage,
    source: &Clock,
    advance: &Advance<'_>,
) -> Result<(BTreeMap<Bytes, Object>, u64), StoreError> {
    let base = source.base_vector();
    let shared = SharedContext::new(&base, advance);
    let gone = |dot| source.contains(dot) && !stage.live().contains(dot);
    let mut touched = BTreeMap::new();
    let mut broken = 0;
    for (key, row) in stage.rows() {
        let local = rows.row(key)?;
        let remote = shared.object(row, &local.versions);
        broken += conflicts(&local.versions, &row.versions);
        let object = merge(rows, &local, &remote);
        touched.insert(key.clone(), object);
    }
    rows.table().scan(rows.clock(), |key, row| {
        if !touched.contains_key(&key) && row.versions.dots().any(gone) {
            touched.insert(key, row.filled(&Versions::new(), |_| 0));
        }
    })?;
    for object in touched.values_mut() {
        object.versions.retain(|dot, _| !gone(dot));
    }
    Ok((touched, broken))
}
