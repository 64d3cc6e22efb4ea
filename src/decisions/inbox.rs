//! The inputs that other threads leave for the task that runs decisions, and the facts that they
//! read about the groups.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{
    Call, Consistency, EarlyRows, Effect, GroupMessage, Ordered, Primaries, ReplyTo, Request, View,
};

use super::scope::GroupScope::{self, Part, Whole};
use crate::seeds::SeedWatch;

/// Most inputs that wait; further messages are dropped, like those on a full link. Senders keep
/// within windows that are far smaller.
const INPUTS_MAX: usize = 262_144;

/// A request for the group.
pub struct Proposal {
    /// The request.
    pub request: Request,
    /// What its client asks of replicas and disks.
    pub consistency: Consistency,
    /// Where the reply goes; `None` for a request of the node itself that needs no reply.
    pub client: Option<ReplyTo>,
    /// Whether plain writes take the place of this decision if its node becomes isolated: any owner could
    /// run the request, or the request is a program that its client may run again.
    pub is_optional: bool,
}

/// An input for the task that runs decisions.
pub enum GroupInput {
    /// A request of a client of this node.
    Request(Proposal),
    /// A message of a peer.
    Message(NodeId, Box<GroupMessage>),
    /// Rows from a peer that have overtaken the log, and may have only a part of a decision.
    Early(NodeId, Box<EarlyRows>),
    /// The referee of a partition has found a conflict, which a decision must settle.
    Conflict(PartitionId),
    /// Actors of groups that have left gaps in a partition.
    Gaps(PartitionId, BTreeSet<ActorId>),
    /// The engine may lose what was not synced.
    EngineFailed,
    /// Another engine has taken the place of the failed one.
    EngineReopened,
}

/// The inputs, and facts that are read without a lock.
#[derive(Default)]
pub struct Inbox {
    inputs: Ordered<Vec<GroupInput>>,
    has_group: AtomicBool,
    is_divided: AtomicBool,
    whole: GroupFlags,
    parts: Vec<GroupFlags>,
    /// The members whose process is about to end.
    stopping: Ordered<BTreeSet<NodeId>>,
    has_new_primaries: AtomicBool,
    /// Whether the task is to be woken when writes have arrived, and when an fsync has ended.
    awaits_writes: AtomicBool,
    awaits_fsync: AtomicBool,
    seeds: SeedWatch,
    /// The decisions that wrote something, once a test asks for them.
    #[cfg(feature = "testing")]
    observed: Ordered<Option<Vec<Observed>>>,
}

/// The facts of one group. A node id of zero stands for none.
#[derive(Default)]
struct GroupFlags {
    /// The group's name, while rows with writes of the group wait for its log.
    awaited: AtomicU64,
    has_primary: AtomicBool,
    last_primary: AtomicU64,
    votes: AtomicBool,
    /// Whether this node has made a plain write to the partition that no request has named to the primary.
    is_written: AtomicBool,
    tears: Tears,
}

/// Whether the copies of a group's partitions may show a part of a decision.
#[derive(Default)]
pub struct Tears {
    /// The number of tears since the start. The start itself counts as tear one, and is not
    /// included.
    count: AtomicU64,
    mended: AtomicU64,

    source: AtomicU64,
}

impl Tears {
    /// Marks the copies as torn. `source` is the peer whose rows have torn them, if any.
    pub fn tear(&self, source: Option<NodeId>) {
        self.source.store(source.unwrap_or_default().0, SeqCst);
        self.count.fetch_add(1, SeqCst);
    }

    /// The number of the last tear, unless it is mended.
    pub fn last(&self) -> Option<u64> {
        let last = self.count.load(SeqCst) + 1;
        (last != self.mended.load(SeqCst)).then_some(last)
    }

    pub(crate) fn mend(&self, tear: u64) {
        self.mended.store(tear, SeqCst);
    }

    /// The peer whose rows made the last tear.
    pub fn source(&self) -> Option<NodeId> {
        node_in(&self.source)
    }
}

fn node_in(cell: &AtomicU64) -> Option<NodeId> {
    Some(NodeId(cell.load(SeqCst))).filter(|node| node.0 != 0)
}

impl Inbox {
    /// An empty inbox of a node that is in no group yet.
    pub fn new(keyspace: Keyspace) -> Self {
        Self {
            parts: keyspace.all().map(|_| GroupFlags::default()).collect(),
            ..Self::default()
        }
    }

    /// Leaves an input, and has the task woken.
    pub fn post(&self, call: &mut Call<'_>, input: GroupInput) {
        self.leave(input);
        call.push(Effect::Decide);
    }

