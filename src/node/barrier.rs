//! Replies of another owner that wait until this node's own copy has the writes before them.
//!
//! A client that has got a job reads its hash and deletes it, both on its own node. So that node must
//! have the hash first: a delete removes only what is there. Such writes are almost always on their
//! way. If they stay away, the reply is given all the same, and reads go to other owners (`seen`).
//!
//! A message must not overtake a write that came before it. A push of this node is ahead of it on the
//! same link. Other writes take other ways: those that another owner has made for a client, those
//! whose push was dropped or relayed, and those that the receiver reads from other owners. Such writes are
//! *announced* before the next message, and the receiver holds messages back as it does replies.
//! The caller of the node holds the messages, and asks when they may pass.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{Dot, DotSet, NodeId};
use netdb_core::machine::Instant;
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, Note, Ordered, PeerMessage, PrimaryMessage, Rank, Reply, ReplyTo, SeenWrites,
    View,
};

use crate::anti_entropy::AntiEntropy;
use crate::copies::Copies;
use crate::shard::route::Answer;
use crate::shard::wanted::{Lack, Wanted};

/// How long after a pop the primaries of a sharded cluster answer this node's reads. Several rounds
/// of sync have brought its own copies up to date by then.
const READ_AT_PRIMARIES_FOR: Duration = Duration::from_secs(10);

/// How long replies wait. A fetch takes less, unless much is missing or the network is cut.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// After this time a push is taken for lost, and its write is fetched.
const FETCH_AFTER: Duration = Duration::from_millis(10);

/// Most sets of writes that are waited for. Each reply adds one per partition at most.
const AWAITED_MAX: usize = 16_384;

/// What keeps replies and messages behind the writes before them.
pub struct Barrier {
    copies: Arc<Copies>,
    anti_entropy: Arc<AntiEntropy>,
    /// The writes that replies wait for, oldest first. Later writes do not delay an earlier reply.
    awaited: Ordered<VecDeque<MissingWrites>>,
    /// Whether there are any, so that most messages take no lock here.
    is_closed: AtomicBool,
    /// How many have left `awaited` since the start.
    passed: AtomicU64,
    /// A bit for each shard with writes that this node's next message could overtake.
    unannounced: AtomicU64,
    /// Until when reads go to the primaries, in milliseconds of the monotonic clock.
    at_primaries_until_ms: AtomicU64,
}

struct MissingWrites {
    partition: PartitionId,
    wanted: Wanted,
    /// The owner that has them.
    at: NodeId,
    /// When they are to be fetched next.
    due: Instant,
    /// The replies that came next.
    replies: Vec<Effect>,
}

impl Barrier {
    pub(crate) fn new(copies: Arc<Copies>, anti_entropy: Arc<AntiEntropy>) -> Self {
        Self {
            copies,
            anti_entropy,
            awaited: Ordered::new(Rank::Node, VecDeque::new()),
            is_closed: AtomicBool::new(false),
            passed: AtomicU64::new(0),
            unannounced: AtomicU64::new(0),
            at_primaries_until_ms: AtomicU64::new(0),
        }
    }

    fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::SeqCst)
    }

    /// Takes the replies out of `effects[from..]`, if writes are awaited.
    pub(crate) fn hold(&self, effects: &mut Vec<Effect>, from: usize) {
        if self.is_closed()
            && let Some(last) = self.awaited.lock().back_mut()
        {
            last.replies.extend(
                effects.extract_if(from.., |effect| matches!(effect, Effect::Reply { .. })),
            );
        }
    }

    /// How many will have passed with the last of those that are awaited now, if there are any.
    pub fn end(&self) -> Option<u64> {
        let awaited = self.is_closed().then(|| self.awaited.lock())?;
        Some(self.passed.load(Ordering::SeqCst) + awaited.len() as u64)
    }

    /// Whether the writes up to that end have arrived, or are read from other owners.
    pub fn has_passed(&self, end: u64) -> bool {
        self.passed.load(Ordering::SeqCst) >= end
    }

    /// Marks the shard at this place. While nothing is published, this only reads.
    fn mark_unannounced(&self, shard: usize) {
        if self.unannounced.load(Ordering::SeqCst) & bit(shard) == 0 {
            self.unannounced.fetch_or(bit(shard), Ordering::SeqCst);
        }
    }

    /// The next message overtakes no write that this node has, whichever node has made it.
    pub fn announce_all_writes(&self) {
        self.unannounced.store(u64::MAX, Ordering::SeqCst);
    }

    /// Those of all `shards` that were marked since the last call.
    fn take_unannounced<'a, S>(&self, shards: &'a [S]) -> impl Iterator<Item = &'a S> {
        let marked = self.unannounced.swap(0, Ordering::SeqCst);
        let all = shards.iter().enumerate();
        all.filter_map(move |(at, shard)| (marked & bit(at) != 0).then_some(shard))
    }

    /// A client may get an item in a sharded cluster. The queue's primary does not know what the
    /// producer wrote to other partitions; but each acknowledged write is on its own key's primary.
    pub(crate) fn read_at_primaries(&self, now: Instant) {
        self.at_primaries_until_ms
            .fetch_max(millis(now + READ_AT_PRIMARIES_FOR), Ordering::Relaxed);
    }

    pub(crate) fn reads_at_primaries(&self, now: Instant) -> bool {
        millis(now) < self.at_primaries_until_ms.load(Ordering::Relaxed)
    }

    /// When missing writes are to be fetched.
    pub(crate) fn due(&self) -> Option<Instant> {
        Some(self.awaited.lock().front()?.due)
    }

    /// A client must find the writes that `from` has made for it. Returns the partitions in which
    /// this node lacks them.
    pub(crate) fn note_own_writes(
        &self,
        call: &Call<'_>,
        from: Option<NodeId>,
        partition: PartitionId,
        answer: &Answer,
    ) -> Vec<PartitionId> {
        let (Some(from), Ok(reply)) = (from, answer) else {
            return Vec::new();
        };
        let single = reply.dot().map(|dot| (partition, dot));
        let dots = match reply {
            Reply::Ran { dots, .. } => dots.as_slice(),
            _ => single.as_slice(),
        };
        let mut lacking = Vec::new();
        for &(id, dot) in dots {
            let is_lacking = self.copies.copy_is(id, |here| !here.clock().contains(dot));
            if !matches!(reply, Reply::Failed(_)) {
                self.announce_write(id, dot, !is_lacking);
                if dot.actor.node == from
                    && self.copies.current_view().has_regions()
                    && let Some(shard) = self.copies.known(id)
                {
                    shard.lock().announcements.add_forwarded(id, dot);
                }
            }
            if is_lacking {
                lacking.push(id);
                if !matches!(reply, Reply::Failed(_)) {
                    self.depend_on(call.now().mono, from, id, DotSet::from_iter([dot]));
                }
            }
        }
        lacking
    }

    /// The next reply of `at` depends on these writes. Clients must find them afterwards.
    pub(crate) fn depend_on(&self, now: Instant, at: NodeId, partition: PartitionId, dots: DotSet) {
        let (view, has_missed) = (self.copies.view(), self.copies.gate().has_missed());
        let Some(shard) = self.copies.known(partition) else {
            return;
        };
        let mut awaited = self.awaited.lock();
        let shard = &mut *shard.lock();
        let Some(clock) = shard.partitions.get(&partition).map(|copy| copy.clock()) else {
            return;
        };
        let serves = shard.serves(&view, partition);
        let seen = shard.forwards.seen_through(None);
        if !serves || has_missed || seen.is_ahead_of(partition, clock) {
            seen.require(partition, &dots, at);
        } else if !clock.covers(&dots) {
            awaited.push_back(MissingWrites {
                partition,
                wanted: Wanted {
                    dots,
                    deadline: Some(now + WAIT_MAX),
                },
                at,
                due: now + FETCH_AFTER + view.round_trip(at),
                replies: Vec::new(),
            });
            self.is_closed.store(true, Ordering::SeqCst);
        }
    }

    /// Fetches the awaited writes whose pushes are late.
    pub(crate) fn fetch_awaited(&self, call: &mut Call<'_>) {
        self.release_replies(call);
        let (mut awaited, mut late) = (self.awaited.lock(), BTreeSet::new());
        for one in awaited
            .iter_mut()
            .take_while(|one| one.due <= call.now().mono)
        {
            one.due = call.now().mono + FETCH_AFTER;
            late.insert(one.partition);
        }
        drop(awaited);
        let view = self.copies.view();
        for partition in late {
            self.fetch_seen(call, &view, partition);
        }
    }

    /// Gives the replies whose writes have arrived, or that have waited for too long.
    pub(crate) fn release_replies(&self, call: &mut Call<'_>) {
        if !self.is_closed() {
            return;
        }
        let mut awaited = self.awaited.lock();
        while let Some(first) = awaited.front() {
            let partition = first.partition;
            let mut shard = self.copies.shard_of(partition).lock();
            let clock = shard.partition(partition).map(|copy| copy.clock());
            match first.wanted.lack(call.now().mono, clock) {
                Lack::Nothing => {}
                Lack::Something if awaited.len() <= AWAITED_MAX => return,
                _ => {
                    let seen = shard.forwards.seen_through(None);
                    seen.require(partition, &first.wanted.dots, first.at);
                    call.note(Note::ReadsElsewhere { partition });
                }
            }
            self.passed.fetch_add(1, Ordering::SeqCst);
            call.extend(
                awaited
                    .pop_front()
                    .into_iter()
                    .flat_map(|first| first.replies),
            );
        }
        self.is_closed.store(false, Ordering::SeqCst);
    }

    /// A peer reports writes on which its next reply depends, or which its clients have seen.
    pub(crate) fn seen(&self, now: Instant, from: NodeId, seen: SeenWrites) {
        if seen.is_here {
            self.depend_on(now, from, seen.partition, seen.dots);
        } else if let Some(shard) = self.copies.known(seen.partition) {
            (shard.lock().forwards.seen_through(Some(from))).add(seen.partition, &seen.dots, None);
        }
    }

    /// Fetches seen writes that this node lacks, from all reachable replicas.
    pub(crate) fn fetch_seen(&self, call: &mut Call<'_>, view: &View, id: PartitionId) {
        let replicas = view.group(id).replicas.iter();
        for peer in replicas.filter(|peer| view.reachable.contains(peer)) {
            self.anti_entropy.differ(call, *peer, vec![id], false);
        }
    }

    /// Gives a reply that has not come by the log, when this node has the writes before it.
    pub(crate) fn reply_behind_writes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        partition: PartitionId,
        client: ReplyTo,
        reply: Reply,
    ) {
        let answer = Ok(reply);
        if from != self.copies.me() && !self.copies.current_view().is_far(from) {
            (self.copies.shard_of(partition).lock().forwards).prefer(partition, from);
        }
        self.note_own_writes(call, Some(from), partition, &answer);
        let before = call.effects().len();
        call.extend(answer.ok().map(|reply| client.reply(reply)));
        self.hold(call.effects(), before);
    }

    /// Sends what a client of this node publishes to every reachable member, at most once. The caller must inform
    /// the subscribers of this node, and carry out the effects before it publishes again.
    pub fn publish(&self, channel: &Bytes, payload: &Bytes, effects: &mut Vec<Effect>) {
        let view = self.copies.view();
        if view.reachable.is_empty() {
            return;
        }
        let mut writes = Vec::new();
        for shard in self.take_unannounced(self.copies.shards()) {
            let shard = &mut *shard.lock();
            shard.announcements.take(&shard.partitions, &mut writes);
        }
        writes.retain(|(_, dots)| !dots.is_empty());
        for &to in &view.reachable {
            if !writes.is_empty() {
                let message = PrimaryMessage::Preceding(writes.clone()).into();
                effects.push(Effect::Send { to, message });
            }
            let message = PeerMessage::Published {
                channel: channel.clone(),
                payload: payload.clone(),
            };
            effects.push(Effect::Send { to, message });
        }
    }

    /// The next message overtakes no write that this node's copy of the partition has then.
    pub(crate) fn announce_writes_of(&self, id: PartitionId) {
        self.mark_unannounced(self.copies.place_of(id));
    }

    /// The next message does not overtake this write, which another owner has made for a client.
    fn announce_write(&self, id: PartitionId, dot: Dot, is_here: bool) {
        if let Some(shard) = self.copies.known(id).filter(|_| !is_here) {
            shard.lock().announcements.add_elsewhere(id, dot);
        }
        self.announce_writes_of(id);
    }
}

