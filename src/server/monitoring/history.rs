//! The last hour of this node, and what it has seen happen to the cluster. Both end with the process.
//!
//! Events are derived by comparing the state of the cluster with its state a second earlier.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use histogram::Histogram;
use netdb_core::clock::NodeId;
use netdb_runtime::{Handle, Report, resident_bytes};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval};

use crate::state::ServerState;

/// The length of one sample in seconds. Samples end at multiples of this, so that those of all
/// members can be added up.
const SAMPLE_SECONDS: u64 = 5;

/// Samples that are kept: those of one hour.
const SAMPLES_KEPT: usize = 720;

/// Events that are kept: enough for the restart of some dozen members.
const HAPPENINGS_KEPT: usize = 200;

/// The load of one member during `SAMPLE_SECONDS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadSample {
    /// The end of the sample, in seconds since the Unix epoch.
    pub at_s: u64,
    /// Commands per second.
    pub commands: u64,
    /// The 99th percentile of the commands' times, if there were any commands.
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
    /// The events after the time that was asked for.
    pub happenings: Vec<Happening>,
}

#[derive(Debug, Default)]
pub(crate) struct NodeHistory {
    samples: VecDeque<LoadSample>,
    happenings: VecDeque<Happening>,
}

impl MemberLoad {
    pub(crate) fn of(node: &Handle, shared: &ServerState, after_s: u64) -> Self {
        let report = Report::of(node);
        let (status, counter) = (report.status(), |name| Some(report.number(name)));
        let figures = [
            ("commands", Some(shared.monitor.rates.per_second().commands)),
            ("clients", Some(shared.clients.count() as u64)),
            ("keys", Some(status.keys)),
            ("data_bytes", counter("data_bytes")),
            ("memory_bytes", resident_bytes()),
            ("disk_free_bytes", status.disk.free_bytes),
            ("uptime_ms", Some(status.uptime_ms)),
            ("keyspace_hits", counter("lookups_found")),
            ("keyspace_misses", counter("lookups_missed")),
        ];
        let errors = shared.monitor.errors.by_code();
        let history = shared.monitor.history.lock();
        Self {
            figures: figures
                .into_iter()
                .filter_map(|(name, number)| Some((name.to_owned(), number?)))
                .chain(errors.map(|(code, count)| (format!("errorstat_{code}"), count)))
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

    /// The sample between `before` and these sums. It tolerates a `CONFIG RESETSTAT` in between.
    fn since(&self, before: &Self) -> LoadSample {
        let p99 = self.times.as_ref().and_then(|now| {
            let growth = before
                .times
                .as_ref()
                .and_then(|before| now.checked_sub(before).ok());
            growth.as_ref().unwrap_or(now).quantile_bucket(0.99).ok()?
        });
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
        // On a blocking thread, because this takes the locks of shards and groups, whose holders
        // may wait for the disk.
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

/// An event in the cluster, for people to read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Happening {
    /// When the event was noticed, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// Whether something has gone wrong.
    pub is_fault: bool,
    /// The event in one sentence.
    pub text: String,
}

#[derive(Clone, Default)]
struct MemberLook {
    name: String,
    state: &'static str,
    generation: u64,
    bad_disk: String,
}

/// The state of the cluster at one moment. Events are the differences between two such states.
#[derive(Clone, Default)]
struct ClusterLook {
    members: BTreeMap<NodeId, MemberLook>,
    primaries: Vec<String>,
    lacks_primary: bool,
    is_moving: bool,
}

impl ClusterLook {
    fn of(node: &Handle) -> Self {
        let seen = node.operator().decisions();
        let primaries = seen.members().into_iter().filter(|one| one.primary_of > 0);
        // Members are left out until their name has arrived, so that no event names a member by its
        // id.
        let members = node
            .operator()
            .members()
            .into_iter()
            .filter(|one| one.name != one.id.to_string() && one.state != "unknown");
        Self {
            members: members
                .map(|one| {
                    (
                        one.id,
                        MemberLook {
                            name: one.name,
                            state: one.state,
                            generation: one.generation,
                            bad_disk: one.bad_disk,
                        },
                    )
                })
                .collect(),
            primaries: primaries.map(|one| seen.name(one.id)).collect(),
            lacks_primary: seen.total(|group| group.primary.is_none().into()) > Some(0),
            is_moving: !node.operator().rebalance().is_settled,
        }
    }

    /// Replaces this state by `next`, and returns the events between the two.
    fn become_next(&mut self, next: Self, at_ms: u64) -> Vec<Happening> {
        let before = std::mem::replace(self, next);
        let mut told = Vec::new();
        let mut tell = |is_fault, text| {
            told.push(Happening {
                at_ms,
                is_fault,
                text,
            })
        };
        for (id, now) in &self.members {
            let (was, name) = (
                before.members.get(id).cloned().unwrap_or_default(),
                &now.name,
            );
            match (was.state, now.state) {
                ("", "alive") => tell(false, format!("{name} is up.")),
                (_, "alive") if was.generation != now.generation => {
                    tell(false, format!("{name} has restarted."))
                }
                (was, now) if was == now => {}
                (_, "alive") => tell(false, format!("{name} answers again.")),
                (_, "suspect") => tell(true, format!("{name} does not answer.")),
                (_, "left") => tell(false, format!("{name} has left, or was removed.")),
                (_, state) => tell(state == "failed", format!("{name} has {state}.")),
            }
            match now.bad_disk.as_str() {
                same if same == was.bad_disk || now.state != "alive" => {}
                "" if was.bad_disk == "slow" => {
                    tell(false, format!("The disk of {name} is no longer slow."));
                }
                "" => tell(false, format!("The disk of {name} takes writes again.")),
                "slow" => tell(true, format!("The disk of {name} is slow.")),
                why => tell(true, format!("The disk of {name} takes no writes: {why}.")),
            }
        }
        match (
            before.lacks_primary,
            self.lacks_primary,
            &self.primaries[..],
        ) {
            (false, true, _) if !before.primaries.is_empty() => tell(
                true,
                "A primary is missing, so decisions wait for an election.".to_owned(),
            ),
            (_, true, _) | (.., []) => {}
            (false, _, same) if same == before.primaries => {}
            (.., [one]) => tell(false, format!("{one} is elected primary.")),
            (.., all) => tell(
                false,
                format!("Every partition has a primary, on {} members.", all.len()),
            ),
        }
        match (before.is_moving, self.is_moving) {
            (false, true) => tell(false, "Partitions begin to move.".to_owned()),
            (true, false) => tell(false, "All partitions are in place.".to_owned()),
            _ => {}
        }
        told
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_change_is_told_once() {
        let mut look = ClusterLook::default();
        for (state, generation, primary, expected) in [
            ("alive", 1, Some("a"), "a is up. a is elected primary."),
            (
                "suspect",
                1,
                None,
                "a does not answer. A primary is missing, so decisions wait for an election.",
            ),
            (
                "failed",
                1,
                Some("b"),
                "a has failed. b is elected primary.",
            ),
            ("alive", 2, Some("b"), "a has restarted."),
        ] {
            let member = MemberLook {
                name: "a".to_owned(),
                state,
                generation,
                ..MemberLook::default()
            };
            let next = ClusterLook {
                members: [(NodeId(1), member)].into(),
                primaries: Vec::from_iter(primary.map(str::to_owned)),
                lacks_primary: primary.is_none(),
                is_moving: false,
            };
            let told = look
                .become_next(next.clone(), 0)
                .into_iter()
                .map(|one| one.text);
            assert_eq!(Vec::from_iter(told).join(" "), expected);
            assert_eq!(look.become_next(next, 0), []);
        }
    }
}
