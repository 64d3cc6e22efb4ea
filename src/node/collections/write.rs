//! Changes of sets and hashes, under the shard lock of the key.
//!
//! Each element is a row, so a change makes one write per element. All are committed in one step
//! here, and the client gets its reply when enough replicas have all of them. Other replicas get
//! them one by one.
//!
//! A change also deletes elements of another kind, which only concurrent writes can have left.

use bytes::Bytes;

use super::clear::{
    Writes, all_but_some, cleared, remove_some, removed, some_of_all, some_of_many,
};
use super::read::{checked, sample};
use crate::node::coordinator::change::{end_may_change, sum};
use crate::node::coordinator::submit::{Outcome, Task};
use crate::node::shard::Shard;
use crate::object::{
    BEHIND_ENDS, CollectionKind, Decimal, Expiry, element_row, end_row, value_row,
};
use crate::replication::{
    CLEARED_MAX, Changed, CollectionResult, CollectionWrite, ELEMENTS_MAX, ExpiryCondition,
    PutMode, Reply, RequestError, check_element_row, check_elements, check_value,
};
use crate::store::exchange::NameRange;
use crate::store::{Partition, Write};

/// The writes that a change makes, and its result.
type Planned = Result<(Writes, CollectionResult), RequestError>;

/// The current state of a key whose elements are to be changed.
struct CollectionState<'a> {
    partition: &'a Partition,
    key: &'a Bytes,
    kind: CollectionKind,
    collection: Bytes,
    expiry: Expiry,
    /// Number of visible elements.
    count: u64,
}

impl<W> Shard<W> {
    /// Changes elements of a key.
    pub(crate) fn alter(
        &mut self,
        task: &mut Task<'_, W>,
        key: &Bytes,
        kind: CollectionKind,
        alter: CollectionWrite,
    ) -> Outcome {
        let partition = self.partition_of(task)?;
        let (writes, altered) = altered(partition, key, kind, alter, task.call.now.wall_ms)?;
        let done = |dot| Reply::Altered(CollectionResult { dot, ..altered });
        self.write_all(task, writes, done)
    }

    /// Deletes some elements of a key. The last ones, as many as fit in one step, are left for the
    /// client's actual request, which reports whether the key existed.
    pub(crate) fn clear(&mut self, task: &mut Task<'_, W>, key: &Bytes) -> Outcome {
        let partition = self.partition_of(task)?;
        let mut many = CollectionKind::ALL.into_iter().filter(|kind| {
            let elements = partition.elements(*kind, key);
            elements.is_ok_and(|elements| self.is_worth_a_range(task, elements.rows))
        });
        if let Some(kind) = many.next() {
            let range = all_but_some(partition, key, kind, CLEARED_MAX)?;
            return self.delete_range(task, range, |_| Reply::Cleared(true));
        }
        let writes = some_of_many(partition, key, CLEARED_MAX)?;
        let has_more = !writes.is_empty();
        self.write_all(task, writes, |_| Reply::Cleared(has_more))
    }

    /// Deletes some rows of a partition.
    pub(crate) fn empty(&mut self, task: &mut Task<'_, W>, after: Option<&[u8]>) -> Outcome {
        let partition = self.partition_of(task)?;
        let emptied = |next| move |dot| Reply::Emptied { dot, next };
        if after.is_none() && self.is_worth_a_range(task, partition.stats().rows as u64) {
            // The expiry of elements must outlast the elements, so it is deleted afterwards.
            let range = NameRange {
                after: Bytes::from_static(BEHIND_ENDS),
                until: None,
            };
            return self.delete_range(task, range, emptied(Some(Bytes::new())));
        }
        let (writes, next) = some_of_all(partition, after, CLEARED_MAX)?;
        self.write_all(task, writes, emptied(next))
    }

    /// Sets or removes the expiry of a key's elements.
    pub(crate) fn end_elements(
        &mut self,
        task: &mut Task<'_, W>,
        key: &Bytes,
        at_ms: Option<u64>,
        only_if: ExpiryCondition,
    ) -> Outcome {
        let partition = self.partition_of(task)?;
        let (writes, done) = ended(partition, key, at_ms, only_if, task.call.now.wall_ms)?;
        let changed = Changed {
            done,
            ..Changed::default()
        };
        self.write_all(task, writes, |dot| {
            Reply::Changed(Changed { dot, ..changed })
        })
    }
}

fn ended(
    partition: &Partition,
    key: &Bytes,
    at_ms: Option<u64>,
    only_if: ExpiryCondition,
    wall_ms: u64,
) -> Result<(Writes, bool), RequestError> {
    let judged_ms = partition.judged_at(wall_ms);
    let nothing = Ok((Writes::new(), false));
    if partition.shown_kind(key, judged_ms)?.is_none() {
        return nothing;
    }
    let expiry = partition.expiry(key, judged_ms)?;
    let may_change = match at_ms {
        Some(at_ms) => end_may_change(only_if, expiry.ends_at_ms, at_ms),
        None => expiry.ends_at_ms.is_some(),
    };
    if !may_change {
        return nothing;
    }
    if at_ms.is_some_and(|at_ms| at_ms <= judged_ms) {
        return Ok((cleared(partition, key)?, true));
    }
    let mut writes = match expiry.gone_before_ms {
        0 => Writes::new(),
        // Expired elements are found by the old expiry, which is replaced now: delete them too.
        _ => removed(partition, key, &expiry)?,
    };
    writes.insert(end_row(key), Write::Expiry(expiry.ending(at_ms)));
    Ok((writes, true))
}

