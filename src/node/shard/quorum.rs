//! The requests of one shard that wait for replicas or for the disk, and their final replies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::object::{Object, Version};
use netdb_core::placement::{PartitionId, SYSTEM};
use netdb_replication::{
    Call, ConsistencyLevel, DecisionBatch, Durability, Effect, KeySummary, PeerMessage, QuorumGoal,
    QuorumResult, QuorumTracker, ReplicaSet, Reply, ReplyTo, RequestError, View, Within,
};
use netdb_store::engine::long_bytes;
use netdb_store::exchange::{Push, RangeDelete};
use netdb_store::{Partition, StoreError};
use parking_lot::Mutex;

use super::Partitions;
use super::task::{Outcome, Task};
use super::unapplied::{HELD_PARTS_MAX, ReadPart, UnappliedEntries};

/// Requests of one kind and shard that may wait for replicas at the same time. Each holds a small
/// record and keeps one client waiting.
const WAITING_MAX: usize = 16_384;

/// Most confirmations of one shard that wait for an fsync. Further ones are dropped: then the
/// coordinators' writes time out, but are not undone.
const UNSYNCED_MAX: usize = 65_536;

/// A confirmation to give once the committed data is on the disk.
#[derive(Debug)]
pub(crate) enum Confirmation {
    /// For a write that this node coordinates.
    Own { partition: PartitionId, id: u64 },
    /// For a peer: the message that confirms what it asked for.
    Peer(NodeId, PeerMessage),
}

/// A read that asks several replicas (PROTOCOL 3.7). The reply comes from the merge of their rows.
/// The merged row is never pushed: it would carry effects without their dots (N33, N34). Replicas
/// that differ are reconciled by anti-entropy.
struct PendingRead {
    partition: PartitionId,
    level: ConsistencyLevel,
    /// The message, for owners that must be asked again.
    asked: PeerMessage,
    client: ReplyTo,
    question: ReadQuery,
    local: Object,
    merged: Object,
}

/// A write that waits for replicas.
struct PendingWrite {
    partition: PartitionId,
    level: ConsistencyLevel,
    part_of: Awaited,
    /// `None` if there is nothing to send again.
    kept: Option<KeptWrite>,
}

impl PendingWrite {
    /// The replicas whose confirmations count.
    fn group<'a>(&self, view: &'a View) -> &'a ReplicaSet {
        view.group(self.partition).at(self.level)
    }
}

/// A write for replicas that are met later, or whose link was reset. It is kept as long as it
/// waits, and shares its value with the partition's row.
#[derive(Clone, Debug)]
pub(crate) enum KeptWrite {
    Push(Arc<Push>, Durability),
    Range(Arc<RangeDelete>, Durability),
}

impl KeptWrite {
    /// The message that asks a replica to apply the write and to confirm `id`.
    pub(crate) fn message(&self, id: u64) -> PeerMessage {
        match self.clone() {
            Self::Push(push, durability) => PeerMessage::Push {
                id,
                push,
                durability,
            },
            Self::Range(deletion, durability) => PeerMessage::RangeDelete {
                id,
                deletion,
                durability,
            },
        }
    }
}

/// The reply to give when enough replicas have the write, or all of several writes.
enum Awaited {
    /// The client's one write.
    One(ReplyTo, Reply),

    /// One of several writes. `None` once the client has its reply.
    Several(Arc<Mutex<Option<Several>>>),
}

/// Writes of one client that are answered together.
struct Several {
    /// How many still wait.
    left: usize,
    client: ReplyTo,
    /// The reply when enough replicas have all of them.
    done: Reply,
}

impl Awaited {
    /// The client and its reply, if it gets one now.
    fn answer(self, met: bool) -> Option<(ReplyTo, Reply)> {
        let several = match self {
            Self::One(client, done) => return Some((client, done)),
            Self::Several(several) => several,
        };
        let mut several = several.lock();
        if let Some(waiting) = several.as_mut()
            && met
        {
            waiting.left = waiting.left.saturating_sub(1);
            if waiting.left > 0 {
                return None;
            }
        }
        several.take().map(|several| (several.client, several.done))
    }
}

/// The goal of a wait for this node's own disk alone.
pub(crate) fn own_disk(bytes: usize) -> QuorumGoal {
    QuorumGoal {
        replicas: 1,
        copies: 1,
        strict: false,
        own: false,
        bytes,
    }
}

