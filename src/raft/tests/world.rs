//! Nodes with drivers that keep the contract of the crate, and nothing more.

use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use netdb_core::clock::NodeId;

use super::history::{History, Item, Rule};
use super::power::{RebootRule, Volume};
use crate::{HardState, Raft, RaftFault, RaftLog, RaftMessage, Voters};

pub const A: usize = 0;
pub const B: usize = 1;
pub const C: usize = 2;
pub const D: usize = 3;

/// An entry of this size travels alone, and four of them fill the window.
pub const HEAVY: usize = 4 * 1024 * 1024;

/// A group that sends more messages than this without a cause is in a loop.
const SETTLE_MAX: usize = 3000;

pub fn id(node: usize) -> NodeId {
    NodeId(node as u64)
}

fn hash_of(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Letter {
    pub from: usize,
    pub to: usize,
    pub message: RaftMessage<Item>,
}

impl Letter {
    pub fn is_within(&self, nodes: &[usize]) -> bool {
        nodes.contains(&self.from) && nodes.contains(&self.to)
    }

    pub fn is_snapshot(&self) -> bool {
        matches!(self.message, RaftMessage::Install { .. })
    }

    pub fn is_of_election(&self) -> bool {
        let is_entries = matches!(
            self.message,
            RaftMessage::Append(_) | RaftMessage::Appended(_)
        );
        !is_entries && !self.is_snapshot()
    }
}

/// What a node does by itself after each step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Pace {
    /// The node writes, stores, applies and sends.
    Quick,
    /// The node applies and sends, but does not write or store.
    SlowDisk,
    /// The node does nothing by itself.
    Idle,
}

/// What a crash takes besides the memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    Nothing,
    /// The last stored entries, this many.
    Entries(u64),
    /// The log and what was applied.
    RaftLog,
    /// The term and the vote too.
    Disk,
}

/// What can happen to one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    Receive(Arc<Letter>),
    Campaign,
    /// Proposes an item of this many bytes.
    Propose(usize),
    /// Makes a learner a voter, or a voter a learner.
    Toggle(usize),
    HandOver(usize),
    /// Sends heartbeats, and one to the named node even if no answer is awaited from it.
    Beat(Option<usize>),
    Doubt,
    LoseLeader,
    Reach(usize, bool),
    Compact,
    Crash(Loss),
    /// Begins or ends forcing the log to its [`Volume`].
    ToggleForcing,
    SnapshotVolume,
    Reboot,
    /// A reboot with the snapshot of the volume.
    Restore,
    Write,
    /// The oldest write reaches the disk.
    Store,
    Apply,
    Send,
}

/// What must happen in some schedule. Otherwise the rules could hold because nothing happens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    Elected,
    LeaderCommits,
    FollowerCommitsFirst,
    AppliedBeforeStored,
    Replaced,
    Installed,
    VotersChanged,
    NewIncarnationVotes,
    TookOver,
}

/// A log, and how far it is applied.
pub type Image = (RaftLog<Item>, u64);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    pub raft: Raft<Item>,
    pub pace: Pace,
    hard: HardState,
    disk: Arc<Image>,
    writes: VecDeque<Arc<Image>>,
    volume: Option<Volume>,
    /// The incarnation that [`RebootRule::CatchUp`] gives back.
    former: Option<u64>,
}

/// Nodes and letters are shared between worlds, and hashed once.
#[derive(Clone, Debug)]
pub struct World {
    nodes: Vec<(Arc<Node>, Option<u64>)>,
    letters: Vec<(Arc<Letter>, u64)>,
    pub history: Arc<History>,
    proposed: u32,
    fault: Option<RaftFault>,
    pub broken: Option<Rule>,
    /// A bit for each [`Witness`].
    pub seen: u16,
}

impl World {
    /// `A` has founded a group, and knows the other nodes.
    pub fn founded(nodes: usize, fault: Option<RaftFault>) -> Self {
        let node = |me| {
            let mut raft = match me {
                A => Raft::founding(id(me), 0, false),
                _ => Raft::joining(id(me), 0),
            };
            raft.inject(fault);
            raft.set_peers((0..nodes).map(|node| (id(node), true)).collect());
            let node = Node {
                pace: Pace::Quick,
                hard: raft.hard(),
                disk: Arc::new((raft.log().clone(), raft.applied())),
                writes: VecDeque::new(),
                volume: None,
                former: None,
                raft,
            };
            (Arc::new(node), None)
        };
        Self {
            nodes: (0..nodes).map(node).collect(),
            letters: Vec::new(),
            history: Arc::default(),
            proposed: 0,
            fault,
            broken: None,
            seen: 0,
        }
    }