    /// Leaves an input for the task's next step.
    pub fn leave(&self, input: GroupInput) {
        let mut inputs = self.inputs.lock();
        let may_drop = matches!(input, GroupInput::Message(..) | GroupInput::Early(..));
        if inputs.len() < INPUTS_MAX || !may_drop {
            inputs.push(input);
        }
    }

    pub(crate) fn take(&self) -> Vec<GroupInput> {
        std::mem::take(&mut self.inputs.lock())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.inputs.lock().is_empty()
    }

    /// What is known of the seeds that this node has not joined.
    pub fn seeds(&self) -> &SeedWatch {
        &self.seeds
    }

    /// Writes have arrived. Wakes the task if a group waits for writes.
    pub fn note_writes(&self, call: &mut Call<'_>) {
        if self.awaits_writes.load(SeqCst) {
            call.push(Effect::Decide);
        }
    }

    /// An fsync has ended. Wakes the task if a group waits for one.
    pub fn note_fsync(&self, call: &mut Call<'_>) {
        if self.awaits_fsync.load(SeqCst) {
            call.push(Effect::Decide);
        }
    }

    pub(crate) fn set_awaits_writes(&self, awaits: bool) {
        self.awaits_writes.store(awaits, SeqCst);
    }

    pub(crate) fn set_awaits_fsync(&self, awaits: bool) {
        self.awaits_fsync.store(awaits, SeqCst);
    }

    /// Whether groups with other members make the decisions, and not a group of one.
    pub fn has_group(&self) -> bool {
        self.has_group.load(SeqCst)
    }

    pub(crate) fn set_has_group(&self, has_group: bool) {
        self.has_group.store(has_group, SeqCst);
    }

    /// Whether each partition has a group of its own.
    pub(crate) fn is_divided(&self) -> bool {
        self.is_divided.load(SeqCst)
    }

    pub(crate) fn set_divided(&self, is_divided: bool) {
        if self.is_divided() != is_divided {
            let all = self.parts.iter().chain([&self.whole]);
            all.for_each(|of| of.tears.tear(None));
            self.is_divided.store(is_divided, SeqCst);
            self.has_new_primaries.store(true, SeqCst);
        }
    }

    fn of(&self, scope: GroupScope) -> &GroupFlags {
        match scope {
            Whole => &self.whole,
            Part(id) => self.parts.get(usize::from(id.0)).unwrap_or(&self.whole),
        }
    }

    fn of_partition(&self, id: PartitionId) -> &GroupFlags {
        if self.is_divided() {
            self.of(Part(id))
        } else {
            &self.whole
        }
    }

    /// The name of the group whose log will soon bring a partition's decisions. Rows with writes of
    /// that group wait for the log.
    pub fn awaited_group(&self, id: PartitionId) -> Option<NodeId> {
        node_in(&self.of_partition(id).awaited)
    }

    pub(crate) fn set_awaited(&self, scope: GroupScope, name: Option<NodeId>) {
        let name = name.unwrap_or_default().0;
        self.of(scope).awaited.store(name, SeqCst);
    }

    pub(crate) fn tears(&self, scope: GroupScope) -> &Tears {
        &self.of(scope).tears
    }

    /// The tears of the group of a partition.
    pub fn tears_of(&self, id: PartitionId) -> &Tears {
        &self.of_partition(id).tears
    }

    /// The primary that the group of a partition has now.
    pub fn primary_of(&self, id: PartitionId) -> Option<NodeId> {
        let of = self.of_partition(id);
        node_in(&of.last_primary).filter(|_| of.has_primary.load(SeqCst))
    }

    /// The node that orders the overlapping writes of this region to a partition; none during an election.
    pub fn referee_of(&self, view: &View, id: PartitionId) -> Option<NodeId> {
        Self::referee_with(view, id, self.primary_of(id))
    }

    /// The last referee that this node has known. A node that has lost its link to the primary knows no
    /// present one for a moment, although nothing has changed.
    pub fn last_referee_of(&self, view: &View, id: PartitionId) -> Option<NodeId> {
        Self::referee_with(view, id, node_in(&self.of_partition(id).last_primary))
    }

    fn referee_with(view: &View, id: PartitionId, primary: Option<NodeId>) -> Option<NodeId> {
        let group = view.group(id);
        // Until the group of a newly sharded cluster has divided, its primary misses some writes.
        let gets_writes = |primary| {
            primary == view.me
                || group.replicas.contains(&primary)
                || group.guest_primary == Some(primary)
        };
        if view.decides_nearby(id) && primary.is_none_or(gets_writes) {
            primary
        } else {
            view.referee(id)
        }
    }

    /// Notes a plain write of this node, which its later decisions must see. The copy must be locked.
    pub fn note_written(&self, id: PartitionId) {
        let is_written = &self.of(Part(id)).is_written;
        // Most calls only read the flag, whose cache line all cores share.
        if !is_written.load(SeqCst) {
            is_written.store(true, SeqCst);
        }
    }

