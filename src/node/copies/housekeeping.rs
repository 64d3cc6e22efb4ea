//! What the copies need once a second, and when they are marked as complete or incomplete.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};

use netdb_core::machine::Now;
use netdb_replication::{Call, Note, View};

use super::Copies;
use crate::shard::sync::settle;

/// Rows of one partition that are rewritten per round because their versions together outgrew
/// a message: each may take megabytes on every link.
const COLLAPSED_MAX: usize = 1;

/// The shortest pause between two reports of expired keys. The timer comes every 100 ms at least.
const REPORT_PAUSE_MS: u64 = 50;

impl Copies {
    /// Removes expired data only if it was written at `since_ms` or later, in milliseconds since
    /// the Unix epoch: 0 (the default) for all of it, `u64::MAX` for none.
    ///
    /// Call it before [`Now`] jumps, so that nothing is removed because of a doubtful time.
    pub fn remove_expired_since(&self, since_ms: u64) {
        self.expiries_since_ms.store(since_ms, Release);
    }

    pub(crate) fn expiries_since_ms(&self) -> u64 {
        self.expiries_since_ms.load(Acquire)
    }

    /// Tells clients that cache of the keys that have just expired. Their removal comes a second later.
    pub(crate) fn report_expired(&self, call: &mut Call<'_>) {
        let (now_ms, reported) = (call.now().wall_ms, &self.expiries_reported_ms);
        let before_ms = reported.load(Relaxed);
        if now_ms.abs_diff(before_ms) < REPORT_PAUSE_MS {
            return;
        }
        reported.store(now_ms, Relaxed);
        for shard in self.shards.iter().filter(|_| self.changes.is_wanted()) {
            for (id, partition) in &mut shard.lock().partitions {
                if let Err(error) = partition.expirer().report_expired(before_ms + 1, now_ms) {
                    call.storage_failed(*id, &error);
                }
            }
        }
    }

    /// Cleans up memory: removes dot-log rows that every replica has or that are too old, and full syncs
    /// that no peer asks for any more. Streams may be cut only while this node `is_in_step`.
    pub(crate) fn keep_house(&self, now: Now, view: &View, is_in_step: bool) {
        // A cut frees its space only later, so no stream is cut where a client may delete to make
        // room.
        let has_room = self.storage.is_on_disk()
            && !self.gate.refuses_additions()
            && self.changes.weight().is_none();
        for mut shard in self.each_shard() {
            let shard = &mut *shard;
            shard.sync.forget_idle(now.mono);
            shard.quorums.reports().forget_old(now.mono);
            shard.verdicts.forget_old(now.mono);
            (shard.repeats).forget_old(now.wall_ms, view, &shard.partitions);
            for partition in shard.partitions.values_mut() {
                partition.trim();
                partition.collect(&view.group(partition.id()).replicas);
                partition.forget(now.mono);
            }
            shard.policy.may_cut = is_in_step && has_room && self.view.load().sees_the_same(view);
        }
    }

    /// Repeats overdue requests of full syncs. A node that is `on_duty` also rewrites rows that outgrew a
    /// message.
    pub(crate) fn resume_syncs(&self, call: &mut Call<'_>, view: &View, on_duty: bool) {
        for shard in &self.shards {
            let shard = &mut *shard.lock();
            shard
                .sync
                .ask_again(call, &mut shard.partitions, &view.reachable);
            for (id, partition) in &mut shard.partitions {
                let group = view.group(*id);
                if on_duty && group.is_owner {
                    partition.meet(&group.receivers(), view.is_single());
                    let pushes = partition
                        .writer()
                        .collapse(COLLAPSED_MAX)
                        .inspect_err(|error| call.storage_failed(*id, error));
                    for push in pushes.unwrap_or_default() {
                        call.push_to(group.near(), &Arc::new(push));
                    }
                }
            }
        }
    }

    /// Marks all copies as incomplete, or marks those as complete that never had another replica.
    /// The first is on disk before this returns, since the roster change that follows may survive a
    /// crash that later batches do not survive.
    pub(crate) fn mark_all(&self, call: &mut Call<'_>, rebuilding: bool) {
        let mut is_news = false;
        for mut shard in self.each_shard() {
            for (id, partition) in &mut shard.partitions {
                if !rebuilding && partition.has_had_peers() {
                    continue;
                }
                is_news |= !partition.is_marked(rebuilding);
                if let Err(error) = partition.set_rebuilding(rebuilding) {
                    call.storage_failed(*id, &error);
                }
            }
        }
        if is_news
            && rebuilding
            && let Err(error) = self.storage.engine().fsync()
        {
            let error = error.to_string();
            call.note(Note::RosterUnkept { error });
        }
    }

    /// Marks every copy here as complete, because no other member is left: an operator gave up the
    /// only owner, or there never was another member. With other members, copies are compared first.
    pub(crate) fn settle_for_the_rest(&self, call: &mut Call<'_>) {
        for mut shard in self.each_shard() {
            if shard.sync.has_lost_data() {
                continue;
            }
            for partition in shard.partitions.values_mut() {
                settle(call, partition);
            }
        }
    }
}
