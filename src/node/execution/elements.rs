//! Changes of the elements of a key.

use bytes::Bytes;
use netdb_core::object::{BEHIND_ENDS, CollectionKind};
use netdb_replication::{
    CLEARED_MAX, Changed, CollectionWrite, ELEMENTS_MAX, ExpiryCondition, Reply,
};
use netdb_store::exchange::NameRange;

use super::Executor;
use crate::collections::clear::{all_but_some, deletes, some_of_all, some_of_many};
use crate::collections::cut::StreamCut;
use crate::collections::write::{altered, ended, set_dot};
use crate::shard::task::{Outcome, Task};

impl Executor<'_> {
    /// Changes elements of a key.
    pub(crate) fn alter(
        &mut self,
        task: &mut Task<'_>,
        key: &Bytes,
        kind: CollectionKind,
        alter: CollectionWrite,
    ) -> Outcome {
        let (writes, mut reply) = altered(
            self.copy,
            key,
            kind,
            alter,
            task.call.now().wall_ms,
            self.policy.may_cut,
        )?;
        self.write_all(task, writes, |last| {
            set_dot(&mut reply, last);
            reply
        })
    }

    /// Deletes some elements of a key. The last ones, as many as fit in one step, are left for the
    /// client's actual request, which reports whether the key existed.
    pub(crate) fn clear(&mut self, task: &mut Task<'_>, key: &Bytes) -> Outcome {
        // A range might leave only hidden rows, as if the key had not existed.
        if let Some(cut) = StreamCut::of(self.copy, key)?
            && let (rows, true) = cut.left(self.copy, key, ELEMENTS_MAX)?
        {
            return self.write_all(task, deletes(rows), |_| Reply::Cleared(true));
        }
        let mut many = CollectionKind::ALL.into_iter().filter(|kind| {
            let elements = self.copy.elements(*kind, key);
            elements.is_ok_and(|elements| self.is_worth_a_range(task, elements.rows))
        });
        if let Some(kind) = many.next() {
            let range = all_but_some(self.copy, key, kind, CLEARED_MAX)?;
            return self.delete_range(task, range, |_| Reply::Cleared(true));
        }
        let writes = some_of_many(self.copy, key, CLEARED_MAX)?;
        let has_more = !writes.is_empty();
        self.write_all(task, writes, |_| Reply::Cleared(has_more))
    }

    /// Deletes some rows of a partition.
    pub(crate) fn empty(&mut self, task: &mut Task<'_>, after: Option<&[u8]>) -> Outcome {
        let emptied = |next| move |dot| Reply::Emptied { dot, next };
        if after.is_none_or(|after| after == BEHIND_ENDS)
            && self.is_worth_a_range(task, self.copy.stats().rows as u64)
        {
            // The expiry of elements must outlast the elements, so it is deleted afterwards.
            let range = NameRange {
                after: Bytes::from_static(BEHIND_ENDS),
                until: None,
            };
            // While an earlier range is being removed, this step only waits, and the next begins anew.
            let next = if self.copy.is_removing() {
                range.after.clone()
            } else {
                Bytes::new()
            };
            return self.delete_range(task, range, emptied(Some(next)));
        }
        let (writes, next) = some_of_all(self.copy, after, CLEARED_MAX)?;
        self.write_all(task, writes, emptied(next))
    }

    /// Sets or removes the expiry of a key's elements.
    pub(crate) fn end_elements(
        &mut self,
        task: &mut Task<'_>,
        key: &Bytes,
        at_ms: Option<u64>,
        only_if: ExpiryCondition,
    ) -> Outcome {
        let wall_ms = task.call.now().wall_ms;
        let (writes, done) = ended(self.copy, key, at_ms, only_if, wall_ms)?;
        task.is_deletion = at_ms.is_some_and(|at_ms| at_ms <= self.copy.judged_at(wall_ms));
        if task.is_deletion {
            self.copy.note_deletion(key);
            task.leaves_rows = StreamCut::of(self.copy, key)?.is_some();
        }
        self.write_all(task, writes, |dot| {
            Reply::Changed(Changed {
                done,
                dot,
                ..Changed::default()
            })
        })
    }
}
