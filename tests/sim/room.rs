//! The room of decisions by itself: nodes without SWIM, whose messages arrive at once and in order.
//! Replays the blocks `decisions` of `tests/transcripts.md`, and opens logs that were recorded.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::clock::NodeId;
use netdb_core::machine::{Instant, Now};
use netdb_core::object::{CollectionKind, Ticket};
use netdb_core::placement::PartitionId;
use netdb_core::transcript;
use netdb_node::change::Change;
use netdb_node::replication::{
    CollectionWrite, Consistency, EntryPayload, OrderedWrite, PeerMessage, ProposalResult, Reply,
    Request, Side, WithinGroup,
};
use netdb_node::{Effect, GroupNote, Node, Note};
use netdb_raft::{Append, AppendResult, RaftMessage};
use netdb_store::LogStore;
use rand::SeedableRng;
use rand::rngs::SmallRng;

use crate::plan::Profile;
use crate::world::group::within_group;
use crate::world::node::{Host, keyspace};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];
const QUEUE: &str = "jobs";
const COUNTER: &str = "visits";

/// Time passes in these steps.
const TICK: Duration = Duration::from_millis(10);

/// Time for groups to form, and for an event to have all its results.
const FORMING: Duration = Duration::from_secs(5);
const RESULTS: Duration = Duration::from_secs(1);

/// Nodes that take more steps and messages at one moment would never stop.
const ROUNDS_MAX: usize = 10_000;

/// Nodes with three replicas of each partition.
struct Table {
    nodes: Vec<Host>,
    /// None for a node that was killed.
    data: Vec<Option<Node>>,
    elapsed: Duration,
    letters: VecDeque<(usize, usize, PeerMessage)>,
    /// The nodes that have asked for a step of their decisions.
    woken: BTreeSet<usize>,
    /// The sender and receiver of the messages that are lost.
    cut: Option<(usize, usize)>,
    /// The last pop, and the rows that it has claimed.
    popped: Option<(Ticket, Vec<Bytes>)>,
    /// Tickets are random. The text numbers them as they appear.
    tickets: Vec<u64>,
    text: String,
}

impl Table {
    /// Starts these nodes, and lets them form their groups.
    fn of(mut nodes: Vec<Host>) -> Self {
        let ids = Vec::from_iter(nodes.iter().map(|node| node.id));

        let (profile, rng) = (Profile::decisions(3), &mut SmallRng::seed_from_u64(0));
        nodes
            .iter_mut()
            .for_each(|node| node.remember(&ids, &profile));
        let open = |node: &Host| {
            let data = node.open(at(Duration::ZERO), &profile, rng);
            data.decisions().set_boot(0);
            Some(data)
        };
        let mut table = Self {
            data: nodes.iter().map(open).collect(),
            nodes,
            elapsed: Duration::ZERO,
            letters: VecDeque::new(),
            woken: BTreeSet::new(),
            cut: None,
            popped: None,
            tickets: Vec::new(),
            text: String::new(),
        };
        table.link();
        table.pass(FORMING);
        table
    }

    /// Three nodes, of which `a` is the primary.
    fn of_three() -> Self {
        let mut table = Self::of((0..3).map(Host::new).collect());
        let status = table.data[0]
            .as_ref()
            .and_then(|data| data.decisions().group_status());
        let primary = table.place(status.and_then(|of| of.primary).expect("a primary"));
        table.nodes.swap(0, primary);
        table.data.swap(0, primary);
        table
    }

    fn place(&self, id: NodeId) -> usize {
        let place = self.nodes.iter().position(|node| node.id == id);
        place.expect("a node of this table")
    }

    /// Lets the nodes that run reach each other, and no others.
    fn link(&mut self) {
        let running = (self.nodes.iter().zip(&self.data)).filter(|(_, data)| data.is_some());
        let running = Vec::from_iter(running.map(|(node, _)| node.id));
        for node in 0..self.nodes.len() {
            let others = running.iter().filter(|id| **id != self.nodes[node].id);
            let others = others.copied().collect();
            self.call(node, |data, now, effects| {
                data.cluster().reach(now, others, effects)
            });
        }
    }

