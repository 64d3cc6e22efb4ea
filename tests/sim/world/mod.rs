//! The whole cluster on virtual time: one seed gives one run.

mod faults;
pub mod group;
mod journal;
mod members;
mod met;
pub mod net;
pub mod node;
pub mod replicas;
mod resizing;
mod slow_disks;
pub mod strikes;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::fs::File;
use std::io::Write;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::{ActorId, Clock, Dot, NodeId};
use netdb_core::machine::{Instant, Now};
use netdb_core::placement::PartitionId;
use netdb_gossip::membership::{self, Packet, Sender};
use netdb_gossip::timekeeping::{self, TimeMessage};
use netdb_node::Effect;
use netdb_node::replication::{LeaseAnswer, LeaseMessage, PeerMessage, Reply};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use xxhash_rust::xxh3::Xxh3;

use crate::clients::Reading;
use crate::clients::ghost::{Dots, Ghost};
use crate::clients::history::History;
use crate::clients::jobs::Jobs;
use crate::clients::leases::Lease;
use crate::clients::ledger::Ledger;
use crate::clients::marks::Mark;
use crate::clients::pool::Pool;
use crate::clients::streams::StreamClients;
use crate::clients::waits::Wait;
use crate::invariants::{self, Broken, Watch};
use crate::plan::Plan;
use crate::world::met::Asked;
use crate::world::net::{LINK_RETRY, Net};
use crate::world::node::{Actions, Host, Process};

/// Wall time at the start of every run.
const EPOCH_MS: u64 = 1_700_000_000_000;

/// Duration of an fsync that a request waits for.
const SYNC_TAKES: std::ops::Range<Duration> = Duration::from_millis(1)..Duration::from_millis(20);

/// The rates of drifting clocks, in thousandths of the true one.
const CLOCK_RATES: Range<u32> = 960..1_041;

/// Interval of the checks whether everything has healed, once the weather is over.
const CALM_CHECK: Duration = Duration::from_millis(500);

/// A scheduled event.
#[derive(Debug)]
pub enum Event {
    Wake {
        node: usize,
        life: u64,
        at: Instant,
    },
    Packet {
        to: usize,
        from: SocketAddr,
        sender: Sender,
        packet: Packet,
    },
    Message {
        to: usize,
        from: NodeId,
        message: PeerMessage,
    },
    Time {
        to: usize,
        from: usize,
        message: TimeMessage,
    },
    Sync {
        node: usize,
    },
    /// An fsync that a request waits for.
    FsyncNow {
        node: usize,
        life: u64,
    },
    /// A script on a primary goes on.
    Script {
        node: usize,
        turn: u64,
    },
    /// A script of the ledger goes on.
    LedgerScript {
        node: usize,
        turn: u64,
    },
    /// The second half of a step of the task that works on decisions.
    Apply {
        node: usize,
        life: u64,
    },
    /// A step of the task that works on decisions, which was due at this time.
    Decide {
        node: usize,
        life: u64,
        at: Duration,
    },
    /// A node reads the command of a client with a pool.
    Pool {
        node: usize,
        id: usize,
    },
    /// Requests of a partition have their lease.
    Resume {
        node: usize,
        partition: PartitionId,
    },
    /// The end of a strike.
    Recover {
        node: usize,
        strike: strikes::Strike,
    },
    LinkCheck,
    /// The streams that a strike has silenced reach their deadline.
    LinkDeadline,
    Stop {
        node: usize,
        life: u64,
    },
    Step(usize),
}

/// A run that broke an invariant.
#[derive(Clone, Debug)]
pub struct Failure {
    pub at: Duration,
    /// The name of the invariant.
    pub invariant: &'static str,
    pub what: String,
}

/// The results of a run that broke no invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// Hash of all events of the run, in order.
    pub trace: u64,
    pub events: u64,
    pub acknowledged: usize,
    /// Acknowledged writes whose every copy was destroyed by faults.
    pub destroyed: usize,
    /// Rare events that happened.
    pub met: BTreeSet<&'static str>,
    /// Virtual time of the whole run.
    pub lasted: Duration,
    /// Virtual time from the end of the weather until everything had healed.
    pub healed_after: Duration,
}

/// The start of the node that a client asks, and the copy that answers.
type Answerer = (Instant, Option<ActorId>);