fn bit(shard: usize) -> u64 {
    1 << (shard % u64::BITS as usize)
}

fn millis(at: Instant) -> u64 {
    at.since(Instant::default()).as_millis() as u64
}

#[cfg(test)]
mod tests {
    use crate::Node;

    use std::time::Duration;

    use netdb_core::clock::NodeId;
    use netdb_core::machine::{Instant, Now};
    use netdb_store::engine::Memory;
    use rand::SeedableRng;
    use rand::rngs::SmallRng;

    use super::*;
    use crate::tests::support::{params, remembering};

    #[test]
    fn each_member_within_reach_is_told_once_and_sends_nothing_on() {
        let (me, peers) = (NodeId(1), [NodeId(2), NodeId(3)]);
        let now = Now {
            mono: Instant::from_elapsed(Duration::ZERO),
            wall_ms: 0,
        };
        let engine = remembering(Memory::new(), &[me, peers[0], peers[1]]);
        let rng = SmallRng::seed_from_u64(1);
        let node: Node = Node::open(&params(me), &engine, rng, now).unwrap();
        let (channel, payload) = (Bytes::from_static(b"news"), Bytes::from_static(b"hello"));
        let mut effects = Vec::new();
        node.barrier().publish(&channel, &payload, &mut effects);
        assert!(effects.is_empty(), "nobody is within reach");

        node.cluster().reach(now, peers.into(), &mut Vec::new());
        node.barrier().publish(&channel, &payload, &mut effects);
        let message = PeerMessage::Published {
            channel: channel.clone(),
            payload: payload.clone(),
        };
        let to = |to| Effect::Send {
            to,
            message: message.clone(),
        };
        assert_eq!(effects, peers.map(to));

        effects.clear();
        node.receive(now, peers[0], message, &mut effects);
        assert_eq!(effects, [Effect::Published { channel, payload }]);
    }
}
