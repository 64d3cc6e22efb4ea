//! What the copies need once a second, and when they are marked as complete or incomplete.

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Duration;

use netdb_core::machine::Now;
use netdb_replication::{Call, Effect, Note, View};
use netdb_store::{Authorship, ExpirySweep, InjectedFault, Partition};

use super::Copies;
use crate::collections::sweep::{SweepDuties, Swept};
use crate::shard::sync::settle;

/// Rows of one partition that are rewritten per round because their versions together outgrew
/// a message: each may take megabytes on every link.
const COLLAPSED_MAX: usize = 1;

/// The shortest pause between two reports of expired keys. The timer comes every 100 ms at least.
const REPORT_PAUSE_MS: u64 = 50;

/// How long the other owners leave an expired key to the first owner, which may have a full disk. Two
/// owners that delete one key would both publish its `expired` event.
const FIRST_OWNER_WAIT: Duration = Duration::from_secs(10);

/// How long expired values wait for a copy that is behind. Removing a renewed value loses nothing, but
/// publishes a wrong event. A region that lags by more counts as cut off.
const STALENESS_MAX: Duration = Duration::from_secs(10);

/// An idle node asks for a lease so long before a key expires, so that the next sweep finds its copy current.
const LEASE_AHEAD_MS: u64 = 1_000;

impl Copies {
    /// Removes expired data only if it was written at `since_ms` or later, in milliseconds since
    /// the Unix epoch: 0 (the default) for all of it, `u64::MAX` for none.
    ///
    /// Call it before [`Now`] jumps, so that nothing is removed because of a doubtful time.
    pub fn remove_expired_since(&self, since_ms: u64) {
        self.expiries_since_ms.store(since_ms, Release);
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
                if let Err(error) = partition.report_expired(before_ms + 1, now_ms) {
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

    /// Removes what has expired, and repeats overdue requests of full syncs. If this node is `on_duty`,
    /// it also does what the first owner has left undone, and rewrites rows that outgrew a message.
    /// `far_lag` is the longest time by which this node is behind another region.
    pub(crate) fn sweep(
        &self,
        call: &mut Call<'_>,
        view: &View,
        on_duty: bool,
        is_in_step: bool,
        far_lag: Duration,
    ) {
        let (wall_ms, cut_off) = (call.now().wall_ms, &self.cut_off_since_ms);
        let far_lag = Some(far_lag).filter(|lag| *lag <= STALENESS_MAX);
        if far_lag.is_none() || self.leases.is_isolated(None) {
            cut_off.fetch_min(wall_ms, Relaxed);
        } else {
            cut_off.store(u64::MAX, Relaxed);
        }
        for shard in &self.shards {
            let shard = &mut *shard.lock();
            shard
                .sync
                .ask_again(call, &mut shard.partitions, &view.reachable);
            for (id, partition) in &mut shard.partitions {
                let group = view.group(*id);
                partition.meet(&group.receivers(), view.is_single());
                let is_first = group.is_owner && group.rank == 0;
                let stands_in = group.is_owner && on_duty;
                let (mut removal, staleness) =
                    self.sweep_of(call, partition, is_first || stands_in, far_lag);
                let earlier = |by: Duration| ExpirySweep {
                    wall_ms: wall_ms.saturating_sub(by.as_millis().try_into().unwrap_or(u64::MAX)),
                    ..removal
                };
                let wait = if is_first {
                    staleness
                } else {
                    staleness.max(FIRST_OWNER_WAIT)
                };
                let duties = SweepDuties {
                    deletes: (is_first || stands_in).then(|| earlier(wait)),
                    is_first,
                    is_in_step,
                };
                removal = earlier(staleness.min(STALENESS_MAX));
                let mut swept = Swept::default();
                let author = partition
                    .has_reported(&removal)
                    .then_some(Authorship::REPORTED_EXPIRY);
                let authorship = Authorship::of(author);
                let mut done = swept.sweep(partition, &removal, duties);
                drop(authorship);
                let (mut pushes, lapses) = swept.into_parts();
                if stands_in && done.is_ok() {
                    done = partition
                        .collapse(COLLAPSED_MAX)
                        .map(|more| pushes.extend(more));
                }
                for (key, lapse) in lapses {
                    call.push(Effect::Expired { key, lapse });
                }
                for push in pushes {
                    call.push_to(group.near(), &Arc::new(push));
                }
                if let Err(error) = done {
                    call.storage_failed(*id, &error);
                }
            }
        }
    }

    /// What a current copy may remove now, and for how long this copy may have missed renewals (R92).
    /// Only a node that `deletes` for all replicas needs to know that time.
    fn sweep_of(
        &self,
        call: &mut Call<'_>,
        copy: &Partition,
        deletes: bool,
        far_lag: Option<Duration>,
    ) -> (ExpirySweep, Duration) {
        let mut sweep = ExpirySweep {
            wall_ms: call.now().wall_ms,
            written_since_ms: self.expiries_since_ms.load(Acquire),
            deletes_since_ms: 0,
        };
        if self.breaks(InjectedFault::SweepStaleCopies) {
            return (sweep, Duration::ZERO);
        }
        let near_lag = if deletes && copy.may_have_expired(sweep.wall_ms + LEASE_AHEAD_MS) {
            self.leases.staleness(call, copy.id())
        } else {
            Some(Duration::ZERO)
        };
        // A cut may last for days, so the keys that get their expiry during the cut must go.
        if near_lag.is_none() || far_lag.is_none() {
            sweep.deletes_since_ms = self.cut_off_since_ms.load(Relaxed);
        }
        (sweep, near_lag.max(far_lag).unwrap_or_default())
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
