//! All that a step of the group may use besides its own state.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;

use super::status::GroupNote;
use crate::Data;
use crate::effect::{Call, Note};
use crate::replication::{GroupId, GroupMessage, PeerMessage, WithinGroup};
use crate::view::{Group, View};

/// How long a request waits without a sign that a primary works on it. A failover takes half of it.
pub(super) const DECISION_WAIT: Duration = Duration::from_secs(5);

/// The pause between two heartbeats, reminders or questions, while an answer is awaited.
pub(super) const BEAT: Duration = Duration::from_millis(100);

/// The node, its view and the time.
pub(super) struct Scene<'a> {
    pub(super) data: &'a Data,
    pub(super) call: Call<'a>,
    pub(super) view: Arc<View>,
    /// Counts only the time in which this process ran, so that it blames no other for its own pause.
    pub(super) awake: Instant,
    /// Messages of this node to itself.
    pub(super) own: Vec<WithinGroup>,
}

impl Scene<'_> {
    pub(super) fn me(&self) -> NodeId {
        self.view.me
    }

    /// The owners, who are the same for all partitions.
    pub(super) fn owners(&self) -> &Group {
        self.view.group(PartitionId(0))
    }

    pub(super) fn has_passed(&self, time: Duration, since: Instant) -> bool {
        self.awake.since(since) >= time
    }

    /// Whether `time` has passed since `last`, which is then set to now.
    pub(super) fn every(&self, time: Duration, last: &mut Instant) -> bool {
        let is_due = self.has_passed(time, *last);
        if is_due {
            *last = self.awake;
        }
        is_due
    }

    pub(super) fn send(&mut self, to: NodeId, group: GroupId, message: WithinGroup) {
        match to == self.me() {
            true => self.own.push(message),
            false => self.tell(to, GroupMessage::Within(group, message)),
        }
    }

    /// Sends a message, if the receiver can be reached and understands it.
    pub(super) fn tell(&mut self, to: NodeId, message: GroupMessage) {
        if self.view.knows_groups.contains(&to) {
            self.call.send(to, PeerMessage::Group(Box::new(message)));
        }
    }

    pub(super) fn note(&mut self, note: GroupNote) {
        self.call.note(Note::Group(note));
    }

    /// The clocks of this node's copies of clients' keys, without the empty ones.
    pub(super) fn clocks(&self) -> Vec<(PartitionId, Clock)> {
        let clock = |id| {
            let shard = self.data.shard(id).lock();
            let clock = shard.partition(id)?.clock();
            (!clock.is_empty()).then(|| (id, clock.clone()))
        };
        self.data.keyspace.all().filter_map(clock).collect()
    }

    /// Whether this node should have a partition, and its clock there is not as `suffices` asks.
    pub(super) fn lacks(&self, id: PartitionId, suffices: impl FnOnce(&Clock) -> bool) -> bool {
        self.view.group(id).should_hold && self.data.copy_is(id, |copy| !suffices(copy.clock()))
    }

    /// Fetches what a peer has of these partitions. Incomplete copies are being fetched anyway.
    pub(super) fn fetch(&mut self, from: NodeId, mut partitions: Vec<PartitionId>) {
        partitions.retain(|id| self.data.is_whole(*id));
        if !partitions.is_empty() {
            self.data.differ(&mut self.call, from, partitions, false);
        }
    }
}
