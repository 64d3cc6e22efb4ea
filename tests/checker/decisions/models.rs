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
        Step::Acquire(token) if found == 0 => token,
        Step::Release(token) if found == token => 0,
        Step::Delete => 0,
        _ => found,
    }
}

/// Checks that the first numbers of the answers are linearizable.
pub fn check<M: Model<Operation = Step, Answer = i64>>(calls: &[&Decision]) -> Result<(), String> {
    let mut all = Vec::new();
    for call in calls {
        let step = call.operation.1;
        let outcome = match &call.outcome {
            Outcome::Refused => continue,
            // While the primary is out of reach, a plain write is acknowledged without it.
            Outcome::Answered { answer, end_us } if !step.is_plain() => Outcome::Answered {
                answer: *answer.first().ok_or_else(|| format!("{call:?} is empty"))?,
                end_us: *end_us,
            },
            Outcome::Answered { .. } | Outcome::Unknown => Outcome::Unknown,
        };
        all.push(Call {
            // All additions are equal for the search.
            operation: if step.draws_number() { Step::Add } else { step },
            start_us: call.start_us,
            outcome,
        });
    }
    drop_unseen(&mut all);
    linear::check::<M>(&all, EFFORT_MAX).map_err(|rejection| rejection.to_string())
}

/// Drops the writes with an unknown outcome whose value no call has found or expected. They explain
/// no answer, and the search would try each of them at every turn.
fn drop_unseen(calls: &mut Vec<Call<Step, i64>>) {
    let mut seen = BTreeSet::new();
    for call in calls.iter() {
        seen.extend(call.answer().copied());
        if let Step::Swap { from, .. } = call.operation {
            seen.insert(from);
        }
    }
    calls.retain(|call| match call.operation {
        Step::Write(value) | Step::Set(value) | Step::Acquire(value) => {
            call.answer().is_some() || seen.contains(&value)
        }
        _ => true,
    });
}
