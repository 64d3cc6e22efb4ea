//! All that decisions need of a node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Confirmed, DecisionBatch, EarlyRows, Gate, NodeStorage, Overlap, Referee, Reply, Request,
    RequestError, View, WaitingWriter, WritePolicy,
};
use netdb_store::exchange::Push;
use netdb_store::{Partition, PartitionDraft, StoreError};

use crate::inbox::Proposal;

/// Where and when a request runs on a draft.
pub struct DraftRun<'a> {
    /// The draft of the request's partition.
    pub draft: &'a mut PartitionDraft,
    /// The limits on writes to the draft.
    pub policy: WritePolicy,
    /// The view of the cluster.
    pub view: &'a View,
    /// The time that the request sees.
    pub now: Now,
}

/// A node's copies of partitions, and the plain requests around them.
///
/// Decisions call it under their own lock, so no method may call [`Decisions`](crate::Decisions).
/// A method with a default serves reads, messages or plain writes, which a bare store does not have.
pub trait Replica: Send + Sync {
    /// The present view of the cluster.
    fn view(&self) -> Arc<View>;

    /// The engine below the copies, which keeps the logs too.
    fn storage(&self) -> &NodeStorage;

    /// Whether the engine takes changes.
    fn gate(&self) -> &Gate;

    /// How long a request waits for replicas.
    fn timeout(&self) -> Duration;

    /// Runs `work` while the copy of a partition and its referee are locked, if there is such a partition.
    fn lock_copy(
        &self,
        id: PartitionId,
        work: &mut dyn FnMut(&mut Partition, &mut Referee, WritePolicy),
    );

    /// Runs `work` while all these copies are locked, so that no read sees a part of it.
    fn lock_copies(&self, ids: &BTreeSet<PartitionId>, work: &mut dyn FnMut(&mut [&mut Partition]));

    /// Whether `holds` is true for some copy.
    fn any_copy(&self, holds: fn(&Partition) -> bool) -> bool;

    /// Runs a request on a draft.
    fn execute(&self, run: DraftRun<'_>, request: Request) -> Reply;

    /// Runs `first` in one step with the `later` requests that can join it, and returns the replies
    /// of all that have run. An empty result means that nothing has run: no request could join, or
    /// the step failed.
    fn execute_joined<'r>(
        &self,
        _run: DraftRun<'_>,
        _first: &'r Request,
        _later: &mut dyn Iterator<Item = &'r Request>,
    ) -> Vec<Reply> {
        Vec::new()
    }

    /// The reply to [`Request::Fingerprint`] on a copy or a draft.
    fn fingerprint(&self, copy: &Partition, now: Now, key: &Bytes) -> Reply;

