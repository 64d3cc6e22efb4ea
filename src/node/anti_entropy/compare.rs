//! Finds out what differs between two nodes, and which of them fetches it from the other.
//!
//! They compare one hash over everything, then one per partition, then the clocks that differ.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::{Machine, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{
    Call, Effect, Input, Note, OrderedGuard, Output, PartitionHash, PeerMessage, Synchronizer, View,
};
use netdb_store::Partition;
use xxhash_rust::xxh3::Xxh3Default;

use crate::data::Data;
use crate::shard::Pulled;
use crate::shards::Shards;

impl Data {
    /// One hash over the roster and over all partitions whose writes both `peer` and this node get,
    /// and the hashes of these partitions.
    fn root(&self, peer: NodeId) -> (u64, Vec<PartitionHash>) {
        let view = self.view();
        let shared = self.shards.hashes(|p| view.shares(peer, p.id()));
        let mut hash = Xxh3Default::new();
        let roster = self.local_member.lock().roster().fingerprint();
        hash.update(&roster.to_le_bytes());
        for one in &shared {
            hash.update(&one.partition.0.to_le_bytes());
            hash.update(&one.hash.to_le_bytes());
        }
        (hash.digest(), shared)
    }

    pub(crate) fn answer_root(&self, call: &mut Call<'_>, from: NodeId, root: u64) {
        let (ours, shared) = self.root(from);
        if ours == root {
            self.note_same(from, &shared);
            self.tell_anti_entropy(call, Input::Same(from));
        }
        let view = self.view();
        let is_for_it = |partition: &Partition| {
            is_kept(&view, partition) && view.group(partition.id()).replicas.contains(&from)
        };
        let message = if ours == root && !self.shards.any(is_for_it) {
            PeerMessage::Same(root)
        } else {
            PeerMessage::Hashes {
                roster: self.local_member.lock().roster().fingerprint(),
                partitions: self.shards.hashes(|partition| {
                    view.group(partition.id()).is_replica || is_kept(&view, partition)
                }),
            }
        };
        call.send(from, message);
    }

    pub(crate) fn same(&self, call: &mut Call<'_>, from: NodeId, root: u64) {
        let (ours, shared) = self.root(from);
        if ours == root {
            self.note_same(from, &shared);
            // Otherwise the peer would have listed the data that it keeps for this node.
            let view = self.view();
            self.shards
                .note_holdings(from, |id| !view.group(id).is_replica);
        }
        self.tell_anti_entropy(call, Input::Same(from));
        self.compared(call, from, &[]);
    }

    pub(crate) fn compare_hashes(
        &self,
        call: &mut Call<'_>,
        from: NodeId,
        roster: u64,
        theirs: &[PartitionHash],
    ) {
        let knows_as_much = self.local_member.lock().told(from, roster);
        if !knows_as_much {
            self.tell_roster(call, from, true);
        }
        let listed: BTreeSet<PartitionId> = theirs.iter().map(|one| one.partition).collect();
        self.shards.note_holdings(from, |id| listed.contains(&id));
        let view = self.view();
        let ours = self.shards.hashes(|p| view.group(p.id()).should_hold);
        let ours: BTreeMap<_, _> = ours.iter().map(|one| (one.partition, one.hash)).collect();
        let both = theirs.iter().filter_map(|their| {
            let our = ours.get(&their.partition)?;
            Some((their.partition, *our == their.hash))
        });
        let (even, differ): (Vec<_>, Vec<_>) = both.partition(|(_, is_even)| *is_even);
        self.shards
            .note_even(from, even.into_iter().map(|(id, _)| id));
        let partitions: Vec<_> = differ.into_iter().map(|(id, _)| id).collect();
        if partitions.is_empty() {
            self.tell_anti_entropy(call, Input::Same(from));
        } else {
            self.differ(call, from, partitions.clone(), true);
        }
        self.compared(call, from, &partitions);
    }

    /// A peer knows the same roster, and has everything that both should have.
    fn note_same(&self, peer: NodeId, shared: &[PartitionHash]) {
        let mut local_member = self.local_member.lock();
        let known = local_member.roster().fingerprint();
        local_member.told(peer, known);
        drop(local_member);
        self.shards
            .note_even(peer, shared.iter().map(|one| one.partition));
    }

    /// Fetches from `peer` if this copy lacks anything of `seen`, the clock of the peer's copy.
    pub fn fetch_if_behind(
        &self,
        now: Now,
        peer: NodeId,
        partition: PartitionId,
        seen: &Clock,
        effects: &mut Vec<Effect>,
    ) {
        if self
            .shards
            .copy_is(partition, |copy| !copy.clock().dominates(seen))
        {
            self.differ(&mut Call::new(now, effects), peer, vec![partition], false);
        }
    }

    pub(crate) fn differ(
        &self,
        call: &mut Call<'_>,
        peer: NodeId,
        mut partitions: Vec<PartitionId>,
        mutual: bool,
    ) {
        // A node fetches only partitions that it should hold.
        let view = self.view();
        partitions.retain(|id| view.group(*id).should_hold);
        let input = Input::Differ {
            peer,
            partitions,
            mutual,
        };
        self.tell_anti_entropy(call, input);
    }

