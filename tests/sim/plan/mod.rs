//! The faults and client operations of one run, drawn before the run begins.
//!
//! A plan is plain data drawn from a seed. So a failing run can be shrunk by removing steps, while
//! all other steps stay the same.

mod changes;
pub mod regions;
mod shapes;
pub mod shrink;

use std::fmt;
use std::num::NonZeroU64;
use std::ops::Range;
use std::time::Duration;

use netdb_core::placement::{SplitRule, VoterRegions};
use netdb_node::replication::Durability;
use netdb_store::{InjectedFault, Options};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::clients::jobs::Work;
use crate::clients::ledger::LedgerUse;
use crate::clients::marks::MarkKind;
use crate::clients::streams::StreamUse;
use crate::world::strikes::Strike;

/// The kinds and rates of faults in a run, and how long they last.
#[derive(Clone, Debug)]
pub struct Profile {
    pub nodes: usize,
    /// How many of the nodes are members from the beginning.
    pub members: usize,
    /// How many members hold each key.
    pub replicas: u8,
    /// Whether each seed chooses these numbers, and how the members change (`shapes`).
    pub has_shapes: bool,
    /// The regions, if there are any.
    pub regions: Option<regions::Geography>,
    /// Whether the clients of decisions must expect a sharded cluster.
    pub may_be_sharded: bool,
    /// How long a member may be out of reach before it is removed for good.
    pub evict_after: Duration,
    /// Keys that clients write concurrently.
    pub keys: u8,
    /// Client operations per run.
    pub operations: usize,
    /// Additions to numbers, besides `operations`.
    pub additions: usize,
    /// Writes and deletes of hash fields.
    pub fields: usize,
    /// Deletes of many keys at once: of the hash, or of a whole partition.
    pub removals: usize,
    /// Writes of values that expire.
    pub leases: usize,
    /// Requests of producers and workers.
    pub jobs: usize,
    /// Bits, places and fields that expire.
    pub marks: usize,
    /// Whether they are written at a strict quorum. If not, a split loses bits.
    pub marks_strictly: bool,
    /// Requests to a stream.
    pub stream_uses: usize,
    /// Requests to registers, locks, a counter, a bank and a queue.
    pub ledger_uses: usize,
    /// Clients whose commands go to changing nodes, at times two at once.
    pub pool_clients: usize,
    /// Whether the only faults are strikes, through which every command must be served (`strikes`).
    pub has_strikes: bool,
    /// Most bytes per second that a node fetches to catch up.
    pub sync_rate: NonZeroU64,
    /// Whether the monotonic clocks of the nodes run at different rates.
    pub has_drift: bool,
    /// The rule that is set before the weather of a profile with a ledger.
    pub split_rule: SplitRule,
    /// What the decisions of workers, streams and the ledger ask for.
    pub durability: Durability,
    /// Whether a pop claims its item before it deletes it. Off is a mutation that must be caught.
    pub claims_items: bool,
    /// Whether a script compares a value outside of its own decision, as a `WATCH` does that is
    /// checked just before. On is a mutation that must be caught.
    pub watches_apart: bool,
    /// Whether members agree on the time. If off, each node uses its own clock: a mutation that
    /// must be caught.
    pub agreeing: bool,
    /// Duration of the phase with faults.
    pub weather: Duration,
    /// Time limit for healing after the faults.
    pub calm: Duration,
    /// Share of datagrams and peer messages that are lost.
    pub loss: f64,
    /// Share of peer messages that arrive long after all nodes have forgotten them.
    pub straggling: f64,
    /// Share of messages that arrive twice.
    pub duplication: f64,
    /// Whether members contact lost members again. Off is a mutation that must be caught.
    pub retries_joins: bool,
    /// Whether a node that has just started waits for members it has not met yet. Off is a mutation
    /// that must be caught.
    pub awaits_members: bool,
    /// Whether a new number of replicas takes effect only when every member holds its new copies.
    /// Off is a mutation that must be caught.
    pub awaits_copies: bool,
    /// Whether all events are hashed, to compare runs. That takes much of a run's time.
    pub is_traced: bool,
    /// Whether disks are slow at times, and all processes are killed during that.
    pub slow_disks: bool,
    /// Whether nodes confirm only writes that the disk has. Off is a mutation that must be caught.
    pub awaits_disks: bool,
    /// Whether nodes run on the real engine, in files.
    pub has_files: bool,
    /// Whether its checkpoints keep their journal to their end. Off is a mutation that must be caught.
    pub keeps_journals: bool,
    /// Whether disks lose data, links fail one way, nodes stall, clocks jump and members come and
    /// go.
    pub storm: bool,
    /// Whether members join and leave for good.
    pub resharding: bool,
    /// Whether the test checks at once that other nodes have what a node drops. If off, only the
    /// writes that clients lose reveal a wrong drop.
    pub drops_watched: bool,
    /// Maximum number of crashes that a storm adds.
    pub crashes_max: usize,
    /// How often a node syncs its disk.
    pub sync_interval: Duration,
    /// Limits of each partition, and the rule that every node breaks, if any.
    pub options: Options,
}

