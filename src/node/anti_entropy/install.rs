//! Installs copies of partitions that arrived completely and are too large for one step. This takes
//! several time slices, between which clients and peers are served.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Input};
use netdb_store::{Partition, StoreError, TakenIn};

use super::AntiEntropy;
use crate::shard::sync::{Brought, Pulled};
use crate::shard::{Partitions, Shard};

/// The pause between two time slices.
const PAUSE: Duration = Duration::from_millis(5);

/// Pieces installed per time slice. Each locks its shard for a millisecond or two.
const PIECES_MAX: usize = 16;

impl AntiEntropy {
    /// Checks whether there is anything to install.
    pub(crate) fn look_for_arrivals(&self, now: Now) {
        let is_known = self.copies.installs().due().is_some();
        if !is_known && self.copies.any(Partition::has_arrivals) {
            self.copies.installs().set(Some(now.mono));
        }
    }

    /// Installs some of what has arrived, if it is due.
    pub(crate) fn take_in(&self, call: &mut Call<'_>) {
        if self
            .copies
            .installs()
            .due()
            .is_none_or(|due| due > call.now().mono)
        {
            return;
        }
        if self.copies.storage().engine().is_crowded() {
            self.copies.installs().set(Some(call.now().mono + PAUSE));
            return;
        }
        if self.copies.gate().why_refused(true).is_some() {
            self.copies.installs().set(None);
            return;
        }
        let may_add = !self.copies.gate().is_closed();
        let (mut has_more, mut pieces) = (false, 0);
        for at in self.copies.installs().round(self.copies.shards().len()) {
            let (shard, mut after) = (&self.copies.shards()[at], None);
            loop {
                // The lock is released between two pieces, so that clients are served.
                let next = next_to_take_in(&shard.lock().partitions, after, may_add);
                let Some(id) = next else {
                    break;
                };
                if pieces == PIECES_MAX {
                    has_more = true;
                    break;
                }
                pieces += 1;
                let taken = take_piece(&mut shard.lock(), call, id);
                self.copies.storage().note_commit();
                let (from, pulled) = match taken {
                    Ok(taken) => taken,
                    // The engine failed. It would fail again at once.
                    Err(error) => {
                        call.storage_failed(id, &error);
                        after = Some(id);
                        continue;
                    }
                };
                has_more = true;
                if pulled.is_some() {
                    after = Some(id);
                }
                match (from, pulled) {
                    (None, _) => {}
                    (Some(peer), pulled @ Some(_)) => self.pulled(call, peer, id, pulled),
                    (Some(peer), None) => {
                        let progress = Input::Progress {
                            peer,
                            partition: id,
                            keys: 0,
                            next: call.now().mono,
                        };
                        self.handle(call, progress);
                    }
                }
            }
            if pieces == PIECES_MAX {
                self.copies.installs().stop_at(at);
                break;
            }
        }
        // Work that must wait is found again by the next round of housekeeping.
        self.copies
            .installs()
            .set(has_more.then(|| call.now().mono + PAUSE));
    }
}

/// The next partition after `after` that has something to install or to remove. Without
/// `may_add`, only partitions with something to remove count.
fn next_to_take_in(
    partitions: &Partitions,
    after: Option<PartitionId>,
    may_add: bool,
) -> Option<PartitionId> {
    let is_next = |id, partition: &Partition| {
        Some(id) > after && partition.has_arrivals() && (may_add || !partition.is_taking_in())
    };
    let mut all = partitions.iter();
    let next = all.find(|(id, partition)| is_next(**id, partition));
    next.map(|(id, _)| *id)
}

/// Installs one piece. Returns the peer that sent it, if its pull still runs, and what to tell
/// that pull; nothing if more of the copy is to be installed.
fn take_piece(
    shard: &mut Shard,
    call: &mut Call<'_>,
    id: PartitionId,
) -> Result<(Option<NodeId>, Option<Pulled>), StoreError> {
    let nothing = Brought::default();
    let Shard {
        partitions,
        quorums,
        removals,
        sync,
        ..
    } = shard;
    let partition = partitions.get_mut(&id);
    let partition = partition.ok_or(StoreError::Rebuilding(id))?;
    let taken = partition.take_in(call.now().wall_ms)?;
    removals.range_shrunk(call, quorums, id);
    Ok(match taken {
        TakenIn::Nothing => (None, Some(Pulled::All(nothing))),
        TakenIn::Some => (sync.arriving_from(id).or(removals.pulled_from(id)), None),
        TakenIn::All(restored) => (
            sync.arrived(call, partition, restored),
            Some(Pulled::All(nothing)),
        ),
        TakenIn::Removed => {
            removals.range_removed(call, quorums, partition);
            removals.try_early(call, quorums, partition);
            (removals.end_pull(id), Some(Pulled::More(nothing)))
        }
    })
}