fn altered(
    partition: &Partition,
    key: &Bytes,
    kind: CollectionKind,
    alter: CollectionWrite,
    wall_ms: u64,
) -> Planned {
    let now_ms = partition.judged_at(wall_ms);
    let expiry = match alter.replaces() {
        true => partition.expiry(key, now_ms)?,
        false => checked(partition, key, kind, now_ms)?,
    };
    let subject = CollectionState {
        partition,
        key,
        kind,
        collection: kind.collection(key),
        count: partition.count_elements(kind, key, &expiry)?,
        expiry,
    };
    match alter {
        CollectionWrite::Put {
            elements,
            only: PutMode::These,
        } => subject.put_these(elements, now_ms),
        CollectionWrite::Put { elements, only } => subject.put(elements, only == PutMode::Absent),
        CollectionWrite::Remove { elements } => subject.remove(elements),
        CollectionWrite::Add {
            element,
            amount,
            whole,
        } => subject.add(element, amount, whole),
        CollectionWrite::Pop { seed, count } => subject.pop(seed, count),
    }
}

impl CollectionState<'_> {
    fn row(&self, element: &[u8]) -> Result<Bytes, RequestError> {
        let row = element_row(&self.collection, element);
        check_element_row(row.len())?;
        Ok(row)
    }

    fn has(&self, element: &[u8]) -> Result<bool, RequestError> {
        let (collection, expiry) = (&self.collection, &self.expiry);
        let shown = self.partition.element(collection, element, expiry)?;
        Ok(shown.is_some())
    }

    /// The extra writes for the first element of a key: they delete elements of another kind, and
    /// an expiry that was set for earlier elements.
    fn begin(&self, writes: &mut Writes) -> Result<(), RequestError> {
        for kind in CollectionKind::ALL
            .into_iter()
            .filter(|kind| *kind != self.kind)
        {
            remove_some(self.partition, self.key, kind, ELEMENTS_MAX, writes)?;
        }
        if self.count > 0 || !self.partition.has_end(self.key)? {
            return Ok(());
        }
        let has_rows = self.partition.elements(self.kind, self.key)?.rows > 0;
        match self.expiry.ends_at_ms {
            _ if !has_rows => writes.insert(end_row(self.key), Write::Delete),
            Some(_) => {
                let end = Write::Expiry(self.expiry.ending(None));
                writes.insert(end_row(self.key), end)
            }
            // The expiry has passed: it still removes older elements, and does not affect new ones.
            None => None,
        };
        Ok(())
    }

    /// Deletes the expiry together with the last elements of a key.
    fn finish(
        &self,
        writes: &mut Writes,
        altered: &mut CollectionResult,
    ) -> Result<(), RequestError> {
        altered.is_emptied = altered.count > 0 && altered.count >= self.count;
        let rows = self.partition.elements(self.kind, self.key)?.rows;
        if altered.count >= rows && altered.count > 0 && self.partition.has_end(self.key)? {
            writes.insert(end_row(self.key), Write::Delete);
        }
        Ok(())
    }

    fn put(&self, elements: Vec<(Bytes, Bytes)>, only_absent: bool) -> Planned {
        check_elements(elements.len())?;
        let mut writes = Writes::new();
        let mut altered = CollectionResult::default();
        for (element, value) in elements {
            check_value(value.len())?;
            let row = self.row(&element)?;
            let is_there = self.has(&element)? || writes.contains_key(&row);
            altered.count = altered.count.saturating_add(u64::from(!is_there));
            // Write a member again even if it exists: a concurrent removal that has not seen this
            // write then leaves it.
            if is_there && only_absent {
                continue;
            }
            let put = Write::Put {
                value,
                expire_at_ms: None,
            };
            writes.insert(row, put);
        }
        if !writes.is_empty() {
            altered.done = true;
            self.begin(&mut writes)?;
        }
        Ok((writes, altered))
    }

    fn put_these(&self, elements: Vec<(Bytes, Bytes)>, now_ms: u64) -> Planned {
        let mut writes = cleared(self.partition, self.key)?;
        let (puts, altered) = self.put(elements, false)?;
        writes.extend(puts);
        let value = value_row(self.key.clone());
        if self.partition.read(&value, now_ms)?.is_some() {
            writes.insert(value, Write::Delete);
        }
        if self.partition.has_end(self.key)? {
            writes.insert(end_row(self.key), Write::Delete);
        }
        Ok((writes, altered))
    }

    fn remove(&self, elements: Vec<Bytes>) -> Planned {
        check_elements(elements.len())?;
        let mut writes = Writes::new();
        for element in elements {
            if self.has(&element)? {
                writes.insert(self.row(&element)?, Write::Delete);
            }
        }
        let mut altered = CollectionResult {
            count: writes.len() as u64,
            done: !writes.is_empty(),
            ..CollectionResult::default()
        };
        self.finish(&mut writes, &mut altered)?;
        Ok((writes, altered))
    }

    fn add(&self, element: Bytes, amount: Decimal, whole: bool) -> Planned {
        let row = self.row(&element)?;
        let (collection, expiry) = (&self.collection, &self.expiry);
        let before = self.partition.element(collection, &element, expiry)?;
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

    fn pop(&self, seed: u64, count: usize) -> Planned {
        check_elements(count)?;
        let of = (self.kind, self.key);
        let taken = sample(self.partition, of, seed, count, &self.expiry)?;
        let mut writes = Writes::new();
        for (element, _) in &taken {
            writes.insert(self.row(element)?, Write::Delete);
        }
        let mut altered = CollectionResult {
            count: taken.len() as u64,
            done: !taken.is_empty(),
            taken: taken.into_iter().map(|(element, _)| element).collect(),
            ..CollectionResult::default()
        };
        self.finish(&mut writes, &mut altered)?;
        Ok((writes, altered))
    }
}