impl Profile {
    /// Everything that stores a value: keys and hash fields.
    pub fn registers(&self) -> impl Iterator<Item = u8> + use<> {
        (0..self.keys).chain(FIELDS)
    }

    /// Whether no fault excuses a decision that happens twice, or out of order.
    pub fn is_linearizable(&self) -> bool {
        self.ledger_uses > 0
    }

    /// Five nodes, 10 % loss, duplication, one partition that heals, one crash with
    /// restart, concurrent puts and deletes.
    pub fn weather() -> Self {
        Self {
            nodes: 5,
            members: 5,
            replicas: 5,
            has_shapes: false,
            regions: None,
            may_be_sharded: false,
            evict_after: Duration::MAX,
            keys: 12,
            operations: 150,
            additions: 40,
            fields: 40,
            removals: 8,
            leases: 0,
            jobs: 0,
            marks: 0,
            marks_strictly: true,
            stream_uses: 0,
            ledger_uses: 0,
            pool_clients: 0,
            has_strikes: false,
            sync_rate: NonZeroU64::MAX,
            has_drift: false,
            split_rule: SplitRule::EachSide,
            durability: Durability::Always,
            claims_items: true,
            watches_apart: false,
            agreeing: false,
            weather: Duration::from_secs(30),
            calm: Duration::from_secs(60),
            loss: 0.10,
            straggling: 0.0,
            duplication: 0.05,
            retries_joins: true,
            awaits_members: true,
            awaits_copies: true,
            is_traced: false,
            slow_disks: false,
            awaits_disks: true,
            has_files: false,
            keeps_journals: true,
            storm: false,
            resharding: false,
            drops_watched: true,
            crashes_max: 0,
            sync_interval: Duration::from_millis(100),
            options: Options::default(),
        }
    }

    /// Every kind of fault, several times, at rates that depend on the seed.
    pub fn storm() -> Self {
        Self {
            calm: Duration::from_secs(120),
            storm: true,
            crashes_max: 3,
            ..Self::weather()
        }
    }

    /// Weather in which one clock is wrong at times, and values expire.
    pub fn clocks() -> Self {
        Self {
            leases: 60,
            agreeing: true,
            ..Self::weather()
        }
    }

    /// Weather with disks that are slow at times.
    pub fn slow_disks() -> Self {
        Self {
            operations: 400,
            slow_disks: true,
            ..Self::weather()
        }
    }

    /// A moderate storm over a cluster whose members come and go for good.
    pub fn resharding(mutation: Option<InjectedFault>) -> Self {
        Self {
            nodes: 9,
            members: 5,
            replicas: 3,
            evict_after: Duration::from_secs(7),
            operations: 400,
            weather: Duration::from_secs(40),
            calm: Duration::from_secs(120),
            resharding: true,
            options: Options {
                mutation,
                ..Options::default()
            },
            ..Self::storm()
        }
    }

    /// A squall over producers and workers, on this many nodes.
    pub fn queues(nodes: u8, mutation: Option<InjectedFault>) -> Self {
        Self {
            nodes: nodes.into(),
            members: nodes.into(),
            replicas: nodes,
            jobs: 600,
            operations: 0,
            additions: 0,
            fields: 0,
            removals: 0,
            weather: Duration::from_secs(20),
            crashes_max: 3,
            ..Self::squall(mutation)
        }
    }

