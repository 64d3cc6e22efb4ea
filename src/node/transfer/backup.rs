//! Serves a backup. First this node fetches everything that the other members have. Then it sends
//! one partition after another, as the client asks for them, cut into pieces.
//!
//! A node that has all partitions reads them from one [snapshot](crate::snapshot). Any other takes a
//! snapshot of each partition when the backup reaches it, and so does a node whose copies stay torn:
//! a cluster without a primary needs its backup most. The layout tells the client which it gets.
//!
//! A node gives only partitions that it owns and has completely. An acknowledged write is at an
//! owner, or at a recent owner that keeps it until the current owners have it. So all reachable
//! members are asked for their data of these partitions.

use std::collections::BTreeSet;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::machine::Instant;
use netdb_core::object::is_large_row;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Frontier, View};
use netdb_store::exchange::FullRequest;
use netdb_store::{FullChunk, FullSource, Partition, StoreError};

use super::catch_up::CatchUp;
use super::moment::ARRIVAL_WAIT;
use super::sessions::{Backup, BackupSource, Sending};
use super::{Layout, Origin, Step, TransferError, TransferReply, Transfers};
use crate::backup::{FRAME_BYTES_MAX, Tail, encode_rows, encode_tail};

/// Most bytes of a piece with a large row: a frame of the file, less the partition's number.
const LARGE_PIECE_BYTES_MAX: usize = FRAME_BYTES_MAX - size_of::<u16>();

/// Most bytes of a piece without a large row: what a node with default settings takes in a restore.
/// A longer row has several values, which a node soon merges.
const PIECE_BYTES_MAX: usize = 72 * 1024 * 1024 - size_of::<u16>();

impl Transfers {
    pub(crate) fn begin_backup(&self, call: &mut Call<'_>, client: u64) -> Step {
        let view = self.copies.view();
        let now = call.now().mono;
        let mut catch_up = CatchUp::new(now, self.anti_entropy.new_id(), &view, self.given(&view));
        self.catch_up(call, &mut catch_up);
        let backup = Backup {
            catch_up,
            source: BackupSource::Awaited,
            sending: None,
            waits_since: None,
        };
        self.backups.begin(now, client, backup)?;
        Ok(TransferReply::Begun(Origin {
            partitions: self.copies.keyspace().partitions,
            hash_seed: self.copies.keyspace().hash_seed,
            taken_ms: call.now().wall_ms,
            keys: self.copies.key_count(),
        }))
    }

    /// Runs a step of the client's backup, once this node has caught up. A failed step ends the
    /// backup.
    pub(crate) fn with_backup(
        &self,
        call: &mut Call<'_>,
        client: u64,
        step: impl FnOnce(&View, &mut Backup) -> Step,
    ) -> Step {
        let view = self.copies.view();
        self.backups.step(call.now().mono, client, |backup| {
            // Later writes cannot reach a snapshot that has been taken.
            if backup.sending.is_none() && !matches!(backup.source, BackupSource::OneMoment(_)) {
                self.catch_up(call, &mut backup.catch_up);
            }
            let Some(since) = backup.catch_up.ended() else {
                return Ok(TransferReply::CatchingUp(backup.catch_up.waiting()));
            };
            if matches!(backup.source, BackupSource::Awaited) {
                // A backup has rows and clocks, which match only in whole copies.
                backup.source = match self.moment(call.now(), since, |copy| copy.rows().is_whole())
                {
                    Ok(None) => return Ok(TransferReply::CatchingUp(Vec::new())),
                    Ok(Some(snapshot)) => BackupSource::OneMoment(snapshot),
                    Err(_) => BackupSource::EachPartition,
                };
            }
            step(&view, backup)
        })
    }

    /// Asks the peers of a backup for their writes, and fetches those that this node lacks.
    pub(super) fn catch_up(&self, call: &mut Call<'_>, catch_up: &mut CatchUp) {
        let view = self.copies.view();
        let given = self.given(&view);
        // A copy that was rebuilt meanwhile has only the writes of the member that it came from.
        if !given.iter().all(|id| catch_up.covers(*id)) {
            *catch_up = CatchUp::new(call.now().mono, self.anti_entropy.new_id(), &view, given);
        }
        let lacks = |id, dots: &_| self.gives(&view, id) && self.copies.lacks(id, dots);
        for (peer, late) in catch_up.go_on(call, &view, &lacks) {
            if !late.is_empty() {
                self.anti_entropy.differ(call, peer, late, false);
            }
        }
    }

    /// A peer has named its writes, in answer to the question with this id.
    pub(crate) fn hear_writes(&self, now: Instant, peer: NodeId, id: u64, writes: &Frontier) {
        self.snapshots
            .for_each(|catch_up| catch_up.hear(now, peer, id, writes));
        self.backups
            .for_each(|backup| backup.catch_up.hear(now, peer, id, writes));
    }

    /// A pull has brought rows.
    pub(crate) fn note_progress(&self, now: Instant) {
        self.snapshots
            .for_each(|catch_up| catch_up.note_progress(now));
        self.backups
            .for_each(|backup| backup.catch_up.note_progress(now));
    }

