//! All that a step of the group may use besides its own state.

use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::{Clock, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, ConsistencyLevel, Group, GroupId, GroupMessage, GroupNote, Note, PartitionMessage,
    PeerMessage, SelfReport, View, WithinGroup,
};
use netdb_store::{InjectedFault, Partition};

use super::inbox::Wish;
use super::presence::Presence;
use super::scope::GroupScope;
use crate::data::Data;

/// How long a request waits without a sign that a primary works on it. A failover takes half of it.
pub(super) const DECISION_WAIT: Duration = Duration::from_secs(5);

/// The pause between two heartbeats, reminders or questions, while an answer is awaited.
const BEAT: Duration = Duration::from_millis(100);

/// The node, its view and the time, for a step of one group.
pub(super) struct Scene<'a> {
    pub(super) data: &'a Data,
    pub(super) call: Call<'a>,
    pub(super) view: Arc<View>,
    pub(super) presence: &'a Presence,
    /// As [`Presence::awake`].
    pub(super) awake: Instant,
    pub(super) scope: GroupScope,
    /// The group that was divided, if this one is of a partition.
    pub(super) parent: Option<GroupId>,
    /// Whether this node is a [group of one](super::alone).
    pub(super) is_alone: bool,
    /// Whether this node is in groups of partitions, and whether these are to end.
    pub(super) is_divided: bool,
    pub(super) is_uniting: bool,
    /// Whether a later whole group was founded, so that nobody waits for their ends.
    pub(super) is_overtaken: bool,
    /// How many bytes of applied entries the log may keep.
    pub(super) log_room: u64,
    /// By how much the pauses between repeated messages are stretched.
    pub(super) slowness: u32,
    /// The longest round trip to a voter or the primary.
    pub(super) round_trip: Duration,
    /// Whether the primary may begin a handover that can as well be made later.
    pub(super) may_rebalance: bool,
    /// Messages of this node to itself.
    pub(super) own: Vec<WithinGroup>,
    /// Requests that this group has not decided and never will.
    pub(super) strays: Vec<Wish>,
    /// Whether the group has more to do at once.
    pub(super) is_stirred: bool,
}

impl Scene<'_> {
    pub(super) fn me(&self) -> NodeId {
        self.view.me
    }

    pub(super) fn owners(&self) -> &Group {
        self.scope.owners(&self.view)
    }

    /// Whether the group fits the members: a group of one as long as there is no other member, and any
    /// other group as long as there is.
    pub(super) fn is_wanted(&self) -> bool {
        self.view.wants_group() != self.is_alone
    }

    /// Whether a decision need not wait for this copy. Nobody completes the copy of a group of one, so
    /// there a decision fails at once.
    pub(super) fn allows_draft(&self, copy: &Partition) -> bool {
        copy.allows_draft() || self.is_alone && !copy.is_arriving()
    }

    /// Whether decisions of this level must wait for a seed.
    pub(super) fn awaits_seeds(&self, level: ConsistencyLevel) -> bool {
        self.data.seeds.holds_back(&self.view, level)
    }

    /// Whether this node is to get the log. Outsiders of a partition only ask its primary.
    pub(super) fn is_insider(&self) -> bool {
        self.scope.is_whole() || self.owners().should_hold
    }

    /// Whether the placement prefers one node to another as the primary.
    pub(super) fn prefers(&self, one: NodeId, other: NodeId) -> bool {
        let order = match self.scope {
            GroupScope::Whole => &[],
            GroupScope::Part(id) => self.view.placement.current(id),
        };
        let rank = |id| {
            (
                self.view.placement.is_abroad(id),
                order.iter().take_while(|owner| **owner != id).count(),
                id,
            )
        };
        rank(one) < rank(other)
    }

    /// Whether a member is in the home region, and this node is not.
    pub(super) fn is_way_home(&self, id: NodeId) -> bool {
        let placement = &self.view.placement;
        placement.is_abroad(self.me())
            && !placement.is_abroad(id)
            && !self.breaks(InjectedFault::IgnoreHome)
    }

    /// Whether a test has broken this rule.
    pub(super) fn breaks(&self, fault: InjectedFault) -> bool {
        self.data.options.breaks(fault)
    }

    /// The pause before a message is repeated.
    pub(super) fn beat(&self) -> Duration {
        BEAT * self.slowness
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
            false => self.transmit(to, PartitionMessage::Within(group, message)),
        }
    }

    pub(super) fn tell(&mut self, to: NodeId, standing: SelfReport) {
        self.transmit(to, PartitionMessage::Standing(standing));
    }

    /// Sends a message, if the receiver can be reached.
    fn transmit(&mut self, to: NodeId, message: PartitionMessage) {
        let message = match (self.scope, self.parent, message) {
            (GroupScope::Part(partition), Some(parent), message) => GroupMessage::OfPartition {
                partition,
                parent,
                message,
            },
            (.., PartitionMessage::Standing(standing)) => GroupMessage::Standing(standing),
            (.., PartitionMessage::Within(id, message)) => GroupMessage::Within(id, message),
        };
        if self.view.reachable.contains(&to) {
            self.call.send(to, PeerMessage::Group(Box::new(message)));
        }
    }

    pub(super) fn note(&mut self, note: GroupNote) {
        match self.scope {
            GroupScope::Whole if self.is_alone => {}
            GroupScope::Whole => self.call.note(Note::Group(note)),
            GroupScope::Part(id) if self.is_insider() || self.data.inbox.votes_for(id) => {
                self.call.note(Note::GroupOf(id, note));
            }
            GroupScope::Part(_) => {}
        }
    }

    /// This node goes on without the entries that were committed until now.
    pub(super) fn miss_entries(&self) {
        (self.data.primary.lock().returned).miss(self.call.now().wall_ms);
    }

    /// The clocks of this node's copies of the group's partitions, without the empty ones.
    pub(super) fn clocks(&self) -> Vec<(PartitionId, Clock)> {
        let clock = |id| {
            let shard = self.data.shards.of(id).lock();
            let clock = shard.partition(id)?.clock();
            (!clock.is_empty()).then(|| (id, clock.clone()))
        };
        let all = self.scope.partitions(self.data.keyspace);
        all.filter_map(clock).collect()
    }

    /// Whether this node should have a partition, and its clock there is not as `suffices` asks.
    pub(super) fn lacks(&self, id: PartitionId, suffices: impl FnOnce(&Clock) -> bool) -> bool {
        self.view.group(id).should_hold
            && self.data.shards.copy_is(id, |copy| !suffices(copy.clock()))
    }

    /// Fetches what a peer has of these partitions. Incomplete copies are being fetched anyway.
    pub(super) fn fetch(&mut self, from: NodeId, mut partitions: Vec<PartitionId>) {
        partitions.retain(|id| self.data.shards.is_whole(*id));
        if !partitions.is_empty() {
            self.data.differ(&mut self.call, from, partitions, false);
        }
    }
}

/// The writes of decisions that a clock has.
pub(super) fn decided_in(view: &View, clock: &Clock) -> DotSet {
    let mut dots = DotSet::new();
    for (actor, runs) in clock.minus(&Clock::new()).actors() {
        if view.may_be_group(actor.node) {
            dots.insert_runs(actor, runs);
        }
    }
    dots
}
