//! Fetches everything that the other members had when a backup began.
//!
//! A write is acknowledged when enough replicas have it, and this node need not be one of them. So
//! before a backup it compares itself with every reachable member by the usual messages, and
//! fetches what differs.
//!
//! Answers do not say to which question they belong. They come in the order of the questions, and
//! at most two of a kind were on their way at the start: one for the comparison that always runs,
//! and one for another backup. So the third answer belongs to a question that was asked later, and
//! covers everything that the peer had at the start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;

/// Number of answers until one surely belongs to a question that was asked after the start.
const ANSWERS: u8 = 3;

/// How long to wait without progress before the remaining peers are given up. A pull waits as long
/// for an answer.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// How long to wait for an answer before asking again: a message may have been dropped.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// A question to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CatchUpQuery {
    /// What differs?
    Compare(NodeId),
    /// What do you have of these that I lack?
    Fetch(NodeId, Vec<PartitionId>),
}

/// The progress with one peer.
#[derive(Debug)]
enum PeerProgress {
    /// It is being compared; this many answers have come.
    Comparing(u8),
    /// These partitions are being fetched; this many answers are still to come.
    Fetching(BTreeMap<PartitionId, u8>),
}

/// Waits until this node has everything that its peers had when this was created.
#[derive(Debug)]
pub(crate) struct CatchUp {
    /// The peers that are not done.
    peers: BTreeMap<NodeId, PeerProgress>,
    /// Peers that were given up.
    unheard: BTreeSet<NodeId>,
    /// When an answer last came, and when a question was last asked.
    moved: Instant,
    asked: Instant,
}

impl CatchUp {
    /// Begins with `reachable` of `members`; ask the [`questions`](Self::questions).
    pub(crate) fn new(
        now: Instant,
        members: &BTreeSet<NodeId>,
        reachable: &BTreeSet<NodeId>,
    ) -> Self {
        let peers = reachable
            .iter()
            .map(|peer| (*peer, PeerProgress::Comparing(0)));
        Self {
            peers: peers.collect(),
            unheard: members.difference(reachable).copied().collect(),
            moved: now,
            asked: now,
        }
    }

    /// The peers that are not done.
    pub(crate) fn waiting(&self) -> Vec<NodeId> {
        self.peers.keys().copied().collect()
    }

    /// The peers that may have data which this node lacks.
    pub(crate) fn unheard(&self) -> &BTreeSet<NodeId> {
        &self.unheard
    }

    /// The questions for all peers that are not done.
    pub(crate) fn questions(&self) -> Vec<CatchUpQuery> {
        let questions = self.peers.iter().map(|(peer, step)| match step {
            PeerProgress::Comparing(_) => CatchUpQuery::Compare(*peer),
            PeerProgress::Fetching(left) => {
                CatchUpQuery::Fetch(*peer, left.keys().copied().collect())
            }
        });
        questions.collect()
    }

    /// `peer` reported which partitions differ.
    pub(crate) fn compared(
        &mut self,
        now: Instant,
        peer: NodeId,
        differing: impl IntoIterator<Item = PartitionId>,
    ) -> Option<CatchUpQuery> {
        let Some(PeerProgress::Comparing(answers)) = self.peers.get_mut(&peer) else {
            return None;
        };
        self.moved = now;
        *answers += 1;
        if *answers < ANSWERS {
            return Some(CatchUpQuery::Compare(peer));
        }
        let left: BTreeMap<_, _> = differing.into_iter().map(|id| (id, ANSWERS)).collect();
        if left.is_empty() {
            self.peers.remove(&peer);
            return None;
        }
        let question = CatchUpQuery::Fetch(peer, left.keys().copied().collect());
        self.peers.insert(peer, PeerProgress::Fetching(left));
        Some(question)
    }

    /// Data of a partition came from `peer`: `all` that it had, or a part of it.
    pub(crate) fn fetched(
        &mut self,
        now: Instant,
        peer: NodeId,
        id: PartitionId,
        all: bool,
    ) -> Option<CatchUpQuery> {
        let Some(PeerProgress::Fetching(left)) = self.peers.get_mut(&peer) else {
            return None;
        };
        let answers = left.get_mut(&id)?;
        self.moved = now;
        if !all {
            return None;
        }
        *answers -= 1;
        if *answers > 0 {
            return Some(CatchUpQuery::Fetch(peer, vec![id]));
        }
        left.remove(&id);
        if left.is_empty() {
            self.peers.remove(&peer);
        }
        None
    }

    /// Gives up peers that are unreachable or silent. Returns the questions to repeat.
    pub(crate) fn tick(&mut self, now: Instant, reachable: &BTreeSet<NodeId>) -> Vec<CatchUpQuery> {
        let stalled = now.since(self.moved) >= STALLED_AFTER;
        let is_lost = |peer: &NodeId, _: &mut PeerProgress| stalled || !reachable.contains(peer);
        let lost = self.peers.extract_if(.., is_lost);
        self.unheard.extend(lost.map(|(peer, _)| peer));
        if now.since(self.moved.max(self.asked)) < ASK_AGAIN_AFTER {
            return Vec::new();
        }
        self.asked = now;
        self.questions()
    }
}