/// What a read asks about an object.
#[derive(Clone, Copy)]
pub(crate) enum ReadQuery {
    Value,
    Version,
    Existence,
    Object,
    Description,
}

impl ReadQuery {
    /// The reply about the visible version of a value.
    pub(crate) fn answer(self, version: Option<Version>) -> Reply {
        match self {
            Self::Value => Reply::Value(version.map(|version| version.value)),
            Self::Version | Self::Object => Reply::Version(version),
            Self::Existence => Reply::Exists(version.is_some()),
            Self::Description => Reply::Held(version.map(|version| KeySummary {
                kind: None,
                size: version.value.len() as u64,
                ends_at_ms: version.expire_at_ms,
            })),
        }
    }
}

/// The reply when the wait of a write ends; none if the client waits for other writes too, or was
/// already told that one failed.
fn write_reply(ended: QuorumResult<PendingWrite>) -> Option<Effect> {
    let met = ended.is_met();
    let (client, done) = ended.payload.part_of.answer(met)?;
    let reply = if met {
        done
    } else {
        Reply::Failed(RequestError::Unconfirmed {
            confirmed: ended.answered,
            needed: ended.needed,
            waited: ended.waited,
            dot: done.dot(),
        })
    };
    Some(client.reply(reply))
}

/// The reply when the wait of a read ends.
fn read_reply(now: Now, ended: QuorumResult<PendingRead>) -> Effect {
    let met = ended.is_met();
    let PendingRead {
        client,
        question,
        merged,
        ..
    } = ended.payload;
    let reply = match question {
        _ if !met => Reply::Failed(RequestError::Unanswered {
            answered: ended.answered,
            needed: ended.needed,
            waited: ended.waited,
        }),
        ReadQuery::Object => Reply::Object(merged),
        question => question.answer(merged.versions.value_at(now.wall_ms)),
    };
    client.reply(reply)
}

/// The requests that wait, and the confirmations that wait for an fsync.
pub(crate) struct Quorums {
    writes: QuorumTracker<PendingWrite>,
    reads: QuorumTracker<PendingRead>,
    unapplied: UnappliedEntries,
    unsynced: Vec<Confirmation>,
}

