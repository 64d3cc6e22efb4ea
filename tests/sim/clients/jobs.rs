//! Producers and workers: they push, add scores, pop, move, count and run scripts.
//!
//! No acknowledged item may be lost. None may be handed out twice, and no number answered twice,
//! unless the network was split and clients did not ask for a strict quorum, or the item's first
//! node was out of reach before it had reported it. Half of the seeds ask for a strict quorum.
//! Where only a majority decides, none does, and a split excuses nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use netdb_core::machine::Now;
use netdb_core::object::{CollectionKind, Score, Ticket};
use netdb_core::placement::PartitionId;
use netdb_node::change::Change;
use netdb_node::replication::{
    CollectionRead, CollectionWrite, Consistency, ConsistencyLevel, Durability, OrderedWrite,
    Reply, Request, ScoreCondition, Side,
};
use netdb_node::{Draft, Node};
use rand::RngExt;

use crate::clients::{decode, encode};
use crate::plan::{Draw, Fault, Profile};
use crate::world::{Event, World};

/// Request ids of jobs start here, above those of all other operations.
const FIRST: usize = 1 << 40;

type Queue = (&'static str, CollectionKind);
const WAITING: Queue = ("waiting", CollectionKind::List);
const ACTIVE: Queue = ("active", CollectionKind::List);
const DELAYED: Queue = ("delayed", CollectionKind::SortedSet);
const QUEUES: [Queue; 3] = [WAITING, ACTIVE, DELAYED];

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Work {
    Add(Queue),
    Pop(Queue),
    /// A script that moves an item to a list which it has not declared.
    Move,
    Count,
}

/// One request, and for a pop its hand-over.
struct Job {
    work: Work,
    node: usize,
    life: u64,
    ticket: Option<Ticket>,
    /// The rows to report as delivered, and when to do that next.
    report: Option<(Vec<Bytes>, Duration)>,
    /// Whether another node may have given its item back.
    is_excused: bool,
}

/// What the clients have done and seen.
#[derive(Default)]
pub struct Jobs {
    all: Vec<Job>,
    /// The pops that are not reported yet.
    open: BTreeSet<usize>,
    pub acknowledged: BTreeSet<u64>,
    /// The pops that got each item.
    delivered: BTreeMap<u64, Vec<usize>>,
    /// The item of each move that took effect and whose client was not told so.
    moved_unconfirmed: BTreeMap<usize, u64>,
    numbers: BTreeSet<i64>,
    /// Scripts that are running: by node and turn, their job, draft and item.
    turns: BTreeMap<(usize, u64), (usize, Draft, Option<u64>)>,
    was_split: bool,
}

impl Jobs {
    /// A node without a majority has founded a group, although it still awaits absent members.
    pub fn note_split(&mut self) {
        self.was_split = true;
    }
}

impl Draw<'_> {
    /// Requests come in bursts, so that several nodes ask at the moment of a fault.
    pub fn jobs(&mut self) {
        const BURST: usize = 4;
        if self.profile.jobs > 0 {
            // Each copy of a piece of a sync asks for the next piece, so with hundreds of pieces
            // the copies would multiply without end. Real streams double nothing.
            self.profile.duplication = self.profile.duplication.min(0.05);
            self.profile.options.delta_bytes = self.profile.options.delta_bytes.max(2_048);
        }
        let mut works = vec![
            Work::Add(WAITING),
            Work::Add(WAITING),
            Work::Add(DELAYED),
            Work::Move,
            Work::Count,
        ];
        works.extend(QUEUES.map(Work::Pop));
        for _ in 0..self.profile.jobs / BURST {
            let (at, work) = (self.during(), works[self.rng.random_range(0..works.len())]);
            for _ in 0..BURST {
                let node = self.node();
                self.step(at, Fault::Work { node, work });
            }
        }
    }
}

/// A script uses two queues, so in a sharded cluster their keys need a common tag.
fn key_of(name: &str, profile: &Profile) -> Bytes {
    let tag = if profile.may_be_sharded { "{jobs}" } else { "" };
    format!("{tag}{name}").into()
}

fn alter(profile: &Profile, (name, kind): Queue, alter: CollectionWrite) -> Request {
    Request::Alter {
        key: key_of(name, profile),
        kind,
        alter,
    }
}