    /// Calls a node if it runs, and carries out the effects.
    fn call(&mut self, node: usize, call: impl FnOnce(&Node, Now, &mut Vec<Effect>)) {
        let Some(data) = &self.data[node] else { return };
        let (name, mut effects) = (NAMES[node], Vec::new());
        call(data, at(self.elapsed), &mut effects);
        for effect in effects {
            match effect {
                Effect::Send { to, message } => {
                    self.letters.push_back((node, self.place(to), message));
                }
                Effect::Reply { reply, .. } => self.answer(node, &reply),
                Effect::Decide => drop(self.woken.insert(node)),
                Effect::FsyncNow => self.call(node, fsync),
                Effect::Resume(id) => self.resume(node, id),
                Effect::Note(Note::Group(GroupNote::Primary { node: id, term }))
                    if id == self.nodes[node].id =>
                {
                    let _ = writeln!(self.text, "{name} is the primary of term {term}");
                }
                _ => {}
            }
        }
    }

    fn resume(&mut self, node: usize, id: PartitionId) {
        self.call(
            node,
            |data, now, effects| {
                while data.coordinator().resume(now, id, effects) {}
            },
        );
    }

    /// Delivers the messages one by one. Each node does its work before the next one comes.
    fn settle(&mut self) {
        for round in 0.. {
            let (time, woken) = (self.elapsed, &self.woken);
            let next = Vec::from_iter(self.letters.iter().take(2));
            assert!(
                round < ROUNDS_MAX,
                "no rest at {time:?}: {woken:?} {next:?}"
            );
            if let Some(node) = self.woken.pop_first() {
                self.call(node, |data, now, effects| {
                    data.step_decisions(now, effects);
                });
                self.call(node, Node::apply_decisions);
                continue;
            }
            let Some((from, to, message)) = self.letters.pop_front() else {
                return;
            };
            if self.cut == Some((from, to)) || self.data[to].is_none() {
                continue;
            }
            let is_told =
                |of: &&_| !matches!(of, WithinGroup::Remind(_) | WithinGroup::Reminded(..));
            if let Some(message) = within_group(&message).filter(is_told) {
                let words = self.words(message);
                let _ = writeln!(self.text, "{} → {}: {words}", NAMES[from], NAMES[to]);
            }
            let from = self.nodes[from].id;
            self.call(to, |data, now, effects| {
                data.receive(now, from, message, effects);
            });
        }
    }

    fn pass(&mut self, time: Duration) {
        let end = self.elapsed + time;
        self.settle();
        while self.elapsed < end {
            self.elapsed += TICK;
            for node in 0..self.nodes.len() {
                self.call(node, |data, now, effects| {
                    data.handle_timeout(now, effects);
                    effects.extend((data.decisions().due() <= now.mono).then_some(Effect::Decide));
                });
            }
            self.settle();
        }
    }

    fn submit(&mut self, node: usize, request: Request) {
        let mut reply = None;
        self.call(node, |data, now, effects| {
            let (counts, consistency) = (request.counts(), Consistency::default());
            reply = (data.batch()).submit(now, request, counts, consistency, || node, effects);
        });
        if let Some(reply) = reply {
            self.answer(node, &reply);
        }
        self.settle();
    }

    fn answer(&mut self, node: usize, reply: &Reply) {
        if let Some(((_, claimed), Reply::Taken { rows, .. })) =
            self.popped.as_mut().zip(Some(reply))
        {
            claimed.clone_from(rows);
        }
        let _ = writeln!(self.text, "{} answers: {}", NAMES[node], reply_words(reply));
    }