pub struct World {
    pub plan: Plan,
    pub rng: SmallRng,
    pub now: Duration,
    seq: u64,
    queue: BinaryHeap<Reverse<(Duration, u64)>>,
    events: BTreeMap<u64, Event>,
    pub nodes: Vec<Host>,
    pub net: Net,
    pub history: History,
    pub ghost: Ghost,
    pub readings: Vec<Reading>,
    /// The writes that a node's clients have seen and since when, by node and key.
    pub seen: BTreeMap<(usize, u8, Answerer), BTreeMap<Dot, Duration>>,
    pub leases: Vec<Lease>,
    pub jobs: Jobs,
    pub ledger: Ledger,
    pub marks: Vec<Mark>,
    pub pool: Pool,
    /// Whether workers ask at `write=one`, so that no lease guards their decisions.
    pub skips_leases: bool,
    pub waits: Vec<Wait>,
    /// The replies to the requests of a story about regions.
    pub replies: Vec<Option<Reply>>,
    /// The turn of an empty program, whose calls a story makes itself.
    pub story_turn: Option<u64>,
    pub stream: StreamClients,
    /// The dots of conditional writes under a term.
    pub decided: Dots,
    /// What scripts have published.
    pub published: Vec<Bytes>,
    /// The messages of other nodes that each node has passed to its subscribers.
    pub delivered: Vec<(usize, Bytes)>,
    /// The operations of each removal, one per key, by the first of them.
    pub removals: BTreeMap<usize, Range<usize>>,
    /// The dots that the context of each write included, by operation.
    pub contexts: BTreeMap<usize, Dots>,
    /// The operation that a node is executing, until the node forwards it.
    pub submitting: Option<usize>,
    /// Operations that were forwarded to an owner, by request id.
    pub underway: BTreeMap<u64, usize>,
    /// When a disk was last replaced by an empty one or by its backup.
    pub replaced_at: Option<Duration>,
    /// When a disk last lost data.
    pub forgot_at: Option<Duration>,
    pub met: BTreeSet<&'static str>,
    pub asked: Asked,
    /// The clocks of the acting node's copies before its current step.
    pub copies: BTreeMap<PartitionId, Clock>,
    /// Writes that a node accepted although it is not a replica of their partition.
    pub stood_in: BTreeSet<(usize, Dot)>,
    /// When the rosters of nodes began to differ.
    pub rosters_differ_since: Option<Duration>,
    /// The invariant that the current event broke.
    broken: Option<Broken>,
    watch: Watch,
    trace: Xxh3,
    handled: u64,
    telling: bool,
    /// Gets what is told, and every message between nodes.
    story: Option<File>,
    /// Whether the weather is over.
    is_calm: bool,
}

impl World {
    pub fn new(plan: Plan) -> Self {
        let mut nodes = Vec::from_iter((0..plan.profile.nodes).map(Host::new));
        for node in nodes.iter_mut().filter(|_| plan.profile.has_files) {
            node.files = Some(journal::Files::new(!plan.profile.keeps_journals));
        }
        let mut rng = SmallRng::seed_from_u64(plan.seed ^ 0x5eed);
        for node in nodes.iter_mut().filter(|_| plan.profile.has_drift) {
            node.clock_rate = rng.random_range(CLOCK_RATES);
        }
        Self {
            rng,
            now: Duration::ZERO,
            seq: 0,
            queue: BinaryHeap::new(),
            events: BTreeMap::new(),
            nodes,
            net: Net::default(),
            history: History::default(),
            ghost: Ghost::default(),
            readings: Vec::new(),
            seen: BTreeMap::new(),
            leases: Vec::new(),
            jobs: Jobs::default(),
            ledger: Ledger::default(),
            marks: Vec::new(),
            pool: Pool::default(),
            skips_leases: false,
            waits: Vec::new(),
            replies: Vec::new(),
            story_turn: None,
            stream: StreamClients::default(),
            decided: Dots::new(),
            published: Vec::new(),
            delivered: Vec::new(),
            removals: BTreeMap::new(),
            contexts: BTreeMap::new(),
            submitting: None,
            underway: BTreeMap::new(),
            met: BTreeSet::new(),
            replaced_at: None,
            forgot_at: None,
            asked: Asked::default(),
            copies: BTreeMap::new(),
            stood_in: BTreeSet::new(),
            rosters_differ_since: None,
            broken: None,
            watch: Watch::default(),
            trace: Xxh3::new(),
            handled: 0,
            telling: crate::telling(),
            story: None,
            is_calm: false,
            plan,
        }
    }

