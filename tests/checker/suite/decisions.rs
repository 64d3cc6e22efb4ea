//! The clients of decisions on a store that is correct by construction, and on ones with a bug.

use std::collections::{BTreeMap, VecDeque};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::checker::History;
use crate::checker::decisions::{
    self, ACCOUNTS, Allowances, Decision, Decisions, Excuse, Object, Step, models,
};
use crate::checker::linear::Outcome;

/// Calls that are under way at once, at most.
const OPEN_MAX: usize = 12;

/// The time between two events, in which many locks expire.
const TICK_US: u64 = 10_000;

/// What a faulty store does now and then.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    /// It answers, and forgets the effect.
    Forgets,
    /// It runs a request twice.
    Repeats,
    /// It refuses a request that it has run.
    Lies,
}

#[derive(Clone, Default)]
struct Store {
    /// Of a register, a lock, a counter, or the serial number.
    value: i64,
    now_us: u64,
    /// When the lock expires, if it does.
    ends_us: Option<u64>,
    balances: [i64; ACCOUNTS],
    journal: Vec<i64>,
    /// The lists of the queue: items with their jobs.
    lists: [VecDeque<[i64; 2]>; 3],
}

impl Store {
    fn run(&mut self, object: Object, step: Step) -> Vec<i64> {
        if self
            .ends_us
            .take_if(|ends_us| *ends_us <= self.now_us)
            .is_some()
        {
            self.value = 0;
        }
        if let (Step::AcquireFor { ms, .. }, 0) = (step, self.value) {
            self.ends_us = Some(self.now_us + ms * 1_000);
        }
        self.value += i64::from(step.draws_number());
        let mut answer = vec![self.value];
        self.value = models::after(self.value, step);
        match object {
            Object::Queue => return self.work(step),
            Object::Bank => answer.extend(self.balances),
            _ => {}
        }
        match step {
            Step::Inventory => answer.extend(&self.journal),
            Step::Transfer {
                number,
                from,
                to,
                amount,
            } => {
                self.balances[from] -= amount;
                self.balances[to] += amount;
                self.journal.push(number);
            }
            _ => {}
        }
        answer
    }

    fn work(&mut self, step: Step) -> Vec<i64> {
        let [waiting, active, completed] = &mut self.lists;
        match step {
            Step::AddJob(job) => waiting.push_back([self.value, job]),
            Step::PushJob(job) => waiting.push_back([-job, job]),
            Step::TakeJob => {
                let taken = waiting.pop_front();
                active.extend(taken);
                return taken.into_iter().flatten().collect();
            }
            Step::FinishJob(item) => {
                let at = active.iter().position(|entry| entry[0] == item);
                let finished = at.and_then(|at| active.remove(at));
                completed.extend(finished);
                return Vec::from_iter(finished.map(|[_, job]| job));
            }
            _ => {
                let lists = (0..).zip(&self.lists);
                let pairs =
                    lists.flat_map(|(at, list)| list.iter().map(move |[_, job]| [at, *job]));
                return pairs.flatten().collect();
            }
        }
        vec![self.value]
    }
}

/// Concurrent calls, of which some are refused and some have an unknown outcome.
fn generate(object: Object, count: usize, seed: u64, bug: Option<Bug>) -> Vec<Decision> {
    let rng = &mut SmallRng::seed_from_u64(seed);
    let (mut store, mut decisions) = (Store::default(), Decisions::default());
    let mut open: BTreeMap<usize, Option<Vec<i64>>> = BTreeMap::new();
    let mut now_us = 0;
    while decisions.calls().len() < count {
        now_us += TICK_US;
        store.now_us = now_us;
        let chosen = open.iter_mut().nth(rng.random_range(0..OPEN_MAX));
        let Some((&index, answer)) = chosen else {
            let step = decisions.choose(object, rng);
            open.insert(decisions.begin(object, step, now_us), None);
            continue;
        };
        let step = decisions.calls()[index].operation.1;
        let bug = bug.filter(|_| rng.random_bool(0.1));
        let outcome = match answer.take() {
            _ if rng.random_bool(0.02) => Outcome::Unknown,
            None if rng.random_bool(0.05) => Outcome::Refused,
            None => {
                *answer = Some(match bug {
                    Some(Bug::Forgets) => store.clone().run(object, step),
                    Some(Bug::Repeats) => [(); 2].map(|()| store.run(object, step))[1].clone(),
                    _ => store.run(object, step),
                });
                continue;
            }
            Some(_) if bug == Some(Bug::Lies) => Outcome::Refused,
            Some(answer) => Outcome::Answered {
                answer,
                end_us: now_us,
            },
        };
        open.remove(&index);
        decisions.end(index, outcome);
    }
    let (answer, end_us) = (store.run(object, Step::Inventory), now_us + 2);
    let last = decisions.begin(object, Step::Inventory, now_us + 1);
    decisions.end(last, Outcome::Answered { answer, end_us });
    decisions.calls().to_vec()
}

