//! The moment at which a command makes all its reads (R72).
//!
//! The reads begin on the live copies, and count as long as no partition has had a commit between the
//! moment and its read. That costs short commands almost nothing. Other commands get a snapshot.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, OnceLock};

use netdb_core::placement::PartitionId;
use netdb_node::request::RequestError::{Interrupted, OwnerSilent};
use netdb_node::request::{Reply, Request, RequestError};

use super::{Requests, Submitted, reply_of};
use crate::counters::is_lookup;

/// Answers reads from a snapshot, here or on another node. A read that fails with [`SNAPSHOT_SPOILED`] or
/// [`OwnerSilent`] has lost the snapshot.
pub type SnapshotReader = Box<dyn Fn(Request) -> Submitted + Send + Sync>;

/// The reply from a snapshot that cannot answer, as after writes have replaced more rows than it may keep.
pub const SNAPSHOT_SPOILED: Reply = Reply::Failed(Interrupted);

/// The state of the data that one run of a reading command sees.
pub struct ReadMoment {
    wall_ms: u64,
    epoch: u64,
    reads: AtomicUsize,
    /// How many reads earlier runs of the command have counted as hits or misses.
    counted: usize,
    /// Whether a read may have seen another state than that of the moment.
    is_missed: AtomicBool,
    /// The failure of the first read that has lost the snapshot.
    loss: OnceLock<RequestError>,
    /// The sorted partitions of the snapshot, and its reader.
    snapshot: OnceLock<(Vec<PartitionId>, SnapshotReader)>,
}

impl ReadMoment {
    /// The present moment of the live copies.
    pub fn now(requests: Requests<'_>) -> Arc<Self> {
        let commits = requests.path.plane.commits();
        let mark = commits.mark();
        let epoch = requests.path.node.copies().changes().begin_epoch();
        Arc::new(Self {
            wall_ms: requests.wall_ms(),
            epoch,
            reads: AtomicUsize::new(0),
            counted: 0,
            // The epoch may have begun in the middle of a bundle.
            is_missed: commits.has_committed_since(mark).into(),
            loss: OnceLock::new(),
            snapshot: OnceLock::new(),
        })
    }

    /// The moment of the next run of the same command, which reads a snapshot from its start.
    pub fn again(&self, wall_ms: u64, ids: &[PartitionId], reader: SnapshotReader) -> Arc<Self> {
        Arc::new(Self {
            wall_ms,
            epoch: self.epoch,
            reads: AtomicUsize::new(0),
            counted: self.counted.max(self.reads.load(Relaxed)),
            is_missed: false.into(),
            loss: OnceLock::new(),
            snapshot: (ids.to_vec(), reader).into(),
        })
    }

    /// The time by which keys expire for the command, in milliseconds since the Unix epoch.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// Whether the command has made more than one read.
    pub fn has_several_reads(&self) -> bool {
        self.reads.load(Relaxed) > 1
    }

    /// Whether all reads so far have seen one state.
    pub fn is_kept(&self) -> bool {
        self.loss().is_none() && !(self.has_several_reads() && self.is_missed.load(Relaxed))
    }

    /// Why the snapshot was lost, if it was.
    pub fn loss(&self) -> Option<&RequestError> {
        self.loss.get()
    }

    /// Notes that the live copies do not show one state.
    pub fn miss(&self) {
        self.is_missed.store(true, Relaxed);
    }

    /// Whether the copies of these partitions are still as they were at the moment.
    pub fn lasts(&self, requests: Requests<'_>, ids: &[PartitionId]) -> bool {
        let changes = requests.path.node.copies().changes();
        !self.is_missed.load(Relaxed)
            && !ids
                .iter()
                .any(|id| changes.has_changed_since(*id, self.epoch))
    }

    /// Sends further reads to a snapshot that was taken while the moment [lasted](Self::lasts).
    pub fn pin(&self, ids: &[PartitionId], reader: SnapshotReader) {
        self.snapshot.get_or_init(|| (ids.to_vec(), reader));
    }

    /// The reader of the snapshot, if there is one with this partition.
    pub(super) fn reader(&self, id: PartitionId) -> Option<&SnapshotReader> {
        let (ids, reader) = self.snapshot.get()?;
        ids.binary_search(&id).is_ok().then_some(reader)
    }

    /// Notes a read that has not used the snapshot. Beside a snapshot, such a read is of a key with other
    /// owners, which shares no moment with the others.
    pub(super) fn note_live(&self, requests: Requests<'_>, id: PartitionId, read: &Submitted) {
        self.reads.fetch_add(1, Relaxed);
        let is_of_moment = matches!(read, Submitted::Ready(_)) && self.lasts(requests, &[id]);
        if !is_of_moment && (self.snapshot.get().is_none() || self.reader(id).is_some()) {
            self.miss();
        }
    }

    /// Runs a read on the snapshot.
    pub(super) fn read(
        self: &Arc<Self>,
        requests: Requests<'_>,
        reader: &SnapshotReader,
        request: Request,
    ) -> Submitted {
        let is_new = self.reads.fetch_add(1, Relaxed) >= self.counted;
        let is_lookup = is_lookup(&request);
        let note = move |moment: &Self, requests: Requests<'_>, reply: Reply| {
            if let Reply::Failed(error @ (Interrupted | OwnerSilent { .. })) = &reply {
                moment.loss.get_or_init(|| error.clone());
            }
            if is_new {
                requests.path.counters.looked_up(is_lookup, &reply);
            }
            reply
        };
        match reader(request) {
            Submitted::Ready(reply) => Submitted::Ready(note(self, requests, reply)),
            remote => {
                let (moment, owned) = (self.clone(), requests.detach());
                Submitted::Waiting(reply_of(async move {
                    note(&moment, owned.get(), remote.wait().await)
                }))
            }
        }
    }
}