    /// Runs the plan: first weather, then calm, in which everything must heal in time. At the end
    /// every key is deleted, and nothing may be left.
    pub fn run(mut self) -> Result<Report, Failure> {
        self.begin()?;
        self.finish()
    }

    /// Starts the members, and lets them form their groups if the profile needs these.
    pub fn begin(&mut self) -> Result<(), Failure> {
        let members = self.plan.profile.members;
        let ids: Vec<NodeId> = self.nodes[..members].iter().map(|node| node.id).collect();
        for index in 0..members {
            self.nodes[index].remember(&ids, &self.plan.profile);
            self.start(index);
        }
        for node in 0..self.nodes.len() {
            self.schedule(self.plan.profile.sync_interval, Event::Sync { node });
        }
        self.schedule(LINK_RETRY, Event::LinkCheck);
        if self.plan.profile.is_linearizable() {
            self.form_group()?;
        }
        Ok(())
    }

    /// The rest of [`run`](Self::run).
    pub fn finish(mut self) -> Result<Report, Failure> {
        for index in 0..self.plan.steps.len() {
            self.schedule(self.plan.steps[index].at, Event::Step(index));
        }
        self.run_until(self.now + self.plan.profile.weather + Duration::from_secs(2))?;
        self.calm_down();
        self.run_until(self.arrived_by())?;
        let began = self.now;
        self.run_until_healed()?;
        let healed_after = self.now - began;
        self.read_pool_keys()?;
        self.drain_stream()?;
        self.close_ledger()?;
        self.look_around()?;
        self.check(invariants::finally)?;
        // Leases that expire much later, and queues, would remain.
        if self.leases.is_empty() && self.plan.profile.jobs == 0 {
            let first = self.history.records.len();
            self.delete_everything();
            // A deletion may first wait for an earlier write of its node that a disk has lost.
            let deadline = self.now + self.plan.profile.calm;
            let is_open = |of: &Self| {
                of.history.records[first..]
                    .iter()
                    .any(|one| one.ended.is_none())
            };
            while is_open(&self) && self.now < deadline {
                self.run_until(self.now + CALM_CHECK)?;
            }
            self.run_until_healed()?;
            self.check(invariants::deleted)?;
        }
        Ok(Report {
            trace: self.trace.digest(),
            events: self.handled,
            acknowledged: self.history.acknowledged()
                + self.jobs.acknowledged.len()
                + self.ledger.acknowledged()
                + self.pool.checked
                + self.stream.acknowledged.len(),
            destroyed: self.history.destroyed(),
            met: self.met,
            lasted: self.now,
            healed_after,
        })
    }

    pub fn run_until_healed(&mut self) -> Result<(), Failure> {
        let deadline = self.now + self.plan.profile.calm;
        loop {
            self.run_until(self.now + CALM_CHECK)?;
            self.let_join();
            self.establish();
            match invariants::healed(self) {
                Ok(()) => return Ok(()),
                Err(_) if self.now < deadline => {}
                Err(broken) => {
                    let what = format!("did not heal: {}", broken.what);
                    return Err(self.failure(Broken { what, ..broken }));
                }
            }
        }
    }

    /// A provisional cluster that has found all nodes is established, as the runtime does with its seeds.
    fn establish(&mut self) {
        let running = Vec::from_iter(self.running().map(|(node, _)| node.id));
        for id in &running {
            let node = self.index_of(*id);
            let view = self.data(node).view();
            let is_member = |other: &_| other == id || view.members.contains(other);
            if view.is_provisional && running.iter().all(is_member) {
                self.with_data(node, |data, now, effects| {
                    data.cluster().establish(now, effects)
                });
            }
        }
    }

    pub fn check(&self, invariant: impl Fn(&Self) -> Result<(), Broken>) -> Result<(), Failure> {
        invariant(self).map_err(|broken| self.failure(broken))
    }

    fn failure(&self, Broken { invariant, what }: Broken) -> Failure {
        Failure {
            at: self.now,
            invariant,
            what,
        }
    }

    /// Records that the current event broke an invariant. The run ends after this event.
    pub fn fail(&mut self, invariant: &'static str, what: String) {
        self.broken.get_or_insert(Broken { invariant, what });
    }

