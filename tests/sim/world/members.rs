//! Membership changes, and the data that leaves the cluster with a node.

use std::time::Duration;

use netdb_core::placement::{PartitionId, Phase, Placement, Roster, SYSTEM};
use netdb_gossip::membership::Input;
use netdb_node::{Note, Removal};

use crate::clients::ghost::Dots;
use crate::plan::Disk;
use crate::world::faults::LEAVE_WAIT;
use crate::world::node::keyspace;
use crate::world::{Event, World};

/// Rosters that differ for longer than this are not just waiting for gossip.
const NEWS_TAKES: Duration = Duration::from_secs(5);

impl World {
    /// A node starts, either new or with the data on its disk.
    pub fn join(&mut self, node: usize, replace: Option<usize>) {
        if self.nodes[node].process.is_none() {
            self.nodes[node].replace = replace.map(|other| self.nodes[other].id);
            self.start(node);
        }
    }

    /// A node begins to leave for good.
    pub fn depart(&mut self, node: usize, force: bool) {
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        if self.nodes[node].leaving || process.data.cluster().phase().is_none() {
            return;
        }
        if self.plan.profile.is_linearizable() && !self.has_three_besides(node) {
            return;
        }
        let mut begun = false;
        self.nodes[node].departing = Some(force);
        self.act(node, |process, now| {
            let mut effects = Vec::new();
            begun = process
                .data
                .cluster()
                .leave(now, force, &mut effects)
                .is_ok();
            process.settle(now, effects)
        });
        if !begun {
            self.nodes[node].departing = None;
        }
    }

    /// Whether three other members are active. With fewer, each side of a split may decide.
    fn has_three_besides(&self, node: usize) -> bool {
        let (roster, id) = (self.newest_roster(), self.nodes[node].id);
        let others = roster.members().filter(|(other, _)| *other != id);
        others.filter(|(_, of)| of.phase == Phase::Active).count() >= 3
    }

    /// An operator asks the node `on` to remove `node`.
    pub fn remove(&mut self, node: usize, on: usize) {
        let id = self.nodes[node].id;
        let mut removed = false;
        self.act(on, |process, now| {
            let mut effects = Vec::new();
            let removal = Removal {
                is_alive: process.is_active(id),
                accepts_loss: false,
            };
            let data = &process.data;
            removed = data
                .cluster()
                .remove(now, id, removal, &mut effects)
                .is_ok();
            process.settle(now, effects)
        });
        if removed {
            self.met.insert("member that was removed");
            self.see_departures(on);
        }
    }

    /// Handles a node's notes about membership and placement.
    pub fn see_place_noted(&mut self, node: usize, note: &Note) {
        match note {
            Note::Phase(Phase::Joining) => {
                if self.nodes[node].departed {
                    self.met.insert("member that came back after it was gone");
                }
                self.see_stay(node);
            }
            Note::Phase(_) => {
                self.see_stay(node);
                self.see_departures(node);
                self.see_activated(node);
                self.check_system_copy(node);
            }
            Note::Evicted { .. } => {
                self.met.insert("member that was evicted");
                self.see_departures(node);
            }
            Note::Merged => {
                self.met.insert("clusters that became one");
            }
            Note::Dropped { partition } => self.see_dropped(node, *partition),
            Note::LeftOver { partition } => self.see_left_over(node, *partition),
            _ => {}
        }
    }

    /// A member has the cluster's users before it serves, whichever members it has met.
    fn check_system_copy(&mut self, index: usize) {
        let node = &self.nodes[index];
        let lacks = node.process.as_ref().is_some_and(|process| {
            process.data.cluster().phase() == Some(Phase::Active)
                && !process.data.copies().serves(SYSTEM)
        });
        if lacks {
            let what = format!("{} became active without it", node.id);
            self.fail("members_have_the_system_partition", what);
        }
    }

    fn see_activated(&mut self, node: usize) {
        let holds = !self.dots_on_disk(node).is_empty();
        let now = &mut self.nodes[node];
        let interrupted = std::mem::take(&mut now.interrupted);
        let roster = now
            .process
            .as_ref()
            .map(|process| process.data.cluster().roster());
        let claim = roster.as_ref().and_then(|roster| roster.member(now.id));
        let seat = claim.map(|claim| claim.profile.seat);
        let replaces = now.replace.is_some() && seat.is_some_and(|seat| seat != now.id);
        let seen = [
            (
                holds && self.now < self.plan.profile.weather,
                "member that joined under load",
            ),
            (interrupted, "transfer that went on after a crash"),
            (replaces, "member that was replaced"),
        ];
        let seen = seen.into_iter().filter(|(is, _)| *is);
        self.met.extend(seen.map(|(_, what)| what));
    }