fn add(profile: &Profile, queue: Queue, item: u64) -> Request {
    let write = match queue {
        DELAYED => OrderedWrite::Score {
            members: vec![(
                encode(item),
                Score::new((item % 7) as f64).expect("a number"),
            )],
            only: ScoreCondition::default(),
        },
        _ => OrderedWrite::Push {
            side: Side::Last,
            items: vec![encode(item)],
            if_exists: false,
        },
    };
    alter(profile, queue, CollectionWrite::Ordered(write))
}

fn take(profile: &Profile, queue: Queue, ticket: Option<Ticket>) -> Request {
    alter(
        profile,
        queue,
        CollectionWrite::Take {
            side: Side::First,
            count: 1,
            ticket,
        },
    )
}

fn items(reply: &Reply) -> Vec<u64> {
    let (Reply::Taken { elements, .. } | Reply::Elements { elements, .. }) = reply else {
        return Vec::new();
    };
    let item =
        |(member, value): &(Bytes, Bytes)| decode(if member.is_empty() { value } else { member });
    elements.iter().map(item).collect()
}

/// The items in a node's copy of a queue; none if it has no copy.
fn stored(data: &Node, now: Now, profile: &Profile, (name, kind): Queue) -> Option<Vec<u64>> {
    let ask = CollectionRead::Page {
        from: 0,
        count: 10_000,
    };
    let request = Request::Ask {
        key: key_of(name, profile),
        kind,
        ask,
    };
    let reply = data
        .coordinator()
        .ask_owner(now, data.view().me, request, || 0, &mut Vec::new());
    let reply = reply.filter(|reply| !matches!(reply, Reply::Failed(_)))?;
    Some(items(&reply))
}

impl World {
    pub fn is_strict(&self) -> bool {
        self.plan.seed.is_multiple_of(2) && !self.plan.profile.is_linearizable()
    }

    pub fn has_one_primary(&self) -> bool {
        self.is_strict() || !self.jobs.was_split || self.plan.profile.is_linearizable()
    }

    /// Whether a node runs, and is of the cluster. New nodes, and one that has lost its disk, may
    /// not have found the others yet, and are a cluster of their own until then.
    pub fn takes_clients(&self, node: usize) -> bool {
        self.nodes[node].process.as_ref().is_some_and(|process| {
            let (founding, _) = process.data.cluster().founding();
            founding.is_some_and(|founding| !founding.is_provisional())
                && !process.data.view().members.is_empty()
        })
    }

    /// Whether a node is still in this life. One that is gone for good has no next one.
    pub fn still_runs(&self, node: usize, life: u64) -> bool {
        self.nodes[node].life == life && self.nodes[node].process.is_some()
    }

    pub fn work(&mut self, node: usize, work: Work) {
        let process = self.nodes[node].process.as_ref();
        let Some(process) = process.filter(|_| self.takes_clients(node)) else {
            return;
        };
        let id = self.jobs.all.len();
        let claims = matches!(work, Work::Pop(_)) && self.plan.profile.claims_items;
        let ticket = claims.then(|| process.data.decisions().claims().open_ticket());
        self.jobs.open.extend(claims.then_some(id));
        let life = self.nodes[node].life;
        self.jobs.all.push(Job {
            work,
            node,
            life,
            ticket,
            report: None,
            is_excused: false,
        });
        let profile = &self.plan.profile;
        let request = match work {
            Work::Add(queue) => add(profile, queue, id as u64),
            Work::Pop(queue) => take(profile, queue, ticket),
            Work::Move => Request::Run {
                keys: vec![key_of(WAITING.0, profile)],
                program: encode(id as u64),
            },
            Work::Count => Request::Update {
                key: "id".into(),
                change: Change::Add {
                    amount: 1.into(),
                    whole: true,
                },
            },
        };
        self.submit_job(id, request);
    }

    fn submit_job(&mut self, id: usize, request: Request) {
        if let Some(reply) = self.ask_primary(self.jobs.all[id].node, FIRST + id, request) {
            self.answer_job(FIRST + id, &reply);
        }
    }

