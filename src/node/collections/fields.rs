//! Changes of fields with their own expiry times.
//!
//! A field expires as a value does: the time is a part of its version, or of the base of its counter.

use bytes::Bytes;
use netdb_core::object::{CollectionKind, Version, element_row};
use netdb_store::{Place, Write};

use super::clear::{Planned, Writes, placed};
use super::read::check_values;
use super::state::CollectionState;
use crate::change::end_may_change;
use netdb_replication::{
    ExpiryCondition, FieldFate, FieldResult, FieldWrite, Lifetime, OnlyIf, Reply, RequestError,
    SetExpiry, check_elements,
};

impl CollectionState<'_> {
    pub(super) fn change_fields(&self, write: FieldWrite) -> Planned {
        if self.kind != CollectionKind::Hash {
            return Err(RequestError::WrongType);
        }
        check_elements(write.names().count())?;
        let (mut writes, mut result) = match write {
            FieldWrite::Set { fields, only_if } => self.set_fields(fields, only_if)?,
            FieldWrite::End {
                fields,
                at_ms,
                only_if,
                reads,
            } => self.end_fields(&fields, at_ms, only_if, reads)?,
            FieldWrite::EndAfter {
                fields,
                lifetime,
                only_if,
                reads,
            } => self.end_fields(&fields, Some(self.end_of(lifetime)), only_if, reads)?,
        };
        if writes.values().any(|write| *write != Write::Delete) {
            self.begin(&mut writes)?;
        } else if result.fates.contains(&FieldFate::Deleted) {
            let removed = writes.len() as u64;
            result.is_emptied = self.finish(&mut writes, removed)? || self.count == 0;
        }
        Ok((writes, Reply::Fields(result)))
    }

    /// The end of a lifetime that begins now. It is later than the write's own timestamp, which may be
    /// ahead of the clock.
    fn end_of(&self, lifetime: Lifetime) -> u64 {
        lifetime
            .end_ms(self.expiry.fields_at_ms)
            .max(self.now_ms + 1)
    }

    fn has_passed(&self, at_ms: Option<u64>) -> bool {
        at_ms.is_some_and(|at_ms| at_ms <= self.now_ms)
    }

    fn set_fields(
        &self,
        fields: Vec<(Bytes, Bytes, SetExpiry)>,
        only_if: OnlyIf,
    ) -> Planned<FieldResult> {
        let (mut writes, mut result, count) = (Writes::new(), FieldResult::default(), fields.len());
        for (place, (name, value, ends)) in (0..).zip(fields) {
            let (row, before) = (self.row(&name)?, self.element(&name)?);
            if let (OnlyIf::Absent, Some(_)) | (OnlyIf::Present, None) = (only_if, &before) {
                result.fates = vec![FieldFate::Unchanged; count];
                return Ok((Writes::new(), result));
            }
            let expire_at_ms = match ends {
                SetExpiry::After(lifetime) => Some(self.end_of(lifetime)),
                _ => ends.time_ms(before.as_ref().and_then(|of| of.expire_at_ms), self.now_ms),
            };
            if self.has_passed(expire_at_ms) {
                writes.extend(before.map(|_| (row, Write::Delete)));
                result.fates.push(FieldFate::Deleted);
            } else {
                let first = writes.get(&row).and_then(Write::place).unwrap_or(Place {
                    at: place,
                    is_new: true,
                });
                let place = before.is_none().then_some(first);
                writes.insert(row, placed(value, expire_at_ms, place));
                result.fates.push(FieldFate::Written);
            }
        }
        Ok((writes, result))
    }

    fn end_fields(
        &self,
        fields: &[Bytes],
        expire_at_ms: Option<u64>,
        only_if: ExpiryCondition,
        reads: bool,
    ) -> Planned<FieldResult> {
        let (mut writes, mut result, mut bytes) = (Writes::new(), FieldResult::default(), 0);
        let may_change = |old: &Version| end_may_change(only_if, old.expire_at_ms, expire_at_ms);
        for name in fields {
            let row = element_row(&self.collection, name);
            // A field that is named again shows its first change.
            let before = match writes.get(&row) {
                None => self.element(name)?,
                Some(Write::Delete) => None,
                Some(_) => self.element(name)?.map(|shown| Version {
                    expire_at_ms,
                    ..shown
                }),
            };
            let (fate, write) = match &before {
                None => (FieldFate::Missing, None),
                Some(before) if !may_change(before) => (FieldFate::Unchanged, None),
                _ if self.has_passed(expire_at_ms) => (FieldFate::Deleted, Some(Write::Delete)),
                _ => (FieldFate::Written, Some(Write::End { expire_at_ms })),
            };
            let value = before.map(|before| before.value);
            // The size is checked for writes too: a new expiry sends the field's value to the
            // replicas again, all in one message.
            if fields.len() > 1 && (reads || fate == FieldFate::Written) {
                bytes += value.as_ref().map_or(0, Bytes::len);
                check_values(bytes)?;
            }
            writes.extend(write.map(|write| (row, write)));
            result.fates.push(fate);
            result.values.extend(reads.then_some(value));
        }
        Ok((writes, result))
    }
}