    /// Whether this node has made a plain write to a partition since the last call.
    pub(crate) fn take_written(&self, id: PartitionId) -> bool {
        let is_written = &self.of(Part(id)).is_written;
        is_written.load(SeqCst) && is_written.swap(false, SeqCst)
    }

    /// Whether this node votes in the group of a partition, or may have to.
    pub fn votes_for(&self, id: PartitionId) -> bool {
        let votes = |of: &GroupFlags| of.votes.load(SeqCst);
        votes(&self.whole) || votes(self.of(Part(id)))
    }

    pub(crate) fn set_votes(&self, scope: GroupScope, votes: bool) {
        self.of(scope).votes.store(votes, SeqCst);
    }

    /// Whether this node decides in shared groups, and the group of this partition has no known
    /// primary.
    pub fn lacks_primary(&self, id: PartitionId) -> bool {
        self.has_group() && !self.of_partition(id).has_primary.load(SeqCst)
    }

    pub(crate) fn set_primary(&self, scope: GroupScope, primary: Option<NodeId>) {
        let has_primary = &self.of(scope).has_primary;
        has_primary.store(primary.is_some(), SeqCst);
        if primary.is_some() {
            self.set_last_primary(scope, primary);
        }
    }

    /// Forgets the present and the last primary of a group that this node has left.
    pub(crate) fn forget_primary(&self, scope: GroupScope) {
        self.set_primary(scope, None);
        self.set_last_primary(scope, None);
    }

    fn set_last_primary(&self, scope: GroupScope, primary: Option<NodeId>) {
        let id = primary.unwrap_or_default().0;
        if self.of(scope).last_primary.swap(id, SeqCst) != id {
            self.has_new_primaries.store(true, SeqCst);
        }
    }

    pub(crate) fn set_stopping(&self, id: NodeId, is_stopping: bool) {
        let is_news = if is_stopping {
            self.stopping.lock().insert(id)
        } else {
            self.stopping.lock().remove(&id)
        };
        self.has_new_primaries.fetch_or(is_news, SeqCst);
    }

    /// Whether [`primaries`](Self::primaries) has changed since the last call.
    pub fn take_news(&self) -> bool {
        self.has_new_primaries.swap(false, SeqCst)
    }

    /// The primaries that the groups have, or had last.
    pub fn primaries(&self) -> Primaries {
        let parts = self.parts.iter().take_while(|_| self.is_divided());
        Primaries {
            stopping: self.stopping.lock().clone(),
            of_all: node_in(&self.whole.last_primary),
            of_each: parts.map(|part| node_in(&part.last_primary)).collect(),
        }
    }
}

/// A request that was decided with a write, the dot of that write, and the clock after it.
#[cfg(feature = "testing")]
type Observed = (Request, netdb_core::clock::Dot, netdb_core::clock::Clock);

#[cfg(feature = "testing")]
impl Inbox {
    /// Notes a decision, which may never be committed.
    pub(crate) fn observe(
        &self,
        request: &Request,
        draft: &netdb_store::Partition,
        pushes: &[netdb_store::exchange::Push],
    ) {
        use netdb_replication::CollectionWrite::Remove;
        let mut observed = self.observed.lock();
        let Some((observed, last)) = observed.as_mut().zip(pushes.last()) else {
            return;
        };
        match request {
            Request::Run { .. } => {}
            // Each row counts as deleted by itself.
            Request::Delete { context: None, .. }
            | Request::Alter {
                alter: Remove { .. },
                ..
            } => {
                observed.extend(pushes.iter().map(|push| {
                    let (key, context) = (push.key.clone(), None);
                    (
                        Request::Delete { key, context },
                        push.dot,
                        draft.clock_to_be(),
                    )
                }));
            }
            _ => observed.push((request.clone(), last.dot, draft.clock_to_be())),
        }
    }

    /// Notes the removal of the writes that lost an overlap, as if a client had deleted those rows.
    pub fn observe_removals(
        &self,
        overlap: &netdb_replication::Overlap,
        copy: &netdb_store::Partition,
        pushes: &[netdb_store::exchange::Push],
    ) {
        for push in pushes {
            let losers = overlap.losers().get(&push.key).cloned().unwrap_or_default();
            let (key, context) = (push.key.clone(), Some(losers.into()));
            self.observe(
                &Request::Delete { key, context },
                copy,
                std::slice::from_ref(push),
            );
        }
    }

    /// What this node has decided as the primary since the last call.
    pub fn take_decisions(&self) -> Vec<Observed> {
        self.observed.lock().replace(Vec::new()).unwrap_or_default()
    }
}
