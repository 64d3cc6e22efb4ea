//! Range deletions: ranges of row names deleted as one write, by clients of this node or by peers.
//!
//! The client gets its reply when the rows are gone or hidden, here and at a quorum of replicas. Until then,
//! lists of keys and counts of elements still include them.

use std::sync::Arc;

use netdb_core::clock::Dot;
use netdb_core::object::behind_elements;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Durability, PeerMessage, Reply, Request, RequestError, UNAWAITED, View,
};
use netdb_store::exchange::NameRange;
use netdb_store::{Partition, RangeApplied};

use super::quorum::{Awaited, KeptWrite, PendingWrite, own_disk, write_reply};
use super::submit::{Outcome, Task};
use crate::data::Data;
use crate::durability::confirmations::{Confirmation, ReceivedRange};
use crate::shard::{Arriving, Shard, WriteMode};

/// Each row to remove extends the timeout of a request as much as this many bytes would. That
/// allows 30,000 rows a second, as on a slow and busy machine.
const TIMEOUT_BYTES_PER_ROW: u64 = 256;

impl Shard {
    /// Whether to delete a range of a partition as one write: it has many rows, and every member
    /// that gets the write is an owner.
    pub(crate) fn is_worth_a_range(&self, task: &Task<'_>, rows: u64) -> bool {
        let group = task.group();
        let partition = self.partition(task.partition);
        partition.is_some_and(|partition| partition.is_worth_a_range(rows))
            && matches!(self.mode, WriteMode::Push)
            && task.view.awaited.is_empty()
            && group.pushed.iter().all(|peer| group.owners.contains(peer))
    }

    /// Whether a partition is still removing the rows of a range.
    pub(crate) fn is_removing(&self, id: PartitionId) -> bool {
        self.partition(id).is_some_and(Partition::is_removing)
    }

    /// Whether a decision would find elements that a range has deleted. Their order has them until
    /// their rows are removed, and the client that deleted them may have its reply by now.
    pub(crate) fn shows_deleted(&self, view: &View, id: PartitionId, request: &Request) -> bool {
        let Some(copy) = self.partition(id) else {
            return false;
        };
        let early = self.early.get(&id).filter(|early| {
            view.reachable.contains(&early.from) && !copy.clock().contains(early.deletion.dot)
        });
        let early = early.map(|early| &early.deletion.range);
        let mut ranges = copy
            .removed_range()
            .filter(|_| !copy.hides_removal())
            .into_iter()
            .chain(early);
        ranges.any(|range| match request {
            Request::Ask { key, kind, .. } | Request::Alter { key, kind, .. } => {
                let collection = kind.collection(key);
                kind.is_ordered()
                    && range.after < behind_elements(&collection)
                    && range.until.as_ref().is_none_or(|until| *until > collection)
            }
            other => matches!(other, Request::Run { .. }),
        })
    }

    /// Some rows of a range were removed. However long all of them take, that is no timeout.
    pub(crate) fn range_shrunk(&mut self, call: &Call<'_>, id: PartitionId) {
        for (confirmation, _) in self.removing.get(&id).into_iter().flatten() {
            if let Confirmation::Own { id, .. } = confirmation {
                self.writes.prolong(call.now().mono, *id);
            }
        }
    }

