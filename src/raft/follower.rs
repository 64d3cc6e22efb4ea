//! A follower takes the leader's entries and snapshots.

use netdb_core::clock::NodeId;

use crate::Raft;
use crate::fault::RaftFault;
use crate::log::{LogBase, LogPosition, Weighed};
use crate::message::{Append, AppendResult, Appended, RaftMessage};
use crate::state::RaftRole;

/// What a follower knows of the leader of its term.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Following {
    leader: NodeId,
    /// The index up to which this node's log is known to equal the leader's.
    matched: u64,
    /// The last entry that the leader has stored, if the leader and this node are a majority.
    with_leader: u64,
    beat: u64,
    owes_answer: bool,
}

impl<D: Weighed> Raft<D> {
    /// The leader of the present term, if it is known.
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            RaftRole::Follower(following) => following.as_ref().map(|known| known.leader),
            RaftRole::Leader(_) => Some(self.me),
            RaftRole::PreCandidate(_) | RaftRole::Candidate(_) => None,
        }
    }

    /// Notes that `from` leads in `term`, for a message that the driver will pass on later. Returns
    /// whether this node now follows `from`.
    pub fn hear_leader(&mut self, from: NodeId, term: u64) -> bool {
        from != self.me && self.meet_term(from, term) && self.following(from).is_some()
    }

    /// This node's state as a follower of `leader`, which has sent a message in the present term.
    /// None if the term has another leader.
    fn following(&mut self, leader: NodeId) -> Option<&mut Following> {
        if self.leader().is_none() {
            self.role = RaftRole::Follower(Some(Following {
                leader,
                ..Following::default()
            }));
        }
        match &mut self.role {
            RaftRole::Follower(Some(following)) if following.leader == leader => Some(following),
            _ => None,
        }
    }

    pub(crate) fn append(&mut self, from: NodeId, append: Append<D>) {
        let incarnation = self.hard.incarnation;
        let Some(following) = self.following(from) else {
            return;
        };
        following.beat = following.beat.max(append.beat);
        if let Some((_, stored)) = append.with_you.filter(|(of, _)| *of == incarnation) {
            following.with_leader = following.with_leader.max(stored);
        }
        let mut index = append.previous.index;
        if !self.has(append.previous) {
            return self.refuse(from, append.beat, index);
        }
        for entry in append.entries {
            index += 1;
            let term = entry.term;
            if self.has(LogPosition { term, index }) {
                continue;
            }
            if index <= self.commit {
                return self.refuse(from, append.beat, index);
            }
            self.log.truncate(index - 1);
            self.written = self.written.min(index - 1);
            self.stored = self.stored.min(index - 1);
            self.log.push(entry);
        }
        self.trim = self.trim.max(append.trim.min(index));
        self.commit = self.commit.max(append.commit.min(index));
        self.matches_up_to(index);
    }

    pub(crate) fn install(&mut self, from: NodeId, base: LogBase) {
        if self.following(from).is_none() {
            return;
        }
        let position = base.position;
        if !self.has(position) {
            self.restart_log(base);
        }
        self.commit = self.commit.max(position.index);
        self.matches_up_to(position.index);
    }

    /// Whether the log has this entry of the leader. Entries before the base count as present: they
    /// are committed, so the leader has the same ones.
    fn has(&self, entry: LogPosition) -> bool {
        entry.index < self.log.base().position.index
            || self.log.term_at(entry.index) == Some(entry.term)
    }

    /// Tells the leader that the log lacks its entry with this index.
    fn refuse(&mut self, leader: NodeId, beat: u64, index: u64) {
        // A leader that lacks a committed entry was elected by voters whose disks were restored to
        // an earlier state. This node then drops its log; what it has applied stays.
        if index <= self.commit {
            self.restart_log(LogBase::default());
            self.lose_leader();
        }
        let last = self.log.last().index;
        let after = if last < index { last } else { self.commit };
        self.answer(leader, beat, AppendResult::Lacks { after });
    }

    fn matches_up_to(&mut self, index: u64) {
        if let RaftRole::Follower(Some(following)) = &mut self.role {
            following.matched = following.matched.max(index);
            following.owes_answer = true;
        }
        self.commit_with_leader();
    }

    /// Makes a follower answer its leader at the next [`acknowledge`](Self::acknowledge).
    pub(crate) fn owe_answer(&mut self) {
        if let RaftRole::Follower(Some(following)) = &mut self.role {
            following.owes_answer = true;
        }
    }

    /// Commits what this node and the leader have stored, if they are a majority. As on the leader,
    /// only an entry of the present term is committed by counting.
    pub(crate) fn commit_with_leader(&mut self) {
        if let RaftRole::Follower(Some(following)) = &self.role {
            let index = (self.stored.min(following.matched)).min(following.with_leader);
            if self.log.term_at(index) == Some(self.hard.term)
                || self.breaks(RaftFault::FollowerCountsEarlierTerm)
            {
                self.commit = self.commit.max(index);
            }
        }
    }

    /// Tells the leader what is stored and applied, if an answer is due. One answer serves for all
    /// messages since the previous answer. The entries after `kept` are reported as applied only by a
    /// later answer, because the driver may still lose their effects.
    pub fn acknowledge(&mut self, kept: u64) {
        let RaftRole::Follower(Some(following)) = &mut self.role else {
            return;
        };
        if following.owes_answer {
            following.owes_answer = kept < self.applied;
            let result = AppendResult::Has {
                stored: self.stored.min(following.matched),
                applied: self.applied.min(kept).min(following.matched),
            };
            let (leader, beat) = (following.leader, following.beat);
            self.answer(leader, beat, result);
        }
    }

    fn answer(&mut self, leader: NodeId, beat: u64, result: AppendResult) {
        let answer = Appended {
            term: self.hard.term,
            incarnation: self.hard.incarnation,
            beat,
            result,
        };
        self.outbox.push((leader, RaftMessage::Appended(answer)));
    }
}
