//! Notifications: of keys that change on this node, and messages that clients publish. Those are
//! sent to every reachable member, and stored nowhere.
//!
//! Each message goes at most once to each member, over the link that also carries the data. A
//! member that cannot be reached at that moment never gets it. Members do not forward these
//! messages, so there are no loops to prevent.
//!
//! A message must not overtake a write that came before it. A push of this node is ahead of it on the
//! same link. Other writes take other ways: those that another owner has made for a client, those
//! whose push was dropped or relayed, and those that the receiver reads from other owners. Such writes are
//! *announced* before the next message, and the receiver holds messages back as it does replies
//! (`barrier`).

use bytes::Bytes;
use netdb_core::clock::Dot;
use netdb_core::placement::PartitionId;
use netdb_replication::{Effect, PeerMessage, PrimaryMessage, View};
use netdb_store::Changes;

use super::barrier::Barrier;
use crate::data::Data;
use crate::shards::Shards;

impl Data {
    /// Sends what a client of this node publishes to every reachable member. The caller must inform
    /// the subscribers of this node, and carry out the effects before it publishes again.
    pub fn publish(&self, channel: &Bytes, payload: &Bytes, effects: &mut Vec<Effect>) {
        let view = self.view();
        if view.reachable.is_empty() {
            return;
        }
        let mut writes = Vec::new();
        for shard in self.barrier.take_unannounced(self.shards.all()) {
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

    /// The notifications about keys that change on this node.
    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// The same about the cluster's own data.
    pub fn system_changes(&self) -> &Changes {
        &self.system_changes
    }

    /// Whether this node gets every write of a key, from any node.
    pub fn has_copy(&self, key: &[u8]) -> bool {
        let id = self.keyspace.partition_of(key);
        self.view().group(id).should_hold
    }

    /// If this node gives up a copy, notifies that changes of some keys are no longer reported.
    pub(crate) fn tell_of_given_up(&self, before: &View, now: &View) {
        let is_given_up = |id| before.group(id).should_hold && !now.group(id).should_hold;
        if self.keyspace.all().any(is_given_up) {
            self.changes.all();
        }
    }
}

impl Barrier {
    /// The next message overtakes no write that this node's copy of the partition has then.
    pub(crate) fn announce_writes_of(&self, shards: &Shards, id: PartitionId) {
        self.mark_unannounced(shards.place_of(id));
    }

    /// The next message does not overtake this write, which another owner has made for a client.
    pub(super) fn announce_write(&self, shards: &Shards, id: PartitionId, dot: Dot, is_here: bool) {
        if let Some(shard) = shards.known(id).filter(|_| !is_here) {
            shard.lock().announcements.add_elsewhere(id, dot);
        }
        self.announce_writes_of(shards, id);
    }
}

#[cfg(test)]
mod tests {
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
        let node: Data = Data::open(&params(me), &engine, rng, now).unwrap();
        let (channel, payload) = (Bytes::from_static(b"news"), Bytes::from_static(b"hello"));
        let mut effects = Vec::new();
        node.publish(&channel, &payload, &mut effects);
        assert!(effects.is_empty(), "nobody is within reach");

        node.reach(now, peers.into(), &mut Vec::new());
        node.publish(&channel, &payload, &mut effects);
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
