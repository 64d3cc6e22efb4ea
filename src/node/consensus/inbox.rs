//! What other threads leave for the task that works on decisions, and what they need to know of it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netdb_core::clock::{ActorId, NodeId};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{
    Call, Consistency, EarlyRows, Effect, GroupMessage, Ordered, Primaries, Rank, ReplyTo, Request,
};

use super::scope::GroupScope;

/// Most inputs that wait; further messages are dropped, like those on a full link. Senders keep
/// within windows that are far smaller.
const INPUTS_MAX: usize = 262_144;

/// A request for the group.
pub(crate) struct Wish {
    pub(crate) request: Request,
    pub(crate) consistency: Consistency,
    /// None if the node asks by itself.
    pub(crate) client: Option<ReplyTo>,
}

/// Something for the task.
pub(crate) enum GroupInput {
    Request(Wish),
    Message(NodeId, Box<GroupMessage>),
    /// Rows of decisions that the log is about to bring whole.
    Early(NodeId, Box<EarlyRows>),
    /// Actors of groups that have left gaps in a partition.
    Gaps(PartitionId, BTreeSet<ActorId>),
    /// The engine may lose what was not synced.
    EngineFailed,
    EngineReopened,
}

/// The inputs, and facts that are read without a lock.
pub(crate) struct Inbox {
    inputs: Ordered<Vec<GroupInput>>,
    has_group: AtomicBool,
    is_divided: AtomicBool,
    whole: Bulletin,
    parts: Vec<Bulletin>,
    /// The members whose process is about to end.
    stopping: Ordered<BTreeSet<NodeId>>,
    has_new_primaries: AtomicBool,
    /// Whether the task is to be woken when writes have arrived, and when an fsync has ended.
    pub(crate) awaits_writes: AtomicBool,
    pub(crate) awaits_fsync: AtomicBool,
}

/// The facts of one group. A node id of zero stands for none.
#[derive(Default)]
struct Bulletin {
    /// Its name, while rows with its writes wait for the log.
    awaited: AtomicU64,
    has_primary: AtomicBool,
    last_primary: AtomicU64,
    votes: AtomicBool,
    tears: Tears,
}

/// Whether the copies of a group's partitions [may show a part of a decision](super::mending).
pub(crate) struct Tears {
    count: AtomicU64,
    mended: AtomicU64,
    /// The peer whose rows made the last one.
    source: AtomicU64,
}

impl Default for Tears {
    fn default() -> Self {
        Self {
            count: AtomicU64::new(1),
            mended: AtomicU64::new(0),
            source: AtomicU64::new(0),
        }
    }
}

impl Tears {
    pub(crate) fn tear(&self, source: Option<NodeId>) {
        (self.source).store(source.unwrap_or_default().0, Ordering::SeqCst);
        self.count.fetch_add(1, Ordering::SeqCst);
    }

    /// The number of the last tear, unless it is mended.
    pub(crate) fn last(&self) -> Option<u64> {
        let count = self.count.load(Ordering::SeqCst);
        (count != self.mended.load(Ordering::SeqCst)).then_some(count)
    }

    pub(super) fn mend(&self, tear: u64) {
        self.mended.store(tear, Ordering::SeqCst);
    }

    pub(crate) fn source(&self) -> Option<NodeId> {
        node_in(&self.source)
    }
}

fn node_in(cell: &AtomicU64) -> Option<NodeId> {
    Some(NodeId(cell.load(Ordering::SeqCst))).filter(|node| node.0 != 0)
}

impl Inbox {
    pub(super) fn new(keyspace: Keyspace, has_group: bool) -> Self {
        Self {
            inputs: Ordered::new(Rank::Detail, Vec::new()),
            has_group: AtomicBool::new(has_group),
            is_divided: AtomicBool::new(false),
            whole: Bulletin::default(),
            parts: keyspace.all().map(|_| Bulletin::default()).collect(),
            stopping: Ordered::new(Rank::Detail, BTreeSet::new()),
            has_new_primaries: AtomicBool::new(false),
            awaits_writes: AtomicBool::new(false),
            awaits_fsync: AtomicBool::new(false),
        }
    }

    /// Leaves an input, and has the task woken.
    pub(crate) fn post(&self, call: &mut Call<'_>, input: GroupInput) {
        self.leave(input);
        call.push(Effect::Decide);
    }

    /// Leaves an input for the task's next step.
    pub(crate) fn leave(&self, input: GroupInput) {
        let mut inputs = self.inputs.lock();
        let may_drop = matches!(input, GroupInput::Message(..) | GroupInput::Early(..));
        if inputs.len() < INPUTS_MAX || !may_drop {
            inputs.push(input);
        }
    }