    /// `A` leads in term 1, the first nodes vote, and all have everything.
    pub fn settled(nodes: usize, voters: usize, fault: Option<RaftFault>) -> Self {
        let mut world = Self::founded(nodes, fault);
        world.step(A, Step::Campaign);
        world.settle(|_| true);
        for voter in 1..voters {
            world.step(A, Step::Toggle(voter));
            world.settle(|_| true);
        }
        assert_eq!(world.raft(A).log().voters().nodes.len(), voters);
        world.seen = 0;
        world
    }

    /// From now on, a stored entry is safe from a reboot only if it was forced.
    pub fn add_volumes(&mut self, rule: RebootRule) {
        for node in self.nodes() {
            let node = self.node_mut(node);
            node.volume = Some(Volume::new(rule, node.disk.clone()));
        }
    }

    pub fn nodes(&self) -> std::ops::Range<usize> {
        0..self.nodes.len()
    }

    pub fn node(&self, node: usize) -> &Node {
        &self.nodes[node].0
    }

    pub fn node_mut(&mut self, node: usize) -> &mut Node {
        let (node, hash) = &mut self.nodes[node];
        *hash = None;
        Arc::make_mut(node)
    }

    pub fn raft(&self, node: usize) -> &Raft<Item> {
        &self.node(node).raft
    }

    pub fn leads(&self, node: usize) -> bool {
        self.raft(node).followers().is_some()
    }

    pub fn letters(&self) -> impl ExactSizeIterator<Item = &Arc<Letter>> {
        self.letters.iter().map(|(letter, _)| letter)
    }

    pub fn take_letter(&mut self, at: usize) -> Arc<Letter> {
        self.letters.remove(at).0
    }

    pub fn lose(&mut self, is_lost: impl Fn(&Letter) -> bool) {
        self.letters.retain(|(letter, _)| !is_lost(letter));
    }

    pub fn has_seen(&self, witness: Witness) -> bool {
        self.seen & (1 << witness as u16) != 0
    }

    /// Tells worlds apart by all that bears on their future.
    pub fn fingerprint(&mut self) -> u64 {
        let mut sum = hash_of(&(&self.history, self.proposed, self.broken));
        for (node, hash) in &mut self.nodes {
            sum ^= *hash.get_or_insert_with(|| hash_of(node));
        }
        self.letters.iter().fold(sum, |sum, (_, hash)| sum ^ hash)
    }

    /// Delivers in order the letters that pass, also new ones, until there is none. Returns them.
    pub fn settle(&mut self, passes: impl Fn(&Letter) -> bool) -> Vec<Arc<Letter>> {
        let mut delivered = Vec::new();
        while let Some(at) = self.letters.iter().position(|(letter, _)| passes(letter)) {
            assert!(delivered.len() < SETTLE_MAX, "the messages do not end");
            let letter = self.take_letter(at);
            self.step(letter.to, Step::Receive(letter.clone()));
            delivered.push(letter);
        }
        delivered
    }

    /// The first of `nodes` holds an election among them. Returns whether it has won.
    pub fn elect(&mut self, nodes: &[usize]) -> bool {
        self.lose(Letter::is_of_election);
        self.step(nodes[0], Step::LoseLeader);
        // The first round may only tell it the term.
        for _ in 0..2 {
            self.step(nodes[0], Step::Campaign);
            self.settle(|letter| letter.is_of_election() && letter.is_within(nodes));
        }
        self.lose(Letter::is_of_election);
        self.leads(nodes[0])
    }

    /// The voters that [`Step::Toggle`] would make.
    pub fn toggled(&self, leader: usize, other: usize) -> Option<Voters> {
        let raft = self.raft(leader);
        let mut next = raft.log().voters().clone();
        if next.nodes.remove(&id(other)).is_none() {
            let known = raft.followers()?.get(&id(other));
            let incarnation = known.map_or(Some(raft.hard().incarnation), |it| it.incarnation());
            next.nodes.insert(id(other), incarnation?);
        }
        Some(next)
    }