    /// Queues beside counters and a bank, where only a majority decides.
    pub fn decisions(nodes: u8) -> Self {
        Self {
            jobs: 160,
            ledger_uses: 300,
            split_rule: SplitRule::Majority,
            crashes_max: 4,
            ..Self::queues(nodes, None)
        }
    }

    /// Decisions on the real engine.
    pub fn journals() -> Self {
        Self {
            has_files: true,
            ..Self::decisions(3)
        }
    }

    /// Decisions on clusters of all shapes, whose members come and go.
    pub fn decisions_in_all_shapes() -> Self {
        Self {
            has_shapes: true,
            ..Self::decisions(3)
        }
    }

    /// Clusters of all shapes with drifting clocks, and clients with pools of connections.
    pub fn pools() -> Self {
        Self {
            jobs: 4,
            ledger_uses: 1,
            pool_clients: 40,
            has_drift: true,
            crashes_max: 2,
            ..Self::decisions_in_all_shapes()
        }
    }

    /// The same clusters and clients on a good network, where one node at a time fails.
    pub fn strikes() -> Self {
        Self {
            has_strikes: true,
            sync_rate: NonZeroU64::new(2_000).expect("above zero"),
            loss: 0.0,
            duplication: 0.0,
            weather: Duration::from_secs(40),
            ..Self::pools()
        }
    }

    /// A squall over few workers, beside clients of bitmaps, places and fields that expire.
    pub fn marks() -> Self {
        Self {
            jobs: 40,
            marks: 300,
            ..Self::queues(3, None)
        }
    }

    /// Few workers, beside the clients of a stream.
    pub fn streams(mutation: Option<InjectedFault>) -> Self {
        Self {
            jobs: 4,
            stream_uses: 160,
            ..Self::queues(3, mutation)
        }
    }

    /// A shorter and denser storm with fewer nodes, for the search for broken rules.
    pub fn squall(mutation: Option<InjectedFault>) -> Self {
        Self {
            nodes: 3,
            members: 3,
            replicas: 3,
            weather: Duration::from_secs(12),
            crashes_max: 6,
            options: Options {
                mutation,
                ..Options::default()
            },
            ..Self::storm()
        }
    }
}

/// The effect of a crash on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    /// Nothing: the process died, but the operating system did not.
    Kept,
    /// Some unsynced batches are lost.
    LostSome(usize),
    /// All unsynced data is lost.
    LostTail,
    /// The disk is replaced by an empty one.
    Wiped,
    /// The disk is restored from an older backup.
    Restored,
}

/// A fault, an operator's command or a client's request.
#[derive(Clone, Debug, PartialEq)]
pub enum Fault {
    /// The process dies.
    Crash { node: usize, disk: Disk },
    /// A process starts from the disk, if none runs.
    Start { node: usize },
    /// The node leaves gracefully.
    Leave { node: usize },
    /// The node starts, either new or with the data on its disk. If it is not a member, it takes
    /// the place of `replace`.
    Join { node: usize, replace: Option<usize> },
    /// The node leaves for good; with `force`, without handing off its data.
    Depart { node: usize, force: bool },
    /// An operator tells the node `on` to remove `node` for good.
    Remove { node: usize, on: usize },
    /// An operator tells a node the new number of replicas of each partition.
    Replicas { node: usize, count: u8 },
    /// An operator tells a node where decisions are to be made.
    Home {
        node: usize,
        region: usize,
        voters: VoterRegions,
    },
    /// All nodes of a region die, and their disks with them.
    LoseRegion(usize),
    /// The node's disk is backed up.
    Backup { node: usize },
    /// The nodes of `side` are cut off from the others: in both directions, or only outwards.
    Partition { side: Vec<usize>, one_way: bool },
    /// The network partition ends.
    Heal,
    /// Nothing passes between these two nodes, or all links are whole again.
    Cut(Option<(usize, usize)>),
    /// A client with a pool begins, in the region of this node. Its key is a set or a number.
    Pool { node: usize, has_set: bool },
    /// One node has a fault for a while, and recovers.
    Strike {
        node: usize,
        strike: Strike,
        length: Duration,
    },
    /// The process stalls for a while.
    Pause { node: usize, length: Duration },
    /// All messages from and to the node are late for a while.
    Slow { node: usize, length: Duration },
    /// All disks become slow, or fast again.
    SlowDisks { is_slow: bool },
    /// The node's wall clock jumps.
    Jump { node: usize, ms: i64 },
    /// A client sends a request to a node.
    Operation(Operation),
    /// A producer or worker sends a request.
    Work { node: usize, work: Work },
    /// A client of the ledger sends a request.
    Ledger { node: usize, what: LedgerUse },
    /// A client sets a bit, adds a place, or writes a field that expires.
    Mark { node: usize, kind: MarkKind },
    /// A client uses the stream.
    Stream { node: usize, what: StreamUse },
    /// A client writes a value that expires.
    Lease { node: usize, lives: Duration },
    /// A client deletes the whole hash, or everything in one partition.
    Removal {
        node: usize,
        durability: Durability,
        everything: bool,
    },
}

