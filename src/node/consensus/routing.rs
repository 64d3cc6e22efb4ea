//! Which group gets an input, and which ones take a step.
//!
//! A group takes a step when it has got something, when its time has come, and when the members have
//! changed. So a decision costs the same however many groups there are.

use std::sync::atomic::Ordering;

use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, GroupFate, GroupId, GroupMessage, PartitionMessage, PeerMessage, View,
};

use super::groups::{Division, DivisionPhase, Groups};
use super::inbox::GroupInput;
use super::messages::returned;
use super::retention::LOG_BYTES_MAX;
use super::scene::Scene;
use super::scope::GroupScope;
use super::state::Consensus;
use crate::data::Data;

impl Groups {
    /// Lets one group work. None if there is no such group.
    pub(super) fn with<T>(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
        scope: GroupScope,
        work: impl FnOnce(&mut Consensus, &mut Scene<'_>) -> T,
    ) -> Option<T> {
        let is_divided = self.is_divided();
        let is_uniting = (self.division.as_ref()).is_some_and(|of| of.phase != DivisionPhase::Open);
        let latest = self.whole.latest.map(|(id, _)| id);
        let is_overtaken = (self.division.as_ref()).is_some_and(|of| latest > Some(of.parent));
        let (group, log_bytes) = match (scope, &mut self.division) {
            (GroupScope::Whole, _) => (&mut self.whole, &mut 0),
            (GroupScope::Part(id), Some(division)) => {
                let group = division.groups.get_mut(usize::from(id.0))?;
                (group, &mut division.log_bytes)
            }
            (GroupScope::Part(_), None) => return None,
        };
        let of_others = log_bytes.saturating_sub(group.log_bytes());
        let share = LOG_BYTES_MAX / u64::from(data.keyspace.partitions.max(1));
        let view = data.view();
        let round_trip = group
            .seat
            .as_ref()
            .map(|seat| seat.round_trip(&view))
            .unwrap_or_default();
        let mut scene = Scene {
            data,
            call: call.again(),
            view,
            presence: &self.presence,
            awake: self.presence.awake,
            scope,
            parent: group.journal.parent,
            is_alone: group.is_alone(),
            is_divided,
            is_uniting,
            is_overtaken,
            log_room: LOG_BYTES_MAX.saturating_sub(of_others).max(share),
            slowness: self.agenda.slowness(round_trip),
            round_trip,
            may_rebalance: self.agenda.may_rebalance(scope),
            own: std::mem::take(&mut group.own),
            strays: Vec::new(),
            is_stirred: false,
        };
        let result = work(group, &mut scene);
        *log_bytes = of_others + group.log_bytes();
        group.own = scene.own;
        if !scope.is_whole() {
            self.agenda.watch(scope, group);
        }
        self.strays.append(&mut scene.strays);
        if scene.is_stirred && self.agenda.stir(scope) {
            call.push(Effect::Decide);
        }
        Some(result)
    }

    /// The same, as the beginning of a step of that group.
    fn hand_to(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
        scope: GroupScope,
        work: impl FnOnce(&mut Consensus, &mut Scene<'_>),
    ) {
        if self.with(data, call, scope, work).is_some() {
            self.agenda.stepping.insert(scope);
        }
    }

    /// Whether requests are for groups with other members, if only for one that is about to be founded.
    fn has_group(&self, view: &View) -> bool {
        self.whole.shared_seat().is_some() || self.is_divided() || view.wants_group()
    }

    /// The group that keeps the requests for a partition. Between two groups the whole one does.
    fn scope_of(&self, id: PartitionId) -> GroupScope {
        let keeps = |division: &Division| {
            let group = division.groups.get(usize::from(id.0));
            group.is_some_and(|of| of.seat.is_some() || division.phase == DivisionPhase::Open)
        };
        match self.division.as_ref().is_some_and(keeps) {
            true => GroupScope::Part(id),
            false => GroupScope::Whole,
        }
    }

    fn take_input(&mut self, data: &Data, call: &mut Call<'_>, input: GroupInput) {
        match input {
            GroupInput::Request(wish) => {
                let scope = match self.is_divided() {
                    true => self.scope_of(wish.request.partition(&data.keyspace)),
                    false => GroupScope::Whole,
                };
                self.hand_to(data, call, scope, |group, scene| {
                    group.asks.add(scene, wish)
                });
            }
            GroupInput::Message(from, message) => self.receive(data, call, from, *message),
            GroupInput::Early(from, rows) => {
                let scope = self.scope_of(rows.partition());
                self.hand_to(data, call, scope, |group, scene| {
                    group.early.add(from, rows, scene.awake);
                });
            }
            GroupInput::Gaps(id, actors) => {
                self.hand_to(data, call, self.scope_of(id), |group, scene| {
                    if let Some(seat) = &mut group.seat {
                        seat.retire_actors(scene, id, actors);
                    }
                });
            }
            GroupInput::EngineFailed => self.lose_engine(data, call),
            GroupInput::EngineReopened => {
                self.lose_engine(data, call);
                self.take_engine(data);
            }
        }
    }

    fn lose_engine(&mut self, data: &Data, call: &mut Call<'_>) {
        for scope in self.scopes() {
            self.hand_to(data, call, scope, Consensus::lose_engine);
        }
    }

    fn receive(&mut self, data: &Data, call: &mut Call<'_>, from: NodeId, message: GroupMessage) {
        let (scope, message) = match message {
            GroupMessage::Standing(of) => (GroupScope::Whole, PartitionMessage::Standing(of)),
            GroupMessage::Within(id, of) => (GroupScope::Whole, PartitionMessage::Within(id, of)),
            GroupMessage::OfPartition {
                partition,
                parent,
                message,
            } => match (self.division.as_ref()).filter(|of| of.parent == parent) {
                Some(_) => (GroupScope::Part(partition), message),
                None => return self.turn_away(data, call, (from, partition, parent), &message),
            },
            GroupMessage::Recover if self.is_divided() => {
                // The node that the operator has asked tells the result.
                let _ = self.recover_parts(data, call);
                return;
            }
            GroupMessage::Recover => return,
        };
        self.hand_to(data, call, scope, |group, scene| {
            group.hear(scene, from, message)
        });
    }

    /// Answers a message for the part of a group that has not divided here, or is long gone.
    fn turn_away(
        &mut self,
        data: &Data,
        call: &mut Call<'_>,
        (from, partition, parent): (NodeId, PartitionId, GroupId),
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
        let is_unseated = self.whole.seat.is_none() && !self.is_divided();
        if is_unseated && self.whole.latest == Some((parent, GroupFate::Ended)) {
            // This node has missed the division, and the sender's group may need it to end.
            self.divide(data, call, parent);
        } else if self.whole.divided() != Some(parent) {
            self.hand_to(data, call, GroupScope::Whole, |whole, scene| {
                scene.tell(from, whole.standing(scene, true));
            });
        }
    }

    fn step(&mut self, data: &Data, call: &mut Call<'_>) -> usize {
        let (has_stalled, view) = (self.presence.advance(call.now().mono), data.view());
        self.agenda.begin_step(call.now().mono);
        if has_stalled
            || !self
                .view
                .as_ref()
                .is_some_and(|of| of.has_members_of(&view))
        {
            let upheaval = self.presence.see(&view, has_stalled);
            for scope in self.scopes() {
                self.hand_to(data, call, scope, |group, scene| {
                    group.wake(scene, &upheaval)
                });
            }
        }
        self.view = Some(view);
        data.inbox.awaits_writes.store(true, Ordering::SeqCst);
        for input in data.inbox.take() {
            self.take_input(data, call, input);
        }
        let stepping = std::mem::take(&mut self.agenda.stepping);
        let step = |scope: &GroupScope| self.with(data, call, *scope, Consensus::step);
        let rows = stepping.iter().filter_map(step).max();
        let work = |scope: &GroupScope| Some(self.get(*scope)?.time_for_work());
        self.presence.work = stepping.iter().filter_map(work).max().unwrap_or_default();
        self.agenda.stepping = stepping;
        rows.unwrap_or(0)
    }

    fn conclude(&mut self, data: &Data, call: &mut Call<'_>) {
        for scope in std::mem::take(&mut self.agenda.stepping) {
            let due = self.with(data, call, scope, Consensus::conclude);
            let is_divided = self.is_divided();
            let group = match (scope, &mut self.division) {
                (GroupScope::Whole, _) => Some(&mut self.whole),
                (GroupScope::Part(id), Some(division)) if is_divided => {
                    division.groups.get_mut(usize::from(id.0))
                }
                (GroupScope::Part(_), _) => None,
            };
            if let Some((group, due)) = group.zip(due) {
                self.agenda.plan(scope, group, due);
            }
        }
        let (writes, fsync) = self.agenda.awaits();
        data.inbox.awaits_writes.store(writes, Ordering::SeqCst);
        data.inbox.awaits_fsync.store(fsync, Ordering::SeqCst);
        self.settle(data, call);
    }

    /// Acts on groups that have begun or ended, and passes the requests on that they have left.
    pub(super) fn settle(&mut self, data: &Data, call: &mut Call<'_>) {
        self.review_division(data, call);
        // Requests that were promised their order must not be overtaken under the shard lock.
        let is_draining = data.inbox.has_group()
            && (self.whole.asks.len() > 0 || !self.strays.is_empty() || !data.inbox.is_empty());
        data.inbox
            .set_has_group(is_draining || self.has_group(&data.view()));
        let is_open = (self.division.as_ref()).is_some_and(|of| of.phase == DivisionPhase::Open);
        if is_open && self.whole.seat.is_none() && self.whole.asks.len() > 0 {
            self.with(data, call, GroupScope::Whole, |whole, scene| {
                scene.strays = whole.asks.leave(scene, false);
            });
        }
        for wish in std::mem::take(&mut self.strays) {
            let scope = self.scope_of(wish.request.partition(&data.keyspace));
            self.with(data, call, scope, |group, scene| {
                group.asks.add(scene, wish);
                scene.is_stirred = true;
            });
        }
    }
}

impl Data {
    /// Takes the requests and messages that have come, decides, and writes and sends the logs. Call it
    /// after [`Effect::Decide`] and when [it is due](Self::decisions_due), carry out the effects, and
    /// then call [`apply_decisions`](Self::apply_decisions).
    ///
    /// Returns the most rows that one of the decisions writes which that call will apply.
    pub fn step_decisions(&self, now: Now, effects: &mut Vec<Effect>) -> usize {
        let (call, mut groups) = (&mut Call::new(now, effects), self.consensus.lock());
        let rows = match groups.presence.is_closed {
            true => 0,
            false => groups.step(self, call),
        };
        drop(groups);
        self.follow_primaries(call);
        rows
    }

    /// Applies the decisions that are committed, and answers their clients.
    pub fn apply_decisions(&self, now: Now, effects: &mut Vec<Effect>) {
        let (call, mut groups) = (&mut Call::new(now, effects), self.consensus.lock());
        if !groups.presence.is_closed {
            groups.conclude(self, call);
        }
        drop(groups);
        self.follow_primaries(call);
        self.end_waits(call);
    }

    /// When [`step_decisions`](Self::step_decisions) is to be called at the latest.
    pub fn decisions_due(&self) -> Instant {
        let groups = self.consensus.lock();
        match groups.presence.is_closed {
            true => Instant::from_elapsed(std::time::Duration::from_secs(u32::MAX.into())),
            false => groups.agenda.due().unwrap_or_default(),
        }
    }

    /// Plain writes wait for the primary, so the view must name it.
    fn follow_primaries(&self, call: &mut Call<'_>) {
        if self.inbox.take_news() {
            self.refresh(call);
        }
    }
}
