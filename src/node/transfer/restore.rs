//! Restores a backup, partition by partition: its rows are staged, then take effect all at once.
//!
//! An owner with a complete copy installs the partition: other nodes do not know which writes the
//! owners have agreed to refuse, nor what they have deleted. Anti-entropy spreads it to the other
//! replicas, and is told at once that there is new data.

use std::collections::BTreeSet;
use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Durability, Effect, Input, View};
use netdb_store::{ApplyError, Restore};

use super::sessions::Restoring;
use super::{Step, TransferError, TransferReply, TransferRequest, Transfers};
use crate::backup::{Flaw, decode_rows, decode_tail};

/// Shortest time between two reports of new data to the other members.
const TELL_INTERVAL: Duration = Duration::from_millis(500);

impl Transfers {
    /// Runs one step of a client's backup or restore.
    ///
    /// # Errors
    /// See [`TransferError`].
    pub fn transfer(
        &self,
        now: Now,
        client: u64,
        request: TransferRequest,
        effects: &mut Vec<Effect>,
    ) -> Result<TransferReply, TransferError> {
        let call = &mut Call::new(now, effects);
        if request.is_change()
            && let Some(why) = self.copies.gate().why_refused(false)
        {
            if !self.copies.gate().is_paused() {
                return Err(TransferError::WritesStopped(why));
            }
            if let TransferRequest::BeginRestore { .. } = request {
                return Ok(TransferReply::NotYet(request));
            }
            // This keeps the waiting client from being forgotten.
            return self
                .restores
                .step(now.mono, client, |_| Ok(TransferReply::NotYet(request)));
        }
        match request {
            TransferRequest::BeginBackup => self.begin_backup(call, client),
            TransferRequest::LayoutOfBackup => self.with_backup(call, client, |view, backup| {
                Ok(TransferReply::Layout(self.layout_of_backup(view, backup)))
            }),
            TransferRequest::NextPiece { partition } => {
                self.with_backup(call, client, |view, backup| {
                    self.piece(now.mono, view, backup, PartitionId(partition))
                })
            }
            TransferRequest::BeginRestore {
                partitions,
                hash_seed,
            } => self.begin_restore(now, client, partitions, hash_seed),
            step => self.restores.step(now.mono, client, |restoring| {
                self.restore_step(call, restoring, step)
            }),
        }
    }

    /// Runs a step of a restore. If it fails, staged rows are dropped, and what took effect stays.
    fn restore_step(
        &self,
        call: &mut Call<'_>,
        restoring: &mut Restoring,
        step: TransferRequest,
    ) -> Step {
        match step {
            TransferRequest::RestoreRows { partition, payload } => {
                let id = self.taken(partition)?;
                let rows = decode_rows(&payload).map_err(|flaw| malformed(partition, &flaw))?;
                let restore = staged(restoring, id)?;
                let done = self
                    .copies
                    .with_copy(id, |copy| copy.stage_restore(restore, rows));
                done.ok_or(TransferError::NoPartition(partition))?
                    .map_err(|refusal| TransferError::Refused { partition, refusal })?;
                Ok(TransferReply::Ready)
            }
            TransferRequest::RestoreEnd { partition, payload } => {
                let id = self.taken(partition)?;
                let end = decode_tail(&payload).map_err(|flaw| malformed(partition, &flaw))?;
                staged(restoring, id)?;
                restoring.ending = Some((id, Some(end)));
                self.restore_rest(call, restoring)
            }
            TransferRequest::RestoreRest => self.restore_rest(call, restoring),
            TransferRequest::RestoreStatus => Ok(self.restore_status(call, restoring)),
            // `LayoutOfRestore`: the others do not come here.
            _ => {
                let view = self.copies.view();
                Ok(TransferReply::Layout(
                    self.layout(&view, |id| self.takes(&view, id)),
                ))
            }
        }
    }

    fn begin_restore(&self, now: Now, client: u64, partitions: u16, hash_seed: u64) -> Step {
        let ours = self.copies.keyspace();
        for (setting, ours, theirs) in [
            ("partitions", ours.partitions.into(), partitions.into()),
            ("hash seed", ours.hash_seed, hash_seed),
        ] {
            if ours != theirs {
                return Err(TransferError::Mismatch {
                    setting,
                    ours,
                    theirs,
                });
            }
        }
        // This node may not know yet which dead actors the others have agreed to refuse. If it
        // accepted their writes, replicas would differ for good. They agree only while all members
        // are reachable and hold everything, so any peer with which this node was in sync knows.
        // Partitions that it got later are not restored before they are complete.
        if !self.anti_entropy.is_caught_up() && !self.copies.view().reachable.is_empty() {
            return Err(TransferError::NotCaughtUp);
        }
        let restoring = Restoring {
            told: now.mono,
            ..Restoring::default()
        };
        self.restores.begin(now.mono, client, restoring)?;
        Ok(TransferReply::Ready)
    }

