//! Serves a backup. First this node fetches everything that the other members have. Then it sends
//! one partition after another, as the client asks for them: one snapshot each, cut into pieces.
//!
//! A snapshot is taken when the backup reaches its partition. So it has every write that was acknowledged
//! before the backup began, and some later ones. Each key is as it was at one moment during the
//! backup.
//!
//! A node gives only partitions that it owns and has completely. An acknowledged write is at an
//! owner, or at a recent owner that keeps it until the current owners have it. So all reachable
//! members are asked for their data of these partitions.

use std::collections::BTreeMap;

use netdb_core::clock::{Clock, NodeId};
use netdb_core::object::is_large_row;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, View};
use netdb_store::exchange::FullRequest;
use netdb_store::{FullChunk, FullSource, Partition, StoreError};

use super::catch_up::{CatchUp, CatchUpQuery};
use super::sessions::{Backup, Sending};
use super::{Layout, Origin, Step, TransferError, TransferReply, Transfers};
use crate::backup::{FRAME_BYTES_MAX, Ranges, Tail, encode_rows, encode_tail};

/// Most bytes of a piece with a large row: a frame of the file, less the partition's number.
const LARGE_PIECE_BYTES_MAX: usize = FRAME_BYTES_MAX - size_of::<u16>();

/// The same for any other piece: what a node with default settings takes
/// in a restore. A longer row has several values, which a node soon merges.
const PIECE_BYTES_MAX: usize = 72 * 1024 * 1024 - size_of::<u16>();

impl Transfers {
    pub(crate) fn begin_backup(&self, call: &mut Call<'_>, client: u64) -> Step {
        let view = self.copies.view();
        let catch_up = CatchUp::new(call.now().mono, &view.members, &view.reachable);
        let questions = catch_up.questions();
        let backup = Backup {
            catch_up,
            sending: None,
        };
        let now = call.now().mono;
        self.backups.lock().begin(now, client, backup)?;
        self.ask_for_backup(call, questions);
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
        let mut backup = self.backups.lock().take(client)?;
        let questions = backup.catch_up.tick(call.now().mono, &view.reachable);
        let waiting = backup.catch_up.waiting();
        let done = if waiting.is_empty() {
            step(&view, &mut backup)
        } else {
            Ok(TransferReply::CatchingUp(waiting))
        };
        let backup = done.is_ok().then_some(backup);
        self.backups.lock().back(call.now().mono, client, backup);
        self.ask_for_backup(call, questions);
        done
    }

    /// A peer reported which partitions differ, in answer to this node's root hash.
    pub(crate) fn compared(&self, call: &mut Call<'_>, peer: NodeId, differing: &[PartitionId]) {
        if self.backups.lock().is_empty() {
            return;
        }
        let view = self.copies.view();
        let given = differing.iter().copied();
        let given: Vec<_> = given.filter(|id| self.gives(&view, *id)).collect();
        let questions = self
            .backups
            .lock()
            .catching_up(|one| one.compared(call.now().mono, peer, given.iter().copied()));

        self.ask_for_backup(call, questions);
    }

    /// A pull brought data: everything that `peer` has, or a part of it.
    pub(crate) fn fetched(&self, call: &mut Call<'_>, peer: NodeId, id: PartitionId, all: bool) {
        let questions = self
            .backups
            .lock()
            .catching_up(|one| one.fetched(call.now().mono, peer, id, all));

        self.ask_for_backup(call, questions);
    }

    fn ask_for_backup(&self, call: &mut Call<'_>, questions: Vec<CatchUpQuery>) {
        for question in questions {
            match question {
                CatchUpQuery::Compare(peer) => self.anti_entropy.compare_with(call, peer),
                CatchUpQuery::Fetch(peer, ids) => self.anti_entropy.differ(call, peer, ids, false),
            }
        }
    }

    /// Which members serve which partitions. This node serves those for which `serves` is true.
    pub(crate) fn layout(&self, view: &View, serves: impl Fn(PartitionId) -> bool) -> Layout {
        let here = self.copies.keyspace().all().filter(|id| serves(*id));
        let mut owned: BTreeMap<NodeId, Ranges> = BTreeMap::new();
        for id in self.copies.keyspace().all() {
            for owner in view.placement.current(id) {
                owned.entry(*owner).or_default().0.insert(id.0);
            }
        }
        Layout {
            here: here.map(|id| id.0).collect(),
            owned,
        }
    }

    /// Whether this node gives a partition to backups.
    pub(crate) fn gives(&self, view: &View, id: PartitionId) -> bool {
        view.group(id).is_owner && self.copies.is_whole(id)
    }

    /// The next piece of a partition.
    pub(crate) fn piece(&self, view: &View, backup: &mut Backup, id: PartitionId) -> Step {
        if !self.gives(view, id) {
            return Err(TransferError::NotServed(id.0));
        }
        let unheard = backup.catch_up.unheard();
        let running = backup.sending.take();
        let is_arriving = || self.copies.copy_is(id, Partition::is_arriving);
        let mut sending = match running.filter(|sending| sending.partition == id) {
            Some(sending) => sending,
            // While a copy is being installed, its rows and its clock do not match.
            None if is_arriving() => return Ok(TransferReply::CatchingUp(Vec::new())),
            None => Sending {
                partition: id,
                source: self.snapshot(id)?,
                sequence: 0,
            },
        };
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
                        unheard: unheard.intersection(replicas).copied().collect(),
                    });
                }
                None => return Err(TransferError::NotServed(id.0)),
            }
        }
    }

    /// The full sync that an asker without any data would get.
    fn snapshot(&self, id: PartitionId) -> Result<FullSource, TransferError> {
        let shard = self.copies.shard_of(id).lock();
        let partition = shard.partition(id);
        let partition = partition.ok_or(TransferError::NoPartition(id.0))?;
        let request = FullRequest {
            partition: id,
            asker: partition.actor(),
            clock: Clock::new(),
        };
        partition.full_source(&request, 0).map_err(unreadable)
    }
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
