//! Changes of collections, under the shard lock of the key.
//!
//! Each element is a row, so a change makes one write per element. All are committed in one step
//! here, and the client gets its reply when enough replicas have all of them. Other replicas get
//! them one by one.
//!
//! A change also deletes elements of another kind, which only concurrent writes can have left.

use std::collections::btree_map::Entry;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::{CollectionKind, Decimal, Score, element_row, end_row, value_row};
use netdb_replication::{
    CollectionResult, CollectionWrite, ExpiryCondition, FieldResult, OrderedResult, OrderedWrite,
    PutMode, Reply, RequestError, Side, check_elements, check_step_names,
};
use netdb_store::engine::long_bytes;
use netdb_store::{InjectedFault, Partition, Place, Write};

use super::claims::settled;
use super::clear::{Planned, Writes, cleared, placed, removed};
use super::cut::endless;
use super::ordered::OrderedChange;
use super::read::{checked, sample};
use super::state::CollectionState;
use super::streams;
use crate::change::{end_may_change, sum};

/// Gives a reply the last dot of its writes.
pub(crate) fn set_dot(reply: &mut Reply, last: Option<Dot>) {
    if let Reply::Altered(CollectionResult { dot, .. })
    | Reply::Ordered(OrderedResult { dot, .. })
    | Reply::Fields(FieldResult { dot, .. })
    | Reply::Taken { dot, .. } = reply
    {
        *dot = last;
    } else if let Reply::Stream(result) = reply {
        result.dot = last;
    }
}

pub(crate) fn ended(
    partition: &Partition,
    key: &Bytes,
    at_ms: Option<u64>,
    only_if: ExpiryCondition,
    wall_ms: u64,
) -> Planned<bool> {
    let judged_ms = partition.judged_at(wall_ms);
    let nothing = Ok((Writes::new(), false));
    if partition.keys().shown_kind(key, judged_ms)?.is_none() {
        return nothing;
    }
    let expiry = partition.keys().expiry(key, judged_ms)?;
    if !end_may_change(only_if, expiry.ends_at_ms, at_ms) {
        return nothing;
    }
    if at_ms.is_some_and(|at_ms| at_ms <= judged_ms) {
        return Ok((cleared(partition, key)?, true));
    }
    let mut writes = match expiry.gone_before_ms {
        0 => Writes::new(),
        // Expired elements are found by the old expiry, which is replaced now: delete them too.
        _ => removed(partition.keys(), key, &expiry)?,
    };
    let mut end = Write::Expiry(expiry.ending(at_ms));
    if at_ms.is_none() {
        end = endless(partition.keys(), key, end)?;
    }
    writes.insert(end_row(key), end);
    Ok((writes, true))
}

/// The writes that a change makes, and its reply, which has no dot yet.
pub(crate) fn altered(
    partition: &Partition,
    key: &Bytes,
    kind: CollectionKind,
    alter: CollectionWrite,
    wall_ms: u64,
    may_cut: bool,
) -> Planned {
    let now_ms = partition.judged_at(wall_ms);
    let is_of_claims = matches!(
        alter,
        CollectionWrite::Settle { .. }
            | CollectionWrite::CountClaims { .. }
            | CollectionWrite::Delivered { .. }
    );
    let mut expiry = if alter.replaces() || is_of_claims {
        partition.keys().expiry(key, now_ms)?
    } else {
        checked(partition.keys(), key, kind, now_ms)?
    };
    // The store uses `wall_ms` to decide whether a field has expired when it adds to the field, so
    // the reply must use that time too.
    expiry.fields_at_ms = wall_ms;
    let subject = CollectionState::of(partition, kind, key, expiry, now_ms)?;
    if alter.adds() {
        check_step_names(subject.collection.len(), alter.rows())?;
    }
    let under = |ticket, rows: Vec<_>| rows.into_iter().map(|row| (row, ticket)).collect();
    let (writes, result) = match alter {
        CollectionWrite::Put {
            elements,
            only: PutMode::These,
        } => subject.put_these(elements),
        CollectionWrite::Put { elements, only } => subject.put(elements, only),
        CollectionWrite::Remove { elements } => subject.remove(elements),
        CollectionWrite::Add { .. } | CollectionWrite::Pop { .. } if kind.is_ordered() => {
            Err(RequestError::WrongType)
        }
        CollectionWrite::Add {
            element,
            amount,
            whole,
        } => subject.add(element, amount, whole),
        CollectionWrite::Pop { seed, count } => subject.pop(seed, count),
        CollectionWrite::Stream(write) => return streams::plan(&subject, *write, may_cut),
        CollectionWrite::Ordered(write) => {
            let (writes, result) = OrderedChange::of(&subject)?.plan(write)?;
            return Ok((writes, Reply::Ordered(result)));
        }
        CollectionWrite::Fields(write) => return subject.change_fields(write),
        CollectionWrite::Take {
            side,
            count,
            ticket,
        } => return OrderedChange::of(&subject)?.take(side, count, ticket),
        CollectionWrite::Settle {
            ticket,
            rows,
            is_delivered,
        } => return settled(partition.keys(), key, under(ticket, rows), is_delivered),
        CollectionWrite::Delivered { claims } => {
            return settled(partition.keys(), key, claims, true);
        }
        CollectionWrite::CountClaims { ticket, rows, .. } => {
            let (_, reply) = settled(partition.keys(), key, under(ticket, rows), false)?;
            return Ok((Writes::new(), reply));
        }
    }?;
    Ok((writes, Reply::Altered(result)))
}

