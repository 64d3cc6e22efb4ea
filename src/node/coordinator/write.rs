//! Client writes on a shard.

use std::sync::Arc;

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::object::value_row;
use netdb_core::placement::SYSTEM;
use netdb_store::engine::long_bytes;
use netdb_store::exchange::Push;
use netdb_store::{KnownRow, Partition, StoreError, Write};
use parking_lot::Mutex;

use super::quorum::{Awaited, KeptWrite, PendingWrite, Several};
use super::submit::{Outcome, Task, check_room};
use crate::collections::clear::{Writes, beside_value};
use crate::durability::confirmations::Confirmation;
use crate::shard::{Shard, WriteMode};
use netdb_replication::{QuorumGoal, Reply, RequestError, RowLimits};

/// A row that was written and pushed.
struct Committed {
    /// The id with which replicas confirm it.
    id: u64,
    kept: Option<KeptWrite>,
}

impl Shard {
    /// Writes the value of a key, or deletes everything that it holds.
    pub(super) fn write_value(
        &mut self,
        task: &mut Task<'_>,
        key: Bytes,
        write: Write,
        done: impl FnOnce(Option<Dot>) -> Reply,
        known: KnownRow<'_>,
    ) -> Outcome {
        let partition = self.partition_of(task)?;
        let beside = beside_value(
            partition,
            &key,
            known.context,
            (task.call.now().wall_ms, self.policy.may_cut),
        )?;
        let row = value_row(key);
        let is_private = !matches!(self.mode, WriteMode::Push);
        let Some(mut writes) = beside.or_else(|| is_private.then(Writes::new)) else {
            return self.write(task, row, write, done, known);
        };
        writes.insert(row, write);
        self.write_all(task, writes, done)
    }

    /// Writes several rows in one step. Replies `done` once enough replicas have all of them.
    pub(crate) fn write_all(
        &mut self,
        task: &mut Task<'_>,
        mut writes: Writes,
        done: impl FnOnce(Option<Dot>) -> Reply,
    ) -> Outcome {
        if writes.len() <= 1 && (writes.is_empty() || matches!(self.mode, WriteMode::Push)) {
            return match writes.pop_first() {
                Some((row, write)) => self.write(task, row, write, done, KnownRow::default()),
                None => Ok(Some(done(None))),
            };
        }
        for (row, write) in &writes {
            self.row_limits().check_row(row, write.bytes())?;
        }
        let bytes = writes
            .iter()
            .map(|(row, write)| sent_bytes(row, write))
            .sum();
        let wall_ms = task.call.now().wall_ms;
        let mut writes: Vec<_> = writes.into_iter().collect();
        writes.sort_by_key(|(_, write)| write.place());
        let pushes = match (&self.mode, self.partitions.get_mut(&task.partition)) {
            (WriteMode::Draft, Some(draft)) => {
                return Ok(Some(done(draft.write_draft(writes, wall_ms)?)));
            }
            _ => self.commit(task, |copy| copy.write_all(writes.into_iter(), wall_ms))?,
        };
        let done = done(pushes.last().map(|push| push.dot));

        let pushes = pushes.into_iter();
        let committed: Vec<_> = pushes.map(|push| self.spread(task, push)).collect();
        let needs = task.needs(bytes, self.is_behind(task.partition));
        if committed.is_empty() || needs.are_met_alone() {
            return Ok(Some(done));
        }
        let Some(client) = (task.client)() else {
            return Ok(None);
        };
        let several = Several {
            left: committed.len(),
            client,
            done,
        };
        let several = Arc::new(Mutex::new(Some(several)));
        for Committed { id, kept } in committed {
            self.wait(task, id, Awaited::Several(several.clone()), kept, needs);
        }
        Ok(None)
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
        self.row_limits().check_row(&key, write.bytes())?;
        let (bytes, wall_ms) = (sent_bytes(&key, &write), task.call.now().wall_ms);
        let written = self.commit(task, |copy| copy.write_knowing(key, write, known, wall_ms))?;
        let Some(push) = written else {
            return Ok(Some(done(None)));
        };
        let done = done(Some(push.dot));
        let Committed { id, kept } = self.spread(task, push);
        let needs = task.needs(bytes, self.is_behind(task.partition));
        if needs.are_met_alone() {
            return Ok(Some(done));
        }
        self.await_replicas(task, id, done, kept, needs)
    }

