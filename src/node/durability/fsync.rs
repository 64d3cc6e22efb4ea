//! Confirmations that wait for an fsync.
//!
//! At `--durability always`, a replica confirms a write after an fsync that began after the
//! commit. The driver takes all waiting confirmations with [`Data::begin_fsync`], forces the engine
//! to disk without holding a lock, and returns them to [`Data::end_fsync`]. Later commits wait for
//! the next fsync, so writes that come at the same time share one (group commit).

use std::sync::atomic::Ordering;

use netdb_core::machine::Now;
use netdb_replication::{Call, Effect};
use netdb_store::InjectedFault;

use super::confirmations::Confirmation;
use crate::coordinator::quorum::write_reply;
use crate::data::Data;
use crate::shard::Shard;

/// Most confirmations of one shard that wait for an fsync. Further ones are dropped: then the
/// coordinators' writes time out, but are not undone.
const UNSYNCED_MAX: usize = 65_536;

/// All confirmations that wait for one fsync. It must begin after this was taken.
#[derive(Debug)]
#[must_use = "what is in it waits until `Data::end_fsync`"]
pub struct FsyncBatch {
    confirmations: Vec<Confirmation>,
    number: u64,
}

impl Data {
    /// Takes the confirmations that wait for an fsync. `None` if nothing was committed that needs
    /// one.
    pub fn begin_fsync(&self) -> Option<FsyncBatch> {
        let is_dirty = self.storage.take_commits();
        let mut confirmations = Vec::new();
        for shard in self.shards.all() {
            confirmations.append(&mut shard.lock().unsynced);
        }
        if !is_dirty && confirmations.is_empty() {
            return None;
        }
        Some(FsyncBatch {
            confirmations,
            number: self.storage.begin_fsync(),
        })
    }

    /// Ends an fsync. If it was `kept`, sends the confirmations that it covers. Otherwise the
    /// writes time out, since the disk may or may not have them.
    pub fn end_fsync(&self, now: Now, syncing: FsyncBatch, kept: bool, effects: &mut Vec<Effect>) {
        let call = &mut Call::new(now, effects);
        self.storage.end_fsync(syncing.number, kept);
        if !kept {
            return;
        }
        if self.inbox.awaits_fsync.load(Ordering::SeqCst) {
            call.push(Effect::Decide);
        }
        for confirmation in syncing.confirmations {
            match confirmation {
                Confirmation::Own { partition, id } => {
                    let ended = self
                        .shards
                        .of(partition)
                        .lock()
                        .writes
                        .confirm(call.now().mono, id);
                    call.extend(ended.and_then(write_reply));
                }
                Confirmation::Peer(to, message) => call.send(to, message),
            }
        }
    }

    /// Hands staged commits to the system, so that they survive the process (R41). Returns whether that
    /// worked; if not, no waiting write counts this node any more.
    ///
    /// Another thread may see such commits before their own call has ended. So a driver with several
    /// threads calls this before any effect leaves the process.
    pub fn flush(&self) -> bool {
        let retract = || (self.shards.all().iter()).for_each(|shard| shard.lock().writes.retract());
        self.options.breaks(InjectedFault::NeverFlush) || self.storage.flush(retract)
    }
}

impl Shard {
    /// Lets a confirmation wait for the next fsync.
    pub(crate) fn confirm_after_fsync(&mut self, call: &mut Call<'_>, confirmation: Confirmation) {
        if self.unsynced.len() < UNSYNCED_MAX {
            self.unsynced.push(confirmation);
            call.push(Effect::FsyncNow);
        }
    }
}
