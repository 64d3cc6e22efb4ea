//! Merges deltas of peers with the local rows (PROTOCOL 3.4). Pushes use the same merge functions.
//!
//! Both messages are rows with contexts and exact sets of dots. All local rows are filled with the
//! clock as it was *before* the message (R8, N26), all results are stripped with the clock as it
//! will be after it.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::clock::{Dot, VersionVector};
use netdb_core::object::{Object, Row, SIBLINGS_MERGED_MAX, Version, Versions};

use super::Rows;
use super::sync::check::Checker;
use super::table::ROW_MERGED_BYTES_MAX;
use super::{Advance, Applied, ApplyError, Partition};
use crate::exchange::{Delta, Digest};
use crate::injected_fault::InjectedFault;
use crate::{Refusal, StoreError};

impl Partition {
    /// Asks a peer for everything that this replica lacks.
    pub fn digest(&self) -> Digest {
        Digest {
            partition: self.id(),
            asker: self.actor(),
            clock: self.rows.clock().clone(),
        }
    }

    /// Applies the reply to a digest of this incarnation (R17).
    ///
    /// Exactly the covers and the dots of the rows enter the clock (R5), all in one batch
    /// with the rows (R6, R13), and are logged with their keys so that this replica can pass
    /// on deletes and overwritten dots too (R9, N09).
    ///
    /// If a dot of a key is refused (3.9), the whole key is left out (R6). The void dots are then
    /// left out too, because they come after all keys (R18).
    pub fn apply_delta(&mut self, mut delta: Delta, wall_ms: u64) -> Result<Applied, StoreError> {
        if self.rows.is_clearing() {
            return Ok(Applied::Refused(Refusal::Arriving));
        }
        let mut covered = match Checker::of(&self.rows).check_delta(&delta) {
            Ok(covered) => covered,
            Err(ApplyError::Refused(refusal)) => return Ok(Applied::Refused(refusal)),
            Err(ApplyError::Store(error)) => return Err(error),
        };
        // The keys that a refused dot has written.
        let refused = covered
            .iter()
            .filter(|(dot, _)| self.dead_actors().refuses(**dot));
        let refused: BTreeSet<Bytes> = refused.filter_map(|(_, key)| key.clone()).collect();
        if !refused.is_empty() {
            covered.retain(|_, key| key.as_ref().is_some_and(|key| !refused.contains(key)));
            delta.rows.retain(|(key, _)| !refused.contains(key));
            if covered.is_empty() {
                return Ok(Applied::Refused(Refusal::Frozen));
            }
        }
        let mut advance = Advance::new(self.rows.clock());
        let logged = new_dots(&mut advance, covered);
        if logged.is_empty() {
            // The clock has all dots, and equal clocks have equal rows: nothing to merge.
            return Ok(Applied::Duplicate);
        }
        let shared = SharedContext::new(&delta.base, &advance);
        let mut merged = Vec::with_capacity(delta.rows.len());
        let mut included = included_before(&self.rows, &logged)?;
        let mut conflicts = 0;
        for (key, row) in &delta.rows {
            let local = self.rows.row(key)?;
            let remote = shared.object(row, &local.versions);
            conflicts += super::merge::conflicts(&local.versions, &row.versions);
            let object = merge(&self.rows, &local, &remote);
            included.extend(replaced(&local.versions, &object.versions));
            merged.push((key.clone(), object));
        }
        if let Err(refusal) = check_merged(&advance, merged.iter().map(|(_, object)| object)) {
            return Ok(Applied::Refused(refusal));
        }
        let stripped = |object: Object| self.rows.strip(object.versions, &object.context, &advance);
        let rows = merged
            .into_iter()
            .map(|(key, object)| (key, stripped(object)))
            .collect();
        let batch = self.rows.step(rows, &[], advance)?;
        self.rows.commit(batch)?;
        self.log.insert_all(&self.rows, logged);
        self.log.include(included);
        let versions = delta.rows.iter().map(|(_, row)| &row.versions);
        self.learn(versions, conflicts, wall_ms);
        Ok(Applied::New)
    }

    /// Advances the local clock to the timestamps of merged versions, and counts dot conflicts.
    pub(crate) fn learn<'a>(
        &mut self,
        versions: impl IntoIterator<Item = &'a Versions>,
        conflicts: u64,
        wall_ms: u64,
    ) {
        for (_, version) in versions.into_iter().flat_map(Versions::iter) {
            let hlc = version.hlc.max(version.added.unwrap_or_default());
            self.hlc.observe(hlc, wall_ms);
        }
        self.dot_conflicts += conflicts;
    }

    /// Half of the [fingerprint](Rows::fingerprint), which travels with a digest: enough to notice a difference.
    pub fn half_fingerprint(&self) -> u32 {
        self.rows.fingerprint() as u32
    }
}

