//! Installs copies of partitions that arrived completely and are too large for one step. This takes
//! several time slices, between which clients and peers are served.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Input, View};
use netdb_store::{Partition, StoreError, TakenIn};

use super::AntiEntropy;
use crate::shard::Shard;
use crate::shard::sync::{Brought, Pulled};

/// The pause between two time slices.
const PAUSE: Duration = Duration::from_millis(5);

/// Pieces installed per time slice. Each locks its shard for a millisecond or two.
const PIECES_MAX: usize = 16;

impl AntiEntropy {
    /// Starts the install timer if a copy has rows to install or to remove.
    pub(crate) fn look_for_arrivals(&self, now: Now) {
        let timer = self.copies.installs();
        if timer.due().is_none() && self.copies.any(|copy| copy.rows().has_arrivals()) {
            timer.set(Some(now.mono));
        }
    }

    /// Installs some of what has arrived, if it is due.
    pub(crate) fn take_in(&self, call: &mut Call<'_>) {
        let (copies, now) = (&self.copies, call.now().mono);
        let timer = copies.installs();
        if timer.due().is_none_or(|due| due > now) {
            return;
        }
        if copies.storage().engine().is_crowded() {
            return timer.set(Some(now + PAUSE));
        }
        if copies.gate().why_refused(true).is_some() {
            return timer.set(None);
        }
        let may_add = !copies.gate().is_closed();
        let (mut has_more, mut pieces) = (false, 0);
        // Under an overload, hidden rows pile up. A removal that a client waits for must not queue behind them.
        let round = |only_awaited| {
            timer
                .round(copies.shards().len())
                .map(move |at| (at, only_awaited))
        };
        for (at, only_awaited) in round(true).chain(round(false)) {
            let (shard, mut after) = (&copies.shards()[at], None);
            loop {
                // The lock is released between two pieces, so that clients are served.
                let next = next_to_take_in(&shard.lock(), after, may_add, only_awaited);
                let Some(id) = next else {
                    break;
                };
                if pieces == PIECES_MAX {
                    has_more = true;
                    break;
                }
                pieces += 1;
                let taken = take_piece(&mut shard.lock(), call, &copies.view(), id);
                copies.storage().note_commit();
                let (from, pulled) = match taken {
                    Ok(taken) => taken,
                    // The partition is skipped in this slice, because the engine would fail again
                    // at once.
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
                match from {
                    Some(peer) if pulled.is_some() => self.pulled(call, peer, id, pulled),
                    Some(peer) => self.handle(
                        call,
                        Input::Progress {
                            peer,
                            partition: id,
                            keys: 0,
                            next: now,
                        },
                    ),
                    None => {}
                }
            }
            if pieces == PIECES_MAX {
                timer.stop_at(at);
                break;
            }
        }
        // However long a removal and those before it take, progress is no timeout.
        for mut shard in copies.each_shard().filter(|_| has_more) {
            let shard = &mut *shard;
            shard.removals.prolong(now, &mut shard.quorums);
        }
        // Work that must wait is found again by the next round of housekeeping.
        timer.set(has_more.then(|| now + PAUSE));
    }
}

/// The next partition after `after` that has something to install or to remove. Without
/// `may_add`, only partitions with something to remove count; with `only_awaited`, only those for whose
/// removal somebody waits.
fn next_to_take_in(
    shard: &Shard,
    after: Option<PartitionId>,
    may_add: bool,
    only_awaited: bool,
) -> Option<PartitionId> {
    let next = shard.partitions().find(|copy| {
        Some(copy.id()) > after
            && copy.rows().has_arrivals()
            && (!only_awaited || shard.removals.is_awaited(copy.id()))
            && (may_add || !copy.rows().is_taking_in())
    });
    next.map(Partition::id)
}

/// Installs one piece. Returns the peer that sent it, if its pull still runs, and what to tell
/// that pull; nothing if more of the copy is to be installed.
fn take_piece(
    shard: &mut Shard,
    call: &mut Call<'_>,
    view: &View,
    id: PartitionId,
) -> Result<(Option<NodeId>, Option<Pulled>), StoreError> {
    let nothing = Brought::default();
    let Shard {
        partitions,
        quorums,
        removals,
        repeats,
        sync,
        ..
    } = shard;
    let partition = partitions.get_mut(&id).ok_or(StoreError::Rebuilding(id))?;
    let taken = partition.take_in(call.now().wall_ms)?;
    Ok(match taken {
        TakenIn::Nothing => (None, Some(Pulled::All(nothing))),
        TakenIn::Some => (sync.arriving_from(id).or(removals.pulled_from(id)), None),
        TakenIn::All(restored) => {
            let from = sync.arrived(call, partition, restored);
            repeats.delete_first_runs(call, view, partition, None);
            (from, Some(Pulled::All(nothing)))
        }
        TakenIn::Removed => {
            removals.range_removed(call, quorums, partition);
            (removals.end_pull(id), Some(Pulled::More(nothing)))
        }
    })
}