    /// How long the names and values of new rows may be.
    pub(crate) fn row_limits(&self) -> RowLimits {
        RowLimits::of(self.policy.value_bytes_max)
    }

    /// The partition to write to, if enough replicas can confirm the write.
    pub(super) fn written_to(&mut self, task: &Task<'_>) -> Result<&mut Partition, RequestError> {
        let (id, group) = (task.partition, task.group());
        if let Some(refused) = group.refused(task.consistency.write) {
            return Err(refused);
        }
        check_room(&self.writes)?;
        let partition = self.partitions.get_mut(&id);
        let partition = partition.ok_or(StoreError::Rebuilding(id))?;
        partition.meet(&group.replicas, task.view.is_single());
        partition.allow_later_formats(true);
        Ok(partition)
    }

    /// Lets `write` write to the partition. If the reply has to wait anyway, the commit is staged.
    fn commit<T>(
        &mut self,
        task: &Task<'_>,
        write: impl FnOnce(&mut Partition) -> Result<T, StoreError>,
    ) -> Result<T, RequestError> {
        let is_staged = self.may_stage && !task.needs(0, false).are_met_alone();
        Ok(self.written_to(task)?.staging(is_staged, write)?)
    }

    /// Pushes a committed write.
    fn spread(&mut self, task: &mut Task<'_>, push: Push) -> Committed {
        let id = self.writes.next_id();
        let durability = task.consistency.durability;
        let (group, awaits) = (task.group(), !task.view.awaited.is_empty());
        if group.pushed.is_empty() && !awaits {
            let kept = None;
            return Committed { id, kept };
        }
        let push = Arc::new(push);
        task.call
            .push_to(group.at(task.consistency.write), id, &push, durability);
        let kept = Some(KeptWrite::Push(push, durability));
        Committed { id, kept }
    }

    /// Lets the client wait for the replicas of a write.
    pub(super) fn await_replicas(
        &mut self,
        task: &mut Task<'_>,
        id: u64,
        done: Reply,
        kept: Option<KeptWrite>,
        needs: QuorumGoal,
    ) -> Outcome {
        if let Some(client) = (task.client)() {
            self.wait(task, id, Awaited::One(client, done), kept, needs);
        }
        Ok(None)
    }

    /// Gives the reply to a turn that a group of one has committed, once the disk has the writes as far
    /// as the client has asked.
    pub(crate) fn await_disk(&mut self, task: &mut Task<'_>, bytes: usize, done: Reply) {
        let needs = task.needs(bytes, self.is_behind(task.partition));
        let Some(client) = (task.client)() else {
            return;
        };
        if needs.are_met_alone() {
            return task.call.push(client.reply(done));
        }
        let id = self.writes.next_id();
        self.wait(task, id, Awaited::One(client, done), None, needs);
    }

    fn wait(
        &mut self,
        task: &mut Task<'_>,
        id: u64,
        part_of: Awaited,
        kept: Option<KeptWrite>,
        needs: QuorumGoal,
    ) {
        let (partition, level) = (task.partition, task.consistency.write);
        let group = task.group().at(level);
        // The primary must know every acknowledged write when it decides.
        let has_primary =
            partition != SYSTEM && (needs.replicas > 1 || group.guest_primary.is_some());
        let primary = group.primary().filter(|_| has_primary);
        let writing = PendingWrite {
            partition,
            level,
            part_of,
            kept,
        };
        self.writes.wait(task.call.now().mono, id, writing, needs);
        if let Some(primary) = primary {
            self.writes
                .include(id, primary, task.view.round_trip(primary));
        }
        if !needs.own {
            self.confirm_after_fsync(&mut task.call, Confirmation::Own { partition, id });
        }
    }
}

/// The bytes of a write for which its replicas get more time.
fn sent_bytes(row: &[u8], write: &Write) -> usize {
    long_bytes(row.len()) + write.bytes()
}
