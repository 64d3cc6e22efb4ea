//! Range deletions: ranges of row names deleted as one write, by clients of this node or by peers.
//!
//! The client gets its reply when the rows are gone or hidden, here and at a quorum of replicas. Until then,
//! lists of keys and counts of elements still include them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{Clock, Dot, NodeId};
use netdb_core::invariant;
use netdb_core::machine::Instant;
use netdb_core::object::{Name, behind_elements};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Correction, Durability, PeerMessage, QuestionId, Reply, Request, RequestError, UNAWAITED,
    View, WriteWait,
};
use netdb_store::exchange::{NameRange, RangeDelete};
use netdb_store::{Partition, RangeApplied};

use super::pending_write::{Awaited, OwnRange};
use super::push_batch::ReceivedPush;
use super::quorum::{Confirmation, Quorums, own_disk};
use super::task::{Outcome, Task};

/// Each row to remove extends the timeout of a request as much as this many bytes would. That
/// allows 30,000 rows a second, as on a slow and busy machine.
const TIMEOUT_BYTES_PER_ROW: usize = 256;

/// Most range deletions that wait in one partition. Each is a large key that is deleted while this copy
/// removes another. The oldest one then makes room: it comes by anti-entropy, and its writer times out.
const EARLY_MAX: usize = 256;

/// The writes before a range are fetched after this time, and again after each such time. It is longer than
/// other waits, because a peer that has applied the range can answer only with a full sync.
const FETCH_AFTER: Duration = Duration::from_millis(300);

/// A peer's range deletion.
pub(crate) struct ReceivedRange {
    pub(crate) from: NodeId,
    /// The id with which to confirm it.
    pub(crate) id: u64,
    pub(crate) durability: Durability,
    pub(crate) deletion: Arc<RangeDelete>,
    /// The pushes of the same request, which take effect with the range.
    pub(crate) pushes: Vec<ReceivedPush>,
    /// For the writes that the peer had.
    pub(crate) wait: WriteWait,
}

impl ReceivedRange {
    /// Whether the copy is removing the same collection, and has none of the elements that the pushes delete.
    pub(crate) fn follows_deletion(&self, copy: &Partition) -> bool {
        let is_gone = |one: &ReceivedPush| {
            Name::collection_of(&one.push.key).is_none()
                || copy
                    .rows()
                    .versions(&one.push.key)
                    .is_ok_and(|left| left.is_empty())
        };
        copy.rows()
            .removed_range()
            .is_some_and(|range| range.until == self.deletion.range.until)
            && self.pushes.iter().all(is_gone)
    }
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
            .rows()
            .removed_range()
            .filter(|_| !copy.rows().hides_removal())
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

    /// Whether a client or a further range waits for the removal in a partition.
    pub(crate) fn is_awaited(&self, id: PartitionId) -> bool {
        self.removing.contains_key(&id) || self.early.contains_key(&id)
    }

    /// Begins the timeouts anew of this node's clients that wait for a removal.
    pub(crate) fn prolong(&self, now: Instant, quorums: &mut Quorums) {
        for (confirmation, _) in self.removing.values().flatten() {
            if let Confirmation::Own { id, .. } = confirmation {
                quorums.prolong(now, *id);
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
        let range = self.begin(task, quorums, partition, range)?;
        range.send(task);
        let dot = range.deletion.as_ref().map(|deletion| deletion.dot);
        if let Some(client) = (task.client)() {
            quorums.await_removal(task, &range, Awaited::One(client, done(dot)));
        }
        if dot.is_some() {
            self.confirm_if_hidden(&mut task.call, quorums, partition);
        }
        Ok(None)
    }

    /// Deletes a range in this copy, unless an earlier one is still being removed.
    pub(crate) fn begin(
        &mut self,
        task: &Task<'_>,
        quorums: &mut Quorums,
        copy: &mut Partition,
        range: NameRange,
    ) -> Result<Box<OwnRange>, RequestError> {
        let (partition, id) = (task.partition, quorums.next_id());
        let bytes = copy.stats().rows.saturating_mul(TIMEOUT_BYTES_PER_ROW);
        let (deletion, needs) = if copy.rows().is_removing() {
            (None, own_disk(bytes))
        } else {
            let deletion = copy.delete_range(range)?;
            let deletion = deletion.ok_or(RequestError::Rebuilding(partition.0))?;
            (Some(deletion.into()), task.needs(bytes, true))
        };
        let confirmation = (
            Confirmation::Own { partition, id },
            task.consistency.durability,
        );
        self.removing
            .entry(partition)
            .or_default()
            .push(confirmation);
        Ok(Box::new(OwnRange {
            id,
            deletion,
            needs,
        }))
    }

    /// Confirms a new range at once, if clients notice nothing of its rows.
    pub(crate) fn confirm_if_hidden(
        &mut self,
        call: &mut Call<'_>,
        quorums: &mut Quorums,
        copy: &Partition,
    ) {
        if copy.rows().hides_removal() {
            self.range_removed(call, quorums, copy);
        }
    }

    /// Keeps a peer's range deletion until the copy can apply it.
    pub(crate) fn add(&mut self, range: ReceivedRange) {
        let early = self.early.entry(range.deletion.partition).or_default();
        // A range that is sent again, or pulled, must not displace the one with the pushes.
        if !(early.iter()).any(|of| (of.deletion.dot, of.id) == (range.deletion.dot, range.id)) {
            early.drain(..early.len().saturating_sub(EARLY_MAX - 1));
            early.push(range);
        }
    }

    /// The clock of a copy, with the deletions that only wait for the end of an earlier removal. That may take
    /// seconds, and the later writes of their nodes must not wait for it.
    pub(crate) fn received<'a>(&self, copy: &'a Partition) -> Cow<'a, Clock> {
        let mut clock = Cow::Borrowed(copy.clock());
        let waiting = self
            .early
            .get(&copy.id())
            .filter(|_| copy.rows().is_removing());
        for range in waiting.into_iter().flatten() {
            let pushes = range.pushes.iter().map(|one| one.push.dot);
            for dot in pushes.chain([range.deletion.dot]) {
                clock.to_mut().add(dot);
            }
        }
        clock
    }

