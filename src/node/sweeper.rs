//! Decides when expired data is removed, and by which node.
//!
//! Every replica removes expired values by itself. Counters and collections need a deletion, which the first
//! owner makes for all replicas. A deletion also takes a key that a client has renewed on another node. So a
//! copy is swept only up to the time at which it is known to have had all acknowledged writes (R92).
//!
//! Once a second all partitions are queued for a step, and a partition whose step was full is queued again.
//! One call takes only a few steps, because the same timer renews the leases.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use netdb_core::clock::MAX_DRIFT_MS;
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_replication::{Call, Effect, Ordered, Rank, View};
use netdb_store::{Authorship, EXPIRE_KEYS_MAX, ExpirySweep, InjectedFault, Partition};

use crate::anti_entropy::AntiEntropy;
use crate::collections::sweep::{SweepDuties, Swept};
use crate::copies::Copies;

/// How long the other owners leave an expired key to the first owner, which may have a full disk. Two
/// owners that delete one key would both publish its `expired` event.
const FIRST_OWNER_WAIT: Duration = Duration::from_secs(10);

/// How long expired values wait for a copy that is behind. Removing a renewed value loses nothing, but
/// publishes a wrong event. An unreachable region that lags by more counts as cut off.
const LAG_MAX: Duration = Duration::from_secs(10);

/// An idle node asks for a lease so long before a key expires, so that the next sweep finds its copy current.
const LEASE_AHEAD_MS: u64 = 1_000;

/// The time until the next steps, for each row of the last ones. That allows 250,000 rows a second, which is
/// about as many as one core removes.
const TIME_PER_ROW: Duration = Duration::from_micros(4);

/// A step with so many rows counts as full, and a call takes no further step after so many.
const FULL_ROWS: usize = EXPIRE_KEYS_MAX / 2;

/// Removes expired data from the copies.
pub(crate) struct Sweeper {
    copies: Arc<Copies>,
    anti_entropy: Arc<AntiEntropy>,
    state: Ordered<SweeperState>,
}

#[derive(Default)]
struct SweeperState {
    /// The present cut, and since when it has been the same, by the wall clock.
    cut: NetworkCut,
    cut_since_ms: u64,
    /// The partitions that wait for a step, and the time of the next step.
    queue: VecDeque<PartitionId>,
    due: Instant,
    /// Whether this node also does what the first owner has left undone.
    on_duty: bool,
    is_in_step: bool,
}

/// Whose writes this node cannot expect soon.
#[derive(Clone, Default, PartialEq, Eq)]
struct NetworkCut {
    /// The partitions of whose owners this node hears no majority.
    isolated: BTreeSet<PartitionId>,
    /// The regions that are cut off, by their numbers.
    regions: Vec<usize>,
}

/// What the steps of one round have in common.
struct SweepRound {
    view: Arc<View>,
    /// The longest time by which this node is behind a region that is not cut off.
    far_lag: Duration,
    cut: NetworkCut,
    cut_since_ms: u64,
    on_duty: bool,
    is_in_step: bool,
}

impl Sweeper {
    pub(crate) fn new(copies: Arc<Copies>, anti_entropy: Arc<AntiEntropy>) -> Self {
        Self {
            copies,
            anti_entropy,
            state: Ordered::new(Rank::Detail, SweeperState::default()),
        }
    }

    /// Queues all partitions for a step.
    pub(crate) fn begin_round(&self, on_duty: bool, is_in_step: bool) {
        let mut ids = BTreeSet::<PartitionId>::new();
        for shard in self.copies.each_shard() {
            ids.extend(shard.partitions.keys());
        }
        let mut state = self.state.lock();
        (state.on_duty, state.is_in_step) = (on_duty, is_in_step);
        for id in &state.queue {
            ids.remove(id);
        }
        state.queue.extend(ids);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let state = self.state.lock();
        (!state.queue.is_empty()).then_some(state.due)
    }

    /// Takes the steps that are due.
    pub(crate) fn handle_timeout(&self, call: &mut Call<'_>) {
        if self.poll_timeout().is_none_or(|due| due > call.now().mono) {
            return;
        }
        if self.copies.gate().why_refused(true).is_some() {
            return self.state.lock().queue.clear();
        }
        let (round, mut rows) = (self.round(call.now()), 0);
        let next = || self.state.lock().queue.pop_front();
        while rows < FULL_ROWS
            && let Some(id) = next()
        {
            if let Some(copy) = self.copies.shard_of(id).lock().partitions.get_mut(&id) {
                rows += self.step(call, &round, copy);
            }
        }
        self.state.lock().due = call.now().mono + TIME_PER_ROW * rows as u32;
        if rows > 0 {
            self.copies.storage().note_commit();
        }
    }

