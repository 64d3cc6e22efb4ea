//! Finds out what differs between two nodes, and which of them fetches it from the other.
//!
//! They compare one hash over everything, then one per partition, then the clocks that differ.

use std::collections::{BTreeMap, BTreeSet};

use netdb_core::clock::NodeId;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Input, PartitionHash, PeerMessage, View};
use netdb_store::Partition;
use xxhash_rust::xxh3::Xxh3Default;

use super::{AntiEntropy, SyncEvent};

impl AntiEntropy {
    /// One hash over the roster and over all partitions whose writes both `peer` and this node get,
    /// and the hashes of these partitions.
    fn root(&self, peer: NodeId) -> (u64, Vec<PartitionHash>) {
        let view = self.copies.view();
        let shared = self.hashes(|p| view.shares(peer, p.id()));
        let mut hash = Xxh3Default::new();
        hash.update(&view.roster_fingerprint.to_le_bytes());
        for one in &shared {
            hash.update(&one.partition.0.to_le_bytes());
            hash.update(&one.hash.to_le_bytes());
        }
        (hash.digest(), shared)
    }

    pub(crate) fn answer_root(&self, call: &mut Call<'_>, from: NodeId, root: u64) {
        let is_same = self.compare_root(from, root);
        if is_same {
            self.handle(call, Input::Same(from));
        }
        let view = self.copies.view();
        let is_for_it = |partition: &Partition| {
            is_kept(&view, partition) && view.group(partition.id()).replicas.contains(&from)
        };
        let message = if is_same && !self.copies.any(is_for_it) {
            PeerMessage::Same(root)
        } else {
            PeerMessage::Hashes {
                roster: view.roster_fingerprint,
                partitions: self.hashes(|partition| {
                    view.group(partition.id()).is_replica || is_kept(&view, partition)
                }),
            }
        };
        call.send(from, message);
    }

    pub(crate) fn same(&self, call: &mut Call<'_>, from: NodeId, root: u64) {
        if self.compare_root(from, root) {
            // The peer keeps no leftover data for this node, or it would have answered with its
            // hashes.
            let view = self.copies.view();
            self.note_holdings(from, |id| !view.group(id).is_replica);
        }
        self.handle(call, Input::Same(from));
    }

    pub(crate) fn compare_hashes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,

        theirs: &[PartitionHash],
    ) {
        let listed = BTreeSet::from_iter(theirs.iter().map(|one| one.partition));
        self.note_holdings(from, |id| listed.contains(&id));
        let view = self.copies.view();
        let ours = self.hashes(|p| view.group(p.id()).should_hold);
        let ours: BTreeMap<_, _> = ours.iter().map(|one| (one.partition, one.hash)).collect();
        let mut partitions = Vec::new();
        for &PartitionHash { partition, hash } in theirs {
            match ours.get(&partition) {
                Some(our) if *our == hash => {
                    _ = self
                        .copies
                        .with_copy(partition, |copy| copy.note_even(from))
                }
                Some(_) => partitions.push(partition),
                None => {}
            }
        }
        if partitions.is_empty() {
            self.handle(call, Input::Same(from));
        } else {
            self.differ(call, from, partitions, true);
        }
    }

    /// Whether a peer has the same root hash. If so, notes that the peer knows the same roster, and
    /// that the shared partitions are equal.
    fn compare_root(&self, peer: NodeId, root: u64) -> bool {
        let (ours, shared) = self.root(peer);
        if ours == root {
            self.report(SyncEvent::KnowsRoster(
                peer,
                self.copies.view().roster_fingerprint,
            ));
            for one in shared {
                self.copies
                    .with_copy(one.partition, |copy| copy.note_even(peer));
            }
        }
        ours == root
    }

    /// Asks a peer whether anything differs.
    pub(crate) fn compare_with(&self, call: &mut Call<'_>, peer: NodeId) {
        call.send(peer, PeerMessage::Root(self.root(peer).0));
    }

    /// The hashes of the partitions for which `is_meant` is true, ordered by id.
    fn hashes(&self, is_meant: impl Fn(&Partition) -> bool) -> Vec<PartitionHash> {
        let mut hashes = Vec::new();
        for shard in self.copies.each_shard() {
            let meant = shard.partitions().filter(|p| is_meant(p));
            hashes.extend(meant.map(|partition| PartitionHash {
                partition: partition.id(),
                hash: partition.dead_actors().sync_hash(),
            }));
        }
        hashes.sort_unstable_by_key(|hash| hash.partition);
        hashes
    }

    /// Notes for each partition whether `peer` holds data of it. That matters only where the peer
    /// no longer gets the partition's writes.
    fn note_holdings(&self, peer: NodeId, holds: impl Fn(PartitionId) -> bool) {
        for mut shard in self.copies.each_shard() {
            for (id, partition) in &mut shard.partitions {
                partition.note_holding(peer, holds(*id));
            }
        }
    }
}

/// Whether this node still keeps data of a partition whose writes now go to other members. They may
/// not have this data yet.
fn is_kept(view: &View, partition: &Partition) -> bool {
    !view.group(partition.id()).is_replica && !partition.clock().is_empty()
}