    /// Ends the faults: every node runs, the network is whole, messages are neither lost nor late,
    /// and clocks are correct.
    fn calm_down(&mut self) {
        self.is_calm = true;
        self.net = Net::default();
        self.plan.profile.loss = 0.0;
        self.plan.profile.straggling = 0.0;
        for index in 0..self.nodes.len() {
            self.nodes[index].skew_ms = 0;
            self.nodes[index].paused_until = Duration::ZERO;
            self.nodes[index].slow_until = Duration::ZERO;
            self.nodes[index].engine.slow_down(false);
            self.nodes[index].leaving = false;
        }
        self.gather();
    }

    /// Adds an event to the hash of a traced run.
    pub fn trace(&mut self, event: std::fmt::Arguments<'_>) {
        if self.plan.profile.is_traced {
            self.trace.update(event.to_string().as_bytes());
        }
    }

    /// Has the story written to a file of this name, if `NETDB_SIM_STORIES` names a directory.
    pub fn keep_story(&mut self, name: &str) {
        if let Some(directory) = std::env::var_os("NETDB_SIM_STORIES") {
            let path = Path::new(&directory).join(format!("{name}.txt"));
            self.story = Some(File::create(path).expect("a directory for stories"));
        }
    }

    /// Prints an event if `NETDB_SIM_TELL` is set, or adds it to the story.
    pub fn tell(&self, what: impl FnOnce(&Self) -> String) {
        if let Some(mut story) = self.story.as_ref() {
            let line = format!("{:>9.3} s  {}\n", self.now.as_secs_f64(), what(self));
            story.write_all(line.as_bytes()).expect("a disk that works");
        } else if self.telling {
            println!("{:>9.3} s  {}", self.now.as_secs_f64(), what(self));
        }
    }

    /// The time by which all messages now on their way have arrived. A message that the weather
    /// delayed may still bring new writes after everything else has healed.
    fn arrived_by(&self) -> Duration {
        let flying = self.queue.iter().filter(|Reverse((_, seq))| {
            let event = self.events.get(seq);
            matches!(event, Some(Event::Packet { .. } | Event::Message { .. }))
        });
        let times = flying.map(|Reverse((at, _))| *at);
        times.max().unwrap_or(self.now)
    }

    /// The answers to requests for a lease that are on their way to a node.
    pub fn lease_answers_for(&self, node: usize) -> impl Iterator<Item = &LeaseAnswer> {
        self.events.values().filter_map(move |event| match event {
            Event::Message {
                to,
                message: PeerMessage::Lease(message),
                ..
            } if *to == node => match &**message {
                LeaseMessage::Answer(answer) | LeaseMessage::CongestedAnswer(answer, _) => {
                    Some(answer)
                }
                _ => None,
            },
            _ => None,
        })
    }

    pub fn run_until(&mut self, end: Duration) -> Result<(), Failure> {
        while let Some(Reverse((at, seq))) = self.queue.peek().copied() {
            if at > end {
                break;
            }
            self.queue.pop();
            self.now = at;
            // The message was already delivered in one frame with an earlier message.
            let Some(event) = self.events.remove(&seq) else {
                continue;
            };
            if let Some(until) = self.paused_until(&event) {
                self.schedule_at(until, event);
                continue;
            }
            self.trace(format_args!("{at:?} {event:?}\n"));
            // Leases and their timer make most events, and seldom change a copy.
            let counts = !matches!(
                event,
                Event::Message {
                    message: PeerMessage::Lease(_),
                    ..
                } | Event::Wake { .. }
            );
            self.handled += u64::from(counts);
            self.handle(event);
            if let Some(broken) = self.broken.take() {
                return Err(self.failure(broken));
            }
            if counts && self.handled.is_multiple_of(256) {
                self.look_around()?;
            }
        }
        self.now = end;
        Ok(())
    }

    /// Updates the records from all replicas, and checks the invariants that always hold.
    fn look_around(&mut self) -> Result<(), Failure> {
        if !self.ghost.destroyed.is_empty() {
            let replicas = self.replicas();
            let clocks: Vec<_> = replicas.values().map(|r| &r.clock).collect();
            self.ghost.look(&clocks);
        }
        self.see_replicas();
        self.see_rosters();
        self.settle_replicas();
        let mut watch = std::mem::take(&mut self.watch);
        let verdict = invariants::anytime(self, &mut watch);
        self.watch = watch;
        verdict.map_err(|broken| self.failure(broken))
    }

