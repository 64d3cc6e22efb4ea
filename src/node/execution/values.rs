//! Changes of a value, and requests about all keys of a database.

use bytes::Bytes;
use netdb_core::object::{Namespace, Version, borrowed_value_row};
use netdb_replication::{
    CLEARED_MAX, Change, Changed, ExpiryCondition, NamespaceRequest, OnlyIf, Reply, RequestError,
    SetExpiry,
};
use netdb_store::{InjectedFault, KnownRow, Write};

use super::Executor;
use super::keys::scan;
use crate::change::{Decision, UNASKED_BYTES_MAX, decide, decide_of_long};
use crate::collections::clear::{Writes, beside_value, some_of_all};
use crate::paged_change::PagedChange;
use crate::shard::task::{Outcome, Task};

impl Executor<'_> {
    /// Evaluates `change` on this node's value of `key` and writes the result, if any, like any
    /// other write. A change that writes nothing is answered at once.
    pub(crate) fn update(
        &mut self,
        task: &mut Task<'_>,
        key: Bytes,
        mut change: Change,
    ) -> Outcome {
        let (partition, wall_ms) = (self.copy(), task.call.now().wall_ms);
        if let Change::Set { ends, .. } = &mut change
            && partition.breaks(InjectedFault::BeginLifetimeAtRequest)
        {
            *ends = ends.time_ms(None, 0).map_or(*ends, SetExpiry::At);
        }
        let limits = self.policy.limits;
        let name = borrowed_value_row(&key);
        let row = partition.rows().read_row(&name)?;
        let mut current = row.versions.value_at(wall_ms);
        let has_elements =
            current.is_none() && partition.keys().shown_kind(&key, wall_ms)?.is_some();
        let Decision { write, changed } = if has_elements {
            match &mut change {
                &mut Change::End { at_ms, only_if } => {
                    return self.end_elements(task, &key, Some(at_ms), only_if);
                }
                &mut Change::EndAfter { lifetime, only_if } => {
                    // Only elements with earlier timestamps expire, and their writer's clock may be ahead.
                    let at_ms = lifetime
                        .end_ms(wall_ms)
                        .max(partition.judged_at(wall_ms) + 1);
                    return self.end_elements(task, &key, Some(at_ms), only_if);
                }
                Change::Persist => {
                    return self.end_elements(task, &key, None, ExpiryCondition::Any);
                }
                Change::Set {
                    only_if: OnlyIf::Absent,
                    is_swap: false,
                    ..
                } => Decision::default(),
                // `SET` over a collection acts as on a missing key, except that the elements are
                // always deleted.
                Change::Set {
                    only_if,
                    is_swap: false,
                    ..
                } => {
                    *only_if = OnlyIf::Always;
                    let mut decision = decide(change, None, wall_ms, limits)?;
                    decision.write.get_or_insert(Write::Delete);
                    decision
                }
                _ => return Err(RequestError::WrongType),
            }
        } else if let Some(paged) = PagedChange::of(partition, &name, current.as_ref(), &change) {
            let (writes, changed) = paged.plan(&change)?;
            return self.write_pages(task, &key, writes, changed);
        } else if matches!(change, Change::Take | Change::Set { is_swap: true, .. }) {
            let whole = current.map(|of| limits.strings(partition, &name).whole(of));
            decide(change, whole.transpose()?, wall_ms, limits)?
        } else if let Some(long) = current.take_if(|of| is_left_out(of, &change)) {
            let decision = decide_of_long(change, &long, wall_ms, limits)?;
            let renewal = |write| PagedChange::of_renewal(partition, &name, &long, write);
            if let Some(paged) = decision.write.as_ref().and_then(renewal) {
                return self.write_pages(task, &key, paged.into_writes()?, decision.changed);
            }
            decision
        } else {
            decide(change, current, wall_ms, limits)?
        };
        match write {
            Some(write) => {
                let done = |dot| Reply::Changed(Changed { dot, ..changed });
                let known = KnownRow {
                    row: Some(row),
                    ..KnownRow::default()
                };
                self.write_value(task, key, write, done, known)
            }
            None => Ok(Some(Reply::Changed(changed))),
        }
    }

    /// Writes the head and pages of a string, and deletes the elements that its value has hidden.
    fn write_pages(
        &mut self,
        task: &mut Task<'_>,
        key: &Bytes,
        mut writes: Writes,
        changed: Changed,
    ) -> Outcome {
        if !writes.is_empty() {
            let wall_ms = task.call.now().wall_ms;
            let hidden = beside_value(self.copy(), key, None, wall_ms, self.policy.may_cut)?;
            writes.append(&mut hidden.unwrap_or_default());
        }
        self.write_all(task, writes, |dot| {
            Reply::Changed(Changed { dot, ..changed })
        })
    }

    /// Runs a request about all keys of a namespace.
    pub(crate) fn in_namespace(
        &mut self,
        task: &mut Task<'_>,
        namespace: Namespace,
        what: NamespaceRequest,
    ) -> Outcome {
        let (partition, now) = (self.copy(), task.call.now());
        Ok(Some(match what {
            NamespaceRequest::Count => {
                Reply::Count(partition.keys().key_count(namespace, now.wall_ms)?)
            }
            NamespaceRequest::Scan { from, count } => scan(partition, namespace, now, from, count)?,
            NamespaceRequest::Empty { after } => {
                return self.empty_namespace(task, namespace, after.as_deref());
            }
        }))
    }

    /// Deletes the next rows of a namespace.
    fn empty_namespace(
        &mut self,
        task: &mut Task<'_>,
        namespace: Namespace,
        after: Option<&[u8]>,
    ) -> Outcome {
        let partition = self.copy();
        let stats = partition.stats();
        // A range deletes only what this copy has now, so later keys of other namespaces stay.
        if after.is_none()
            && partition.keys().share(namespace).keys == stats.keys as u64
            && !partition.rows().is_arriving()
            && self.is_worth_a_range(task, stats.rows as u64)
        {
            return self.empty(task, None);
        }
        let (mut writes, next) = some_of_all(partition.keys(), after, CLEARED_MAX)?;
        writes.retain(|row, _| Namespace::of_row(row) == namespace);
        let next = next.map(|row| namespace.skip_from(row));
        self.write_all(task, writes, |dot| Reply::Emptied { dot, next })
    }
}

/// Whether the reply to a change leaves the `current` value out. The reply to a change of bits has the
/// numbers that were found in place of the value.
fn is_left_out(current: &Version, change: &Change) -> bool {
    current.length() > UNASKED_BYTES_MAX && !matches!(change, Change::Bits(_))
}