    /// Puts the ended partition into effect. If another copy is being installed there, that one
    /// goes first.
    fn restore_rest(&self, call: &mut Call<'_>, restoring: &mut Restoring) -> Step {
        let (id, end) = restoring
            .ending
            .as_mut()
            .ok_or(TransferError::NotBegun { what: "restore" })?;
        let id = *id;
        let mut shard = self.copies.shard_of(id).lock();
        if shard
            .partition(id)
            .is_some_and(|copy| copy.rows().is_arriving())
        {
            return Ok(TransferReply::TakingIn);
        }
        let restored = match end.take() {
            Some(end) => {
                let (_, restore) = restoring.staged.take().unwrap_or_default();
                shard.sync.take_restored(id);
                let copy = shard
                    .partitions
                    .get_mut(&id)
                    .ok_or(TransferError::NoPartition(id.0))?;
                match copy.apply_restore(restore, end, call.now().wall_ms) {
                    Ok(restored) => restored,
                    Err(ApplyError::Refused(refusal)) => {
                        return Err(TransferError::Refused {
                            partition: id.0,
                            refusal,
                        });
                    }
                    Err(ApplyError::Store(error)) => {
                        return Err(TransferError::Storage(error.to_string()));
                    }
                }
            }
            // There is no result if the copy was dropped meanwhile.
            None => Some(
                shard
                    .sync
                    .take_restored(id)
                    .ok_or(TransferError::NotServed(id.0))?,
            ),
        };
        let clock = shard
            .partition(id)
            .map(|partition| partition.clock().clone());
        drop(shard);
        self.copies.storage().note_commit_at(Durability::Interval);
        let Some(restored) = restored else {
            self.anti_entropy.look_for_arrivals(call.now());
            return Ok(TransferReply::TakingIn);
        };
        restoring.ending = None;
        restoring.synced_by = self.copies.storage().next_fsync();
        restoring.clocks.extend(clock.map(|clock| (id, clock)));
        self.tell_of_news(call, &self.copies.view().group(id).replicas);
        Ok(TransferReply::Restored(restored))
    }

    fn restore_status(&self, call: &mut Call<'_>, restoring: &mut Restoring) -> TransferReply {
        let view = self.copies.view();
        let mut lacking = BTreeSet::new();
        for (id, clock) in &restoring.clocks {
            let shard = self.copies.shard_of(*id).lock();
            let Some(partition) = shard.partition(*id) else {
                continue;
            };
            let group = view.group(*id);
            // All current owners have the data of a dropped copy (PROTOCOL 3.11).
            if !group.should_hold && !partition.clock().dominates(clock) {
                continue;
            }
            let replicas = group.replicas.iter().copied();
            lacking.extend(replicas.filter(|peer| !partition.is_known_to(*peer, clock)));
        }
        let (behind, away): (Vec<_>, Vec<_>) =
            (lacking.into_iter()).partition(|id| view.reachable.contains(id));
        if call.now().mono.since(restoring.told) >= TELL_INTERVAL {
            restoring.told = call.now().mono;
            self.tell_of_news(call, &behind);
        }
        TransferReply::Status {
            on_disk: self.copies.storage().is_kept(restoring.synced_by),
            behind,
            away,
        }
    }

    /// Lets this node compare with these peers soon.
    fn tell_of_news<'a>(&self, call: &mut Call<'_>, peers: impl IntoIterator<Item = &'a NodeId>) {
        for peer in peers {
            self.anti_entropy.handle(call, Input::PushDropped(*peer));
        }
    }

    /// Whether this node accepts a partition of a restore: it is an owner, and has a complete copy
    /// unless no other owner can be reached. A removal of rows or a merge only delays the last step.
    fn takes(&self, view: &View, id: PartitionId) -> bool {
        let group = view.group(id);
        self.gives(view, id) || group.is_owner && group.reachable_owners.is_empty()
    }

    /// The id of a partition that this node accepts.
    fn taken(&self, partition: u16) -> Result<PartitionId, TransferError> {
        let id = PartitionId(partition);
        self.copies
            .known(id)
            .ok_or(TransferError::NoPartition(partition))?;
        if self.takes(&self.copies.view(), id) {
            Ok(id)
        } else {
            Err(TransferError::NotServed(partition))
        }
    }
}

/// The staged rows of a partition. It begins now, unless another one waits for its end.
fn staged(restoring: &mut Restoring, id: PartitionId) -> Result<&mut Restore, TransferError> {
    let (waiting, restore) = restoring
        .staged
        .get_or_insert_with(|| (id, Restore::default()));
    if *waiting == id {
        Ok(restore)
    } else {
        Err(TransferError::OutOfOrder {
            waiting: *waiting,
            given: id.0,
        })
    }
}

fn malformed(partition: u16, flaw: &Flaw) -> TransferError {
    TransferError::Malformed {
        partition,
        reason: flaw.to_string(),
    }
}