impl Quorums {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            writes: QuorumTracker::new(timeout, WAITING_MAX),
            reads: QuorumTracker::new(timeout, WAITING_MAX),
            unapplied: UnappliedEntries::default(),
            unsynced: Vec::new(),
        }
    }

    /// Changes the timeout, also for the requests that wait already.
    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.writes.set_timeout(timeout);
        self.reads.set_timeout(timeout);
    }

    pub(crate) fn len(&self) -> usize {
        self.writes.payloads().len() + self.reads.payloads().len()
    }

    pub(crate) fn has_writes(&self) -> bool {
        self.writes.payloads().len() > 0
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        [
            self.reads.deadline(),
            self.unapplied.deadline(),
            self.writes.deadline(),
        ]
        .into_iter()
        .flatten()
        .min()
    }

    /// Ends the waits that have timed out.
    pub(crate) fn expire(&mut self, call: &mut Call<'_>, partitions: &Partitions) {
        let now = call.now();
        call.extend(
            self.writes
                .expire(now.mono)
                .into_iter()
                .filter_map(write_reply),
        );
        self.unapplied.expire(now.mono);
        self.give_free_parts(call, partitions);
        call.extend(
            self.reads
                .expire(now.mono)
                .into_iter()
                .map(|read| read_reply(now, read)),
        );
    }

    /// The view changed: waiting requests need no more replicas than can answer now.
    pub(crate) fn view_changed(&mut self, call: &mut Call<'_>, view: &View) {
        let confirming = |writing: &PendingWrite| writing.group(view).confirming;
        let writes = self.writes.lower(call.now().mono, confirming);
        call.extend(writes.into_iter().filter_map(write_reply));
        let answering = |read: &PendingRead| {
            let owners = view.group(read.partition).at(read.level).confirming.owners;
            Within {
                owners,
                copies: owners,
            }
        };
        let reads = self.reads.lower(call.now().mono, answering);
        for read in reads {
            call.push(read_reply(call.now(), read));
        }
    }

    /// Whether a client request that runs here still waits for replicas of this partition.
    pub(crate) fn is_awaited(&self, id: PartitionId) -> bool {
        let written = |writing: &PendingWrite| writing.partition == id;
        let read = |gathering: &PendingRead| gathering.partition == id;
        self.writes.payloads().any(written) || self.reads.payloads().any(read)
    }

    /// Sends a member the requests that wait for its answer. It confirms a write that it has
    /// already, and its answers count once.
    pub(crate) fn send_again(&self, call: &mut Call<'_>, view: &View, peer: NodeId) {
        for (id, writing) in self.writes.unanswered_by(peer) {
            let group = writing.group(view);
            let is_for_peer = |kept: &&KeptWrite| match kept {
                KeptWrite::Push(..) => {
                    group.replicas.contains(&peer) || group.guest_primary == Some(peer)
                }
                KeptWrite::Range(..) => group.owners.contains(&peer),
            };
            if let Some(kept) = writing.kept.as_ref().filter(is_for_peer) {
                call.send(peer, kept.message(id));
            }
        }
        for (_, gathering) in self.reads.unanswered_by(peer) {
            if view
                .group(gathering.partition)
                .at(gathering.level)
                .owners
                .contains(&peer)
            {
                call.send(peer, gathering.asked.clone());
            }
        }
    }

    /// Fails if no further write may wait for replicas.
    pub(crate) fn check_room(&self) -> Result<(), RequestError> {
        check_room(&self.writes)
    }

    /// Pushes the committed writes of a request, which have so many bytes. Replies `done` once enough
    /// replicas have all of them.
    pub(crate) fn replicate(
        &mut self,
        task: &mut Task<'_>,
        mut pushes: impl ExactSizeIterator<Item = Push>,
        needs: QuorumGoal,
        done: Reply,
    ) -> Option<Reply> {
        let left = pushes.len();
        if left == 0 || needs.are_met_alone() {
            pushes.for_each(|push| drop(self.spread(task, push)));
            return Some(done);
        }
        let Some(client) = (task.client)() else {
            pushes.for_each(|push| drop(self.spread(task, push)));
            return None;
        };
        if left == 1 {
            let (id, kept) = self.spread(task, pushes.next()?);
            self.wait(task, id, Awaited::One(client, done), kept, needs);
            return None;
        }
        let several = Arc::new(Mutex::new(Some(Several { left, client, done })));
        for (id, kept) in Vec::from_iter(pushes.map(|push| self.spread(task, push))) {
            self.wait(task, id, Awaited::Several(several.clone()), kept, needs);
        }
        None
    }

    /// Pushes a committed write. Returns the id with which replicas confirm it, and what to send again.
    fn spread(&mut self, task: &mut Task<'_>, push: Push) -> (u64, Option<KeptWrite>) {
        let id = self.writes.next_id();
        let durability = task.consistency.durability;
        let (group, awaits) = (task.group(), !task.view.awaited.is_empty());
        if group.pushed.is_empty() && !awaits {
            return (id, None);
        }
        let push = Arc::new(push);
        task.call
            .push_to(group.at(task.consistency.write), id, &push, durability);
        (id, Some(KeptWrite::Push(push, durability)))
    }

    /// Replies `done` once the disk has what is committed, as far as `needs` asks for that.
    pub(crate) fn await_disk(
        &mut self,
        task: &mut Task<'_>,
        needs: QuorumGoal,
        done: Reply,
    ) -> Option<Reply> {
        if needs.are_met_alone() {
            return Some(done);
        }
        let (client, id) = ((task.client)()?, self.writes.next_id());
        self.wait(task, id, Awaited::One(client, done), None, needs);
        None
    }

    /// Lets a client wait until a range is removed, here and on the replicas that get `kept`. Returns
    /// the id with which they confirm that.
    pub(crate) fn await_removal(
        &mut self,
        task: &Task<'_>,
        client: ReplyTo,
        done: Reply,
        kept: Option<KeptWrite>,
        needs: QuorumGoal,
    ) -> u64 {
        let (partition, level, id) = (
            task.partition,
            task.consistency.write,
            self.writes.next_id(),
        );
        let writing = PendingWrite {
            partition,
            level,
            part_of: Awaited::One(client, done),
            kept,
        };
        self.writes.wait(task.call.now().mono, id, writing, needs);
        id
    }

    /// Lets the timeout of a write begin anew, because its work has made progress.
    pub(crate) fn prolong(&mut self, now: Instant, id: u64) {
        self.writes.prolong(now, id);
    }

    fn wait(
        &mut self,
        task: &mut Task<'_>,
        id: u64,
        part_of: Awaited,
        kept: Option<KeptWrite>,
        needs: QuorumGoal,
    ) {
        let (partition, level) = (task.partition, task.consistency.write);
        let group = task.group().at(level);
        // The primary must know every acknowledged write when it decides.
        let has_primary =
            partition != SYSTEM && (needs.replicas > 1 || group.guest_primary.is_some());
        let primary = group.primary().filter(|_| has_primary);
        let writing = PendingWrite {
            partition,
            level,
            part_of,
            kept,
        };
        self.writes.wait(task.call.now().mono, id, writing, needs);
        if let Some(primary) = primary {
            self.writes
                .include(id, primary, task.view.round_trip(primary));
        }
        if !needs.own {
            self.confirm_after_fsync(&mut task.call, Confirmation::Own { partition, id });
        }
    }

    /// Lets a confirmation wait for the next fsync.
    pub(crate) fn confirm_after_fsync(&mut self, call: &mut Call<'_>, confirmation: Confirmation) {
        if self.unsynced.len() < UNSYNCED_MAX {
            self.unsynced.push(confirmation);
            call.push(Effect::FsyncNow);
        }
    }

    /// Gives a confirmation now.
    pub(crate) fn confirm(&mut self, call: &mut Call<'_>, confirmation: Confirmation) {
        match confirmation {
            Confirmation::Own { id, .. } => {
                let ended = self.writes.confirm(call.now().mono, id);
                call.extend(ended.and_then(write_reply));
            }
            Confirmation::Peer(to, message) => call.send(to, message),
        }
    }

    /// Takes the confirmations that wait for an fsync.
    pub(crate) fn take_unsynced(&mut self) -> Vec<Confirmation> {
        std::mem::take(&mut self.unsynced)
    }

    /// This node may lose its last writes, so no waiting write counts it any more.
    pub(crate) fn retract(&mut self) {
        self.writes.retract();
    }

    /// The engine may lose all that was not synced, so nothing that waits for an fsync is confirmed either.
    pub(crate) fn distrust(&mut self) {
        self.unsynced.clear();
        self.retract();
    }

    /// A peer has applied the push with this id.
    pub(crate) fn pushed(
        &mut self,
        call: &mut Call<'_>,
        view: &View,
        from: NodeId,
        partition: PartitionId,
        id: u64,
    ) {
        let waiting = view
            .is_far(from)
            .then(|| self.writes.payload_mut(id))
            .flatten();
        let group = waiting.map_or(view.group(partition), |write| write.group(view));
        // A stand-in for an absent owner also confirms, but does not count.
        if group.replicas.contains(&from) || group.guest_primary == Some(from) {
            let ended = self
                .writes
                .answer(call.now().mono, id, from, group.owners.contains(&from));
            call.extend(ended.and_then(write_reply));
        }
    }

    /// Reads a row from as many replicas as the request's level needs.
    pub(crate) fn read(
        &mut self,
        task: &mut Task<'_>,
        partition: &Partition,
        key: Bytes,
        question: ReadQuery,
    ) -> Outcome {
        let (now, group, level) = (task.call.now(), task.group(), task.consistency.read);
        let needed = group.needed(level);
        if let Some(refused) = group.refused(level) {
            return Err(refused);
        }
        check_room(&self.reads)?;
        let (asker, local) = (partition.actor(), partition.object(&key)?);
        let awaited = self.unapplied.of_row(partition, &key);
        let Some(client) = (task.client)() else {
            return Ok(None);
        };
        let (id, key_bytes) = (self.reads.next_id(), long_bytes(key.len()));
        let message = PeerMessage::Read {
            partition: task.partition,
            id,
            asker,
            key,
        };
        let needs = QuorumGoal {
            replicas: needed,
            copies: needed,
            strict: level == ConsistencyLevel::StrictQuorum,
            own: awaited.is_none(),
            bytes: key_bytes + local.versions.value_bytes(),
        };
        for peer in &group.at(level).reachable_owners {
            task.call.send(*peer, message.clone());
        }
        if let Some(awaited) = awaited {
            self.unapplied
                .hold(awaited, ReadPart::Own(id, local.clone()));
        }
        let gathering = PendingRead {
            partition: task.partition,
            level,
            asked: message,
            client,
            question,
            merged: local.clone(),
            local,
        };
        self.reads.wait(now.mono, id, gathering, needs);
        Ok(None)
    }

    /// Tells the clock of a copy: at once, when the disk has everything in it, or, for a read of several
    /// replicas, after the entries that are stored here.
    pub(crate) fn tell_clock(
        &mut self,
        task: &mut Task<'_>,
        copy: &Partition,
        on_disk: bool,
    ) -> Outcome {
        if !on_disk
            && task.consistency.read != ConsistencyLevel::One
            && let Some(awaited) = self.unapplied.of_partition(task.partition)
        {
            if self.unapplied.is_full() {
                return Err(RequestError::Busy {
                    limit: HELD_PARTS_MAX,
                });
            }
            if let Some(client) = (task.client)() {
                self.unapplied.hold(awaited, ReadPart::Clock(client));
            }
            return Ok(None);
        }
        let done = Reply::Progress(copy.clock().clone());
        if !on_disk {
            return Ok(Some(done));
        }
        self.check_room()?;
        Ok(self.await_disk(task, own_disk(0), done))
    }

    /// Merges a peer's answer to a read. Returns whether its row differs from the row here, which
    /// is then to be repaired.
    pub(crate) fn known(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        read: u64,
        object: &Object,
    ) -> bool {
        let Some(gathering) = self.reads.payload_mut(read) else {
            return false;
        };
        let differs = gathering.local.versions != object.versions;
        gathering.merged = gathering.merged.merge(object);
        let ended = self.reads.answer(call.now().mono, read, from, true);
        let now = call.now();
        call.extend(ended.map(|ended| read_reply(now, ended)));
        differs
    }

    /// Answers a peer that reads a key from this node.
    pub(crate) fn answer_read(
        &mut self,
        call: &mut Call<'_>,
        from: NodeId,
        copy: &Partition,
        read: (u64, ActorId),
        key: &[u8],
    ) {
        let id = copy.id();
        let part = match copy.object(key) {
            Ok(row) => ReadPart::Peer(from, read, row),
            // A row that cannot be read is no answer: the peer counts the answers.
            Err(StoreError::Rebuilding(_)) => return,
            Err(error) => return call.storage_failed(id, &error),
        };
        match self.unapplied.of_row(copy, key) {
            Some(awaited) => self.unapplied.hold(awaited, part),
            None => self.give_part(call, copy, part),
        }
    }

    /// This node has stored an entry that writes to a partition, and cannot apply it yet.
    pub(crate) fn expect_entry(
        &mut self,
        now: Instant,
        id: PartitionId,
        batch: &Arc<DecisionBatch>,
    ) {
        self.unapplied.add(now, id, batch);
    }

    /// An expected entry was applied or discarded.
    pub(crate) fn settle_entry(
        &mut self,
        call: &mut Call<'_>,
        partitions: &Partitions,
        batch: &Arc<DecisionBatch>,
    ) {
        self.unapplied.remove(batch);
        self.give_free_parts(call, partitions);
    }

    pub(crate) fn expects_entry(&self, id: PartitionId) -> bool {
        self.unapplied.of_partition(id).is_some()
    }

    fn give_free_parts(&mut self, call: &mut Call<'_>, partitions: &Partitions) {
        for (awaited, mut part) in self.unapplied.take_free() {
            let Some(copy) = partitions.get(&awaited.partition()) else {
                continue;
            };
            if let ReadPart::Own(_, row) | ReadPart::Peer(_, _, row) = &mut part {
                *row = awaited.added_to(std::mem::take(row), copy);
            }
            self.give_part(call, copy, part);
        }
    }

    fn give_part(&mut self, call: &mut Call<'_>, copy: &Partition, part: ReadPart) {
        let (now, partition) = (call.now(), copy.id());
        match part {
            ReadPart::Own(id, row) => {
                if let Some(gathering) = self.reads.payload_mut(id) {
                    gathering.merged = gathering.merged.merge(&row);
                    gathering.local = row;
                }
                let ended = self.reads.confirm(now.mono, id);
                call.extend(ended.map(|ended| read_reply(now, ended)));
            }
            ReadPart::Peer(peer, (id, to), object) => {
                let known = PeerMessage::Known {
                    partition,
                    id,
                    to,
                    object,
                };
                call.send(peer, known);
            }
            ReadPart::Clock(client) => {
                call.push(client.reply(Reply::Progress(copy.clock().clone())))
            }
        }
    }
}

/// Fails if no further request may wait for replicas.
fn check_room<P>(waits: &QuorumTracker<P>) -> Result<(), RequestError> {
    waits
        .full()
        .map_or(Ok(()), |limit| Err(RequestError::Busy { limit }))
}