    pub fn step(&mut self, node: usize, step: Step) {
        self.run(node, step);
        let pace = self.node(node).pace;
        if pace == Pace::Quick {
            self.run(node, Step::Write);
            while self.node(node).is_writing() {
                self.run(node, Step::Store);
            }
        }
        self.count_if_caught_up(node);
        if pace != Pace::Idle {
            while self.raft(node).next_to_apply().is_some() {
                self.run(node, Step::Apply);
            }
            self.run(node, Step::Send);
        }
        let all = self.nodes.iter().map(|(node, _)| &node.raft);
        self.broken = (self.broken).or_else(|| self.history.judge(self.raft(node), all));
    }

    /// [`RebootRule::CatchUp`] at its best: the node knows the leader's log as of this moment.
    fn count_if_caught_up(&mut self, at: usize) {
        let Node {
            raft, former, disk, ..
        } = self.node(at);
        if let Some((former, leader)) = former.zip(raft.leader())
            && self.raft(leader.0 as usize).log().last() == disk.0.last()
        {
            let node = self.node_mut(at);
            (node.raft.hard.incarnation, node.former) = (former, None);
        }
    }

    fn run(&mut self, at: usize, step: Step) {
        let (number, fault) = (self.proposed, self.fault);
        let next = match step {
            Step::Toggle(other) => self.toggled(at, other),
            _ => None,
        };
        let node = self.node_mut(at);
        let raft = &mut node.raft;
        match step {
            Step::Receive(letter) => self.receive(&letter),
            Step::Campaign => raft.campaign(),
            Step::Propose(bytes) => {
                raft.propose(Item { number, bytes });
                self.proposed += 1;
            }
            Step::Toggle(_) => _ = next.map(|next| raft.change_voters(next)),
            Step::HandOver(to) => _ = raft.hand_over(id(to)),
            Step::Beat(meant) => _ = raft.beat(|node| Some(node) == meant.map(id)),
            Step::Doubt => raft.doubt(),
            Step::LoseLeader => raft.lose_leader(),
            Step::Reach(other, is_reachable) => {
                let mut peers = raft.peers.clone();
                peers.insert(id(other), is_reachable);
                raft.set_peers(peers);
            }
            Step::Compact => raft.compact(u64::MAX),
            Step::Crash(loss) => node.crash(loss, fault),
            Step::ToggleForcing => node.volume.as_mut().unwrap().toggle_forcing(&node.disk),
            Step::SnapshotVolume => node.volume.as_mut().unwrap().take_snapshot(node.hard),
            Step::Reboot | Step::Restore => node.reboot(step == Step::Restore, fault),
            Step::Write => {
                let is_whole = node.write();
                self.require(Rule::WrittenLog, is_whole);
            }
            Step::Store => node.store(),
            Step::Apply => self.apply(at),
            Step::Send => self.send(at),
        }
        self.record(at);
    }

    fn receive(&mut self, letter: &Letter) {
        let raft = &mut self.node_mut(letter.to).raft;
        let (hard, commit, last) = (raft.hard(), raft.commit(), raft.log().last());
        let (base, was_leader) = (raft.log().base().position, raft.followers().is_some());
        raft.receive(id(letter.from), letter.message.clone());
        let is_kept = raft.commit() >= commit;
        let is_elected = !was_leader && raft.followers().is_some();
        let is_installed = raft.log().base().position != base;
        let is_replaced = !is_installed && raft.log().term_at(last.index) != Some(last.term);
        let has_stood = raft.hard().term > hard.term && raft.hard().vote == Some(raft.me);
        let is_asked = matches!(letter.message, RaftMessage::TakeOver { .. });
        self.require(Rule::SameEntries, is_kept);
        self.note(Witness::Elected, is_elected);
        self.note(Witness::Installed, is_installed);
        self.note(Witness::Replaced, is_replaced);
        self.note(Witness::TookOver, has_stood && is_asked);
    }

    fn apply(&mut self, node: usize) {
        let raft = self.raft(node);
        let Some((index, entry)) = raft.next_to_apply() else {
            return;
        };
        let is_same = index == raft.applied() + 1 && self.history.entry(index) == Some(entry);
        self.note(Witness::AppliedBeforeStored, index > raft.stored);
        self.require(Rule::SameEntries, is_same);
        self.node_mut(node).raft.mark_applied();
    }

