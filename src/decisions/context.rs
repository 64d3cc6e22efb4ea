//! All that a step of the group may use besides its own state.

use std::cell::RefCell;
use std::ops::Deref;
use std::time::Duration;

use netdb_core::clock::{Clock, DotSet, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::{Keyspace, PartitionId};
use netdb_replication::{
    Call, ConsistencyLevel, Durability, Effect, Gate, GroupId, GroupMessage, GroupNote, LossReason,
    NodeStorage, Note, PartitionMessage, PeerMessage, ReplicaSet, SelfReport, View, WithinGroup,
    WritePolicy, WriteWait,
};
use netdb_store::{InjectedFault, Options, Partition, PartitionDraft};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt};

use super::inbox::Proposal;
use super::presence::Presence;
use super::scope::GroupScope::{self, Part, Whole};
use crate::inbox::Inbox;
use crate::log::GroupRaft;
use crate::replica::{DraftRun, Replica};
use crate::returns::ReturnedClaims;

/// How long a request waits without a sign that a primary works on it. A failover takes half of it.
pub(crate) const DECISION_WAIT: Duration = Duration::from_secs(5);

/// The pause between two heartbeats, reminders or questions, while an answer is awaited.
const BEAT: Duration = Duration::from_millis(100);

/// The facts that do not change during one step of one group. A [`StepContext`] derefs to them.
pub(crate) struct StepFacts<'a> {
    pub(crate) me: NodeId,
    pub(crate) now: Now,
    /// See [`Presence::awake`].
    pub(crate) awake: Instant,
    pub(crate) options: &'a Options,
    pub(crate) keyspace: Keyspace,
    pub(crate) replica: &'a dyn Replica,
    pub(crate) gate: &'a Gate,
    pub(crate) storage: &'a NodeStorage,
    pub(crate) inbox: &'a Inbox,
    pub(crate) rng: &'a RefCell<SmallRng>,
    pub(crate) returned: &'a RefCell<ReturnedClaims>,
    pub(crate) view: &'a View,
    pub(crate) presence: &'a Presence,
    pub(crate) scope: GroupScope,
    /// Whether the group decides for all partitions.
    pub(crate) is_whole: bool,
    pub(crate) owners: &'a ReplicaSet,
    /// Whether this node should get the group's log. An *outsider* of a partition gets none, and
    /// only sends requests to the primary.
    pub(crate) is_insider: bool,
    /// The group that was divided, if this one is of a partition.
    pub(crate) parent: Option<GroupId>,
    /// Whether each partition has a group of its own, and whether those groups are being ended.
    pub(crate) is_divided: bool,
    pub(crate) is_uniting: bool,
    /// Whether a later group for all partitions exists, so that no node waits for the groups of the
    /// partitions to end.
    pub(crate) is_overtaken: bool,
    /// How many bytes of applied entries the log may keep.
    pub(crate) log_room: u64,
    /// The factor for the pauses between repeated messages.
    pub(crate) slowness: u32,
    /// The longest round trip to a voter or the primary.
    pub(crate) round_trip: Duration,
    /// Whether the primary may now hand over to a preferred voter, which is never urgent.
    pub(crate) may_rebalance: bool,
}

/// What a step leaves to be done, besides its effects.
#[derive(Default)]
pub(crate) struct StepOutput {
    /// Messages of this node to itself.
    pub(crate) own: Vec<WithinGroup>,
    /// Requests that this group has not decided and never will.
    pub(crate) strays: Vec<Proposal>,
    /// Whether the group has more to do at once.
    pub(crate) is_stirred: bool,
}

/// The facts, the effects and the output of a step of one group.
pub(crate) struct StepContext<'a> {
    facts: StepFacts<'a>,
    call: Call<'a>,
    is_alone: bool,
    output: StepOutput,
}

impl<'a> Deref for StepContext<'a> {
    type Target = StepFacts<'a>;

    fn deref(&self) -> &StepFacts<'a> {
        &self.facts
    }
}

impl<'a> StepContext<'a> {
    /// `own` has the messages that this node has sent to itself in earlier steps, and not yet
    /// handled.
    pub(crate) fn new(
        facts: StepFacts<'a>,
        call: Call<'a>,
        is_alone: bool,
        own: Vec<WithinGroup>,
    ) -> Self {
        let output = StepOutput {
            own,
            ..StepOutput::default()
        };
        Self {
            facts,
            call,
            is_alone,
            output,
        }
    }

    pub(crate) fn finish(self) -> StepOutput {
        self.output
    }

    pub(crate) fn random(&self) -> u64 {
        self.rng.borrow_mut().next_u64()
    }