    /// Puts pushes for the same partition into one frame with `message`, in half of the cases.
    fn with_others(&mut self, to: usize, from: NodeId, message: PeerMessage) -> Vec<PeerMessage> {
        let mut frame = vec![message];
        let PeerMessage::Push { push, .. } = &frame[0] else {
            return frame;
        };
        let of = push.partition;
        if self.net.resumed_at == Some(self.now) || self.rng.random_bool(0.5) {
            return frame;
        }
        let is_with_it = |event: &mut Event| match event {
            Event::Message {
                to: other_to,
                from: other_from,
                message: PeerMessage::Push { push, .. },
            } => *other_to == to && *other_from == from && push.partition == of,
            _ => false,
        };
        let others = self.events.extract_if(.., |_, event| is_with_it(event));
        frame.extend(others.filter_map(|(_, event)| match event {
            Event::Message { message, .. } => Some(message),
            _ => None,
        }));
        if frame.len() > 1 {
            self.met.insert("several pushes in one frame");
        }
        frame
    }

    /// When a paused process can handle the event; `None` if it is not paused.
    fn paused_until(&self, event: &Event) -> Option<Duration> {
        let node = match event {
            Event::Wake { node, .. }
            | Event::Script { node, .. }
            | Event::LedgerScript { node, .. }
            | Event::Decide { node, .. }
            | Event::Apply { node, .. }
            | Event::Pool { node, .. }
            | Event::Resume { node, .. }
            | Event::Sync { node }
            | Event::FsyncNow { node, .. } => *node,
            Event::Packet { to, .. } | Event::Message { to, .. } | Event::Time { to, .. } => *to,
            Event::Recover { .. }
            | Event::LinkCheck
            | Event::LinkDeadline
            | Event::Stop { .. }
            | Event::Step(_) => {
                return None;
            }
        };
        let until = self.nodes[node].paused_until;
        (until > self.now).then_some(until)
    }

    pub fn schedule(&mut self, delay: Duration, event: Event) {
        self.schedule_at(self.now + delay, event);
    }

    pub fn schedule_at(&mut self, at: Duration, event: Event) {
        self.seq += 1;
        self.queue.push(Reverse((at, self.seq)));
        self.events.insert(self.seq, event);
    }

    /// The time that a node uses.
    pub fn now_at(&self, index: usize) -> Now {
        let system = self.system_now_at(index);
        let process = self.nodes[index].process.as_ref();
        let time = process.and_then(|process| process.time.as_ref());
        Now {
            wall_ms: time.map_or(system.wall_ms, |time| time.wall_ms(system.mono)),
            ..system
        }
    }

    /// The time that the clocks of a node's machine show.
    pub fn system_now_at(&self, index: usize) -> Now {
        let right = EPOCH_MS + self.now.as_millis() as u64;
        Now {
            mono: Instant::from_elapsed(self.now * self.nodes[index].clock_rate / 1_000),
            wall_ms: right.saturating_add_signed(self.nodes[index].skew_ms),
        }
    }

    /// When the monotonic clock of a node shows this time.
    pub fn time_of(&self, index: usize, at: Instant) -> Duration {
        let rate = self.nodes[index].clock_rate;
        at.elapsed() * 1_000 / rate + Duration::from_nanos(2) * u32::from(rate != 1_000)
    }

    pub fn start(&mut self, index: usize) {
        self.forget_isolation(index);
        let now = self.now_at(index);
        // While members come and go, no single seed address is certain to answer.
        let count = if self.plan.profile.resharding
            || self.plan.profile.is_linearizable()
            || self.plan.profile.regions.is_some()
        {
            self.nodes.len()
        } else {
            1
        };
        let seeds = self.nodes[..count].iter().map(|node| node.addr).collect();
        if self.nodes[index].departed {
            self.take_back(index);
        }
        self.nodes[index].start(now, seeds, &self.plan.profile, &mut self.rng);
        self.act(index, |process, now| process.settle(now, Vec::new()));
        self.decide_at(index, self.now);
    }