impl CollectionState<'_> {
    fn append(&self, elements: Vec<(Bytes, Bytes)>, only: PutMode) -> Planned<CollectionResult> {
        let push = OrderedWrite::Push {
            side: Side::Last,
            items: elements.into_iter().map(|(_, item)| item).collect(),
            if_exists: false,
        };
        let (writes, pushed) = OrderedChange::of(self)?.filling(only).plan(push)?;
        Ok((writes, CollectionResult::counted(pushed.count)))
    }

    fn put(&self, mut elements: Vec<(Bytes, Bytes)>, only: PutMode) -> Planned<CollectionResult> {
        if self.kind == CollectionKind::List {
            return self.append(elements, only);
        }
        check_elements(elements.len())?;
        for (name, _) in &mut elements {
            *name = self.row(name)?;
        }
        (self.partition)
            .rows()
            .warm(elements.iter().map(|(row, _)| row.as_ref()));
        let mut writes = Writes::new();
        let mut altered = CollectionResult::default();
        for (place, (row, value)) in (0..).zip(elements) {
            if self.kind == CollectionKind::SortedSet && Score::of_value(&value).is_none() {
                return Err(RequestError::NotAFloat);
            }
            let write = writes.entry(row);
            let is_there = matches!(write, Entry::Occupied(_))
                || self
                    .keys
                    .element_in(&self.collection, write.key(), &self.expiry)?
                    .is_some();
            altered.count += u64::from(!is_there);
            altered.added |= u64::from(!is_there).unbounded_shl(place);
            // Write a member again even if it exists: a concurrent removal that has not seen this
            // write then leaves it.
            if is_there && only == PutMode::Absent {
                continue;
            }
            let is_new = !is_there || only == PutMode::These;
            let place = (!self.kind.is_ordered()).then_some(Place { at: place, is_new });
            match write {
                Entry::Occupied(mut earlier) => {
                    let place = earlier.get().place();
                    earlier.insert(placed(value, None, place));
                }
                Entry::Vacant(first) => {
                    first.insert(placed(value, None, place));
                }
            }
        }
        if !writes.is_empty() {
            altered.done = true;
            self.begin(&mut writes)?;
        }
        Ok((writes, altered))
    }

    fn put_these(&self, elements: Vec<(Bytes, Bytes)>) -> Planned<CollectionResult> {
        let mut writes = cleared(self.partition, self.key)?;
        let (puts, altered) = self.put(elements, PutMode::These)?;
        writes.extend(puts);
        if self.keys.value_of(self.key, self.now_ms)?.is_some() {
            writes.insert(value_row(self.key.clone()), Write::Delete);
        }
        if self.keys.has_end(self.key)? {
            writes.insert(
                end_row(self.key),
                endless(self.keys, self.key, Write::Delete)?,
            );
        }
        Ok((writes, altered))
    }

    fn remove(&self, elements: Vec<Bytes>) -> Planned<CollectionResult> {
        check_elements(elements.len())?;
        let (mut writes, mut missing) = (Writes::new(), Writes::new());
        for (at, element) in (0..).zip(elements) {
            let row = element_row(&self.collection, &element);
            if self
                .keys
                .element_in(&self.collection, &row, &self.expiry)?
                .is_some()
            {
                writes.insert(row, Write::Delete);
            } else if long_bytes(row.len()) == 0 {
                missing.insert(row, Write::DeleteMissing(Some(Place { at, is_new: true })));
            }
        }
        let mut altered = CollectionResult::counted(writes.len() as u64);
        altered.is_emptied = self.finish(&mut writes, altered.count)?;
        // A concurrent write may add a missing element together with one that is removed here (R87).
        if altered.count > 0 && !self.partition.breaks(InjectedFault::SkipMissingKeys) {
            writes.append(&mut missing);
        }
        Ok((writes, altered))
    }

    fn add(&self, element: Bytes, amount: Decimal, whole: bool) -> Planned<CollectionResult> {
        let row = self.row(&element)?;
        let before = self.element(&element)?;
        let value = before.as_ref().map(|version| version.value.as_ref());
        let sum = sum(value, amount, whole).map_err(|error| match error {
            RequestError::NotAnInteger => RequestError::FieldNotAnInteger,
            RequestError::NotAFloat => RequestError::FieldNotAFloat,
            error => error,
        })?;
        let altered = CollectionResult {
            count: u64::from(before.is_none()),
            sum: Some(sum),
            done: true,
            ..CollectionResult::default()
        };
        let add = Write::Add {
            amount,
            gone_before_ms: self.expiry.gone_before_ms,
        };
        let mut writes = Writes::from([(row, add)]);
        self.begin(&mut writes)?;
        Ok((writes, altered))
    }

    fn pop(&self, seed: u64, count: usize) -> Planned<CollectionResult> {
        check_elements(count)?;
        let taken = sample(self.keys, self.kind, self.key, seed, count, &self.expiry)?;
        let mut writes = Writes::new();
        for (element, _) in &taken {
            writes.insert(self.row(element)?, Write::Delete);
        }
        let mut altered = CollectionResult::counted(taken.len() as u64);
        altered.taken = taken.into_iter().map(|(element, _)| element).collect();
        altered.is_emptied = self.finish(&mut writes, altered.count)?;
        Ok((writes, altered))
    }
}
