//! When to compare with which peer, and what to fetch next.
//!
//! A node compares itself once per interval with one random reachable peer. It also compares at
//! once with a peer that has just become reachable, and with a peer for which a push was dropped.
//! Partitions that differ are *pulled*: the pull of a partition stays with one peer until that peer
//! has nothing more. Only a few pulls run at once, which bounds the memory on both sides.
//! The partitions for which clients wait are pulled first, and the peers get equal shares of the rest.
//!
//! A node compares itself with the peers in other regions in turn. It does so less often while the
//! comparisons find many differences, because under load those are only writes on their way. A
//! partition that also differs from a peer in the same region is first pulled from that peer.
//!
//! A pull from a peer that has fallen silent makes way for other pulls, because requests may wait for
//! those. A pull without progress is given up after a timeout; the next comparison finds the difference
//! again. Data is safe even if everything in this module fails.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Machine, Now};
use netdb_core::placement::PartitionId;
use rand::rngs::SmallRng;
use rand::seq::SliceRandom;
use rand::{Rng, RngExt};

/// This many times more pulls run over links to other regions, because each pull there mostly
/// waits.
const FAR_PULLS_FACTOR: usize = 4;

/// For each this many pulls that a comparison with a far peer causes, the next such comparison
/// waits one interval, up to `FAR_PAUSE_MAX` intervals.
const FAR_PULLS_PER_INTERVAL: u32 = 16;
const FAR_PAUSE_MAX: u32 = 30;

/// Settings of the synchronizer.
#[derive(Clone, Debug)]
pub struct SyncParams {
    /// Time between two comparisons with a random peer. A shorter interval repairs sooner; each
    /// comparison costs a few dozen bytes.
    pub interval: Duration,
    /// A pull that made no progress for this long is given up.
    pub pull_timeout: Duration,
    /// Partitions pulled at the same time. Each may have one delta or chunk in flight.
    pub pulls_max: usize,
}

impl Default for SyncParams {
    fn default() -> Self {
        Self {
            interval: Duration::from_secs(1),
            pull_timeout: Duration::from_secs(5),
            pulls_max: 8,
        }
    }
}

/// One partition to fetch from one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pull {
    /// The partition.
    pub partition: PartitionId,
    /// The peer.
    pub peer: NodeId,
    /// Whether the peer should fetch from this node in return.
    pub mutual: bool,
}

/// An event for the synchronizer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// All peers that are reachable now.
    Reachable(BTreeSet<NodeId>),
    /// The peers that have stopped answering, although their links may be open.
    Late(BTreeSet<NodeId>),
    /// A push to this peer was dropped; compare soon.
    PushDropped(NodeId),
    /// This node and the peer have the same data.
    Same(NodeId),
    /// These partitions differ from this peer's.
    Differ {
        /// The peer.
        peer: NodeId,
        /// The partitions.
        partitions: Vec<PartitionId>,
        /// Whether the peer should fetch from this node in return.
        mutual: bool,
    },
    /// A client waits for this partition.
    Urgent(PartitionId),
    /// Data for a pull has arrived.
    Progress {
        /// The peer that sent it.
        peer: NodeId,
        /// The partition.
        partition: PartitionId,
        /// Number of keys in the data.
        keys: u64,
        /// When the next request to the peer is due.
        next: Instant,
    },
    /// A pull has ended: the peer has nothing more, or cannot continue.
    Done {
        /// The peer.
        peer: NodeId,
        /// The partition.
        partition: PartitionId,
    },
}

/// An action for the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Send this node's root hash to this peer.
    Compare(NodeId),
    /// Send this node's digest of the partition to the peer.
    Pull(Pull),
    /// All partitions that differed from this peer's have been fetched.
    Finished(NodeId, FetchTotals),
}

/// What was fetched from one peer since this node was last in sync with it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchTotals {
    /// Partitions fetched.
    pub partitions: u64,
    /// Keys fetched.
    pub keys: u64,
}

#[derive(Debug)]
struct Active {
    peer: NodeId,
    deadline: Instant,
    has_progress: bool,
}