    fn tell_message(&mut self, from: NodeId, to: usize, message: &PeerMessage) {
        if self.story.is_some() {
            self.tell(|world| format!("{from} to {}: {message:?}", world.nodes[to].id));
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Wake { node, life, at } => self.wake(node, life, at),
            Event::Packet {
                to,
                from,
                sender,
                packet,
            } => {
                let input = membership::Input::Packet {
                    from,
                    sender,
                    packet,
                };
                self.act(to, |process, now| process.membership(now, input));
            }
            Event::Message { to, from, message } => {
                self.tell_message(from, to, &message);
                if matches!(&message, PeerMessage::Lease(lease) if !names_repeated_writes(lease)) {
                    return self.deliver_lease(to, from, message);
                }
                self.excuse_overtaken_writes(to, &message);
                if let PeerMessage::Delta(delta) = &message {
                    self.see_pool_delta(to, delta);
                }
                let asked = self.see_forwarded(to, &message);
                self.see_replied(from, &message);
                let frame = self.with_others(to, from, message);
                frame
                    .iter()
                    .skip(1)
                    .for_each(|other| self.tell_message(from, to, other));
                let news: Vec<_> = frame.iter().map(|m| self.see_push(to, m)).collect();
                self.act(to, |process, now| process.messages(now, from, frame));
                news.into_iter().for_each(|news| self.see_pushed(to, news));
                if let Some((op, before)) = asked {
                    self.note_served(op, to, &before);
                }
            }
            Event::Time { to, from, message } => {
                let from = &self.nodes[from];
                let (from, sender) = (from.addr, from.id);
                let input = timekeeping::Input::Message {
                    from,
                    sender,
                    message,
                };
                self.keep_time(to, Some(input));
            }
            Event::FsyncNow { node, life } => {
                if self.nodes[node].life == life {
                    self.sync(node);
                }
            }
            Event::Sync { node } => {
                self.tend_checkpoint(node);
                // A slow disk is still busy.
                if !self.nodes[node].engine.is_slow() {
                    self.sync(node);
                }
                self.schedule(self.plan.profile.sync_interval, Event::Sync { node });
            }
            Event::Script { node, turn } => self.end_script(node, turn),
            Event::LedgerScript { node, turn } => self.end_ledger_script(node, turn),
            Event::Decide { node, life, .. } | Event::Apply { node, life }
                if self.nodes[node].life != life => {}
            Event::Decide { node, at, .. } => self.decide(node, at),
            Event::Apply { node, .. } => self.apply_decisions(node),
            Event::Pool { node, id } => self.run_pool_call(node, id),
            Event::Resume { node, partition } => self.resume(node, partition),
            Event::Recover { node, strike } => self.recover(node, strike),
            Event::LinkDeadline => self.check_links(),
            Event::LinkCheck => {
                self.report_deliveries();
                self.check_links();
                self.schedule(LINK_RETRY, Event::LinkCheck);
            }
            Event::Stop { node, life } => {
                if self.nodes[node].life == life {
                    self.nodes[node].stop();
                    if self.nodes[node].departed {
                        self.give_up(node);
                    }
                }
            }
            // The calm has started every node that is not gone for good. A node that started after
            // everything was deleted could bring back writes that no other node has seen.
            Event::Step(_) if self.is_calm => {}
            Event::Step(index) => {
                let fault = self.plan.steps[index].fault.clone();
                self.step(fault);
            }
        }
    }

    /// Lets a node handle an input, and carries out the resulting actions.
    pub fn act(&mut self, index: usize, what: impl FnOnce(&mut Process, Now) -> Actions) {
        let now = self.now_at(index);
        self.see_copies(index);
        let Some(process) = &mut self.nodes[index].process else {
            return;
        };
        let actions = what(process, now);
        let mut has_changed = false;
        process.inspect(|copy| {
            let before = self.copies.get(&copy.id()).map(Clock::hash);
            has_changed |= copy.rows().is_arriving() || before != Some(copy.clock().hash());
        });
        self.note_decisions(index);
        if has_changed {
            self.see_commits(index);
        }
        self.see_reach(index);
        self.carry_out(index, actions);
        self.see_leaving(index);
        self.rearm(index);
    }

    /// Delivers a message about leases that changes neither copies nor members, so none is looked at.
    fn deliver_lease(&mut self, to: usize, from: NodeId, message: PeerMessage) {
        let (now, mut actions) = (self.now_at(to), Actions::default());
        if let Some(process) = &self.nodes[to].process {
            process
                .data
                .receive(now, from, message, &mut actions.effects);
            self.carry_out(to, actions);
            self.rearm(to);
        }
    }

    /// Publishes a message through a node.
    pub fn publish(&mut self, index: usize, payload: &Bytes) {
        let messages = [(payload.clone(), payload.clone())].into();
        self.with_data(index, |data, now, effects| {
            data.announcer().publish(now, messages, true, None, effects)
        });
    }