    fn run(&mut self, command: &str) -> String {
        let place = |name: &str| NAMES.iter().position(|it| *it == name).expect("a name");
        let (name, event) = command.split_once(' ').expect("a node and an event");
        let node = place(name);
        self.text.clear();
        match event.rsplit_once(' ').unwrap_or((event, "")) {
            ("pushes", item) => {
                let push = OrderedWrite::Push {
                    side: Side::Last,
                    items: vec![item.to_owned().into()],
                    if_exists: false,
                };
                self.submit(node, on_queue(CollectionWrite::Ordered(push)));
            }
            ("pops", _) => {
                let ticket = self.data[node]
                    .as_ref()
                    .map(|data| data.decisions().claims().open_ticket());
                self.popped = ticket.map(|ticket| (ticket, Vec::new()));
                let (side, count) = (Side::First, 1);
                let take = CollectionWrite::Take {
                    side,
                    count,
                    ticket,
                };
                self.submit(node, on_queue(take));
            }
            ("has written the", "reply") => {
                let (ticket, rows) = self.popped.take().expect("a pop");
                let settle = CollectionWrite::Settle {
                    ticket,
                    rows,
                    is_delivered: true,
                };
                self.submit(node, on_queue(settle));
            }
            ("counts", _) => self.submit(node, count()),
            ("hears nothing from", other) => self.cut = Some((place(other), node)),
            ("is", "killed") => {
                self.data[node] = None;
                self.link();
                self.pass(RESULTS);
            }
            _ => panic!("{command}?"),
        }
        self.text.clone()
    }

    fn ticket(&mut self, number: u64) -> String {
        if !self.tickets.contains(&number) {
            self.tickets.push(number);
        }
        let before = self.tickets.iter().take_while(|other| **other != number);
        format!("ticket {}", before.count() + 1)
    }

    fn words(&mut self, message: &WithinGroup) -> String {
        let parts: Vec<String> = match message {
            WithinGroup::Ask(asked) => (asked.proposals.iter())
                .map(|one| match (self.ticket(one.number), one.since) {
                    (ticket, None) => format!("decide {ticket}"),
                    (ticket, Some(since)) => {
                        format!("decide {ticket}, unless an entry after {since} has it")
                    }
                })
                .collect(),
            WithinGroup::Results(rulings) => (rulings.iter())
                .map(|(number, _, ruling)| match (self.ticket(*number), ruling) {
                    (ticket, ProposalResult::InLog) => {
                        format!("{ticket} is done, its reply is in the log")
                    }
                    (ticket, ProposalResult::Replied(reply)) => {
                        format!("{ticket} is done: {}", reply_words(reply))
                    }
                    (ticket, other) => format!("{ticket}: {other:?}"),
                })
                .collect(),
            WithinGroup::Raft { message, .. } => vec![self.raft_words(message)],
            WithinGroup::Gather(_) => vec!["which plain writes have you?".into()],
            WithinGroup::Clocks(..) => vec!["here are my clocks".into()],
            WithinGroup::Fetch(after) => vec![format!("what is committed after {after}?")],
            WithinGroup::Fetched(last, _) => vec![format!("the decisions up to {last}")],
            other => vec![format!("{other:?}")],
        };
        parts.join("; ")
    }

    fn raft_words(&mut self, message: &RaftMessage<EntryPayload>) -> String {
        match message {
            RaftMessage::PreVote { term, last } => {
                format!(
                    "would you vote for me in term {term}? my log ends at {}",
                    last.index
                )
            }
            RaftMessage::PreVoted { .. } => "I would".into(),
            RaftMessage::Vote { term, .. } => format!("vote for me in term {term}"),
            RaftMessage::Voted { .. } => "you have my vote".into(),
            RaftMessage::Append(append) => self.entries(append),
            RaftMessage::Appended(answer) => match answer.result {
                AppendResult::Has { stored, applied } => {
                    format!("I have stored {stored} and applied {applied}")
                }
                AppendResult::Lacks { after } => format!("I lack what follows {after}"),
            },
            other => format!("{other:?}"),
        }
    }

    fn entries(&mut self, append: &Append<EntryPayload>) -> String {
        let mut parts = Vec::new();
        for (index, entry) in (append.previous.index + 1..).zip(&append.entries) {
            let mut part = format!("entry {index}");
            let batch = EntryPayload::batch_in(&entry.content);
            for decision in batch.iter().flat_map(|batch| &batch.decisions) {
                let (ticket, writes) = (self.ticket(decision.ticket.number), decision.pushes.len());
                let reply = decision.reply.as_ref().map(reply_words).unwrap_or_default();
                let _ = write!(part, " ({ticket}, writes: {writes}, reply: {reply})");
            }
            parts.push(part);
        }
        parts.push(format!("{} is committed", append.commit));
        parts.join("; ")
    }
}