/// Decides when to compare with which peer and what to fetch next.
#[derive(Debug)]
pub struct Synchronizer {
    params: SyncParams,
    rng: SmallRng,
    reachable: BTreeSet<NodeId>,
    late: BTreeSet<NodeId>,
    /// Peers to compare with at the next opportunity.
    soon: BTreeSet<NodeId>,
    next_round: Instant,
    /// The members of other regions, the last of them that this node compared itself with, and when
    /// the next such comparison may begin.
    far: BTreeSet<NodeId>,
    last_far: NodeId,
    next_far_round: Instant,
    /// The pulls from near and from far peers, in their order. Bounded: one per partition and peer.
    queues: [VecDeque<Pull>; 2],
    queued: BTreeSet<(PartitionId, NodeId)>,
    /// The partitions whose next pull has been moved to the front of its queue.
    urgent: BTreeSet<PartitionId>,
    active: BTreeMap<PartitionId, Active>,
    tallies: BTreeMap<NodeId, FetchTotals>,
    /// Peers with which this node has been in sync since it started or last lost data. Bounded by
    /// the number of members in that time.
    even: BTreeSet<NodeId>,
    /// The peers with which this node has been in sync since they last became reachable.
    in_step: BTreeSet<NodeId>,
    outputs: VecDeque<Output>,
}

impl Synchronizer {
    /// A synchronizer that knows no peer yet.
    pub fn new(params: SyncParams, rng: SmallRng, now: Now) -> Self {
        Self {
            next_round: now.mono + params.interval,
            params,
            rng,
            reachable: BTreeSet::new(),
            late: BTreeSet::new(),
            soon: BTreeSet::new(),
            far: BTreeSet::new(),
            last_far: NodeId(0),
            next_far_round: now.mono,
            queues: Default::default(),
            queued: BTreeSet::new(),
            urgent: BTreeSet::new(),
            active: BTreeMap::new(),
            tallies: BTreeMap::new(),
            even: BTreeSet::new(),
            in_step: BTreeSet::new(),
            outputs: VecDeque::new(),
        }
    }

    /// Changes the time between two rounds. A shorter one also applies to the next round.
    pub fn set_interval(&mut self, now: Now, interval: Duration) {
        self.params.interval = interval;
        self.next_round = self.next_round.min(now.mono + interval);
    }

    /// Sets the members of other regions.
    pub fn set_far(&mut self, far: BTreeSet<NodeId>) {
        self.far = far;
    }

    fn pause_far_rounds(&mut self, now: Instant, pulls: usize) {
        let pause =
            self.params.interval * (pulls as u32 / FAR_PULLS_PER_INTERVAL).min(FAR_PAUSE_MAX);
        self.next_far_round = self.next_far_round.max(now + pause);
    }

    /// Whether this node, since it started, has been in sync with at least one peer.
    pub fn is_caught_up(&self) -> bool {
        !self.even.is_empty()
    }

    /// Whether this node, since it started, has been in sync with this peer.
    pub fn has_been_even_with(&self, peer: NodeId) -> bool {
        self.even.contains(&peer)
    }

    /// Whether this node has fetched what each reachable peer wrote while it was out of reach.
    pub fn is_in_step(&self) -> bool {
        self.reachable.is_subset(&self.in_step)
    }

    /// This node has lost data: it no longer counts as in sync with any peer, and compares with
    /// every reachable peer soon.
    pub fn fall_back(&mut self) {
        self.even.clear();
        self.in_step.clear();
        self.soon.clone_from(&self.reachable);
    }

    /// Number of running and waiting pulls.
    pub fn backlog(&self) -> usize {
        self.active.len() + self.queued.len()
    }

    fn reachable_changed(&mut self, reachable: BTreeSet<NodeId>) {
        self.soon.retain(|peer| reachable.contains(peer));
        self.soon.extend(reachable.difference(&self.reachable));
        for queue in &mut self.queues {
            queue.retain(|pull| reachable.contains(&pull.peer));
        }
        self.queued.retain(|(_, peer)| reachable.contains(peer));
        self.urgent.clear();
        self.active
            .retain(|_, active| reachable.contains(&active.peer));
        self.tallies.retain(|peer, _| reachable.contains(peer));
        self.in_step.retain(|peer| reachable.contains(peer));
        self.reachable = reachable;
    }

    fn enqueue(&mut self, pull: Pull) {
        let running = self.active.get(&pull.partition);
        if !self.reachable.contains(&pull.peer) || running.is_some_and(|a| a.peer == pull.peer) {
            return;
        }
        if self.queued.insert((pull.partition, pull.peer)) {
            self.queues[usize::from(self.far.contains(&pull.peer))].push_back(pull);
        }
    }

    /// Moves the waiting pulls of a partition behind those that are urgent already.
    fn prioritize(&mut self, partition: PartitionId) {
        if self.queued.iter().any(|(id, _)| *id == partition) && self.urgent.insert(partition) {
            let can_wait = |pull: &Pull| !self.urgent.contains(&pull.partition);
            for queue in &mut self.queues {
                queue.make_contiguous().sort_by_key(can_wait);
            }
        }
    }

