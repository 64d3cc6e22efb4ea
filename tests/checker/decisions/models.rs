//! Registers, locks and counters that serve one call at a time.

use std::collections::BTreeSet;

use super::{Decision, Step};
use crate::checker::linear::{self, Call, EFFORT_MAX, Model, Outcome};

/// A value that is read, written, and compared and set. A lock is one too: its value is the token of
/// its holder, or 0. Each call answers with the value before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Register(i64);

/// Each call answers with the number after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Counter(i64);

impl Model for Register {
    type Operation = Step;
    type Answer = i64;

    fn apply(&self, step: &Step) -> (Self, i64) {
        (Self(after(self.0, *step)), self.0)
    }

    fn only_reads(step: &Step, found: &i64) -> bool {
        after(*found, *step) == *found
    }
}

impl Model for Counter {
    type Operation = Step;
    type Answer = i64;

    fn apply(&self, step: &Step) -> (Self, i64) {
        let sum = self.0 + i64::from(step.draws_number());
        (Self(sum), sum)
    }

    fn only_reads(step: &Step, _: &i64) -> bool {
        !step.draws_number()
    }
}

/// The value of a register or a lock after a step.
pub fn after(found: i64, step: Step) -> i64 {
    match step {
        Step::Write(value) | Step::Set(value) => value,
        Step::Swap { from, to } if found == from => to,
        Step::Acquire(token) | Step::AcquireFor { token, .. } if found == 0 => token,
        Step::Release(token) if found == token => 0,
        Step::Delete => 0,
        _ => found,
    }
}

/// Checks that the first numbers of the answers are linearizable.
pub fn check<M: Model<Operation = Step, Answer = i64>>(calls: &[&Decision]) -> Result<(), String> {
    search::<M>(&numbered(calls)?)
}

pub(super) fn search<M: Model>(calls: &[Call<M::Operation, M::Answer>]) -> Result<(), String> {
    linear::check::<M>(calls, EFFORT_MAX).map_err(|rejection| rejection.to_string())
}

/// The calls that may explain an answer, each with the first number of its own.
pub(super) fn numbered(calls: &[&Decision]) -> Result<Vec<Call<Step, i64>>, String> {
    let mut all = Vec::new();
    for call in calls.iter().filter(|call| call.outcome != Outcome::Refused) {
        let step = call.operation.1;
        all.push(Call {
            // All additions are equal for the search.
            operation: if step.draws_number() { Step::Add } else { step },
            start_us: call.start_us,
            outcome: first_number(call)?,
        });
    }
    drop_unseen(&mut all, |step| *step);
    Ok(all)
}

/// The outcome of a call with only the first number of its answer. A `SET` has none, and gets 0.
pub(super) fn first_number(call: &Decision) -> Result<Outcome<i64>, String> {
    Ok(match &call.outcome {
        Outcome::Answered { answer, end_us } => Outcome::Answered {
            answer: match call.operation.1 {
                Step::Set(_) => 0,
                _ => *answer.first().ok_or_else(|| format!("{call:?} is empty"))?,
            },
            end_us: *end_us,
        },
        Outcome::Unknown => Outcome::Unknown,
        Outcome::Refused => Outcome::Refused,
    })
}

/// Drops the writes with an unknown outcome whose value no call has found or expected. They explain
/// no answer, and the search would try each of them at every turn.
pub(super) fn drop_unseen<O>(calls: &mut Vec<Call<O, i64>>, step_of: impl Fn(&O) -> Step) {
    let mut seen = BTreeSet::new();
    for call in calls.iter() {
        seen.extend(call.answer().copied());
        if let Step::Swap { from, .. } = step_of(&call.operation) {
            seen.insert(from);
        }
    }
    calls.retain(|call| match step_of(&call.operation) {
        Step::Write(value)
        | Step::Set(value)
        | Step::Acquire(value)
        | Step::AcquireFor { token: value, .. } => call.answer().is_some() || seen.contains(&value),
        _ => true,
    });
}