    /// Submits a request at this run's quorum. Returns the reply if it comes at once.
    pub fn ask_primary(&mut self, node: usize, waiter: usize, request: Request) -> Option<Reply> {
        // A plain write must outlast the lost disk by its own means.
        let is_plain = !request.needs_primary() && !request.counts();
        let consistency = Consistency {
            write: if self.skips_leases {
                ConsistencyLevel::One
            } else if self.is_strict() || is_plain && self.plan.profile.is_linearizable() {
                ConsistencyLevel::StrictQuorum
            } else {
                self.plan.profile.quorum()
            },
            read: ConsistencyLevel::One,
            durability: if is_plain {
                Durability::Always
            } else {
                self.plan.profile.durability
            },
        };
        let mut reply = None;
        self.act(node, |process, now| {
            let (mut effects, counts) = (Vec::new(), request.counts());
            reply = process.data.batch().submit(
                now,
                request,
                counts,
                consistency,
                || waiter,
                &mut effects,
            );
            process.settle(now, effects)
        });
        reply
    }

    /// Records the reply to a job; false if the reply belongs to another operation.
    pub fn answer_job(&mut self, waiter: usize, reply: &Reply) -> bool {
        let Some(id) = waiter.checked_sub(FIRST) else {
            return false;
        };
        self.tell(|world| format!("job {id} on {}: {reply:?}", world.jobs.all[id].node));
        let job = &mut self.jobs.all[id];
        match (job.work, reply, &mut job.report) {
            (_, Reply::Failed(_), Some((_, due))) => *due = self.now,
            (_, Reply::Taken { rows, .. }, _) if !rows.is_empty() => {
                // Some clients take long to read their reply.
                let delay = Duration::from_secs(4) * u32::from(self.rng.random_bool(0.2));
                job.report = Some((rows.clone(), self.now + delay));
                self.jobs
                    .delivered
                    .entry(items(reply)[0])
                    .or_default()
                    .push(id);
                self.report_deliveries();
            }
            (Work::Pop(_), ..) => {
                self.jobs.open.remove(&id);
                if let Some((ticket, process)) =
                    job.ticket.zip(self.nodes[job.node].process.as_ref())
                {
                    process.data.decisions().claims().close_ticket(ticket);
                }
            }
            (_, Reply::Ordered(_), _) => drop(self.jobs.acknowledged.insert(id as u64)),
            (_, Reply::Ran { .. }, _) => drop(self.jobs.moved_unconfirmed.remove(&id)),
            (_, Reply::Changed(changed), _) => {
                let number = changed.sum.and_then(|sum| sum.to_i64()).expect("a sum");
                if !self.jobs.numbers.insert(number) && self.has_one_primary() {
                    self.fail(
                        "no_number_is_answered_twice",
                        format!("{number}, to job {id}"),
                    );
                }
            }
            _ => {}
        }
        true
    }

    /// Reports the deliveries that are due, for the first time or again.
    pub fn report_deliveries(&mut self) {
        for id in self.jobs.open.clone() {
            let has_ended = !self.still_runs(self.jobs.all[id].node, self.jobs.all[id].life);
            let job = &mut self.jobs.all[id];
            if has_ended {
                job.is_excused = true;
                self.jobs.open.remove(&id);
            } else if let (Work::Pop(queue), Some(ticket), Some((rows, due))) =
                (job.work, job.ticket, &mut job.report)
                && *due <= self.now
            {
                *due = Duration::MAX;
                // Half of the reports have the form that groups get.
                let settle = match ticket.number % 2 {
                    0 => CollectionWrite::Delivered {
                        claims: rows.iter().map(|row| (row.clone(), ticket)).collect(),
                    },
                    _ => CollectionWrite::Settle {
                        ticket,
                        rows: rows.clone(),
                        is_delivered: true,
                    },
                };
                self.submit_job(id, alter(&self.plan.profile, queue, settle));
            }
        }
    }

    /// Notes whom a node cannot reach.
    pub fn see_reach(&mut self, node: usize) {
        let Some(process) = self.nodes[node]
            .process
            .as_ref()
            .filter(|_| self.plan.profile.jobs > 0)
        else {
            return;
        };
        let view = process.data.view();
        let needed = |level| view.group(PartitionId(0)).needed(level);
        self.jobs.was_split |=
            needed(ConsistencyLevel::Quorum) < needed(ConsistencyLevel::StrictQuorum);
        for id in &self.jobs.open {
            let job = &mut self.jobs.all[*id];
            let taker = self.nodes[job.node].id;
            job.is_excused |= job.node != node
                && !view.reachable.contains(&taker)
                && !view.awaited.contains(&taker);
        }
    }

