//! Commits the writes of a request, and pushes them.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::{Dot, NodeId};
use netdb_core::object::{end_row, value_row};
use netdb_replication::{Call, ELEMENTS_MAX, Effect, Reply, RequestError};
use netdb_store::engine::long_bytes;
use netdb_store::exchange::{NameRange, Push};
use netdb_store::{InjectedFault, KnownRow, Place, StoreError, Write, Writer};

use super::{Executor, Target};
use crate::collections::clear::{Writes, beside_value, cleared};
use crate::collections::cut::StreamCut;
use crate::collections::evicting::{KeyRemoval, ends_at_ms, has_claims};
use crate::shard::task::{Outcome, Task};

impl Executor<'_> {
    /// Writes the value of a key, or deletes everything that it holds.
    pub(crate) fn write_value(
        &mut self,
        task: &mut Task<'_>,
        key: Bytes,
        write: Write,
        done: impl FnOnce(Option<Dot>) -> Reply,
        known: KnownRow<'_>,
    ) -> Outcome {
        let beside = beside_value(
            self.copy(),
            &key,
            known.context,
            task.call.now().wall_ms,
            self.policy.may_cut,
        );
        let beside = match beside {
            Err(RequestError::InSteps(_)) => return self.write_with_range(task, key, write, done),
            beside => beside?,
        };
        if let Some(writes) = &beside {
            self.copy().note_deletion(&key);
            let cuts = writes
                .get(&end_row(&key))
                .is_some_and(|end| *end != Write::Delete);
            task.leaves_rows = cuts || StreamCut::of(self.copy().keys(), &key)?.is_some();
        }
        let row = value_row(key);

        let Some(mut writes) = beside.or_else(|| (!self.is_live()).then(Writes::new)) else {
            return self.write(task, row, write, done, known);
        };
        writes.insert(row, write);
        self.write_all(task, writes, done)
    }

    /// Writes or deletes the value of a key with many elements. A range deletes most of them. The others get
    /// pushes, by which the referee orders the request, and which replicas apply with the range (R73).
    pub(super) fn write_with_range(
        &mut self,
        task: &mut Task<'_>,
        key: Bytes,
        write: Write,
        done: impl FnOnce(Option<Dot>) -> Reply,
    ) -> Outcome {
        let range = self
            .range_within(task, &key)?
            .ok_or(RequestError::InSteps(ELEMENTS_MAX))?;
        let row = value_row(key.clone());
        self.policy.limits.check_row(&row, write.bytes())?;
        self.prepare_write(task)?;
        let (copy, waits) = self.live()?;
        task.range = Some(waits.removals.begin(task, waits.quorums, copy, range)?);
        let mut writes = cleared(copy, &key)?;
        writes.insert(row, write);
        copy.note_deletion(&key);
        let outcome = self.write_all(task, writes, done);
        let (copy, waits) = self.live()?;
        waits
            .removals
            .confirm_if_hidden(&mut task.call, waits.quorums, copy);
        // The range may wait on a replica, where the client's next request must not overtake it.
        task.call.push(Effect::Queued);
        outcome
    }

    /// Evicts a key, unless it has changed since its choice so that it must stay.
    pub(crate) fn evict(
        &mut self,
        task: &mut Task<'_>,
        key: &Bytes,
        only_expiring: bool,
    ) -> Outcome {
        if has_claims(self.copy().keys(), key)?
            || only_expiring && ends_at_ms(self.copy().keys(), key)?.is_none()
        {
            return Ok(Some(Reply::Deleted(None)));
        }
        let mut now = task.call.now();
        let writes = match KeyRemoval::of(self.copy(), key, now.wall_ms)? {
            KeyRemoval::Whole(writes) => writes,
            KeyRemoval::Hiding(writes, at_ms) => {
                now.wall_ms = at_ms;
                writes
            }
            KeyRemoval::Hidden => Writes::new(),
        };
        let call = Call::new(now, task.call.effects());
        let task = &mut Task::new(
            call,
            task.partition,
            task.consistency,
            task.view,
            task.client,
        );
        self.write_all(task, writes, Reply::Deleted)
    }

    /// Writes several rows in one step. Replies `done` once enough replicas have all of them.
    pub(crate) fn write_all(
        &mut self,
        task: &mut Task<'_>,
        mut writes: Writes,
        done: impl FnOnce(Option<Dot>) -> Reply,
    ) -> Outcome {
        if writes.len() <= 1 && (writes.is_empty() || self.is_live()) {
            return match writes.pop_first() {
                Some((row, write)) => self.write(task, row, write, done, KnownRow::default()),
                None => Ok(Some(done(None))),
            };
        }
        for (row, write) in &writes {
            self.policy.limits.check_row(row, write.bytes())?;
        }
        let bytes = writes
            .iter()
            .map(|(row, write)| sent_bytes(row, write))
            .sum();
        let wall_ms = self.time_for(task, writes.keys());
        let mut writes: Vec<_> = writes.into_iter().collect();
        writes.sort_by_key(|(_, write)| write.place());
        if let Target::Draft(draft) = &mut self.target {
            return Ok(Some(done(draft.write(writes, wall_ms)?)));
        }
        let places = Vec::from_iter(writes.iter().filter_map(|(_, write)| write.place()));
        let pushes = self.commit(task, |writer| writer.write_all(writes.into_iter(), wall_ms))?;
        let done = done(pushes.last().map(|push| push.dot));
        self.replicate(task, pushes, Some(&places), bytes, done)
    }

    /// The time of a write of these rows, in milliseconds since the Unix epoch.
    fn time_for<'r>(&self, task: &Task<'_>, rows: impl IntoIterator<Item = &'r Bytes>) -> u64 {
        let wall_ms = task.call.now().wall_ms;
        let Target::Copy(_, waits) = &self.target else {
            return wall_ms;
        };
        let earliest = |row: &Bytes| waits.repeats.earliest_ms(task.partition, row);
        rows.into_iter().map(earliest).fold(wall_ms, u64::max)
    }

    fn replicate(
        &mut self,
        task: &mut Task<'_>,
        pushes: impl AsRef<[Push]> + IntoIterator<Item = Push>,
        places: Option<&[Place]>,
        bytes: usize,
        done: Reply,
    ) -> Outcome {
        let (copy, waits) = self.live()?;
        if let Some(withdrawn) = &task.withdrawn {
            (pushes.as_ref().iter())
                .for_each(|push| waits.repeats.add_push(push, withdrawn.first_run.before_ms));
        }
        let bytes = bytes.saturating_add(task.range.as_ref().map_or(0, |range| range.needs.bytes));
        let needs = task.needs(bytes, copy.rows().is_behind());
        let tops = copy.clock().tops_above_gaps();
        task.above_gaps = (tops.filter(|_| !copy.breaks(InjectedFault::StopAtGaps))).map(Arc::new);
        Ok(waits.quorums.replicate(task, pushes, places, needs, done))
    }

    /// Writes a row. Replies `done` once enough replicas have it, or at once if there was nothing
    /// to delete.
    fn write(
        &mut self,
        task: &mut Task<'_>,
        key: Bytes,
        write: Write,
        done: impl FnOnce(Option<Dot>) -> Reply,
        known: KnownRow<'_>,
    ) -> Outcome {
        self.policy.limits.check_row(&key, write.bytes())?;
        let (bytes, wall_ms) = (sent_bytes(&key, &write), self.time_for(task, [&key]));
        let (place, has_context) = (write.place(), known.context.is_some());
        let known = KnownRow {
            bundle: task.call.bundle().map(|bundle| bundle.timestamp),
            ..known
        };
        let pushes = self.commit(task, |writer| {
            writer.write_knowing(key, write, known, wall_ms)
        })?;
        let Some(last) = pushes.last() else {
            return Ok(Some(done(None)));
        };
        let done = done(Some(last.dot));
        let places = (!has_context).then_some(place.as_slice());
        self.replicate(task, pushes, places, bytes, done)
    }

    /// Whether to delete a range of a partition as one write: it has many rows, and only owners need
    /// the write. A stand-in cannot apply a range, and is left out if a second owner gets it.
    pub(crate) fn is_worth_a_range(&self, task: &Task<'_>, rows: u64) -> bool {
        let group = task.group();
        let is_spare = |peer: &NodeId| {
            !group.replicas.contains(peer)
                && group.guest_primary != Some(*peer)
                && group.within_reach() > 1
        };
        self.copy().rows().options().is_worth_a_range(rows)
            && self.is_live()
            && task.view.awaited.is_empty()
            && group
                .pushed
                .iter()
                .all(|peer| group.owners.contains(peer) || is_spare(peer))
    }

    /// Deletes a range as one write, or waits until an earlier range is gone; then replies `done`.
    pub(crate) fn delete_range(
        &mut self,
        task: &mut Task<'_>,
        range: NameRange,
        done: impl FnOnce(Option<Dot>) -> Reply,
    ) -> Outcome {
        self.prepare_write(task)?;
        let (copy, waits) = self.live()?;
        waits
            .removals
            .delete_range(task, waits.quorums, copy, range, done)
    }

    /// Readies the copy for a write, if enough replicas can confirm it.
    fn prepare_write(&mut self, task: &Task<'_>) -> Result<(), RequestError> {
        let (group, (copy, waits)) = (task.group(), self.live()?);
        if let Some(refused) = group.refused(task.consistency.write) {
            return Err(refused);
        }
        waits.quorums.check_room()?;
        copy.meet(&group.receivers(), task.view.is_single());
        Ok(())
    }

    /// Lets `write` write to the partition. If the reply has to wait anyway, the commit is staged.
    fn commit<T>(
        &mut self,
        task: &Task<'_>,
        write: impl FnOnce(&mut Writer<'_>) -> Result<T, StoreError>,
    ) -> Result<T, RequestError> {
        let is_staged = task.may_stage && !task.needs(0, false).are_met_alone();
        self.prepare_write(task)?;
        Ok(self
            .live()?
            .0
            .staging(is_staged, |copy| write(&mut copy.writer()))?)
    }
}

/// The bytes of a write for which its replicas get more time.
fn sent_bytes(row: &[u8], write: &Write) -> usize {
    long_bytes(row.len()) + write.bytes()
}