    /// The partitions in which range deletions wait.
    pub(crate) fn waiting(&self) -> Vec<PartitionId> {
        self.early.keys().copied().collect()
    }

    /// The index of the first range deletion that the copy can apply now.
    pub(crate) fn first_ready(&self, copy: &Partition) -> Option<usize> {
        let mut early = self.early.get(&copy.id())?.iter();
        early.position(|range| !copy.is_too_early(&range.deletion))
    }

    /// The peer to fetch from now, because the first waiting range follows writes that seem to be lost.
    pub(crate) fn take_late(&mut self, now: Instant, copy: &Partition) -> Option<NodeId> {
        let first = self
            .early
            .get_mut(&copy.id())?
            .first_mut()
            .filter(|_| copy.rows().is_whole())?;
        let late = (first.wait).take_late(now, FETCH_AFTER, FETCH_AFTER, &|_, dots| {
            !copy.clock().covers(dots)
        });
        (!late.is_empty()).then_some(first.from)
    }

    pub(crate) fn take_ready(&mut self, copy: &Partition) -> Option<ReceivedRange> {
        let at = self.first_ready(copy)?;
        let range = self.early.get_mut(&copy.id())?.remove(at);
        self.early.retain(|_, ranges| !ranges.is_empty());
        Some(range)
    }

    /// Applies a peer's range deletion that is ready. Returns whether the copy has it now.
    pub(crate) fn apply(
        &mut self,
        call: &mut Call<'_>,
        quorums: &mut Quorums,
        partition: &mut Partition,
        range: &ReceivedRange,
    ) -> bool {
        let (from, id, durability) = (range.from, range.deletion.partition, range.durability);

        let question = QuestionId {
            partition: id,
            id: range.id,
            asker: range.deletion.dot.actor,
        };
        let confirmed = PeerMessage::Pushed(question, Correction::None);
        match partition.apply_range((*range.deletion).clone()) {
            Ok(RangeApplied::Duplicate) if !partition.rows().is_removing() => {
                call.send(from, confirmed)
            }
            Ok(applied @ (RangeApplied::Removing | RangeApplied::Duplicate)) => {
                let is_new = applied == RangeApplied::Removing;
                if range.id != UNAWAITED {
                    self.removing
                        .entry(id)
                        .or_default()
                        .push((Confirmation::Peer(from, confirmed), durability));
                } else if is_new {
                    self.pulled.insert(id, from);
                }
                if is_new {
                    self.confirm_if_hidden(call, quorums, partition);
                }
            }
            Ok(RangeApplied::TooEarly) => invariant!(false, "the range was ready"),
            Ok(RangeApplied::Refused(refusal)) => call.refused(from, id, refusal),
            Err(error) => call.storage_failed(id, &error),
        }
        partition.clock().contains(range.deletion.dot)
    }

    /// The rows of a range are gone or hidden here: sends the confirmations that waited for it.
    pub(crate) fn range_removed(
        &mut self,
        call: &mut Call<'_>,
        quorums: &mut Quorums,
        copy: &Partition,
    ) {
        let is_behind = copy.rows().is_behind();
        for (confirmation, durability) in self.removing.remove(&copy.id()).unwrap_or_default() {
            if durability == Durability::Always || is_behind {
                quorums.confirm_after_fsync(call, confirmation);
            } else {
                quorums.confirm(call, confirmation);
            }
        }
    }
}
