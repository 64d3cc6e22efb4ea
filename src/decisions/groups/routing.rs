//! Which group gets an input, and which ones take a step.
//!
//! A group takes a step when it has an input, when its timer expires, and when the members have
//! changed. So a decision costs the same however many groups there are.

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, GroupFate, GroupId, GroupMessage, PartitionMessage, PeerMessage,
};

use super::DivisionPhase::Open;
use super::{Division, Groups};
use crate::context::{StepContext, StepFacts};
use crate::group::{RaftGroup, returned};
use crate::inbox::GroupInput;
use crate::scope::GroupScope::{self, Part, Whole};

impl Groups {
    /// Runs `work` on one group, with the context of a step. Returns `None` if there is no such
    /// group.
    pub(super) fn with<T>(
        &mut self,
        call: &mut Call<'_>,
        scope: GroupScope,
        work: impl FnOnce(&mut RaftGroup, &mut StepContext<'_>) -> T,
    ) -> Option<T> {
        let is_divided = self.is_divided();
        let is_uniting = self.division.as_ref().is_some_and(|of| of.phase != Open);
        let latest = self.whole.latest().map(|(id, _)| id);
        let is_overtaken = self
            .division
            .as_ref()
            .is_some_and(|of| latest > Some(of.parent));
        let (group, log_bytes) = match (scope, &mut self.division) {
            (Whole, _) => (&mut self.whole, &mut 0),
            (Part(id), Some(division)) => {
                let group = division.groups.get_mut(usize::from(id.0))?;
                (group, &mut division.log_bytes)
            }
            (Part(_), None) => return None,
        };
        let of_others = log_bytes.saturating_sub(group.log_bytes());
        let room = self
            .options
            .log_budget
            .of_decisions(self.presence.reaches_all());
        let share = room / u64::from(self.options.keyspace.partitions.max(1));
        let view = &self.replica.view();
        let (owners, round_trip) = (scope.owners(view), group.round_trip(view));
        let facts = StepFacts {
            me: view.me,
            now: call.now(),
            awake: self.presence.awake(),
            options: &self.options,
            keyspace: self.options.keyspace,
            replica: &*self.replica,
            gate: self.replica.gate(),
            storage: self.replica.storage(),
            inbox: &self.inbox,
            rng: &self.rng,
            returned: &self.returned,
            view,
            presence: &self.presence,
            scope,
            is_whole: scope.is_whole(),
            owners,
            is_insider: scope.is_whole() || owners.should_hold,
            parent: group.parent(),
            is_divided,
            is_uniting,
            is_overtaken,
            log_room: room.saturating_sub(of_others).max(share),
            slowness: self.agenda.slowness(round_trip),
            round_trip,
            may_rebalance: self.agenda.may_rebalance(scope),
        };
        let (result, mut output) = group.work(facts, call.again(), work);
        *log_bytes = of_others + group.log_bytes();
        if !scope.is_whole() {
            self.agenda.watch(scope, group);
        }
        self.strays.append(&mut output.strays);
        if output.is_stirred && self.agenda.stir(scope) {
            call.push(Effect::Decide);
        }
        Some(result)
    }

    /// Runs `work` on one group, and includes that group in the current step.
    fn hand_to(
        &mut self,
        call: &mut Call<'_>,
        scope: GroupScope,
        work: impl FnOnce(&mut RaftGroup, &mut StepContext<'_>),
    ) {
        if self.with(call, scope, work).is_some() {
            self.agenda.include(scope);
        }
    }

    /// The group that keeps the requests for a partition. While the partition has no group of its
    /// own, the whole group keeps them.
    fn scope_of(&self, id: PartitionId) -> GroupScope {
        let keeps = |division: &Division| {
            let group = division.groups.get(usize::from(id.0));
            group.is_some_and(|of| of.seat().is_some() || division.phase == Open)
        };
        if self.division.as_ref().is_some_and(keeps) {
            Part(id)
        } else {
            Whole
        }
    }

    fn take_input(&mut self, call: &mut Call<'_>, input: GroupInput) {
        match input {
            GroupInput::Request(proposal) => {
                let scope = if self.is_divided() {
                    self.scope_of(proposal.request.partition(&self.options.keyspace))
                } else {
                    Whole
                };
                self.hand_to(call, scope, |group, context| {
                    group.propose(context, proposal)
                });
            }
            GroupInput::Message(from, message) => self.receive(call, from, *message),
            GroupInput::Early(from, rows) => {
                let scope = self.scope_of(rows.partition());
                self.hand_to(call, scope, |group, context| {
                    group.hold_rows(context, from, rows);
                });
            }
            GroupInput::Conflict(id) => {
                self.hand_to(call, self.scope_of(id), |group, context| {
                    group.hear_conflict(context, id);
                });
            }
            GroupInput::Gaps(id, actors) => {
                self.hand_to(call, self.scope_of(id), |group, context| {
                    group.retire_actors(context, id, actors);
                });
            }
            GroupInput::EngineFailed => self.lose_engine(call),
            GroupInput::EngineReopened => {
                self.lose_engine(call);
                self.take_engine();
            }
        }
    }

    fn lose_engine(&mut self, call: &mut Call<'_>) {
        for scope in self.scopes() {
            self.hand_to(call, scope, RaftGroup::lose_engine);
        }
    }

    fn receive(&mut self, call: &mut Call<'_>, from: NodeId, message: GroupMessage) {
        let (scope, message) = match message {
            GroupMessage::Standing(of) => (Whole, PartitionMessage::Standing(of)),
            GroupMessage::Within(id, of) => (Whole, PartitionMessage::Within(id, of)),
            GroupMessage::OfPartition {
                partition,
                parent,
                message,
            } => match self.division.as_ref().filter(|of| of.parent == parent) {
                Some(_) => (Part(partition), message),
                None => return self.turn_away(call, from, partition, parent, &message),
            },
            GroupMessage::Recover if self.is_divided() => {
                // The error is ignored: the node that the operator has asked reports the result.
                let _ = self.recover_parts(call);
                return;
            }
            GroupMessage::Recover => return,
        };
        self.hand_to(call, scope, |group, context| {
            group.hear(context, from, message)
        });
    }

    /// Answers a message for the group of a partition whose `parent` has not divided on this node,
    /// or is long gone.
    fn turn_away(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        parent: GroupId,
        message: &PartitionMessage,
    ) {
        if let PartitionMessage::Within(id, message) = message
            && let Some(returned) = returned(message)
        {
            let message = GroupMessage::OfPartition {
                partition,
                parent,
                message: PartitionMessage::Within(*id, returned),
            };
            call.send(from, PeerMessage::Group(Box::new(message)));
        }
        let is_unseated = self.whole.seat().is_none() && !self.is_divided();
        if is_unseated && self.whole.latest() == Some((parent, GroupFate::Ended)) {
            // This node has missed the division, and the sender's group may need it to end.
            self.divide(call, parent);
        } else if self.whole.divided() != Some(parent) {
            self.hand_to(call, Whole, |whole, context| {
                context.tell(from, whole.standing(context, true));
            });
        }
    }

    pub(super) fn step(&mut self, call: &mut Call<'_>) -> usize {
        let (has_stalled, view) = (self.presence.advance(call.now().mono), self.replica.view());
        self.agenda.begin_step(call.now().mono);
        if has_stalled
            || !self
                .view
                .as_ref()
                .is_some_and(|of| of.has_members_of(&view))
        {
            let peer_changes = self.presence.see(&view, has_stalled);
            for scope in self.scopes() {
                self.hand_to(call, scope, |group, context| {
                    group.wake(context, &peer_changes)
                });
            }
        }
        self.view = Some(view);
        self.inbox.set_awaits_writes(true);
        for input in self.inbox.take() {
            self.take_input(call, input);
        }
        let stepping = self.agenda.stepping();
        let step = |scope: &GroupScope| self.with(call, *scope, RaftGroup::step);
        let rows = stepping.iter().filter_map(step).max();
        let work = |scope: &GroupScope| Some(self.get(*scope)?.seat()?.time_for_work());
        let work = stepping.iter().filter_map(work).max();
        self.presence.allow_work(work.unwrap_or_default());
        rows.unwrap_or(0)
    }

    pub(super) fn conclude(&mut self, call: &mut Call<'_>) {
        for scope in self.agenda.end_step() {
            let due = self.with(call, scope, RaftGroup::conclude);
            let group = match (scope, &self.division) {
                (Whole, _) => Some(&self.whole),
                (Part(id), Some(division)) if self.is_divided() => {
                    division.groups.get(usize::from(id.0))
                }
                (Part(_), _) => None,
            };
            if let Some((group, due)) = group.zip(due) {
                self.agenda.plan(scope, group, due);
            }
        }
        let (writes, fsync) = self.agenda.awaits();
        self.inbox.set_awaits_writes(writes);
        self.inbox.set_awaits_fsync(fsync);
        self.settle(call);
    }

    /// Acts on groups that have begun or ended, and passes the requests on that they have left.
    pub(super) fn settle(&mut self, call: &mut Call<'_>) {
        self.review_division(call);
        // While requests are still queued for a group, later ones must not overtake them by running
        // under the shard lock.
        let is_draining = self.inbox.has_group()
            && (self.whole.has_open_requests()
                || !self.strays.is_empty()
                || !self.inbox.is_empty());
        // A group that is about to be founded counts too.
        let has_group =
            self.whole.has_shared_seat() || self.is_divided() || self.replica.view().wants_group();
        self.inbox.set_has_group(is_draining || has_group);
        let is_open = self.division.as_ref().is_some_and(|of| of.phase == Open);
        if is_open && self.whole.seat().is_none() && self.whole.has_open_requests() {
            self.with(call, Whole, RaftGroup::pass_requests_on);
        }
        for proposal in std::mem::take(&mut self.strays) {
            let scope = self.scope_of(proposal.request.partition(&self.options.keyspace));
            self.with(call, scope, |group, context| {
                group.propose(context, proposal);
                context.stir();
            });
        }
    }
}
