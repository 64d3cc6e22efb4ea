//! Faults drawn from a seed: processes are killed, frozen and stopped, links are cut, disks are
//! lost, and members leave and join. The same seed draws the same faults; their exact timing depends
//! on the machine.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use crate::cluster::{Cluster, State};
use crate::options::Options;

/// Membership must have noticed a cut that lasted this long.
const NOTICED_AFTER: Duration = Duration::from_millis(3_000);

/// Shortest and longest duration of a fault, in milliseconds. Short ones are more frequent.
const FAULT_MS: (u64, u64) = (100, 6_000);

/// Shortest and longest time between faults, in milliseconds.
const PEACE_MS: (u64, u64) = (50, 2_500);

/// The checker excuses writes that overlap within two seconds after a fault. So after this many rounds
/// of faults the cluster is left alone for longer.
const ROUNDS_BEFORE_CALM: usize = 8;
const CALM_MS: (u64, u64) = (5_000, 7_000);

/// Probability that a second fault begins before the first one ends.
const OVERLAP: f64 = 0.4;

/// A change of members cannot be broken off, so none begins this shortly before the end.
const CHANGE_TAKES: Duration = Duration::from_secs(8);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Kill,
    KillAll,
    Stop,
    Pause,
    Halves,
    Isolate,
    OneWay,
    LostDisk,
    Turnover,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Self::Kill => "killed",
            Self::KillAll => "all killed at once",
            Self::Stop => "stopped",
            Self::Pause => "paused",
            Self::Halves => "cut into halves",
            Self::Isolate => "isolated",
            Self::OneWay => "cut one way",
            Self::LostDisk => "lost its disk",
            Self::Turnover => "left and joined",
        }
    }

    fn draw(rng: &mut SmallRng) -> Self {
        match rng.random_range(0..100) {
            0..24 => Self::Kill,
            24..28 => Self::KillAll,
            28..34 => Self::Stop,
            34..54 => Self::Pause,
            54..70 => Self::Halves,
            70..86 => Self::Isolate,
            _ => Self::OneWay,
        }
    }

    fn cuts(self) -> bool {
        matches!(self, Self::Halves | Self::Isolate | Self::OneWay)
    }
}

/// The faults that were made.
#[derive(Default)]
pub struct Deeds {
    faults: BTreeMap<Fault, usize>,
    /// Cuts that fully separated two sides for [`NOTICED_AFTER`], and how many of them a node
    /// noticed.
    pub long_cuts: usize,
    pub noticed: usize,
}

impl Deeds {
    pub fn count(&self) -> usize {
        self.faults.values().sum()
    }

    /// The number of each fault, as text.
    pub fn told(&self) -> String {
        let faults = self.faults.iter();
        let told: Vec<String> = faults
            .map(|(fault, count)| format!("{} {count}", fault.name()))
            .collect();
        told.join(", ")
    }
}

/// Makes faults in `cluster` until `until`, then ends them, without waiting for the recovery.
pub fn attack(cluster: &mut Cluster, options: &Options, until: Instant) -> Result<Deeds, String> {
    let rng = &mut SmallRng::seed_from_u64(options.seed ^ 0xbad);
    let mut deeds = Deeds::default();
    for count in (1..).take_while(|_| Instant::now() < until) {
        let may_change = options.needs_majority() && Instant::now() + CHANGE_TAKES < until;
        let node = rng.random_range(0..options.nodes);
        match rng.random_range(0..8) {
            0 if may_change => {
                cluster.lose_disk(node)?;
                *deeds.faults.entry(Fault::LostDisk).or_default() += 1;
            }
            // Three members must stay, or each side of a split would decide.
            1 if may_change && options.nodes > 3 => {
                cluster.begin_leaving(node)?;
                round(cluster, rng, &mut deeds, until)?;
                cluster.rejoin(node)?;
                *deeds.faults.entry(Fault::Turnover).or_default() += 1;
            }
            _ => {}
        }
        round(cluster, rng, &mut deeds, until)?;
        cluster.note_returns();
        if count % ROUNDS_BEFORE_CALM == 0 {
            rest(rng, CALM_MS, until);
        }
    }
    Ok(deeds)
}

