//! What clients ask of a cluster in which only a majority decides, and how its answers are judged.
//!
//! The simulator and the chaos run share this. Each turns a [`Step`] into requests, and a reply into
//! numbers; a missing value is 0. Every value that a client writes is the number of its call, so an
//! answer names the call that it has seen.
//!
//! | object | must hold |
//! |---|---|
//! | counter, register, lock | it is [linearizable](super::linear) |
//! | the same with plain `SET` or `DEL` | so it is, but for what [`plain`] writes may do while they overlap, or have an [`Excuse`] for |
//! | lock with an [`expiry`] | so it is, and each holder keeps it for its time and no longer |
//! | [`bank`] | every script has read the balances that the journal of transfers gives |
//! | [`queue`] | no job is lost, taken twice or finished twice |
//!
//! At the end, when all faults are over, an [inventory](Step::Inventory) of each object must have
//! been answered. It shows what became of the calls with an unknown outcome.

pub mod bank;
pub mod expiry;
pub mod models;
pub mod plain;
pub mod queue;

use std::collections::BTreeMap;
use std::ops::Range;

use rand::RngExt;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};

use super::linear::{Call, Outcome};
use models::{Counter, Register};
pub use plain::Excuse;

/// The accounts of the bank: more than the simulator has partitions.
pub const ACCOUNTS: usize = 6;

/// The times of locks that expire: some end between two calls, and some outlast a failover.
const LOCK_MS: Range<u64> = 100..2_000;

/// What clients work on. Objects share no key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Object {
    Counter,
    Register,
    /// A register that also gets plain `SET`s.
    MixedRegister,
    Lock,
    /// A lock that is also broken by plain `DEL`s.
    MixedLock,
    /// A lock that each holder gets for a time.
    ExpiringLock,
    Bank,
    Queue,
}

impl Object {
    pub const ALL: [Self; 8] = [
        Self::Counter,
        Self::Register,
        Self::MixedRegister,
        Self::Lock,
        Self::MixedLock,
        Self::ExpiringLock,
        Self::Bank,
        Self::Queue,
    ];

    /// What its keys begin with. With a tag they lie together; without, a script spans partitions.
    /// The tags are such that each quarter of the slots has an object.
    pub fn prefix(self, is_tagged: bool) -> String {
        let tag = match self {
            Self::Counter => "counter",
            Self::Register => "register",
            Self::MixedRegister => "mixed-register",
            Self::Lock => "mutex",
            Self::MixedLock => "mixed-lock",
            Self::ExpiringLock => "expiring-lock",
            Self::Bank => "accounts",
            Self::Queue => "queue",
        };
        if is_tagged {
            format!("{{{tag}}}:")
        } else {
            format!("{tag}:")
        }
    }
}

/// One request. Those of registers and locks answer with the value that they have found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Step {
    /// A script that only reads. The bank answers with its serial number and all balances.
    Read,
    /// The last read. The bank adds its journal; the queue answers with pairs of a
    /// [list](queue::LISTS) and a job.
    Inventory,
    /// `INCR`, which answers with the sum.
    Add,
    /// `SET … GET`.
    Write(i64),
    /// A script that compares and sets.
    Swap { from: i64, to: i64 },
    /// `SET … NX GET` with a token.
    Acquire(i64),
    /// `SET … NX GET PX`: takes a lock that expires.
    AcquireFor { token: i64, ms: u64 },
    /// A script that deletes the lock if it has this token.
    Release(i64),
    /// A script that moves money, and appends its number to the journal. It answers with the next
    /// serial number, and all balances before it.
    Transfer {
        number: i64,
        from: usize,
        to: usize,
        amount: i64,
    },
    /// A script that draws an id, stores the job in the hash of that id, and pushes the id. It
    /// answers with the id.
    AddJob(i64),
    /// A script that moves the oldest item to the active ones. It answers with the item and its job,
    /// or with nothing.
    TakeJob,
    /// A script that moves the job of an active item to the completed ones, and deletes its hash.
    /// It answers with the job, or with nothing.
    FinishJob(i64),
    /// A plain `SET`.
    Set(i64),
    /// A plain `DEL`, which answers 0 if it has found nothing.
    Delete,
    /// A plain `LPUSH` of the negated job, which needs no hash.
    PushJob(i64),
}

impl Step {
    /// Whether it is a write that no primary decides.
    pub fn is_plain(self) -> bool {
        matches!(self, Self::Set(_) | Self::Delete | Self::PushJob(_))
    }

    /// Whether its answer begins with a number that no other call of its object may get.
    pub fn draws_number(self) -> bool {
        matches!(self, Self::Add | Self::Transfer { .. } | Self::AddJob(_))
    }
}

/// A call about an object.
pub type Decision = Call<(Object, Step), Vec<i64>>;

/// What the checker must allow for, beyond what the calls show.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Allowances {
    /// By how much the clocks of two nodes may differ, all errors included.
    pub clock_skew_us: u64,
    /// Pairs of the index of a plain write and an excuse. Of several, the widest counts.
    pub excuses: Vec<(usize, Excuse)>,
}