/// The verdict without any excuse.
fn judge(object: Object, calls: &[Decision]) -> Result<(), String> {
    decisions::judge(object, calls, &Allowances::default())
}

#[test]
fn a_correct_store_passes() {
    for object in Object::ALL {
        for (seed, count) in (0..).zip([3_000, 300, 300, 30, 30, 30, 0]) {
            assert_eq!(judge(object, &generate(object, count, seed, None)), Ok(()));
        }
    }
}

#[test]
fn each_bug_shows_in_each_object() {
    for object in Object::ALL {
        for bug in [Bug::Forgets, Bug::Repeats, Bug::Lies] {
            let what = judge(object, &generate(object, 500, 0, Some(bug))).err();
            let is_proven = what.as_ref().is_some_and(|what| !what.contains("effort"));
            assert!(is_proven, "{object:?}, {bug:?}: {what:?}");
        }
    }
}

#[test]
fn nothing_passes_without_its_inventory() {
    assert!(Object::ALL.iter().all(|one| judge(*one, &[]).is_err()));
}

/// The verdict on calls that follow each other.
fn verdict(object: Object, calls: &[(Step, &[i64])]) -> Result<(), String> {
    judge(object, in_turn(object, calls).calls())
}

fn in_turn(object: Object, calls: &[(Step, &[i64])]) -> Decisions {
    let mut decisions = Decisions::default();
    for (end_us, (step, answer)) in (0..).zip(calls) {
        let (index, answer) = (decisions.begin(object, *step, end_us), answer.to_vec());
        decisions.end(index, Outcome::Answered { answer, end_us });
    }
    decisions
}

/// The first call is a plain write of an isolated node.
fn first_is_late() -> Allowances {
    Allowances {
        clock_skew_us: 0,
        excuses: vec![(0, Excuse::Late)],
    }
}

#[test]
fn half_a_transfer_is_found() {
    let transfer = Step::Transfer {
        number: 7,
        from: 0,
        to: 1,
        amount: 5,
    };
    let passes = |inventory: &[i64]| {
        let first = (transfer, &[1, 0, 0, 0, 0, 0, 0][..]);
        verdict(Object::Bank, &[first, (Step::Inventory, inventory)]).is_ok()
    };
    assert!(passes(&[1, -5, 5, 0, 0, 0, 0, 7]));
    assert!(!passes(&[1, -5, 0, 0, 0, 0, 0, 7]) && !passes(&[1, -5, 5, 0, 0, 0, 0]));
}

#[test]
fn a_job_is_neither_lost_nor_repeated_nor_passed_over() {
    let passes = |steps: &[(Step, &[i64])], inventory: &[i64]| {
        let adds = [(Step::AddJob(7), &[1][..]), (Step::AddJob(8), &[2])];
        let calls = [&adds, steps, &[(Step::Inventory, inventory)]].concat();
        verdict(Object::Queue, &calls).is_ok()
    };
    let take = (Step::TakeJob, &[1, 7][..]);
    let finish = (Step::FinishJob(1), &[7][..]);
    assert!(passes(&[take, finish], &[0, 8, 2, 7]));
    assert!(!passes(&[take, finish], &[2, 7]));
    assert!(!passes(&[take, take], &[0, 8, 1, 7]));
    assert!(!passes(&[take, finish, finish], &[0, 8, 2, 7]));
    assert!(!passes(&[take], &[0, 8, 0, 7]) && !passes(&[], &[0, 8, 1, 7]));
    assert!(!passes(&[take, (Step::FinishJob(1), &[])], &[0, 8, 1, 7]));
    assert!(!passes(&[(Step::TakeJob, &[2, 8])], &[0, 7, 1, 8]));
    assert!(!passes(&[(Step::TakeJob, &[])], &[0, 8, 0, 7]));
}

#[test]
fn a_plain_write_of_an_isolated_node_may_come_late_but_not_twice() {
    let reads = |found: [i64; 3]| {
        let calls = [
            (Step::Set(1), &[][..]),
            (Step::Read, &found[..1]),
            (Step::Write(2), &found[1..2]),
            (Step::Inventory, &found[2..]),
        ];
        let calls = in_turn(Object::MixedRegister, &calls);
        decisions::judge(Object::MixedRegister, calls.calls(), &first_is_late()).is_ok()
    };
    assert!(reads([1, 1, 2]) && reads([0, 0, 1]) && reads([0, 0, 2]));
    assert!(!reads([1, 0, 2]) && !reads([1, 1, 1]));
}

#[test]
fn decisions_are_kept_with_the_history() {
    let calls = Object::ALL.map(|object| generate(object, 50, 0, None));
    let history = History {
        decisions: calls.concat(),
        allowances: first_is_late(),
        ..History::default()
    };
    let mut lines = Vec::new();
    history.write(&mut lines).unwrap();
    assert_eq!(History::read(&lines[..]), Ok(history));
}
