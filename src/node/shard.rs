//! Some of a node's partitions, with the requests that wait on them.
//!
//! A shard is owned by one lock. Each call runs to its end without waiting: it reads or commits,
//! and leaves [`Effect`]s to be executed after the lock is released. Client requests are in
//! `submit`; `pull` and `full_sync` fetch data from replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{NodeId, VersionVector};
use netdb_core::machine::{Instant, Now};
use netdb_core::object::{Row, VALUE_BYTES_MAX};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Durability, Effect, QuorumTracker, UNAWAITED, View, Within};
use netdb_store::{ExpirySweep, FullSource, Partition, Restored, row_bytes};

use super::anti_entropy::lost_writes::Losses;
use super::collections::sweep::{SweepDuties, Swept};
use super::coordinator::announcements::Announcements;
use super::coordinator::forward::Forwards;
use super::coordinator::quorum::{PendingRead, PendingWrite, read_reply, write_reply};
use super::coordinator::unapplied::UnappliedEntries;
use super::durability::confirmations::{Confirmation, ReceivedRange};
use super::primary::wait_queues::WaitQueues;

/// A full sync is dropped when its receiver has asked for nothing for this long. That outlasts a
/// short network outage or a switch restart, so the sync of a large partition can resume.
pub(super) const SOURCE_IDLE: Duration = Duration::from_secs(120);

/// Rows of one partition that are rewritten per round because their versions together outgrew
/// a message: each may take megabytes on every link.
const COLLAPSED_MAX: usize = 1;

/// Requests of one kind and shard that may wait for replicas at the same time. Each holds a small
/// record and keeps one client waiting.
const WAITING_MAX: usize = 16_384;

/// A full sync that this shard serves.
pub(super) struct ServedFullSync {
    pub(super) source: FullSource,
    pub(super) session: u64,
    pub(super) used: Instant,
    /// The end was sent. It may be lost, so the source is kept while there is room.
    pub(super) ended: bool,
}

/// Peers that reported, for this version of the copy, neither newer data nor a complete copy.
#[derive(Default)]
pub(super) struct ExhaustedPeers {
    /// The hash of the copy.
    pub(super) hash: u64,
    pub(super) members: BTreeSet<NodeId>,
}

/// A full sync that this shard fetches.
pub(super) struct Fetch {
    pub(super) peer: NodeId,
    /// When something was last requested.
    pub(super) asked: Instant,
    /// Repeated requests since the last piece arrived.
    pub(super) tries: u32,
}

impl Fetch {
    pub(super) fn new(now: Now, peer: NodeId) -> Self {
        Self {
            peer,
            asked: now.mono,
            tries: 0,
        }
    }
}

/// The source of a copy that a partition is installing.
#[derive(Clone, Copy)]
pub(super) struct Arriving {
    pub(super) peer: NodeId,
    /// Whether the source's copy was complete.
    pub(super) vouches: bool,
}

/// What becomes of the writes of a request.
#[derive(Default)]
pub(super) enum WriteMode {
    /// They are pushed, and the client waits for the replicas.
    #[default]
    Push,

    /// They stay in the drafts that this shard has for partitions.
    Draft,
}

/// What requests may write. Drafts take it from the shard of their partition.
#[derive(Clone, Copy)]
pub(super) struct WritePolicy {
    /// The longest value that the operator allows.
    pub(super) value_bytes_max: usize,
    /// Whether many rows of a stream may be hidden now and deleted later.
    pub(super) may_cut: bool,
}