    /// Records the incarnation with which a node has become a member.
    fn see_stay(&mut self, node: usize) {
        let id = self.nodes[node].id;
        let process = self.nodes[node].process.as_ref();
        let roster = process.map(|process| process.data.cluster().roster());
        if let Some(claim) = roster.as_ref().and_then(|roster| roster.member(id)) {
            self.nodes[node].stay = claim.incarnation;
            self.nodes[node].departed = false;
        }
    }

    /// Records which members are gone for good, as far as the node `by` knows. If such a member is
    /// stopped, the writes that only its disk has are given up.
    fn see_departures(&mut self, by: usize) {
        let Some(process) = &self.nodes[by].process else {
            return;
        };
        let roster = process.data.cluster().roster();
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
            let departure = roster.record(node.id).and_then(|record| record.departure);
            let ended = departure.is_some_and(|gone| gone.incarnation >= node.stay);
            if ended && !node.departed {
                node.departed = true;
                if node.process.is_none() {
                    self.give_up(index);
                }
            }
        }
    }

    /// A node's disk will not come back: writes that only this disk has are no longer expected.
    pub fn give_up(&mut self, node: usize) {
        let lost = self.only_on(node, self.dots_on_disk(node));
        self.destroy(&lost, false);
    }

    /// Runs after every action of a node, because the node may have finished leaving.
    pub fn see_leaving(&mut self, node: usize) {
        let it = &self.nodes[node];
        let Some(process) = &it.process else { return };
        if let Some(force) = it.departing
            && process.data.cluster().phase().is_none()
        {
            let lost = self.only_on(node, self.dots_on_disk(node));
            let removed = self.nodes[node].departed;
            self.nodes[node].departing = None;
            self.nodes[node].departed = true;
            self.nodes[node].has_left = true;
            if !force && !removed && !lost.is_empty() {
                let what = format!("{} left with {lost:?}", self.nodes[node].id);
                self.fail("who_leaves_takes_nothing_along", what);
            }
            self.met.insert(if force {
                "member that left by force"
            } else {
                "member that left"
            });
            self.destroy(&lost, false);
        }
        let it = &self.nodes[node];
        let is_gone = |process: &crate::world::node::Process| process.data.cluster().is_gone();
        if it.has_left && it.process.as_ref().is_some_and(is_gone) {
            self.nodes[node].has_left = false;
            self.nodes[node].leaving = true;
            self.act(node, |process, now| process.membership(now, Input::Leave));
            let life = self.nodes[node].life;
            self.schedule(LEAVE_WAIT, Event::Stop { node, life });
        }
    }

    /// A node has dropped its copy of a partition. Every replica that this node knows must have all
    /// writes of the copy. If a replica has since dropped its own copy or lost its disk, some other
    /// node must have them.
    fn see_dropped(&mut self, node: usize, partition: PartitionId) {
        self.met.insert("orphan that was dropped");
        let clock = self.copies.remove(&partition).unwrap_or_default();
        let dropped = self.ghost.dots().filter(|dot| clock.contains(*dot));
        let dropped: Dots = dropped.collect();
        if dropped
            .iter()
            .any(|dot| self.stood_in.contains(&(node, *dot)))
        {
            self.met.insert("write of a stand-in that its owner got");
        }
        self.nodes[node].dropped.insert(partition);
        if !self.plan.profile.drops_watched {
            return;
        }
        let nowhere = self.only_on(node, dropped.clone());
        let nowhere: Vec<_> = nowhere.difference(&self.ghost.destroyed).collect();
        if !nowhere.is_empty() {
            let what = format!("{} dropped {nowhere:?}", self.nodes[node].id);
            self.fail("no_last_copy_is_dropped", what);
        }
        let process = self.nodes[node].process.as_ref().expect("a running node");
        for successor in process.data.view().group(partition).replicas.clone() {
            let index = self.index_of(successor);
            let successor = &self.nodes[index];
            let has = self.dots_on_disk(index);
            let lacks: Vec<_> = dropped.difference(&has).collect();
            if !lacks.is_empty() && !successor.replaced && !successor.dropped.contains(&partition) {
                let what = format!("{} lacks {lacks:?} of {partition:?}", successor.id);
                self.fail("heirs_have_what_is_dropped", what);
            }
        }
    }

    /// Records the node's copies, because its next action may drop some of them.
    pub fn see_copies(&mut self, node: usize) {
        let Some(process) = self.nodes[node].process.as_ref() else {
            return;
        };
        let copies = &mut self.copies;
        process.inspect(|partition| {
            if copies.get(&partition.id()).map(|clock| clock.hash())
                != Some(partition.clock().hash())
            {
                copies.insert(partition.id(), partition.clock().clone());
            }
        });
    }

    /// A node declares its copy to be all that is left of a partition. No other node may have more,
    /// except nodes that this node knows to be gone for good.
    fn see_left_over(&mut self, node: usize, partition: PartitionId) {
        self.met.insert("all that was left of a partition");
        let has = self.dots_on_disk(node);
        let process = self.nodes[node].process.as_ref().expect("a running node");
        let roster = process.data.cluster().roster();
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            let is_gone = roster.member(self.nodes[other].id).is_none();
            if !self.nodes[other].counts() || is_gone && self.nodes[other].life > 0 {
                continue;
            }
            let more = self.dots_on_disk(other);
            let more = more.difference(&has);
            let of_it = |dot: &&netdb_core::clock::Dot| self.partition_of(**dot) == partition;
            let more: Vec<_> = more.filter(of_it).collect();
            if !more.is_empty() {
                let (id, other) = (self.nodes[node].id, self.nodes[other].id);
                let what = format!("{id} settled for less of {partition:?} than {other}: {more:?}");
                return self.fail("what_is_left_over_is_all", what);
            }
        }
    }

    fn partition_of(&self, dot: netdb_core::clock::Dot) -> PartitionId {
        let key = self.ghost.key_of(dot).expect("a write");
        crate::clients::partition_of(key)
    }

    /// A node is about to crash, perhaps during its transfer.
    pub fn see_interrupted(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        let joining = process.data.cluster().phase() == Some(Phase::Joining);
        self.nodes[node].interrupted |= joining && !self.dots_on_disk(node).is_empty();
    }

    /// The merged rosters of all running nodes.
    pub fn newest_roster(&self) -> Roster {
        let mut newest = Roster::default();
        for (_, process) in self.running() {
            for (id, record) in process.data.cluster().roster().records() {
                let _ = newest.learn(id, record);
            }
        }
        newest
    }

    /// A node has accepted a write.
    pub fn see_accepted(&mut self, node: usize, key: &[u8]) {
        if !self.plan.profile.resharding {
            return;
        }
        let id = keyspace().partition_of(key);
        let replicas = self.plan.profile.replicas;
        let placement = Placement::of(&self.newest_roster(), keyspace(), replicas);
        if !placement.current(id).contains(&self.nodes[node].id) {
            self.met.insert("write that a former owner accepted");
        }
    }

    /// Checks from time to time for how long rosters have differed.
    pub fn see_rosters(&mut self) {
        let prints: std::collections::BTreeSet<u64> = self
            .running()
            .filter(|(_, process)| process.data.cluster().phase().is_some())
            .map(|(_, process)| process.data.cluster().roster().fingerprint())
            .collect();
        match (prints.len() > 1, self.rosters_differ_since) {
            (false, _) => self.rosters_differ_since = None,
            (true, None) => self.rosters_differ_since = Some(self.now),
            (true, Some(since)) if self.now - since > NEWS_TAKES => {
                self.met.insert("rosters that differed for long");
            }
            (true, Some(_)) => {}
        }
    }

    /// Restarts each node that cannot replace the given member; it then joins as a new one.
    pub fn let_join(&mut self) {
        for index in 0..self.nodes.len() {
            let node = &mut self.nodes[index];
            let stuck = node
                .process
                .as_ref()
                .and_then(|p| p.data.cluster().join_error());
            if stuck.is_some() {
                node.replace = None;
                self.crash(index, Disk::Kept);
                self.start(index);
            }
        }
    }

    /// The weather is over: starts every stopped node that belongs to the cluster.
    pub fn gather(&mut self) {
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            if node.process.is_none() && node.life > 0 && !node.departed {
                self.start(index);
            }
        }
        // A removal may have been lost with the node that made it: the member still belongs.
        let newest = self.newest_roster();
        for index in 0..self.nodes.len() {
            let node = &self.nodes[index];
            if node.process.is_none() && newest.member(node.id).is_some() {
                self.start(index);
            }
        }
    }
}
