//! Registers and locks that also get plain `SET`s and `DEL`s.
//!
//! An acknowledged plain write has taken effect between its start and its end. But a write that is
//! still under way may show on the primary before it shows on another node. So a `SET` may lose to a
//! `SET` that it overlaps, and a `DEL` that has found nothing may leave the value of a write that it
//! overlaps. Anything else needs an [`Excuse`].

use serde::{Deserialize, Serialize};

use super::models::{self, after};
use super::{Decision, Step};
use crate::checker::linear::{Call, Model, Outcome};

/// Why an acknowledged plain write promises less. A later variant excuses more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Excuse {
    /// The primary may not have compared the write, so it may lose to any write that it overlaps.
    Failover,
    /// An isolated node may have acknowledged the write, or a disk has lost it. It takes effect at any
    /// time after its start, or never.
    Late,
}

/// A step, and the values that it may leave in place.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Attempt {
    step: Step,
    loses_to: Vec<i64>,
}

/// A [register](models::Register) whose plain writes answer 0.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Mixed(i64);

impl Model for Mixed {
    type Operation = Attempt;
    type Answer = i64;

    fn apply(&self, attempt: &Attempt) -> (Self, i64) {
        let found = if attempt.step.is_plain() { 0 } else { self.0 };
        (Self(after(self.0, attempt.step)), found)
    }

    fn only_reads(attempt: &Attempt, found: &i64) -> bool {
        !attempt.step.is_plain() && after(*found, attempt.step) == *found
    }

    fn may_lose(&self, attempt: &Attempt) -> bool {
        attempt.loses_to.contains(&self.0)
    }
}

type Excused = Call<(Step, Option<Excuse>), i64>;

pub(super) fn judge(calls: &[(&Decision, Option<Excuse>)]) -> Result<(), String> {
    let mut all = Vec::new();
    for (call, excuse) in calls {
        let step = call.operation.1;
        let is_late = step.is_plain() && *excuse == Some(Excuse::Late);
        let outcome = match models::first_number(call)? {
            Outcome::Refused => continue,
            _ if is_late => Outcome::Unknown,
            outcome => outcome,
        };
        all.push(Call {
            operation: (step, *excuse),
            start_us: call.start_us,
            outcome,
        });
    }
    models::drop_unseen(&mut all, |operation| operation.0);
    let writes = Vec::from_iter(all.iter().filter_map(|call| Some((call, written(call)?))));
    let attempts = all.iter().map(|call| {
        let (step, mut outcome) = (call.operation.0, call.outcome.clone());
        let mut loses_to = Vec::new();
        if let Outcome::Answered { answer, .. } = &mut outcome
            && step.is_plain()
        {
            let rivals = writes.iter().filter(|(other, _)| may_lose(call, other));
            loses_to.extend(rivals.map(|(_, value)| *value));
            *answer = 0;
        }
        Call {
            operation: Attempt { step, loses_to },
            start_us: call.start_us,
            outcome,
        }
    });
    models::search::<Mixed>(&Vec::from_iter(attempts))
}

/// The value that a call has written, or may have.
fn written(call: &Excused) -> Option<i64> {
    match (call.operation.0, call.answer()) {
        (Step::Set(value) | Step::Write(value), _) => Some(value),
        (Step::Swap { from, to }, found) => found.is_none_or(|found| *found == from).then_some(to),
        (Step::Acquire(token), found) => found.is_none_or(|found| *found == 0).then_some(token),
        _ => None,
    }
}

/// Whether an acknowledged plain write may leave the value of another write in place.
fn may_lose(plain: &Excused, other: &Excused) -> bool {
    let ends_before = |first: &Excused, second: &Excused| {
        (first.answered()).is_some_and(|(_, end_us)| end_us < second.start_us)
    };
    let is_unordered = match plain.operation {
        (_, Some(_)) => true,
        (Step::Delete, None) => plain.answer() == Some(&0),
        _ => other.operation.0.is_plain(),
    };
    is_unordered && !ends_before(plain, other) && !ends_before(other, plain)
}
