//! The state of one node of a group, and what its driver does in any role.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use serde::{Deserialize, Serialize};

use crate::Raft;
use crate::fault::RaftFault;
use crate::leader::Follower;
use crate::log::{LogBase, LogEntry, LogPosition, RaftLog, Voters, Weighed};
use crate::message::RaftMessage;

/// What must be on the disk before any message is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HardState {
    /// The greatest term that the node has heard of.
    pub term: u64,
    /// Whom it has voted for in that term.
    pub vote: Option<NodeId>,
    /// Names the time since the node last may have lost entries.
    pub incarnation: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum RaftRole {
    /// With what the leader has told, if one is known.
    Follower(Option<Following>),
    /// With the incarnations that would vote for this node.
    PreCandidate(BTreeSet<(NodeId, u64)>),
    /// With those that have.
    Candidate(BTreeSet<(NodeId, u64)>),
    Leader(Leading),
}

/// What a follower knows of the leader of its term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Following {
    pub(crate) leader: NodeId,
    /// The logs are the same up to this entry.
    pub(crate) matched: u64,
    /// The last entry that the leader has stored, if it and this node are a majority.
    pub(crate) with_leader: u64,
    pub(crate) beat: u64,
    pub(crate) owes_answer: bool,
}

/// The state of a leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Leading {
    pub(crate) followers: BTreeMap<NodeId, Follower>,
    /// The index of its first entry.
    pub(crate) opening: u64,
    pub(crate) beat: u64,
    /// The beat that a majority must have answered before it is sure to lead.
    pub(crate) doubted: u64,
}

impl<D: Weighed> Raft<D> {
    /// A node with this stored state, which has applied the entries up to `applied`.
    ///
    /// That number must not have reached the disk before those entries did: older ones in their
    /// place would count as committed.
    pub fn new(me: NodeId, mut hard: HardState, log: RaftLog<D>, applied: u64) -> Self {
        // Entries may reach the disk before their term does, and be committed without a message.
        // No earlier leader may replace them.
        if hard.term < log.last().term {
            (hard.term, hard.vote) = (log.last().term, Some(me));
        }
        let (base, last) = (log.base().position.index, log.last().index);
        let applied = applied.clamp(base, last);
        Self {
            me,
            hard,
            log,
            role: RaftRole::Follower(None),
            peers: BTreeMap::new(),
            commit: applied,
            applied,
            written: last,
            stored: last,
            trim: 0,
            outbox: Vec::new(),
            #[cfg(any(test, feature = "testing"))]
            fault: None,
        }
    }

    /// A node that has no log yet. It gets one from a leader.
    pub fn joining(me: NodeId, incarnation: u64) -> Self {
        let hard = HardState {
            incarnation,
            ..HardState::default()
        };
        Self::new(me, hard, RaftLog::of(LogBase::default(), []), 0)
    }

    /// The first and only voter of a new group.
    pub fn founding(me: NodeId, incarnation: u64, is_pinned: bool) -> Self {
        let nodes = BTreeMap::from([(me, incarnation)]);
        Self::beginning(me, incarnation, Voters { nodes, is_pinned })
    }

    /// A node of a new group whose first voters are agreed on. Its log begins after an entry that
    /// nobody has, so that all who come later begin with a snapshot.
    pub fn beginning(me: NodeId, incarnation: u64, voters: Voters) -> Self {
        let position = LogPosition { term: 0, index: 1 };
        let hard = Self::joining(me, incarnation).hard;
        Self::new(me, hard, RaftLog::of(LogBase { position, voters }, []), 0)
    }

    /// The term, the vote and the incarnation.
    pub fn hard(&self) -> HardState {
        self.hard
    }

    /// The log.
    pub fn log(&self) -> &RaftLog<D> {
        &self.log
    }

    /// The last entry that is known to be committed.
    pub fn commit(&self) -> u64 {
        self.commit
    }

    /// The last entry that the driver has applied.
    pub fn applied(&self) -> u64 {
        self.applied
    }

    /// The last entry that all nodes are known to have applied.
    pub fn applied_by_all(&self) -> u64 {
        self.trim.min(self.applied)
    }