/// One client request.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation {
    pub node: usize,
    pub key: u8,
    pub kind: Kind,
    pub durability: Durability,
    /// For writes with a context: selects one of the earlier reads of the key.
    pub reading: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Replaces every version that the coordinator knows.
    Put,
    /// A put that takes effect only if the key is absent; the primary decides.
    PutAbsent,
    Delete,
    /// Replaces exactly the versions that a client read earlier, perhaps at another node.
    PutSeen,
    DeleteSeen,
    Get,
    /// Reads from a quorum.
    GetQuorum,
    /// Gets all versions with their context, for a later write.
    Inspect,
    /// Adds to a number.
    Add,
}

impl Kind {
    pub fn is_put(self) -> bool {
        matches!(self, Self::Put | Self::PutAbsent | Self::PutSeen)
    }

    pub fn is_write(self) -> bool {
        self.is_put() || matches!(self, Self::Delete | Self::DeleteSeen | Self::Add)
    }

    pub fn has_context(self) -> bool {
        matches!(self, Self::PutSeen | Self::DeleteSeen)
    }
}

/// One scheduled fault or operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    pub at: Duration,
    pub fault: Fault,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>9.3} s  {:?}", self.at.as_secs_f64(), self.fault)
    }
}

/// All faults and requests of one run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    pub profile: Profile,
    pub steps: Vec<Step>,
}

/// The keys of the numbers that clients add to. Plain keys are below them, fields above.
pub const NUMBERS: Range<u8> = 200..202;

/// The fields of one hash. The test treats each as a separate key.
pub const FIELDS: Range<u8> = 210..214;

/// The cluster has formed by this time, and faults begin.
pub const FORMED: Duration = Duration::from_secs(3);

impl Plan {
    pub fn draw(seed: u64, profile: &Profile) -> Self {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut draw = Draw {
            rng: &mut rng,
            profile: profile.clone(),
            steps: Vec::new(),
        };

        if profile.regions.is_some() {
            draw.geography(seed);
        }
        let turnover = profile.has_shapes.then(|| draw.shape(seed));
        if profile.has_strikes {
            draw.profile.nodes = draw.profile.members;
            draw.strikes();
        } else {
            draw.weather(profile.resharding, turnover);
        }
        let (profile, mut steps) = (draw.profile, draw.steps);
        steps.sort_by_key(|step| step.at);
        Self {
            seed,
            profile,
            steps,
        }
    }

    /// The same plan without the steps in `range`.
    pub fn without(&self, range: std::ops::Range<usize>) -> Self {
        let mut plan = self.clone();
        plan.steps.drain(range);
        plan
    }
}

pub struct Draw<'a> {
    pub rng: &'a mut SmallRng,
    pub profile: Profile,
    steps: Vec<Step>,
}

