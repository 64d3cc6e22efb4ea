//! Fetches everything that the other members had when a backup began.
//!
//! A write may be acknowledged without this node: at `write=one`, in another region, or while this
//! node has no lease. So before a backup it asks every reachable member which writes that member
//! has, and waits for them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::clock::{DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Frontier, PeerMessage, View, WatermarkMessage, WriteWait};

/// How long to wait without progress before the remaining peers are given up. A pull waits as long
/// for an answer.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// How long to wait for an answer before asking again: a message may have been dropped.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Waits until this node has everything that its peers had when this was created.
#[derive(Debug)]
pub(crate) struct CatchUp {
    /// The id of the question to the peers.
    id: u64,
    /// The partitions that this node had at the start. The writes of other partitions are not awaited.
    partitions: BTreeSet<PartitionId>,
    /// The peers that are not done, with their writes once they have named them.
    peers: BTreeMap<NodeId, Option<WriteWait>>,
    /// Peers that were given up.
    unheard: BTreeSet<NodeId>,
    /// When an answer or rows last came, and when the question was last asked.
    moved: Instant,
    asked: Option<Instant>,
    ended: Option<Instant>,
}

impl CatchUp {
    pub(crate) fn new(
        now: Instant,
        id: u64,
        view: &View,
        partitions: BTreeSet<PartitionId>,
    ) -> Self {
        Self {
            id,
            partitions,
            peers: view.reachable.iter().map(|peer| (*peer, None)).collect(),
            unheard: &view.members - &view.reachable,
            moved: now,
            asked: None,
            ended: None,
        }
    }

    pub(crate) fn covers(&self, id: PartitionId) -> bool {
        self.partitions.contains(&id)
    }

    /// The peers that are not done.
    pub(crate) fn waiting(&self) -> Vec<NodeId> {
        self.peers.keys().copied().collect()
    }

    /// Since when no peer is waited for.
    pub(crate) fn ended(&self) -> Option<Instant> {
        self.ended
    }

    /// The peers that may have data which this node lacks.
    pub(crate) fn unheard(&self) -> &BTreeSet<NodeId> {
        &self.unheard
    }

    /// A peer has answered the question with this id.
    pub(crate) fn hear(&mut self, now: Instant, peer: NodeId, id: u64, writes: &Frontier) {
        if let Some(wait @ None) = self.peers.get_mut(&peer).filter(|_| id == self.id) {
            (*wait, self.moved) = (Some(WriteWait::new(now, writes.clone())), now);
        }
    }

    pub(crate) fn note_progress(&mut self, now: Instant) {
        self.moved = now;
    }

    /// Asks the peers, and gives up those that are unreachable or silent. Returns what to fetch from each.
    pub(crate) fn go_on(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        lacks: &dyn Fn(PartitionId, &DotSet) -> bool,
    ) -> Vec<(NodeId, Vec<PartitionId>)> {
        let (now, id, mut late) = (call.now().mono, self.id, Vec::new());
        let is_due = (self.asked).is_none_or(|at| now.since(at) >= ASK_AGAIN_AFTER);
        if is_due {
            self.asked = Some(now);
        }
        self.peers.retain(|peer, wait| {
            if wait.as_mut().is_some_and(|wait| wait.is_over(lacks)) {
                return false;
            }
            if now.since(self.moved) >= STALLED_AFTER || !view.reachable.contains(peer) {
                self.unheard.insert(*peer);
                return false;
            }
            if let Some(wait) = wait {
                late.push((
                    *peer,
                    wait.take_late(now, Duration::ZERO, ASK_AGAIN_AFTER, lacks),
                ));
            } else if is_due {
                let question = WatermarkMessage::Question { id, after: None };
                call.send(*peer, PeerMessage::Watermark(question));
            }
            true
        });
        self.ended = self.ended.or(self.peers.is_empty().then_some(now));
        late
    }
}
