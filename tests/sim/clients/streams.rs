//! Clients of a stream: they add entries, follow it from any node, and consume it as a group.
//!
//! Ids are only counted up, so two primaries choose the same ones. No acknowledged entry may be lost
//! or passed over by the group. While there is one primary, none goes to two consumers, and a read
//! has every one that was acknowledged within its ids.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use netdb_core::object::{CollectionKind, StreamFields, StreamId};
use netdb_node::replication::{
    CollectionRead, CollectionWrite, ConsumerWrite, GroupStart, GroupWrite, NewStreamId, Reply,
    Request, RequestError, StreamRead, StreamResult, StreamSpan, StreamStep, StreamWrite,
};
use rand::seq::IndexedRandom;

use crate::clients::{decode, encode};
use crate::plan::{Draw, Fault};
use crate::world::{Failure, World};

/// Request ids start here, above those of jobs.
const FIRST: usize = 1 << 44;

/// Seconds in which the group must have delivered the rest after the weather.
const DRAIN_SECONDS_MAX: usize = 60;

/// What a client does.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum StreamUse {
    Add,
    Follow,
    Consume(u64),
    CreateGroup,
}

/// What the clients have done and seen. An entry holds the number of the request that added it.
#[derive(Default)]
pub struct StreamClients {
    /// Each request with its node, and the reader's last id at that time.
    asked: Vec<(StreamUse, usize, StreamId)>,
    pub acknowledged: BTreeMap<u64, StreamId>,
    followed: StreamId,
    /// The id after which each read began, and its entries.
    reads: Vec<(StreamId, Vec<(u64, StreamId)>)>,
    delivered: BTreeSet<u64>,
    last_delivered: StreamId,
    is_drained: bool,
}

impl Draw<'_> {
    pub fn stream_uses(&mut self) {
        use StreamUse::{Add, Consume, Follow};
        for _ in 0..self.profile.stream_uses {
            let (at, node) = (self.during(), self.node());
            let what = *[Add, Add, Follow, Consume(2)]
                .choose(&mut self.rng)
                .expect("a use");
            self.step(at, Fault::Stream { node, what });
        }
    }
}

/// The request for a step, where `ask` says who answers a read.
fn request(step: StreamStep, ask: fn(Box<StreamRead>) -> CollectionRead) -> Request {
    let (key, kind) = ("stream".into(), CollectionKind::Stream);
    match step {
        StreamStep::Read(read) => Request::Ask {
            key,
            kind,
            ask: ask(read.into()),
        },
        StreamStep::Write(write) => Request::Alter {
            key,
            kind,
            alter: CollectionWrite::Stream(write.into()),
        },
    }
}

fn entries(result: &StreamResult) -> Vec<(u64, StreamId)> {
    let entries = result.entries.iter();
    entries
        .map(|one| {
            (
                decode(&one.fields.as_ref().expect("nothing is deleted").0),
                one.id,
            )
        })
        .collect()
}

impl World {
    pub fn use_stream(&mut self, node: usize, what: StreamUse) {
        if !self.takes_clients(node) {
            return;
        }
        let (number, after) = (self.stream.asked.len(), self.stream.followed);
        self.stream.asked.push((what, node, after));
        let in_group = |write| StreamStep::Write(StreamWrite::Group("group".into(), write));
        let step = match what {
            StreamUse::Add => StreamStep::Write(StreamWrite::Add {
                id: NewStreamId::At(1),
                fields: StreamFields(encode(number as u64)),
                if_exists: false,
                trim: None,
            }),
            StreamUse::Follow => {
                StreamStep::Read(StreamRead::Entries(StreamSpan::after(after, u64::MAX)))
            }
            StreamUse::Consume(count) => in_group(GroupWrite::Consumer(
                encode(number as u64),
                ConsumerWrite::Deliver {
                    count,
                    needs_ack: true,
                },
            )),
            StreamUse::CreateGroup => {
                let start = GroupStart {
                    after: Some(StreamId::MIN),
                    read: None,
                };
                in_group(GroupWrite::Create {
                    start,
                    makes_stream: true,
                })
            }
        };
        let ask = if self.is_strict() {
            CollectionRead::Stream
        } else {
            CollectionRead::StreamDelivery
        };
        if let Some(reply) = self.ask_primary(node, FIRST + number, request(step, ask)) {
            self.answer_stream(FIRST + number, &reply);
        }
    }