impl Draw<'_> {
    /// Draws the faults and the requests. `is_resharding` is that of the profile before it got its shape.
    fn weather(&mut self, is_resharding: bool, turnover: Option<shapes::Turnover>) {
        self.rates();
        self.partition(false);
        self.crash(Disk::Kept);
        if is_resharding {
            self.resharding();
        } else if self.profile.storm {
            self.storm();
        }
        if self.profile.leases > 0 {
            self.leases();
        }
        if self.profile.slow_disks {
            self.slow_disks();
        }
        self.jobs();
        self.ledger();
        self.marks();
        self.stream_uses();
        self.operations();
        if let Some(turnover) = turnover {
            self.turnover(turnover);
        }
        self.troubles_of_regions();
        self.pool();
    }

    /// Fault rates differ between seeds, so that each fault also occurs with few others.
    fn rates(&mut self) {
        if self.profile.storm {
            self.profile.loss = [0.0, 0.02, 0.1, 0.3][self.rng.random_range(0..4)];
            self.profile.straggling = [0.0, 0.01, 0.1][self.rng.random_range(0..3)];
            self.profile.duplication = [0.0, 0.05, 0.5][self.rng.random_range(0..3)];
            self.profile.keys = self.rng.random_range(1..=self.profile.keys);
            let seldom = Duration::from_secs(1);
            self.profile.sync_interval =
                [self.profile.sync_interval, seldom][self.rng.random_range(0..2)];
            // Short logs cause full syncs, and small messages many pieces, too many for one step.
            let options = &mut self.profile.options;
            let rows = options.log_rows_max;
            let drawn = [rows, rows, 16, 2][self.rng.random_range(0..4)];
            // The primary finds overlapping writes in its log of dots.
            options.log_rows_max = if self.profile.pool_clients > 0 {
                rows
            } else {
                drawn
            };
            options.delta_bytes = [options.delta_bytes, 1][self.rng.random_range(0..2)];
            if options.delta_bytes == 1 {
                options.stage_memory_max = 0;
                options.range_rows_min = 1;
            }
        }
    }

    /// The steps drawn so far.
    pub fn steps(&self) -> impl Iterator<Item = &Fault> {
        self.steps.iter().map(|step| &step.fault)
    }

    /// What each crash drawn so far does to its disk.
    pub fn disks(&mut self) -> impl Iterator<Item = &mut Disk> {
        (self.steps.iter_mut()).filter_map(|step| match &mut step.fault {
            Fault::Crash { disk, .. } => Some(disk),
            _ => None,
        })
    }

    pub fn step(&mut self, at: Duration, fault: Fault) {
        self.steps.push(Step { at, fault });
    }

    pub fn between(&mut self, low: Duration, high: Duration) -> Duration {
        let span = high.saturating_sub(low).as_micros() as u64;
        low + Duration::from_micros(self.rng.random_range(0..span.max(1)))
    }

    pub fn during(&mut self) -> Duration {
        self.between(FORMED, self.profile.weather)
    }

    pub fn node(&mut self) -> usize {
        self.rng.random_range(0..self.profile.nodes)
    }

    pub fn partition(&mut self, one_way: bool) {
        let size = self.rng.random_range(1..self.profile.nodes);
        let mut side: Vec<usize> = (0..self.profile.nodes).collect();
        while side.len() > size {
            side.remove(self.rng.random_range(0..side.len()));
        }
        let begin = self.between(FORMED, self.profile.weather / 2);
        self.step(begin, Fault::Partition { side, one_way });
        let end = self.between(begin + Duration::from_millis(100), self.profile.weather);
        self.step(end, Fault::Heal);
    }

    pub fn crash(&mut self, disk: Disk) {
        let node = self.node();
        let begin = self.during();
        self.step(begin, Fault::Crash { node, disk });
        // Some nodes restart so fast that replies to their previous process are still on the way.
        // For some of these, messages sent before the crash take longer than the restart.
        let latest = if self.profile.storm && self.rng.random_bool(0.4) {
            if self.rng.random_bool(0.5) {
                let length = self.between(Duration::from_millis(100), FORMED);
                self.step(begin - length, Fault::Slow { node, length });
            }
            begin + Duration::from_millis(60)
        } else {
            self.profile.weather + Duration::from_secs(1)
        };
        let end = self.between(begin + Duration::from_millis(1), latest);
        self.step(end, Fault::Start { node });
    }

    fn storm(&mut self) {
        for _ in 0..self.rng.random_range(0..3) {
            let one_way = self.rng.random_bool(0.5);
            self.partition(one_way);
        }
        for _ in 0..self.rng.random_range(0..=self.profile.crashes_max) {
            let disk = match self.rng.random_range(0..6) {
                0 => Disk::Kept,
                1 => Disk::LostSome(self.rng.random_range(1..4)),
                2 | 3 => Disk::LostTail,
                4 => Disk::Wiped,
                _ => self.back_up(),
            };
            self.crash(disk);
        }
        self.delays();
        self.jumps();
        self.restart();
    }

    /// Wall clocks jump.
    pub fn jumps(&mut self) {
        for _ in 0..self.rng.random_range(0..3) {
            let (node, at) = (self.node(), self.during());
            let ms = self.rng.random_range(-3_600_000..=3_600_000);
            self.step(at, Fault::Jump { node, ms });
        }
    }

    /// A node stops gracefully and restarts.
    pub fn restart(&mut self) {
        if self.rng.random_bool(0.4) {
            let (node, at) = (self.node(), self.during());
            self.step(at, Fault::Leave { node });
            let back = self.between(at + Duration::from_secs(2), self.profile.weather * 2);
            self.step(back, Fault::Start { node });
        }
    }

    /// Processes stall, and links are slow.
    pub fn delays(&mut self) {
        for _ in 0..self.rng.random_range(0..3) {
            let (node, at) = (self.node(), self.during());
            let length = self.between(Duration::from_millis(100), Duration::from_secs(6));
            let fault = if self.rng.random_bool(0.5) {
                Fault::Pause { node, length }
            } else {
                Fault::Slow { node, length }
            };
            self.step(at, fault);
        }
    }

    /// Backs up all disks, so that any of them can be restored later.
    pub fn back_up(&mut self) -> Disk {
        let at = self.between(FORMED, self.profile.weather / 2);
        for node in 0..self.profile.nodes {
            self.step(at, Fault::Backup { node });
        }
        Disk::Restored
    }

    /// Draws the client requests.
    fn operations(&mut self) {
        self.ask(self.profile.operations, Self::operation);
        self.ask(self.profile.additions, Self::addition);
        self.ask(self.profile.fields, Self::field);
        for _ in 0..self.profile.removals {
            let at = self.between(Duration::from_secs(2), self.profile.weather);
            let fault = Fault::Removal {
                node: self.node(),
                durability: self.durability(),
                everything: self.rng.random_bool(0.5),
            };
            self.step(at, fault);
        }
    }

    fn ask(&mut self, times: usize, draw: impl Fn(&mut Self) -> Operation) {
        for _ in 0..times {
            let at = self.between(Duration::from_secs(2), self.profile.weather);
            let operation = draw(self);
            self.step(at, Fault::Operation(operation));
        }
    }

    fn operation(&mut self) -> Operation {
        Operation {
            node: self.node(),
            key: self.rng.random_range(0..self.profile.keys),
            kind: match self.rng.random_range(0..20) {
                0..5 => Kind::Put,
                5..7 => Kind::PutAbsent,
                7..11 => Kind::Delete,
                11..13 => Kind::PutSeen,
                13 => Kind::DeleteSeen,
                14..16 => Kind::Inspect,
                16..18 => Kind::GetQuorum,
                _ => Kind::Get,
            },
            durability: self.durability(),
            reading: self.rng.random_range(0..1_000),
        }
    }

    fn addition(&mut self) -> Operation {
        Operation {
            node: self.node(),
            key: self.rng.random_range(NUMBERS),
            kind: Kind::Add,
            durability: self.durability(),
            reading: 0,
        }
    }

    fn field(&mut self) -> Operation {
        Operation {
            node: self.node(),
            key: self.rng.random_range(FIELDS),
            kind: match self.rng.random_range(0..10) {
                0..5 => Kind::Put,
                5..7 => Kind::PutAbsent,
                _ => Kind::Delete,
            },
            durability: self.durability(),
            reading: 0,
        }
    }

    /// Draws `always` rarely, because its syncs leave less unsynced data to lose.
    fn durability(&mut self) -> Durability {
        match self.rng.random_range(0..12) {
            0 => Durability::Always,
            1 => Durability::Os,
            _ => Durability::Interval,
        }
    }
}
