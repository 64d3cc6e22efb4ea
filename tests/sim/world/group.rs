//! Drives the group that decides, as the runtime's task does, and watches it.

use std::time::Duration;

use netdb_core::machine::Now;
use netdb_node::replication::{GroupMessage, PeerMessage, WithinGroup};
use netdb_node::{Data, Effect, FoundingReason, GroupNote, LossReason, VoterChange};

use crate::invariants::Broken;
use crate::world::{Event, Failure, World};

/// How long the task takes to wake up. What arrives meanwhile shares its step.
pub const WAKING: Duration = Duration::from_micros(100);

/// A task that asks for its next step so often in a row spins.
const RESTLESS_MAX: u32 = 1_000;

/// Time for a group to form while no message is lost, and the pause between two looks at it.
const FORMING_MAX: Duration = Duration::from_secs(10);
const FORMING_CHECK: Duration = Duration::from_millis(200);

/// What a message says within a group.
pub fn within_group(message: &PeerMessage) -> Option<&WithinGroup> {
    match message {
        PeerMessage::Group(message) => match &**message {
            GroupMessage::Within(_, message) => Some(message),
            GroupMessage::Standing(_) => None,
        },
        _ => None,
    }
}

impl World {
    /// Has the node take a step at this time, unless it takes one earlier.
    pub fn decide_at(&mut self, node: usize, at: Duration) {
        let life = self.nodes[node].life;
        let process = self.nodes[node].process.as_mut();
        let Some(process) = process.filter(|_| self.plan.profile.has_group) else {
            return;
        };
        if process.decides.is_none_or(|earlier| at < earlier) {
            process.decides = Some(at);
            self.schedule_at(at, Event::Decide { node, life, at });
        }
    }

    /// Takes the step that was due `at`, unless an earlier one has replaced it.
    pub fn decide(&mut self, node: usize, at: Duration) {
        let process = self.nodes[node].process.as_mut();
        if process.is_none_or(|process| process.decides.take_if(|due| *due == at).is_none()) {
            return;
        }
        self.with_data(node, |data, now, effects| {
            data.step_decisions(now, effects);
        });
        self.with_data(node, Data::apply_decisions);
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        process.restless = process.decides.map_or(0, |_| process.restless + 1);
        let due = process.data.decisions_due().elapsed();
        if process.restless > RESTLESS_MAX {
            self.fail("no_task_spins", format!("that of node {node}"));
        }
        self.decide_at(node, due.max(self.now + WAKING));
    }

    /// Calls a node's data, and carries out the effects.
    pub fn with_data(&mut self, node: usize, call: impl FnOnce(&Data, Now, &mut Vec<Effect>)) {
        self.act(node, |process, now| {
            let mut effects = Vec::new();
            call(&process.data, now, &mut effects);
            process.settle(now, effects)
        });
    }

    /// Runs without faults until all nodes vote and know the profile's rule for splits.
    pub fn form_group(&mut self) -> Result<(), Failure> {
        let profile = &mut self.plan.profile;
        let loss = std::mem::take(&mut profile.loss);
        let straggling = std::mem::take(&mut profile.straggling);
        let (rule, count) = (profile.split_rule, profile.nodes);
        let all_vote = |data: &Data| {
            let members = data.group_status().into_iter().flat_map(|of| of.members);
            members.filter(|member| member.is_voter).count() == count
        };
        while !(self.running())
            .all(|(_, of)| all_vote(&of.data) && of.data.view().split_rule == rule)
        {
            if self.now >= FORMING_MAX {
                let (invariant, what) = ("a_group_forms", String::from("not all nodes vote"));
                return Err(self.failure(Broken { invariant, what }));
            }
            self.run_until(self.now + FORMING_CHECK)?;
            if self.running().all(|(_, process)| all_vote(&process.data)) {
                self.with_data(0, |data, now, effects| {
                    data.set_split_rule(now, rule, effects).expect("a member");
                });
            }
        }
        (self.plan.profile.loss, self.plan.profile.straggling) = (loss, straggling);
        Ok(())
    }

    /// Records the rare events among the changes of the group.
    pub fn see_group_noted(&mut self, note: GroupNote) {
        self.met.insert(match note {
            GroupNote::Founded { reason, .. } => match reason {
                FoundingReason::Side => "side that founded a group",
                FoundingReason::Forgotten => "majority that may have lost entries",
                FoundingReason::First | FoundingReason::Operator => return,
            },
            GroupNote::PrimaryLost { reason, .. } => match reason {
                LossReason::Silent => "primary that was given up for its silence",
                LossReason::NoMajority => "primary that stepped down without a majority",
                LossReason::Unreachable | LossReason::SteppedDown => return,
            },
            GroupNote::Voter {
                change: VoterChange::Forgot,
                ..
            } => "voter that had to be admitted anew",
            _ => return,
        });
    }
}