    /// Records a reply; false if it belongs to another operation.
    pub fn answer_stream(&mut self, waiter: usize, reply: &Reply) -> bool {
        let Some(number) = waiter.checked_sub(FIRST) else {
            return false;
        };
        let (what, node, after) = self.stream.asked[number];
        self.tell(|_| format!("{what:?} {number} on {node}: {reply:?}"));
        match (what, reply) {
            (StreamUse::Add, Reply::Stream(result)) => {
                let id = result.id.expect("an id");
                if self.stream.acknowledged.values().any(|other| *other == id) {
                    self.met.insert("id that two primaries gave out");
                }
                self.stream.acknowledged.insert(number as u64, id);
            }
            (StreamUse::Follow, Reply::Stream(result)) => {
                let last = result.entries.last().map_or(after, |entry| entry.id);
                self.stream.followed = self.stream.followed.max(last);
                self.stream.reads.push((after, entries(result)));
            }
            (StreamUse::Consume(_), Reply::Stream(result)) => {
                self.stream.is_drained = result.rest.is_none();
                for (entry, id) in entries(result) {
                    if id < self.stream.last_delivered {
                        self.met.insert("entry that a group delivered late");
                    }
                    self.stream.last_delivered = self.stream.last_delivered.max(id);
                    if !self.stream.delivered.insert(entry) && self.has_one_primary() {
                        self.fail("no_entry_is_delivered_twice", format!("entry {entry}"));
                    }
                }
            }
            (StreamUse::Consume(_), Reply::Failed(RequestError::Stream(_))) => {
                self.use_stream(node, StreamUse::CreateGroup)
            }
            _ => {}
        }
        true
    }

    /// Lets the group deliver all that is left.
    pub fn drain_stream(&mut self) -> Result<(), Failure> {
        self.stream.is_drained = self.stream.asked.is_empty();
        for _ in 0..DRAIN_SECONDS_MAX {
            if self.stream.is_drained {
                break;
            }
            self.use_stream(0, StreamUse::Consume(u64::MAX));
            self.run_until(self.now + Duration::from_secs(1))?;
            self.run_until_healed()?;
        }
        Ok(())
    }

    fn stored_of_stream(&self, read: StreamRead) -> StreamResult {
        let mut result = StreamResult {
            rest: Some(StreamStep::Read(read)),
            ..StreamResult::default()
        };
        let first = self
            .running()
            .next()
            .filter(|_| !self.stream.asked.is_empty());
        while let Some(((_, process), step)) = first.zip(result.rest.take()) {
            let (data, now) = (&process.data, self.now_at(0));
            match data.coordinator().ask_owner(
                now,
                data.view().me,
                request(step, CollectionRead::StreamCopy),
                || 0,
                &mut Vec::new(),
            ) {
                Some(Reply::Stream(more)) => result.extend(*more),
                other => panic!("{other:?}"),
            }
        }
        result
    }

    /// Consumers acknowledge nothing, so each entry is pending, even if its reply was lost.
    pub fn every_entry_is_kept_and_delivered(&self) -> Result<(), String> {
        let span = StreamSpan::since(StreamId::MIN, u64::MAX);
        let stored = entries(&self.stored_of_stream(StreamRead::Entries(span)));
        let pending = StreamRead::Pending {
            group: "group".into(),
            consumer: None,
            span,
            idle_ms: 0,
        };
        let pending = self.stored_of_stream(pending).pending;
        for (&entry, &id) in &self.stream.acknowledged {
            let twins = stored.iter().filter(|(_, other)| *other == id).count();
            let held = pending.iter().filter(|one| one.id == id).count();
            if !stored.contains(&(entry, id)) || held < twins {
                return Err(format!(
                    "entry {entry}: {twins} with the id {id}, {held} pending"
                ));
            }
        }
        Ok(())
    }

    pub fn a_reader_misses_no_entry(&self) -> Result<(), String> {
        for (after, read) in self.stream.reads.iter().filter(|_| self.has_one_primary()) {
            let last = read.last().map_or(*after, |(_, id)| *id);
            for (&entry, &id) in &self.stream.acknowledged {
                if *after < id && id <= last && !read.contains(&(entry, id)) {
                    return Err(format!("entry {entry} with the id {id} is not in {read:?}"));
                }
            }
        }
        Ok(())
    }
}