/// All calls so far. It chooses steps by what the answers have shown, so that many of them succeed.
#[derive(Debug, Default)]
pub struct Decisions {
    calls: Vec<Decision>,
    /// The value of each register and lock after its latest answer.
    latest: BTreeMap<Object, i64>,
    /// Items that were taken, and whose finish has not been answered.
    unfinished: Vec<i64>,
}

impl Decisions {
    pub fn calls(&self) -> &[Decision] {
        &self.calls
    }

    /// A step for the next call.
    pub fn choose(&self, object: Object, rng: &mut SmallRng) -> Step {
        let (number, latest) = (self.next_number(), self.latest.get(&object));
        let latest = latest.copied().unwrap_or(0);
        match (object, rng.random_range(0..10)) {
            (Object::Queue, 0..3) => Step::AddJob(number),
            (Object::Queue, 3) => Step::PushJob(number),
            (Object::Queue, share) => match self.unfinished.last() {
                Some(item) if share < 7 => Step::FinishJob(*item),
                _ => Step::TakeJob,
            },
            (_, 0..2) => Step::Read,
            (Object::Counter, _) => Step::Add,
            (Object::Bank, _) => self.transfer(rng),
            (Object::MixedRegister, 2..4) => Step::Set(number),
            (Object::Register | Object::MixedRegister, 2..5) => Step::Write(number),
            (Object::Register | Object::MixedRegister, _) => Step::Swap {
                from: latest,
                to: number,
            },
            (Object::MixedLock, 2) => Step::Delete,
            // Half of the holders never release their lock, as if they had crashed.
            (Object::ExpiringLock, 2..4) if latest != 0 && latest % 2 == 0 => Step::Release(latest),
            (Object::ExpiringLock, _) => Step::AcquireFor {
                token: number,
                ms: rng.random_range(LOCK_MS),
            },
            (_, share) if share < 7 && latest != 0 => Step::Release(latest),
            (Object::Lock | Object::MixedLock, _) => Step::Acquire(number),
        }
    }

    /// A transfer for the next call.
    pub fn transfer(&self, rng: &mut SmallRng) -> Step {
        Step::Transfer {
            number: self.next_number(),
            from: rng.random_range(0..ACCOUNTS),
            to: rng.random_range(0..ACCOUNTS),
            amount: rng.random_range(1..1_000),
        }
    }

    fn next_number(&self) -> i64 {
        self.calls.len() as i64 + 1
    }

    /// Records a call before it is sent, and returns its index. Its outcome is unknown until it ends.
    pub fn begin(&mut self, object: Object, step: Step, start_us: u64) -> usize {
        self.calls.push(Call {
            operation: (object, step),
            start_us,
            outcome: Outcome::Unknown,
        });
        self.calls.len() - 1
    }

    pub fn end(&mut self, index: usize, outcome: Outcome<Vec<i64>>) {
        let call = &mut self.calls[index];
        call.outcome = outcome;
        let ((object, step), Some(answer)) = (call.operation, call.answer()) else {
            return;
        };
        match (step, answer.as_slice()) {
            (Step::TakeJob, [item, _]) => self.unfinished.push(*item),
            (Step::FinishJob(item), _) => self.unfinished.retain(|other| *other != item),
            (_, [found]) if !step.is_plain() => {
                self.latest.insert(object, models::after(*found, step));
            }
            _ => {}
        }
    }
}

/// Judges the calls about one object.
pub fn judge(object: Object, all: &[Decision], allowances: &Allowances) -> Result<(), String> {
    let mut excused = Vec::from_iter(all.iter().map(|call| (call, None)));
    for (index, excuse) in &allowances.excuses {
        excused[*index].1 = excused[*index].1.max(Some(*excuse));
    }
    excused.retain(|(call, _)| call.operation.0 == object);
    let calls = Vec::from_iter(excused.iter().map(|(call, _)| *call));
    let inventories = (calls.iter()).filter(|call| call.operation.1 == Step::Inventory);
    let inventory = inventories.rev().find_map(|call| call.answer());
    let verdict = match (object, inventory) {
        (_, None) => Err(String::from("its inventory was not answered")),
        (Object::Counter, _) => models::check::<Counter>(&calls),
        (Object::Register | Object::Lock, _) => models::check::<Register>(&calls),
        (Object::MixedRegister | Object::MixedLock, _) => plain::judge(&excused),
        (Object::ExpiringLock, _) => expiry::judge(&calls, allowances.clock_skew_us),
        (Object::Bank, Some(inventory)) => bank::judge(&calls, inventory),
        (Object::Queue, Some(inventory)) => queue::judge(&calls, inventory),
    };
    verdict.map_err(|what| format!("{object:?}: {what}"))
}

/// Checks that a call has taken effect as often as its outcome allows.
fn happened(call: &Decision, times: usize) -> Result<(), String> {
    let allowed = match call.outcome {
        Outcome::Answered { .. } => 1..=1,
        Outcome::Unknown => 0..=1,
        Outcome::Refused => 0..=0,
    };
    if allowed.contains(&times) {
        Ok(())
    } else {
        Err(format!("{call:?} has happened {times} times"))
    }
}

/// How often each number occurs.
fn tally(numbers: impl IntoIterator<Item = i64>) -> BTreeMap<i64, usize> {
    let mut times = BTreeMap::new();
    for number in numbers {
        *times.entry(number).or_default() += 1;
    }
    times
}