    /// Deletes a range as one write, or waits until an earlier range is gone; then replies `done`.
    pub(crate) fn delete_range(
        &mut self,
        task: &mut Task<'_>,
        range: NameRange,
        done: impl FnOnce(Option<Dot>) -> Reply,
    ) -> Outcome {
        let (id, durability) = (task.partition, task.consistency.durability);
        let partition = self.written_to(task)?;
        let rows = partition.stats().rows as u64;
        let deletion = match partition.is_removing() {
            true => None,
            false => {
                let deletion = partition.delete_range(range)?;
                Some(deletion.ok_or(RequestError::Rebuilding(id.0))?)
            }
        };
        let is_hidden = deletion.is_some() && partition.hides_removal();
        let bytes = rows.saturating_mul(TIMEOUT_BYTES_PER_ROW);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let needs = match &deletion {
            Some(_) => task.needs(bytes, true),
            None => own_disk(bytes),
        };
        let Some(client) = (task.client)() else {
            return Ok(None);
        };
        let number = self.writes.next_id();
        let done = done(deletion.as_ref().map(|one| one.dot));
        let kept = deletion.map(|one| KeptWrite::Range(Arc::new(one), durability));
        let writing = PendingWrite {
            partition: id,
            level: task.consistency.write,
            part_of: Awaited::One(client, done),
            kept: kept.clone(),
        };
        self.writes
            .wait(task.call.now().mono, number, writing, needs);
        let confirmation = Confirmation::Own {
            partition: id,
            id: number,
        };
        let removing = self.removing.entry(id).or_default();
        removing.push((confirmation, durability));
        if let Some(kept) = kept {
            for peer in &task.group().pushed {
                task.call.send(*peer, kept.message(number));
            }
        }
        if is_hidden {
            self.range_removed(&mut task.call, id);
        }
        Ok(None)
    }

    /// Applies a peer's range deletion. Returns whether there are rows to remove.
    pub(super) fn range_deleted(&mut self, call: &mut Call<'_>, range: ReceivedRange) -> bool {
        let (from, id, durability) = (range.from, range.deletion.partition, range.durability);
        let Some(partition) = self.partitions.get_mut(&id) else {
            return false;
        };
        let confirmed = PeerMessage::Pushed {
            partition: id,
            id: range.id,
            to: range.deletion.dot.actor,
        };
        match partition.apply_range((*range.deletion).clone()) {
            Ok(RangeApplied::Duplicate) if !partition.is_removing() => call.send(from, confirmed),
            Ok(applied @ (RangeApplied::Removing | RangeApplied::Duplicate)) => {
                let is_new = applied == RangeApplied::Removing;
                let is_hidden = is_new && partition.hides_removal();
                if range.id != UNAWAITED {
                    let removing = self.removing.entry(id).or_default();
                    removing.push((Confirmation::Peer(from, confirmed), durability));
                } else if is_new {
                    let source = Arriving {
                        peer: from,
                        vouches: false,
                    };
                    self.arriving.insert(id, source);
                }
                if is_hidden {
                    self.range_removed(call, id);
                }
                return is_new;
            }
            Ok(RangeApplied::TooEarly) => {
                self.early.insert(id, range);
            }
            Ok(RangeApplied::Refused(refusal)) => call.refused(from, id, refusal),
            Err(error) => call.storage_failed(id, &error),
        }
        false
    }

    /// Retries a range deletion that came too early. Returns whether there are rows to remove.
    pub(crate) fn try_early(&mut self, call: &mut Call<'_>, id: PartitionId) -> bool {
        let early = self.early.remove(&id);
        early.is_some_and(|early| self.range_deleted(call, early))
    }

    /// The rows of a range are gone or hidden here: sends the confirmations that waited for it.
    pub(crate) fn range_removed(&mut self, call: &mut Call<'_>, id: PartitionId) {
        let is_behind = self.is_behind(id);
        for (confirmation, durability) in self.removing.remove(&id).unwrap_or_default() {
            match confirmation {
                one if durability == Durability::Always || is_behind => {
                    self.confirm_after_fsync(call, one);
                }
                Confirmation::Own { id, .. } => {
                    let ended = self.writes.confirm(call.now().mono, id);
                    call.extend(ended.and_then(write_reply));
                }
                Confirmation::Peer(to, message) => call.send(to, message),
            }
        }
    }
}

impl Data {
    /// Receives a peer's range deletion.
    pub(crate) fn receive_range(&self, call: &mut Call<'_>, range: ReceivedRange) {
        if self.gate.why_refused(true).is_some() {
            return self.gate.miss();
        }
        if self.view().is_departing {
            return;
        }
        if let Some(shard) = self.shards.known(range.deletion.partition) {
            let durability = range.durability;
            let removes = shard.lock().range_deleted(call, range);
            self.storage.note_commit_at(durability);
            if removes {
                self.installs.start(call);
            }
        }
    }
}