    fn send(&mut self, from: usize) {
        let node = self.node_mut(from);
        node.raft.acknowledge(u64::MAX);
        let messages = node.raft.take_messages();
        // The hard state is stored as late as the contract allows.
        if !messages.is_empty() {
            node.hard = node.raft.hard();
        }
        for (NodeId(to), message) in messages {
            let to = to as usize;
            let letter = Letter { from, to, message };
            let hash = hash_of(&letter);
            if self.letters.iter().all(|(_, other)| *other != hash) {
                self.letters.push((Arc::new(letter), hash));
            }
        }
    }

    fn record(&mut self, node: usize) {
        let (raft, before) = (&self.nodes[node].0.raft, self.history.last().index);
        if !self.history.lags(raft) {
            return;
        }
        Arc::make_mut(&mut self.history).record(raft);
        let last = self.history.last().index;
        let voters = self.history.voters_at(last);
        let is_changed = voters != self.history.voters_at(before);
        let is_new = voters.is_some_and(|it| it.nodes.values().any(|of| *of > 0));
        let leads = self.leads(node);
        self.note(Witness::LeaderCommits, last > before && leads);
        self.note(Witness::FollowerCommitsFirst, last > before && !leads);
        self.note(Witness::VotersChanged, is_changed);
        self.note(Witness::NewIncarnationVotes, is_new);
    }

    fn note(&mut self, witness: Witness, is_seen: bool) {
        self.seen |= u16::from(is_seen) << witness as u16;
    }

    fn require(&mut self, rule: Rule, holds: bool) {
        self.broken = self.broken.or((!holds).then_some(rule));
    }
}

impl Node {
    pub fn is_writing(&self) -> bool {
        !self.writes.is_empty()
    }

    pub fn has_unwritten(&self) -> bool {
        self.raft.unwritten().next().is_some() || self.raft.log().base() != self.written().base()
    }

    fn written(&self) -> &RaftLog<Item> {
        &self.writes.back().unwrap_or(&self.disk).0
    }

    /// Returns whether the earlier writes and this one make up the log.
    fn write(&mut self) -> bool {
        if !self.has_unwritten() {
            return true;
        }
        let log = self.raft.log();
        let first = self.raft.unwritten().next().map(|(index, _)| index);
        let is_whole = (log.after(0))
            .take_while(|(index, _)| Some(*index) != first)
            .all(|(index, entry)| self.written().get(index) == Some(entry));
        let image = (log.clone(), self.raft.applied());
        self.writes.push_back(Arc::new(image));
        self.raft.mark_written() == self.written().last() && is_whole
    }

    fn store(&mut self) {
        if let Some(image) = self.writes.pop_front() {
            self.raft.mark_stored(image.0.last());
            if let Some(volume) = &mut self.volume {
                volume.store(&image);
            }
            self.disk = image;
        }
    }

    fn reboot(&mut self, is_restored: bool, fault: Option<RaftFault>) {
        let (volume, unused) = (self.volume.as_mut().unwrap(), self.hard.incarnation + 1);
        if is_restored {
            self.hard = volume.restore().unwrap_or(self.hard);
        }
        let ((image, is_whole), rule) = (volume.boot(), volume.rule());
        self.disk = image;
        self.crash(Loss::Nothing, fault);
        if !is_whole {
            self.former = (rule == RebootRule::CatchUp).then_some(self.hard.incarnation);
            self.raft.forget(unused);
            self.hard = self.raft.hard();
        }
    }

    fn crash(&mut self, loss: Loss, fault: Option<RaftFault>) {
        let (me, peers) = (self.raft.me, self.raft.peers.clone());
        let (mut log, applied) = Image::clone(&self.disk);
        if let Loss::Entries(count) = loss {
            let kept = log.last().index.saturating_sub(count);
            log.truncate(kept.max(log.base().position.index));
        }
        let incarnation = self.hard.incarnation + 1;
        self.raft = match loss {
            Loss::Disk => Raft::joining(me, incarnation),
            _ => Raft::new(me, self.hard, log, applied),
        };
        self.raft.inject(fault);
        self.raft.set_peers(peers);
        match loss {
            Loss::Nothing | Loss::Disk => {}
            Loss::Entries(_) => self.raft.forget(incarnation),
            Loss::RaftLog => self.raft.forget_all(incarnation),
        }
        self.hard = self.raft.hard();
        self.disk = Arc::new((self.raft.log().clone(), self.raft.applied()));
        self.writes.clear();
    }
}