    fn round(&self, now: Now) -> SweepRound {
        let view = self.copies.view();
        let is_isolated = |id: &PartitionId| self.copies.leases().is_isolated(Some(*id));
        let mut cut = NetworkCut {
            isolated: self.copies.keyspace().all().filter(is_isolated).collect(),
            regions: Vec::new(),
        };
        let mut far_lag = Duration::ZERO;
        for (region, lag) in self.anti_entropy.region_lags(now, &view).iter().enumerate() {
            let lag = if lag.is_known {
                lag.time
            } else {
                Duration::MAX
            };
            let mut members = view
                .placement
                .regions()
                .into_iter()
                .flat_map(|all| all.members(region));
            if lag > LAG_MAX && !members.any(|id| view.reachable.contains(&id)) {
                cut.regions.push(region);
            } else {
                far_lag = far_lag.max(lag);
            }
        }
        let mut state = self.state.lock();
        if state.cut != cut {
            (state.cut, state.cut_since_ms) = (cut.clone(), now.wall_ms);
        }
        SweepRound {
            view,
            far_lag,
            cut,
            cut_since_ms: state.cut_since_ms,
            on_duty: state.on_duty,
            is_in_step: state.is_in_step,
        }
    }

    /// Returns how many rows the step has removed.
    fn step(&self, call: &mut Call<'_>, round: &SweepRound, copy: &mut Partition) -> usize {
        let (id, group) = (copy.id(), round.view.group(copy.id()));
        copy.meet(&group.receivers(), round.view.is_single());
        let (removal, duties) = self.plan(call, round, copy);
        let mut swept = Swept::default();
        let authorship = Authorship::of(
            copy.expirer()
                .has_reported(&removal)
                .then_some(Authorship::REPORTED_EXPIRY),
        );
        let done = swept.sweep(copy, &removal, duties);
        drop(authorship);
        let rows = swept.rows();
        if let Err(error) = done {
            call.storage_failed(id, &error);
        } else if rows >= FULL_ROWS && !copy.rows().is_behind() {
            self.state.lock().queue.push_back(id);
        }
        let (pushes, lapses) = swept.into_parts();
        for (key, lapse) in lapses {
            call.push(Effect::Expired { key, lapse });
        }
        for push in pushes {
            call.push_to(group.near(), &Arc::new(push));
        }
        rows
    }

    /// For how long a copy may have missed writes of its region; none if this node is isolated. Asks for a
    /// lease if a key has expired in that time, or is about to.
    fn near_lag(&self, call: &mut Call<'_>, copy: &Partition) -> Option<Duration> {
        let (now, leases) = (call.now(), self.copies.leases());
        let lag = leases.staleness(now.mono, copy.id())?;
        let known_ms = earlier_ms(now.wall_ms, lag).saturating_sub(MAX_DRIFT_MS);
        if !lag.is_zero()
            && copy
                .keys()
                .may_expire_between(known_ms, now.wall_ms + LEASE_AHEAD_MS)
        {
            leases.demand(call, now.mono);
        }
        Some(lag)
    }

    /// Which values a copy may remove now, and what it does for the other replicas.
    fn plan(
        &self,
        call: &mut Call<'_>,
        round: &SweepRound,
        copy: &Partition,
    ) -> (ExpirySweep, SweepDuties) {
        let (wall_ms, group) = (call.now().wall_ms, round.view.group(copy.id()));
        let is_first = group.is_owner && group.rank == 0;
        let deletes = is_first || group.is_owner && round.on_duty;
        let near_lag = if deletes {
            self.near_lag(call, copy)
        } else {
            Some(Duration::ZERO)
        };
        // A cut may last for days, so the keys that get their expiry during the cut must go.
        let (lag, deletes_since_ms) = match near_lag.map(|lag| lag.max(round.far_lag)) {
            _ if self.copies.breaks(InjectedFault::SweepStaleCopies) => (Duration::ZERO, 0),
            Some(lag) if round.cut.regions.is_empty() => (lag, 0),
            Some(lag) => (lag, round.cut_since_ms),
            None if round.cut.isolated.contains(&copy.id()) => (round.far_lag, round.cut_since_ms),
            // The isolation has begun during this round.
            None => (Duration::MAX, 0),
        };
        let earlier = |by: Duration| ExpirySweep {
            wall_ms: earlier_ms(wall_ms, by),
            written_since_ms: self.copies.expiries_since_ms(),
            deletes_since_ms,
        };
        let wait = if is_first {
            lag
        } else {
            lag.max(FIRST_OWNER_WAIT)
        };
        let duties = SweepDuties {
            deletes: deletes.then(|| earlier(wait)),
            is_first,
            is_in_step: round.is_in_step,
        };
        (earlier(lag.min(LAG_MAX)), duties)
    }
}

fn earlier_ms(wall_ms: u64, by: Duration) -> u64 {
    wall_ms.saturating_sub(by.as_millis().try_into().unwrap_or(u64::MAX))
}
