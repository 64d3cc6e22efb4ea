//! Range deletions: ranges of row names deleted as one write, by clients of this node or by peers.
//!
//! The client gets its reply when the rows are gone or hidden, here and at a quorum of replicas. Until then,
//! lists of keys and counts of elements still include them.

use std::collections::BTreeMap;
use std::sync::Arc;

use netdb_core::clock::{Dot, NodeId};
use netdb_core::object::behind_elements;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Durability, PeerMessage, QuestionId, Reply, Request, RequestError, UNAWAITED, View,
};
use netdb_store::exchange::{NameRange, RangeDelete};
use netdb_store::{Partition, RangeApplied};

use super::pending_write::KeptWrite;
use super::quorum::{Confirmation, Quorums, own_disk};
use super::task::{Outcome, Task};

/// Each row to remove extends the timeout of a request as much as this many bytes would. That
/// allows 30,000 rows a second, as on a slow and busy machine.
const TIMEOUT_BYTES_PER_ROW: u64 = 256;

/// Most range deletions that wait in one partition. Each is a large key that is deleted while this copy
/// removes another. The oldest one then makes room: it comes by anti-entropy, and its writer times out.
const EARLY_MAX: usize = 256;

/// A peer's range deletion.
#[derive(Debug)]
pub(crate) struct ReceivedRange {
    pub(crate) from: NodeId,
    /// The id with which to confirm it.
    pub(crate) id: u64,
    pub(crate) durability: Durability,
    pub(crate) deletion: Arc<RangeDelete>,
}

/// The ranges of one shard whose rows are being removed, or that cannot be applied yet.
#[derive(Default)]
pub(crate) struct RangeRemovals {
    /// Confirmations to send when the rows of a deleted range are gone.
    removing: BTreeMap<PartitionId, Vec<(Confirmation, Durability)>>,
    /// Range deletions that arrived before the writes they depend on, or during the removal of another
    /// range, in the order of their arrival.
    early: BTreeMap<PartitionId, Vec<ReceivedRange>>,
    /// The peer that has sent a range in answer to a pull, which goes on when the rows are gone.
    pulled: BTreeMap<PartitionId, NodeId>,
}

impl RangeRemovals {
    /// The peer whose pull waits for the removal in a partition.
    pub(crate) fn pulled_from(&self, id: PartitionId) -> Option<NodeId> {
        self.pulled.get(&id).copied()
    }

    pub(crate) fn end_pull(&mut self, id: PartitionId) -> Option<NodeId> {
        self.pulled.remove(&id)
    }

    /// Whether a decision would find elements that a range has deleted. Their order has them until
    /// their rows are removed, and the client that deleted them may have its reply by now.
    pub(crate) fn shows_deleted(&self, view: &View, copy: &Partition, request: &Request) -> bool {
        let early = self
            .early
            .get(&copy.id())
            .into_iter()
            .flatten()
            .filter(|early| {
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
    pub(crate) fn range_shrunk(&self, call: &Call<'_>, quorums: &mut Quorums, id: PartitionId) {
        for (confirmation, _) in self.removing.get(&id).into_iter().flatten() {
            if let Confirmation::Own { id, .. } = confirmation {
                quorums.prolong(call.now().mono, *id);
            }
        }
    }

    /// Deletes a range as one write, or waits until an earlier range is gone; then replies `done`.
    pub(crate) fn delete_range(
        &mut self,
        task: &mut Task<'_>,
        quorums: &mut Quorums,
        partition: &mut Partition,
        range: NameRange,
        done: impl FnOnce(Option<Dot>) -> Reply,
    ) -> Outcome {
        let (id, durability) = (task.partition, task.consistency.durability);

        let rows = partition.stats().rows as u64;
        let deletion = if partition.is_removing() {
            None
        } else {
            let deletion = partition.delete_range(range)?;
            Some(deletion.ok_or(RequestError::Rebuilding(id.0))?)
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

        let done = done(deletion.as_ref().map(|one| one.dot));
        let kept = deletion.map(|one| KeptWrite::Range(Arc::new(one), durability));
        let number = quorums.await_removal(task, client, done, kept.clone(), needs);
        let confirmation = Confirmation::Own {
            partition: id,
            id: number,
        };
        self.removing
            .entry(id)
            .or_default()
            .push((confirmation, durability));
        if let Some(kept) = kept {
            for peer in &task.group().pushed {
                task.call.send(*peer, kept.message(number));
            }
        }
        if is_hidden {
            self.range_removed(&mut task.call, quorums, partition);
        }
        Ok(None)
    }

    /// Applies a peer's range deletion. Returns whether there are rows to remove.
    pub(crate) fn range_deleted(
        &mut self,
        call: &mut Call<'_>,
        quorums: &mut Quorums,
        partition: &mut Partition,
        range: ReceivedRange,
    ) -> bool {
        let (from, id, durability) = (range.from, range.deletion.partition, range.durability);

        let question = QuestionId {
            partition: id,
            id: range.id,
            asker: range.deletion.dot.actor,
        };
        let confirmed = PeerMessage::Pushed(question, None);
        match partition.apply_range((*range.deletion).clone()) {
            Ok(RangeApplied::Duplicate) if !partition.is_removing() => call.send(from, confirmed),
            Ok(applied @ (RangeApplied::Removing | RangeApplied::Duplicate)) => {
                let is_new = applied == RangeApplied::Removing;
                let is_hidden = is_new && partition.hides_removal();
                if range.id != UNAWAITED {
                    self.removing
                        .entry(id)
                        .or_default()
                        .push((Confirmation::Peer(from, confirmed), durability));
                } else if is_new {
                    self.pulled.insert(id, from);
                }
                if is_hidden {
                    self.range_removed(call, quorums, partition);
                }
                return is_new;
            }
            Ok(RangeApplied::TooEarly) => {
                let early = self.early.entry(id).or_default();
                early.retain(|other| other.deletion.dot != range.deletion.dot);
                early.drain(..early.len().saturating_sub(EARLY_MAX - 1));
                early.push(range);
            }
            Ok(RangeApplied::Refused(refusal)) => call.refused(from, id, refusal),
            Err(error) => call.storage_failed(id, &error),
        }
        false
    }

    /// Retries the range deletions that came too early. Returns whether there are rows to remove.
    pub(crate) fn try_early(
        &mut self,
        call: &mut Call<'_>,
        quorums: &mut Quorums,
        copy: &mut Partition,
    ) -> bool {
        let mut removes = false;
        for range in self.early.remove(&copy.id()).unwrap_or_default() {
            removes |= self.range_deleted(call, quorums, copy, range);
        }
        removes
    }

    /// The rows of a range are gone or hidden here: sends the confirmations that waited for it.
    pub(crate) fn range_removed(
        &mut self,
        call: &mut Call<'_>,
        quorums: &mut Quorums,
        copy: &Partition,
    ) {
        let is_behind = copy.is_behind();
        for (confirmation, durability) in self.removing.remove(&copy.id()).unwrap_or_default() {
            if durability == Durability::Always || is_behind {
                quorums.confirm_after_fsync(call, confirmation);
            } else {
                quorums.confirm(call, confirmation);
            }
        }
    }
}
