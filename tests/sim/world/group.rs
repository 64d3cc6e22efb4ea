//! Drives the groups that decide, as the runtime's task does, and watches them.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_node::replication::{ConsistencyLevel, GroupMessage, PeerMessage, WithinGroup};
use netdb_node::{
    Effect, FoundingReason, GroupNote, HandoverReason, LossReason, Node, VoterChange,
};

use crate::invariants::{self, Broken};
use crate::world::{Event, Failure, World};

/// How long the task takes to wake up. What arrives meanwhile shares its step.
pub const WAKING: Duration = Duration::from_micros(100);

/// Other threads of a real node work between the two halves of a step. Where pools of clients check the
/// order of overlapping writes, the halves are this far apart.
const HALF_STEP: Duration = Duration::from_micros(600);

/// A task that asks for its next step so often in a row spins.
const RESTLESS_MAX: u32 = 1_000;

/// Time for a group to form while no message is lost, and the pause between two looks at it.
const FORMING_MAX: Duration = Duration::from_secs(10);
const FORMING_CHECK: Duration = Duration::from_millis(200);

/// Round trips between regions that it may take besides.
const FORMING_TRIPS: u32 = 60;

/// A node that hands one group over more often within this time gets the role back each time.
const HANDOVERS_MAX: usize = 3;
const HANDOVERS_WITHIN: Duration = Duration::from_secs(2);

const DIVIDED: &str = "group that was divided";

/// What a message says within a group, and the partition if the group is that of one.
fn addressed(message: &PeerMessage) -> Option<(Option<PartitionId>, &WithinGroup)> {
    let PeerMessage::Group(message) = message else {
        return None;
    };
    let partition = match &**message {
        GroupMessage::OfPartition { partition, .. } => Some(*partition),
        _ => None,
    };
    message.within().map(|(_, message)| (partition, message))
}

/// What a message says within any group.
pub fn within_group(message: &PeerMessage) -> Option<&WithinGroup> {
    addressed(message).map(|(_, message)| message)
}

impl World {
    /// Has the node take a step at this time, unless it takes one earlier.
    pub fn decide_at(&mut self, node: usize, at: Duration) {
        let life = self.nodes[node].life;
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        if process.decides.is_none_or(|earlier| at < earlier) {
            process.decides = Some(at);
            self.schedule_at(at, Event::Decide { node, life, at });
        }
    }

    /// Takes the step that was due `at`, unless an earlier one has replaced it.
    pub fn decide(&mut self, node: usize, at: Duration) {
        let life = self.nodes[node].life;
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        if process.decides.take_if(|due| *due == at).is_none() {
            return;
        }
        if process.is_in_step {
            return self.decide_at(node, self.now + HALF_STEP);
        }
        process.is_in_step = true;
        self.with_data(node, |data, now, effects| {
            data.step_decisions(now, effects);
        });
        if self.plan.profile.pool_clients > 0 {
            self.schedule(HALF_STEP, Event::Apply { node, life });
        } else {
            self.apply_decisions(node);
        }
    }

    /// Takes the second half of a step.
    pub fn apply_decisions(&mut self, node: usize) {
        self.with_data(node, Node::apply_decisions);
        let Some(process) = &mut self.nodes[node].process else {
            return;
        };
        process.is_in_step = false;
        process.restless = process.decides.map_or(0, |_| process.restless + 1);
        let due = process.data.decisions().due();
        if process.restless > RESTLESS_MAX {
            self.fail("no_task_spins", format!("that of node {node}"));
        }
        self.decide_at(node, self.time_of(node, due).max(self.now + WAKING));
    }

    /// Calls a node's data, and carries out the effects.
    pub fn with_data(&mut self, node: usize, call: impl FnOnce(&Node, Now, &mut Vec<Effect>)) {
        self.act(node, |process, now| {
            let mut effects = Vec::new();
            call(&process.data, now, &mut effects);
            process.settle(now, effects)
        });
    }