/// After a pause, begins one or two faults, and ends them.
fn round(
    cluster: &mut Cluster,
    rng: &mut SmallRng,
    deeds: &mut Deeds,
    until: Instant,
) -> Result<(), String> {
    rest(rng, PEACE_MS, until);
    let first = begin(cluster, rng, deeds)?;
    let cut_at = Instant::now();
    rest(rng, FAULT_MS, until);
    if rng.random_bool(OVERLAP) {
        begin(cluster, rng, deeds)?;
        rest(rng, FAULT_MS, until);
    }
    let whole_cut = matches!(first, Fault::Halves | Fault::Isolate);
    if whole_cut && cluster.is_cut() && cut_at.elapsed() > NOTICED_AFTER {
        deeds.long_cuts += 1;
        deeds.noticed += usize::from(cluster.somebody_is_missed());
    }
    end_all(cluster, rng, until)
}

fn rest(rng: &mut SmallRng, (min, max): (u64, u64), until: Instant) {
    let share = rng.random_range(0.0..1.0_f64).powi(2);
    let pause = Duration::from_millis(min) + Duration::from_millis(max - min).mul_f64(share);
    std::thread::sleep(pause.min(until.saturating_duration_since(Instant::now())));
}

/// Begins a random fault. Without effect: a second cut, and other faults if no node runs.
fn begin(cluster: &mut Cluster, rng: &mut SmallRng, deeds: &mut Deeds) -> Result<Fault, String> {
    let fault = Fault::draw(rng);
    let mut running = cluster.all(State::Runs);
    running.shuffle(rng);
    let some = rng.random_range(1..=running.len().div_ceil(2).max(1));
    let done = match fault {
        _ if fault.cuts() && cluster.is_cut() => false,
        Fault::Kill => hit(&running, some, |node| cluster.kill(node)),
        Fault::KillAll => hit(&running, running.len(), |node| cluster.kill(node)),
        Fault::Stop => hit(&running, 1, |node| cluster.stop(node)),
        Fault::Pause => hit(&running, some, |node| cluster.pause(node)),
        Fault::Halves | Fault::Isolate | Fault::OneWay => {
            let links = links(fault, cluster.nodes.len(), rng);
            cluster.cut(links)?;
            true
        }
        Fault::LostDisk | Fault::Turnover => false,
    };
    *deeds.faults.entry(fault).or_default() += usize::from(done);
    Ok(fault)
}

fn hit(nodes: &[usize], count: usize, mut fault: impl FnMut(usize)) -> bool {
    nodes.iter().take(count).for_each(|node| fault(*node));
    !nodes.is_empty()
}

/// The links that a cut removes, each in one direction.
fn links(fault: Fault, nodes: usize, rng: &mut SmallRng) -> BTreeSet<(usize, usize)> {
    let mut all: Vec<usize> = (0..nodes).collect();
    all.shuffle(rng);
    let side = match fault {
        Fault::Halves => nodes / 2,
        _ => 1,
    };
    let (small, large) = all.split_at(side);
    let pairs = small.iter().flat_map(|a| large.iter().map(|b| (*a, *b)));
    match fault {
        // Some nodes do not receive from one node, or it does not receive from them.
        Fault::OneWay => {
            let deaf = rng.random_bool(0.5);
            let some = rng.random_range(1..=large.len());
            let pairs = pairs.take(some);
            pairs
                .map(|(a, b)| if deaf { (b, a) } else { (a, b) })
                .collect()
        }
        _ => pairs.flat_map(|(a, b)| [(a, b), (b, a)]).collect(),
    }
}

/// Ends all faults, in random order, with short pauses in between.
fn end_all(cluster: &mut Cluster, rng: &mut SmallRng, until: Instant) -> Result<(), String> {
    let mut hurt: Vec<usize> = (0..cluster.nodes.len())
        .filter(|node| cluster.state(*node) != State::Runs)
        .collect();
    hurt.shuffle(rng);
    let mut cut = cluster.is_cut();
    while cut || !hurt.is_empty() {
        if cut && (hurt.is_empty() || rng.random_bool(0.5)) {
            cluster.cut(BTreeSet::new())?;
            cut = false;
        } else if let Some(node) = hurt.pop() {
            match cluster.state(node) {
                State::Paused => cluster.resume(node),
                State::Dead => cluster.launch(node),
                State::Runs | State::Leaving => {}
            }
        }
        let pause = [0, 0, 10, 100, 600].choose(rng).copied().unwrap_or(0);
        let pause = Duration::from_millis(pause);
        std::thread::sleep(pause.min(until.saturating_duration_since(Instant::now())));
    }
    Ok(())
}
