//! Published messages, and the writes that they may overtake.
//!
//! A subscriber must find the writes that came before a message. Within a region the publisher waits
//! until they are visible. Other writes may still be on their way: those to another region, and those at
//! `write=one`. They are *announced* before the next message, and the receiver's reads and removals then
//! wait for them (`shard::required`).
//!
//! The writes of an isolated node are not announced. Their merge may take minutes, and until then no copy
//! has both those writes and the writes of the majority.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use netdb_core::clock::{Dot, DotSet, VersionVector};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{Effect, Frontier, Ordered, PeerMessage, PrimaryMessage, Rank};

use crate::copies::Copies;

/// Sends published messages, each after a list of the earlier writes that it could overtake.
pub struct Announcer {
    copies: Arc<Copies>,
    /// A bit for each shard with writes that this node's next message could overtake.
    unannounced: AtomicU64,
    /// The hash of each copy when its writes were last announced.
    hashes: Ordered<BTreeMap<PartitionId, u64>>,
    /// For each actor, the last unannounced write that another owner has made for a client of this
    /// node, and that no copy here has.
    elsewhere: Ordered<BTreeMap<PartitionId, VersionVector>>,
}

impl Announcer {
    pub(crate) fn new(copies: Arc<Copies>) -> Self {
        Self {
            copies,
            unannounced: AtomicU64::new(0),
            hashes: Ordered::new(Rank::Detail, BTreeMap::new()),
            elsewhere: Ordered::new(Rank::Detail, BTreeMap::new()),
        }
    }

    /// Makes the next message announce the writes of all copies here, whichever node has made them.
    pub(crate) fn announce_all_writes(&self) {
        self.unannounced.store(u64::MAX, Ordering::SeqCst);
    }

    /// Makes the next message announce the writes that the copy of a partition has then. Between
    /// two messages, only the first call writes to shared memory.
    pub(crate) fn announce_writes_of(&self, id: PartitionId) {
        let bit = bit(self.copies.place_of(id));
        if self.unannounced.load(Ordering::SeqCst) & bit == 0 {
            self.unannounced.fetch_or(bit, Ordering::SeqCst);
        }
    }

    /// Makes the next message announce a write that another owner has made for a client.
    pub(crate) fn announce_write(&self, id: PartitionId, dot: Dot) {
        self.elsewhere.lock().entry(id).or_default().add(dot);
    }

    /// The writes that were to be announced since the last call.
    fn take_unannounced(&self) -> Frontier {
        let (marked, mut writes) = (self.unannounced.swap(0, Ordering::SeqCst), Vec::new());
        for (at, shard) in self.copies.shards().iter().enumerate() {
            if marked & bit(at) == 0 {
                continue;
            }
            let (shard, none) = (shard.lock(), VersionVector::new());
            for copy in shard.partitions().filter(|of| of.id() != SYSTEM) {
                if self.hashes.lock().insert(copy.id(), copy.clock().hash())
                    != Some(copy.clock().hash())
                {
                    let backlog = shard.backlogs.get(&copy.id()).unwrap_or(&none);
                    writes.push((copy.id(), copy.history().of_recent_writers().above(backlog)));
                }
            }
        }
        for (id, last) in std::mem::take(&mut *self.elsewhere.lock()) {
            writes.push((
                id,
                DotSet::from_iter(last.iter().map(|(actor, n)| Dot { actor, n })),
            ));
        }
        writes.retain(|(_, dots)| !dots.is_empty());
        writes
    }

    /// Sends what a client of this node publishes to every reachable member, at most once. The caller must inform
    /// the subscribers of this node, and carry out the effects before it publishes again.
    pub fn publish(&self, channel: &Bytes, payload: &Bytes, effects: &mut Vec<Effect>) {
        let view = self.copies.view();
        if view.reachable.is_empty() {
            return;
        }
        let writes = self.take_unannounced();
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
}

fn bit(shard: usize) -> u64 {
    1 << (shard % u64::BITS as usize)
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
        node.announcer().publish(&channel, &payload, &mut effects);
        assert!(effects.is_empty(), "nobody is within reach");

        node.cluster().reach(now, peers.into(), &mut Vec::new());
        node.announcer().publish(&channel, &payload, &mut effects);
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
