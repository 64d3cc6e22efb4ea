//! Restores a backup, partition by partition: its rows are staged, then take effect all at once.
//!
//! An owner with a complete copy installs the partition: other nodes do not know which writes the
//! owners have agreed to refuse, nor what they have deleted. Anti-entropy spreads it to the other
//! replicas, and is told at once that there is new data.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Durability, Effect, Input, View};
use netdb_store::{ApplyError, Partition, Restore, RestoreEnd, Restored};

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
            return match (&request, self.copies.gate().is_paused()) {
                (_, false) => Err(TransferError::WritesStopped(why)),
                (TransferRequest::BeginRestore { .. }, true) => Ok(TransferReply::NotYet(request)),
                // This keeps the waiting client from being forgotten.
                (_, true) => self.with_restore(now, client, |_| Ok(TransferReply::NotYet(request))),
            };
        }
        match request {
            TransferRequest::BeginBackup => self.begin_backup(call, client),
            TransferRequest::LayoutOfBackup => self.with_backup(call, client, |view, _| {
                let layout = self.layout(view, |id| self.gives(view, id));
                Ok(TransferReply::Layout(layout))
            }),
            TransferRequest::NextPiece { partition } => {
                self.with_backup(call, client, |view, backup| {
                    self.piece(view, backup, PartitionId(partition))
                })
            }
            TransferRequest::BeginRestore {
                partitions,
                hash_seed,
            } => self.begin_restore(now, client, partitions, hash_seed),
            step => self.with_restore(now, client, |restoring| {
                self.restore_step(call, restoring, step)
            }),
        }
    }

    fn restore_step(
        &self,
        call: &mut Call<'_>,
        restoring: &mut Restoring,
        step: TransferRequest,
    ) -> Step {
        match step {
            TransferRequest::RestoreRows { partition, payload } => {
                self.restore_rows(&self.copies.view(), restoring, partition, &payload)
            }
            TransferRequest::RestoreEnd { partition, payload } => {
                self.restore_end(&self.copies.view(), restoring, partition, &payload)?;
                self.restore_rest(call, restoring)
            }
            TransferRequest::RestoreRest => self.restore_rest(call, restoring),
            TransferRequest::RestoreStatus => Ok(self.restore_status(call, restoring)),
            // `LayoutOfRestore`: the others do not come here.
            _ => {
                let view = self.copies.view();
                let layout = self.layout(&view, |id| self.takes(&view, id));
                Ok(TransferReply::Layout(layout))
            }
        }
    }

    fn begin_restore(&self, now: Now, client: u64, partitions: u16, hash_seed: u64) -> Step {
        let ours = self.copies.keyspace();
        same("partitions", ours.partitions.into(), partitions.into())?;
        same("hash seed", ours.hash_seed, hash_seed)?;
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
        self.restores.lock().begin(now.mono, client, restoring)?;
        Ok(TransferReply::Ready)
    }

    /// Runs a step of the client's restore. A failed step ends the restore: staged rows are
    /// dropped, and what took effect stays.
    fn with_restore(
        &self,
        now: Now,
        client: u64,
        step: impl FnOnce(&mut Restoring) -> Step,
    ) -> Step {
        let mut restoring = self.restores.lock().take(client)?;
        let done = step(&mut restoring);
        let restoring = done.is_ok().then_some(restoring);
        self.restores.lock().back(now.mono, client, restoring);
        done
    }

    /// Puts the ended partition into effect. If another copy is being installed there, that one
    /// goes first.
    fn restore_rest(&self, call: &mut Call<'_>, restoring: &mut Restoring) -> Step {
        let ending = restoring.ending.as_mut();
        let (id, end) = ending.ok_or(TransferError::NotBegun { what: "restore" })?;
        let id = *id;
        let mut shard = self.copies.shard_of(id).lock();
        if shard.partition(id).is_some_and(Partition::is_arriving) {
            return Ok(TransferReply::TakingIn);
        }
        let restored = match end.take() {
            Some(end) => {
                let (_, restore) = restoring.staged.take().unwrap_or_default();
                shard.sync.take_restored(id);
                apply(
                    shard
                        .partitions
                        .get_mut(&id)
                        .ok_or(TransferError::NoPartition(id.0))?,
                    restore,
                    end,
                    call.now().wall_ms,
                )?
            }
            // There is no result if the copy was dropped meanwhile.
            None => match shard.sync.take_restored(id) {
                Some(restored) => Some(restored),
                None => return Err(TransferError::NotServed(id.0)),
            },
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
        let view = self.copies.view();
        self.tell_of_news(call, &view.group(id).replicas);
        Ok(TransferReply::Restored(restored))
    }

    fn restore_status(&self, call: &mut Call<'_>, restoring: &mut Restoring) -> TransferReply {
        let view = self.copies.view();
        let mut lacking: BTreeSet<NodeId> = BTreeSet::new();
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
    /// unless no other owner can be reached.
    fn takes(&self, view: &View, id: PartitionId) -> bool {
        let group = view.group(id);
        group.is_owner && (group.reachable_owners.is_empty() || self.copies.is_whole(id))
    }

    /// The id of a partition that this node accepts.
    fn taken(&self, view: &View, partition: u16) -> Result<PartitionId, TransferError> {
        let id = PartitionId(partition);
        self.copies
            .known(id)
            .ok_or(TransferError::NoPartition(partition))?;
        if self.takes(view, id) {
            Ok(id)
        } else {
            Err(TransferError::NotServed(partition))
        }
    }

    fn restore_rows(
        &self,
        view: &View,
        restoring: &mut Restoring,
        partition: u16,
        payload: &Bytes,
    ) -> Step {
        let id = self.taken(view, partition)?;
        let rows = decode_rows(payload).map_err(|flaw| malformed(partition, &flaw))?;

        let restore = staged(restoring, id)?;
        let mut shard = self.copies.shard_of(id).lock();
        let here = shard
            .partitions
            .get_mut(&id)
            .ok_or(TransferError::NoPartition(partition))?;
        let done = here.stage_restore(restore, rows);
        done.map_err(|refusal| TransferError::Refused { partition, refusal })?;
        Ok(TransferReply::Ready)
    }

    fn restore_end(
        &self,
        view: &View,
        restoring: &mut Restoring,
        partition: u16,
        payload: &Bytes,
    ) -> Result<(), TransferError> {
        let id = self.taken(view, partition)?;
        let end = decode_tail(payload).map_err(|flaw| malformed(partition, &flaw))?;
        staged(restoring, id)?;

        restoring.ending = Some((id, Some(end)));
        Ok(())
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

fn same(setting: &'static str, ours: u64, theirs: u64) -> Result<(), TransferError> {
    if ours == theirs {
        Ok(())
    } else {
        Err(TransferError::Mismatch {
            setting,
            ours,
            theirs,
        })
    }
}

fn malformed(partition: u16, flaw: &Flaw) -> TransferError {
    TransferError::Malformed {
        partition,
        reason: flaw.to_string(),
    }
}

/// Applies the backup of a partition; `None` if that has only begun.
fn apply(
    partition: &mut Partition,
    restore: Restore,
    end: RestoreEnd,
    wall_ms: u64,
) -> Result<Option<Restored>, TransferError> {
    let id = partition.id();
    let restored = partition.apply_restore(restore, end, wall_ms);
    restored.map_err(|error| match error {
        ApplyError::Refused(refusal) => TransferError::Refused {
            partition: id.0,
            refusal,
        },
        ApplyError::Store(error) => TransferError::Storage(error.to_string()),
    })
}