/// Part of a node's partitions.
pub(crate) struct Shard {
    pub(super) partitions: BTreeMap<PartitionId, Box<Partition>>,
    pub(super) writes: QuorumTracker<PendingWrite>,
    pub(super) reads: QuorumTracker<PendingRead>,
    pub(super) unapplied: UnappliedEntries,
    pub(super) forwards: Forwards,
    pub(super) announcements: Announcements,
    /// With regions: the last writes that other owners have made for this node's clients, until its next
    /// request for a decision names them.
    pub(super) made_elsewhere: BTreeMap<PartitionId, VersionVector>,
    pub(super) mode: WriteMode,
    /// Whether the caller [flushes](crate::Data::flush) before it acts on the effects.
    pub(super) may_stage: bool,
    pub(super) policy: WritePolicy,
    pub(super) wait_queues: WaitQueues,
    /// For each incomplete copy, the peers that have neither newer data nor a complete copy.
    pub(super) exhausted: BTreeMap<PartitionId, ExhaustedPeers>,
    /// Whether incomplete copies here still hold everything that this node ever had of them.
    pub(super) has_lost_nothing: bool,
    /// Confirmations to send after the next fsync. Their number is limited.
    pub(super) unsynced: Vec<Confirmation>,
    pub(super) sources: BTreeMap<(NodeId, PartitionId), ServedFullSync>,
    pub(super) fetches: BTreeMap<PartitionId, Fetch>,
    /// The session of the last full sync of each partition that ended, successful or not. Late
    /// pieces of it are ignored.
    pub(super) ended: BTreeMap<PartitionId, u64>,
    pub(super) next_session: u64,
    /// Writes of this node that peers know and this node's disk has lost.
    pub(super) losses: Losses,
    /// The source of each copy that is being installed piece by piece.
    pub(super) arriving: BTreeMap<PartitionId, Arriving>,
    /// Confirmations to send when the rows of a deleted range are gone.
    pub(super) removing: BTreeMap<PartitionId, Vec<(Confirmation, Durability)>>,
    /// Range deletions that arrived before the writes they depend on: the last one per partition.
    pub(super) early: BTreeMap<PartitionId, ReceivedRange>,
    /// Results of backups that were installed piece by piece, until the restore asks for them.
    pub(super) restored: BTreeMap<PartitionId, Restored>,
}

/// Size of the data in a received message.
#[derive(Clone, Copy, Default)]
pub(crate) struct Brought {
    pub(super) keys: u64,
    /// Of keys and values.
    pub(super) bytes: u64,
    /// Approximate size of the message, causal metadata included.
    pub(super) message_bytes: u64,
}

impl Brought {
    pub(super) fn of(rows: &[(Bytes, Row)]) -> Self {
        let bytes = |(key, row): &(Bytes, Row)| key.len() + row.versions.value_bytes();
        let bytes = rows.iter().map(|row| bytes(row) as u64);
        let message_bytes = rows.iter().map(|(key, row)| row_bytes(key, row) as u64);
        Self {
            keys: rows.len() as u64,
            bytes: bytes.sum(),
            message_bytes: message_bytes.sum(),
        }
    }
}

/// Effect of a received message on a pull.
pub(crate) enum Pulled {
    /// Data arrived, and the peer has more.
    More(Brought),
    /// Data arrived, and the peer has nothing more.
    All(Brought),
}

impl Shard {
    pub(super) fn new(
        partitions: impl IntoIterator<Item = Partition>,
        timeout: Duration,
        first_session: u64,
    ) -> Self {
        Self {
            partitions: partitions.into_iter().map(|p| (p.id(), p.into())).collect(),
            writes: QuorumTracker::new(timeout, WAITING_MAX),
            reads: QuorumTracker::new(timeout, WAITING_MAX),
            unapplied: UnappliedEntries::default(),
            forwards: Forwards::new(timeout, first_session),
            announcements: Announcements::default(),
            made_elsewhere: BTreeMap::new(),
            mode: WriteMode::Push,
            may_stage: false,
            policy: WritePolicy {
                value_bytes_max: VALUE_BYTES_MAX,
                may_cut: false,
            },
            wait_queues: WaitQueues::new(),
            exhausted: BTreeMap::new(),
            has_lost_nothing: true,
            unsynced: Vec::new(),
            sources: BTreeMap::new(),
            fetches: BTreeMap::new(),
            ended: BTreeMap::new(),
            next_session: first_session,
            losses: Losses::default(),
            arriving: BTreeMap::new(),
            removing: BTreeMap::new(),
            early: BTreeMap::new(),
            restored: BTreeMap::new(),
        }
    }

    pub(super) fn partition(&self, id: PartitionId) -> Option<&Partition> {
        self.partitions.get(&id).map(Box::as_ref)
    }

    /// Whether the last writes of a partition would be lost if the process ended now.
    pub(super) fn is_behind(&self, id: PartitionId) -> bool {
        self.partition(id).is_some_and(Partition::is_behind)
    }

    /// Whether a partition has elements of any key.
    pub(super) fn has_collections(&self, id: PartitionId) -> bool {
        self.partition(id).is_some_and(Partition::has_collections)
    }

    pub(super) fn partitions(&self) -> impl Iterator<Item = &Partition> {
        self.partitions.values().map(Box::as_ref)
    }

    /// The view changed: waiting requests need no more replicas than can answer now.
    pub(super) fn view_changed(&mut self, call: &mut Call<'_>, view: &View) {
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
        self.forwards.lost(call, view);
        self.exhausted.clear();
        self.policy.may_cut = false;
    }