    /// Goes on after an answer to a pull; `pulled` is `None` if it does not belong to the running one.
    pub(crate) fn pulled(
        &self,
        call: &mut Call<'_>,
        peer: NodeId,
        partition: PartitionId,
        pulled: Option<Pulled>,
    ) {
        let (brought, done) = match pulled {
            Some(Pulled::More(brought)) => (brought, false),
            Some(Pulled::All(brought)) => (brought, true),
            None => return,
        };
        self.progress.lock().brought(partition, brought.bytes);
        self.fetched_bytes
            .fetch_add(brought.bytes, Ordering::Relaxed);
        let next = self
            .pacer
            .lock()
            .charge(call.now().mono, brought.message_bytes);
        self.tell_anti_entropy(
            call,
            Input::Progress {
                peer,
                partition,
                keys: brought.keys,
                next,
            },
        );
        if done {
            self.tell_anti_entropy(call, Input::Done { peer, partition });
        } else if next <= call.now().mono {
            self.ask_on(call, peer, partition);
        } else {
            self.pacer.lock().wait((partition, peer), next);
            if let Some(fetch) = self.shards.of(partition).lock().fetches.get_mut(&partition) {
                fetch.asked = next;
            }
        }
        self.fetched(call, peer, partition, done);
    }

    /// Asks for the next piece of a running pull.
    pub(crate) fn ask_on(&self, call: &mut Call<'_>, to: NodeId, partition: PartitionId) {
        if self.gate.is_closed() {
            return;
        }
        let mut shard = self.shards.of(partition).lock();
        let question = shard.question(call.now(), to, partition);
        if let Some(question) = question {
            call.send(to, question);
        }
    }

    pub(crate) fn tell_anti_entropy(&self, call: &mut Call<'_>, input: Input) {
        let mut sync = self.anti_entropy.lock();
        sync.handle(call.now(), input);
        self.drain_anti_entropy(call, sync);
    }

    /// Asks a peer whether anything differs.
    pub(crate) fn compare_with(&self, call: &mut Call<'_>, peer: NodeId) {
        call.send(peer, PeerMessage::Root(self.root(peer).0));
    }

    /// Turns the synchroniser's outputs into messages, after releasing its lock.
    pub(crate) fn drain_anti_entropy(
        &self,
        call: &mut Call<'_>,
        mut sync: OrderedGuard<'_, Synchronizer>,
    ) {
        let outputs: Vec<Output> = std::iter::from_fn(|| sync.poll_output()).collect();
        drop(sync);
        let view = self.view();
        for output in outputs {
            match output {
                Output::Compare(to) => self.compare_with(call, to),
                // Data could not be stored now. The pull is given up after a while.
                Output::Pull(_) if self.gate.is_closed() => {}
                // The partition was assigned to other members while its pull waited.
                Output::Pull(pull) if !view.group(pull.partition).should_hold => {
                    let (peer, partition) = (pull.peer, pull.partition);
                    self.tell_anti_entropy(call, Input::Done { peer, partition });
                }
                Output::Pull(pull) => {
                    let shard = self.shards.of(pull.partition).lock();
                    let question = shard.ask(pull.partition, pull.mutual);
                    if let Some(question) = question {
                        call.send(pull.peer, question);
                    }
                    shard.tell_closing(call, pull.peer, pull.partition);
                }
                Output::Finished(peer, tally) => {
                    call.note(Note::Synced { peer, tally });
                    // The other owners serve alone until this node becomes active: do that soon. If
                    // data is still missing, this node checks again at its usual pace.
                    let is_to_own = self.local_member.lock().is_to_own();
                    if is_to_own && self.holds_its_share() {
                        self.schedule.lock().check_place_by(call.now().mono);
                    }
                }
            }
        }
    }
}

/// Whether this node still keeps data of a partition whose writes now go to other members. They may
/// not have this data yet.
fn is_kept(view: &View, partition: &Partition) -> bool {
    !view.group(partition.id()).is_replica && !partition.clock().is_empty()
}

impl Shards {
    /// The hashes of the partitions for which `is_meant` is true, ordered by id.
    fn hashes(&self, is_meant: impl Fn(&Partition) -> bool) -> Vec<PartitionHash> {
        let mut hashes = Vec::new();
        for shard in self.all() {
            let shard = shard.lock();
            let meant = shard.partitions().filter(|p| is_meant(p));
            hashes.extend(meant.map(|partition| PartitionHash {
                partition: partition.id(),
                hash: partition.sync_hash(),
            }));
        }
        hashes.sort_unstable_by_key(|hash| hash.partition);
        hashes
    }

    /// A peer reported the partitions whose writes it gets, or of which it still keeps data. That
    /// matters only if it does not get their writes.
    fn note_holdings(&self, peer: NodeId, holds: impl Fn(PartitionId) -> bool) {
        for shard in self.all() {
            for (id, partition) in &mut shard.lock().partitions {
                partition.note_holding(peer, holds(*id));
            }
        }
    }

    fn note_even(&self, peer: NodeId, ids: impl Iterator<Item = PartitionId>) {
        for id in ids {
            if let Some(partition) = self.of(id).lock().partitions.get_mut(&id) {
                partition.note_even(peer);
            }
        }
    }
}