fn at(elapsed: Duration) -> Now {
    Now {
        mono: Instant::from_elapsed(elapsed),
        wall_ms: 1_700_000_000_000 + elapsed.as_millis() as u64,
    }
}

/// Disks take no time here.
fn fsync(data: &Node, now: Now, effects: &mut Vec<Effect>) {
    if let Some(syncing) = data.copies().begin_fsync() {
        data.end_fsync(now, syncing, true, effects);
    }
}

fn on_queue(alter: CollectionWrite) -> Request {
    let (key, kind) = (QUEUE.into(), CollectionKind::List);
    Request::Alter { key, kind, alter }
}

fn count() -> Request {
    let (amount, whole) = (1.into(), true);
    Request::Update {
        key: COUNTER.into(),
        change: Change::Add { amount, whole },
    }
}

fn reply_words(reply: &Reply) -> String {
    match reply {
        Reply::Taken { elements, .. } if !elements.is_empty() => {
            String::from_utf8_lossy(&elements[0].1).into_owned()
        }
        Reply::Changed(changed) => {
            let sum = changed.sum.and_then(|sum| sum.to_i64());
            sum.expect("a sum").to_string()
        }
        Reply::Failed(error) => error.to_string(),
        _ => "done".into(),
    }
}

#[test]
fn the_manual_shows_how_decisions_travel() {
    transcript::check("```decisions", Table::of_three, Table::run);
}

/// The samples of the log, each with its number of nodes: four are sharded.
const SAMPLES: [(&str, usize); 4] = [
    ("whole-2.txt", 3),
    ("partitions-2.txt", 4),
    ("whole-1.txt", 3),
    ("partitions-1.txt", 4),
];

/// The logs of a node: that of the whole group, and one for each partition.
fn logs(node: &Host) -> Vec<LogStore> {
    let part = |id| LogStore::of_partition(node.engine.clone(), id);
    let whole = LogStore::above(node.engine.clone());
    [whole]
        .into_iter()
        .chain(keyspace().all().map(part))
        .collect()
}

/// Each line of a sample has a node, one of its [`logs`], the number of a record, and its bytes.
fn sample(name: &str) -> PathBuf {
    let samples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../samples/decisions");
    samples.join(name)
}

/// The logs end with a count, which no copy has: their nodes were killed before they applied it.
fn takes_effect(name: &str, nodes: usize) {
    let nodes: Vec<Host> = (0..nodes).map(Host::new).collect();
    for line in fs::read_to_string(sample(name)).expect("a sample").lines() {
        let (place, hex) = line.rsplit_once(' ').expect("a record");
        let place = Vec::from_iter(place.split(' ').map(|it| it.parse::<usize>().unwrap()));
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("a byte");
        let record: Bytes = (0..hex.len()).step_by(2).map(byte).collect();
        let written = logs(&nodes[place[0]])[place[1]].write(vec![(place[2] as u64, Some(record))]);
        written.expect("a disk that works");
    }
    let mut table = Table::of(nodes);
    let text = table.run("a counts");
    assert!(text.contains("a answers: 2\n"), "{name}: {text}");
}

#[test]
fn logs_of_each_format_take_effect() {
    for (name, nodes) in SAMPLES {
        takes_effect(name, nodes);
    }
}

/// Run this once for a new format, under new names in [`SAMPLES`].
#[test]
#[ignore = "writes the samples that are missing"]
fn record_the_logs() {
    for (name, nodes) in SAMPLES
        .into_iter()
        .filter(|(name, _)| !sample(name).exists())
    {
        let mut table = Table::of((0..nodes).map(Host::new).collect());
        table.submit(0, count());
        let mut text = String::new();
        for (at, node) in table.nodes.iter().enumerate() {
            for (log, store) in logs(node).iter().enumerate() {
                for (number, record) in store.read_from(0).expect("a disk that works") {
                    let bytes = Vec::from_iter(record.iter().map(|byte| format!("{byte:02x}")));
                    let _ = writeln!(text, "{at} {log} {number} {}", bytes.concat());
                }
            }
        }
        let _ = fs::create_dir_all(sample(""));
        fs::write(sample(name), text).expect("a directory for samples");
        takes_effect(name, nodes);
    }
}