    /// Lengthens a pause by up to a half, so that two nodes seldom end theirs at once.
    pub(crate) fn jitter(&self, pause: Duration) -> Duration {
        pause.mul_f64(self.rng.borrow_mut().random_range(1.0..1.5))
    }

    pub(crate) fn call(&mut self) -> &mut Call<'a> {
        &mut self.call
    }

    /// Whether this node is a group of one.
    pub(crate) fn is_alone(&self) -> bool {
        self.is_alone
    }

    pub(crate) fn set_alone(&mut self, is_alone: bool) {
        self.is_alone = is_alone;
    }

    /// Schedules another step of the group at once.
    pub(crate) fn stir(&mut self) {
        self.stir_if(true);
    }

    pub(crate) fn stir_if(&mut self, has_more: bool) {
        self.output.is_stirred |= has_more;
    }

    /// Leaves a request to another group.
    pub(crate) fn pass_on(&mut self, stray: Option<Proposal>) {
        self.output.strays.extend(stray);
    }

    /// The messages that this node has sent to itself since the last call.
    pub(crate) fn take_own(&mut self) -> Vec<WithinGroup> {
        std::mem::take(&mut self.output.own)
    }

    /// Where and when a request runs on a draft in this step.
    pub(crate) fn run_on<'d>(
        &self,
        draft: &'d mut PartitionDraft,
        policy: WritePolicy,
    ) -> DraftRun<'d>
    where
        'a: 'd,
    {
        DraftRun {
            draft,
            policy,
            view: self.view,
            now: self.now,
        }
    }

    /// Whether `id` is another member, and reachable.
    pub(crate) fn reaches(&self, id: NodeId) -> bool {
        self.presence.reachable().contains(&id)
    }

    /// Whether a member has stopped answering, even if its link is still open.
    pub(crate) fn has_failed(&mut self, id: NodeId) -> bool {
        self.replica.has_failed(self.call(), id)
    }

    /// By how much a timeout must grow for each fsync of a voter that it waits for. Zero unless the disk is
    /// slow or the links are congested.
    pub(crate) fn extra_wait(&self) -> Duration {
        self.storage.time_for_fsync() + self.replica.congestion() * 2
    }

    /// Whether the log can be written. That is so while the write gate admits at least deletions.
    pub(crate) fn can_store(&self) -> bool {
        self.gate.why_refused(true).is_none()
    }

    /// Whether the group suits the membership: a group of one while the cluster needs no shared
    /// group, and a shared group otherwise.
    pub(crate) fn is_wanted(&self) -> bool {
        self.view.wants_group() != self.is_alone
    }

    /// Whether a decision may use `copy` now. A group of one does not wait for an incomplete copy,
    /// because no peer would complete it: the decision fails at once.
    pub(crate) fn allows_draft(&self, copy: &Partition) -> bool {
        copy.rows().allows_draft() || self.is_alone && !copy.rows().is_arriving()
    }

    /// Whether the group's copies have all writes that were acknowledged before a request of `origin`
    /// has `arrived`.
    pub(crate) fn is_current(&mut self, origin: NodeId, arrived: Instant) -> bool {
        let id = match self.scope {
            Whole => None,
            Part(id) => Some(id),
        };
        self.replica.is_current(self.call(), id, origin, arrived)
    }

    /// Whether one of the group's copies is [far behind](Replica::is_far_behind).
    pub(crate) fn is_far_behind(&self) -> bool {
        match self.scope {
            Whole => self.keyspace.all().any(|id| self.replica.is_far_behind(id)),
            Part(id) => self.replica.is_far_behind(id),
        }
    }

    /// Whether a member owns none of the group's keys, and so holds no lease for them.
    pub(crate) fn is_guest(&self, id: NodeId) -> bool {
        !(self.owners.owners.contains(&id) || id == self.me && self.owners.is_owner)
    }

    /// Whether decisions of this level must wait for a seed.
    pub(crate) fn awaits_seeds(&self, level: ConsistencyLevel) -> bool {
        self.inbox.seeds().holds_back(self.view, level)
    }

    /// Whether the placement prefers one node to another as the primary.
    pub(crate) fn prefers(&self, one: NodeId, other: NodeId) -> bool {
        let order = match self.scope {
            Whole => &[],
            Part(id) => self.view.placement.current(id),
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

    /// Whether a handover to `id` would move the primary from another region to the home region.
    pub(crate) fn is_way_home(&self, id: NodeId) -> bool {
        let placement = &self.view.placement;
        placement.is_abroad(self.me)
            && !placement.is_abroad(id)
            && !self.breaks(InjectedFault::IgnoreHome)
    }

    /// Whether a test has injected `fault`.
    pub(crate) fn breaks(&self, fault: InjectedFault) -> bool {
        self.options.breaks(fault)
    }

    /// The pause before a message is repeated.
    pub(crate) fn beat(&self) -> Duration {
        BEAT * self.slowness
    }

    pub(crate) fn has_passed(&self, time: Duration, since: Instant) -> bool {
        self.awake.since(since) >= time
    }

    /// Whether `time` has passed since `last`, which is then set to now.
    pub(crate) fn every(&self, time: Duration, last: &mut Instant) -> bool {
        let is_due = self.has_passed(time, *last);
        if is_due {
            *last = self.awake;
        }
        is_due
    }

    pub(crate) fn send(&mut self, to: NodeId, group: GroupId, message: WithinGroup) {
        if to == self.me {
            self.output.own.push(message)
        } else {
            self.transmit(to, PartitionMessage::Within(group, message))
        }
    }

    pub(crate) fn tell(&mut self, to: NodeId, standing: SelfReport) {
        self.transmit(to, PartitionMessage::Standing(standing));
    }

    /// Sends a message, if the receiver can be reached.
    fn transmit(&mut self, to: NodeId, message: PartitionMessage) {
        let message = match (self.scope, self.parent, message) {
            (Part(partition), Some(parent), message) => GroupMessage::OfPartition {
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

    pub(crate) fn note(&mut self, note: GroupNote) {
        match self.scope {
            Whole if self.is_alone => {}
            Whole => self.call.note(Note::Group(note)),
            Part(id) if self.is_insider || self.inbox.votes_for(id) => {
                self.call.note(Note::GroupOf(id, note));
            }
            Part(_) => {}
        }
    }

    /// Logs that the primary `node`, which may be this node, is lost, and clears Raft's leader.
    pub(crate) fn give_up_primary(
        &mut self,
        raft: &mut GroupRaft,
        node: NodeId,
        reason: LossReason,
    ) {
        self.note(GroupNote::PrimaryLost { node, reason });
        raft.lose_leader();
    }

    /// Requests an fsync of all commits so far, and returns its number. The end of the fsync wakes
    /// the group.
    pub(crate) fn request_fsync(&mut self) -> u64 {
        self.inbox.set_awaits_fsync(true);
        let number = self.storage.next_fsync();
        self.storage.note_commit_at(Durability::Always);
        self.call.push(Effect::FsyncNow);
        number
    }

    /// Notes that this node skips the entries committed so far, and so may not know which claims
    /// were given back.
    pub(crate) fn miss_entries(&self) {
        self.returned.borrow_mut().miss(self.now.wall_ms);
    }

    /// The clocks of this node's copies of the group's partitions, without the empty ones.
    pub(crate) fn clocks(&self) -> Vec<(PartitionId, Clock)> {
        let clock = |id| {
            self.replica.with_copy(id, |copy| {
                (!copy.clock().is_empty()).then(|| (id, copy.clock().clone()))
            })?
        };
        let all = self.scope.partitions(self.keyspace);
        all.filter_map(clock).collect()
    }

    /// Whether this node should have a partition, and its copy lacks some of these writes.
    pub(crate) fn lacks(&self, id: PartitionId, dots: &DotSet) -> bool {
        self.view.group(id).should_hold
            && self.replica.copy_is(id, |copy| !copy.clock().covers(dots))
    }

    /// Whether the copies here have all writes that `wait` names.
    pub(crate) fn has_reached(&self, wait: &mut WriteWait) -> bool {
        wait.is_over(&|id, dots| self.lacks(id, dots))
    }

    /// Fetches the writes of a wait from these peers, if they have not come within `patience`. Incomplete
    /// copies are being fetched anyway.
    pub(crate) fn fetch_late(&mut self, wait: &mut WriteWait, patience: Duration, from: &[NodeId]) {
        let lacks = &|id, dots: &_| self.lacks(id, dots);
        let mut late = wait.take_late(self.awake, patience, self.beat(), lacks);
        late.retain(|id| self.replica.copy_is(*id, |copy| copy.rows().is_whole()));
        for peer in from.iter().filter(|_| !late.is_empty()) {
            self.replica.fetch(&mut self.call, *peer, late.clone());
        }
    }
}

/// The subset of `dots` that decisions have written.
pub(crate) fn decided_in(view: &View, dots: DotSet) -> DotSet {
    dots.of_actors(|actor| view.may_be_group(actor.node))
}
