//! Checks messages of peers. No check costs more than the size of the message.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use netdb_core::clock::{ActorId, COUNTER_MAX, Clock, Dot, DotSet, RUNS_MAX, VersionVector};
use netdb_core::object::{
    CollectionKind, Name, PAGED_BYTES_MAX, ROW_NAME_BYTES_MAX, Row, SIBLINGS_MERGED_MAX, Score,
    VALUE_BYTES_CEILING, Version, VersionKind, Versions, is_field_or_member,
};
use netdb_core::placement::PartitionId;

use crate::Refusal;
use crate::exchange::RangeDelete;
use crate::exchange::{Delta, Push};
use crate::injected_fault::InjectedFault;
use crate::partition::applied::ApplyError;
use crate::partition::rows::Rows;

/// Checks messages against the rows that they are for.
pub(crate) struct Checker<'a> {
    rows: &'a Rows,
}

impl<'a> Checker<'a> {
    pub(crate) fn of(rows: &'a Rows) -> Self {
        Self { rows }
    }

    /// Checks a delta and returns which key each of its dots wrote.
    ///
    /// A row needs covers and covers need their row, each once. A row without its covers is N34;
    /// covers without their row are dots that never took effect (N05). The row may be absent if it
    /// would change nothing: the local context of the key contains the dots (S4), because a write
    /// that includes them came before.
    pub(crate) fn check_delta(
        &self,
        delta: &Delta,
    ) -> Result<BTreeMap<Dot, Option<Bytes>>, ApplyError> {
        self.check_address(
            delta.partition,
            delta.to,
            &[
                InjectedFault::AcceptStaleWholeClock,
                InjectedFault::AcceptStaleDelta,
            ],
        )?;
        self.check_context(&delta.base)?;
        let mut rows = BTreeMap::new();
        for (key, row) in &delta.rows {
            self.check_row(key, row)?;
            if rows.insert(key, row).is_some() {
                return Err(Refusal::CoversMismatch.into());
            }
        }
        let claimed = delta
            .covers
            .iter()
            .fold(0u64, |sum, cover| sum.saturating_add(cover.dots.count()));
        if claimed > RUNS_MAX as u64 {
            return Err(Refusal::TooManyDots.into());
        }
        let mut covered = BTreeMap::new();
        let mut keys = BTreeSet::new();
        for cover in &delta.covers {
            // Use the key of the row, so that row and log share one allocation.
            let key = cover.key.as_ref();
            let row = key.and_then(|key| rows.remove_entry(key));
            let key = row.map(|(key, _)| key).or(key);
            if key.is_some_and(|key| !keys.insert(key)) {
                return Err(Refusal::CoversMismatch.into());
            }
            if let (Some(key), None) = (key, row) {
                self.check_absent(key, &cover.dots)?;
            }
            for dot in cover.dots.dots() {
                self.check_dot(dot)?;
                claim(&mut covered, dot, key)?;
            }
        }
        if !rows.is_empty() {
            return Err(Refusal::CoversMismatch.into());
        }
        for (key, row) in &delta.rows {
            for dot in row.versions.dots() {
                claim(&mut covered, dot, Some(key))?;
            }
        }
        Ok(covered)
    }

    /// Checks that the row of `key` may be absent from a delta that covers `dots`.
    fn check_absent(&self, key: &Bytes, dots: &DotSet) -> Result<(), ApplyError> {
        self.check_key(key)?;
        for dot in dots.dots() {
            if !self.rows.clock().contains(dot) && !self.rows.row_includes(key, dot)? {
                return Err(Refusal::CoversMismatch.into());
            }
        }
        Ok(())
    }

    /// Checks that a reply is for this incarnation (R16, R17): a reply to an earlier one assumes a
    /// clock that this one may not have. `breaking` are the faults that skip this check.
    pub(crate) fn check_address(
        &self,
        partition: PartitionId,
        to: ActorId,
        breaking: &[InjectedFault],
    ) -> Result<(), Refusal> {
        if partition != self.rows.id() {
            return Err(Refusal::WrongPartition);
        }
        let looks = !breaking.iter().any(|&rule| self.rows.breaks(rule));
        if looks && to != self.rows.actor() {
            return Err(Refusal::Stale);
        }
        Ok(())
    }

    pub(crate) fn check_push(&self, push: &Push) -> Result<(), Refusal> {
        if push.partition != self.rows.id() {
            return Err(Refusal::WrongPartition);
        }
        self.check_key(&push.key)?;
        self.check_versions(&push.key, &push.versions)?;
        self.check_dot(push.dot)?;
        self.check_context(&push.context)?;
        let mut dots = push.versions.dots().chain([push.dot]);
        match dots.find(|&dot| !push.context.contains(dot)) {
            Some(dot) => Err(Refusal::ContextMissesDot(dot)),
            None => Ok(()),
        }
    }