    /// Cleans up memory: removes dot-log rows that every replica has or that are too old, and full
    /// syncs that no peer asks for any more.
    pub(super) fn keep_house(&mut self, now: Now, view: &View) {
        self.sources
            .retain(|_, source| now.mono.since(source.used) < SOURCE_IDLE);
        for partition in self.partitions.values_mut() {
            partition.allow_later_formats(true);
            partition.trim();
            partition.collect(&view.group(partition.id()).replicas);
            partition.forget(now.mono);
        }
    }

    /// Removes expired values as far as `removal` allows, and repeats overdue requests of full
    /// syncs. If this node is on duty, also removes expired counters and elements, and rewrites rows
    /// that outgrew a message.
    pub(super) fn tidy(
        &mut self,
        call: &mut Call<'_>,
        removal: &ExpirySweep,
        view: &View,
        (on_duty, is_in_step): (bool, bool),
    ) {
        self.ask_again(call, &view.reachable);
        for (id, partition) in &mut self.partitions {
            let group = view.group(*id);
            partition.meet(&group.replicas, view.is_single());
            let duties = SweepDuties {
                deletes: group.is_owner && on_duty,
                reports: group.is_owner && group.rank == 0,
                is_in_step,
            };
            let mut swept = Swept::default();
            let mut done = swept.sweep(partition, removal, duties);
            if duties.deletes && done.is_ok() {
                done = partition
                    .collapse(COLLAPSED_MAX)
                    .map(|pushes| swept.pushes.extend(pushes));
            }
            let lapses = swept.lapses.into_iter();
            call.extend(lapses.map(|(key, lapse)| Effect::Expired { key, lapse }));
            for push in swept.pushes.into_iter().map(Arc::new) {
                call.push_to(group.near(), UNAWAITED, &push, Durability::Interval);
            }
            if let Err(error) = done {
                call.storage_failed(*id, &error);
            }
        }
    }

    /// Ends waits that timed out. Returns the requests for which to ask owners again now.
    pub(super) fn expire_waits(&mut self, call: &mut Call<'_>) -> Vec<(u64, PartitionId)> {
        let writes = self.writes.expire(call.now().mono);
        call.extend(writes.into_iter().filter_map(write_reply));
        self.expire_unapplied(call);
        let reads = self.reads.expire(call.now().mono);
        for read in reads {
            call.push(read_reply(call.now(), read));
        }
        if self.wait_queues.expire(call) {
            for copy in self.partitions.values() {
                self.wait_queues.call(call, copy);
            }
        }
        self.forwards.expire(call);
        self.forwards.due(call.now().mono)
    }

    /// Calls the clients that wait for elements of a partition, after it has changed.
    pub(super) fn call_waiting(&mut self, call: &mut Call<'_>, id: PartitionId) {
        if !self.wait_queues.is_empty()
            && let Some(copy) = self.partitions.get(&id)
        {
            self.wait_queues.call(call, copy);
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let waits = [
            self.reads.deadline(),
            self.unapplied.deadline(),
            self.writes.deadline(),
            self.forwards.deadline(),
        ];
        waits.into_iter().flatten().min()
    }

    pub(super) fn waiting(&self) -> usize {
        self.writes.payloads().len() + self.reads.payloads().len() + self.forwards.len()
    }

    /// Whether this node serves client requests for a partition. It does not if it is no owner, or
    /// if its copy is incomplete and another owner can be reached.
    pub(super) fn serves(&self, view: &View, id: PartitionId) -> bool {
        let group = view.group(id);
        let is_whole = |partition: &Partition| !partition.is_rebuilding();
        let partition = self.partition(id);
        group.is_owner
            && partition.is_some_and(|p| is_whole(p) || group.reachable_owners.is_empty())
    }

    /// Whether a client request that runs here still waits for replicas of this partition.
    pub(super) fn is_awaited(&self, id: PartitionId) -> bool {
        let written = |writing: &PendingWrite| writing.partition == id;
        let read = |gathering: &PendingRead| gathering.partition == id;
        self.writes.payloads().any(written) || self.reads.payloads().any(read)
    }

    /// Replaces a partition by the same one, opened again.
    pub(super) fn replace_one(&mut self, fresh: Partition) {
        let id = fresh.id();
        self.fetches.remove(&id);
        self.sources.retain(|(_, partition), _| *partition != id);
        self.partitions.insert(id, fresh.into());
    }
}
