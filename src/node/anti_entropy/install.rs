//! Installs copies of partitions that arrived completely and are too large for one step. This takes
//! several time slices, between which clients and peers are served.

use std::time::Duration;

use netdb_core::clock::NodeId;
use netdb_core::machine::Now;
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Input};
use netdb_store::{Partition, StoreError, TakenIn};

use crate::data::Data;
use crate::shard::{Brought, Pulled, Shard};

/// The pause between two time slices.
const PAUSE: Duration = Duration::from_millis(5);

/// Pieces installed per time slice. Each locks its shard for a millisecond or two.
const PIECES_MAX: usize = 16;

impl Shard {
    /// The next partition after `after` that has something to install or to remove. Without
    /// `may_add`, only partitions with something to remove count.
    fn next_to_take_in(&self, after: Option<PartitionId>, may_add: bool) -> Option<PartitionId> {
        let is_next = |id, partition: &Partition| {
            Some(id) > after && partition.has_arrivals() && (may_add || !partition.is_taking_in())
        };
        let mut all = self.partitions.iter();
        let next = all.find(|(id, partition)| is_next(**id, partition));
        next.map(|(id, _)| *id)
    }

    /// Installs one piece. Returns the peer that sent it, if its pull still runs, and what to tell
    /// that pull; nothing if more of the copy is to be installed.
    fn take_in(
        &mut self,
        call: &mut Call<'_>,
        id: PartitionId,
    ) -> Result<(Option<NodeId>, Option<Pulled>), StoreError> {
        let nothing = Brought::default();
        let partition = self.partitions.get_mut(&id);
        let partition = partition.ok_or(StoreError::Rebuilding(id))?;
        let taken = partition.take_in(call.now().wall_ms)?;
        self.range_shrunk(call, id);
        let (from, pulled) = match taken {
            TakenIn::Nothing => (None, Some(Pulled::All(nothing))),
            TakenIn::Some => (self.arriving.get(&id).copied(), None),
            TakenIn::All(restored) => {
                let from = self.arriving.remove(&id);
                match from {
                    Some(from) => self.full_synced(call, from.peer, id, from.vouches),
                    None => drop(self.restored.insert(id, restored)),
                }
                (from, Some(Pulled::All(nothing)))
            }
            TakenIn::Removed => {
                self.range_removed(call, id);
                self.try_early(call, id);
                (self.arriving.remove(&id), Some(Pulled::More(nothing)))
            }
        };
        Ok((from.map(|from| from.peer), pulled))
    }
}

impl Data {
    /// Checks whether there is anything to install.
    pub(crate) fn look_for_arrivals(&self, now: Now) {
        let is_known = self.installs.due().is_some();
        if !is_known && self.shards.any(Partition::has_arrivals) {
            self.installs.set(Some(now.mono));
        }
    }

    /// Whether something large is being installed or removed. Then the next
    /// [time slice](Self::handle_timeout) may take some milliseconds.
    pub fn is_taking_in(&self) -> bool {
        self.installs.due().is_some() || self.eviction.has_work()
    }

    /// Installs some of what has arrived, if it is due.
    pub(crate) fn take_in(&self, call: &mut Call<'_>) {
        if self.installs.due().is_none_or(|due| due > call.now().mono) {
            return;
        }
        if self.storage.engine().is_crowded() {
            self.installs.set(Some(call.now().mono + PAUSE));
            return;
        }
        if self.gate.why_refused(true).is_some() {
            self.installs.set(None);
            return;
        }
        let may_add = !self.gate.is_closed();
        let (mut has_more, mut pieces) = (false, 0);
        for at in self.installs.round(self.shards.all().len()) {
            let (shard, mut after) = (&self.shards.all()[at], None);
            loop {
                // The lock is released between two pieces, so that clients are served.
                let next = shard.lock().next_to_take_in(after, may_add);
                let Some(id) = next else {
                    break;
                };
                if pieces == PIECES_MAX {
                    has_more = true;
                    break;
                }
                pieces += 1;
                let taken = shard.lock().take_in(call, id);
                self.storage.note_commit();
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
                        self.tell_anti_entropy(call, progress);
                    }
                }
            }
            if pieces == PIECES_MAX {
                self.installs.stop_at(at);
                break;
            }
        }
        // Work that must wait is found again by the next round of housekeeping.
        self.installs.set(has_more.then(|| call.now().mono + PAUSE));
    }
}