    pub(super) fn take(&self) -> Vec<GroupInput> {
        std::mem::take(&mut self.inputs.lock())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.inputs.lock().is_empty()
    }

    /// Whether groups with other members make the decisions, and not a group of one.
    pub(crate) fn has_group(&self) -> bool {
        self.has_group.load(Ordering::SeqCst)
    }

    pub(crate) fn set_has_group(&self, has_group: bool) {
        self.has_group.store(has_group, Ordering::SeqCst);
    }

    /// Whether each partition has a group of its own.
    pub(super) fn is_divided(&self) -> bool {
        self.is_divided.load(Ordering::SeqCst)
    }

    pub(super) fn set_divided(&self, is_divided: bool) {
        if self.is_divided() != is_divided {
            let all = self.parts.iter().chain([&self.whole]);
            all.for_each(|of| of.tears.tear(None));
            self.is_divided.store(is_divided, Ordering::SeqCst);
            self.has_new_primaries.store(true, Ordering::SeqCst);
        }
    }

    fn of(&self, scope: GroupScope) -> &Bulletin {
        match scope {
            GroupScope::Whole => &self.whole,
            GroupScope::Part(id) => self.parts.get(usize::from(id.0)).unwrap_or(&self.whole),
        }
    }

    fn of_partition(&self, id: PartitionId) -> &Bulletin {
        match self.is_divided() {
            true => self.of(GroupScope::Part(id)),
            false => &self.whole,
        }
    }

    /// The name of the group whose log brings the decisions of a partition, while it does so soon.
    pub(crate) fn awaited_group(&self, id: PartitionId) -> Option<NodeId> {
        node_in(&self.of_partition(id).awaited)
    }

    pub(super) fn set_awaited(&self, scope: GroupScope, name: Option<NodeId>) {
        let name = name.unwrap_or_default().0;
        self.of(scope).awaited.store(name, Ordering::SeqCst);
    }

    pub(super) fn tears(&self, scope: GroupScope) -> &Tears {
        &self.of(scope).tears
    }

    pub(crate) fn tears_of(&self, id: PartitionId) -> &Tears {
        &self.of_partition(id).tears
    }

    /// The primary that the group of a partition has now.
    pub(crate) fn primary_of(&self, id: PartitionId) -> Option<NodeId> {
        let of = self.of_partition(id);
        node_in(&of.last_primary).filter(|_| of.has_primary.load(Ordering::SeqCst))
    }

    /// Whether this node votes in the group of a partition, or may have to.
    pub(crate) fn votes_for(&self, id: PartitionId) -> bool {
        let votes = |of: &Bulletin| of.votes.load(Ordering::SeqCst);
        votes(&self.whole) || votes(self.of(GroupScope::Part(id)))
    }

    pub(super) fn set_votes(&self, scope: GroupScope, votes: bool) {
        self.of(scope).votes.store(votes, Ordering::SeqCst);
    }

    /// Whether groups decide, and that of this partition has no primary.
    pub(super) fn lacks_primary(&self, id: PartitionId) -> bool {
        self.has_group() && !self.of_partition(id).has_primary.load(Ordering::SeqCst)
    }

    pub(super) fn set_primary(&self, scope: GroupScope, primary: Option<NodeId>) {
        let has_primary = &self.of(scope).has_primary;
        has_primary.store(primary.is_some(), Ordering::SeqCst);
        if primary.is_some() {
            self.set_last_primary(scope, primary);
        }
    }

    /// This node has left a group.
    pub(super) fn forget_primary(&self, scope: GroupScope) {
        self.set_primary(scope, None);
        self.set_last_primary(scope, None);
    }

    fn set_last_primary(&self, scope: GroupScope, primary: Option<NodeId>) {
        let id = primary.unwrap_or_default().0;
        if self.of(scope).last_primary.swap(id, Ordering::SeqCst) != id {
            self.has_new_primaries.store(true, Ordering::SeqCst);
        }
    }

    pub(super) fn set_stopping(&self, id: NodeId, is_stopping: bool) {
        let is_news = match is_stopping {
            true => self.stopping.lock().insert(id),
            false => self.stopping.lock().remove(&id),
        };
        self.has_new_primaries.fetch_or(is_news, Ordering::SeqCst);
    }

    /// Whether [`primaries`](Self::primaries) has changed since the last call.
    pub(super) fn take_news(&self) -> bool {
        self.has_new_primaries.swap(false, Ordering::SeqCst)
    }

    pub(crate) fn primaries(&self) -> Primaries {
        let parts = self.parts.iter().take_while(|_| self.is_divided());
        Primaries {
            stopping: self.stopping.lock().clone(),
            of_all: node_in(&self.whole.last_primary),
            of_each: parts.map(|part| node_in(&part.last_primary)).collect(),
        }
    }
}