    /// Which members serve which partitions. This node serves those for which `serves` is true.
    pub(crate) fn layout(&self, view: &View, serves: impl Fn(PartitionId) -> bool) -> Layout {
        let mut layout = Layout::default();
        for id in self.copies.keyspace().all() {
            if serves(id) {
                layout.here.0.insert(id.0);
            }
            for owner in view.placement.current(id) {
                layout.owned.entry(*owner).or_default().0.insert(id.0);
            }
        }
        layout
    }

    /// Which partitions this node gives to a backup, and which members own which.
    pub(crate) fn layout_of_backup(&self, view: &View, backup: &Backup) -> Layout {
        let is_one_moment = matches!(backup.source, BackupSource::OneMoment(_));
        Layout {
            is_one_moment,
            ..self.layout(view, |id| is_one_moment || self.gives(view, id))
        }
    }

    /// Whether this node gives a partition to backups.
    pub(crate) fn gives(&self, view: &View, id: PartitionId) -> bool {
        view.group(id).is_owner && self.copies.copy_is(id, |copy| !copy.rows().is_rebuilding())
    }

    pub(super) fn given(&self, view: &View) -> BTreeSet<PartitionId> {
        view.partitions()
            .filter(|id| self.gives(view, *id))
            .collect()
    }

    /// The next piece of a partition.
    pub(crate) fn piece(
        &self,
        now: Instant,
        view: &View,
        backup: &mut Backup,
        id: PartitionId,
    ) -> Step {
        let frozen = match &backup.source {
            BackupSource::OneMoment(snapshot) => snapshot.copy(id),
            BackupSource::Awaited | BackupSource::EachPartition => None,
        };
        if frozen.is_none() && !self.gives(view, id) {
            return Err(TransferError::NotServed(id.0));
        }
        let running = backup.sending.take();
        let sending = match running.filter(|sending| sending.partition == id) {
            Some(sending) => Some(sending),
            None => (frozen.map(begin_sending))
                .or_else(|| self.copies.with_copy(id, |copy| begin_sending(copy)))
                .ok_or(TransferError::NoPartition(id.0))??,
        };
        let mut sending = match sending {
            Some(sending) if backup.catch_up.covers(id) => sending,
            // The other owners remove a deleted key at the same time, so none of them could serve it sooner.
            _ if now.since(*backup.waits_since.get_or_insert(now)) < ARRIVAL_WAIT => {
                return Ok(TransferReply::CatchingUp(Vec::new()));
            }
            _ => return Err(TransferError::NotServed(id.0)),
        };
        backup.waits_since = None;
        loop {
            let chunk = sending.source.chunk(sending.sequence).map_err(unreadable)?;
            sending.sequence = sending.sequence.saturating_add(1);
            match chunk {
                // Skip pieces with only dots of the live set: all of these come with the rows.
                Some(FullChunk::Rows(rows)) if rows.rows.is_empty() => {}
                Some(FullChunk::Rows(rows)) => {
                    let limit = if rows.rows.iter().any(|(name, row)| is_large_row(name, row)) {
                        LARGE_PIECE_BYTES_MAX
                    } else {
                        PIECE_BYTES_MAX
                    };
                    let payload = bounded(id, encode_rows(&rows.rows), limit)?;
                    backup.sending = Some(sending);
                    return Ok(TransferReply::Rows {
                        partition: id.0,
                        payload,
                    });
                }
                Some(FullChunk::End(end)) => {
                    let tail = Tail {
                        rows: end.rows_total,
                        versions: end.live_total,
                        clock: end.clock,
                    };
                    let replicas = &view.group(id).replicas;
                    return Ok(TransferReply::End {
                        partition: id.0,
                        payload: bounded(id, encode_tail(&tail), PIECE_BYTES_MAX)?,
                        unheard: backup
                            .catch_up
                            .unheard()
                            .intersection(replicas)
                            .copied()
                            .collect(),
                    });
                }
                None => return Err(TransferError::NotServed(id.0)),
            }
        }
    }
}

/// The full sync that an asker without any data would get. None while the copy removes or merges rows.
fn begin_sending(copy: &Partition) -> Result<Option<Sending>, TransferError> {
    let partition = copy.id();
    if !copy.rows().is_whole() {
        return Ok(None);
    }
    let request = FullRequest {
        partition,
        asker: copy.actor(),
        clock: Clock::new(),
    };
    let source = FullSource::of(copy.rows(), &request, 0).map_err(unreadable)?;
    Ok(Some(Sending {
        partition,
        source,
        sequence: 0,
    }))
}

fn unreadable(error: StoreError) -> TransferError {
    TransferError::Storage(error.to_string())
}

fn bounded(id: PartitionId, payload: Vec<u8>, limit: usize) -> Result<Vec<u8>, TransferError> {
    if payload.len() > limit {
        Err(TransferError::TooLarge {
            partition: id.0,
            bytes: payload.len(),
            limit,
        })
    } else {
        Ok(payload)
    }
}