    /// Runs without faults until the groups are at rest, and all know the profile's rule for splits.
    pub fn form_group(&mut self) -> Result<(), Failure> {
        let profile = &mut self.plan.profile;
        let loss = std::mem::take(&mut profile.loss);
        let straggling = std::mem::take(&mut profile.straggling);
        let rule = profile.split_rule;
        loop {
            self.run_until(self.now + FORMING_CHECK)?;
            let knows_rule = (self.running()).all(|(_, of)| of.data.view().split_rule == rule);
            let what = match invariants::formed(self) {
                Ok(()) if knows_rule => break,
                Ok(()) => {
                    self.with_data(0, |data, now, effects| {
                        data.cluster()
                            .set_split_rule(now, rule, effects)
                            .expect("a member");
                    });
                    String::from("not all know the rule")
                }
                Err(broken) => broken.what,
            };
            if self.now >= FORMING_MAX + self.plan.profile.round_trip(0, 1) * FORMING_TRIPS {
                let invariant = "a_group_forms";
                return Err(self.failure(Broken { invariant, what }));
            }
        }
        (self.plan.profile.loss, self.plan.profile.straggling) = (loss, straggling);
        // An event counts only if it is met under load.
        self.met.clear();
        Ok(())
    }

    /// Records the requests that a node sends once more.
    pub fn see_asked(&mut self, node: usize, message: &PeerMessage) {
        let Some((partition, WithinGroup::Ask(asked))) = addressed(message) else {
            return;
        };
        if asked.proposals.iter().all(|one| one.since.is_none()) {
            return;
        }
        self.met
            .insert("request that was repeated under its ticket");
        if let Some((id, process)) = partition.zip(self.nodes[node].process.as_ref())
            && !process.data.view().group(id).should_hold
        {
            self.met.insert("request that an outsider repeated");
        }
    }

    /// A primary that has lost the link to its successor has a reason to hand over again.
    pub fn excuse_handovers(&mut self, node: usize, peer: NodeId) {
        let process = self.nodes[node].process.as_mut();
        if let Some(process) = process.filter(|of| !of.linked.contains(&peer)) {
            process.handovers.retain(|(.., to)| *to != peer);
        }
    }

    /// Records the rare events among the changes of a group, which is that of a partition or not.
    pub fn see_group_noted(
        &mut self,
        node: usize,
        partition: Option<PartitionId>,
        note: GroupNote,
    ) {
        if let GroupNote::Founded {
            reason: FoundingReason::Side,
            ..
        } = note
            && let Some(process) = &self.nodes[node].process
        {
            let view = process.data.view();
            let owners = view.group(partition.unwrap_or(PartitionId(0)));
            if owners.within_reach() < owners.needed(ConsistencyLevel::StrictQuorum) {
                self.jobs.note_split();
            }
        }
        // An election may end with the same primary, and within the time of one command.
        if let GroupNote::Primary { node: elected, .. } = note {
            self.see_election(partition, elected);
        }
        // An old report of a voter may cause any handover, but real streams deliver none.
        if let GroupNote::HandsOver { to, .. } = note
            && self.plan.profile.duplication + self.plan.profile.straggling == 0.0
            && let Some(process) = &mut self.nodes[node].process
        {
            let recent = &mut process.handovers;
            recent.retain(|(at, ..)| *at + HANDOVERS_WITHIN > self.now);
            recent.push((self.now, partition, to));
            if recent.iter().filter(|(_, of, _)| *of == partition).count() > HANDOVERS_MAX {
                self.fail(
                    "primaries_settle",
                    format!("node {node}, {partition:?}: {note:?}"),
                );
            }
        }
        let unites = partition.is_none() && self.met.contains(DIVIDED);
        self.met.insert(match note {
            GroupNote::Founded { reason, .. } => match reason {
                FoundingReason::Side => "side that founded a group",
                FoundingReason::Forgotten => "majority that may have lost entries",
                FoundingReason::Operator => return,
                _ if unites => "groups that were united again",
                _ => return,
            },
            GroupNote::Divided => DIVIDED,
            GroupNote::HandsOver {
                reason: HandoverReason::Preferred,
                ..
            } => "primary of a partition that returned",
            GroupNote::PrimaryLost { reason, .. } => match reason {
                LossReason::Silent => "primary that was given up for its silence",
                LossReason::NoMajority => "primary that stepped down without a majority",
                _ => return,
            },
            GroupNote::Voter { change, .. } => match change {
                VoterChange::Forgot => "voter that had to be admitted anew",
                VoterChange::Leaves => "voter that was no owner any more",
                _ => return,
            },
            _ => return,
        });
    }
}
