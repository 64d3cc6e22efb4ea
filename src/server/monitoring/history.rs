//! The last hour of this node, and what it has seen happen to the cluster. Both end with the process.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use histogram::Histogram;
use netdb_runtime::{Handle, resident_bytes};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval};

use super::happenings::{ClusterLook, Happening};
use crate::state::ServerState;

/// The seconds of one sample. They end at multiples of this, so those of all members can be added.
const SAMPLE_SECONDS: u64 = 5;

/// An hour.
const SAMPLES_KEPT: usize = 720;

/// Enough for the restart of some dozen members.
const HAPPENINGS_KEPT: usize = 200;

/// Some seconds of one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadSample {
    /// Their end, since the Unix epoch.
    pub at_s: u64,
    /// Commands per second.
    pub commands: u64,
    /// The 99th percentile of their times, if there were any.
    pub p99_us: Option<u64>,
    /// Error replies.
    pub errors: u64,
    /// Evicted keys.
    pub evicted: u64,
    /// Memory of the process.
    pub memory_bytes: u64,
}

/// What a member tells about itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberLoad {
    /// Present figures by name, so that a later release can add some.
    pub figures: Vec<(String, u64)>,
    /// The samples after the time that was asked for.
    pub samples: Vec<LoadSample>,
    /// The same for events.
    pub happenings: Vec<Happening>,
}

#[derive(Debug, Default)]
pub(crate) struct NodeHistory {
    samples: VecDeque<LoadSample>,
    happenings: VecDeque<Happening>,
}

impl MemberLoad {
    pub(crate) fn of(node: &Handle, shared: &ServerState, after_s: u64) -> Self {
        let status = node.operator().status();
        let data_bytes = status
            .counters
            .iter()
            .find(|(name, _)| *name == "data_bytes");
        let figures = [
            ("commands", Some(shared.monitor.rates.per_second().commands)),
            ("clients", Some(shared.clients.count() as u64)),
            ("keys", Some(status.keys)),
            ("data_bytes", data_bytes.map(|(_, bytes)| *bytes)),
            ("memory_bytes", resident_bytes()),
            ("disk_free_bytes", status.disk.free_bytes),
            ("uptime_ms", Some(status.uptime_ms)),
        ];
        let history = shared.monitor.history.lock();
        Self {
            figures: figures
                .into_iter()
                .filter_map(|(name, number)| Some((name.to_owned(), number?)))
                .collect(),
            samples: history
                .samples
                .iter()
                .filter(|one| one.at_s > after_s)
                .copied()
                .collect(),
            happenings: history
                .happenings
                .iter()
                .filter(|one| one.at_ms / 1_000 > after_s)
                .cloned()
                .collect(),
        }
    }
}

/// The counters at one time.
struct LoadSums {
    at_s: u64,
    commands: u64,
    errors: u64,
    evicted: u64,
    times: Option<Histogram>,
}

impl LoadSums {
    fn of(shared: &ServerState, at_s: u64) -> Self {
        Self {
            at_s,
            commands: shared.stats.commands.value(),
            errors: shared.monitor.errors.sum(),
            evicted: shared.stats.evicted.value(),
            times: shared.monitor.commands.all_times(),
        }
    }

    /// `CONFIG RESETSTAT` may have come in between.
    fn since(&self, before: &Self) -> LoadSample {
        let times = self
            .times
            .as_ref()
            .zip(before.times.as_ref())
            .and_then(|(now, before)| now.checked_sub(before).ok());
        let p99 = times
            .as_ref()
            .or(self.times.as_ref())
            .and_then(|times| times.quantile_bucket(0.99).ok()?);
        LoadSample {
            at_s: self.at_s - self.at_s % SAMPLE_SECONDS,
            commands: self
                .commands
                .saturating_sub(before.commands)
                .div_ceil(self.at_s.saturating_sub(before.at_s).max(1)),
            p99_us: p99.map(|bucket| bucket.end().div_ceil(1_000)),
            errors: self.errors.saturating_sub(before.errors),
            evicted: self.evicted.saturating_sub(before.evicted),
            memory_bytes: resident_bytes().unwrap_or(0),
        }
    }
}

fn keep_last<T>(all: &mut VecDeque<T>, count: usize) {
    all.drain(..all.len().saturating_sub(count));
}

/// Looks at the counters and at the cluster every second. No other member is asked.
pub(crate) async fn keep_history(node: Handle, shared: Arc<ServerState>) {
    let (mut sums, mut look) = (
        LoadSums::of(&shared, node.wall_ms() / 1_000),
        ClusterLook::default(),
    );
    let mut seconds = interval(Duration::from_secs(1));
    seconds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        seconds.tick().await;
        shared.sample_rates();
        shared.monitor.hot_keys.pass_second();
        // A look takes the locks of shards and groups, whose holders may wait for the disk.
        let looker = node.clone();
        let Ok(next) = tokio::task::spawn_blocking(move || ClusterLook::of(&looker)).await else {
            return;
        };
        let now_ms = node.wall_ms();
        let history = &mut *shared.monitor.history.lock();
        history.happenings.extend(look.become_next(next, now_ms));
        if now_ms / 1_000 / SAMPLE_SECONDS != sums.at_s / SAMPLE_SECONDS {
            let before = std::mem::replace(&mut sums, LoadSums::of(&shared, now_ms / 1_000));
            history.samples.push_back(sums.since(&before));
        }
        keep_last(&mut history.samples, SAMPLES_KEPT);
        keep_last(&mut history.happenings, HAPPENINGS_KEPT);
    }
}