    /// The leader of the present term, if it is known.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            RaftRole::Follower(following) => following.as_ref().map(|known| known.leader),
            RaftRole::Leader(_) => Some(self.me),
            RaftRole::PreCandidate(_) | RaftRole::Candidate(_) => None,
        }
    }

    /// Whether its own log names this node as a voter, perhaps in an incarnation that is gone.
    pub fn is_named(&self) -> bool {
        self.log.voters().nodes.contains_key(&self.me)
    }

    /// Whether this node votes, by its own log.
    pub fn is_voter(&self) -> bool {
        self.log.voters().has(self.me, self.hard.incarnation)
    }

    /// Sets the other nodes that get the log, and whether each can be reached. A node that may
    /// have started again must be unreachable in between: a leader then asks it what it has.
    pub fn set_peers(&mut self, mut peers: BTreeMap<NodeId, bool>) {
        peers.remove(&self.me);
        let before = std::mem::replace(&mut self.peers, peers);
        let last = self.log.last().index;
        if let RaftRole::Leader(leading) = &mut self.role {
            let followers = &mut leading.followers;
            followers.retain(|node, _| self.peers.contains_key(node));
            for (node, is_reachable) in &self.peers {
                let follower = followers.entry(*node).or_insert(Follower::after(last));
                if *is_reachable && before.get(node) != Some(&true) {
                    follower.reach_again(last, &mut leading.beat);
                }
            }
        }
    }

    /// Knows no leader any more. A leader steps down.
    pub fn lose_leader(&mut self) {
        self.role = RaftRole::Follower(None);
    }

    /// Goes on as another incarnation, because stored entries may be lost.
    pub fn forget(&mut self, incarnation: u64) {
        if !self.breaks(RaftFault::KeepIncarnation) {
            self.hard.incarnation = incarnation;
        }
        self.outbox.clear();
        self.lose_leader();
    }

    /// Replaces the log. With an empty base, the node needs a snapshot.
    pub(crate) fn restart_log(&mut self, base: LogBase) {
        let index = base.position.index;
        self.log = RaftLog::of(base, []);
        (self.commit, self.applied, self.written) = (index, index, index);
        (self.stored, self.trim) = (0, 0);
    }

    /// The same as [`forget`](Self::forget), where what was applied may be lost too.
    pub fn forget_all(&mut self, incarnation: u64) {
        self.forget(incarnation);
        self.restart_log(LogBase::default());
    }

    /// The entries that are to be written. They replace all stored ones from the first of them on.
    pub fn unwritten(&self) -> impl Iterator<Item = (u64, &LogEntry<D>)> {
        self.log.after(self.written)
    }

    /// All entries are being written. Returns what to [report](Self::mark_stored) when that is done.
    pub fn mark_written(&mut self) -> LogPosition {
        self.written = self.log.last().index;
        self.log.last()
    }

    /// The entries up to this one are stored.
    pub fn mark_stored(&mut self, last: LogPosition) {
        let is_news = self.stored < last.index && last.index <= self.written;
        if !is_news || self.log.term_at(last.index) != Some(last.term) {
            return;
        }
        self.stored = last.index;
        self.commit_as_leader();
        self.commit_with_leader();
        if let RaftRole::Follower(Some(following)) = &mut self.role {
            following.owes_answer = true;
        }
    }

    /// The driver has learned by other means that this entry is committed.
    pub fn hear_of_commit(&mut self, entry: LogPosition) {
        if self.log.term_at(entry.index) == Some(entry.term) {
            self.commit = self.commit.max(entry.index);
        }
    }

    /// The next committed entry, with its index.
    pub fn next_to_apply(&self) -> Option<(u64, &LogEntry<D>)> {
        let next = self.log.after(self.applied).next();
        next.filter(|(index, _)| *index <= self.commit)
    }

    /// The entry that [`next_to_apply`](Self::next_to_apply) gave was applied.
    pub fn mark_applied(&mut self) {
        self.applied = self.commit.min(self.applied.saturating_add(1));
        if let RaftRole::Follower(Some(following)) = &mut self.role {
            following.owes_answer = true;
        }
    }

    /// Drops the entries up to `index`, as far as they are applied and stored.
    pub fn compact(&mut self, index: u64) {
        self.log.compact(index.min(self.applied).min(self.stored));
    }

    /// Handles a message. A driver that is content with its leader does not pass pre-votes on.
    pub fn receive(&mut self, from: NodeId, message: RaftMessage<D>) {
        if from == self.me || !message.is_possible() {
            return;
        }
        if let Some(term) = message.term()
            && !self.meet_term(from, term)
        {
            return;
        }
        match message {
            RaftMessage::PreVote { term, last } => self.answer_pre_vote(from, term, last),
            RaftMessage::PreVoted { term, incarnation } => {
                self.count_pre_vote(term, (from, incarnation));
            }
            RaftMessage::Vote { last, .. } => self.answer_vote(from, last),
            RaftMessage::Voted {
                last, incarnation, ..
            } => self.count_vote(last, (from, incarnation)),
            RaftMessage::Outdated { .. } => {}
            RaftMessage::Append(append) => self.append(from, append),
            RaftMessage::Appended(answer) => self.appended(from, answer),
            RaftMessage::Install { base, .. } => self.install(from, base),
            RaftMessage::TakeOver { .. } => self.stand(),
        }
    }

    /// Adopts a later term. Returns whether the sender's term is the present one.
    pub(crate) fn meet_term(&mut self, from: NodeId, term: u64) -> bool {
        if term > self.hard.term {
            (self.hard.term, self.hard.vote) = (term, None);
            self.lose_leader();
        } else if term < self.hard.term {
            let term = self.hard.term;
            self.outbox.push((from, RaftMessage::Outdated { term }));
        }
        term == self.hard.term
    }

    /// The messages to send, each with its receiver.
    pub fn take_messages(&mut self) -> Vec<(NodeId, RaftMessage<D>)> {
        self.replicate();
        std::mem::take(&mut self.outbox)
    }

    /// Makes this mistake from now on.
    #[cfg(any(test, feature = "testing"))]
    pub fn inject(&mut self, fault: Option<RaftFault>) {
        self.fault = fault;
    }

    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn breaks(&self, fault: RaftFault) -> bool {
        self.fault == Some(fault)
    }

    /// Outside of tests no rule is broken.
    #[cfg(not(any(test, feature = "testing")))]
    pub(crate) const fn breaks(&self, _: RaftFault) -> bool {
        false
    }
}