    /// Whether a pull can start now. A partition is pulled from one peer at a time, so the next peer is
    /// asked only for what the first did not have.
    fn can_start(&self, pull: &Pull) -> bool {
        let Pull {
            partition, peer, ..
        } = *pull;
        let has_neighbour = || {
            let mut others =
                (self.queued).range((partition, NodeId(0))..=(partition, NodeId(u64::MAX)));
            others.any(|(_, other)| !self.far.contains(other) && !self.late.contains(other))
        };
        !(self.active.contains_key(&partition)
            || self.late.contains(&peer)
            || self.far.contains(&peer) && has_neighbour())
    }

    /// The place of the next pull in a queue: an urgent pull, or else the first pull from a peer with the fewest
    /// running ones. Leases and decisions wait for the few writes of one peer, and must not wait for the
    /// backlog of another.
    fn next_to_start(&self, queue: &VecDeque<Pull>) -> Option<usize> {
        let mut best = None;
        for (at, pull) in (queue.iter().enumerate()).filter(|(_, pull)| self.can_start(pull)) {
            let running = self
                .active
                .values()
                .filter(|of| of.peer == pull.peer)
                .count();
            if running == 0 || self.urgent.contains(&pull.partition) {
                return Some(at);
            }
            if best.is_none_or(|(fewest, _)| running < fewest) {
                best = Some((running, at));
            }
        }
        best.map(|(_, at)| at)
    }

    /// Starts waiting pulls up to the limit.
    fn start_pulls(&mut self, now: Instant, is_far: bool) {
        let running = self
            .active
            .values()
            .filter(|active| self.far.contains(&active.peer) == is_far);
        let most = self.params.pulls_max * if is_far { FAR_PULLS_FACTOR } else { 1 };
        let (mut room, queue) = (most.saturating_sub(running.count()), usize::from(is_far));
        while room > 0
            && let Some(at) = self.next_to_start(&self.queues[queue])
            && let Some(pull) = self.queues[queue].remove(at)
        {
            let Pull {
                partition, peer, ..
            } = pull;
            room -= 1;
            self.urgent.remove(&partition);
            self.queued.remove(&(partition, peer));
            let deadline = now + self.params.pull_timeout;
            self.active.insert(
                partition,
                Active {
                    peer,
                    deadline,
                    has_progress: false,
                },
            );
            self.tallies.entry(peer).or_default().partitions += 1;
            self.outputs.push_back(Output::Pull(pull));
        }
    }

    /// Queues the pulls from late peers again, if others wait. A pull with progress stays: it may be a
    /// full sync, which another peer would begin anew.
    fn make_way(&mut self) {
        if self.late.is_empty() || self.queued.iter().all(|(_, peer)| self.late.contains(peer)) {
            return;
        }
        let is_stuck = |_: &_, of: &mut Active| !of.has_progress && self.late.contains(&of.peer);
        for (partition, Active { peer, .. }) in Vec::from_iter(self.active.extract_if(.., is_stuck))
        {
            self.enqueue(Pull {
                partition,
                peer,
                mutual: false,
            });
        }
    }

    fn finish_if_even(&mut self, peer: NodeId) {
        let busy = self.active.values().any(|active| active.peer == peer)
            || self.queues.iter().flatten().any(|pull| pull.peer == peer);
        if !busy && let Some(tally) = self.tallies.remove(&peer) {
            self.even.insert(peer);
            self.in_step.insert(peer);
            self.outputs.push_back(Output::Finished(peer, tally));
        }
    }

    fn compare_when_due(&mut self, now: Instant) {
        let soon = std::mem::take(&mut self.soon);
        self.outputs.extend(soon.into_iter().map(Output::Compare));
        if self.next_round > now {
            return;
        }
        // Jitter keeps nodes that started together from comparing in step.
        let jitter = self.rng.random_range(0.9..1.1);
        self.next_round = now + self.params.interval.mul_f64(jitter);
        let (far, near): (Vec<NodeId>, Vec<NodeId>) =
            self.reachable.iter().partition(|id| self.far.contains(id));
        if !near.is_empty() {
            let index = (self.rng.next_u64() % near.len() as u64) as usize;
            self.outputs
                .extend(near.get(index).copied().map(Output::Compare));
        }
        let next = far.iter().find(|id| **id > self.last_far).or(far.first());
        if let Some(peer) = next.filter(|_| self.next_far_round <= now) {
            self.last_far = *peer;
            self.outputs.push_back(Output::Compare(*peer));
        }
    }
}

impl Machine for Synchronizer {
    type Input = Input;
    type Output = Output;