    /// A script takes an item, and goes on after a while.
    pub fn begin_script(&mut self, node: usize, turn: u64, program: &[u8]) {
        let data = &self.nodes[node].process.as_ref().expect("it runs").data;
        let mut draft = data.decisions().begin_turn(self.now_at(node), turn);
        let take = take(&self.plan.profile, WAITING, None);
        let item = items(
            &data
                .decisions()
                .submit_draft(self.now_at(node), &mut draft, take),
        )
        .pop();
        self.jobs
            .turns
            .insert((node, turn), (decode(program) as usize, draft, item));
        // Some last long enough for their primary to be replaced.
        let longest_ms = if self.rng.random_bool(0.2) { 600 } else { 30 };
        let takes = Duration::from_millis(self.rng.random_range(0..longest_ms));
        self.schedule(takes, Event::Script { node, turn });
    }

    pub fn end_script(&mut self, node: usize, turn: u64) {
        let (id, mut draft, item) = self.jobs.turns.remove(&(node, turn)).expect("a script");
        let (now, mut effects) = (self.now_at(node), Vec::new());
        let Some(process) = &self.nodes[node].process else {
            return;
        };
        if let Some(item) = item {
            process.data.decisions().submit_draft(
                now,
                &mut draft,
                add(&self.plan.profile, ACTIVE, item),
            );
        }
        if process
            .data
            .decisions()
            .end_turn(now, draft, Ok(Bytes::new()), &mut effects)
        {
            self.jobs
                .moved_unconfirmed
                .extend(item.map(|item| (id, item)))
        } else {
            self.met.insert("script whose draft was thrown away");
        }
        self.act(node, |process, now| process.settle(now, effects));
    }

    /// Whether all claims are settled or given back.
    pub fn no_claim_is_left(&self) -> Result<(), String> {
        let mut claims = Vec::new();
        for (_, process) in self.running().filter(|_| self.plan.profile.jobs > 0) {
            process
                .inspect(|copy| claims.extend(copy.keys().claims(u64::MAX, 1).unwrap_or_default()));
        }
        claims
            .first()
            .map_or(Ok(()), |claim| Err(format!("{claim:?}")))
    }

    /// The items in all queues.
    fn queued(&self) -> Vec<u64> {
        let (now, profile) = (self.now_at(0), &self.plan.profile);
        let of_owner = |queue| {
            let mut running = self.running().filter(|_| profile.jobs > 0);
            running.find_map(|(_, process)| stored(&process.data, now, profile, queue))
        };
        QUEUES.into_iter().filter_map(of_owner).flatten().collect()
    }

    pub fn no_item_is_lost(&self) -> Result<(), String> {
        let (queued, jobs) = (self.queued(), &self.jobs);
        let is_lost = |item: &&u64| !queued.contains(item) && !jobs.delivered.contains_key(item);
        jobs.acknowledged
            .iter()
            .find(is_lost)
            .map_or(Ok(()), |item| Err(format!("item {item}")))
    }

    /// An item that is still queued would be handed out once more, so it counts too. Unless only a
    /// majority decides, a move that failed with an unknown result may take effect late.
    pub fn no_item_is_handed_out_twice(&self) -> Result<(), String> {
        let (mut items, jobs) = (self.queued(), &self.jobs);
        for (item, pops) in &jobs.delivered {
            items.extend(
                pops.iter()
                    .filter(|id| !jobs.all[**id].is_excused)
                    .map(|_| *item),
            );
        }
        let may_be_late = |item: &u64| {
            !self.plan.profile.is_linearizable()
                && jobs.moved_unconfirmed.values().any(|moved| moved == item)
        };
        items.retain(|item| self.has_one_primary() && !may_be_late(item));
        items.sort_unstable();
        let twice = items.windows(2).find(|pair| pair[0] == pair[1]);
        twice.map_or(Ok(()), |pair| {
            Err(format!(
                "item {}, to {:?}",
                pair[0],
                jobs.delivered.get(&pair[0])
            ))
        })
    }
}