    pub(crate) fn check_row(&self, key: &Bytes, row: &Row) -> Result<(), Refusal> {
        self.check_key(key)?;
        self.check_versions(key, &row.versions)?;
        self.check_context(&row.residual)
    }

    /// Checks that `clock` has no dots of this actor that were never issued.
    pub(crate) fn check_clock(&self, clock: &Clock) -> Result<(), Refusal> {
        self.check_issued(clock.top(self.rows.actor()))
    }

    fn check_key(&self, key: &Bytes) -> Result<(), Refusal> {
        if key.len() > ROW_NAME_BYTES_MAX {
            return Err(Refusal::TooLong);
        }
        if self.rows.options().keyspace.partition_of_row(key) != self.rows.id() {
            return Err(Refusal::ForeignKey);
        }
        Ok(())
    }

    fn check_versions(&self, key: &[u8], versions: &Versions) -> Result<(), Refusal> {
        if versions.len() > SIBLINGS_MERGED_MAX {
            return Err(Refusal::TooManySiblings);
        }
        for (dot, version) in versions.iter() {
            self.check_dot(dot)?;
            if !fits(key, version) {
                return Err(Refusal::MisplacedVersion);
            }
            if version.value.len() > VALUE_BYTES_CEILING {
                return Err(Refusal::TooLong);
            }
        }
        Ok(())
    }

    pub(crate) fn check_dot(&self, dot: Dot) -> Result<(), Refusal> {
        if !(1..=COUNTER_MAX).contains(&dot.n) {
            return Err(Refusal::BadCounter);
        }
        if dot.actor == self.rows.actor() && dot.n > self.rows.clock().base(self.rows.actor()) {
            return Err(Refusal::ForgedDot);
        }
        Ok(())
    }

    fn check_context(&self, context: &VersionVector) -> Result<(), Refusal> {
        self.check_issued(context.get(self.rows.actor()))
    }

    /// Checks the live dots of a piece of a full sync.
    pub(crate) fn check_live(&self, live: &DotSet) -> Result<(), Refusal> {
        let mut own = live
            .actors()
            .filter(|(actor, _)| *actor == self.rows.actor());
        own.try_for_each(|(_, runs)| self.check_issued(runs.last().unwrap_or(0)))
    }

    /// Checks that this actor has issued its dots up to `n`.
    fn check_issued(&self, n: u64) -> Result<(), Refusal> {
        if n > self.rows.clock().base(self.rows.actor()) {
            return Err(Refusal::ForgedDot);
        }
        Ok(())
    }

    pub(crate) fn check_range(&self, deletion: &RangeDelete) -> Result<(), Refusal> {
        if deletion.partition != self.rows.id() {
            return Err(Refusal::WrongPartition);
        }
        let range = &deletion.range;
        let mut ends = range.until.iter().chain([&range.after]);
        if ends.any(|name| name.len() > ROW_NAME_BYTES_MAX) {
            return Err(Refusal::TooLong);
        }
        self.check_dot(deletion.dot)?;
        self.check_clock(&deletion.clock)
    }
}

/// Whether a row with this name can have such a version.
fn fits(key: &[u8], version: &Version) -> bool {
    match (CollectionKind::ordered_of(key), version.part.as_deref()) {
        _ if version.added.is_some() && !is_field_or_member(key) => false,
        (_, Some(VersionKind::Paged(head))) => {
            matches!(Name::of(key), Name::Value | Name::Page)
                && head.length as usize <= PAGED_BYTES_MAX
        }
        (None, part) => !part.is_some_and(VersionKind::is_of_ordered),
        _ if version.expire_at_ms.is_some() => false,
        (
            Some(CollectionKind::List | CollectionKind::SortedSet),
            Some(VersionKind::Claim { of, .. }),
        ) => of.len() <= SIBLINGS_MERGED_MAX,
        (Some(CollectionKind::List | CollectionKind::Stream), part) => part.is_none(),
        (_, None | Some(VersionKind::Increase { .. })) => Score::of_value(&version.value).is_some(),
        _ => false,
    }
}

/// Notes that `dot` wrote `key`; an error if the message names another key for it.
fn claim(
    covered: &mut BTreeMap<Dot, Option<Bytes>>,
    dot: Dot,
    key: Option<&Bytes>,
) -> Result<(), Refusal> {
    let known = covered.entry(dot).or_insert_with(|| key.cloned());
    if known.as_ref() != key {
        return Err(Refusal::DotOfTwoKeys(dot));
    }
    Ok(())
}