    fn handle(&mut self, now: Now, input: Input) {
        match input {
            Input::Reachable(reachable) => self.reachable_changed(reachable),
            Input::Late(late) => self.late = late,
            Input::PushDropped(peer) => {
                if self.reachable.contains(&peer) {
                    self.soon.insert(peer);
                }
                // Wait for the next timeout, so that many dropped pushes cause only one comparison.
                return;
            }
            Input::Same(peer) => {
                if self.reachable.contains(&peer) {
                    self.even.insert(peer);
                    self.in_step.insert(peer);
                }
            }
            Input::Differ {
                peer,
                mut partitions,
                mutual,
            } => {
                if self.far.contains(&peer) {
                    // Nodes of this region that lack the same partitions then fetch different ones
                    // from the far peer, and the rest from each other.
                    partitions.shuffle(&mut self.rng);
                    self.pause_far_rounds(now.mono, if mutual { partitions.len() } else { 0 });
                }
                for partition in partitions {
                    self.enqueue(Pull {
                        partition,
                        peer,
                        mutual,
                    });
                }
            }
            Input::Urgent(partition) => self.prioritize(partition),
            Input::Progress {
                peer,
                partition,
                keys,
                next,
            } => {
                let active = self.active.get_mut(&partition);
                if let Some(active) = active.filter(|active| active.peer == peer) {
                    active.deadline = next + self.params.pull_timeout;
                    active.has_progress = true;
                    self.tallies.entry(peer).or_default().keys += keys;
                }
            }
            Input::Done { peer, partition } => {
                if self.active.get(&partition).is_some_and(|a| a.peer == peer) {
                    self.active.remove(&partition);
                    self.finish_if_even(peer);
                }
            }
        }
        self.handle_timeout(now);
    }

    fn handle_timeout(&mut self, now: Now) {
        let is_stalled = |_: &PartitionId, active: &mut Active| active.deadline <= now.mono;
        for (_, stalled) in self.active.extract_if(.., is_stalled) {
            // Not in sync with this peer: forget the tally. The next comparison starts again.
            self.tallies.remove(&stalled.peer);
        }
        self.compare_when_due(now.mono);
        self.make_way();
        self.start_pulls(now.mono, false);
        self.start_pulls(now.mono, true);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let stalled = self.active.values().map(|active| active.deadline).min();
        Some(stalled.map_or(self.next_round, |at| at.min(self.next_round)))
    }

    fn poll_output(&mut self) -> Option<Output> {
        self.outputs.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use rand::SeedableRng;

    use super::*;

    #[test]
    fn urgent_partitions_are_pulled_first_and_in_the_order_of_their_clients() {
        let (peer, now) = (NodeId(1), Now::default());
        let params = SyncParams {
            pulls_max: 1,
            ..SyncParams::default()
        };
        let mut sync = Synchronizer::new(params, SmallRng::seed_from_u64(0), now);
        sync.handle(now, Input::Reachable([peer].into()));
        let differ = Input::Differ {
            peer,
            partitions: (0..5).map(PartitionId).collect(),
            mutual: false,
        };
        sync.handle(now, differ);
        for id in [4, 2, 4, 9] {
            sync.handle(now, Input::Urgent(PartitionId(id)));
        }
        let mut pulled = Vec::new();
        while let Some(Output::Pull(Pull { partition, .. })) =
            from_fn(|| sync.poll_output()).find(|output| matches!(output, Output::Pull(_)))
        {
            pulled.push(partition.0);
            sync.handle(now, Input::Done { peer, partition });
        }
        assert_eq!(pulled, [0, 4, 2, 1, 3]);
    }

    /// The pulls from the second peer once waited until the whole backlog of the first had come.
    #[test]
    fn a_peer_with_a_backlog_shares_the_pulls_with_other_peers() {
        let (backlog, other, now) = (NodeId(1), NodeId(2), Now::default());
        let mut sync = Synchronizer::new(SyncParams::default(), SmallRng::seed_from_u64(0), now);
        sync.handle(now, Input::Reachable([backlog, other].into()));
        for (peer, partitions) in [(backlog, 0..100), (other, 50..60)] {
            let partitions = partitions.map(PartitionId).collect();
            sync.handle(
                now,
                Input::Differ {
                    peer,
                    partitions,
                    mutual: false,
                },
            );
        }
        for partition in (0..8).map(PartitionId) {
            sync.handle(
                now,
                Input::Done {
                    peer: backlog,
                    partition,
                },
            );
        }
        let running = sync.active.iter().map(|(id, of)| (id.0, of.peer));
        let (from_backlog, from_other) = (
            (8..12).map(|id| (id, backlog)),
            (50..54).map(|id| (id, other)),
        );
        assert_eq!(
            Vec::from_iter(running),
            Vec::from_iter(from_backlog.chain(from_other))
        );
    }
}