/// The join of a remote state and a local row, filled with the clock as it is *before* the
/// message (R8). Versions that lose to a later write are kept (R15).
pub(super) fn merge(rows: &Rows, local: &Row, remote: &Object) -> Object {
    let merged = fill_for(rows, local, &remote.versions).merge(remote);
    #[cfg(any(test, feature = "testing"))]
    let merged = rows.merged_wrongly(local, merged);
    merged
}

/// The new dots that the contexts of their keys contain already: a later write has brought
/// their effect. None while another copy is merged in, which may have brought the dots
/// themselves.
fn included_before(rows: &Rows, news: &[(Dot, Option<Bytes>)]) -> Result<Vec<Dot>, StoreError> {
    let mut included = Vec::new();
    if rows.is_arriving() {
        return Ok(included);
    }
    for (dot, key) in news {
        if let Some(key) = key
            && rows.row_includes(key, *dot)?
        {
            included.push(*dot);
        }
    }
    Ok(included)
}

/// A stored row with the part of its context (PROTOCOL 1.1, fill) that decides about `against`:
/// the bases (R14, not the maxima: N20) of the actors named there. The rest is at or below a
/// base, and would be stripped again.
fn fill_for(rows: &Rows, row: &Row, against: &Versions) -> Object {
    row.filled(against, |actor| {
        if rows.breaks(InjectedFault::FillUpToMaximum) {
            rows.clock().top(actor)
        } else {
            rows.base_of(actor)
        }
    })
}

/// Adds dots to the next clock. Returns the new ones, each with the key under which it is logged,
/// whether it is live or not (R9).
pub(crate) fn new_dots(
    advance: &mut Advance<'_>,
    dots: BTreeMap<Dot, Option<Bytes>>,
) -> Vec<(Dot, Option<Bytes>)> {
    let dots = dots.into_iter();
    dots.filter(|(dot, _)| advance.add(*dot)).collect()
}

/// The context that all rows of a message share, reduced per row to the entries that matter.
pub(crate) struct SharedContext<'a> {
    base: &'a VersionVector,
    /// The entries above the receiver's bases after the step: they stay in residual contexts.
    excess: VersionVector,
}

impl<'a> SharedContext<'a> {
    pub(crate) fn new(base: &'a VersionVector, advance: &Advance<'_>) -> Self {
        let above = advance.clock().exceeded_by(base);
        let excess = above.filter(|&(actor, n)| n > advance.base(actor));
        Self {
            base,
            excess: excess.collect(),
        }
    }

    /// A row of the message with the part of its context that decides about the versions in
    /// `against`.
    pub(crate) fn object(&self, row: &Row, against: &Versions) -> Object {
        let mut object = row.filled(against, |actor| self.base.get(actor));
        object.context.join(&self.excess);
        object
    }
}

/// Refuses a result that other replicas would not accept from this one.
pub(crate) fn check_merged<'a>(
    advance: &Advance<'_>,
    merged: impl IntoIterator<Item = &'a Object>,
) -> Result<(), Refusal> {
    if !advance.within_limits() {
        return Err(Refusal::ClockFull);
    }
    for object in merged {
        let versions = &object.versions;
        if versions.len() > SIBLINGS_MERGED_MAX {
            return Err(Refusal::TooManySiblings);
        }
        if versions.len() > 1 && versions.value_bytes() > ROW_MERGED_BYTES_MAX {
            return Err(Refusal::RowTooLarge);
        }
    }
    Ok(())
}

/// The dots of `before` whose versions another write has replaced in `after`. Versions that can
/// expire are left out, because they may have expired instead (R22).
fn replaced(before: &Versions, after: &Versions) -> Vec<Dot> {
    let gone = before
        .iter()
        .filter(|(dot, version)| version.expire_at_ms.is_none() && !after.contains(*dot));
    gone.map(|(dot, _)| dot).collect()
}

/// How many dots have different values in `here` and `there`, which shows a reused actor (N01).
pub(crate) fn conflicts(here: &Versions, there: &Versions) -> u64 {
    // A version that passed through a node of release 0.1 has lost its insertion time, which is no
    // conflict.
    let differ = |ours: &Version, theirs: &Version| {
        ours != theirs && ours.without_addition() != theirs.without_addition()
    };
    let broken = there
        .iter()
        .filter(|(dot, theirs)| here.get(*dot).is_some_and(|ours| differ(ours, theirs)));
    broken.count() as u64
}
