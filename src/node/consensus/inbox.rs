//! What other threads leave for the task that works on decisions, and what they need to know of it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use netdb_core::clock::NodeId;
use netdb_store::exchange::Delta;

use crate::effect::{Call, Effect, ReplyTo};
use crate::lock_order::{Ordered, Rank};
use crate::replication::{Consistency, GroupMessage, Request};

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
    /// A delta with decisions that the log is about to bring whole.
    Early(NodeId, Box<Delta>),
    /// The engine may lose what was not synced.
    EngineFailed,
    EngineReopened,
}

/// The inputs, and facts that are read without a lock. A node id of zero stands for none.
pub(crate) struct Inbox {
    inputs: Ordered<Vec<GroupInput>>,
    group: AtomicU64,
    primary: AtomicU64,
    last_primary: AtomicU64,
    /// Whether deltas with the group's writes wait for the log.
    pub(crate) holds_deltas: AtomicBool,
    /// Whether the task is to be woken when writes have arrived, and when an fsync has ended.
    pub(crate) awaits_writes: AtomicBool,
    pub(crate) awaits_fsync: AtomicBool,
}

fn node_in(cell: &AtomicU64) -> Option<NodeId> {
    Some(NodeId(cell.load(Ordering::SeqCst))).filter(|node| node.0 != 0)
}

impl Inbox {
    pub(crate) fn new(group: Option<NodeId>) -> Self {
        Self {
            inputs: Ordered::new(Rank::Detail, Vec::new()),
            group: AtomicU64::new(group.unwrap_or_default().0),
            primary: AtomicU64::new(0),
            last_primary: AtomicU64::new(0),
            holds_deltas: AtomicBool::new(false),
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

    /// The name of the group that this node is in.
    pub(crate) fn group(&self) -> Option<NodeId> {
        node_in(&self.group)
    }

    /// The group's primary, while one is known.
    pub(crate) fn primary(&self) -> Option<NodeId> {
        node_in(&self.primary)
    }

    /// The same, or the one that was known last.
    pub(crate) fn last_primary(&self) -> Option<NodeId> {
        node_in(&self.last_primary)
    }

    pub(crate) fn set_group(&self, name: Option<NodeId>) {
        let name = name.unwrap_or_default().0;
        self.group.store(name, Ordering::SeqCst);
        self.primary.store(0, Ordering::SeqCst);
        self.last_primary.store(0, Ordering::SeqCst);
    }

    pub(super) fn set_primary(&self, primary: Option<NodeId>) {
        let id = primary.unwrap_or_default().0;
        self.primary.store(id, Ordering::SeqCst);
        if primary.is_some() {
            self.last_primary.store(id, Ordering::SeqCst);
        }
    }
}
