//! Client operations with their replies, and what the test recorded about each.

use std::time::Duration;

use netdb_core::clock::{ActorId, Dot};

use crate::plan::{Kind, Operation};

/// Every put writes a unique value: the number of its operation.
pub type Value = u64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// No answer: the request is still pending, or the node died first.
    Unknown,
    /// Acknowledged.
    Ok,
    /// Applied, but not confirmed by enough replicas in time.
    Unconfirmed,
    /// Refused: it must leave no effect.
    Refused,
}

#[derive(Clone, Debug)]
pub struct Record {
    pub operation: Operation,
    /// The opening of the key's partition that executed it, at the asked node or at another owner.
    pub served: Option<ActorId>,
    /// The openings at other owners that a read has reached. One has served it when its reply is back.
    pub reached: Vec<ActorId>,
    pub began: Duration,
    pub ended: Option<Duration>,
    pub outcome: Outcome,
    /// The dot of a write that had an effect.
    pub dot: Option<Dot>,
    /// Whether a second owner has run it too.
    pub is_repeated: bool,
    /// The values that a read returned.
    pub read: Vec<Value>,
    /// Whether a fault destroyed every copy of the write, so that it may be missing.
    pub destroyed: bool,
    /// Whether a crash took an acknowledged write that disks had to keep (see `World::destroy`).
    pub betrayed: bool,
}

impl Record {
    /// Whether it is an acknowledged write whose effect must still be there.
    pub fn must_hold(&self) -> bool {
        self.operation.kind.is_write() && self.outcome == Outcome::Ok && !self.destroyed
    }
}

#[derive(Debug, Default)]
pub struct History {
    pub records: Vec<Record>,
}

impl History {
    pub fn begin(&mut self, operation: Operation, began: Duration) -> usize {
        self.records.push(Record {
            operation,
            served: None,
            reached: Vec::new(),
            began,
            ended: None,
            outcome: Outcome::Unknown,
            dot: None,
            is_repeated: false,
            read: Vec::new(),
            destroyed: false,
            betrayed: false,
        });
        self.records.len() - 1
    }

    pub fn end(&mut self, id: usize, at: Duration, outcome: Outcome) {
        let record = &mut self.records[id];
        record.ended = Some(at);
        record.outcome = outcome;
    }

    /// The additions that clients requested for a number, in order.
    pub fn additions_to(&self, key: u8) -> impl Iterator<Item = &Record> {
        let is_one = move |record: &&Record| {
            record.operation.kind == Kind::Add && record.operation.key == key
        };
        self.records.iter().filter(is_one)
    }

    pub fn acknowledged(&self) -> usize {
        let acknowledged =
            |record: &&Record| record.operation.kind.is_write() && record.outcome == Outcome::Ok;
        self.records.iter().filter(acknowledged).count()
    }

    /// Acknowledged writes whose every copy was destroyed by faults.
    pub fn destroyed(&self) -> usize {
        let destroyed = |record: &&Record| record.outcome == Outcome::Ok && record.destroyed;
        self.records.iter().filter(destroyed).count()
    }
}