    /// The messages that the subscribers of a node have got, in their order.
    pub fn delivered_at(&self, index: usize) -> impl Iterator<Item = &Bytes> {
        let here = self.delivered.iter().filter(move |(at, _)| *at == index);
        here.map(|(_, payload)| payload)
    }

    fn deliver_published(&mut self, index: usize, count: usize) {
        for ready in self.data(index).announcer().take_ready(count) {
            if let netdb_node::replication::ReadyBurst::Published { messages, .. } = ready {
                let payloads = messages.iter().map(|(_, payload)| (index, payload.clone()));
                self.delivered.extend(payloads);
            }
        }
    }

    fn carry_out(&mut self, index: usize, actions: Actions) {
        for (to, packet) in actions.packets {
            self.send_packet(index, to, packet);
        }
        for effect in actions.effects {
            match effect {
                Effect::Send { to, message } => {
                    self.see_sent(index, to, &message);
                    self.send_message(index, to, message);
                }
                Effect::Reply { waiter, reply } => {
                    self.answer(waiter.into_client().expect("a number"), reply)
                }
                Effect::FsyncNow => {
                    let life = self.nodes[index].life;
                    let takes = if self.nodes[index].engine.is_slow() {
                        slow_disks::SYNC_TAKES
                    } else {
                        self.rng.random_range(SYNC_TAKES)
                    };
                    self.schedule(takes, Event::FsyncNow { node: index, life });
                }
                Effect::Resume(partition) => {
                    self.schedule(
                        Duration::ZERO,
                        Event::Resume {
                            node: index,
                            partition,
                        },
                    );
                }
                Effect::Decide => self.decide_at(index, self.now + group::WAKING),
                Effect::Publish(messages) => {
                    self.published
                        .extend(messages.into_iter().map(|(_, payload)| payload));
                }
                Effect::Transmit => self.with_data(index, |data, now, effects| {
                    data.announcer().transmit(now, effects)
                }),
                Effect::Deliver(count) => self.deliver_published(index, count),
                Effect::Survey { .. }
                | Effect::Expired { .. }
                | Effect::TakeIn
                | Effect::Queued => {}
                Effect::Run { turn, program } if program.is_empty() => self.story_turn = Some(turn),
                Effect::Run { turn, program } => {
                    if !self.begin_pool_script(index, turn, &program)
                        && !self.begin_ledger_script(index, turn, &program)
                    {
                        self.begin_script(index, turn, &program);
                    }
                }
                Effect::Note(note) => self.note(index, note),
            }
        }
    }

    /// Syncs the node's disk, and lets the node reply to requests that waited for it.
    pub fn sync(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        let syncing = process.data.copies().begin_fsync();
        self.nodes[node].fsync();
        let Some(syncing) = syncing else { return };
        self.act(node, |process, now| {
            let mut effects = Vec::new();
            process.data.end_fsync(now, syncing, true, &mut effects);
            process.settle(now, effects)
        });
    }

    fn rearm(&mut self, index: usize) {
        let life = self.nodes[index].life;
        let Some(process) = &mut self.nodes[index].process else {
            return;
        };
        let Some(at) = process.next_timeout() else {
            return;
        };
        if process.wake.is_some_and(|wake| wake <= at) {
            return;
        }
        process.wake = Some(at);
        let (node, when) = (index, self.time_of(index, at).max(self.now));
        self.schedule_at(when, Event::Wake { node, life, at });
    }

    /// Runs the timers that were due `at`, unless earlier ones have replaced them.
    fn wake(&mut self, node: usize, life: u64, at: Instant) {
        let host = &mut self.nodes[node];
        let process = host.process.as_mut().filter(|_| host.life == life);
        if process.is_some_and(|process| process.wake.take_if(|due| *due == at).is_some()) {
            self.keep_time(node, None);
            self.act(node, |process, now| process.timeout(now));
        }
    }
}

/// Whether a message about leases may make its receiver delete the first runs of repeated writes.
fn names_repeated_writes(message: &LeaseMessage) -> bool {
    let (LeaseMessage::Answer(answer) | LeaseMessage::CongestedAnswer(answer, _)) = message else {
        return false;
    };
    let mut copies = answer
        .grant
        .iter()
        .flat_map(|grant| grant.copies.iter().flatten());
    copies.any(|copy| !copy.repeated.is_empty())
}