    /// Merges the writes of decisions into the copies, in one commit.
    ///
    /// # Errors
    /// The store has taken none of the writes.
    fn merge(&self, call: &mut Call<'_>, pushes: Vec<&Push>) -> Result<(), StoreError>;

    /// Fetches the writes that a peer has and these copies lack.
    fn fetch(&self, call: &mut Call<'_>, from: NodeId, partitions: Vec<PartitionId>);

    /// Fetches no further pieces of long pulls until this time.
    fn pause_fetches(&self, _until: Instant) {}

    /// Runs a request on the copy itself, and answers it: in a group of one, or on an isolated node.
    fn run_alone(&self, call: &mut Call<'_>, proposal: Proposal);

    /// Answers a turn that a group of one has committed to the copies, with writes of so many bytes.
    fn reply_alone(&self, call: &mut Call<'_>, proposal: Proposal, _bytes: usize, reply: Reply) {
        call.extend(proposal.client.map(|client| client.reply(reply)));
    }

    /// Gives the reply to a decision, whose writes the client must find from now on. `primary` has released
    /// the decision; none has if this node only found it in its log.
    fn pass_reply_on(
        &self,
        call: &mut Call<'_>,
        _primary: Option<NodeId>,
        proposal: Proposal,
        reply: Reply,
    ) {
        call.extend(proposal.client.map(|client| client.reply(reply)));
    }

    /// Refuses a write for which there is no room.
    ///
    /// # Errors
    /// The disk or the memory is full.
    fn admit(&self, _request: &Request) -> Result<(), RequestError> {
        Ok(())
    }

    /// Notes that a script uses the key of a request, so that eviction spares the key.
    fn note_use(&self, _request: &Request) {}

    /// Whether a request would find elements that a range has deleted and not yet removed.
    fn shows_deleted(&self, _view: &View, _id: PartitionId, _request: &Request) -> bool {
        false
    }

    /// Whether these writes are in the copy of a partition, or only wait until it has removed a large key.
    fn has_received(&self, _id: PartitionId, _dots: &DotSet) -> bool {
        false
    }

    /// The partitions that have had plain writes since the last call.
    fn take_written(&self) -> Vec<PartitionId> {
        Vec::new()
    }

    /// The last writes that other owners in this region have told this node of, since the last call.
    fn take_forwarded(&self, _id: PartitionId) -> Option<DotSet> {
        None
    }

    /// Whether a plain write still waits for replicas.
    fn has_pending_writes(&self) -> bool {
        false
    }

    /// Makes the next published message name the writes that the copies have then, so that it
    /// cannot overtake them.
    fn announce_writes(&self) {}

    /// Whether the copy of a partition, or each copy, has all writes that were acknowledged before
    /// a request `arrived`, and the earlier writes of the clients of its `origin`. If not, the group
    /// is woken when that may have changed, as when writes arrive.
    fn is_current(
        &self,
        _call: &mut Call<'_>,
        _id: Option<PartitionId>,
        _origin: NodeId,
        _arrived: Instant,
    ) -> bool {
        true
    }

    /// Whether another owner has had writes of a partition for so long that requests do not wait for them.
    fn is_far_behind(&self, _id: PartitionId) -> bool {
        false
    }

    /// Whether the other owners have refused this node a lease for long, because it keeps stalling.
    fn is_suspected(&self, _now: Instant) -> bool {
        false
    }

    /// The time that does not count towards a voter's lateness: a stall of this process, and the congestion.
    fn recent_delay(&self, _now: Instant) -> Duration {
        Duration::ZERO
    }

    /// The further time that other nodes get because most of them answer slowly (PROTOCOL R85).
    fn congestion(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether this node hears no majority of the owners of a partition, or of any that it owns.
    fn is_isolated(&self, _id: Option<PartitionId>) -> bool {
        false
    }

    /// Whether a member has lately warned that it hears no majority.
    fn has_warnings(&self) -> bool {
        false
    }

    /// Whether a member has stopped answering requests for leases. The first call begins to ask it.
    fn has_failed(&self, _call: &mut Call<'_>, _id: NodeId) -> bool {
        false
    }

    /// Whether a decision may be acknowledged, because each owner of a partition in this region has
    /// applied it or is excused.
    fn is_visible(
        &self,
        _call: &mut Call<'_>,
        _id: PartitionId,
        _decision: &Confirmed<'_>,
    ) -> bool {
        true
    }

    /// Confirms plain writes to their writers, after they were compared with the decisions.
    fn confirm_overlaps(&self, _call: &mut Call<'_>, _overlaps: Vec<Overlap>) {}

    /// Tells the writer of an overlapping write to keep waiting for its confirmation.
    fn prolong_write(&self, _call: &mut Call<'_>, _writer: WaitingWriter) {}

    /// Whether rows of a peer have writes of decisions that the log is about to bring.
    fn is_ahead_of_log(&self, _rows: &EarlyRows) -> bool {
        false
    }

    /// Merges rows that have waited for the log. If `may_tear`, rows with a part of a decision mark
    /// their copy as torn.
    fn merge_rows(&self, _call: &mut Call<'_>, _from: NodeId, _rows: EarlyRows, _may_tear: bool) {}
}

impl dyn Replica + '_ {
    /// The result of `work` on a copy and its referee; none if there is no such partition.
    pub(crate) fn with_referee<T>(
        &self,
        id: PartitionId,
        work: impl FnOnce(&mut Partition, &mut Referee, WritePolicy) -> T,
    ) -> Option<T> {
        let (mut work, mut result) = (Some(work), None);
        self.lock_copy(id, &mut |copy, referee, policy| {
            result = work.take().map(|work| work(copy, referee, policy))
        });
        result
    }

    /// The result of `work` on a copy; none if there is no such partition.
    pub(crate) fn with_copy<T>(
        &self,
        id: PartitionId,
        work: impl FnOnce(&mut Partition) -> T,
    ) -> Option<T> {
        self.with_referee(id, |copy, _, _| work(copy))
    }

    pub(crate) fn copy_is(&self, id: PartitionId, holds: impl FnOnce(&Partition) -> bool) -> bool {
        self.with_copy(id, |copy| holds(copy)) == Some(true)
    }

    /// A reply from the log with the items that its entry leaves out; none if the copies lack one.
    pub(crate) fn with_items(&self, batch: &DecisionBatch, reply: Reply) -> Option<Reply> {
        batch.with_items(reply, |claim| {
            self.with_copy(claim.partition, |copy| {
                copy.rows().versions(&claim.key).ok()
            })?
        })
    }

    /// The writes of the actors that have lately written to a copy.
    pub(crate) fn recent_writes(&self, id: PartitionId) -> DotSet {
        self.with_copy(id, |copy| copy.history().of_recent_writers())
            .unwrap_or_default()
    }
}
